//! Single sign-on for people.

use octelium_api::{Kind, login};
use serde_json::{Value, json};

use crate::{
    Draft, Error, Field, Noun,
    field::{self, DESCRIPTION},
    json,
};

const ISSUER: &str = "spec.oidc.issuerURL";
const ADMISSION: &str = "spec.admission";
const CREATES_USERS: &str = "spec.createUsers";
/// Anybody can open an account at these.
pub const OPEN_ISSUERS: [&str; 3] = ["https://accounts.google.com", login::GITHUB, "https://gitlab.com"];
const PROVIDERS: [&str; 4] = ["google", "entra", "github", "issuer"];

/// Where people have their accounts.
pub static IDENTITY_PROVIDER: Noun = Noun {
    one_of: &PROVIDERS,
    start,
    finish,
    ..Noun::new("identityprovider", "IdentityProvider", Kind::IdentityProvider, &[&FIELDS])
};

const FIELDS: [Field; 15] = [
    provider("google", "Google Workspace", "DOMAIN", "Admit the accounts of the Google Workspace with this domain").excludes(&["entra", "github", "issuer"]),
    provider("entra", "Entra tenant", "TENANT_ID", "Admit the accounts and guests of this tenant of Microsoft Entra ID").excludes(&["github", "issuer"]),
    provider("github", "GitHub organization", "ORGANIZATION", "Admit the members of this organization at GitHub").excludes(&["issuer"]),
    provider("issuer", "Issuer", "URL", "Use the OpenID Connect provider at this URL, such as a realm of Keycloak").at(ISSUER),
    Field::new("admit", "Who may log in", "all|EXPRESSION", "With an issuer, who may log in: `all` of its accounts, or a CEL expression over the claims in `ctx.assertionMap`")
        .at(ADMISSION).excludes(&["google", "entra", "github"]).reads(read_admission).writes(write_admission),
    Field::new("email-domain", "Trusted email domains", "DOMAIN", "With Entra ID: trust the tenant's email addresses in these domains")
        .at("spec.trustedEmailDomains").list().excludes(&["google", "github", "issuer"]).writes(field::write_lowercase),
    Field::new("client-id", "Client ID", "ID", "The gateway's client ID at the provider").at("clientID").required().reads(read_client).writes(write_client),
    Field::new("secret", "Client secret", "NAME", "The gateway's client secret at the provider")
        .data(Kind::Secret, "sso").at("clientSecret.fromSecret").reads(read_client).writes(write_client),
    Field::new("group", "Groups", "GROUP[=FROM]", "Put everyone into GROUP, or with `GROUP=FROM` only the members of the provider's group FROM")
        .at("spec.groupRules").repeated()
        .reads(|draft, field| Some(draft.items(field.path).iter().filter_map(rule_name).collect())).writes(write_groups),
    Field::flag("known-users", "Only people with a User", "Refuse those who have no User yet, instead of creating one")
        .at(CREATES_USERS).rare().reads(|draft, field| Some(json::texts(&json!(!draft.is_new && draft.at(field.path).is_null())))).writes(write_known_users),
    Field::new("display-name", "Name on the log-in page", "TEXT", "What the log-in page calls it").at("spec.displayName").rare(),
    Field::new("scope", "Scopes", "SCOPE", "The scopes to ask an OpenID Connect provider for. Default: `profile` and `email`")
        .at("spec.oidc.scopes").list().rare().excludes(&["github"]).reads(|draft, field| field::read(draft, field).filter(|_| !is_github(draft))),
    Field::new("github-url", "GitHub Enterprise Server", "URL", "The URL of your GitHub Enterprise Server")
        .at("spec.github.url").rare().excludes(&["google", "entra", "issuer"]).reads(|draft, field| field::read(draft, field).filter(|_| draft.is_new || is_github(draft))),
    Field::new("trusted-ca", "Private CAs", "PEM", "The certificate of a CA, if the provider's isn't publicly trusted").at("spec.tls.trustedCAs").repeated().rare(),
    DESCRIPTION,
];

const fn provider(name: &'static str, label: &'static str, value_name: &'static str, help: &'static str) -> Field {
    Field::new(name, label, value_name, help).reads(read_provider).writes(write_provider)
}

/// The `spec` that a value of the field `google`, `entra`, `github` or `issuer` stands for.
pub fn template(field: &str, value: &str) -> Value {
    let lower = value.to_lowercase();
    // A text in JSON's quotes is a literal of CEL.
    let mut spec = match field {
        "google" => json!({
            "displayName": "Google",
            "oidc": {
                "issuerURL": "https://accounts.google.com",
                "parameters": { "access_type": "offline", "prompt": "consent" },
            },
            "admission": { "match": format!("ctx.assertionMap.hd == {}", json!(lower)) },
        }),
        "entra" => json!({
            "displayName": "Microsoft",
            "oidc": {
                "issuerURL": format!("https://login.microsoftonline.com/{lower}/v2.0"),
                "emailClaim": "preferred_username",
                "scopes": ["profile", "email", "offline_access"],
            },
            "admission": { "matchAny": true },
        }),
        "github" => json!({
            "displayName": "GitHub",
            "github": {},
            "admission": { "match": format!("{} in ctx.assertionMap.groups", json!(lower)) },
        }),
        _ => json!({ "oidc": { "issuerURL": value }, "admission": { "matchAny": true } }),
    };
    spec["createUsers"] = json!(true);
    spec
}

