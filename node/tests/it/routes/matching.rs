//! Which route gets a request, and what becomes of it there.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use crate::{
    ports,
    support::{
        api::deletion,
        cluster::DOMAIN,
        http::{Call, Connection, get, post},
        llm::{model, with},
        manifest::{resource, rule, service},
        mcp::{self, Client, MODERN, server::Server},
        routes::{call, certificate, cluster, gateway, listening, open_gateway, put, route},
        soon,
        upstream::{Authority, Upstream, answer},
    },
};

const SHOP: &str = "shop.example.org:80";

async fn saying(text: &'static str) -> Upstream {
    Upstream::start(move |_| answer("200 OK", &[], text)).await
}

/// For [`route`]: one rule, with these matches and backends.
fn only_rule(matches: Value, backends: Value) -> Value {
    json!({ "route": { "rules": [{ "matches": matches, "backends": backends }] } })
}

pub fn below(prefix: &str) -> Value {
    only_rule(json!([{ "prefix": prefix }]), json!([{ "weight": 1 }]))
}

/// The same behind a Policy.
pub fn guarded(prefix: &str, policy: &str) -> Value {
    with(below(prefix), json!({ "isAnonymous": false, "authorization": { "policies": [policy] } }))
}

pub fn employees() -> Value {
    resource("Policy", "employees", json!({ "rules": [rule("ALLOW", "ctx.request.http.path != '/admin/secret'")] }))
}

#[tokio::test]
async fn a_gateway_has_its_own_routes_and_none_of_the_clusters_hosts() {
    let (cluster, upstream) = (cluster().await, saying("route").await);
    let (address, other) = (ports::free(), ports::free());
    open_gateway(&cluster, "web", address).await;
    open_gateway(&cluster, "other", other).await;
    let team = json!({ "team": { "owners": { "users": ["root"] }, "hostnames": ["*.pay.example.org"] } });
    let wiki = service("wiki", &upstream.url(), json!({ "hostnames": ["wiki.example.org"] }));
    cluster.api.apply(&[wiki, resource("Namespace", "payments", team)]).await;
    put(&cluster, &[route("all", &upstream.url(), json!({}))]).await;
    for host in [SHOP, "127.0.0.1:80", "free"] {
        assert_eq!(call(address, &get(host, "/")).await.text(), "route", "{host}");
    }
    for host in
        [DOMAIN, "octelium-api", "wiki", "wiki.local", "wiki.example.org:80", "a.pay.example.org:80", "a.payments"]
    {
        assert_eq!(call(address, &get(host, "/")).await.short(), (404, "ROUTE_UNKNOWN"), "{host}");
    }
    for host in [SHOP, "all.octelium-routes", "all.octelium-routes.local", "web.octelium-routes"] {
        assert_eq!(cluster.call(&get(host, "/")).await.short(), (404, "HOST_UNKNOWN"), "{host}");
    }
    let unmatched = call(other, &get(SHOP, "/")).await;
    assert_eq!(unmatched.short(), (404, "ROUTE_UNKNOWN"));
    assert!(cluster.record_of(&unmatched).await.to_string().contains("other.octelium-routes"));
}

