//! `create identityprovider`: single sign-on for people.

use clap::{ArgGroup, builder::NonEmptyStringValueParser};
use octelium_api::{
    Kind,
    compose::{Issuer, SignOn},
    name::Derived,
};
use serde_json::json;
use uuid::Uuid;

use super::{
    change::{self, Options},
    flags::{self, SecretSource},
    service,
};
use crate::session::Cluster;

const HELP: &str = "\
First register a web application at the provider, with the redirect URI https://DOMAIN/callback. The secret value is its client
secret. Each person gets a User at their first log-in. For SCIM, CI tokens or client certificates, apply a manifest:
`octeliumctl explain identityprovider.spec` lists the fields.";

/// The IdentityProvider to create.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
#[command(group(ArgGroup::new("provider").required(true).args(["google", "entra", "github", "issuer"])))]
pub struct Arguments {
    /// The name of the IdentityProvider
    name: String,
    /// Admit the accounts of the Google Workspace with this domain
    #[arg(long, value_name = "DOMAIN", value_parser = NonEmptyStringValueParser::new())]
    google: Option<String>,
    /// Admit the accounts and guests of this tenant of Microsoft Entra ID
    #[arg(long, value_name = "TENANT_ID")]
    entra: Option<Uuid>,
    /// Admit the members of this organization at GitHub
    #[arg(long, value_name = "ORGANIZATION", value_parser = NonEmptyStringValueParser::new())]
    github: Option<String>,
    /// Use the OpenID Connect provider at this URL, such as a realm of Keycloak
    #[arg(long, value_name = "URL", requires = "admit")]
    issuer: Option<String>,
    /// With --issuer, who may log in: `all` of its accounts, or a CEL expression over the claims in ctx.assertionMap
    #[arg(long, value_name = "all|EXPRESSION", conflicts_with_all = ["google", "entra", "github"])]
    admit: Option<String>,
    /// With --entra: trust the tenant's email addresses in this domain
    #[arg(long, value_name = "DOMAIN", conflicts_with_all = ["google", "github", "issuer"])]
    email_domain: Option<String>,
    /// The gateway's client ID at the provider
    #[arg(long, value_name = "ID")]
    client_id: String,
    #[command(flatten)]
    client_secret: SecretSource,
    /// Put everyone into GROUP, or only the members of the provider's group FROM. Repeatable
    #[arg(long, value_name = "GROUP[=FROM]", value_parser = group_rule)]
    group: Vec<(String, String)>,
    #[command(flatten)]
    options: Options,
}

/// `admins=` is refused, since an unset variable would give the Group to everyone.
fn group_rule(text: &str) -> Result<(String, String), String> {
    if text.contains('=') { flags::pair(text) } else { Ok((text.to_owned(), String::new())) }
}

/// Creates the IdentityProvider, and stores its client secret.
///
/// # Errors
/// If the secret is missing, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { name, client_id, options, .. } = arguments;
    let tenant = arguments.entra.unwrap_or_default().to_string();
    let kind = match arguments {
        Arguments { google: Some(domain), .. } => Issuer::Google { domain },
        Arguments { github: Some(organization), .. } => Issuer::GitHub { organization },
        Arguments { issuer: Some(url), .. } => Issuer::Oidc { url },
        _ => Issuer::Entra { tenant: &tenant, domain: arguments.email_domain.as_deref().unwrap_or_default() },
    };
    let secret_name = Derived::new(name).with("sso");
    let (secret_name, secret) = arguments.client_secret.read(cluster, secret_name, "client secret").await?;
    let groups: Vec<_> = arguments.group.iter().map(|(group, from)| (group.as_str(), from.as_str())).collect();
    let mut spec = SignOn { kind, client_id, secret: &secret_name, groups: &groups }.spec();
    if let Some(expression) = arguments.admit.as_deref().filter(|text| *text != "all") {
        spec["admission"] = json!({ "match": expression });
    }
    let provider = change::create(Kind::IdentityProvider, name, &spec)?;
    options.commit(cluster, secret.into_iter().chain([provider]).collect()).await?;
    options.line(&format!("Redirect URI: {}/callback", service::origin(cluster, cluster.domain()).await))?;
    options.line(&format!("Test it with `octeliumctl check identityprovider {name}`"))
}
