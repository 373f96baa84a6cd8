//! What a step-up changes, and for whom.

use serde_json::json;

use super::{App, VERIFY, assert_arrived, portal, since_an_hour, type_code};
use crate::{
    fixtures::people::support::{Office, PORTAL, WIKI, approved_device, browser::Browser, person, web},
    support::cluster::DOMAIN,
};

async fn status(browser: &Browser, url: &str) -> u16 {
    browser.fetch(url, "GET", url).await.status
}

async fn is_at_portal(browser: &Browser) -> bool {
    browser.step(PORTAL).await.status == 200
}

/// Adds a Service with `maxAge`, and returns its URL.
async fn fresh_service(office: &Office) -> String {
    let more = json!({ "authentication": { "maxAge": { "minutes": 5 } } });
    office.cluster.api.apply(&[web("fresh", &office.upstream, more)]).await;
    format!("https://fresh.{DOMAIN}")
}

#[tokio::test]
async fn a_cookie_from_before_a_step_up_gains_nothing_from_it() {
    let office = Office::start().await;
    let (fresh, node) = (fresh_service(&office).await, [office.cluster.https]);

    // A newer log-in at the provider.
    let (browser, _) = office.visit_as(since_an_hour("alice")).await;
    let thief = browser.at(&node);
    assert!(is_at_portal(&thief).await);
    office.provider.script().person = person("alice");
    assert_arrived(&browser.open(&fresh).await);
    assert!(!is_at_portal(&thief).await);
    assert_eq!(status(&browser, WIKI).await, 200, "the level is the same, and the wiki doesn't ask for its age");

    // A higher level. The thief has approved a device code before.
    let thief = browser.at(&node);
    let poll = approved_device(&thief).await;
    let (app, _) = App::add(&browser).await;
    assert_eq!([status(&thief, WIKI).await, status(&thief, &fresh).await], [401, 401]);
    assert!(!is_at_portal(&thief).await);
    assert_eq!(thief.post(PORTAL, &format!("{PORTAL}/oauth2/token"), &poll).await.json()["error"], "access_denied");
    let asked = office.provider.requests("/authorize").len();
    for url in [WIKI, &fresh] {
        assert_arrived(&browser.open(url).await);
    }
    assert_eq!(office.provider.requests("/authorize").len(), asked, "the owner needn't log in again");

    // The same level once more.
    let thief = browser.at(&node);
    assert_eq!(type_code(&browser, &portal(&browser, VERIFY).await, &app.code(1)).await.url.path(), "/");
    assert_eq!([status(&thief, &fresh).await, status(&browser, WIKI).await], [401, 200]);
    assert!(!is_at_portal(&thief).await);
}

#[tokio::test]
async fn a_log_in_without_a_time_does_not_meet_max_age() {
    let office = Office::start().await;
    let fresh = fresh_service(&office).await;
    office.provider.script().id_token = json!({ "auth_time": null });
    let (browser, other) = (office.logged_in("alice").await, office.logged_in("alice").await);
    let refused = browser.open(&fresh).await;
    assert_eq!(refused.reason(), "LEVEL_UNREACHABLE", "{refused:?}");
    assert!(office.cause_of(&refused).await.contains("auth_time"));

    // Some providers tell it only when they are asked with `max_age`.
    office.provider.script().id_token = json!({});
    assert_arrived(&browser.log_in(refused.link("Try again").as_str()).await);

    // Such a log-in still adds a first factor, which has a time.
    office.provider.script().id_token = json!({ "auth_time": null });
    let (app, _) = App::add(&other).await;
    let browser = office.logged_in("alice").await;
    assert_arrived(&type_code(&browser, &browser.open(&fresh).await, &app.code(1)).await);

    office.configure(office.provider.as_github()).await;
    let (browser, page) = office.visit_as(json!({ "id": 7, "login": "octo" })).await;
    assert_arrived(&page);
    assert_eq!(browser.open(&fresh).await.reason(), "LEVEL_UNREACHABLE");
}
