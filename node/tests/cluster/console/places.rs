//! The Overview's money, the page of keys, the search, the help, and the words of Access and Cluster. A call of `gpt-ok` costs $0.0006.

use serde_json::{Value, json};

use super::spending::{assert_shows, browser_of, monthly, rows};
use crate::{
    fixtures::{
        console::support::visit,
        people::support::browser::{Browser, Page},
        teams::{key, team},
    },
    support::{
        llm::{Gateway, ask::chat, person},
        manifest::{inline, resource, rule, secret, workload},
        until,
    },
};

/// The browser of somebody who may call only these methods.
async fn allowed(gateway: &Gateway, name: &str, methods: &str) -> Browser {
    let calls = format!("ctx.request.grpc.method in ['GetConsoleLink', {methods}]");
    let token = gateway.api.caller_of(name, json!({ "authorization": inline(&[rule("ALLOW", &calls)]) })).await;
    browser_of(gateway, &gateway.api.with(&token)).await
}

/// The page without its frame.
fn content(page: &Page) -> String {
    assert_eq!(page.status, 200, "{page:?}");
    page.text().split_once("id=\"content\"").unwrap().1.to_owned()
}

#[tokio::test]
async fn money_shows_on_the_overview_and_beside_keys_only_for_those_who_may_read_it() {
    let gateway = Gateway::serving(json!({})).await;
    let root = browser_of(&gateway, &gateway.api).await;
    assert_shows(&visit(&root, "").await, &[], &["id=\"money\""]);

    let lead = gateway.api.with(&person(&gateway.api, "lead", &["payments-leads"]).await);
    gateway.apply(&[team("payments", json!({ "sharedServices": [{ "name": "ai" }] }))]).await;
    let of_team = key(&lead, "shop.payments", json!({})).await.unwrap();
    let of_nobody = key(&gateway.api, "nightly", json!({})).await.unwrap();
    key(&gateway.api, "idle", json!({})).await.unwrap();
    let limits = [
        monthly("payments", json!({ "team": "payments" }), "0.01"),
        monthly("nightly", json!({ "key": "nightly" }), "0.02"),
    ];
    gateway.apply(&limits).await;
    for token in [&of_team, &of_nobody, &of_nobody] {
        assert_eq!(gateway.ask(&chat("gpt-ok").max(50).by(token)).await.status, 200);
    }

    let row = |page: &Page, name: &str| {
        let text = page.text();
        text.split_once(&format!("<tr id=\"n-{name}\">")).unwrap().1.split("</tr>").next().unwrap().to_owned()
    };
    let is_charged = |page: &Page| row(page, "nightly").contains(">$0.0012</td>");
    let keys = until("the usage", async || Some(visit(&root, "/keys").await).filter(is_charged)).await;
    assert!(row(&keys, "shop.payments").contains(">$0.0006</td>") && row(&keys, "idle").contains(">$0.0000</td>"));
    let bookmark = visit(&root, "/people?tab=keys&q=nightly").await;
    assert_eq!(bookmark.url.path(), "/console/keys");
    assert_shows(&bookmark, &["n-nightly"], &["n-idle"]);

    let shown = ["$0.0018 <small>for 3 requests", "$0.0012<small>of $0.0200", "$0.0006<small>of $0.0100"];
    let overview = visit(&root, "").await;
    assert_shows(&overview, &shown, &[]);
    assert_eq!(rows(&root.click(&overview, "gpt-ok").await).len(), 3);

    let lead = browser_of(&gateway, &lead).await;
    assert_shows(&visit(&lead, "").await, &["$0.0006 <small>for 1 request<", "of $0.0100"], &["nightly", "$0.0018"]);
    assert_shows(&visit(&lead, "/keys").await, &[">$0.0006</td>"], &["nightly", "$0.0012"]);

    let watcher = allowed(&gateway, "watcher", "'GetTraffic', 'ListCredential'").await;
    assert_shows(&visit(&watcher, "").await, &["Requests"], &["id=\"money\"", "$"]);
    assert_shows(&visit(&watcher, "/keys").await, &["n-nightly"], &["Spent", "$"]);
}

