//! Servers that clients can use directly, although they are slow, redirect, or have the URIs of others.

use std::time::Duration;

use serde_json::json;

use crate::{
    fixtures::mcp::{Federation, ann, one_and_two, tools_of},
    support::{
        llm::{Gateway, with},
        manifest::{only, rule, secret},
        mcp::{
            LEGACY, MODERN, config, error, failure, notified, response, result,
            server::{Server, tool},
            service,
        },
        until,
    },
};

#[tokio::test]
async fn a_slow_list_is_waited_for_and_a_slower_one_once_that_is_known() {
    let all = Federation::start().await;
    all.m0.state().list_delay = Duration::from_millis(3500);
    assert_eq!(all.ann(LEGACY).await.names("tools").await, tools_of(&["m0_", "m1_", "m2_"]));

    all.m0.state().list_delay = Duration::ZERO;
    all.m0.state().greeting_delay = Duration::from_millis(5500);
    let client = all.ann(MODERN).await;
    until("its tools", async || client.names("tools").await.contains(&"m0_add".to_owned()).then_some(())).await;
}

#[tokio::test]
async fn a_url_may_have_a_query_and_a_redirect_is_followed_within_its_origin() {
    let (gateway, other) = (Gateway::start().await, Server::start("other", MODERN).await);
    gateway.apply(&[secret("key", "of-server")]).await;
    for (version, written, real, location) in [
        (LEGACY, "/own/mcp?a=1&b=%2F", "/own/mcp?a=1&b=%2F", ""),
        (LEGACY, "/", "/", ""),
        (MODERN, "?a=1", "/?a=1", ""),
        (LEGACY, "/mcp", "/mcp/", "ORIGIN/mcp/"),
        (MODERN, "/mcp/?a=1", "/mcp?a=1", "/mcp?a=1"),
        (MODERN, "/mcp", "/v2/mcp", "v2/mcp"),
        (MODERN, "/mcp", "", "/mcp"),
        (MODERN, "/mcp", "", &other.url()),
    ] {
        let server = Server::start("m1", version).await;
        let origin = server.url().replace("/own/mcp", "");
        server.state().moved = Some((real.to_owned(), location.replace("ORIGIN", &origin)));
        let auth = json!({ "mcp": { "auth": { "bearer": { "fromSecret": "key" } } } });
        gateway.apply(&[service(&[with(config("m1", &(origin + written)), auth)], json!({}))]).await;
        if real.is_empty() {
            assert!(failure(&ann(&gateway, MODERN).await.call("m1_add", one_and_two()).await).contains("`m1`"));
            continue;
        }
        for version in [MODERN, LEGACY] {
            assert_eq!(ann(&gateway, version).await.text("m1_whoami", json!({})).await, "m1 whoami Bearer of-server");
        }
        let redirected = server.state().seen.iter().filter(|(seen, _)| seen.target != real).count();
        assert!(
            redirected <= 1 || real == "/v2/mcp",
            "a slash is remembered, but {written} was asked {redirected} times"
        );
    }
    assert_eq!(other.state().seen.len(), 0);
}

#[tokio::test]
async fn each_server_keeps_its_own_resource_where_two_have_one_uri() {
    let all = Federation::start().await;
    let page =
        |name, uri| with(tool(name, true), json!({ "_meta": { "ui": { "resourceUri": uri }, "ui/resourceUri": uri } }));
    for server in all.servers() {
        server.state().tools =
            vec![page("listed", "ui://app/a.html"), page("unlisted", "ui://app/b.html"), tool("link", true)];
        server.state().resources = vec!["ui://app/a.html", "file:///notes"];
    }
    for version in [MODERN, LEGACY] {
        let client = all.ann(version).await;
        let tools = result(&client.ask("tools/list", json!({})).await)["tools"].take();
        let resources = result(&client.ask("resources/list", json!({})).await)["resources"].take();
        assert_eq!(resources.as_array().unwrap().len(), 9);
        for tool in tools.as_array().unwrap() {
            let (name, mut uri) = (tool["name"].as_str().unwrap(), tool["_meta"]["ui"]["resourceUri"].clone());
            assert_eq!(tool["_meta"]["ui/resourceUri"], uri);
            if uri.is_null() {
                uri = result(&client.call(name, json!({ "uri": "file:///notes" })).await)["content"][0]["uri"].take();
            }
            assert_eq!(resources.to_string().contains(&uri.to_string()), !name.ends_with("unlisted"), "{name}");
            let read = result(&client.ask("resources/read", json!({ "uri": uri })).await);
            assert_eq!(read["contents"][0], json!({ "uri": uri, "text": name[..2] }), "{name}");
        }
        let mut stream = client.listen("file://m1.octelium//notes").await;
        all.m1.has_listeners(1).await;
        assert_eq!(
            all.m1.last("subscriptions/listen").1["params"]["notifications"]["resourceSubscriptions"],
            json!(["file:///notes"])
        );
        all.m1.announce("notifications/resources/updated", json!({ "uri": "file:///notes" }));
        assert_eq!(
            notified(&mut stream, "notifications/resources/updated").await["params"]["uri"],
            "file://m1.octelium//notes"
        );
        stream.leave();
        all.m1.has_listeners(0).await;
    }

    let rules = only(&[rule("ALLOW", "true"), rule("DENY", "ctx.request.mcp.name == 'file:///notes'")]);
    all.gateway.apply(&[with(all.service(json!({})), json!({ "spec": rules }))]).await;
    let read = all.ann(MODERN).await.ask("resources/read", json!({ "uri": "file://m1.octelium//notes" })).await;
    assert_eq!(error(&read), (403, -40002));
}

