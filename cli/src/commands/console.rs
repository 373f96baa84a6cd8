//! `console`: a link that opens the console in a browser.

use octelium_api::control::GetConsoleLinkRequest;

use crate::{
    output::{self, plain},
    session::Cluster,
};

/// Prints the link. It starts no browser, in whose arguments other users of the machine could read it.
///
/// # Errors
/// If nobody is logged in, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster) -> anyhow::Result<()> {
    // The browser's access ends with the token, so it should be a fresh one.
    cluster.token().await?;
    let link = cluster.control(async |control| control.get_console_link(GetConsoleLinkRequest {}).await).await?;
    output::result(&format!("{}\n", plain(&link.url)))?;
    output::note("open this link within 5 minutes; it works once, and gives that browser your rights in the console");
    Ok(())
}
