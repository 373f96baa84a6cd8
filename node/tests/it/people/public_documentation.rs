//! Documentation that anybody may read shows its document, and nothing else of the cluster.

use serde_json::{Value, json};

use super::support::{Office, PORTAL, application, browser::Browser};
use crate::{
    fixtures::teams::invalid,
    support::{
        cluster::Cluster,
        http::get,
        llm::with,
        manifest::{resource, service},
    },
};

fn document(title: &str) -> Value {
    let responses = json!({ "200": { "description": "Found" } });
    let inside = json!([{ "url": "https://inside.invalid/v1" }]);
    let text = json!({
        "openapi": "3.1.0",
        "info": { "title": title, "version": "1" },
        "servers": inside,
        "paths": {
            "/old": { "get": { "operationId": "old", "deprecated": true, "responses": responses } },
            "/places": { "get": { "operationId": "places", "servers": inside, "responses": responses } },
            "/zip/{code}": { "get": { "operationId": "zip", "responses": responses } },
        },
    });
    with(resource("Config", "geo", json!({})), json!({ "data": { "value": text.to_string() } }))
}

fn described(is_public: bool) -> Value {
    json!({ "config": { "http": { "openapi": { "fromConfig": "geo", "isPublic": is_public } } } })
}

#[tokio::test]
async fn a_stranger_reads_one_document_and_learns_nothing_else() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let url = office.upstream.url();
    let routes = json!([{ "path": "/v1/zip", "rateLimit": "9/day", "deprecation": { "since": "2020-01-31" } }]);
    let short = json!({ "upstream": url, "allow": { "users": ["alice"] }, "routes": routes });
    let geo = resource("Service", "geo", with(short, described(true)));
    api.apply(&[document("<b>Geo</b>"), geo.clone(), service("payroll", &url, described(false))]).await;

    let stranger = office.browser();
    let index = stranger.step(&format!("{PORTAL}/apis/geo")).await;
    let operation = stranger.click(&index, "/places").await;
    let download = stranger.click(&index, "Download").await;
    assert!(index.text().contains("&#60;b&#62;Geo") && !index.text().contains("<b>"), "{index:?}");
    assert_eq!(index.text().matches(">deprecated<").count(), 2, "{index:?}");
    assert!(operation.element("curl").starts_with("curl 'https://geo.octelium.test/v1/places'"), "{operation:?}");
    assert_eq!(download.json()["servers"], json!([{ "url": "https://geo.octelium.test/v1" }]));
    for page in [&index, &operation, &download] {
        let text = page.text();
        let secrets = ["inside.invalid", "127.0.0.1", "payroll", "wiki", "alice", "<nav", "Log out"];
        assert!(page.status == 200 && secrets.iter().all(|secret| !text.contains(secret)), "{page:?}");
    }
    assert_eq!(office.cluster.call(&get("geo", "/v1/places")).await.status, 401);

    // Somebody who may not call it reads the same.
    let bob = office.logged_in("bob").await;
    assert_eq!(bob.click(&index, "Download").await.json(), download.json());

    // The cached download follows the document.
    api.apply(&[document("Second")]).await;
    assert_eq!(stranger.click(&index, "Download").await.json()["info"]["title"], "Second");

    api.apply(&[with(geo, json!({ "spec": described(false) }))]).await;
    for path in ["", "/openapi.json", "/operation?id=places"] {
        let mut answers = Vec::new();
        for name in ["geo", "payroll", "missing"] {
            let page = stranger.step(&format!("{PORTAL}/apis/{name}{path}")).await;
            answers.push((page.status, page.header("location").unwrap_or_default().replace(name, ""), page.text()));
        }
        assert!(answers[0].0 == 303 && answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");
    }
}

#[tokio::test]
async fn it_needs_a_public_service_and_the_domain_but_no_way_to_log_in() {
    let cluster = Cluster::start().await;
    let upstream = application().await;
    let geo = service("geo", &upstream.url(), described(true));
    cluster.api.apply(&[document("Geo"), geo.clone(), service("payroll", &upstream.url(), described(false))]).await;

    let stranger = Browser::new(&[cluster.https], &cluster.node.ca_file);
    let open = async |name: &str| stranger.step(&format!("{PORTAL}/apis/{name}")).await;
    let index = open("geo").await;
    assert!(index.status == 200 && !index.text().contains("Log in"), "{index:?}");
    assert_eq!(open("payroll").await.short(), open("missing").await.short());

    let private = with(geo.clone(), json!({ "spec": { "isPublic": false } }));
    invalid(&cluster.api, &private, "spec.config.http.openapi.isPublic").await;
    let at_domain = service("default", &upstream.url(), json!({}));
    assert!(invalid(&cluster.api, &at_domain, "spec").await.contains("public documentation"));

    cluster.api.apply(&[with(geo, json!({ "spec": { "isDisabled": true } }))]).await;
    assert_eq!(open("geo").await.short(), open("missing").await.short());
}
