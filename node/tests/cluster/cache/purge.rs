//! Purges, invalidation and statistics.

use octelium_api::control::{PurgeCacheRequest, WaitForIndexRequest};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        cache::{
            Manual, STORED, anonymous, asking, begin, cached,
            purge::{purge, selecting},
            scripted, shared, start, stats, told,
        },
        nodes::{Member, three, voters},
    },
    support::{
        api::violations,
        cluster::Cluster,
        http::{Connection, get, post},
        manifest::service,
        shell::shell,
        until,
    },
};

#[tokio::test]
async fn a_purge_drops_what_it_selects_and_nothing_else() {
    let (cluster, upstream) = start(shared()).await;
    let calls = [
        asking("/a", &[("cache-tag", "red, green")]),
        asking("/a?q", &[]),
        asking("/a/b%20c", &[("surrogate-key", "blue red")]),
        asking("/ab", &[("cache-tag", "reddish")]),
    ];
    let misses = async || {
        let mut misses = String::new();
        for call in &calls {
            misses.push(if told(&cluster.call(call).await) == "hit" { '-' } else { 'x' });
        }
        misses
    };
    assert_eq!(misses().await, "xxxx");
    for (selectors, dropped) in [
        (["/a", "", ""], "xx--"),
        (["/a/*", "", ""], "--x-"),
        (["/a/b c", "", ""], "--x-"),
        (["", "red", ""], "x-x-"),
        (["/a", "red", ""], "x---"),
        (["", "", "/a?q"], "-x--"),
        (["", "", ""], "xxxx"),
    ] {
        purge(&cluster.api, selectors).await;
        // Applying the Service again neither forgets the purge nor empties the cache.
        let mut service = anonymous(cached(&upstream.url(), shared()));
        service["metadata"]["description"] = json!(format!("after {dropped}"));
        cluster.api.apply(&[service]).await;
        assert_eq!(misses().await, dropped, "{selectors:?}");
    }
    purge(&cluster.api, ["/a", "", ""]).await;
    until("the memory to be freed", async || (stats(&cluster.api).await.entries == 2).then_some(())).await;
    cluster.api.apply(&[anonymous(cached(&upstream.url(), json!({})))]).await;
    until("the same after a change", async || (stats(&cluster.api).await.bytes == 0).then_some(())).await;
}

#[cfg(debug_assertions)]
#[tokio::test]
async fn purges_hold_and_free_memory_although_the_cache_actor_panics() {
    use crate::fixtures::metrics::{ask, value, with_metrics};

    let (cluster, upstream) = (with_metrics().await, scripted().await);
    cluster.api.apply(&[anonymous(cached(&upstream.url(), shared()))]).await;
    let series = "octelium_actor_restarts_total{octelium_actor=\"cache\"}";
    let restarts = async || value(&ask(&cluster, "/metrics").await.text(), series);
    assert_eq!(restarts().await, 0.0);
    let old = cluster.call(&get("svc", "/a")).await;
    assert_eq!(told(&old), STORED);
    purge(&cluster.api, ["/a", "", ""]).await;
    cluster.node.inject_cache_panic();
    assert_ne!(cluster.call(&get("svc", "/a")).await.body, old.body);
    until("the restart", async || (restarts().await == 1.0).then_some(())).await;

    for target in ["/a", "/b"] {
        until("a hit", async || (told(&cluster.call(&get("svc", target)).await) == "hit").then_some(())).await;
    }
    purge(&cluster.api, ["/a", "", ""]).await;
    until("the memory to be freed", async || (stats(&cluster.api).await.entries == 1).then_some(())).await;
    assert_eq!(told(&cluster.call(&get("svc", "/b")).await), "hit");
    assert_eq!(restarts().await, 1.0);
}

#[tokio::test]
async fn a_purge_that_could_select_nothing_is_refused() {
    let (cluster, upstream) = start(json!({})).await;
    cluster.api.apply(&[service("plain", &upstream.url(), json!({}))]).await;
    for (request, member) in [
        (selecting(["a", "", ""]), "path"),
        (selecting(["/a?q", "", ""]), "path"),
        (selecting(["/*/b", "", ""]), "path"),
        (selecting(["", "a,b", ""]), "tag"),
        (selecting(["", "", &"k".repeat(1025)]), "key"),
        (PurgeCacheRequest { service: "plain".into(), ..PurgeCacheRequest::default() }, "service"),
    ] {
        assert_eq!(violations(&cluster.api.control().purge_cache(request).await.unwrap_err())[0].0, member);
    }
}

