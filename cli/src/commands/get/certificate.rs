//! `get certificates`: the certificates for callers. They aren't resources: they come from files, Secrets and ACME.

use std::time::SystemTime;

use octelium_api::{
    control::{Certificate, ListCertificatesRequest},
    manifest,
};
use serde_json::{Value, json};

use crate::{
    exit::{self, Exit},
    listing::{Listing, Row, Verb, View},
    session::Cluster,
    time,
};

const COLUMNS: [&str; 7] = ["Name", "State", "Issuer", "Expires In", "Source", "Retry In", "Last Error"];

/// Which certificates.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Only those that cover these hosts
    #[arg(value_name = "HOST")]
    hosts: Vec<String>,
    #[command(flatten)]
    view: View,
}

/// Prints them.
///
/// # Errors
/// If no certificate covers one of the hosts, or the server refuses.
pub(crate) async fn run(
    cluster: &mut Cluster,
    Arguments { hosts, view }: &Arguments,
    verb: Verb,
) -> anyhow::Result<()> {
    let listed = cluster.control(async |control| control.list_certificates(ListCertificatesRequest {}).await).await?;
    let mut all = listed.certificates;
    if let Some(host) = hosts.iter().find(|host| !all.iter().any(|one| covers(one, host))) {
        return Err(exit::Error::new(Exit::NotFound, format!("no certificate covers `{host}`")).into());
    }
    all.retain(|one| hosts.is_empty() || hosts.iter().any(|host| covers(one, host)));
    let document = json!({ "items": all.iter().map(manifest::message_to_json).collect::<Value>() });
    let empty = "all certificates come from the cluster's own CA\n";
    view.print(verb, Listing { columns: &COLUMNS, rows: rows(&all), document, empty })
}

fn covers(Certificate { name, .. }: &Certificate, host: &str) -> bool {
    let wildcard = host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    name.eq_ignore_ascii_case(host) || wildcard.is_some_and(|wildcard| name.eq_ignore_ascii_case(&wildcard))
}

fn rows(all: &[Certificate]) -> Vec<Row> {
    let now = SystemTime::now();
    let cells = |one: &Certificate| {
        vec![
            one.name.clone(),
            one.state().as_str_name().to_owned(),
            one.issuer.clone(),
            time::remaining(one.expires_at.as_ref(), now),
            one.source.clone(),
            time::remaining(one.retry_at.as_ref(), now).replace("expired", "0s"),
            one.last_error.clone(),
        ]
    };
    all.iter().map(|one| Row::new(&one.name, cells(one))).collect()
}
