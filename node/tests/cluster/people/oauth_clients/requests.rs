//! Registrations, metadata documents and authorization requests, good and bad.

use std::fs;

use serde_json::json;

use super::{
    DOCS,
    ide::{AUTHORIZE, Ide, error, press},
    office, open_to_clients,
};
use crate::{
    fixtures::people::support::{
        PORTAL, application, browser::Browser, manifests, parameter, person, provider::Provider,
    },
    support::{
        cluster::DOMAIN,
        http::post,
        process::Process,
        upstream::{Authority, Reply, Upstream, answer},
    },
};

/// `OCTELIUM_TEST_REGISTRATIONS` sets how many.
#[tokio::test]
async fn registrations_are_checked_and_stored_nowhere() {
    let (office, ide) = office().await;
    for uri in ["http://ide.example/", "javascript:alert(1)", "googlechromes://a.example", "https://a.example/#b", "/a"]
    {
        assert_eq!(error(&ide.register(&json!({ "redirect_uris": [uri] })).await), "400 invalid_redirect_uri", "{uri}");
    }
    let many = json!({ "redirect_uris": vec!["https://a.example/"; 11] });
    assert_eq!(error(&ide.register(&many).await), "400 invalid_redirect_uri");
    for metadata in [json!({}), json!([]), json!({ "redirect_uris": [ide.redirect], "logo_uri": "a".repeat(20_000) })] {
        assert_eq!(error(&ide.register(&metadata).await), "400 invalid_client_metadata");
    }
    let uris = ["cursor://anysphere.cursor-mcp/oauth/callback", "com.example.app:/back", "http://[::1]/", "data:,a"];
    let wanted = json!({ "redirect_uris": uris, "token_endpoint_auth_method": "client_secret_post" });
    let given = ide.register(&wanted).await.json();
    assert_eq!([&given["redirect_uris"], &given["token_endpoint_auth_method"]], [&json!(uris[..3]), &json!("none")]);

    let count: u64 = std::env::var("OCTELIUM_TEST_REGISTRATIONS").map_or(1000, |count| count.parse().unwrap());
    let index = || office.cluster.node.control.watch().borrow().index();
    let (before, mut connection) = (index(), office.cluster.connect().await);
    for number in 0..count {
        let metadata = json!({ "client_name": format!("IDE {number}"), "redirect_uris": [ide.redirect] });
        assert_eq!(connection.call(&post(DOMAIN, "/oauth2/register", metadata.to_string())).await.status, 201);
    }
    // The node's own upkeep may write meanwhile.
    assert!(index() - before < 10, "{before} → {}", index());
}

#[tokio::test]
async fn a_bad_request_gets_no_code_and_leads_to_no_other_site() {
    let (office, ide) = office().await;
    let browser = office.logged_in("alice").await;
    let (long, twice) = ("a".repeat(5000), [("resource", DOCS), ("resource", "https://wiki.octelium.test")]);
    for changes in [
        &[("client_id", "unknown")][..],
        &[("redirect_uri", "")],
        &[("redirect_uri", "http://localhost:49152/callback/other")],
        &[("redirect_uri", "http://127.0.0.1:49152/callback")],
        &[("redirect_uri", "https://localhost/callback")],
        &[("redirect_uri", "http://localhost@evil.test/callback")],
        &[("state", long.as_str())],
        &twice,
    ] {
        let page = browser.step(&ide.url(changes)).await;
        assert_eq!((page.status, page.reason().as_str(), page.next()), (400, "CLIENT_INVALID", None), "{changes:?}");
    }
    let site = ide.named("Site", "https://site.example/back?own=1").await;
    for (change, expected) in [
        (("response_type", "token"), "unsupported_response_type"),
        (("code_challenge", ""), "invalid_request"),
        (("code_challenge_method", "plain"), "invalid_request"),
        (("resource", "https://wiki.octelium.test"), "invalid_target"),
        (("resource", "https://docs.octelium.test:444"), "invalid_target"),
        (("resource", "https://octelium-api.octelium.test"), "invalid_target"),
    ] {
        let back = browser.step(&ide.url(&[change, ("state", "a&b")])).await.next().unwrap();
        assert_eq!(["error", "state", "iss"].map(|name| parameter(back.as_str(), name)), [expected, "a&b", PORTAL]);
        let page = browser.step(&site.url(&[change])).await;
        assert_eq!((page.reason().as_str(), page.next()), ("CLIENT_INVALID", None), "{change:?}");
    }
    let other_port = site.url(&[("redirect_uri", "https://site.example:444/back?own=1")]);
    assert_eq!(browser.step(&other_port).await.reason(), "CLIENT_INVALID");

    let page = browser.open(&site.url(&[("state", "s")])).await;
    assert_eq!(page.element("redirect"), "site.example");
    let denied = press(&browser, &page, "deny").await;
    assert_eq!(denied, "https://site.example/back?own=1&error=access_denied&state=s&iss=https%3A%2F%2Foctelium.test");

    // A form counts only from the portal, for the request and the person that it has shown.
    let (action, fields) = page.form(AUTHORIZE);
    let body = fields.iter().fold("answer=approve".to_owned(), |body, (name, value)| format!("{body}&{name}={value}"));
    assert_eq!(browser.post(DOCS, action.as_str(), &body).await.reason(), "FORGED");
    assert_eq!(browser.post(PORTAL, &ide.url(&[]), &body).await.next().unwrap().path(), AUTHORIZE);
    browser.submit(&browser.open(&format!("{PORTAL}/logout")).await, "/logout", &[]).await;
    office.provider.script().person = person("bob");
    assert_eq!(browser.log_in(action.as_str()).await.element("person"), "bob@example.com");
    assert_eq!(browser.post(PORTAL, action.as_str(), &body).await.next().unwrap().path(), AUTHORIZE);

    // O4.
    let own = Upstream::ok().await;
    for host in ["127.0.0.1", "localhost", "[::ffff:7f00:1]"] {
        let id = format!("https://{host}:{}/client.json", own.address.port());
        let page = browser.step(&ide.url(&[("client_id", &id)])).await;
        assert_eq!(page.reason(), "CLIENT_INVALID");
        let cause = office.cause_of(&page).await;
        assert!(cause.contains("isn't allowed"), "{cause}");
    }
    assert_eq!(own.connections(), 0);
}