/// Which of the [`PROVIDERS`] would have written what is stored, and with which value.
fn stored_provider(draft: &Draft) -> Option<(&'static str, &str)> {
    let issuer = draft.at(ISSUER);
    let quoted = json::text(&draft.at(ADMISSION)["match"]).split('"').nth(1);
    let tenant = json::text(issuer).split('/').nth(3);

    PROVIDERS.into_iter().zip([quoted, tenant, quoted, issuer.as_str()]).find_map(|(field, value)| {
        let spec = template(field, value?);
        let fits = spec["oidc"]["issuerURL"] == *issuer
            && (!limits_accounts(field) || spec["admission"] == *draft.at(ADMISSION));
        fits.then_some((field, value?))
    })
}

/// Anybody can open an account at these, so their value is a condition.
fn limits_accounts(field: &str) -> bool {
    matches!(field, "google" | "github")
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    if draft.input.has("issuer") && !draft.input.has("admit") {
        return Err(Error::invalid("admit", "say who may log in: `all` of the issuer's accounts, or a CEL expression"));
    }
    let spec = PROVIDERS.into_iter().find_map(|field| Some(template(field, draft.input.one(field)?)));
    draft.put("spec", spec.unwrap_or_default());
    Ok(())
}

fn finish(draft: &mut Draft) -> Result<(), Error> {
    let at_github = draft.at("spec.github.url").as_str().or(is_github(draft).then_some(login::GITHUB));
    let issuer = at_github.unwrap_or(json::text(draft.at(ISSUER))).trim_end_matches('/').to_ascii_lowercase();
    let admits_all = draft.at(ADMISSION).is_null() || draft.at(ADMISSION)["matchAny"] == true;
    let is_open = admits_all && *draft.at(CREATES_USERS) == true && OPEN_ISSUERS.contains(&issuer.as_str());
    if is_open && draft.changes_any(&["issuer", "github-url", "admit", "known-users"]) {
        draft.lift("admit", format!("anybody can open an account at `{issuer}`, and so get a User here"));
    }

    if draft.is_new { draft.require_secret("client secret") } else { Ok(()) }
}

fn read_provider(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    if draft.is_new {
        return Some(Vec::new());
    }
    stored_provider(draft).filter(|(name, _)| *name == field.name).map(|(_, value)| vec![value.to_owned()])
}

fn write_provider(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let [value] = values else { return Err(field.invalid("this needs a value")) };
    let spec = template(field.name, &if field.name == "entra" { tenant(field, value)? } else { value.clone() });
    match limits_accounts(field.name) {
        true => draft.put(ADMISSION, spec["admission"].clone()),
        false => draft.put(ISSUER, spec["oidc"]["issuerURL"].clone()),
    }
    Ok(())
}

/// Only a UUID names one tenant. A word such as `common` stands for all of them.
fn tenant(field: &Field, text: &str) -> Result<String, Error> {
    let digits = text.trim_start_matches("urn:uuid:").replace(['-', '{', '}'], "");
    if digits.len() != 32 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(field.invalid("expected an ID like 11111111-1111-1111-1111-111111111111"));
    }
    Ok([0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-"))
}

fn read_admission(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    match draft.at(ADMISSION) {
        _ if stored_provider(draft).is_some_and(|(field, _)| limits_accounts(field)) => None,
        Value::Null => Some(Vec::new()),
        admission if admission["matchAny"] == true => Some(vec!["all".to_owned()]),
        admission => admission["match"].as_str().map(|text| vec![text.to_owned()]),
    }
}

fn write_admission(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let [value] = values else { return Err(field.invalid("this needs a value; `all` admits every account")) };
    draft.put(ADMISSION, if value == "all" { json!({ "matchAny": true }) } else { json!({ "match": value }) });
    Ok(())
}

fn write_known_users(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    draft.put(field.path, json!(values.is_empty()));
    Ok(())
}

fn is_github(draft: &Draft) -> bool {
    draft.at("spec.github").is_object()
}

fn client_path(draft: &Draft, field: &Field) -> String {
    format!("spec.{}.{}", if is_github(draft) { "github" } else { "oidc" }, field.path)
}

fn read_client(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    if draft.is_new {
        return Some(Vec::new());
    }
    (is_github(draft) || draft.at("spec.oidc").is_object()).then(|| json::texts(draft.at(&client_path(draft, field))))
}

fn write_client(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    draft.put(&client_path(draft, field), json!(values.first()));
    Ok(())
}

/// `None` for a rule with a condition of its own.
fn rule_name(rule: &Value) -> Option<String> {
    let group = json::text(&rule["group"]);
    match rule["from"].as_str() {
        Some(from) => Some(format!("{group}={from}")),
        None => (rule["condition"]["matchAny"] == true).then(|| group.to_owned()),
    }
}

fn write_groups(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    // `admins=` is refused, since an unset variable would give the Group to everyone.
    for value in values.iter().filter(|value| value.contains('=')) {
        field.pair(value)?;
    }
    if draft.items(field.path).iter().any(|rule| rule_name(rule).is_none()) {
        draft.warn(field.name, "the `groupRules` with a condition of their own stay".to_owned());
    }

    let new_rule = |value: &str| match value.split_once('=') {
        Some((group, from)) if is_github(draft) => json!({ "group": group, "from": from.to_lowercase() }),
        Some((group, from)) => json!({ "group": group, "from": from }),
        None => json!({ "group": value, "condition": { "matchAny": true } }),
    };
    let rules = json::with_names(draft.at(field.path), values, &rule_name, &new_rule);
    draft.put(field.path, rules);
    Ok(())
}
