//! How MCP clients are asked for a connection.

use serde_json::{Value, json};

use super::{auth, connect, employ};
use crate::{
    fixtures::people::support::Office,
    people::connections::drive::Drive,
    support::{
        manifest::{secret, service},
        mcp::{self, CAPABILITIES, Client, MODERN, response, result, server::Server},
    },
};

fn opens_links() -> Value {
    json!({ "elicitation": { "url": {} } })
}

/// A modern call by a client that can open links.
fn call(client: &Client, tool: &str) -> Value {
    let mut request = client.request("tools/call", json!({ "name": tool }));
    request["params"]["_meta"][CAPABILITIES] = opens_links();
    request
}

#[tokio::test]
async fn o5_each_kind_of_client_gets_the_link_and_each_person_their_own_tools() {
    let (office, drive, notes) = (Office::start().await, Drive::start().await, Server::start("notes", MODERN).await);
    let (api, node, url) = (&office.cluster.api, office.cluster.http, format!("{}/mcp", drive.server.url()));
    let mut config = mcp::config("drive", &url);
    config["mcp"] = json!({ "auth": auth() });
    let single = service("drive", &url, json!({ "mode": "MCP", "config": { "mcp": { "auth": auth() } } }));
    api.apply(&[secret("drive", "drive-secret"), mcp::service(&[config, notes.config()], json!({})), single]).await;
    let (anns, bobs) = (office.browser(), office.browser());
    let ann = Client::connect(node, MODERN, Some(&employ(api, &office.provider, &anns, "ann").await)).await;
    let bob = ann.by(&employ(api, &office.provider, &bobs, "bob").await);

    assert_eq!(ann.names("tools").await[..2], ["drive_octelium_connect", "notes_add"]);
    let mut request = call(&ann, "drive_of_ann");
    let asked = result(&ann.send(&request).await);
    let (key, question) = asked["inputRequests"].as_object().unwrap().iter().next().unwrap();
    assert_eq!((&asked["resultType"], &question["params"]["mode"]), (&json!("input_required"), &json!("url")));
    let link = question["params"]["url"].as_str().unwrap();
    request["params"]["inputResponses"][key] = json!({ "action": "decline" });
    for refused in [result(&ann.send(&request).await), result(&ann.call("drive_of_ann", json!({})).await)] {
        assert!(
            refused["isError"] == true && refused["content"][0]["text"].as_str().unwrap().ends_with(link),
            "{refused}"
        );
    }
    // The client comes back as soon as it has opened the link.
    request["params"]["inputResponses"][key] = json!({ "action": "accept" });
    let (answer, _) = tokio::join!(ann.send(&request), connect(&drive, &anns, link, "ann"));
    assert_eq!(mcp::text(&answer), "ann");
    assert!(ann.text("drive_octelium_connect", json!({})).await.starts_with("The account is connected"));
    assert_eq!(
        [&ann.names("tools").await[0], &bob.names("tools").await[0]],
        ["drive_of_ann", "drive_octelium_connect"]
    );
    connect(&drive, &bobs, &link.replace("user=ann", "user=bob"), "bob").await;
    assert_eq!([&ann.names("tools").await[0], &bob.names("tools").await[0]], ["drive_of_ann", "drive_of_bob"]);

    // A session begins although its only server refuses, and goes on once the account is connected.
    let mut legacy = Client { host: "drive", version: "2025-11-25", ..ann.clone() };
    let hello = json!({ "protocolVersion": legacy.version, "capabilities": opens_links(), "clientInfo": { "name": "a", "version": "1" } });
    let begun = legacy.ask("initialize", hello).await;
    legacy.session = begun.header("mcp-session-id").map(str::to_owned);
    assert_eq!(legacy.names("tools").await, ["octelium_connect"]);
    let error = response(&legacy.call("octelium_connect", json!({})).await)["error"].take();
    let question = &error["data"]["elicitations"][0];
    assert!(error["code"] == -32042 && question["elicitationId"].is_string(), "{error}");
    let link = question["url"].as_str().unwrap();
    assert!(result(&begun)["instructions"].as_str().unwrap().ends_with(link));
    connect(&drive, &anns, link, "ann").await;
    assert!(legacy.call("octelium_connect", json!({})).await.text().contains("notifications/tools/list_changed"));
    assert_eq!(legacy.names("tools").await, ["of_ann"]);
    drive.state().grants[2].is_stale = true;
    assert_eq!(legacy.text("of_ann", json!({})).await, "ann");
}
