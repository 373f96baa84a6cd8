//! Services with `upstream` and `routes`, as callers and upstreams see them.

use serde_json::{Value, json};

use crate::{
    fixtures::grpc::peers::{Server, unary},
    support::{
        cluster::Cluster,
        http::{Call, get},
        manifest::{resource, secret},
        upstream::{Reply, Upstream, answer},
    },
};

fn for_ann(name: &str, mut spec: Value) -> Value {
    spec["allow"] = json!({ "users": ["ann"] });
    resource("Service", name, spec)
}

#[tokio::test]
async fn the_longest_route_gets_a_request_and_no_spelling_leaves_it() {
    let cluster = Cluster::start().await;
    let named =
        |name: &'static str| Upstream::start(move |seen| answer("200 OK", &[], format!("{name} {}", seen.target)));
    let (one, two, grpc) = (named("one").await, named("two").await, Server::start().await);
    let token = cluster.api.caller("ann").await;
    let routes = json!([
        { "path": "/kept", "upstream": two.url().replace("http://", "") },
        { "path": "/kept/moved/", "upstream": format!("{}/v2", one.url()) },
        { "path": "/cut", "upstream": format!("{}/", two.url()) },
        { "path": "/cut/admin", "allow": {} },
        { "path": "/cut/admin/reports", "upstream": one.url() },
        { "path": "/cut/admin/own", "allow": { "users": ["ann"] } },
    ]);
    let config = json!({ "header": { "addResponseHeaders": [{ "key": "X-Shared", "value": "yes" }] } });
    let of_grpc = json!({ "mode": "GRPC", "isAnonymous": true, "routes": [{ "path": "/a.B", "upstream": grpc.url }] });
    let services = [
        for_ann("shop", json!({ "upstream": format!("{}/base", one.url()), "routes": routes, "config": config })),
        for_ann("parts", json!({ "routes": routes })),
        resource("Service", "rpc", of_grpc),
    ];
    cluster.api.apply(&services).await;
    let config = json!({ "header": { "addRequestHeaders": [{ "key": "X-A", "eval": "ctx." }] } });
    let faulty = for_ann("faulty", json!({ "routes": routes, "config": config })).to_string();
    let refusal = format!("{:?}", cluster.api.try_apply(&faulty).await.unwrap_err());
    assert!(refusal.contains("spec.config.http.header") && !refusal.contains("dynamicConfig"), "{refusal}");

    for (target, expected) in [
        ("/", "one /base/"),
        ("/keptx?a=1;b", "one /base/keptx?a=1;b"),
        ("/../%2e%2e/x", "one /base/x"),
        ("/kept", "two /kept"),
        ("/kept/../x", "one /base/x"),
        ("/kept/moved", "one /v2"),
        ("/%6bept/moved/a%2Fb%2520", "one /v2/a%2Fb%2520"),
        ("/cut?a", "two /?a"),
        ("/cut/admin/own/x", "two /admin/own/x"),
    ] {
        let got = cluster.call(&get("shop", target).token(&token)).await;
        assert_eq!((&*got.text(), got.header("x-shared")), (expected, Some("yes")), "{target}");
    }
    for (expected, targets) in [
        ("PATH_INVALID", "/..;/x /..%2Fx /..%5Cx /%252e%252e/x /kept/..%252Fx /cut/%252e%252e/admin /cut%2Fx"),
        ("DENIED", "/cut/admin /cut/ADMIN/ /cut//admin /cut/admin;x /cut/%2561dmin /cut/admin/reports /cut/admin/OWN"),
    ] {
        for target in targets.split(' ') {
            assert_eq!(cluster.call(&get("shop", target).token(&token)).await.code(), expected, "{target}");
        }
    }
    assert_eq!(cluster.call(&get("parts", "/cut/x").token(&token)).await.text(), "two /x");
    assert_eq!(cluster.call(&get("parts", "/other").token(&token)).await.status, 404);
    assert_eq!(cluster.call(&get("parts", "/other")).await.status, 401);
    assert_eq!(unary(&cluster, "rpc", "/a.B/Say", &[]).await.status().0, 0);
    assert_eq!(unary(&cluster, "rpc", "/a.Bc/Say", &[]).await.status().0, 12);
}

