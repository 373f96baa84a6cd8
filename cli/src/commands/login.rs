//! `login`: starts a Session and keeps it for the commands to come.

mod complete;
mod person;

use std::io::{self, IsTerminal, Read};

use anyhow::{Context, bail};
use octelium_api::{
    auth::GetAvailableAuthenticatorRequest,
    text,
    user::{GetStatusRequest, get_status_response::user::spec::Type},
};

use super::{
    auth::{authenticator, totp},
    clusters,
};
use crate::{
    UsageError, browser,
    config::ClusterFlags,
    exit,
    output::{self, plain},
    prompt,
    session::{Assertion, Cluster},
};

/// No token is longer, in bytes.
const TOKEN_BYTES_MAX: u64 = 64 << 10;

/// How to log in.
#[derive(Debug, Default, clap::Args)]
pub struct Arguments {
    /// The authentication token. `-` reads it from stdin, which hides it from other users of this machine. Default:
    /// OCTELIUM_AUTH_TOKEN, then authTokenFile
    #[arg(long, value_name = "TOKEN|-", allow_hyphen_values = true, conflicts_with_all = ["web", "device", "assertion"])]
    auth_token: Option<String>,

    /// Log in with a browser on this machine, which BROWSER may name. This is the default if there is no token
    #[arg(long, conflicts_with_all = ["device", "assertion"])]
    web: bool,

    /// Print a code to enter in a browser on any device. This is the default over SSH or without a display
    #[arg(long, conflicts_with = "assertion")]
    device: bool,

    /// Log in with a token of the platform: `github-actions`, `jwt:file=PATH` or `jwt:env=NAME`. Default:
    /// OCTELIUM_AUTH_ASSERTION
    #[arg(long, value_name = "SPEC")]
    assertion: Option<Assertion>,

    /// Restrict the Session to this scope, such as `api:core` or `service:my-api`. Repeatable
    #[arg(long, value_name = "SCOPE")]
    scope: Vec<String>,
}

/// Starts the Session and says who it belongs to. The cluster that the command line has `given` is remembered.
///
/// # Errors
/// If there is no way to log in, or the log-in is refused.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, given: &ClusterFlags) -> anyhow::Result<()> {
    cluster.needs_own_session()?;
    cluster.assert_by(arguments.assertion.clone());
    let is_other_way = arguments.auth_token.is_some() || arguments.web || arguments.device;
    let assertion = if is_other_way { None } else { cluster.configured_assertion()? };
    let token = if assertion.is_some() { None } else { token(cluster, arguments)? };
    let is_by_person = token.is_none() && assertion.is_none();
    match (token, assertion) {
        (Some(token), _) if token.is_empty() => bail!("the authentication token is empty"),
        (Some(token), _) => cluster.login(token, Vec::new(), arguments.scope.clone()).await?,
        (None, Some(assertion)) => Box::pin(cluster.login_by(&assertion, arguments.scope.clone())).await?,
        (None, None) => Box::pin(by_person(cluster, arguments)).await?,
    }
    // Scopes and Policies may keep this Session from asking who it is, and it is logged in nevertheless.
    let status = cluster.user(async |user| user.get_status(GetStatusRequest {}).await).await.unwrap_or_default();
    let user = status.user.unwrap_or_default();
    // Before a second factor can fail, so that the command which makes up for it finds the cluster.
    if let Err(error) = clusters::remember(given, cluster.domain()) {
        output::warning(&format!("the cluster can't be kept in config.yaml: {error:#}"));
    }
    if user.spec.is_none_or(|spec| spec.r#type() == Type::Human) {
        Box::pin(complete::second_factor(cluster)).await?;
        if is_by_person {
            Box::pin(complete::register_device(cluster)).await;
        }
        if let Some(obstacle) = complete::obstacle(cluster).await {
            output::warning(obstacle.message());
        }
    }
    let name = user.metadata.map(|metadata| metadata.name).unwrap_or_default();
    let who = if name.is_empty() { String::new() } else { format!(" as {}", plain(&name)) };
    Ok(output::result(&format!("Logged in to {}{who}\n", cluster.domain()))?)
}

/// Has the person confirm that it is them, after the server's `refusal` of a log-in that is too old or too weak.
///
/// # Errors
/// Without a terminal, `refusal` with the command that does this.
pub(crate) async fn confirm(cluster: &mut Cluster, refusal: anyhow::Error) -> anyhow::Result<()> {
    let request = GetAvailableAuthenticatorRequest {};
    let available = cluster.auth(async |auth| auth.get_available_authenticator(request).await).await;
    let app = available.ok().and_then(|available| available.available_authenticators.into_iter().next());
    let app = app.as_ref().map(authenticator::name);

    let can_ask = prompt::possible() && cluster.needs_kept_session().is_ok();
    if !can_ask || app.is_none() && cluster.login_page().await?.is_none() {
        let command = app.map_or_else(|| "login".to_owned(), |name| format!("auth authenticator {name}"));
        let text = format!("{refusal:#}; run `octeliumctl {command}`, and then this command again");
        return Err(exit::Error::new(exit::of(&refusal), text).into());
    }

    output::note("confirm that it's you: this needs a log-in from the last 10 minutes");
    if let Some(name) = app {
        return totp::show(cluster, name).await;
    }
    Box::pin(by_person(cluster, &Arguments::default())).await?;
    Box::pin(complete::second_factor(cluster)).await?;
    Box::pin(complete::register_device(cluster)).await;
    Ok(())
}

/// The authentication token to log in with; `None` if a person has to approve the log-in.
fn token(cluster: &Cluster, arguments: &Arguments) -> anyhow::Result<Option<String>> {
    match arguments.auth_token.as_deref() {
        Some("-") => read_token().map(Some),
        Some(token) => Ok(Some(token.trim().to_owned())),
        None if arguments.web || arguments.device => Ok(None),
        None => cluster.configured_token(),
    }
}

async fn by_person(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Some(page) = cluster.login_page().await.context("cannot log in")? else {
        let text = match arguments.web || arguments.device {
            true => "the server does not support login with a browser; use --auth-token",
            false => "there is no authentication token: pass --auth-token TOKEN, or - to read it from stdin",
        };
        return Err(UsageError(text.into()).into());
    };
    match arguments.web || !arguments.device && browser::is_at_hand() {
        true => person::by_browser(cluster, &page.public_url, arguments.scope.clone()).await,
        false => person::by_code(cluster, arguments.scope.clone()).await,
    }
}

/// Reads an authentication token from stdin.
///
/// # Errors
/// If that holds no text, or too much.
pub fn read_token() -> anyhow::Result<String> {
    if io::stdin().is_terminal() {
        return Ok(rpassword::prompt_password("Authentication token (not shown): ")?.trim().to_owned());
    }
    let mut bytes = Vec::new();
    io::stdin().lock().take(TOKEN_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > TOKEN_BYTES_MAX {
        bail!("the input on stdin is too long for a token");
    }
    Ok(text::decode(bytes).context("stdin")?.trim().to_owned())
}
