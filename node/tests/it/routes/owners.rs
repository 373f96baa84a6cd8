//! Who may write a Gateway's or a route's resources, and what is left when they are refused.

use std::sync::Arc;

use octelium_api::{
    Kind,
    control::{ApplyRequest, ListRevisionsRequest},
    route,
    user::ListServiceOptions,
};
use octelium_consensus::State;
use octelium_control::owned::{self, Refusal, routes};
use serde_json::{Value, json};

use crate::{
    ports,
    support::{
        api::deletion,
        cluster::Cluster,
        http::get,
        manifest::{read, resource, rule, service, text},
        routes::{call, certificate, cluster, gateway, open_gateway, put, route, set, try_put},
        upstream::{Authority, Upstream},
    },
};

const HOST: &str = "shop.example.org:80";
const NOWHERE: &str = "http://127.0.0.1:9";

pub fn state(cluster: &Cluster) -> Arc<State> {
    cluster.node.control.watch().borrow().clone()
}

/// For [`route`]: one rule with these matches.
pub fn matching(matches: Value) -> Value {
    json!({ "route": { "rules": [{ "matches": matches, "backends": [{ "weight": 1 }] }] } })
}

#[tokio::test]
async fn a_set_changes_in_one_command_and_is_nobody_elses() {
    let cluster = Cluster::start().await;
    let (api, control) = (&cluster.api, &cluster.node.control);
    let shop = |names: &[&str]| {
        set("HTTPRoute", "shop", &Vec::from_iter(names.iter().map(|name| route(name, NOWHERE, json!({})))))
    };
    let key = certificate("tls", &Authority::new(), &["shop.example.org"]);
    let sets = vec![shop(&["one", "two"]), set("Secret", "tls", std::slice::from_ref(&key))];
    assert_eq!(control.change_routes(sets).await, [Ok(()), Ok(())]);
    for _ in 0..2 {
        assert_eq!(control.change_routes(vec![shop(&["two", "three"])]).await, [Ok(())]);
    }
    let history = api.control().list_revisions(ListRevisionsRequest::default()).await.unwrap().into_inner().revisions;
    assert_eq!(Vec::from_iter(history.iter().take(2).map(|revision| revision.total())), [2, 4], "{history:?}");
    let stored = state(&cluster);
    let names = routes::resources(&stored, &shop(&[]).owner).into_iter().map(|it| it.object.name());
    assert_eq!(Vec::from_iter(names), ["two.octelium-routes", "three.octelium-routes"]);
    assert_eq!(routes::owners(&stored).len(), 2);
    assert!(matches!(try_put(&cluster, &route("two", NOWHERE, json!({}))).await, Err(Refusal::Conflict(_))));

    // The controller of custom resources neither sees them, nor deletes them, nor writes their like.
    assert!(owned::owned_resources(None, &stored, Kind::Service).is_empty());
    control.change_owned(None, vec![owned::Change::Delete((Kind::Service, "two.octelium-routes".into()))]).await;
    assert!(state(&cluster).by_name(Kind::Service, "two.octelium-routes").is_some());
    for name in ["two", "mine.default"] {
        let object = set("HTTPRoute", "any", &[route(name, NOWHERE, json!({}))]).resources.remove(0);
        let owner = owned::Owner { object: "git/any".into(), source: "list".into(), adopt: Some("true".into()) };
        let change = owned::Change::Put(Arc::new(control.check_owned(None, &[(object, owner)]).remove(0).unwrap()));
        assert!(control.change_owned(None, vec![change]).await.values().all(Result::is_err), "{name}");
    }

    let listener = json!([{ "name": "http", "port": 80, "localPort": 20_000 }]);
    let stealing = json!({ "config": { "http": { "auth": { "bearer": { "fromSecret": "tls.octelium-routes" } } } } });
    for (document, why) in [
        (route("mine.default", NOWHERE, json!({})), "spec.route: only Kubernetes' routes write this"),
        (gateway("mine.default", listener), "spec.listeners: only Kubernetes' routes write this"),
        (service("mine.octelium-routes", NOWHERE, json!({})), "has only what Kubernetes' routes write"),
        (service("two.octelium-routes", NOWHERE, json!({})), "owned by Kubernetes (HTTPRoute shop/shop)"),
        (key, "owned by Kubernetes (Secret shop/tls)"),
        (service("mine", NOWHERE, stealing.clone()), "belongs to Kubernetes' routes"),
    ] {
        let request =
            ApplyRequest { changes: read(&text(&[document])).unwrap(), take_over: true, ..Default::default() };
        let status = api.control().apply(request).await.unwrap_err();
        assert!(status.message().contains(why), "{status:?}");
    }
    assert!(matches!(try_put(&cluster, &route("thief", NOWHERE, stealing)).await, Err(Refusal::Invalid(_))));
    assert!(api.core().delete_service(deletion("two.octelium-routes")).await.is_err());
    let usable = api.user().list_service(ListServiceOptions::default()).await.unwrap().into_inner();
    assert!(!format!("{usable:?}").contains("octelium-routes"), "{usable:?}");

    assert_eq!(control.change_routes(vec![shop(&[])]).await, [Ok(())]);
    assert!(routes::resources(&state(&cluster), &shop(&[]).owner).is_empty());
}

