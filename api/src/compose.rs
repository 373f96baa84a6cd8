//! The parts of manifests that both `octeliumctl create` and the console's forms write.
//!
//! Names go into rules in JSON's quotes, which make a literal of CEL.

pub mod key;

use serde_json::{Value, json};

use crate::{
    core::{
        Service,
        service::spec::config::{Llm, Type},
    },
    name,
};

/// The annotation of a WORKLOAD User that was made for a key. If it is `true`, the User is deleted with its last Credential.
pub const KEY_USER: &str = "octelium-delete-with-key";

/// The inline policy of a key that reaches only this Service, and there only these models unless there are none. A model's name
/// may end with `*`. It is for nodes that don't know scopes, and must not change: [`crate::scope::of_rules`] compares stored keys with it.
pub fn model_key_policy(service: &str, models: &[String]) -> Value {
    let service = json!(name::canonical_service(service));
    let is_service = json!({ "match": format!("ctx.service.metadata.name == {service}") });
    let is_model = |model: &String| match model.strip_suffix('*') {
        Some(start) => json!({ "match": format!("ctx.request.llm.model.startsWith({})", json!(start)) }),
        None => json!({ "match": format!("ctx.request.llm.model == {}", json!(model)) }),
    };
    // Unlike `!=`, `none` also holds for a request without a model.
    let deny = |name: &str, allowed: Vec<Value>| json!({ "name": name, "effect": "DENY", "priority": -4, "condition": { "none": { "of": allowed } } });
    let mut rules = vec![deny("other-services", vec![is_service.clone()])];
    rules.extend((!models.is_empty()).then(|| deny("other-models", models.iter().map(is_model).collect())));
    // At the last priority, it overrides no DENY rule.
    rules.push(json!({ "name": "granted", "effect": "ALLOW", "priority": 4, "condition": is_service }));
    json!({ "name": "key", "spec": { "rules": rules } })
}

/// The names by which SDKs ask for the models of this provider of the catalog, without its prefix.
pub fn own_model_names(provider: &str) -> &'static [&'static str] {
    match provider {
        "openai" => &["gpt-*", "o3*", "o4*", "text-embedding-*"],
        "anthropic" => &["claude-*"],
        "gemini" => &["gemini-*"],
        _ => &[],
    }
}

/// The block with a Service's models, which is added if it is missing. `None` if its configuration is for another protocol.
pub fn llm_mut(service: &mut Service) -> Option<&mut Llm> {
    let config = service.spec.get_or_insert_default().config.get_or_insert_default();
    match config.r#type.get_or_insert_with(|| Type::Llm(Box::default())) {
        Type::Llm(block) => Some(block),
        Type::Http(http) => Some(http.llm.get_or_insert_default()),
        _ => None,
    }
}

/// Where people have their accounts, and which of them may log in.
#[derive(Debug, Clone, Copy)]
pub enum Issuer<'a> {
    /// The accounts of a Google Workspace.
    Google {
        /// The Workspace's domain.
        domain: &'a str,
    },
    /// The accounts of a tenant of Entra ID.
    Entra {
        /// The tenant's ID.
        tenant: &'a str,
        /// The domain whose addresses are trusted; may be empty.
        domain: &'a str,
    },
    /// The members of an organization at GitHub.
    GitHub {
        /// Its name.
        organization: &'a str,
    },
    /// Everyone who has an account at an OpenID Connect provider.
    Oidc {
        /// The issuer's URL.
        url: &'a str,
    },
}

/// An IdentityProvider for single sign-on, which makes a User for each person that it admits.
#[derive(Debug, Clone, Copy)]
pub struct SignOn<'a> {
    /// The provider.
    pub kind: Issuer<'a>,
    /// The gateway's client there.
    pub client_id: &'a str,
    /// The name of the Secret with the client secret.
    pub secret: &'a str,
    /// Each is a Group, and the provider's group that leads to it. If that is empty, everyone gets the Group.
    pub groups: &'a [(&'a str, &'a str)],
}

impl SignOn<'_> {
    /// Its `spec`.
    pub fn spec(&self) -> Value {
        let mut spec = match self.kind {
            Issuer::Google { domain } => json!({
                "displayName": "Google",
                "oidc": {
                    "issuerURL": "https://accounts.google.com",
                    "parameters": { "access_type": "offline", "prompt": "consent" },
                },
                "admission": { "match": format!("ctx.assertionMap.hd == {}", json!(domain.to_lowercase())) },
            }),
            Issuer::Entra { tenant, domain } => json!({
                "displayName": "Microsoft",
                "oidc": {
                    "issuerURL": format!("https://login.microsoftonline.com/{}/v2.0", tenant.to_lowercase()),
                    "emailClaim": "preferred_username",
                    "scopes": ["profile", "email", "offline_access"],
                },
                "trustedEmailDomains": Vec::from_iter((!domain.is_empty()).then(|| domain.to_lowercase())),
                "admission": { "matchAny": true },
            }),
            Issuer::GitHub { organization } => json!({
                "displayName": "GitHub",
                "admission": { "match": format!("{} in ctx.assertionMap.groups", json!(organization.to_lowercase())) },
            }),
            Issuer::Oidc { url } => json!({ "oidc": { "issuerURL": url }, "admission": { "matchAny": true } }),
        };
        let is_github = matches!(self.kind, Issuer::GitHub { .. });
        let client = &mut spec[if is_github { "github" } else { "oidc" }];
        client["clientID"] = json!(self.client_id);
        client["clientSecret"] = json!({ "fromSecret": self.secret });
        let rule = |&(group, from): &(&str, &str)| match from {
            "" => json!({ "group": group, "condition": { "matchAny": true } }),
            _ if is_github => json!({ "group": group, "from": from.to_lowercase() }),
            _ => json!({ "group": group, "from": from }),
        };
        spec["createUsers"] = json!(true);
        spec["groupRules"] = self.groups.iter().map(rule).collect();
        spec
    }
}
