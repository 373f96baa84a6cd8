//! Three replicas in one process, with real Raft and real time.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::SeqCst},
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use octelium_consensus::{
    Peers, Start,
    transport::{Link, LinkError, Method, Parts},
};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::*;

const LIMIT: u64 = 1_000_000;

type Switch = Arc<Mutex<HashMap<String, Replica>>>;

/// The way out of the node at this address.
struct Port(Switch, String);

impl Link for Port {
    fn call(
        &self,
        node: u64,
        address: &str,
        method: Method,
        request: Parts,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, LinkError>> {
        let ends = {
            let nodes = self.0.lock();
            nodes.get(&self.1).map(Replica::node_id).zip(nodes.get(address).cloned())
        };
        let lost = LinkError::NoAnswer { node, address: address.to_owned(), reason: "it is down".to_owned() };
        Box::pin(async move {
            let Some((from, to)) = ends else { return Err(lost) };
            to.answer(from, method, request).await.map_err(|_| lost)
        })
    }
}

async fn three(switch: &Switch) -> Vec<Node> {
    let mut nodes = Vec::<Node>::new();
    for address in ["0", "1", "2"].map(str::to_owned) {
        let (directory, link) = (tempfile::tempdir().unwrap(), Arc::new(Port(switch.clone(), address.clone())));
        let peers = Some(Peers { link, address: address.clone(), seeds: Vec::new(), seats: 3, voter_grace: MINUTE });
        let start = if nodes.is_empty() { Start::Bootstrap } else { Start::Join };
        let replica = Replica::create(Options { peers, start, ..Options::new(directory.path()) }).await.unwrap();
        switch.lock().insert(address.clone(), replica.clone());
        if let Some(founder) = nodes.first() {
            founder.replica.add_member(replica.node_id(), &address).await.unwrap();
        }
        replica.ready().await.unwrap();
        let views = Views::new("example.com");
        let supervisor = Supervisor::start(views.clone(), &replica, || false).await.unwrap();
        nodes.push(Node { replica, views, supervisor, directory });
    }
    while nodes.iter().any(|node| node.replica.known_members().iter().any(|member| !member.is_voter)) {
        tokio::task::yield_now().await;
    }
    nodes
}

/// Reserves 300 and uses a part of it, until the budget has too little.
async fn caller(budgets: Budgets, spent: Arc<AtomicU64>, used: u64) {
    let (budget, service_uid, unix_nanos) = (monthly(LIMIT), &"ai".into(), nanos(LATE));
    let claim = Claim { service_uid, service_name: "ai", revision: 1, key: "k", unix_nanos, least: 300, most: 300 };
    loop {
        match budgets.reserve(&budget, &claim, Duration::from_millis(100), Owner::default()).await {
            Ok(hold) => {
                spent.fetch_add(used, SeqCst);
                tokio::task::yield_now().await;
                hold.settle(used);
            }
            Err(Refused::Unavailable | Refused::PartSpent) => {}
            // The lost leader keeps its share.
            Err(Refused::Held { .. } | Refused::Exceeded { .. }) => return,
        }
    }
}

#[tokio::test]
async fn callers_spend_the_rest_and_no_more_although_the_leader_is_lost() {
    let (switch, spent) = (Switch::default(), Arc::new(AtomicU64::new(0)));
    let nodes = three(&switch).await;
    let mut callers: Vec<JoinSet<()>> = nodes.iter().map(|_| JoinSet::new()).collect();
    for number in 0..200 {
        callers[number % 3].spawn(caller(nodes[number % 3].views.budgets.clone(), spent.clone(), 1 + number as u64));
    }
    while spent.load(SeqCst) < LIMIT / 3 {
        tokio::task::yield_now().await;
    }
    let leader = nodes[0].replica.leader().unwrap();
    let leader = nodes.iter().position(|node| node.replica.node_id() == leader).unwrap();
    switch.lock().remove(&leader.to_string());
    drop(callers.remove(leader));
    for survivors in callers {
        tokio::time::timeout(MINUTE, survivors.join_all()).await.unwrap();
    }
    let spent = spent.load(SeqCst);
    assert!((LIMIT / 100 * 85..=LIMIT).contains(&spent), "{spent}");
}
