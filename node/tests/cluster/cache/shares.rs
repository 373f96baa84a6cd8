//! One Service or caller can't take all of the cache.

use octelium_node::config::Settings;
use serde_json::json;

use crate::{
    fixtures::cache::{Manual, begin, plugin, told},
    support::{
        cluster::Cluster,
        http::get,
        manifest::service,
        upstream::{Upstream, answer},
    },
};

#[tokio::test]
async fn a_flood_of_popular_responses_replaces_only_its_own() {
    let cluster = Cluster::with(Settings { cache_bytes_max: Some(1 << 20), ..Settings::default() }).await;
    let upstream = Upstream::start(|_| answer("200 OK", &[], [b'x'; 20_000])).await;
    let http = json!({ "config": { "http": { "plugins": [plugin("cache", json!({ "cache": {} }))] } } });
    cluster.api.apply(&["svc", "other"].map(|name| service(name, &upstream.url(), http.clone()))).await;
    let (greedy, modest) = (cluster.api.caller("greedy").await, cluster.api.caller("modest").await);
    let mut connection = cluster.connect().await;
    let mut is_hit = async |host: &str, number: usize, token: &str| {
        told(&connection.call(&get(host, &format!("/{number}")).token(token)).await) == "hit"
    };
    for flood in [0..60, 60..160] {
        for number in flood.clone() {
            for _ in 0..3 {
                is_hit("svc", number, &greedy).await;
            }
        }
        // The others find room in the full cache, and keep it.
        for (host, token) in [("svc", &modest), ("other", &greedy)] {
            for number in 0..5 {
                assert_eq!(is_hit(host, number, token).await, flood.start > 0, "{host} {number}");
            }
        }
    }
}

#[tokio::test]
async fn stuck_revalidations_of_one_caller_leave_room_for_others() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    let mut stuck = Vec::new();
    let mut connection = begin(&cluster, &get("svc", "/0")).await;
    for number in 0..70 {
        Manual::respond(upstream.next().await, "max-age=0, stale-while-revalidate=900", "old").await;
        connection.answer().await;
        assert_eq!(told(&connection.call(&get("svc", &format!("/{number}"))).await), "hit");
        if number < 64 {
            stuck.push(upstream.next().await);
        }
        if number < 69 {
            connection.send(get("svc", &format!("/{}", number + 1)).bytes()).await;
        }
    }
    let mut other = crate::support::http::Connection::plain_from([127, 0, 0, 2], cluster.http).await;
    assert_eq!(told(&other.call(&get("svc", "/69")).await), "hit");
    upstream.next().await;
    assert!(upstream.0.into_std().unwrap().accept().is_err(), "there was another request");
}
