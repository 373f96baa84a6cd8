//! `diagnose`: one archive for a bug report.

use std::{env::consts, path::PathBuf};

use octelium_api::control::DiagnoseRequest;

use super::apply::count;
use crate::{
    exit::{self, Exit},
    files::{self, PrivateFile},
    output,
    session::Cluster,
};

/// Where the archive goes.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The file to write
    #[arg(default_value = "octelium-diagnosis.tar.gz")]
    file: PathBuf,
    /// Replace the file if it exists
    #[arg(long)]
    force: bool,
}

/// Writes it.
///
/// # Errors
/// If the file can't be written, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, Arguments { file, force }: &Arguments) -> anyhow::Result<()> {
    files::check_free(file, *force)?;
    let client = format!("octeliumctl {} {}/{}", env!("CARGO_PKG_VERSION"), consts::OS, consts::ARCH);
    let request = DiagnoseRequest { client };
    let diagnosis =
        cluster.control(async |control| control.diagnose(request.clone()).await).await.inspect_err(|error| {
            if matches!(exit::of(error), Exit::Unavailable | Exit::Unauthenticated) {
                output::note("`octelium-node diagnose` on a node's machine makes the same archive without the API");
            }
        })?;
    let mut out = PrivateFile::begin(file, *force)?;
    out.write(&diagnosis.archive)?;
    out.finish()?;
    diagnosis.warnings.iter().for_each(|warning| output::warning(warning));
    output::result(&format!("Diagnosis of {} written to {}\n", count(diagnosis.nodes.len(), "node"), file.display()))?;
    output::note("it has no secrets or prompts, but it names your resources, Users and hosts");
    Ok(())
}
