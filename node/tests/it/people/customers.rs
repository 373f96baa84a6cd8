//! A customer of an API sees their own plan, prices, limits and usage in the portal.

use octelium_api::Kind;
use serde_json::{Value, json};

use super::support::{Office, PORTAL, browser::Browser, employee};
use crate::support::{api::by_name, calendar::avoid_midnight, http::get, llm::with, manifest::resource};

/// Alice is in the Group `free`, and Bob in `pro`.
async fn start() -> (Office, Browser, Browser) {
    avoid_midnight().await;
    let office = Office::start().await;
    let customer = |name, group: &str| with(employee(name), json!({ "spec": { "groups": [group] } }));
    let documents = [
        resource("ClusterConfig", "default", json!({ "authentication": { "personalKeyDuration": { "days": 30 } } })),
        resource("Group", "free", json!({})),
        resource("Group", "pro", json!({})),
        customer("alice", "free"),
        customer("bob", "pro"),
    ];
    office.cluster.api.apply(&documents).await;
    let alice = office.logged_in("alice").await;
    let bob = office.logged_in("bob").await;
    (office, alice, bob)
}

fn api(office: &Office, name: &str, more: Value) -> Value {
    let spec = json!({ "upstream": office.upstream.url(), "allow": { "groups": ["free", "pro"] } });
    resource("Service", name, with(spec, more))
}

fn monthly(name: &str, more: Value) -> Value {
    resource("Budget", name, with(json!({ "every": "MONTH" }), more))
}

async fn make_key(browser: &Browser, label: &str) -> String {
    let form = browser.open(&format!("{PORTAL}/keys")).await;
    browser.submit(&form, "/keys", &[("label", label), ("service", "geo.default")]).await.element("token")
}

async fn call(office: &Office, key: &str, times: usize) -> Vec<u16> {
    let mut statuses = Vec::new();
    for _ in 0..times {
        statuses.push(office.cluster.call(&get("geo", "/places").token(key)).await.status);
    }
    statuses
}

/// Opens the page of usage, which must have all of `shown` and nothing of `hidden`.
async fn expect(browser: &Browser, shown: &[&str], hidden: &[&str]) {
    let page = browser.open(&format!("{PORTAL}/usage")).await;
    let html = page.text();
    let (_, main) = html.split_once("<main").unwrap();
    assert_eq!(shown.iter().find(|text| !main.contains(**text)), None, "{page:?}");
    assert_eq!(hidden.iter().find(|text| main.contains(**text)), None, "{page:?}");
}

#[tokio::test]
async fn each_customer_sees_only_their_own_plan_and_usage() {
    let (office, alice, bob) = start().await;
    let bulk = json!({ "path": "/bulk", "allow": { "groups": ["pro"] }, "price": "0.77" });
    let rates = json!([{ "group": "pro", "rate": "9000/hour" }, { "group": "staff", "rate": "100/minute" }]);
    let terms = json!({ "price": "0.002", "rateLimit": "50/minute", "groupRateLimits": rates, "routes": [bulk] });
    let documents = [
        api(&office, "geo", terms),
        api(&office, "maps", json!({ "allow": { "groups": ["pro"] } })),
        monthly(
            "starter",
            json!({ "for": { "group": "free" }, "unit": "REQUESTS", "perUser": "3", "services": ["geo", "maps"] }),
        ),
        monthly("business", json!({ "for": { "group": "pro" }, "perUser": "0.005" })),
        monthly("trial", json!({ "unit": "REQUESTS", "total": "1", "isShadow": true })),
    ];
    office.cluster.api.apply(&documents).await;
    expect(&alice, &["Your plan", "3 left of 3 requests", "No request of yours"], &["Used up"]).await;

    let laptop = make_key(&alice, "Laptop").await;
    let server = make_key(&alice, "Server").await;
    assert_eq!(call(&office, &laptop, 2).await, [200, 200]);
    assert_eq!(call(&office, &server, 2).await, [200, 429]);
    let backend = make_key(&bob, "Backend").await;
    assert_eq!(call(&office, &backend, 1).await, [200]);

    let of_alice = [
        "starter",
        "Nothing left of 3 requests",
        "Used up: requests get 429 until it renews at ",
        "-01 00:00 UTC",
        "$0.002 for each request · rate limit 100/minute",
        "<dt>Requests</dt><dd>3</dd>",
        "Laptop</a><small>geo</small></th><td>$0.0040</td><td>2</td>",
        "Server</a><small>geo</small></th><td>$0.0020</td><td>1</td>",
        "</th><td>$0.0060</td><td>3</td>",
    ];
    let foreign = ["business", "trial", "Backend", "maps", "/bulk", "0.77", "9000", "tokens", "model", "not counted"];
    expect(&alice, &of_alice, &foreign).await;
    let of_bob = [
        "business",
        "$0.0030 left of $0.0050",
        "rate limit 9000/hour",
        "Under /bulk: $0.77 for each request",
        "<dt>Requests</dt><dd>1</dd>",
    ];
    expect(&bob, &of_bob, &["starter", "trial", "Laptop", "Server", "Used up"]).await;

    // What is left doesn't pay for another request.
    assert_eq!(call(&office, &backend, 2).await, [200, 429]);
    expect(&bob, &["$0.0010 left of $0.0050", "Used up: requests get 429"], &[]).await;
}

#[tokio::test]
async fn the_page_says_which_requests_are_not_counted() {
    let (office, alice, bob) = start().await;
    let defaults = json!({ "defaults": { "rateLimit": "70/minute" } });
    let documents = [
        resource("Namespace", "atlas", defaults),
        api(&office, "tiles.atlas", json!({ "allow": { "groups": ["pro"] } })),
        api(&office, "geo", json!({})),
    ];
    office.cluster.api.apply(&documents).await;
    let key = make_key(&alice, "Laptop").await;
    assert_eq!(call(&office, &key, 2).await, [200, 200]);
    expect(&alice, &["geo", "Requests to it are not counted"], &["<dt>Requests", "wiki", "tokens", "70/minute"]).await;
    expect(&bob, &["tiles.atlas", "rate limit 70/minute"], &[]).await;

    // A key's own Budget and rate limit.
    let state = office.cluster.node.control.watch().borrow().clone();
    let personal = state.names(Kind::Credential).find(|name| name.starts_with("personal-")).unwrap().to_owned();
    let mut credential = office.cluster.api.core().get_credential(by_name(&personal)).await.unwrap().into_inner();
    credential.spec.as_mut().unwrap().rate_limit = "30/minute".to_owned();
    office.cluster.api.core().update_credential(credential).await.unwrap();
    let of_key = monthly("laptop", json!({ "for": { "key": personal }, "unit": "REQUESTS", "total": "10" }));
    office.cluster.api.apply(&[of_key]).await;
    assert_eq!(call(&office, &key, 1).await, [200]);
    let shown = ["your key Laptop", "9 left of 10 requests", "only where a budget covers", "rate limit of 30/minute"];
    expect(&alice, &shown, &["Cost"]).await;
    expect(&bob, &[], &["aptop", "30/minute"]).await;

    office.cluster.api.apply(&[api(&office, "geo", json!({ "metering": {} }))]).await;
    assert_eq!(call(&office, &key, 1).await, [200]);
    expect(&alice, &["<dt>Requests</dt><dd>2</dd>"], &["counted"]).await;
}
