//! `login`: starts a Session and keeps it for the commands to come.

use std::io::{self, IsTerminal, Read};

use anyhow::{Context, bail};
use octelium_api::{text, user::GetStatusRequest};

use super::clusters;
use crate::{
    UsageError,
    config::{self, ClusterFlags},
    output::{self, plain},
    session::{Cluster, NO_ASSERTIONS},
};

/// No token is longer, in bytes.
const TOKEN_BYTES_MAX: u64 = 64 << 10;

/// How to log in.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The authentication token. `-` reads it from stdin, which hides it from other users of this machine. Default:
    /// OCTELIUM_AUTH_TOKEN, then authTokenFile
    #[arg(long, value_name = "TOKEN|-", allow_hyphen_values = true, conflicts_with_all = ["web", "assertion"])]
    auth_token: Option<String>,

    /// Log in with a browser. The server does not support this yet
    #[arg(long, conflicts_with = "assertion")]
    web: bool,

    /// Log in with an assertion from an identity provider. The server does not support this yet
    #[arg(long, value_name = "SPEC")]
    assertion: Option<String>,

    /// Restrict the Session to this scope, such as `api:core` or `service:my-api`. Repeatable
    #[arg(long, value_name = "SCOPE")]
    scope: Vec<String>,
}

/// Starts the Session and says who it belongs to. The cluster that the command line has `given` is remembered.
///
/// # Errors
/// If there is no token, or it isn't accepted.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments, given: &ClusterFlags) -> anyhow::Result<()> {
    cluster.needs_own_session()?;
    if arguments.web {
        return Err(UsageError("the server does not support login with a browser; use --auth-token".into()).into());
    }
    if arguments.assertion.is_some() {
        return Err(UsageError(NO_ASSERTIONS.into()).into());
    }
    let token = match arguments.auth_token.as_deref() {
        Some("-") => read_token()?,
        Some(token) => token.trim().to_owned(),
        None => match cluster.configured_token()? {
            Some(token) => token,
            None if config::variable("OCTELIUM_AUTH_ASSERTION").is_some() => {
                return Err(UsageError(format!("OCTELIUM_AUTH_ASSERTION: {NO_ASSERTIONS}")).into());
            }
            None => {
                let text = "there is no authentication token: pass --auth-token TOKEN, or - to read it from stdin";
                return Err(UsageError(text.into()).into());
            }
        },
    };
    if token.is_empty() {
        bail!("the authentication token is empty");
    }
    cluster.login(token, arguments.scope.clone()).await?;
    // Scopes and Policies may keep this Session from asking who it is, and it is logged in nevertheless.
    let status = cluster.user(async |user| user.get_status(GetStatusRequest {}).await).await.unwrap_or_default();
    let name = status.user.and_then(|user| user.metadata).map(|metadata| metadata.name).unwrap_or_default();
    let who = if name.is_empty() { String::new() } else { format!(" as {}", plain(&name)) };
    output::result(&format!("Logged in to {}{who}\n", cluster.domain()))?;
    if let Err(error) = clusters::remember(given, cluster.domain()) {
        output::warning(&format!("the cluster can't be kept in config.yaml: {error:#}"));
    }
    Ok(())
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