#[tokio::test]
async fn a_tool_that_only_reads_is_not_destructive() {
    let all = Federation::start().await;
    let denial = "ctx.request.mcp.annotations.destructiveHint || !ctx.request.mcp.annotations.idempotentHint";
    let rules = only(&[rule("ALLOW", "true"), rule("DENY", denial)]);
    all.gateway.apply(&[with(all.service(json!({})), json!({ "spec": rules }))]).await;
    let client = all.ann(LEGACY).await;
    assert_eq!(client.names("tools").await, ["m0_add", "m1_add", "m2_add"]);
    assert_eq!(client.text("m0_add", one_and_two()).await, "3");
    assert_eq!(error(&client.call("m0_echo", json!({})).await).1, -40002);

    // A rule about hints neither denies nor allows what is no tool.
    let read = async || client.ask("resources/read", json!({ "uri": "file:///notes" })).await;
    assert!(!client.names("prompts").await.is_empty());
    assert_ne!(response(&read().await)["error"]["code"], -40002);
    let rules = only(&[rule("ALLOW", "!ctx.request.mcp.annotations.destructiveHint")]);
    all.gateway.apply(&[with(all.service(json!({})), json!({ "spec": rules }))]).await;
    assert!(client.names("prompts").await.is_empty());
    assert_eq!(error(&read().await).1, -40002);
}

#[tokio::test]
async fn a_query_parameter_reaches_only_a_server_that_lists_it_with_or_without_a_final_slash() {
    let (gateway, tickets, other) =
        tokio::join!(Gateway::start(), Server::start("tickets", LEGACY), Server::start("other", MODERN));
    let configs = [config("tickets", &(tickets.url() + "?team=a")), config("other", &other.url())];
    let servers = json!([{ "config": "tickets", "forwardQuery": ["key", "team"] }, { "config": "other" }]);
    let rules = only(&[rule("ALLOW", "ctx.request.mcp.http.path == '/mcp'")]);
    gateway.apply(&[with(service(&configs, json!({ "servers": servers })), json!({ "spec": rules }))]).await;
    tickets.state().moved = Some(("/own/mcp?team=a&k%65y=s3cret%3Bx=1".to_owned(), String::new()));
    let client = ann(&gateway, MODERN).await;
    let call = async |tool: &str, target: &str| {
        let request = client.tool_request(tool, one_and_two());
        let mut call = client.post(&request, &request.to_string(), &[]);
        call.target = target.to_owned();
        client.raw(call).await
    };
    for (tool, path) in [("tickets_add", "/mcp"), ("other_add", "/mcp"), ("tickets_add", "/mcp/")] {
        result(&call(tool, &format!("{path}?team=b&k%65y=s3cret;x=1&more=1")).await);
    }
    assert!(
        other
            .state()
            .seen
            .iter()
            .all(|(seen, _)| seen.target == "/own/mcp" && !format!("{:?}", seen.headers).contains("s3cret"))
    );

    // An only server gets all.
    gateway.apply(&[service(&configs[1..], json!({}))]).await;
    other.state().moved = Some(("/own/mcp?key=1".to_owned(), String::new()));
    result(&call("other_add", "/mcp/?key=1").await);
}

#[tokio::test]
async fn a_lone_slash_may_mean_the_endpoint_but_never_a_path_that_the_caller_chooses() {
    let gateway = Gateway::start().await;
    for (version, status) in [(LEGACY, 404), (MODERN, 404), (LEGACY, 405), (MODERN, 405)] {
        for caller in [LEGACY, MODERN] {
            let server = Server::start("m1", version).await;
            server.state().moved = Some(("/mcp".to_owned(), String::new()));
            server.state().moved_status = Some(status);
            let url = server.url().replace("/own/mcp", "/");
            gateway.apply(&[service(&[config("m1", &url)], json!({ "endpoint": null }))]).await;

            let client = ann(&gateway, caller).await;
            assert_eq!(client.text("m1_add", one_and_two()).await, "3");

            server.state().seen.clear();
            let request = client.tool_request("m1_add", one_and_two());
            let mut call = client.post(&request, &request.to_string(), &[]);
            call.target = "/other".to_owned();
            result(&client.raw(call).await);
            assert!(server.state().seen.iter().all(|(seen, _)| seen.target == "/mcp"));
        }
    }
}
