//! The portal's documentation of an API: each person sees what they could call, and the examples work.

use std::{fs, path::Path};

use octelium_api::core::credential_token;
use octelium_node::config::Settings;
use serde_json::{Value, json};

use crate::{
    fixtures::people::support::{
        Office,
        browser::{Browser, Page},
        person,
    },
    support::{
        manifest::{inline, resource, rule, service},
        skip, soon,
    },
};

/// Examples must have the port.
const PORTAL: &str = "https://octelium.test:8443";
const MARKUP: &str = "<script>alert(1)</script> \u{202e}txt";
const COMMANDS: &str = "'; touch ran; ' $(touch ran) `touch ran` \\'; touch ran #";

fn shop() -> Value {
    let id = json!({ "name": "id", "in": "path", "required": true, "schema": { "type": "integer", "minimum": 7 } });
    let text = |name: &str, place: &str| json!({ "name": name, "in": place, "required": true, "schema": { "type": "string" }, "example": COMMANDS, "description": MARKUP });
    let content =
        |name: &str| json!({ "application/json": { "schema": { "$ref": format!("#/components/schemas/{name}") } } });
    json!({
        "openapi": "3.1.0",
        "info": { "title": format!("Shop {MARKUP}"), "version": MARKUP, "description": MARKUP },
        "servers": [{ "url": "https://inside.example.com/v1" }],
        "paths": {
            "/orders/{id}": { "get": {
                "operationId": "orders/get", "tags": ["Orders"], "summary": "Get an order", "parameters": [id],
                "responses": { "200": { "description": "The order", "content": content("Order") } },
            } },
            "/orders/{id}/refunds": { "post": {
                "operationId": "refund", "tags": [format!("Refunds \"{MARKUP}")], "summary": MARKUP, "description": MARKUP,
                "parameters": [id, text("note", "query"), text("X-Note", "header")],
                "requestBody": { "required": true, "content": content("Refund") },
                "responses": { "204": { "description": MARKUP } },
            } },
        },
        "components": { "schemas": {
            "Order": { "type": "object", "properties": { "priceCents": { "type": "integer" } } },
            "Refund": { "type": "object", "required": ["cents", "reason"], "properties": {
                "cents": { "type": "integer", "minimum": 100 },
                "reason": { "type": "string", "description": MARKUP, "examples": [COMMANDS] },
                MARKUP: { "type": "string" },
            } },
        } },
    })
}

/// An office whose Service `shop` has this document and these rules.
async fn office(document: &Value, rules: &[Value]) -> Office {
    let office = Office::with(Settings { public_url: Some(PORTAL.to_owned()), ..Settings::default() }).await;
    let mut config = resource("Config", "shop", json!({}));
    config["data"] = json!({ "value": document.to_string() });
    let mut shop = service(
        "shop",
        &office.upstream.url(),
        json!({ "config": { "http": { "openapi": { "fromConfig": "shop" } } } }),
    );
    shop["spec"]["authorization"] = inline(rules);
    office.cluster.api.apply(&[config, shop]).await;
    office
}

/// Logs in on the way to a page.
async fn arrive(office: &Office, name: &str, path: &str) -> (Browser, Page) {
    office.provider.script().person = person(name);
    let browser = office.browser();
    let page = browser.log_in(&format!("{PORTAL}{path}")).await;
    (browser, page)
}

fn rows(page: &Page) -> usize {
    page.text().matches("/operation?id=").count()
}

