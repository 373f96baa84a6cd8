//! Weights of endpoints, and the key that keeps a caller on one of them.

use serde_json::{Value, json};

use crate::support::{
    api::violations,
    http::get,
    llm::Gateway,
    manifest::text,
    mcp::{self, Client, LEGACY, server::Server},
    pod::{Front, Pod, distinct, open},
};

/// Nobody listens there.
const REFUSES: &str = "http://127.0.0.9:1";
const BY_HEADER: &str = "ctx.request.http.headers['x-caller']";

fn weighted(endpoints: &[(&str, u32)], sticky_to: &str) -> Value {
    let endpoints: Vec<_> = endpoints.iter().map(|(url, weight)| json!({ "url": url, "weight": weight })).collect();
    open("svc", json!({ "loadbalance": { "endpoints": endpoints, "stickyTo": sticky_to } }), json!({}))
}

async fn urls<const N: usize>(names: [&'static str; N]) -> [String; N] {
    let pods = futures_util::future::join_all(names.map(Pod::start)).await;
    std::array::from_fn(|at| pods[at].url("http"))
}

fn count(names: &[String], name: &str) -> usize {
    names.iter().filter(|other| *other == name).count()
}

#[tokio::test]
async fn requests_divide_by_weight_and_zero_gets_none() {
    let (front, [stable, canary, off]) = (Front::start(&[]).await, urls(["stable", "canary", "off"]).await);
    front.api.apply(&[weighted(&[(&off, 0), (&stable, 80), (&canary, 20), (REFUSES, 500)], "")]).await;
    let names = front.answerers(vec![get("svc", "/"); 1000]).await;
    // Six standard deviations.
    assert!((124..=276).contains(&count(&names, "canary")), "{}", count(&names, "canary"));
    assert_eq!(distinct(names), ["canary", "stable"]);

    front.api.apply(&[weighted(&[(&off, 0), (REFUSES, 1)], "")]).await;
    assert_eq!(front.call(&get("svc", "/")).await.short(), (502, "UPSTREAM_UNREACHABLE"), "not even as a last resort");

    for (service, path) in
        [(weighted(&[(&off, 0)], ""), "endpoints"), (weighted(&[(&off, 1)], "ctx.nothing("), "stickyTo")]
    {
        let refused = violations(&front.api.try_apply(&text(&[service])).await.unwrap_err());
        assert!(refused[0].0.ends_with(path), "{refused:?}");
    }
}

#[tokio::test]
async fn a_caller_stays_on_its_endpoint_on_every_node_and_few_move() {
    let (front, other) = tokio::join!(Front::start(&[]), Front::start(&[]));
    let [a, b, c] = urls(["a", "b", "c"]).await;
    let places = async |front: &Front, endpoints: &[(&str, u32)]| {
        front.api.apply(&[weighted(endpoints, BY_HEADER)]).await;
        front.answerers((0..200).map(|caller| get("svc", "/").header("X-Caller", &caller.to_string()))).await
    };
    let moves = |before: &[String], after: &[String]| {
        let moved = before.iter().zip(after).filter(|(before, after)| before != after);
        distinct(moved.map(|(before, after)| format!("{before}>{after}")).collect())
    };
    let first = places(&front, &[(&a, 1), (&b, 1)]).await;
    assert_eq!(distinct(first.clone()), ["a", "b"]);
    assert_eq!(places(&other, &[(&b, 1), (&a, 1)]).await, first, "another node and order");
    assert_eq!(moves(&first, &places(&front, &[(&a, 1), (&b, 3)]).await), ["a>b"]);
    assert_eq!(moves(&first, &places(&front, &[(&a, 1), (&b, 1), (&c, 1)]).await), ["a>c", "b>c"]);
    assert_eq!(places(&front, &[(&a, 1), (&b, 1), (REFUSES, 1)]).await, first, "as if it weren't listed");

    let without_key = front.answerers(vec![get("svc", "/"); 100]).await;
    assert_eq!(distinct(without_key), ["a", "b"]);
}

#[tokio::test]
async fn mcp_sessions_begin_by_weight_and_outlast_a_new_one() {
    let gateway = Gateway::start().await;
    let servers =
        [Server::start("m0", LEGACY).await, Server::start("m0", LEGACY).await, Server::start("m0", LEGACY).await];
    let apply = async |weights: [u32; 3]| {
        let endpoints =
            servers.iter().zip(weights).map(|(server, weight)| json!({ "url": server.url(), "weight": weight }));
        let upstream = json!({ "loadbalance": { "endpoints": endpoints.collect::<Value>() } });
        let mut service = mcp::service(&[json!({ "name": "m0", "upstream": upstream })], json!({}));
        service["spec"]["port"] = json!(80);
        gateway.apply(&[service]).await;
    };
    apply([0, 1, 1_000_000]).await;
    let client = Client::connect(gateway.nodes[0].http, LEGACY, Some(&gateway.ann)).await;
    for weights in [[0, 1, 1_000_000], [0, 1_000_000, 1]] {
        apply(weights).await;
        assert_eq!(client.text("m0_add", json!({ "a": 1, "b": 2 })).await, "3");
    }
    assert_eq!(servers.each_ref().map(|server| server.count("tools/call")), [0, 0, 2]);
}