#[tokio::test]
async fn headers_redirects_cookies_and_websockets_work_without_settings() {
    const SWITCHED: &[u8] =
        b"HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\nhello";
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| match (seen.header("x-to"), seen.header("upgrade")) {
        (Some(to), _) => answer("302 Found", &[("Location", to), ("Set-Cookie", &format!("a=1; Path={to}"))], ""),
        (_, Some(_)) if seen.target == "/v2/chat" => Reply::Last(SWITCHED.to_vec()),
        _ => answer("200 OK", &[], ""),
    })
    .await;
    let (url, token) = (upstream.url(), cluster.api.caller("ann").await);
    let routes =
        json!([{ "path": "/cut", "upstream": format!("{url}/") }, { "path": "/crm", "upstream": format!("{url}/v2") }]);
    let web = json!({ "mode": "WEB", "upstream": format!("{url}/base"), "routes": routes });
    cluster.api.apply(&[for_ann("orders", json!({ "upstream": url })), for_ann("app", web)]).await;

    cluster.call(&get("orders", "/").token(&token).header("X-Forwarded-For", "192.0.2.9")).await;
    let seen = upstream.only();
    let found = ["host", "x-forwarded-for", "authorization", "x-octelium-identity"].map(|name| seen.header(name));
    assert_eq!(found, [url.strip_prefix("http://"), Some("127.0.0.1"), None, None]);

    cluster.call(&get("app", "/crm/x").header("X-Octelium-Auth", &token).header("Authorization", "token own")).await;
    let seen = upstream.only();
    let found = ["host", "x-forwarded-prefix", "authorization"].map(|name| seen.header(name));
    assert_eq!(found, ["app.octelium.test", "/crm", "token own"].map(Some));
    assert!(seen.header("x-octelium-identity").is_some() && !seen.text().contains(&token), "{seen:?}");

    let redirect = async |from: &str, to: &str| cluster.call(&get("app", from).token(&token).header("X-To", to)).await;
    for (from, to, expected) in [
        ("/", "/base/in?next=/base", "/in?next=/base"),
        ("/", "/base", "/"),
        ("/", "/base//other.test", "/.//other.test"),
        ("/", "//other.test/base", "//other.test/base"),
        ("/cut", "/in", "/cut/in"),
        ("/cut", "/cut/in", "/cut/in"),
        ("/cut", "in", "in"),
        ("/cut", "/.octelium/logout", "/.octelium/logout"),
        ("/crm", "/v2/crm", "/crm/crm"),
        ("/crm", "/v20", "/v20"),
        ("/crm", "https://app.octelium.test/v2/", "https://app.octelium.test/crm/"),
        ("/crm", &format!("{url}/v2/7"), "http://app.octelium.test/crm/7"),
    ] {
        assert_eq!(redirect(from, to).await.header("location"), Some(expected), "{from} {to}");
    }
    assert_eq!(redirect("/crm", "/v2/in").await.header("set-cookie"), Some("a=1; Path=/crm/in"));
    assert_eq!(redirect("/cut", "/").await.header("set-cookie"), Some("a=1; Path=/"));

    let mut connection = cluster.connect().await;
    let upgrade = get("app", "/crm/chat").token(&token).header("Connection", "Upgrade").header("Upgrade", "websocket");
    connection.send(upgrade.bytes()).await;
    let received = connection.rest().await;
    assert!(received.starts_with("HTTP/1.1 101") && received.ends_with("hello"), "{received}");
}

