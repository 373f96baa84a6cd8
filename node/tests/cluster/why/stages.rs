//! `why` and PolicyTests take a request through the same stages as the request path.

use std::fs;

use octelium_api::{
    control::{SampleRequest, explanation::Verdict},
    why,
};
use serde_json::{Value, json};

use super::{
    alike::authorizer,
    assert_lines, explained,
    samples::{request, try_sample, user},
};
use crate::support::{
    cluster::{Cluster, DOMAIN},
    http::get,
    llm::with,
    manifest::{inline, resource, rule, service, text, workload},
    mcp::{self, Client, MODERN},
    process, routes,
    shell::shell,
    soon,
    upstream::{Authority, Upstream},
};

/// For [`service`]: allows all but this.
fn denying(expression: &str) -> Value {
    json!({ "authorization": inline(&[rule("DENY", expression)]) })
}

#[tokio::test]
async fn rules_see_no_header_that_only_an_authorization_server_may_set() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let Some(shell) = shell(&cluster).await else { return };
    let token = cluster.api.caller("ci").await;
    let visible = json!({ "config": { "http": { "visibility": { "includeRequestHeaders": ["Remote-User"] } } } });
    let plain = service("wiki", &upstream.url(), with(denying("'remote-user' in ctx.request.http.headers"), visible));
    let forged = get("wiki", "/").token(&token).header("Remote-User", "root");

    cluster.api.apply(std::slice::from_ref(&plain)).await;
    let denied = cluster.call(&forged).await;
    assert_eq!(explained(&cluster.api, denied.decision()).await.present(), Verdict::Denied);

    let asking = json!({
        "config": { "http": { "plugins": [authorizer("PRE_AUTH")] } },
        "dynamicConfig": { "configs": [mcp::config("auth", &upstream.url())] },
    });
    let guarded = with(plain, json!({ "spec": asking }));
    cluster.api.apply(std::slice::from_ref(&guarded)).await;
    assert_eq!(cluster.call(&forged).await.status, 200);
    assert_eq!(upstream.seen().len(), 2, "as the authorization server, and as the upstream");
    // A replay takes every header that it lacks for unknown.
    assert_eq!(explained(&cluster.api, denied.decision()).await.present(), Verdict::Unknown);

    let explanation = shell.run(&["why", "--as", "ci", "wiki", "-H", "Remote-User: root"]).await.ok();
    assert!(explanation.starts_with("ALLOWED"), "{explanation}");
    let skipped = "Note      These stages have effects, and were skipped: the plugins of phase PRE_AUTH, authentication, \
                   the count of requests in flight.";
    assert_lines(&explanation, &[skipped]);

    let forged = json!([{ "request": "GET wiki", "headers": { "Remote-User": "root" } }]);
    let tests = json!({ "tests": [{ "caller": { "user": "ci" }, "allow": forged, "deny": forged }] });
    let file = shell.path("wiki.yaml");
    fs::write(&file, text(&[workload("ci"), guarded, resource("PolicyTest", "wiki", tests)])).unwrap();
    let offline = soon("the tests", process::command(&["test", &file, "--domain", DOMAIN]).output()).await.unwrap();
    for out in [shell.run(&["test", &file]).await.out, String::from_utf8(offline.stdout).unwrap()] {
        assert!(out.contains("may not GET wiki: it is allowed") && out.contains("1 passed, 1 failed"), "{out}");
    }
    assert_eq!(upstream.seen().len(), 2);
}

#[tokio::test]
async fn a_redirect_to_https_hides_no_rule_from_a_question_without_a_scheme() {
    let cluster = Cluster::start().await;
    let token = cluster.api.caller("ci").await;
    let url = "http://127.0.0.1:9";
    let spec =
        with(denying("ctx.request.http.path == '/'"), json!({ "config": { "http": { "redirectToHTTPS": true } } }));
    let private = with(spec.clone(), json!({ "isPublic": false }));
    cluster.api.apply(&[service("public", url, spec.clone()), service("private", url, private)]).await;

    let tls = json!({ "isTLS": true, "certificates": [routes::full_name("tls")] });
    let listener = |name, port| json!({ "name": name, "port": port, "localPort": port + 20_000 });
    let gateway = routes::gateway("web", json!([listener("http", 80), with(listener("https", 443), tls)]));
    let parents = json!([{ "service": routes::full_name("web"), "listeners": ["http", "https"] }]);
    let route = routes::route("shop", url, json!({ "isAnonymous": null, "route": { "parents": parents } }));
    let route = with(route, json!({ "spec": spec }));
    routes::put(&cluster, &[routes::certificate("tls", &Authority::new(), &["shop.example.org"]), gateway, route])
        .await;

    for name in ["public", "private", &routes::full_name("shop")] {
        let explanation = try_sample(&cluster.api, user("ci"), request("GET", name)).await.unwrap();
        assert_eq!((explanation.verdict(), &*explanation.reason), (Verdict::Denied, "POLICY_MATCH"), "{name}");
    }
    let plain =
        try_sample(&cluster.api, user("ci"), request("GET", &format!("http://public.{DOMAIN}/"))).await.unwrap();
    assert_lines(&why::text(&plain), &["Note      The gateway answers it itself, with the status 308."]);
    let redirected = cluster.call(&get("public", "/").token(&token)).await;
    let recorded = explained(&cluster.api, redirected.header("x-request-id").unwrap()).await;
    assert_eq!((redirected.status, plain.verdict(), recorded.present()), (308, Verdict::Allowed, Verdict::Allowed));
}

#[tokio::test]
async fn the_request_of_a_tool_is_rehearsed_as_it_is_sent() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let id = json!([{ "name": "id", "in": "path", "required": true, "schema": { "type": "string" } }]);
    let paths = json!({
        "/orders/all": { "get": { "operationId": "all" } },
        "/orders/{id}": { "parameters": id, "get": { "operationId": "one" } },
    });
    let document = json!({ "data": { "value": json!({ "openapi": "3.1.0", "paths": paths }).to_string() } });
    let described = json!({ "config": { "http": { "openapi": { "fromConfig": "orders" } } } });
    let spec = with(denying("ctx.request.http.headers['user-agent'] == 'crawler'"), described);
    let tools = mcp::service(&[], json!({ "servers": [{ "service": "orders" }] }));
    let config = with(resource("Config", "orders", json!({})), document);
    cluster.api.apply(&[config, service("orders", &upstream.url(), spec), tools]).await;
    let client = Client::connect(cluster.http, MODERN, Some(&cluster.api.caller("ci").await)).await;

    for (id, agent, verdict) in
        [("7", "editor", Verdict::Allowed), ("7", "crawler", Verdict::Denied), ("all", "editor", Verdict::Refused)]
    {
        let arguments = json!({ "id": id });
        let message = client.tool_request("orders_one", arguments.clone());
        let answer = client.raw(client.post(&message, &message.to_string(), &[("User-Agent", agent)])).await;
        let sent = explained(&cluster.api, answer.header("x-request-id").unwrap()).await;
        let sample = SampleRequest {
            tool: "orders_one".to_owned(),
            headers: vec![format!("User-Agent: {agent}")],
            body: arguments.to_string().into(),
            ..request("", "tools")
        };
        let rehearsed = try_sample(&cluster.api, user("ci"), sample).await.unwrap();
        assert_eq!((sent.verdict(), rehearsed.verdict()), (verdict, verdict), "{id} {agent}: {sent:?} {rehearsed:?}");
    }
}
