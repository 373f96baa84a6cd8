//! Nodes, backups, certificates and tunnels.

use askama::Template;
use octelium_api::{
    control::{
        ArchiveStatus, Certificate, GetClusterRequest, ListCertificatesRequest, Node, ZoneStatus, archive_status,
        certificate, node::Role, self_check,
    },
    core::{ListSessionOptions, Session, SessionList},
};

use super::{
    Console, Outcome, api, capacity,
    lists::{self, Excerpt, Pager, Search},
    text::{State, cut, state},
};
use crate::words;

#[derive(Template)]
#[template(path = "console/cluster.html")]
struct Cluster {
    nodes: Option<Vec<NodeRow>>,
    zones: Option<ZoneStatus>,
    capacity: capacity::Table,
    archive: Option<Archive>,
    certificates: Option<Excerpt<CertificateRow>>,
    tunnels: Option<(Vec<Tunnel>, Search, Pager)>,
}

struct NodeRow {
    id: String,
    address: String,
    zone: String,
    role: &'static str,
    state: State,
    reason: String,
    version: String,
    lag: String,
    load: String,
    up: String,
}

struct Archive {
    url: String,
    has_backups: bool,
    rows: Vec<ArchiveRow>,
}

struct ArchiveRow {
    name: &'static str,
    note: String,
    state: State,
    error: String,
    progress: String,
    object: String,
}

struct CertificateRow {
    name: String,
    source: String,
    state: State,
    error: String,
    issuer: String,
    expires: String,
}

struct Tunnel {
    session: String,
    user: String,
    node: String,
    serves: String,
    since: String,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let (cluster, certificates, tunnels) = tokio::join!(
        console.read(api::GET_CLUSTER, GetClusterRequest::default()),
        console.read(api::LIST_CERTIFICATES, ListCertificatesRequest::default()),
        connected(console),
    );
    if let Some(cluster) = cluster.as_ref().filter(|cluster| !cluster.warning.is_empty()) {
        console.note("bad", &cluster.warning);
    }
    let now = console.now_unix();
    let page = Cluster {
        zones: cluster.as_ref().and_then(|cluster| cluster.zones.clone()),
        capacity: capacity::Table::of(cluster.as_ref().map_or(&[], |cluster| &cluster.capacity)),
        archive: cluster.as_ref().and_then(|cluster| cluster.archive.as_ref()).map(Archive::of),
        nodes: cluster.map(|cluster| cluster.nodes.into_iter().map(NodeRow::of).collect()),
        certificates: certificates.map(|list| {
            let mut all = list.certificates;
            all.sort_by_key(|one| (one.state() == certificate::State::Valid, one.expires_at.map(|at| at.seconds)));
            let text = |one: &Certificate| format!("{} {} {}", one.name, one.source, one.issuer);
            Excerpt::of(console, ("certificates-", "Search certificates"), &all, text, |one| {
                CertificateRow::of(one, now)
            })
        }),
        tunnels: tunnels.map(|list| {
            let rows = list.items.into_iter().map(|session| Tunnel::of(session, now));
            (rows.collect(), Search::of(console, "", "Search tunnels"), Pager::of(console, list.list_response_meta))
        }),
    };
    Ok(console.page("Cluster", &page))
}

async fn connected(console: &Console) -> Option<SessionList> {
    if !console.may(api::LIST_SESSION).await {
        return None;
    }
    let request = |common, search| ListSessionOptions { common, search, is_connected: true, ..Default::default() };
    let list = lists::read(console, api::LIST_SESSION, lists::BY_NAME, request).await;
    list.map_err(|failure| console.warn(failure.message)).ok()
}

