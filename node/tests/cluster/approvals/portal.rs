//! The portal's pages of approvals. `node/tests/browser/approvals.mjs` has the passkeys.

use serde_json::json;
use tonic::Code;

use super::{REFUND, approve, asked, id_in, key, orders, refund};
use crate::fixtures::people::support::{Office, PORTAL, WIKI, approved_client, approved_device, person, web};

#[tokio::test]
async fn a_person_logs_in_sees_all_as_text_and_approves_once() {
    let office = Office::start().await;
    let (cluster, agent) = (&office.cluster, key(&office.cluster.api, "agent", "alice").await);
    cluster.api.apply(&[orders(&office.upstream, json!({}))]).await;
    let body =
        format!("{{\"note\": \"<script>alert(1)</script>\u{202e}\u{200b}\", \"z\": \"{}end\"}}", "x".repeat(60_000));
    let mut call = refund(&agent, &body);
    call.target = "/refunds?to=%3Cb%3E%0Acash".to_owned();
    let refused = cluster.call(&call).await;
    let (url, path) = (refused.header("x-octelium-approval").unwrap(), format!("/approvals/{}", asked(&refused)));
    assert_eq!(url, format!("{PORTAL}{path}"));

    let bob = office.logged_in("bob").await;
    assert!(!bob.open(PORTAL).await.text().contains("/approvals"));
    assert_eq!(bob.open(url).await.status, 404);
    office.provider.script().person = person("alice");
    let alice = office.browser();
    let page = alice.log_in(url).await;
    let text = page.text();
    assert_eq!((page.url.path(), page.header("x-frame-options")), (path.as_str(), Some("DENY")));
    assert!(text.contains("alert(1)") && text.contains("xend") && text.contains("\\ncash"));
    assert!(!text.contains("<script>alert") && !text.contains("<b>") && !text.contains(['\u{202e}', '\u{200b}']));
    assert!(alice.click(&alice.open(PORTAL).await, "Approvals").await.text().contains(&path));

    let csrf = page.form(&path).1.remove(0).1;
    for (origin, csrf) in [(WIKI, csrf.as_str()), (PORTAL, "wrong")] {
        assert_eq!(alice.post(origin, url, &format!("csrf={csrf}&answer=approve")).await.reason(), "FORGED");
    }
    asked(&cluster.call(&call).await);
    let before = office.upstream.seen().len();
    assert!(alice.submit(&page, &path, &[]).await.text().contains("<h1>Approved</h1>"));
    assert_eq!(cluster.call(&call).await.status, 200);
    assert!(alice.submit(&page, &path, &[]).await.text().contains("<h1>Approved</h1>"));
    let again = format!("/approvals/{}", asked(&cluster.call(&call).await));
    assert_eq!(alice.submit(&page, &path, &[]).await.status, 404);
    assert_eq!(office.upstream.seen().len(), before + 1);

    let page = alice.open(&format!("{PORTAL}{again}")).await;
    assert!(page.element("duplicate").contains("let through"));
    alice.submit(&page, &again, &[("answer", "reject"), ("reason", "once is enough")]).await;
    assert!(cluster.call(&call).await.text().contains("once is enough"));
    let exported = cluster.node.control.unsent_revisions().await.unwrap().revisions;
    let decisions = exported.iter().filter(|revision| revision.summary().starts_with("Approval"));
    let decisions: Vec<_> = decisions.map(|revision| (revision.who(), revision.changes[0].what())).collect();
    assert_eq!(decisions, [("alice".to_owned(), "approved".to_owned()), ("alice".to_owned(), "rejected".to_owned())]);
}

#[tokio::test]
async fn neither_a_browser_that_asks_nor_what_it_lets_in_approves() {
    let office = Office::start().await;
    let (api, browser) = (&office.cluster.api, office.logged_in("alice").await);
    let rules = orders(&office.upstream, json!({}))["spec"]["authorization"].clone();
    let mut wiki = web("wiki", &office.upstream, json!({}));
    wiki["spec"]["authorization"] = rules;
    api.apply(&[wiki, orders(&office.upstream, json!({}))]).await;
    let id = id_in(&browser.post(WIKI, &format!("{WIKI}/delete"), "page=home").await.text());
    let (path, url) = (format!("/approvals/{id}"), format!("{PORTAL}/approvals/{id}"));
    let page = browser.submit(&browser.open(&url).await, &path, &[("answer", "approve")]).await;
    assert!(page.element("note").contains("never approves"), "{page:?}");
    let command_line = api.with(&approved_client(api, &browser, Vec::new()).await.access_token);
    assert_eq!(approve(&command_line, &id).await, Err(Code::PermissionDenied));
    let other = office.logged_in("alice").await;
    other.submit(&other.open(&url).await, &path, &[]).await;
    assert_eq!(browser.post(WIKI, &format!("{WIKI}/delete"), "page=home").await.text(), "hello");

    // Her command line approves what her agent asks, and a program that she has let in doesn't.
    let id = asked(&office.cluster.call(&refund(&key(api, "agent", "alice").await, REFUND)).await);
    let grant = approved_device(&browser).await;
    let tokens = browser.post(PORTAL, &format!("{PORTAL}/oauth2/token"), &grant).await.json();
    assert_eq!(approve(&api.with(tokens["access_token"].as_str().unwrap()), &id).await, Err(Code::PermissionDenied));
    approve(&command_line, &id).await.unwrap();
}