#[tokio::test]
async fn a_rule_hides_an_operation_from_one_person() {
    let not_bob = rule("DENY", r#"ctx.request.openapi.operation == "refund" && ctx.user.metadata.name == "bob""#);
    let office = office(&shop(), &[rule("ALLOW", r#"ctx.request.openapi.route.startsWith("/orders")"#), not_bob]).await;
    let (alice, services) = arrive(&office, "alice", "/").await;
    assert_eq!(rows(&alice.click(&services, "Documentation").await), 2);
    let document = alice.open(&format!("{PORTAL}/apis/shop/openapi.json")).await.json();
    assert!(document["paths"]["/orders/{id}/refunds"]["post"].is_object(), "{document}");

    let (bob, index) = arrive(&office, "bob", "/apis/shop").await;
    let order = bob.click(&index, "Get an order").await;
    assert!(rows(&index) == 1 && order.text().contains("priceCents"), "{index:?}{order:?}");
    assert_eq!(rows(&bob.open(&format!("{PORTAL}/apis/shop?q=refund")).await), 0);
    let download = bob.click(&index, "Download").await;
    assert_eq!(download.json()["servers"], json!([{ "url": "https://shop.octelium.test:8443/v1" }]));
    assert_eq!(download.header("content-disposition"), Some("attachment; filename=\"shop.openapi.json\""));
    for page in [&index, &order, &download] {
        let text = page.text().to_lowercase();
        assert!(!text.contains("refund") && !text.contains("inside.example.com"), "{page:?}");
    }

    let mut refusals = Vec::new();
    for path in
        ["shop/operation?id=refund", "shop/operation?id=none", "shop/operation", "wiki", "none", "none/openapi.json"]
    {
        let page = bob.open(&format!("{PORTAL}/apis/{path}")).await;
        assert_eq!(page.status, 404, "{page:?}");
        refusals.push(page.text().replace(page.decision(), ""));
    }
    refusals.dedup();
    assert_eq!(refusals.len(), 1, "what is hidden looks like what isn't there");
}

#[tokio::test]
async fn who_can_call_nothing_learns_nothing() {
    let rules = [
        rule("ALLOW", r#"ctx.user.metadata.name == "alice""#),
        rule("ALLOW", r#"ctx.user.metadata.name == "bob" && ctx.request.openapi.mcpService != """#),
    ];
    let office = office(&shop(), &rules).await;
    let (bob, index) = arrive(&office, "bob", "/apis/shop").await;
    assert!(index.text().contains("You may call none") && !index.text().contains("Shop"), "{index:?}");
    assert_eq!(bob.open(&format!("{PORTAL}/apis/shop/openapi.json")).await.status, 404);
    assert_eq!(arrive(&office, "carol", "/apis/shop").await.1.status, 404);
    assert_eq!(office.browser().step(&format!("{PORTAL}/apis/shop/openapi.json")).await.status, 303);

    let (alice, index) = arrive(&office, "alice", "/apis/shop").await;
    assert_eq!(rows(&index), 2);
    let private = json!({ "isPublic": false, "config": { "http": { "openapi": { "fromConfig": "shop" } } } });
    office.cluster.api.apply(&[service("shop", &office.upstream.url(), private)]).await;
    assert_eq!(alice.open(index.url.as_str()).await.status, 404);
}

#[tokio::test]
async fn markup_and_invisible_characters_stay_text() {
    let office = office(&shop(), &[rule("ALLOW", "true")]).await;
    let (alice, index) = arrive(&office, "alice", "/apis/shop").await;
    let searched = alice.open(&format!("{PORTAL}/apis/shop?q=%22%3E%3Cscript%3E&tag=%3Cscript%3E")).await;
    assert!(searched.status == 200 && !searched.text().contains("<script>"), "{searched:?}");
    for page in [index, alice.open(&format!("{PORTAL}/apis/shop/operation?id=refund")).await] {
        let text = page.text();
        // The value of a tag's option is never shown.
        let mut shown = text.split('<').filter_map(|piece| Some(piece.split_once('>')?.1));
        assert!(!text.contains("<script>") && shown.all(|text| !text.contains('\u{202e}')), "{page:?}");
        assert!(text.contains("&#60;script&#62;alert(1)&#60;/script&#62; \\u{202e}txt"), "{page:?}");
    }
}

#[tokio::test]
async fn a_shell_runs_the_example_as_shown() {
    if !Path::new("/usr/bin/curl").exists() {
        return skip("there is no curl; .ci/tools/book installs it");
    }
    let office = office(&shop(), &[rule("ALLOW", r#"ctx.user.metadata.name == "alice""#)]).await;
    let (_, page) = arrive(&office, "alice", "/apis/shop/operation?id=refund").await;
    let line = page.element("curl");
    assert!(line.starts_with("curl -X POST 'https://shop.octelium.test:8443/v1/orders/7/refunds?note="), "{page:?}");

    let api = &office.cluster.api;
    let end = prost_types::Timestamp { seconds: office.cluster.node.control.logins().now_unix() + 3600, nanos: 0 };
    let spec = json!({ "type": "API_KEY", "user": "alice", "expiresAt": end.to_string() });
    api.apply(&[resource("Credential", "of-alice", spec)]).await;
    let credential_token::Type::AccessToken(key) = api.generate("of-alice").await else { panic!("no access token") };
    // What DNS and a public CA would do.
    let home = tempfile::tempdir().unwrap();
    let settings = format!(
        "connect-to = \"::{}\"\ncacert = \"{}\"\n",
        office.cluster.https,
        office.cluster.node.ca_file.display()
    );
    fs::write(home.path().join(".curlrc"), settings).unwrap();
    let mut shell = tokio::process::Command::new("/bin/sh");
    shell
        .args(["-c", &line])
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .env("HOME", home.path())
        .current_dir(home.path());
    let output = soon("curl", shell.env("KEY", key.access_token).output()).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), "hello", "{line}\n{}", String::from_utf8_lossy(&output.stderr));
    let seen = office.upstream.only();
    let body: Value = serde_json::from_slice(&seen.body).unwrap();
    assert_eq!((seen.header("x-note"), &body["reason"]), (Some(COMMANDS), &json!(COMMANDS)));
    assert!(!home.path().join("ran").exists());
}

#[tokio::test]
async fn many_operations_come_in_small_pages() {
    let path = |number: usize| {
        let tags = [format!("Tag {}", number % 2), "All".to_owned()];
        let get = json!({ "tags": tags, "summary": format!("Read thing {number}."), "responses": {} });
        (format!("/things/{number}"), json!({ "get": get }))
    };
    let paths: Value = (0..1234).map(path).collect();
    let document = json!({ "openapi": "3.0.3", "info": { "title": "Things", "version": "1" }, "paths": paths });
    let office = office(&document, &[rule("ALLOW", "true")]).await;
    let (alice, first) = arrive(&office, "alice", "/apis/shop").await;
    assert!(rows(&first) == 50 && first.body.len() < 20_000, "{first:?}");
    assert_eq!(alice.click(&first, "Next").await.element("range"), "51 to 100 of 1,234 operations");
    for (query, range) in [
        ("page=99999", "1,201 to 1,234 of 1,234 operations"),
        ("page=-1&tag=All", "1 to 50 of 1,234 operations"),
        ("page=0&tag=Tag+1", "1 to 50 of 617 operations"),
    ] {
        assert_eq!(alice.open(&format!("{PORTAL}/apis/shop?{query}")).await.element("range"), range);
    }
    let of_tag = alice.open(&format!("{PORTAL}/apis/shop?tag=Tag+1")).await;
    assert_eq!(alice.click(&of_tag, "Next").await.element("range"), "51 to 100 of 617 operations");
    let found = alice.open(&format!("{PORTAL}/apis/shop?q=READ+1233.")).await;
    assert_eq!(rows(&found), 1);
    let line = alice.click(&found, "Read thing").await.element("curl");
    assert!(line.starts_with("curl 'https://shop.octelium.test:8443/things/1233'"), "{line}");
}
