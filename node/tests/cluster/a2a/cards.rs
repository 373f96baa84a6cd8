//! Cards name the gateway, and the agent gets only its two paths.

use serde_json::{Value, json};

use super::{HOST, Setup, result};
use crate::support::{
    fixtures::a2a::{CARD, call, message},
    http::{Call, get},
    ports, routes,
    shell::shell,
};

#[track_caller]
fn assert_names(card: &Value, url: &str) {
    let interface = json!({ "url": url, "protocolBinding": "JSONRPC", "protocolVersion": "1.0" });
    assert_eq!(card["supportedInterfaces"], json!([interface]), "{card}");
    assert!(card["signatures"].is_null() && card["securitySchemes"]["octelium"].is_object(), "{card}");
}

#[tokio::test]
async fn a_card_names_the_address_that_its_caller_has_used() {
    let setup = Setup::start().await;
    let Setup { cluster, agent, ann } = &setup;
    setup.serve(json!({ "upstream": format!("{}/agents/travel/", agent.url()), "config": null })).await;
    assert_eq!(cluster.call(&get(HOST, CARD)).await.status, 401);

    for path in [CARD, "/.well-known/agent.json"] {
        let card = cluster.call(&get(HOST, path).header("If-None-Match", "\"1\"").token(ann)).await;
        assert_names(&card.json(), "http://travel.octelium.test/");
        assert_eq!((card.header("etag"), card.header("cache-control")), (None, Some("private")));

        let seen = agent.only();
        assert_eq!(seen.target, format!("/agents/travel{CARD}"));
        assert_eq!(seen.header("if-none-match"), None);
    }

    let mut connection = cluster.connect().await;
    assert_eq!(connection.call(&Call::new("HEAD", HOST, CARD).token(ann)).await.status, 200);
    assert_eq!(agent.only().method, "GET");
    let mut extended = call(HOST, "GetExtendedAgentCard", json!({})).token(ann);
    extended.target = "/?A2A-Version=1.0".to_owned();
    assert_names(&result(&connection.call(&extended).await), "http://travel.octelium.test/");
    assert_eq!(agent.only().target, "/agents/travel/?A2A-Version=1.0");

    let address = ports::free();
    routes::open_gateway(cluster, "web", address).await;
    let handing_over = json!({
        "config": { "http": { "path": { "removePrefix": "/trips" } } },
        "route": { "rules": [{ "backends": [{ "weight": 1, "service": "travel.default" }] }] },
    });
    routes::put(cluster, &[routes::route("shop", &agent.url(), handing_over)]).await;
    let card = routes::call(address, &get("shop.test:8080", &format!("/trips{CARD}")).token(ann)).await;
    assert_names(&card.json(), "http://shop.test:8080/trips/");
    let mut send = call("shop.test:8080", "SendMessage", message("hello", json!({}))).token(ann);
    send.target = "/trips/".to_owned();
    result(&routes::call(address, &send).await);

    if let Some(shell) = shell(cluster).await {
        shell.run(&["check", "service", HOST]).await.ok();
        assert_eq!(agent.seen().pop().unwrap().target, format!("/agents/travel{CARD}"));
    }

    setup.serve(json!({ "config": { "http": { "a2a": { "cardPath": "/wrong" } } } })).await;
    let missing = cluster.call(&get(HOST, CARD).token(ann)).await;
    assert_eq!(missing.short(), (502, "UPSTREAM_FAILED"));
    assert!(missing.text().contains("a2a.cardPath"), "{}", missing.text());
}
