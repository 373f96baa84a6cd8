//! `spec.archive` of the ClusterConfig.

use std::{ops::RangeInclusive, time::Duration};

use super::{Report, service, upstream_auth, url};
use crate::{
    archive,
    core::{
        cluster_config::spec::Archive,
        service::spec::config::http::auth::{Type, WorkloadIdentity, workload_identity::Type as Cloud},
    },
    duration,
};

const EVERY: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(30 * 86_400);
const KEEP_MAX: u32 = 10_000;

pub(super) fn check(block: &Archive, report: &mut Report) {
    let directory = archive::directory(block);
    if let Err(message) = directory.map_or_else(|| bucket(&block.url), path) {
        report.add("spec.archive.url", message);
    }
    if directory.is_none() {
        credential(block, report);
    }
    for (member, is_set) in [("auth", block.auth.is_some()), ("tls", block.tls.is_some())] {
        if is_set && directory.is_some() {
            report.add(&format!("spec.archive.{member}"), "a directory has no use for it; leave it out");
        }
    }
    let Some(backups) = &block.backups else {
        if !block.records {
            report.add("spec.archive", "needs `backups`, `records: true`, or both");
        }
        return;
    };
    // A plain name is no team's, whose owners could replace the passphrase.
    let secret = archive::passphrase_secret(block).unwrap_or_default();
    report.plain_name("spec.archive.backups.passphrase.fromSecret", secret);
    if backups.every.is_some_and(|every| duration::to_std(&every).is_none_or(|every| !EVERY.contains(&every))) {
        report.add("spec.archive.backups.every", "expected 1s to 30d, like `6h`");
    }
    if backups.keep > KEEP_MAX {
        report.add("spec.archive.backups.keep", format!("at most {KEEP_MAX}"));
    } else if backups.keep > 0 && directory.is_none() {
        report.add("spec.archive.backups.keep", "nothing is deleted from a bucket; give the bucket a lifecycle rule");
    }
}

fn bucket(text: &str) -> Result<(), String> {
    if !["https://", "http://"].iter().any(|scheme| text.starts_with(scheme)) {
        return Err("expected a bucket, like https://BUCKET.s3.REGION.amazonaws.com/PREFIX, or file:///PATH".to_owned());
    }
    match url::strict(text)? {
        (_, "") => Ok(()),
        (_, tail) => path(tail),
    }
}

/// Servers differ in how they read other characters, which breaks signatures.
fn path(text: &str) -> Result<(), String> {
    match text.chars().find(|char| !char.is_ascii_alphanumeric() && !"/-._".contains(*char)) {
        Some(char) => Err(format!("{char:?} isn't allowed in its path; use letters, digits, `-`, `.` and `_`")),
        None => url::rewrite_path(text).map_err(|message| format!("its path: {message}")),
    }
}

fn credential(block: &Archive, report: &mut Report) {
    let chosen = block.auth.as_ref().and_then(|auth| Some((auth, auth.r#type.as_ref()?)));
    match chosen {
        Some((auth, Type::Sigv4(_) | Type::WorkloadIdentity(WorkloadIdentity { r#type: Some(Cloud::Aws(_)) }))) => {
            upstream_auth::check("spec.archive.auth", auth, report);
        }
        _ => report.add("spec.archive.auth", "a bucket needs `sigv4` or `workloadIdentity.aws`"),
    }
    match (&block.tls, chosen) {
        (Some(_), Some((_, Type::WorkloadIdentity(_)))) => {
            report.add("spec.archive.tls", "workloadIdentity goes only to a server that the system's CAs verify");
        }
        (Some(tls), _) => service::check_tls("spec.archive.tls", tls, report),
        (None, _) => {}
    }
}