#[tokio::test]
async fn a_route_that_is_refused_or_loses_its_policy_is_closed_and_spoils_no_other() {
    let (cluster, upstream, address) = (cluster().await, Upstream::ok().await, ports::free());
    let (api, url) = (&cluster.api, upstream.url());
    open_gateway(&cluster, "web", address).await;
    let status = async |path: &str| call(address, &get(HOST, path)).await.status;
    let admin = || route("admin", &url, matching(json!([{ "prefix": "/admin" }])));
    put(&cluster, &[route("all", &url, json!({})), admin()]).await;
    assert_eq!(status("/admin").await, 200);

    // Its second match can't be compiled, and its third isn't valid.
    let matches = json!([{ "prefix": "/admin" }, { "regex": "/keys/(a|b)++" }, { "exact": "x" }]);
    let invalid = route("admin", &url, matching(matches));
    let other = route("other", &url, matching(json!([{ "prefix": "/other" }])));
    let sets = vec![set("HTTPRoute", "admin", &[invalid]), set("HTTPRoute", "other", &[other])];
    let outcomes = cluster.node.control.change_routes(sets).await;
    assert!(matches!(outcomes[..], [Err(Refusal::Invalid(_)), Ok(())]), "{outcomes:?}");
    assert_eq!([status("/admin").await, status("/other").await, status("/").await], [500, 200, 200]);
    assert_eq!(status("/keys/a").await, 500);

    let mut guarded = admin();
    guarded["spec"]["isAnonymous"] = json!(false);
    guarded["spec"]["authorization"] = json!({ "policies": ["staff"] });
    put(&cluster, &[guarded]).await;
    assert_eq!(status("/admin").await, 500);
    api.apply(&[resource("Policy", "staff", json!({ "rules": [rule("ALLOW", "true")] }))]).await;
    assert_eq!(status("/admin").await, 401);
    api.core().delete_policy(deletion("staff")).await.unwrap();
    assert_eq!(call(address, &get(HOST, "/admin")).await.short(), (500, "ROUTE_INVALID"));
}

#[tokio::test]
async fn a_gateway_keeps_its_valid_listeners_and_takes_no_others_port() {
    let cluster = Cluster::start().await;
    let listener = |name: &str, host: &str| json!({ "name": name, "port": 80, "localPort": 20_000, "hostname": host });
    let web = gateway("web", json!([listener("bad", "A.org"), listener("good", "a.org")]));
    assert!(matches!(try_put(&cluster, &web).await, Err(Refusal::Invalid(_))));
    let refusal = try_put(&cluster, &gateway("second", json!([listener("any", "")]))).await.unwrap_err();
    assert_eq!(refusal.to_string(), "spec.listeners: another Service has the `localPort` 20000");
    let stored = state(&cluster);
    let listeners = routes::gateways(&stored).flat_map(|gateway| route::listeners(&gateway.object));
    assert_eq!(Vec::from_iter(listeners.map(|listener| listener.name.as_str())), ["good"]);
}