#[tokio::test]
async fn a_response_in_flight_brings_nothing_back() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    for target in ["/purged", "/forgotten", "/changed"] {
        let mut early = begin(&cluster, &get("svc", target)).await;
        let in_flight = upstream.next().await;
        if target == "/changed" {
            let mut change = begin(&cluster, &post("svc", target, "")).await;
            Manual::respond(upstream.next().await, "no-store", "").await;
            change.answer().await;
        } else {
            purge(&cluster.api, [target, "", ""]).await;
        }
        // So many that the Service's status forgets the first.
        for _ in 0..if target == "/forgotten" { 64 } else { 0 } {
            purge(&cluster.api, ["/other", "", ""]).await;
        }
        let mut late = begin(&cluster, &get("svc", target)).await;
        Manual::respond(in_flight, "public", "old").await;
        assert_eq!(early.answer().await.text(), "old");
        Manual::respond(upstream.next().await, "public", "new").await;
        assert_eq!(late.answer().await.text(), "new");
        assert_eq!(cluster.call(&get("svc", target)).await.text(), "new");
    }
}

#[tokio::test]
async fn a_change_by_one_caller_invalidates_the_responses_of_all() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    cluster.api.apply(&[cached(&upstream.url(), json!({}))]).await;
    let (read, bob) = (get("svc", "/a").token(&cluster.api.caller("alice").await), cluster.api.caller("bob").await);
    cluster.call(&read).await;
    for (change, wanted) in [
        (post("svc", "/a", ""), "hit"),
        (post("svc", "/a", "").token(&bob).header("reply-status", "403"), "hit"),
        (post("svc", "/b", "").token(&bob).header("reply-location", "https://other.example/a"), "hit"),
        (post("svc", "/b", "").token(&bob).header("reply-location", "a"), STORED),
        (post("svc", "/a", "").token(&bob), STORED),
    ] {
        cluster.call(&change).await;
        assert_eq!(told(&cluster.call(&read).await), wanted);
    }
}

#[tokio::test]
async fn octeliumctl_purges_and_shows_statistics() {
    let (cluster, _upstream) = start(json!({})).await;
    let Some(shell) = shell(&cluster).await else { return };
    assert_eq!(shell.run(&["cache", "stats"]).await.ok(), "No request has used the cache\n");
    for call in [get("svc", "/a"), get("svc", "/a"), get("svc", "/a"), post("svc", "/b", "")] {
        cluster.call(&call).await;
    }
    assert!(shell.run(&["cache", "stats"]).await.ok().contains("svc.default"));
    let stats: Value = serde_json::from_str(&shell.run(&["cache", "stats", "svc", "-o", "json"]).await.ok()).unwrap();
    assert_eq!(["entries", "hits", "misses", "bypasses"].map(|name| stats["services"][0][name].clone()), [1, 2, 1, 1]);
    assert_eq!(shell.run(&["cache", "purge", "svc", "--tag", ""]).await.code, 2, "an empty flag would purge all");
    assert_ne!(shell.run(&["cache", "purge", "unknown"]).await.code, 0);
    shell.run(&["cache", "purge", "svc", "--path", "/a", "--wait"]).await.ok();
    assert_eq!(told(&cluster.call(&get("svc", "/a")).await), STORED);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_reaches_all_nodes_also_one_that_was_cut_off() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (members, upstream) = (three(&["--view-age-max", "3s"]).await, scripted().await);
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let everywhere = async |index| {
        let wait = WaitForIndexRequest { index, timeout_milliseconds: 0 };
        until("all nodes", async || {
            api.control().wait_for_index(wait).await.ok().filter(|done| done.get_ref().reached)
        })
        .await;
    };
    let call = async |member: &Member| Connection::plain(member.process().http).await.call(&get("svc", "/")).await;
    let hit = async |member: &Member| {
        until("a hit", async || Some(call(member).await).filter(|answer| told(answer) == "hit")).await.body
    };
    everywhere(api.apply(&[anonymous(cached(&upstream.url(), json!({})))]).await.index).await;
    let old = [hit(&members[0]).await, hit(&members[1]).await, hit(&members[2]).await];
    until("the figures of all", async || (stats(&api).await.entries == 3).then_some(())).await;

    members[2].process().send("STOP").await;
    let purged = until("the purge", async || api.control().purge_cache(selecting(["/", "", ""])).await.ok()).await;
    everywhere(purged.get_ref().index).await;
    for (member, old) in members[..2].iter().zip(&old) {
        assert_ne!(call(member).await.body, *old);
        member.process().send("STOP").await;
    }
    members[2].process().send("CONT").await;
    let is_bypassed = async || (told(&call(&members[2]).await) == "fwd=bypass; detail=no-leader").then_some(());
    until("the lone node to leave its cache alone", is_bypassed).await;
    for member in &members[..2] {
        member.process().send("CONT").await;
    }
    assert_ne!(hit(&members[2]).await, old[2]);
}
