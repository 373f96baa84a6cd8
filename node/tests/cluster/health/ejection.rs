//! What the gateway learns from requests, without any setting.

use futures_util::future::join_all;
use octelium_api::control::{ListServiceHealthRequest, ListTargetsRequest};
use octelium_node::config::Settings;
use serde_json::json;

use super::{HANGS, Server, balanced, list, state, statuses};
use crate::{
    fixtures::metrics::{ask, with_metrics},
    support::{
        cluster::Cluster,
        http::get,
        llm::{Gateway, ask::chat, model},
        shell::shell,
        until,
        upstream::{Upstream, answer},
    },
};

#[tokio::test]
async fn an_endpoint_that_answers_503_costs_under_one_percent() {
    let cluster = Cluster::with(Settings { workers: Some(4), ..Settings::default() }).await;
    let (good, bad) = (Server::start(200, 200).await, Server::start(200, 503).await);
    let mut tokens = Vec::new();
    for name in ["alice", "bob", "carol", "dave"] {
        tokens.push(cluster.api.caller(name).await);
    }
    for (name, callers) in [("one", 1), ("four", 4)] {
        cluster.api.apply(&[balanced(name, &[good.url(), bad.url()], json!({}))]).await;
        // Every connection may have a request there before the first failure is known, so they must be well below 20.
        let all = (0..8).map(|number| statuses(&cluster, name, &tokens[number % callers], 250));
        let all = join_all(all).await.concat();
        let failed = all.iter().filter(|status| **status != 200).count();
        assert!(all.len() == 2000 && (1..20).contains(&failed), "{name}: {failed} failed");
    }
}

#[tokio::test]
async fn one_callers_bad_requests_eject_nothing_for_others() {
    let cluster = with_metrics().await;
    let servers = [Server::start(200, 200).await, Server::start(200, 200).await];
    let (urls, sticky) =
        (servers.each_ref().map(Server::url), json!({ "upstream": { "loadbalance": { "stickyTo": "'all'" } } }));
    cluster.api.apply(&["svc", "other"].map(|name| balanced(name, &urls, sticky.clone()))).await;
    let [alice, bob, carol] =
        [cluster.api.caller("alice").await, cluster.api.caller("bob").await, cluster.api.caller("carol").await];
    let fail = async |token: &str, count| {
        for _ in 0..count {
            assert_eq!(cluster.call(&get("svc", "/bad").token(token)).await.status, 500);
        }
    };
    let place = async |service, token: &str| {
        let before = servers[1].count("/");
        assert_eq!(statuses(&cluster, service, token, 1).await, [200]);
        servers[1].count("/") - before
    };
    let home = place("svc", &bob).await;

    fail(&alice, 5).await;
    assert_eq!(state(&cluster.api, "svc", &urls[home]).await.cause, "status 500, for one caller");
    assert_eq!([place("svc", &alice).await, place("svc", &bob).await], [1 - home, home]);
    fail(&alice, 9).await;
    assert_eq!((servers[home].count("/bad"), place("svc", &bob).await), (10, home));
    assert_eq!(place("svc", &alice).await, home, "a good response has cleared it");

    fail(&carol, 4).await;
    fail(&bob, 1).await;
    assert_eq!([place("svc", &carol).await, place("other", &carol).await], [1 - home, home], "only for this Service");
    let shown = state(&cluster.api, "svc", &urls[home]).await;
    assert_eq!((&*shown.config, shown.ejected_nodes, &*shown.cause), ("default", 1, "status 500"));
    let metrics = ask(&cluster, "/metrics").await.text();
    let series: Vec<_> = metrics.lines().filter(|line| line.starts_with("octelium_upstream_unhealthy{")).collect();
    assert!(series.iter().any(|one| one.contains(&urls[home]) && one.contains("\"ejected\"")), "{series:?}");
    let request = ListServiceHealthRequest { services: vec!["svc.default".to_owned()] };
    let health = cluster.api.control().list_service_health(request).await.unwrap().into_inner().services.remove(0);
    assert!(health.problems.contains(&format!("The endpoint {} is ejected (status 500).", urls[home])), "{health:?}");

    until("the trial", async || (place("svc", &carol).await == home).then_some(())).await;
    assert_eq!(state(&cluster.api, "svc", &urls[home]).await.recovering_nodes, 1);
    let Some(shell) = shell(&cluster).await else { return };
    let table = shell.run(&["upstream", "get", "svc"]).await.ok();
    assert!(table.starts_with("CONFIG") && urls.iter().all(|url| table.contains(url)), "{table}");
}

