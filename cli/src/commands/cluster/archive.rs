//! What `get nodes` says of scheduled backups and archived records.

use std::time::Duration;

use octelium_api::control::{
    ArchiveStatus,
    archive_status::{Backups, Records},
};
use serde_json::{Value, json};

use crate::{output::plain, time};

/// The lines below the table.
pub fn text(status: &ArchiveStatus) -> String {
    let mut lines = match &status.backups {
        Some(backups) => of_backups(backups, &status.url),
        None => vec!["Backups: none scheduled; set spec.archive with `octeliumctl edit clusterconfig`".to_owned()],
    };
    if !status.records.is_empty() {
        let is_failing = status.records.iter().any(|node| !node.error.is_empty());
        lines.push(format!("Records: {}, to {}", if is_failing { "failing" } else { "ok" }, status.url));
        lines.extend(status.records.iter().filter_map(of_node));
    }
    let lines: Vec<_> = lines.iter().map(|line| plain(line)).collect();
    format!("\n{}\n", lines.join("\n"))
}

/// The same without what time alone changes.
pub fn essence(status: &ArchiveStatus) -> String {
    let backups = status.backups.clone().map(|backups| Backups { age_seconds: 0, ..backups });
    text(&ArchiveStatus { backups, ..status.clone() })
}

fn of_backups(backups: &Backups, url: &str) -> Vec<String> {
    let span = |seconds| time::span(Duration::from_secs(seconds));
    let state = match backups.last_at {
        _ if backups.is_overdue => "overdue",
        _ if !backups.error.is_empty() => "failing",
        None => "starting",
        Some(_) => "ok",
    };
    let mut lines = vec![format!("Backups: {state}, every {} to {url}", span(backups.every_seconds))];
    lines.push(match backups.last_at {
        Some(_) => format!("  last: {} ago, {}", span(backups.age_seconds), backups.last_url),
        None => "  last: none yet".to_owned(),
    });
    lines.extend((!backups.error.is_empty()).then(|| format!("  error: {}", backups.error)));
    lines
}

fn of_node(records: &Records) -> Option<String> {
    let state = match (records.waiting_files, records.error.as_str()) {
        _ if !records.is_reachable => "no answer".to_owned(),
        _ if records.keeps_none => "keeps no records on disk".to_owned(),
        (0, "") => return None,
        (files, "") => format!("{files} to upload"),
        (files, error) => format!("{files} to upload: {error}"),
    };
    Some(format!("  node {}: {state}", records.node))
}

/// For `--out`.
pub fn document(status: &ArchiveStatus) -> Value {
    let backups = status.backups.as_ref().map(|backups| {
        json!({
            "everySeconds": backups.every_seconds,
            "lastAt": backups.last_at.map(|at| at.to_string()),
            "lastURL": backups.last_url,
            "lastBytes": backups.last_bytes,
            "ageSeconds": backups.age_seconds,
            "isOverdue": backups.is_overdue,
            "error": backups.error,
        })
    });
    let records = status.records.iter().map(|records| {
        json!({
            "node": records.node,
            "isReachable": records.is_reachable,
            "keepsNone": records.keeps_none,
            "waitingFiles": records.waiting_files,
            "failingSeconds": records.failing_seconds,
            "error": records.error,
        })
    });
    json!({ "url": status.url, "backups": backups, "records": records.collect::<Vec<_>>() })
}