impl NodeRow {
    fn of(node: Node) -> Self {
        let own = |text: String| if node.is_reachable { text } else { "–".to_owned() };
        let check = node.self_check.clone().unwrap_or_default();
        let findings: Vec<_> = check.problems.iter().chain(&check.damage).map(String::as_str).collect();
        Self {
            role: match node.role() {
                Role::Leader => "Leader",
                Role::Learner => "Learner",
                _ => "Voter",
            },
            state: match () {
                () if !node.is_reachable => state("bad", "Unreachable"),
                () if node.is_key_unavailable => state("bad", "Key unavailable"),
                () if node.is_disk_full => state("bad", "Disk full"),
                () if node.disk_stall_milliseconds > 0 => state("bad", "Disk stalled"),
                () if node.is_stopping => state("warn", "Stopping"),
                () if check.result() == self_check::Result::Failed => state("bad", "Failed"),
                () if node.is_drained => state("warn", "Drained"),
                () if check.result() == self_check::Result::Blocked => state("warn", "Blocked"),
                // Gossip says nothing of the node that answers.
                () if node.is_heard == Some(true) && !node.is_ready => state("warn", "Not ready"),
                () if check.result() == self_check::Result::Passed => state("good", "Ready"),
                () if check.result() == self_check::Result::Pending => state("warn", "Checking"),
                () => state("warn", "Not checked"),
            },
            reason: cut(&(findings.join("; ") + &node.unreachable_reason), 300),
            version: own(cut(&node.version, 40)),
            lag: words::number(node.lag),
            load: if node.is_heard == Some(true) { words::number(node.load) } else { "–".to_owned() },
            up: own(words::span(node.up_seconds)),
            id: node.id,
            address: node.address,
            zone: node.zone,
        }
    }
}

impl Archive {
    fn of(status: &ArchiveStatus) -> Self {
        let backups = status.backups.iter().map(ArchiveRow::of_backups);
        let rows = backups.chain(status.records.iter().map(ArchiveRow::of_records)).collect();
        Self { url: cut(&status.url, 200), has_backups: status.backups.is_some(), rows }
    }
}

impl ArchiveRow {
    fn of_backups(backups: &archive_status::Backups) -> Self {
        Self {
            name: "Backups",
            note: format!("every {}", words::span(backups.every_seconds)),
            state: match backups.last_at {
                _ if backups.is_overdue => state("bad", "Overdue"),
                _ if !backups.error.is_empty() => state("warn", "Failing"),
                None => state("", "Starting"),
                Some(_) => state("good", "Running"),
            },
            error: cut(&backups.error, 300),
            progress: match backups.last_at {
                Some(_) => format!("Last made {} ago", words::span(backups.age_seconds)),
                None => "None yet".to_owned(),
            },
            object: cut(backups.last_url.rsplit('/').next().unwrap_or_default(), 100),
        }
    }

    fn of_records(records: &archive_status::Records) -> Self {
        Self {
            name: "Records",
            note: format!("node {}", records.node),
            state: match () {
                () if !records.is_reachable => state("warn", "No answer"),
                () if records.keeps_none => state("", "None on disk"),
                () if !records.error.is_empty() => state("warn", "Failing"),
                () => state("good", "Running"),
            },
            error: cut(&records.error, 300),
            progress: match records.waiting_files {
                _ if !records.is_reachable || records.keeps_none => "–".to_owned(),
                0 => "All closed files uploaded".to_owned(),
                files => format!("{} to upload", words::number(files)),
            },
            object: String::new(),
        }
    }
}

impl CertificateRow {
    fn of(certificate: &Certificate, now: i64) -> Self {
        let expires = certificate.expires_at.map(|at| words::when(Some(at.seconds), now));
        Self {
            name: certificate.name.clone(),
            source: cut(&certificate.source, 100),
            state: match certificate.state() {
                certificate::State::Valid => state("good", "Valid"),
                certificate::State::Pending => state("warn", "Pending"),
                certificate::State::Failing => state("bad", "Failing"),
                certificate::State::Expired => state("bad", "Expired"),
                _ => state("", "Unused"),
            },
            error: cut(&certificate.last_error, 300),
            issuer: cut(&certificate.issuer, 80),
            expires: expires.unwrap_or_else(|| "–".to_owned()),
        }
    }
}

impl Tunnel {
    fn of(session: Session, now: i64) -> Self {
        let status = session.status.unwrap_or_default();
        let connection = status.connection.unwrap_or_default();
        let served = connection.upstreams.iter().filter_map(|upstream| upstream.service_ref.as_ref());
        Self {
            session: session.metadata.unwrap_or_default().name,
            user: status.user_ref.unwrap_or_default().name,
            serves: cut(&served.map(|service| words::service(&service.name)).collect::<Vec<_>>().join(", "), 120),
            since: words::when(connection.started_at.map(|at| at.seconds), now),
            node: connection.node_id,
        }
    }
}
