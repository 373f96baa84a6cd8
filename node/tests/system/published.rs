//! GitHub's description, published with `import openapi`. `.ci/tools/openapi` installs it.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    fixtures::published::{mcp_services, output, publish},
    support::{
        cluster::Cluster,
        http::{Call, get, post},
        mcp::{self, Client, MODERN},
        shell::shell,
        tool,
        upstream::Upstream,
    },
};

#[tokio::test]
async fn the_description_of_github_checks_requests_and_gives_tools() {
    let Some(file) = tool("openapi/node_modules/@octokit/openapi/generated/api.github.com.json") else { return };
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    publish(&shell, "github", file, &upstream.url()).await;
    cluster.api.apply(&mcp_services("github")).await;
    let token = cluster.api.caller("agent").await;

    let issues = "/repos/example-org/shop/issues";
    let issue = json!({ "title": "It is late", "milestone": null, "labels": ["bug", { "name": "urgent" }] });
    let create = |body: &Value| post("github", issues, body.to_string()).header("Content-Type", "application/json");
    let read = |target: &str| get("github", target);
    for call in [
        create(&issue),
        read(&format!("{issues}?state=open&labels=bug,ui&per_page=5")),
        read(&format!("{issues}/comments")),
        read("/repos/example-org/shop/compare/main...next"),
        read("/repos/example-org/shop/contents/docs/src/index.md"),
    ] {
        assert_eq!(cluster.call(&call.clone().token(&token)).await.short(), (200, ""), "{}", call.target);
        let seen = upstream.only();
        assert_eq!((seen.target, seen.body), (call.target, call.body));
    }
    let refusal = async |call: Call| cluster.call(&call.token(&token).header("Accept", "application/json")).await;
    for (call, code, field) in [
        (create(&json!({ "body": "No title" })), "BODY_MISMATCH", "body.title"),
        (create(&json!({ "title": "A", "assignees": ["ann", 7] })), "BODY_MISMATCH", "body.assignees[1]"),
        (read(&format!("{issues}?state=lost")), "PARAMETER_MISMATCH", "query.state"),
        (read(&format!("{issues}/first")), "PARAMETER_MISMATCH", "path.issue_number"),
    ] {
        let response = refusal(call).await;
        assert_eq!(response.short(), (400, code), "{field}");
        assert!(response.text().contains(&format!(r#""field":"{field}""#)), "{}", response.text());
    }
    assert_eq!(refusal(read("/repos/example-org/shop/nothing")).await.short(), (404, "OPERATION_UNKNOWN"));
    assert!(upstream.seen().is_empty());

    let listed = output(&mut shell.command(&["mcp", "tools", "tools", "--as", "agent", "-o", "json"], &[])).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let names: BTreeSet<_> =
        listed["tools"].as_array().unwrap().iter().filter_map(|tool| tool["name"].as_str()).collect();
    assert_eq!(names.len(), 1234, "{}", listed["warnings"]);
    assert_eq!(names.iter().find(|name| name.len() > 64 || name.contains('/')), None);

    let client = Client::connect_to("search", cluster.http, MODERN, Some(&token)).await;
    let found = mcp::result(&client.call("search_tools", json!({ "query": "create an issue" })).await);
    let found: Vec<_> =
        found["structuredContent"]["tools"].as_array().unwrap().iter().map(|one| &one["name"]).collect();
    assert_eq!(found[0], "github_issues_create", "{found:?}");
    let mut arguments = issue.clone();
    (arguments["owner"], arguments["repo"]) = ("example-org".into(), "shop".into());
    let text = client.text("call_tool", json!({ "name": found[0], "arguments": arguments })).await;
    assert_eq!(text, r#"{"upstream":"ok"}"#);
    let seen = upstream.only();
    assert_eq!((&*seen.method, &*seen.target), ("POST", issues));
    assert_eq!(serde_json::from_slice::<Value>(&seen.body).unwrap(), issue);
}