#[tokio::test]
async fn a_search_finds_every_kind_and_nothing_that_the_visitor_may_not_list() {
    let gateway = Gateway::serving(json!({})).await;
    let lead = gateway.api.with(&person(&gateway.api, "lead", &["payments-leads"]).await);
    gateway.apply(&[team("payments", json!({}))]).await;
    key(&lead, "my-orca.payments", json!({})).await.unwrap();
    let mut titled = resource("Credential", "k-45dajz9o4m", json!({ "type": "AUTH_TOKEN", "user": "lead" }));
    titled["metadata"]["displayName"] = "Old laptop".into();
    gateway.apply(&[titled]).await;
    let lead = browser_of(&gateway, &lead).await;
    let lister = allowed(&gateway, "lister", "'ListGroup'").await;
    let searches = ["/search?text=orca", "/search?text=olga@orca.test", "/search?text=%00%2F..%20%C3%A4*"];
    let seen_by_lead = async || {
        let mut all = Vec::new();
        for rest in searches {
            all.push(content(&visit(&lead, rest).await));
        }
        all
    };
    let before = seen_by_lead().await;
    assert!(before[0].contains("/console/key?name=my-orca.payments") && before[2].contains("Nothing that you can see"));

    let mut documents = vec![
        resource("User", "olga", json!({ "type": "HUMAN", "email": "olga@orca.test" })),
        resource("Group", "orca-leads", json!({})),
        resource("Policy", "orca", json!({ "rules": [rule("ALLOW", "true")] })),
        team("orca", json!({})),
        gateway.service("big-orca", json!({})),
        secret("orca", "hidden-value"),
        monthly("orca", json!({ "team": "orca" }), "1"),
    ];
    documents.extend((0..9).map(|number| workload(&format!("orca-{number}"))));
    gateway.apply(&documents).await;
    let root = browser_of(&gateway, &gateway.api).await;
    let found = visit(&root, "/search?text=ORCA").await;
    let links = [
        "/console/person?name=olga",
        "/console/key?name=my-orca.payments",
        "/console/services?name=big-orca.default",
        "/console/team?name=orca",
        "/console/group?name=orca-leads",
        "/console/budgets?q=orca",
        "kind=Policy",
        "kind=Secret",
    ];
    assert_shows(&found, &links, &["orca-8", "hidden-value"]);
    assert_shows(&root.click(&found, "All 11").await, &["orca-8"], &[]);
    assert_shows(&visit(&root, "/search?text=My+Orca").await, &["/console/key?name=my-orca.payments"], &[]);
    assert_shows(&visit(&root, "/search?text=laptop").await, &["/console/key?name=k-45dajz9o4m"], &[]);
    assert_shows(&visit(&lister, "/search?text=orca").await, &["orca-leads"], &["olga", "big-orca", "All 11"]);
    assert_eq!(seen_by_lead().await, before);

    let record = gateway.record(&gateway.ask(&chat("gpt-ok")).await).await;
    let by_id = format!("/search?text={}", record["metadata"]["id"].as_str().unwrap());
    assert_shows(&root.click(&visit(&root, &by_id).await, "Open the request").await, &["Call to a model"], &[]);
    assert_shows(&visit(&lister, &by_id).await, &["Nothing that you can see"], &["Open the request"]);

    // Among many, a name is found by its beginning and a person by their address. That there are many tells a lead nothing.
    let crowd: Vec<Value> = (0..2000).map(|number| workload(&format!("crowd-{number}"))).collect();
    for part in crowd.chunks(500) {
        gateway.apply(part).await;
    }
    assert_shows(&visit(&root, searches[0]).await, &["name=orca-0", "only the beginnings"], &["name=olga"]);
    assert_shows(&visit(&root, searches[1]).await, &["name=olga"], &[]);
    assert_eq!(seen_by_lead().await, before);

    let help = lister.click(&visit(&lister, "/search").await, "Help").await;
    assert_shows(&help, &["Invite or lock a person", "octeliumctl diagnose"], &["/console/spending"]);
}

#[tokio::test]
async fn access_and_cluster_speak_in_words() {
    let gateway = Gateway::serving(json!({})).await;
    person(&gateway.api, "lead", &["red-leads", "blue-leads"]).await;
    let share = |model: &str| json!({ "sharedServices": [{ "name": "closed", "models": [model] }] });
    let mut closed = gateway.service("closed", json!({}));
    closed["spec"]["authorization"] = json!({});
    let written = json!({ "authorization": inline(&[rule("ALLOW", "ctx.request.http.path == '/x'")]) });
    gateway.api.caller_of("written", written).await;
    gateway.api.caller_of("reader", json!({ "authorization": { "policies": ["octelium-api-read-only"] } })).await;
    let wiki = resource("Service", "wiki", json!({ "upstream": "http://127.0.0.1:9", "allow": { "users": ["lead"] } }));
    gateway.apply(&[closed, wiki, team("red", share("gpt-ok")), team("blue", share("claude-ok"))]).await;
    let root = browser_of(&gateway, &gateway.api).await;

    let shown = ["the model is claude-ok", ", or the model is ", "list of callers", "Unused since "];
    assert_shows(&visit(&root, "/access?user=lead").await, &shown, &["<code>", "||", "spec.allow", "never since"]);
    assert_shows(&visit(&root, "/access?user=reader").await, &["only reads"], &["<code>", "ctx."]);
    assert_shows(&visit(&root, "/access?user=written").await, &["<code>ctx.request.http.path"], &[]);

    let limits = rows(&visit(&root, "/cluster").await);
    let uses = limits.iter().find(|row| row.starts_with("Last uses when each caller last used each right")).unwrap();
    assert!(uses.split([' ', ',']).all(|word| word.parse::<u64>().unwrap_or_default() < 1000), "{uses}");
}
