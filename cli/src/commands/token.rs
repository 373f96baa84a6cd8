//! `token`: an access token for other programs.

use super::task::Limits;
use crate::{output, session::Cluster};

/// Prints the token, and nothing else. With limits, it is that of a new task.
///
/// # Errors
/// If nobody is logged in, or the server can't be asked.
pub(crate) async fn run(cluster: &mut Cluster, limits: &Limits) -> anyhow::Result<()> {
    let token = match *limits == Limits::default() {
        true => cluster.token().await?,
        false => limits.start(cluster, "").await?.access_token,
    };
    Ok(output::result(&format!("{token}\n"))?)
}
