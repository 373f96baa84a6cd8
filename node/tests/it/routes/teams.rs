//! A team's routes and Gateways are bound like its other Services.

use octelium_api::{Kind, route};
use octelium_control::owned::Refusal;
use serde_json::{Value, json};

use super::owners::state;
use crate::{
    ports,
    support::{
        cluster::Cluster,
        http::get,
        llm::with,
        manifest::resource,
        routes::{call, cluster, gateway, open_gateway, put, route, set, try_put},
        upstream::Upstream,
    },
};

async fn permit(cluster: &Cluster, more: Value) {
    let team = with(json!({ "owners": { "users": ["root"] }, "hostnames": ["*.pay.example.org"] }), more);
    cluster.api.apply(&[resource("Namespace", "payments", json!({ "team": team }))]).await;
}

#[tokio::test]
async fn what_a_team_may_not_have_is_closed_at_its_own_hosts_alone() {
    let (cluster, upstream, address) = (cluster().await, Upstream::ok().await, ports::free());
    let url = upstream.url();
    open_gateway(&cluster, "web", address).await;
    put(&cluster, &[route("all", &url, json!({}))]).await;
    let statuses = async || {
        let status = async |host| call(address, &get(host, "/")).await.status;
        [status("api.pay.example.org:80").await, status("shop.example.org:80").await]
    };
    let at = |hosts: &[&str]| route("api.payments", &url, json!({ "route": { "hostnames": hosts } }));
    let own = at(&["api.pay.example.org"]);
    let enough = json!({ "allowAnonymous": true, "upstreams": [upstream.address] });
    for (permitted, document, setting) in [
        (json!({ "upstreams": [upstream.address] }), own.clone(), "allowAnonymous"),
        (json!({ "allowAnonymous": true }), own.clone(), "upstreams"),
        (enough.clone(), at(&["api.pay.example.org", "*.example.org"]), "hostnames"),
    ] {
        permit(&cluster, permitted).await;
        let refusal = try_put(&cluster, &document).await.unwrap_err();
        assert!(matches!(&refusal, Refusal::NotPermitted(why) if why.contains(setting)), "{refusal:?}");
        assert_eq!(statuses().await, [500, 200], "{setting}");
    }
    put(&cluster, &[own]).await;
    assert_eq!(statuses().await, [200, 200]);

    // A withdrawn permission needs no controller.
    permit(&cluster, with(enough, json!({ "allowAnonymous": false }))).await;
    assert_eq!(statuses().await, [500, 200]);
}

#[tokio::test]
async fn a_teams_routes_and_ports_are_counted() {
    let cluster = Cluster::start().await;
    let permitted = json!({ "allowAnonymous": true, "upstreams": ["*"], "quota": { "resources": 2 } });
    permit(&cluster, permitted).await;
    let sets = Vec::from_iter(["aa", "bb", "cc", "dd", "ee"].map(|name| {
        set("HTTPRoute", name, &[route(&format!("{name}.payments"), "https://pay.example.org", json!({}))])
    }));
    // The second time, a closed route must not open for having been counted already.
    for _ in 0..2 {
        let outcomes = cluster.node.control.change_routes(sets.clone()).await;
        let is_over = |outcome: &Result<(), Refusal>| matches!(outcome, Err(Refusal::QuotaExceeded(_)));
        assert!(outcomes[..2].iter().all(Result::is_ok) && outcomes[2..].iter().all(is_over), "{outcomes:?}");
        let stored = state(&cluster);
        let closed = stored.in_namespace(Kind::Service, "payments").map(|it| route::is_closed(&it.object));
        assert_eq!(Vec::from_iter(closed), [false, false, true, true]);
    }

    permit(&cluster, json!({})).await;
    let with_ports = |count: u32| {
        let listener = |at: u32| json!({ "name": at.to_string(), "port": 80 + at, "localPort": 20_000 + at });
        gateway("own.payments", (0..count).map(listener).collect())
    };
    put(&cluster, &[with_ports(32)]).await;
    assert!(matches!(try_put(&cluster, &with_ports(33)).await, Err(Refusal::QuotaExceeded(_))));
}
