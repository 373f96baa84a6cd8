//! Endpoints that fail: health checks, ejection, standbys, circuit breakers, and the budget for retries.

mod checks;
mod ejection;
mod failover;

use std::sync::{
    Arc,
    atomic::{AtomicU16, Ordering::SeqCst},
};

use octelium_api::control::{EndpointState, ListTargetsRequest};
use serde_json::{Value, json};

use crate::support::{
    api::Api,
    cluster::Cluster,
    http::get,
    llm::with,
    manifest::service,
    until,
    upstream::{Reply, Upstream, answer},
};

/// In place of a status.
const HANGS: u16 = 0;

/// An upstream whose statuses a test sets. `/bad` always gets 500.
struct Server {
    upstream: Upstream,
    /// For `/health`, and for other paths.
    statuses: Arc<[AtomicU16; 2]>,
}

impl Server {
    async fn start(health: u16, other: u16) -> Self {
        let statuses = Arc::new([health, other].map(AtomicU16::new));
        let shared = statuses.clone();
        let upstream = Upstream::start(move |seen| match shared[usize::from(seen.target != "/health")].load(SeqCst) {
            _ if seen.target == "/bad" => answer("500 Failed", &[], ""),
            HANGS => Reply::Hang,
            status => answer(&format!("{status} Status"), &[], ""),
        });
        Self { upstream: upstream.await, statuses }
    }

    fn set(&self, health: u16, other: u16) {
        self.statuses[0].store(health, SeqCst);
        self.statuses[1].store(other, SeqCst);
    }

    fn url(&self) -> String {
        self.upstream.url()
    }

    fn count(&self, target: &str) -> usize {
        self.upstream.seen().iter().filter(|seen| seen.target == target).count()
    }
}

fn list(urls: &[String]) -> Value {
    json!({ "loadbalance": { "endpoints": urls.iter().map(|url| json!({ "url": url })).collect::<Value>() } })
}

/// `more` is laid over its configuration.
fn balanced(name: &str, urls: &[String], more: Value) -> Value {
    let mut service = service(name, "", json!({ "port": 80 }));
    service["spec"]["config"] = with(json!({ "upstream": list(urls) }), more);
    service
}

async fn state(api: &Api, service: &str, origin: &str) -> EndpointState {
    let all =
        api.control().list_targets(ListTargetsRequest { service: service.to_owned() }).await.unwrap().into_inner();
    all.endpoints.into_iter().find(|endpoint| endpoint.origin == origin).unwrap()
}

async fn until_cause(api: &Api, service: &str, origin: &str, cause: &str) -> EndpointState {
    until(cause, async || Some(state(api, service, origin).await).filter(|state| state.cause == cause)).await
}

/// The statuses of so many requests for `/`, one after the other.
async fn statuses(cluster: &Cluster, service: &str, token: &str, count: usize) -> Vec<u16> {
    let (mut connection, mut all) = (cluster.connect().await, Vec::new());
    for _ in 0..count {
        all.push(connection.call(&get(service, "/").token(token)).await.status);
    }
    all
}

#[tokio::test]
async fn retries_have_a_budget() {
    let (cluster, server) = (Cluster::start().await, Server::start(200, 503).await);
    let token = cluster.api.caller("alice").await;
    for (name, percent, earned) in [("usual", Value::Null, 20), ("none", json!(0), 0), ("ample", json!(100), 100)] {
        // Any failure is repeated once, after a pause of a second.
        let retry = json!({ "maxRetries": 2, "initialInterval": { "seconds": 1 }, "budgetPercent": percent });
        cluster.api.apply(&[service(name, &server.url(), json!({ "config": { "http": { "retry": retry } } }))]).await;
        let (call, began) = (get(name, &format!("/{name}")).token(&token), std::time::Instant::now());
        let answers = futures_util::future::join_all((0..100).map(|_| cluster.call(&call))).await;
        assert!(answers.iter().all(|answer| answer.short() == (503, "")));
        let (retries, allowance) = (server.count(&call.target) - 100, 10 + began.elapsed().as_millis() as usize / 100);
        // Savings may have been halved meanwhile.
        assert!((earned / 2 + 1..=earned + allowance).contains(&retries), "{name}: {retries}");
    }
}
