//! A person's own Services, Sessions, keys and usage.

use octelium_api::control::UnlinkUserRequest;
use serde_json::json;

use super::{between, configure, portal, since_an_hour};
use crate::{
    fixtures::{
        history::story,
        people::support::{
            Office, PORTAL, WIKI, application,
            browser::{Browser, Page},
            company, manifests, person,
            provider::Provider,
            sessions_of, web,
        },
    },
    support::{
        api::by_name,
        http::get,
        llm::{Gateway, ask::chat, budget, with},
        manifest::{only, resource, rule},
        until,
    },
};

const MARKUP: &str = r#"<img src=x onerror="alert('x')">"#;
const ESCAPED: &str = "&#60;img src=x onerror=&#34;alert(&#39;x&#39;)&#34;&#62;";

fn allowing_keys() -> serde_json::Value {
    json!({ "authentication": { "personalKeyDuration": { "days": 30 } } })
}

/// The values of the buttons that end or delete something.
fn names(page: &Page) -> Vec<String> {
    between(page, r#"name="name" value=""#, "\"")
}

async fn make_key(browser: &Browser, label: &str, service: &str) -> Page {
    browser.submit(&portal(browser, "/keys").await, "/keys", &[("label", label), ("service", service)]).await
}

#[tokio::test]
async fn a_personal_key_reaches_only_its_services_until_it_is_deleted() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let closed = web("payroll", &office.upstream, only(&[rule("ALLOW", r#"ctx.user.metadata.name == "bob""#)]));
    api.apply(&[web("other", &office.upstream, json!({})), closed]).await;
    let (alice, bob) = (office.logged_in("alice").await, office.logged_in("bob").await);
    let home = portal(&alice, "/").await;
    assert_eq!(between(&home, "<small>", "<"), ["other.octelium.test", "wiki.octelium.test"]);
    assert!(!home.text().contains("/keys"), "keys are off by default");
    let form = format!("csrf={}&service=wiki.default", home.form("/logout").1[0].1);
    assert_eq!(alice.post(PORTAL, &format!("{PORTAL}/keys"), &form).await.reason(), "NOT_OFFERED");

    configure(api, allowing_keys()).await;
    for service in ["payroll.default", "default.octelium-api", "*", ""] {
        assert_eq!(make_key(&alice, "x", service).await.status, 400, "{service}");
    }
    let made = make_key(&alice, "Nightly report", "wiki.default").await;
    let token = made.element("token");
    let status = async |service| office.cluster.call(&get(service, "/").token(&token)).await.status;
    assert_eq!([status("wiki").await, status("other").await], [200, 403]);
    let list = portal(&alice, "/keys").await;
    assert!(list.text().contains("For wiki · ends in 30 days") && !list.text().contains(&token), "{list:?}");

    let sessions = portal(&alice, "/sessions").await;
    assert_eq!(names(&sessions).len(), 1, "a key isn't among them");
    alice.submit(&sessions, "/sessions", &[]).await;
    assert_eq!(status("wiki").await, 200, "logging out everywhere leaves keys");

    let name = &names(&list)[0];
    let own = make_key(&bob, "x", "wiki.default").await;
    assert_eq!(bob.submit(&own, "/keys/delete", &[("name", name)]).await.reason(), "NOT_FOUND");

    // An old log-in can delete a key, but not make one.
    let (alice, _) = office.visit_as(since_an_hour("alice")).await;
    let list = portal(&alice, "/keys").await;
    let form = format!("csrf={}&service=wiki.default", list.form("/logout").1[0].1);
    let refused = alice.post(PORTAL, &format!("{PORTAL}/keys"), &form).await;
    assert_eq!(refused.next().unwrap().path(), "/login");
    assert!(names(&alice.submit(&list, "/keys/delete", &[("name", name)]).await).is_empty());
    assert_eq!(status("wiki").await, 401);
    office.provider.script().person = person("alice");
    assert!(alice.click(&list, "confirm that").await.text().contains("Make the key"));

    let mut own = story(api).await;
    own.retain(|line| line.starts_with("alice (self-service): "));
    let changes = [format!("Credential {name} created"), format!("Credential {name} deleted")];
    assert_eq!(own, changes.map(|change| format!("alice (self-service): {change}")), "log-ins are no changes");
}

#[tokio::test]
async fn personal_keys_end_with_the_link_to_the_provider() {
    let office = Office::start().await;
    configure(&office.cluster.api, allowing_keys()).await;
    let token = make_key(&office.logged_in("alice").await, "x", "wiki.default").await.element("token");
    let call = get("wiki", "/").token(&token);
    assert_eq!(office.cluster.call(&call).await.status, 200);
    let request = UnlinkUserRequest { user: "alice".to_owned(), identity_provider: "company".to_owned() };
    office.cluster.api.control().unlink_user(request).await.unwrap();
    assert_eq!(office.cluster.call(&call).await.status, 401);
}

#[tokio::test]
async fn a_person_ends_their_own_sessions_and_nobody_elses() {
    let office = Office::start().await;
    let bob = office.logged_in("bob").await;
    let (laptop, phone) = (office.logged_in("alice").await, office.logged_in("alice").await);
    let is_in = async |browser: &Browser| browser.fetch(WIKI, "GET", WIKI).await.status == 200;
    let page = portal(&laptop, "/sessions").await;
    let [_, of_phone] = names(&page).try_into().unwrap();
    let of_bob = names(&portal(&bob, "/sessions").await).remove(0);
    for name in [of_bob, of_phone] {
        laptop.submit(&page, "/sessions", &[("name", &name)]).await;
    }
    assert_eq!([is_in(&laptop).await, is_in(&phone).await, is_in(&bob).await], [true, false, true]);

    let (url, form) = (format!("{PORTAL}/sessions"), format!("csrf={}", page.form("/sessions").1[0].1));
    for (origin, form) in [(WIKI, &*form), (PORTAL, "csrf=x"), (PORTAL, "")] {
        assert_eq!(laptop.post(origin, &url, form).await.reason(), "FORGED");
    }
    let tablet = office.logged_in("alice").await;
    assert!(laptop.submit(&page, "/sessions", &[]).await.text().contains("You are logged out"));
    assert_eq!([is_in(&laptop).await, is_in(&tablet).await, is_in(&bob).await], [false, false, true]);
    assert!(sessions_of(&office.cluster.api, "alice").await.is_empty());
}

#[tokio::test]
async fn the_usage_page_has_a_persons_own_requests_and_budgets() {
    let (gateway, provider, upstream) = (Gateway::start().await, Provider::start().await, application().await);
    let own = budget("daily", json!({ "budget": "0.5", "key": { "eval": null, "perUser": true } }));
    let plugins = json!({ "plugins": [own, budget("everyone", json!({ "limit": 1_000_000 }))] });
    configure(&gateway.api, allowing_keys()).await;
    gateway.apply(&[manifests(&provider, &upstream), vec![gateway.service("ai", plugins)]].concat()).await;
    gateway.apply(&[resource("Budget", "company", json!({ "every": "MONTH", "total": 9, "perUser": 3 }))]).await;
    let node = gateway.nodes[0].process();
    let browser = Browser::new(&[node.https], &node.ca_file());
    assert!(portal(&browser, "/usage").await.text().contains("You haven't used a model"));

    let mut user = gateway.api.core().get_user(by_name("alice")).await.unwrap().into_inner();
    user.spec.as_mut().unwrap().groups = vec!["red".to_owned()];
    gateway.api.core().update_user(user).await.unwrap();
    let form = portal(&browser, "/keys").await;
    assert_eq!(between(&form, r#"name="payer" value=""#, "\""), ["", "red", "staff"]);
    let paid_by = async |payer| browser.submit(&form, "/keys", &[("service", "ai.default"), ("payer", payer)]).await;
    assert_eq!(paid_by("interns").await.status, 400);
    let token = paid_by("staff").await.element("token");
    for ask in [chat("gpt-ok"), chat("gpt-ok").by(&token), chat("gpt-ok").stream().by(&token)] {
        assert_eq!(gateway.ask(&ask.max(100)).await.status, 200);
    }
    let page = until("the usage", async || {
        let page = portal(&browser, "/usage").await;
        let has_all = between(&page, "<dd>", "<") == ["$0.0012", "2", "200", "100"];
        (has_all && page.text().contains("Counts the last 24 hours · $0.0012 used")).then_some(page)
    })
    .await;
    let rows = between(&page, r#"<th scope="row">"#, "</th>");
    assert_eq!(rows[0], "gpt-ok<small>ai · paid by staff</small>");
    assert_eq!(rows.len(), 3, "one model, one key and one day: {rows:?}");
    assert_eq!(between(&page, r#"<span class="badge">"#, "<"), ["yours", "yours", "set by the service", "everyone"]);
    assert!(page.text().contains("$3.00 left of $3.00"));
}

#[tokio::test]
async fn names_with_markup_stay_text() {
    let office = Office::start().await;
    let metadata = json!({ "metadata": { "displayName": MARKUP, "description": MARKUP } });
    let service = with(web("wiki", &office.upstream, json!({})), metadata);
    office.cluster.api.apply(&[service, company(&office.provider, json!({ "displayName": MARKUP }))]).await;
    configure(&office.cluster.api, allowing_keys()).await;
    let browser = office.logged_in("alice").await;
    let login = format!("{PORTAL}/login?redirect=%22%3E%3Cimg%20src=x%3E%0D%0AX-Injected:1");
    let pages = [
        office.browser().step(&login).await,
        portal(&browser, "/").await,
        make_key(&browser, &format!("\r\n{MARKUP}"), "wiki.default").await,
        browser.submit(&portal(&browser, "/device").await, "/device", &[("code", MARKUP)]).await,
    ];
    for page in pages {
        assert!(page.text().contains(ESCAPED) && !page.text().contains("<img src=x"), "{page:?}");
        assert!(page.header("content-security-policy").unwrap().starts_with("default-src 'none'"));
    }
    assert_eq!(browser.step(&login).await.header("x-injected"), None);
}
