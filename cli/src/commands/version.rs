//! `version`: which release this is.

use octelium_api::API_VERSION;
use serde_json::json;

use crate::{
    exit::{self, Exit},
    output::{self, Format},
};

/// What `version` is asked.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Output format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT", default_value = "yaml")]
    out: Format,
    /// Check for a newer release. This always fails, because the program contacts no release server
    #[arg(long)]
    check: bool,
}

/// Prints the version; needs no cluster.
///
/// # Errors
/// If stdout can't be written, or a newer release is asked for.
pub fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mut version = json!({ "releaseVersion": env!("CARGO_PKG_VERSION"), "apiVersion": API_VERSION });
    // Known to release builds only.
    for (name, value) in
        [("gitCommit", option_env!("OCTELIUM_GIT_COMMIT")), ("buildDate", option_env!("OCTELIUM_BUILD_DATE"))]
    {
        if let Some(value) = value {
            version[name] = value.into();
        }
    }
    output::result(&output::document(&version, arguments.out)?)?;
    if arguments.check {
        let text = "this program doesn't check for newer releases, since it contacts only the cluster; look where you downloaded it";
        return Err(exit::Error::new(Exit::Failed, text).into());
    }
    Ok(())
}
