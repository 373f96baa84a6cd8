//! Who gets into the console, and for how long.

use octelium_api::control::GetConsoleLinkRequest;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::{
        console::support::{CONSOLE, follow, link, open, update, visit},
        nodes::Member,
        people::support::{
            Office, PORTAL, application, browser::Browser, manifests, person, provider::Provider, sessions_of,
        },
    },
    nodes::clocks::has_faketime,
    support::{
        cluster::Cluster,
        http::get,
        llm,
        manifest::{resource, service},
        until,
    },
};

fn administrators(name: &str) -> Value {
    resource("Group", name, json!({ "authorization": { "policies": ["octelium-api-full-access"] } }))
}

#[tokio::test]
async fn a_link_lends_its_makers_session_once_and_only_to_the_console() {
    let (cluster, upstream) = (Cluster::start().await, application().await);
    let new = || Browser::new(&[cluster.https], &cluster.node.ca_file);
    let door = visit(&new(), "").await;
    assert!(door.status == 401 && door.text().contains("octeliumctl console"), "{door:?}");
    assert_eq!(cluster.call(&get("octelium.test", "/console")).await.status, 403, "it needs HTTPS");

    let from_wiki = new().fetch("https://wiki.octelium.test", "GET", &format!("{CONSOLE}/open")).await;
    assert!(from_wiki.text().contains("data-asks") && !visit(&new(), "/open").await.text().contains("data-asks"));

    let full = json!({ "authorization": { "policies": ["allow-all"] } });
    let maker = cluster.api.login("maker", full, &[]).await;
    let api = cluster.api.with(&maker.access);
    let (first, browsers) = (link(&api).await, [new(), new()]);
    let pages = tokio::join!(follow(&browsers[0], &first), follow(&browsers[1], &first));
    assert_eq!(pages.0.status + pages.1.status, 200 + 400, "{pages:?}");
    assert_eq!(follow(&new(), &first[..first.len() - 2]).await.status, 400);
    let browser = &browsers[usize::from(pages.1.status == 200)];
    let cookie = browser.cookies(CONSOLE).remove("__Host-octelium-console").unwrap();
    assert_eq!(follow(&new(), &format!("{CONSOLE}/open#{cookie}")).await.status, 400, "a cookie is no link");

    // A copy of the cookie ends with the log-out too.
    let copy = browser.at(&[cluster.https]);
    browser.submit(&visit(browser, "").await, "/console/close", &[]).await;
    assert_eq!(visit(&copy, "").await.status, 401);

    let (browser, unused) = (open(&api, &[cluster.https], &cluster.node.ca_file).await, link(&api).await);
    let settings = json!({ "kind": "ClusterConfig", "spec": { "authenticator": { "enablePasskeyLogin": true } } });
    cluster.api.apply(&[settings, service("api", &upstream.url(), json!({}))]).await;
    assert_eq!(browser.open(&format!("{PORTAL}/sessions")).await.url.path(), "/login");
    let call = get("api", "/").header("Cookie", &format!("__Host-octelium={cookie}; __Host-octelium-console={cookie}"));
    assert_eq!(cluster.call(&call).await.status, 401);

    assert_eq!(visit(&browser, "").await.status, 200);
    cluster.api.log_out(&maker.refresh).await.unwrap();
    assert_eq!((visit(&browser, "").await.status, follow(&new(), &unused).await.status), (401, 400));

    drop((api, browser));
    let (_, log) = cluster.stop_with_text().await;
    assert!(!log.contains(first.split_once('#').unwrap().1) && !log.contains(&cookie));
}

#[tokio::test]
async fn a_service_at_the_domain_keeps_its_paths() {
    let (cluster, upstream) = (Cluster::start().await, application().await);
    cluster.api.apply(&[service("default", &upstream.url(), json!({}))]).await;
    let token = cluster.api.caller("caller").await;
    assert_eq!(cluster.call(&get("octelium.test", "/console").token(&token)).await.text(), "hello");
    let refused = cluster.api.control().get_console_link(GetConsoleLinkRequest {}).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
}

#[tokio::test]
async fn whoever_owes_a_second_factor_gets_neither_a_page_nor_a_link() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let rules = json!([{ "condition": { "matchAny": true }, "effect": "ENFORCE" }]);
    api.apply(&[
        json!({ "kind": "ClusterConfig", "spec": { "authenticator": { "registrationEnforcementRules": rules } } }),
    ])
    .await;
    let token = llm::person(api, "pat", &["staff"]).await;
    api.apply(&[administrators("staff")]).await;
    assert!(api.with(&token).control().get_console_link(GetConsoleLinkRequest {}).await.is_err());
    office.provider.script().person = person("alice");
    let browser = office.browser();
    let page = browser.log_in(CONSOLE).await;
    assert_eq!(page.url.path(), "/authenticators/add", "{page:?}");
    assert_eq!(update(&browser, "").await.status, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn updates_fill_no_log_and_keep_no_session_alive() {
    if !has_faketime() {
        return;
    }
    let (provider, upstream, node) =
        (Provider::start().await, application().await, Member::start_with_clock("+0").await);
    let (api, mut all) = (node.api(&node).await, manifests(&provider, &upstream));
    all[1] = administrators("staff");
    all.push(
        json!({ "kind": "ClusterConfig", "spec": { "session": { "human": { "idleTimeout": { "minutes": 10 } } } } }),
    );
    api.apply(&all).await;
    let [busy, unused] = [(); 2].map(|()| Browser::new(&[node.process().https], &node.process().ca_file()));
    for browser in [&unused, &busy] {
        let page = browser.log_in(&format!("{CONSOLE}/cluster")).await;
        assert_eq!((page.status, page.url.path()), (200, "/console/cluster"), "{page:?}");
    }
    let late = link(&api).await;

    node.set_clock("+400");
    for _ in 0..20 {
        assert_eq!(update(&unused, "/changes").await.status, 200);
    }
    visit(&busy, "/why?id=last").await;
    let calls = async |text: &str| {
        let page = visit(&busy, &format!("/traffic?service=default.octelium-api&q={text}")).await;
        super::rows(&page).len()
    };
    until("the last record", async || (calls("/ExplainDecision").await > 0).then_some(())).await;
    let recorded =
        until("the first record", async || Some(calls("/ListRevisions").await).filter(|count| *count > 0)).await;
    assert!(recorded < 10 && calls("/console/changes%22").await == 0, "{recorded}");
    assert!(!visit(&busy, "/traffic").await.text().contains("</b> /console"));
    assert_eq!(follow(&busy, &late).await.status, 400, "a link lasts five minutes");

    let used = async || sessions_of(&api, "alice").await.into_iter().find_map(|session| session.status?.last_used_at);
    until("the use to be recorded", used).await;
    node.set_clock("+800");
    until("the views to know the use", async || (update(&busy, "").await.status == 200).then_some(())).await;
    assert_eq!(update(&unused, "").await.status, 401);
}
