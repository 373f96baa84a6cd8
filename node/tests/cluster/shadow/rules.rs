//! Shadow rules at Services and at the control API.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use serde_json::json;

use super::{findings, found, named_rule};
use crate::{
    fixtures::llm::Ctl,
    support::{
        collector::assert_has,
        http::{Call, Connection, get, post},
        llm::Gateway,
        manifest::{at, inline, only, resource, rule, service},
        until,
        upstream::Upstream,
    },
};

#[tokio::test]
async fn a_rule_is_recorded_only_where_the_decision_would_differ() {
    let (gateway, upstream) = (Gateway::start().await, Upstream::ok().await);
    let (ann, bob) = (&gateway.ann, &gateway.bob);
    let costly = format!("{}a + b + c + d == -1{}", ["a", "b", "c", "d"].map(each_of_forty).concat(), ")".repeat(4));
    let trial = [
        named_rule("no-deletes", "DENY", "ctx.request.http.method == 'DELETE'"),
        named_rule("interns-read", "ALLOW", "ctx.request.http.path == '/docs'"),
        at(1, named_rule("too-late", "DENY", "true")),
        at(
            -1,
            named_rule(
                "broken",
                "DENY",
                "ctx.request.http.path == '/broken' && 1 / size(ctx.request.http.queryParams) == 1",
            ),
        ),
        at(-1, named_rule("costly", "DENY", &format!("ctx.request.http.path == '/costly' && {costly}"))),
    ];
    let rules = only(&[rule("ALLOW", "'staff' in ctx.user.spec.groups")]);
    let mut api = service("api", &upstream.url(), rules);
    api["spec"]["authorization"]["policies"] = json!(["trial"]);
    gateway.apply(&[resource("Policy", "trial", json!({ "rules": trial })), api]).await;

    for (token, method, path, status, expected) in [
        (ann, "GET", "/", 200, ""),
        (ann, "GET", "/docs", 200, ""),
        (ann, "DELETE", "/", 200, "RULE no-deletes DENIED"),
        (ann, "GET", "/broken", 200, "RULE broken DENIED"),
        (ann, "GET", "/costly", 200, "RULE costly DENIED"),
        (bob, "GET", "/", 403, ""),
        (bob, "DELETE", "/docs", 403, ""),
        (bob, "GET", "/docs", 403, "RULE interns-read ALLOWED"),
    ] {
        let answer = gateway.call(Call::new(method, "api", path).token(token)).await;
        assert_eq!((answer.status, &*found(&gateway, &answer).await), (status, expected), "{method} {path}");
    }
    assert_eq!(upstream.seen().len(), 5);
    let deleted = gateway.call(Call::new("DELETE", "api", "/").token(ann)).await;
    let rule = json!({ "ruleName": "no-deletes", "policy": { "policyRef": { "name": "trial" } } });
    assert_has(&findings(&gateway, &deleted).await[0], json!({ "reason": { "details": { "policyMatch": rule } } }));

    until("the metric", async || {
        let mut connection = Connection::plain(gateway.nodes[0].process().metrics.unwrap()).await;
        let page = connection.call(&get("metrics", "/metrics")).await.text();
        let parts = ["octelium_shadow_findings_total{", "name=\"no-deletes\"", "result=\"DENIED\"", "} 2"];
        page.lines().any(|line| parts.iter().all(|part| line.contains(part))).then_some(())
    })
    .await;

    // As a real rule, this would lock root out.
    let everybody = inline(&[at(-4, named_rule("nobody", "DENY", "true"))]);
    gateway.apply(&[resource("ClusterConfig", "default", json!({ "authorization": everybody }))]).await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    let lines = until("five records", async || {
        Some(ctl.run("logs --shadow --service api").await).filter(|lines| lines.lines().count() == 5)
    })
    .await;
    assert!(lines.lines().last().unwrap().ends_with("[shadow RULE no-deletes: DENIED]"), "{lines}");
    let has_call = async || ctl.run("logs --shadow").await.contains("[shadow RULE nobody: DENIED]").then_some(());
    until("a call of the API", has_call).await;
}

fn each_of_forty(variable: &str) -> String {
    format!("{:?}.exists({variable}, size(ctx.request.http.path) > 0 && ", (0..40).collect::<Vec<_>>())
}

#[tokio::test]
async fn a_rule_reads_a_copy_of_the_body() {
    let (gateway, upstream) = (Gateway::start().await, Upstream::ok().await);
    let rules = [
        rule("ALLOW", "'staff' in ctx.user.spec.groups"),
        named_rule("large", "DENY", "ctx.request.http.bodyMap.amount > 100"),
    ];
    let grants = [named_rule("small", "ALLOW", "ctx.request.http.bodyMap.amount < 10")];
    gateway
        .apply(&[service("api", &upstream.url(), only(&rules)), service("new", &upstream.url(), only(&grants))])
        .await;
    let padded = |bytes| json!({ "pad": "x".repeat(bytes), "amount": 500 }).to_string().into_bytes();
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&padded(10)).unwrap();

    for (body, coding, expected, cause) in [
        (br#"{"amount": 5}"#.to_vec(), "identity", "", ""),
        (Vec::new(), "identity", "", ""),
        (padded(10), "identity", "RULE large DENIED", ""),
        (padded(300_000), "identity", "RULE large DENIED", ""),
        (encoder.finish().unwrap(), "gzip", "RULE large DENIED", ""),
        // A real rule would have these refused unread.
        (b"text".to_vec(), "identity", "RULE large DENIED", "BODY_INVALID"),
        (padded(3 << 20), "identity", "RULE large DENIED", "BODY_TOO_LARGE"),
    ] {
        let answer = gateway.call(post("api", "/", &body).header("Content-Encoding", coding).token(&gateway.ann)).await;
        assert_eq!((answer.status, &*found(&gateway, &answer).await), (200, expected), "{} bytes", body.len());
        let seen = upstream.seen().pop().unwrap();
        assert!(seen.body == body && seen.header("content-encoding") == Some(coding));
        for finding in findings(&gateway, &answer).await {
            assert_eq!(finding["cause"].as_str().unwrap_or_default().split(':').next(), Some(cause));
        }
    }
    let denied = gateway.call(post("api", "/", padded(10)).token(&gateway.bob)).await;
    assert_eq!((denied.status, &*found(&gateway, &denied).await), (403, ""));
    // It waits to be asked for its body, and a denied request never is.
    let head = Call::new("PUT", "new", "/").header("Content-Length", "13").header("Expect", "100-continue");
    let unread = gateway.call(head.token(&gateway.bob)).await;
    assert_eq!((unread.status, &*found(&gateway, &unread).await), (403, "RULE small UNKNOWN"));
}
