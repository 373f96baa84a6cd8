//! `octeliumctl mcp tools`.

use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    llm::{person, with},
    manifest::{self, only, rule, secret},
    mcp::{
        LEGACY, MODERN,
        server::{Fault, Server, tool},
        service,
    },
    shell::shell,
};

#[tokio::test]
async fn an_administrator_sees_the_tools_of_a_user_and_why_some_are_missing() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let (m0, m1, m2) =
        tokio::join!(Server::start("m0", LEGACY), Server::start("m1", MODERN), Server::start("m2", MODERN));
    m0.state().tools = vec![tool("read", true), tool("write", false)];
    m1.state().tools = vec![with(tool("search", true), json!({ "description": "Finds \u{1b}[2Jthings" }))];
    m2.state().fault = Some(Fault::Down);
    person(&cluster.api, "ann", &["staff"]).await;
    person(&cluster.api, "bob", &["interns"]).await;
    let own = json!({ "mcp": { "auth": { "bearer": { "fromSecretEval": "'key-' + ctx.user.metadata.name" } } } });
    let rules = only(&[
        rule("ALLOW", "'staff' in ctx.user.spec.groups"),
        rule("ALLOW", "ctx.request.mcp.method == 'tools/call' && ctx.request.mcp.annotations.readOnlyHint"),
    ]);
    let tools = with(service(&[m0.config(), with(m1.config(), own), m2.config()], json!({})), json!({ "spec": rules }));
    let plain = manifest::service("plain", &m0.url().replace("/own/mcp", ""), json!({}));
    cluster.api.apply(&[secret("key-ann", "of-ann"), tools, plain]).await;

    let run = shell.run(&["mcp", "tools", "tools", "--as", "ann"]).await;
    assert!(run.errors.contains("m2"), "{run:?}");
    let table = run.ok();
    let names: Vec<_> = table.lines().filter_map(|row| row.split(' ').next()).collect();
    assert_eq!(names, ["NAME", "m0_read", "m0_write", "m1_search"]);
    assert!(table.contains("read-only") && !table.contains('\u{1b}'), "{table}");
    assert_eq!(m1.last("tools/list").0.header("authorization"), Some("Bearer of-ann"));

    let out = shell.run(&["mcp", "tools", "tools", "--as", "bob", "-o", "json"]).await.ok();
    let bobs: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((&bobs["tools"][0]["name"], bobs["tools"].as_array().unwrap().len()), (&json!("m0_read"), 1));
    assert!(bobs["warnings"].to_string().contains("m1"), "{bobs}");
    assert!(shell.run(&["mcp", "tools", "tools"]).await.ok().contains("m0_read"));

    assert_eq!(shell.run(&["mcp", "tools", "tools", "--as", "nobody"]).await.code, 3);
    assert_eq!(shell.run(&["mcp", "tools", "nothing"]).await.code, 3);
    let refused = shell.run(&["mcp", "tools", "plain"]).await;
    assert!(refused.code != 0 && refused.errors.contains("MCP"), "{refused:?}");
    assert_eq!(m0.count("tools/call") + m1.count("tools/call"), 0);
}