/// O4. The node's `resolve` stands in for a public address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_may_be_the_url_of_its_document() {
    let (provider, upstream, authority) = (Provider::start().await, application().await, Authority::new());
    let site = Upstream::tls(&authority, &["ide.example"], |seen| {
        let mut document = json!({
            "client_id": format!("https://ide.example{}", seen.target),
            "client_name": "Published IDE",
            "redirect_uris": ["http://localhost/callback"],
        });
        match seen.target.as_str() {
            "/moved" => return answer("302 Found", &[("Location", "/target")], document.to_string()),
            "/hangs" => return Reply::Hang,
            "/large" => document["logo_uri"] = json!("a".repeat(5 * 1024)),
            "/of-another" => document["client_id"] = json!("https://ide.example/good"),
            "/with-key" => document["token_endpoint_auth_method"] = json!("private_key_jwt"),
            "/prefers-key" => {
                document["token_endpoint_auth_method"] = json!("private_key_jwt");
                document["token_endpoint_auth_methods_supported"] = json!(["none", "private_key_jwt"]);
            }
            "/elsewhere" => document["redirect_uris"] = json!(["https://ide.example/callback"]),
            _ => {}
        }
        answer("200 OK", &[("Content-Type", "application/json")], document.to_string())
    })
    .await;
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("site.pem");
    fs::write(&ca, &authority.pem).unwrap();
    let (resolve, trust) = (format!("ide.example={}", site.address), [("SSL_CERT_FILE", ca.to_str().unwrap())]);
    let node = Process::start(directory.path(), &["--resolve", &resolve], &trust).await.unwrap();
    let all = [manifests(&provider, &upstream), vec![open_to_clients("docs", &upstream, json!({}))]].concat();
    node.api().await.apply(&all).await;
    let at =
        |path: &str| Ide { id: format!("https://ide.example{path}"), ..Ide::new(node.https, &node.ca_file(), DOCS) };

    let (browser, ide) = (Browser::new(&[node.https], &node.ca_file()), at("/good"));
    assert_eq!(browser.step(&ide.url(&[])).await.next().unwrap().path(), "/login");
    assert_eq!(site.connections(), 0, "strangers cause no fetch");
    let page = browser.open(&ide.url(&[])).await;
    assert_eq!([page.element("client"), page.element("publisher")], ["Published IDE", "ide.example"], "{page:?}");
    assert_eq!(ide.get("docs", "/", &ide.approved(&browser).await.access).await.text(), "hello");
    let like_chatgpt = at("/prefers-key").approved(&browser).await;
    assert_eq!(ide.get("docs", "/", &like_chatgpt.access).await.text(), "hello");

    for path in ["/moved", "/hangs", "/large", "/of-another", "/with-key", "/elsewhere", "/", "/a/../good", "/good#a"] {
        assert_eq!(browser.step(&at(path).url(&[])).await.reason(), "CLIENT_INVALID", "{path}");
    }
    assert!(site.seen().iter().all(|seen| !["/target", "/"].contains(&seen.target.as_str())));
    let url = at("/elsewhere").url(&[]);
    let flood = futures_util::future::join_all((0..60).map(|_| browser.step(&url))).await;
    assert!(flood.iter().any(|page| page.reason() == "TOO_MANY_ATTEMPTS"));
}

#[tokio::test]
async fn an_app_may_have_any_scheme_that_is_not_dangerous() {
    let (office, ide) = office().await;
    let browser = office.logged_in("alice").await;
    for uri in ["windsurf://codeium.windsurf/callback", "zed:/oauth", "raycast://oauth?package_name=a"] {
        let app = ide.named("App", uri).await;
        assert_eq!(browser.open(&app.url(&[])).await.element("app"), uri);
        assert_eq!(app.get("docs", "/", &app.approved(&browser).await.access).await.status, 200);
    }
    let schemes = ["JavaScript", "file", "ftp", "wss", "intent", "x-safari-https", "opera-http", "ms-word", "web+mail"];
    for uri in
        schemes.map(|scheme| format!("{scheme}://a.example/")).into_iter().chain(["new:https://a.example".to_owned()])
    {
        assert_eq!(error(&ide.register(&json!({ "redirect_uris": [uri] })).await), "400 invalid_redirect_uri", "{uri}");
    }
}
