//! `octelium-node test`: validates a folder of manifests and runs its PolicyTests, with no cluster, network or data directory.

use std::{
    io::{self, Write},
    path::PathBuf,
    process::ExitCode,
    sync::Arc,
};

use anyhow::{Result, bail};
use octelium_api::{
    control::{PolicyTest, TestPoliciesResponse},
    edition::Edition,
    manifest::Document,
};
use octelium_control::{Clock, Rejection, policy_test::offline::Cluster};
use octelium_files::{DotFiles, Manifests, Report, change_of, check, count, junit, plain, put};
use octelium_proxy::rehearsal::Offline;

use crate::certificates::lint::WellFormed;

const EXIT_CODES: &str = "Exit codes: 0 if all tests pass, 1 if one fails, 2 if a file is invalid or there is no test.";

#[derive(clap::Args)]
#[command(after_help = EXIT_CODES)]
pub struct Options {
    /// A file, a directory (its .yaml, .yml and .json files, recursively), or `-` for stdin
    #[arg(value_name = "FILE|DIR|-", required_unless_present = "filename")]
    paths: Vec<PathBuf>,
    /// Same as the argument. Repeatable
    #[arg(short, long, value_name = "FILE|DIR|-")]
    filename: Vec<PathBuf>,
    /// The domain of the cluster. Give it if tests use URLs, or rules read host names
    #[arg(long, default_value = "cluster.invalid")]
    domain: String,
    /// The edition of the cluster, unless a ClusterConfig among the files names one
    #[arg(long, default_value_t, value_name = "1|2")]
    edition: Edition,
    /// Also write the results to this file as JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
}

/// Prints the results to stdout, and everything else to stderr.
pub fn run(options: &Options) -> ExitCode {
    let mut errors = Vec::new();
    let error = match test(options, &mut errors) {
        Ok(has_passed) => return ExitCode::from(u8::from(!has_passed)),
        Err(error) => format!("{error:#}"),
    };
    errors.iter().for_each(|error| tell("", error));
    tell("error: ", &error);
    if let Err(unwritten) = junit::write(options.junit.as_deref(), || junit::of_error(&error, &errors)) {
        tell("warning: ", &format!("{unwritten:#}"));
    }
    ExitCode::from(2)
}

/// Whether all tests pass. `errors` gets the mistakes in the files.
fn test(options: &Options, errors: &mut Vec<String>) -> Result<bool> {
    let paths = [options.filename.as_slice(), &options.paths].concat();
    let Manifests { documents, tests, errors: unread, notes, empty } = octelium_files::read(&paths, DotFiles::Skip)?;
    notes.iter().for_each(|note| tell("note: ", note));
    errors.extend(unread);
    errors.extend(check::errors(&documents, (Clock::system().wall)()));
    errors.extend(check::test_errors(&tests));
    errors.extend(empty.iter().map(|path| format!("{path} contains no manifests and no tests")));
    if !errors.is_empty() {
        bail!("{}; no test was run", count(errors.len(), "error"));
    }
    check::has_tests(&tests)?;
    let response = match decide(&options.domain.to_ascii_lowercase(), options.edition, &documents, &tests) {
        Ok(response) => response,
        Err(Rejection { violations }) => {
            let located = |path: &str, message: &str| {
                let (index, path) = change_of(path)?;
                Some(documents.get(index)?.located(path, message))
            };
            errors.extend(violations.into_iter().map(|one| located(&one.path, &one.message).unwrap_or(one.message)));
            bail!("{}; no test was run", count(errors.len(), "error"));
        }
    };
    response.warnings.iter().for_each(|warning| tell("warning: ", warning));
    let report = Report::new(&tests, response.results)?;
    // The exit code tells the result, also if nobody reads this.
    io::stdout()
        .write_all(report.text(&format!("against {} without a cluster", count(documents.len(), "manifest"))).as_bytes())
        .ok();
    junit::write(options.junit.as_deref(), || junit::of(&report))?;
    Ok(report.has_passed())
}

fn decide(
    domain: &str,
    edition: Edition,
    documents: &[Document],
    tests: &[Document<PolicyTest>],
) -> Result<TestPoliciesResponse, Rejection> {
    let cluster =
        Cluster::new(domain, edition, &documents.iter().map(|document| &document.object).collect::<Vec<_>>())?;
    if !cluster.stand_ins.is_empty() {
        let names: Vec<_> = cluster.stand_ins.iter().map(|(kind, name)| format!("{kind} `{name}`")).collect();
        tell("note: ", &format!("assuming that the cluster has the data of {}", names.join(", ")));
    }
    let reader = Arc::new(Offline::new(cluster.sealing.clone()));
    let tests: Vec<_> = tests.iter().map(|test| test.object.clone()).collect();
    cluster.test(&tests, documents.iter().map(put).collect(), &WellFormed, reader)
}

fn tell(label: &str, text: &str) {
    // A failure to write to stderr can't be reported anywhere.
    writeln!(io::stderr(), "{label}{}", plain(text)).ok();
}