#[tokio::test]
async fn a_route_has_its_own_credential_headers_and_timeout() {
    let cluster = Cluster::start().await;
    let own =
        Upstream::start(|seen| if seen.target == "/slow" { Reply::Hang } else { answer("200 OK", &[], "") }).await;
    let other = Upstream::ok().await;
    let token = cluster.api.caller("ann").await;

    let tier = |value: &str| json!({ "addRequestHeaders": [{ "key": "X-Tier", "value": value }] });
    let routes = json!([
        { "path": "/paid", "upstreamAuth": { "fromSecret": "paid", "header": "X-Key" }, "header": tier("paid") },
        { "path": "/paid/gold", "header": tier("gold") },
        { "path": "/paid/elsewhere", "upstream": other.url() },
        { "path": "/paid/sample", "isAnonymous": true },
        { "path": "/paid/trial", "isAnonymous": true, "withUpstreamAuth": true },
        { "path": "/slow", "timeout": "50ms" },
    ]);
    let config = json!({ "header": { "removeRequestHeaders": ["X-Tier"] } });
    let shop = for_ann("shop", json!({ "upstream": own.url(), "routes": routes, "config": config }));
    cluster.api.apply(&[secret("paid", "dummy-key"), shop]).await;

    let as_ann = |call: Call| call.header("X-Octelium-Auth", &token);
    for (path, upstream, expected) in [
        ("/", &own, [None, None, Some("token own")]),
        ("/paid/x", &own, [Some("dummy-key"), Some("paid"), None]),
        ("/paid/gold", &own, [Some("dummy-key"), Some("gold"), None]),
        ("/paid/elsewhere", &other, [None, Some("paid"), Some("token own")]),
        ("/paid/sample", &own, [None, Some("paid"), None]),
        ("/paid/trial", &own, [Some("dummy-key"), Some("paid"), None]),
    ] {
        let call = as_ann(get("shop", path)).header("Authorization", "token own").header("X-Tier", "chosen");
        assert_eq!(cluster.call(&call).await.status, 200, "{path}");
        let seen = upstream.only();
        assert_eq!(["x-key", "x-tier", "authorization"].map(|name| seen.header(name)), expected, "{path}");
    }

    assert_eq!(cluster.call(&as_ann(get("shop", "/paid/..;/x"))).await.code(), "PATH_INVALID");
    let copy = |to: &str| as_ann(Call::new("COPY", "shop", "/paid/x")).header("Destination", to);
    assert_eq!(cluster.call(&copy("/paid/y")).await.status, 200);
    assert_eq!(cluster.call(&copy("/y")).await.code(), "PATH_INVALID");
    assert_eq!(cluster.call(&as_ann(get("shop", "/slow"))).await.status, 504);

    let header = json!({ "addRequestHeaders": [{ "key": "X-A", "eval": "ctx." }] });
    let faulty = for_ann("faulty", json!({ "upstream": own.url(), "routes": [{ "path": "/a", "header": header }] }));
    let refusal = format!("{:?}", cluster.api.try_apply(&faulty.to_string()).await.unwrap_err());
    assert!(refusal.contains("spec.routes[0].header.addRequestHeaders[0].eval"), "{refusal}");
}

#[tokio::test]
async fn an_edit_warns_of_what_it_changes_for_the_upstream_unasked() {
    const URL: &str = "http://127.0.0.1:9";
    let cluster = Cluster::start().await;
    cluster.api.apply(&[secret("token", "dummy-token")]).await;

    let short = json!({ "upstream": URL });
    let long = |header: Value| json!({ "mode": "HTTP", "isPublic": true, "config": { "upstream": { "url": URL }, "header": header } });
    let with_auth = |auth: Value| json!({ "upstream": URL, "upstreamAuth": auth });
    let with_route = |route: Value| json!({ "upstream": URL, "routes": [route] });
    let bearer = json!({ "fromSecret": "token" });
    let own_upstream = with_route(json!({ "path": "/a", "upstream": "http://127.0.0.1:10", "upstreamAuth": bearer }));

    let loses_authorization = "header.authorizationMode: the upstream no longer gets";
    let cases: [(&Value, Value, &[&str]); 7] = [
        (&short, long(json!({})), &[loses_authorization, "header.forwardedMode: the upstream no longer gets"]),
        (&short, long(json!({ "authorizationMode": "PASS", "forwardedMode": "DROP" })), &[]),
        (&long(json!({ "forwardedMode": "SET" })), short.clone(), &["header.authorizationMode: the upstream now gets"]),
        (&short, json!({ "upstream": [URL, "http://127.0.0.1:10"], "weights": [95, 5] }), &[]),
        (&short, with_auth(bearer.clone()), &[]),
        (&short, with_auth(json!({ "fromSecret": "token", "header": "X-Key" })), &[loses_authorization]),
        (&own_upstream, with_route(json!({ "path": "/a", "upstreamAuth": bearer })), &["upstream of the Service"]),
    ];
    for (before, after, expected) in cases {
        cluster.api.apply(&[for_ann("shop", before.clone())]).await;
        let warnings = cluster.api.apply(&[for_ann("shop", after.clone())]).await.results.remove(0).warnings;
        let has_all = expected.iter().all(|part| warnings.iter().any(|warning| warning.contains(part)));
        assert!(has_all && warnings.len() == expected.len(), "{after}: {warnings:#?}");
    }
}