#[tokio::test]
async fn backends_share_by_weight_and_what_is_invalid_gets_500() {
    let (cluster, one, two, address) = (cluster().await, saying("one").await, saying("two").await, ports::free());
    open_gateway(&cluster, "web", address).await;
    let backends =
        json!([{ "weight": 1 }, { "weight": 1, "config": "two" }, { "weight": 1, "error": "no such Service" }]);
    let second = json!({ "dynamicConfig": { "configs": [{ "name": "two", "upstream": { "url": two.url() } }] } });
    let closed = |prefix| with(below(prefix), json!({ "route": { "error": "a filter is unknown" } }));
    let routes = [
        ("all", json!({})),
        ("split", with(only_rule(json!([{ "exact": "/split" }]), backends), second)),
        ("empty", only_rule(json!([{ "prefix": "/empty" }]), json!([]))),
        ("closed", closed("/closed")),
        ("unknown", guarded("/unknown", "missing")),
        ("calls", with(closed("/shop.Cart"), json!({ "mode": "GRPC" }))),
    ];
    put(&cluster, &routes.map(|(name, more)| route(name, &one.url(), more))).await;
    let (mut seen, mut connection) = (BTreeSet::new(), Connection::plain(address).await);
    // One is left out once in 10^17 runs.
    for _ in 0..100 {
        let answer = connection.call(&get(SHOP, "/split")).await;
        seen.insert(if answer.status == 200 { answer.text() } else { answer.code().to_owned() });
    }
    assert_eq!(Vec::from_iter(seen), ["ROUTE_INVALID", "one", "two"]);
    for path in ["/empty", "/closed/x", "/unknown"] {
        assert_eq!(call(address, &get(SHOP, path)).await.short(), (500, "ROUTE_INVALID"), "{path}");
    }
    let grpc = |host| post(host, "/shop.Cart/Add", "").header("Content-Type", "application/grpc-web");
    assert_eq!(call(address, &grpc(SHOP)).await.header("grpc-status"), Some("14"));
    assert_eq!(call(address, &grpc(DOMAIN)).await.header("grpc-status"), Some("12"));
}

#[tokio::test]
async fn no_spelling_of_a_protected_path_goes_to_an_open_rule() {
    let (cluster, upstream, address) = (cluster().await, Upstream::ok().await, ports::free());
    open_gateway(&cluster, "web", address).await;
    cluster.api.apply(&[employees()]).await;
    let exact = with(guarded("/", "employees"), only_rule(json!([{ "exact": "/report" }]), json!([{ "weight": 1 }])));
    let routes = [
        ("all", json!({})),
        ("docs", below("/docs")),
        ("admin", guarded("/admin", "employees")),
        ("logo", below("/admin/logo")),
        ("report", exact),
    ];
    put(&cluster, &routes.map(|(name, more)| route(name, &upstream.url(), more))).await;
    let evasive =
        ["//admin", "/admin;x", "/ADMIN/x", "/%2Fadmin", "/%2561dmin", "/admin.", "/admin/logo%2Fx", "/report/"];
    for (paths, status) in [
        (&evasive[..], 400),
        (&["/admin", "/%61dmin", "/admin%2Fx", "/docs/../admin", "/admin/logo/../x", "/admin//x"][..], 401),
        (&["/admin/logo", "/admin/logo/a%2Fb", "/administrator", "//docs", "/DOCS", "/docs;x"][..], 200),
    ] {
        for path in paths {
            assert_eq!(call(address, &get(SHOP, path)).await.status, status, "{path}");
        }
    }
    let token = cluster.api.login("alice", json!({}), &[]).await.access;
    assert_eq!(call(address, &get(SHOP, "/admin/x").token(&token)).await.status, 200);
    assert_eq!(call(address, &get(SHOP, "/admin//secret").token(&token)).await.short(), (403, "DENIED"));
}

