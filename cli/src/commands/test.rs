//! `test`: runs PolicyTests against the cluster, with the manifests beside them planned on top.

use std::path::PathBuf;

use octelium_api::control::{PolicyTest, TestPoliciesRequest};
use octelium_files::{Manifests, Report, check, count, junit};

use super::apply::{self, Selection};
use crate::{exit, output, session::Cluster};

/// The text below the help.
const EXIT_CODES: &str = "Exit codes: 0 if all tests pass, 1 if one fails, 2 or more if they could not be run or there are none.\n\
    `octeliumctl explain policytest` describes the file. `octelium-node test` needs no cluster.";

/// What to test.
#[derive(Debug, clap::Args)]
#[command(after_help = EXIT_CODES)]
pub struct Arguments {
    #[command(flatten)]
    selection: Selection,
    /// Test the cluster as it is, without the manifests
    #[arg(long, conflicts_with = "prune")]
    live: bool,
    /// Also write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    junit: Option<PathBuf>,
}

/// Reads the tests, and the manifests that are to be planned.
///
/// # Errors
/// If a file is invalid, or there is no test.
pub fn read(arguments: &Arguments) -> anyhow::Result<Manifests> {
    let mut manifests = arguments.selection.read_all()?;
    check::has_tests(&manifests.tests)?;
    if let Some(namespace) = &arguments.selection.namespace.name {
        manifests.tests.iter_mut().for_each(|test| qualify(&mut test.object, namespace));
    }
    if arguments.live && !manifests.documents.is_empty() {
        output::note(&format!("{} skipped by --live", count(manifests.documents.len(), "manifest")));
        manifests.documents.clear();
    }
    Ok(manifests)
}

/// Puts the Services that requests name without a Namespace into the one of the manifests. Otherwise the tests would ask
/// Services of the same names that the change doesn't touch.
fn qualify(test: &mut PolicyTest, namespace: &str) {
    let tests = test.spec.iter_mut().flat_map(|spec| &mut spec.tests);
    for request in tests.flat_map(|test| test.allow.iter_mut().chain(&mut test.needs_approval).chain(&mut test.deny)) {
        let Some((method, url)) = request.method_and_url() else { continue };
        let (host, rest) = url.split_at(url.find(['/', '?', '#', ':']).unwrap_or(url.len()));
        if !host.contains('.') && !rest.starts_with("://") {
            request.request = format!("{method} {host}.{namespace}{rest}").trim_start().to_owned();
        }
    }
}

/// Prints the results and returns whether a test has failed.
///
/// # Errors
/// If the server rejects the manifests or is unreachable.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, manifests: Manifests) -> anyhow::Result<bool> {
    let Manifests { documents, tests, .. } = manifests;
    let pruned = apply::prune::find(cluster, &arguments.selection, &documents).await?;
    let (changes, targets) = apply::changes(&documents, &pruned)?;
    let against = match changes.len() {
        0 => "against the cluster as it is".to_owned(),
        planned => format!("against the cluster with {} planned", count(planned, "resource")),
    };
    let take_over = arguments.selection.take_over;
    let request =
        TestPoliciesRequest { tests: tests.iter().map(|test| test.object.clone()).collect(), changes, take_over };
    let response = cluster.control_patiently(async |control| {
        control.clone().max_decoding_message_size(apply::ANSWER_BYTES_MAX).test_policies(request.clone()).await
    });
    let response = response.await.map_err(|error| apply::with_positions(error, &documents, &targets))?;
    response.warnings.iter().for_each(|warning| output::warning(warning));
    let report = Report::new(&tests, response.results)?;
    output::result(&report.text(&against))?;
    junit::write(arguments.junit.as_deref(), || junit::of(&report))?;
    Ok(!report.has_passed())
}

/// Reports an error that kept the tests from running.
pub fn failure(arguments: &Arguments, error: anyhow::Error) -> anyhow::Error {
    if !error.is::<exit::Differences>()
        && let Err(unwritten) = junit::write(arguments.junit.as_deref(), || junit::of_error(&format!("{error:#}"), &[]))
    {
        output::warning(&format!("{unwritten:#}"));
    }
    exit::apart_from_one(error, "cannot run the tests")
}