#[tokio::test]
async fn an_endpoint_that_hangs_is_ejected() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("alice").await;
    let case = async |name: &'static str, http| {
        let (good, frozen) = (Server::start(200, 200).await, Server::start(200, HANGS).await);
        let mut service = balanced(name, &[good.url(), frozen.url()], json!({ "http": http }));
        // With weights, the load doesn't keep requests away.
        service["spec"]["config"]["upstream"]["loadbalance"]["endpoints"][1]["weight"] = json!(2);
        cluster.api.apply(&[service]).await;
        let mut waiting = Vec::new();
        until(name, async || {
            let (before, mut connection) = ([good.count("/"), frozen.count("/")], cluster.connect().await);
            // Requests that pile up take seconds to count.
            if before[1] < 40 {
                connection.send(get(name, "/").token(&token).bytes()).await;
                until("its arrival", async || ([good.count("/"), frozen.count("/")] != before).then_some(())).await;
                waiting.extend((name != "leaves").then_some(connection));
            }
            (state(&cluster.api, name, &frozen.url()).await.cause == "no response, for one caller").then_some(())
        })
        .await;
        assert_eq!(statuses(&cluster, name, &token, 20).await, [200; 20], "{name}");
    };
    let limit = json!({ "timeouts": { "responseHead": { "seconds": 1 } } });
    tokio::join!(case("late", limit), case("leaves", json!({})), case("piles", json!({})));
}

#[tokio::test]
async fn if_all_fail_all_get_requests() {
    let cluster = Cluster::start().await;
    let servers = [Server::start(200, 503).await, Server::start(200, 503).await];
    cluster.api.apply(&[balanced("svc", &servers.each_ref().map(Server::url), json!({}))]).await;
    for name in ["alice", "bob"] {
        let token = cluster.api.caller(name).await;
        assert_eq!(statuses(&cluster, "svc", &token, 50).await, [503; 50]);
    }
    assert!(servers.iter().all(|server| server.count("/") > 15));
    servers.iter().for_each(|server| server.set(200, 200));
    assert_eq!(statuses(&cluster, "svc", &cluster.api.caller("carol").await, 10).await, [200; 10]);
}

#[tokio::test]
async fn one_bad_endpoint_does_not_cool_its_target() {
    let gateway = Gateway::start().await;
    let bad = Upstream::start(|_| answer("503 Overloaded", &[("Retry-After", "600")], "{}")).await;
    let mut ai = gateway.service("ai", json!({ "models": [model("own", &["oai/ok", "ant/ok"])] }));
    ai["spec"]["port"] = json!(80);
    ai["spec"]["dynamicConfig"]["configs"][0]["upstream"] = list(&[gateway.openai.url(), bad.url()]);
    gateway.apply(&[ai]).await;
    // How many calls that takes depends on their pace: an endpoint is spared for a moment after each failure.
    let mut calls = 0;
    until("its ejection", async || {
        calls += 1;
        assert_eq!(gateway.ask(&chat("own").saying(&format!("Conversation {calls}"))).await.status, 200);
        (state(&gateway.api, "ai", &bad.url()).await.cause == "status 503, for one caller").then_some(())
    })
    .await;
    let failed = bad.seen().len();
    assert!(failed >= 5, "{failed}");
    assert_eq!((gateway.openai.calls(), gateway.anthropic.calls()), (calls - failed, failed));
    let request = ListTargetsRequest { service: "ai".to_owned() };
    let target = gateway.api.control().list_targets(request).await.unwrap().into_inner().targets.remove(0);
    assert_eq!((target.failures, target.cooling_nodes), (failed as u64, 0));
}