#[tokio::test]
async fn an_open_route_passes_all_but_the_gateways_credentials_and_no_match_sees_those() {
    let (cluster, address) = (cluster().await, ports::free());
    let upstream = Upstream::start(|_| answer("200 OK", &[("Set-Cookie", "cart=1; Domain=example.org")], "")).await;
    let spy = saying("spy").await;
    open_gateway(&cluster, "web", address).await;
    let header = json!({ "host": { "preserve": true }, "authorizationMode": "PASS", "keepUpstreamAddresses": true });
    let reading = |name, value| json!({ "headers": [{ "name": name, "value": value, "isRegex": true }] });
    let matches = json!([reading("Authorization", "Bearer .{20,}"), reading("Cookie", ".*octelium.*|canary=1")]);
    let all = route("all", &upstream.url(), json!({ "config": { "http": { "header": header } } }));
    put(&cluster, &[all, route("spy", &spy.url(), only_rule(matches, json!([{ "weight": 1 }])))]).await;
    let token = cluster.api.login("alice", json!({}), &[]).await.access;
    let with_cookie = |own: &str| get(SHOP, "/").header("Cookie", &format!("{own}; octelium_auth={token}"));

    let answer = call(address, &with_cookie("cart=0").token("theirs")).await;
    assert_eq!(answer.header("set-cookie"), Some("cart=1; Domain=example.org"));
    let seen = upstream.only();
    let passed = ["host", "cookie", "authorization"].map(|name| seen.header(name));
    assert_eq!(passed, [Some(SHOP), Some("cart=0"), Some("Bearer theirs")]);
    call(address, &get(SHOP, "/").token(&token)).await;
    assert_eq!(upstream.only().header("authorization"), None);
    assert_eq!(call(address, &with_cookie("canary=1")).await.text(), "spy");
}

