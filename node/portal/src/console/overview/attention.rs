//! What an operator should look at, from all that the User may read.

use octelium_api::control::{
    Certificate, Cluster, GetClusterRequest, GetTrafficResponse, ListCertificatesRequest, ListServiceHealthRequest,
    Node, RateLimit, ServiceHealth, certificate, service_health,
};
use octelium_api::name::ACME_SECRET_PREFIX;

use super::service_link;
use crate::{
    console::{
        Console, api, chart,
        models::budgets::{self, Budget},
    },
    words,
};

const CLUSTER: &str = "/console/cluster";
const SERVICES: &str = "/console/services";
const BUDGETS: &str = "/console/models#budgets";
/// Of each kind. One more item counts the rest.
const ITEMS_MAX: usize = 4;
const EXPIRES_SOON_SECONDS: i64 = 14 * 86_400;
/// Log entries that a node may lack.
const LAG_MAX: u64 = 1000;
const SKEW_MILLISECONDS_MAX: u64 = 5000;

pub struct Attention {
    /// The critical ones first.
    pub items: Vec<Item>,
    /// Whether everything could be checked.
    pub is_complete: bool,
}

pub struct Item {
    pub is_critical: bool,
    pub title: String,
    pub detail: String,
    pub link: String,
}

impl Item {
    fn new(is_critical: bool, title: String, detail: &str, link: &str) -> Self {
        Self { is_critical, title, detail: detail.to_owned(), link: link.to_owned() }
    }
}

impl Attention {
    pub async fn gather(console: &Console) -> Self {
        let (cluster, certificates, health, budgets) = tokio::join!(
            console.read(api::GET_CLUSTER, GetClusterRequest::default()),
            console.read(api::LIST_CERTIFICATES, ListCertificatesRequest::default()),
            console.read(api::LIST_SERVICE_HEALTH, ListServiceHealthRequest::default()),
            budgets::read(console, 100),
        );
        let is_complete = cluster.is_some() && certificates.is_some() && health.is_some() && budgets.is_some();
        let (mut all, now) = (Self { items: Vec::new(), is_complete }, console.now_unix());
        all.add("nodes", CLUSTER, cluster.iter().flat_map(of_cluster));
        let certificates = certificates.iter().flat_map(|list| &list.certificates);
        all.add("certificates", CLUSTER, certificates.filter_map(|one| of_certificate(one, now)));
        all.add("Services", SERVICES, health.iter().flat_map(|list| &list.services).map(of_service));
        all.add("budgets", BUDGETS, budgets.iter().flat_map(|list| &list.rate_limits).filter_map(of_budget));
        all
    }

    pub fn add_exports(&mut self, traffic: Option<&GetTrafficResponse>) {
        self.is_complete &= traffic.is_some();
        let failures = traffic.iter().flat_map(|traffic| &traffic.failing_exports);
        self.add(
            "exports",
            CLUSTER,
            failures.map(|text| Item::new(false, "Telemetry isn't arriving".to_owned(), text, CLUSTER)),
        );
    }

    fn add(&mut self, kind: &str, link: &str, items: impl Iterator<Item = Item>) {
        let mut items: Vec<_> = items.collect();
        items.sort_by_key(|item| !item.is_critical);
        if items.len() > ITEMS_MAX + 1 {
            let rest = items.split_off(ITEMS_MAX);
            items.push(Item::new(rest[0].is_critical, format!("At least {} more {kind}", rest.len()), "", link));
        }
        self.items.extend(items);
        self.items.sort_by_key(|item| !item.is_critical);
    }
}

fn of_cluster(cluster: &Cluster) -> impl Iterator<Item = Item> {
    let stuck = (!cluster.warning.is_empty())
        .then(|| Item::new(true, "The cluster can't make changes".to_owned(), &cluster.warning, CLUSTER));
    stuck.into_iter().chain(cluster.nodes.iter().filter_map(of_node))
}

fn of_node(node: &Node) -> Option<Item> {
    let skew = node.clock_skew_milliseconds.unwrap_or_default().unsigned_abs();
    let (is_critical, fault, detail) = match node {
        Node { is_reachable: false, .. } => (true, "doesn't answer", node.unreachable_reason.clone()),
        Node { is_disk_full: true, .. } => {
            (true, "has a full disk", "Free some space in its data directory.".to_owned())
        }
        Node { lag: LAG_MAX.., .. } => {
            (false, "lags behind", format!("It lacks {} log entries.", words::number(node.lag)))
        }
        Node { is_heard: Some(true), is_ready: false, is_drained: false, .. } => {
            (false, "isn't ready", "Callers should be sent to other nodes.".to_owned())
        }
        _ if skew > SKEW_MILLISECONDS_MAX => {
            (false, "has a wrong clock", format!("It is off by {}.", words::span(skew / 1000)))
        }
        _ => return None,
    };
    Some(Item::new(is_critical, format!("Node {} {fault}", node.id), &detail, CLUSTER))
}

fn of_certificate(certificate: &Certificate, now: i64) -> Option<Item> {
    let expires = certificate.expires_at.map(|at| at.seconds);
    let is_due = expires.is_none_or(|at| at - now < EXPIRES_SOON_SECONDS);
    let (is_critical, fault) = match certificate.state() {
        certificate::State::Expired => (true, "has expired".to_owned()),
        certificate::State::Failing if expires.is_none() => (true, "can't be issued".to_owned()),
        certificate::State::Failing => (is_due, format!("can't be renewed, and expires {}", words::when(expires, now))),
        // One from ACME is renewed in time, or else is failing.
        certificate::State::Valid if is_due && !certificate.source.contains(ACME_SECRET_PREFIX) => {
            (false, format!("expires {}", words::when(expires, now)))
        }
        _ => return None,
    };
    let detail = match certificate.last_error.as_str() {
        "" => &format!("Replace it in {}.", certificate.source),
        error => error,
    };
    Some(Item::new(is_critical, format!("The certificate of {} {fault}", certificate.name), detail, CLUSTER))
}

fn of_service(health: &ServiceHealth) -> Item {
    let is_failing = health.state() == service_health::State::Failing;
    let title =
        format!("Service {} is {}", words::service(&health.service), if is_failing { "failing" } else { "degraded" });
    Item::new(is_failing, title, &health.problems.join(" "), &service_link(&health.service))
}

fn of_budget(limit: &RateLimit) -> Option<Item> {
    let (is_spent, Budget { name, owner, used, limit: amount, period, .. }) =
        (limit.used >= limit.limit, Budget::of(limit));
    let title = format!("Budget {name} of {owner} is {}", if is_spent { "spent" } else { "nearly spent" });
    (chart::share(limit.used, limit.limit) >= chart::NEARLY_SPENT as f64)
        .then(|| Item::new(is_spent, title, &format!("{used} of {amount} {period}."), BUDGETS))
}