#[tokio::test]
async fn a_host_of_another_listener_is_misdirected() {
    let (cluster, upstream, address) = (cluster().await, Upstream::ok().await, ports::free());
    let (authority, ca) = (Authority::new(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&ca, &authority.pem).unwrap();
    let listeners = [("wildcard", "*.example.org"), ("own", "own.example.org")].map(|(name, hostname)| {
        let port =
            json!({ "port": 443, "localPort": address.port(), "isTLS": true, "certificates": ["tls.octelium-routes"] });
        with(port, json!({ "name": name, "hostname": hostname }))
    });
    let parents = json!([{ "service": "web.octelium-routes", "listeners": ["wildcard", "own"] }]);
    let all = route("all", &upstream.url(), json!({ "route": { "parents": parents } }));
    put(&cluster, &[certificate("tls", &authority, &["*.example.org"]), gateway("web", json!(listeners)), all]).await;
    listening(address).await;
    for (name, host, status) in [
        ("a.example.org", "b.example.org:443", 200),
        ("a.example.org", "own.example.org:443", 421),
        ("own.example.org", "a.example.org:443", 421),
        ("own.example.org", "own.example.org:443", 200),
        ("own.example.org", "example.net:443", 404),
    ] {
        let mut connection = Connection::tls_as(address, name, ca.path()).await;
        assert_eq!(connection.call(&get(host, "/")).await.status, status, "{host} after {name}");
    }
}

#[tokio::test]
async fn a_stream_outlasts_other_changes_and_ends_with_its_permission() {
    let (cluster, address) = (cluster().await, ports::free());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    open_gateway(&cluster, "web", address).await;
    cluster.api.apply(&[employees()]).await;
    put(&cluster, &[route("all", &url, json!({})), route("admin", &url, guarded("/admin", "employees"))]).await;
    let token = cluster.api.login("alice", json!({}), &[]).await.access;
    let mut streams = Vec::new();
    for path in ["/admin", "/news"] {
        let mut caller = Connection::plain(address).await;
        caller.send(get(SHOP, path).token(&token).bytes()).await;
        let (mut backend, _) = soon("the request", listener.accept()).await.unwrap();
        assert!(backend.read(&mut [0; 4096]).await.unwrap() > 0);
        backend.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n").await.unwrap();
        streams.push((caller, backend));
    }
    // Each gets a rule that reads headers, which the streams haven't kept, and a protected route appears elsewhere.
    let canary =
        json!({ "index": 1, "matches": [{ "exact": "/canary", "headers": [{ "name": "x-canary", "value": "1" }] }] });
    let mut changed = [route("all", &url, json!({})), route("admin", &url, guarded("/admin", "employees"))];
    changed.iter_mut().for_each(|it| it["spec"]["route"]["rules"].as_array_mut().unwrap().push(canary.clone()));
    put(&cluster, &changed).await;
    put(&cluster, &[route("staff", &url, guarded("/staff", "employees"))]).await;
    for (caller, backend) in &mut streams {
        backend.write_all(b"5\r\nstill\r\n").await.unwrap();
        while !caller.received().contains("still") {
            assert!(caller.more().await > 0, "{}", caller.received());
        }
    }
    let ended = async |caller: &mut Connection, code: &str| {
        assert!(!caller.rest().await.ends_with("0\r\n\r\n"));
        cluster.record(code, |record| record["error"]["code"] == code).await;
    };
    put(&cluster, &[route("news", &url, guarded("/news", "employees"))]).await;
    ended(&mut streams[1].0, "ACCESS_WITHDRAWN").await;
    cluster.api.core().delete_policy(deletion("employees")).await.unwrap();
    ended(&mut streams[0].0, "ROUTE_INVALID").await;
}

#[tokio::test]
async fn models_and_tools_are_served_under_their_own_policies() {
    let (cluster, tools, address) = (cluster().await, Server::start("m1", MODERN).await, ports::free());
    let completion =
        json!({ "model": "gpt-x", "choices": [], "usage": { "prompt_tokens": 1, "completion_tokens": 1 } });
    let provider =
        Upstream::start(move |_| answer("200 OK", &[("Content-Type", "application/json")], completion.to_string()))
            .await;
    open_gateway(&cluster, "web", address).await;
    let own_host =
        rule("ALLOW", &format!("ctx.request.http.host == 'ai.{DOMAIN}' && ctx.user.metadata.name == 'alice'"));
    let ai = json!({
        "mode": "LLM",
        "isPublic": true,
        "authorization": { "inlinePolicies": [{ "spec": { "rules": [own_host] } }] },
        "config": { "llm": { "models": [model("gpt-*", &["oai"])] } },
        "dynamicConfig": { "configs": [{ "name": "oai", "upstream": { "url": provider.url() } }] },
    });
    let anonymous = service("open", &provider.url(), json!({ "isAnonymous": true, "authorization": null }));
    cluster.api.apply(&[resource("Service", "ai", ai), mcp::service(&[tools.config()], json!({})), anonymous]).await;
    let to =
        |prefix: &str, name: &str| only_rule(json!([{ "prefix": prefix }]), json!([{ "weight": 1, "service": name }]));
    let rewrite = json!({ "config": { "upstream": null, "http": { "path": { "removePrefix": "/ai" } } } });
    let mut models = route("models", "", to("/ai", "ai.default"));
    models["spec"] = with(models["spec"].take(), rewrite);
    let routes = [
        ("tools", to("/mcp", "tools.default")),
        ("gone", to("/gone", "gone.default")),
        ("laxer", with(guarded("/", "allow-all"), to("/laxer", "open.default"))),
    ];
    put(&cluster, &routes.map(|(name, more)| route(name, &provider.url(), more))).await;
    put(&cluster, &[models]).await;

    let (alice, bob) =
        (cluster.api.login("alice", json!({}), &[]).await, cluster.api.login("bob", json!({}), &[]).await);
    let chat = || -> Call {
        let body = json!({ "model": "gpt-x", "messages": [{ "role": "user", "content": "Hello" }] });
        post(SHOP, "/ai/v1/chat/completions", body.to_string()).header("Content-Type", "application/json")
    };
    assert_eq!(call(address, &chat()).await.status, 401);
    assert_eq!(call(address, &chat().token(&bob.access)).await.status, 403);
    let answered = call(address, &chat().token(&alice.access)).await;
    assert_eq!(answered.status, 200, "{}", answered.text());
    assert_eq!(provider.only().target, "/v1/chat/completions");
    let client = Client::connect_to(SHOP, address, MODERN, Some(&alice.access)).await;
    assert!(client.names("tools").await.iter().any(|name| name.ends_with("add")));
    for path in ["/gone", "/laxer"] {
        assert_eq!(call(address, &get(SHOP, path)).await.short(), (500, "ROUTE_INVALID"), "{path}");
    }
}
