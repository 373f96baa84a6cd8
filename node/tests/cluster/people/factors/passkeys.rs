//! Invitations and passkeys, without a real browser.

use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use octelium_api::{control::UnlinkUserRequest, core::credential_token};
use serde_json::json;

use super::{
    ADD, App, VERIFY, WRONG, always, asked, assert_arrived, assert_wrong, between, configure, delete_by_api, enforce,
    key::{Key, PRESENT, VERIFIED},
    portal, type_code,
};
use crate::{
    fixtures::{
        people::{
            scim::client::{Scim, account},
            support::{
                Office, PORTAL, WIKI, application,
                browser::{Browser, Page},
                manifests,
                provider::Provider,
                sessions_of,
            },
        },
        teams::{invalid, open_service},
    },
    support::{
        api::Api,
        http::get,
        llm::{Gateway, model},
        manifest::{resource, rule},
    },
};

const ACCEPT: &str = "/invite/accept";
const LOG_IN: &str = "/login/passkey";

async fn with_passkeys() -> Office {
    let office = Office::start().await;
    let block = json!({ "enablePasskeyLogin": true, "authenticationEnforcementRules": always("ENFORCE") });
    configure(&office.cluster.api, json!({ "authenticator": block })).await;
    office
}

/// The token of a new invitation for a User who exists.
async fn invite(api: &Api, user: &str) -> String {
    let end = chrono::DateTime::<chrono::Utc>::from(SystemTime::now() + Duration::from_secs(3600)).to_rfc3339();
    api.apply(&[resource("Credential", user, json!({ "type": "INVITATION", "user": user, "expiresAt": end }))]).await;
    match api.generate(user).await {
        credential_token::Type::AuthenticationToken(token) => token.authentication_token,
        other => panic!("{other:?}"),
    }
}

async fn open(browser: &Browser, token: &str) -> Page {
    let link = format!("{PORTAL}/invite#{token}");
    browser.submit(&browser.open(&link).await, "/invite", &[("token", &link)]).await
}

/// A new User's passkey.
async fn joined(office: &Office, user: &str) -> Key {
    office.cluster.api.apply(&[resource("User", user, json!({ "type": "HUMAN" }))]).await;
    let browser = office.browser();
    let page = open(&browser, &invite(&office.cluster.api, user).await).await;
    let key = Key::new(&page);
    assert_eq!(key.register(&browser, &page, ACCEPT, "").await.url.path(), "/");
    key
}

#[tokio::test]
async fn a_teams_person_stays_within_the_team_while_it_may_have_people() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let keys = json!({ "personalKeyDuration": { "days": 1 } });
    configure(api, json!({ "authenticator": { "enablePasskeyLogin": true }, "authentication": keys })).await;
    let team = |allows: bool| {
        let settings = json!({ "allowPeople": allows, "upstreams": [office.upstream.address], "sharedServices": [{ "name": "ai" }] });
        resource("Namespace", "payments", json!({ "team": settings }))
    };
    let orders = open_service("orders.payments", &office.upstream.url(), json!({}));
    api.apply(&[team(true), orders, resource("User", "dana.payments", json!({ "type": "HUMAN" }))]).await;
    let browser = office.browser();
    let page = open(&browser, &invite(api, "dana.payments").await).await;
    assert_eq!(Key::new(&page).register(&browser, &page, ACCEPT, "").await.url.path(), "/");
    assert_eq!(browser.open(WIKI).await.status, 403);

    let fields = [("label", "Laptop"), ("service", "orders.payments")];
    let key = browser.submit(&portal(&browser, "/keys").await, "/keys", &fields).await.element("token");
    assert_eq!(office.cluster.call(&get("orders.payments", "/").token(&key)).await.status, 200);
    let stored = api.versions().await;
    assert!(
        stored.iter().any(|(_, name, _)| name.starts_with("personal-") && name.ends_with(".payments")),
        "{stored:?}"
    );

    let program = resource("User", "dana.payments", json!({ "type": "WORKLOAD" }));
    assert!(invalid(api, &program, "spec.type").await.contains("can't be changed"));

    let models = json!({
        "mode": "LLM", "isPublic": true, "authorization": { "inlinePolicies": [{ "spec": { "rules": [rule("ALLOW", "true")] } }] },
        "config": { "llm": { "models": [model("gpt-ok", &["own"])] } },
        "dynamicConfig": { "configs": [{ "name": "own", "upstream": { "url": office.upstream.url() } }] },
    });
    api.apply(&[
        resource("Service", "ai", models),
        resource("Budget", "of-all", json!({ "every": "DAY", "total": 777, "perUser": 555 })),
        resource("Budget", "of-team", json!({ "every": "MONTH", "total": 9, "for": { "team": "payments" } })),
        resource("Credential", "cli.payments", json!({ "type": "AUTH_TOKEN", "user": "dana.payments" })),
    ])
    .await;
    let usage = portal(&browser, "/usage").await.text();
    assert!(["of-all", "Daily, renews in", "$9.00 left of $9.00"].iter().all(|text| usage.contains(text)), "{usage}");
    assert!(!usage.contains("$777") && !usage.contains("$555") && usage.matches("<meter").count() == 1, "{usage}");

    let credential_token::Type::AuthenticationToken(earlier) = api.generate("cli.payments").await else { panic!() };
    api.try_log_in(&earlier.authentication_token, &[]).await.unwrap();
    let (invitation, form) = (invite(api, "dana.payments").await, portal(&browser, "/keys").await);
    api.apply(&[team(false)]).await;
    for refused in [open(&office.browser(), &invitation).await, browser.submit(&form, "/keys", &fields).await] {
        assert!(office.cause_of(&refused).await.contains("allowPeople"), "{refused:?}");
    }
    assert!(api.try_log_in(&earlier.authentication_token, &[]).await.is_err());
    assert!(crate::fixtures::teams::token(api, "cli.payments").await.unwrap_err().message().contains("allowPeople"));
}

#[tokio::test]
async fn c41_an_invitation_survives_a_link_preview_and_works_once() {
    let office = with_passkeys().await;
    let api = &office.cluster.api;
    api.apply(&[resource("User", "dana", json!({ "type": "HUMAN" }))]).await;
    let (replaced, token) = (invite(api, "dana").await, invite(api, "dana").await);
    let (preview, browser) = (office.browser(), office.browser());
    for text in [&replaced, "nonsense"] {
        assert_eq!(open(&browser, text).await.reason(), "INVITATION_INVALID");
    }
    assert!(api.try_log_in(&token, &[]).await.is_err(), "it is no authentication token");
    // This preview even runs the page's script.
    let previewed = open(&preview, &token).await;

    let page = open(&browser, &token).await;
    let key = Key::new(&page);
    for lie in
        [json!({ "flags": PRESENT }), json!({ "client": { "origin": WIKI } }), json!({ "domain": "example.com" })]
    {
        let refused = browser.submit(&page, ACCEPT, &[("response", &key.create(&page, &lie))]).await;
        assert!(refused.element("error").contains("passkey couldn't be verified"), "{lie}: {refused:?}");
    }
    assert_eq!(key.register(&browser, &page, ACCEPT, "").await.url.path(), "/");
    assert_arrived(&browser.open(WIKI).await);
    assert!(portal(&browser, "/authenticators").await.text().contains("Your only way to log in"));

    assert_eq!(Key::new(&previewed).register(&preview, &previewed, ACCEPT, "").await.reason(), "INVITATION_INVALID");
    assert_eq!(open(&preview, &token).await.reason(), "INVITATION_INVALID");
    assert_eq!(sessions_of(api, "dana").await.len(), 1);

    office.logged_in("alice").await;
    assert_eq!(open(&preview, &invite(api, "alice").await).await.reason(), "PROVIDER_NEEDED");
    assert!(!office.cluster.stop_with_text().await.1.contains(&token));
}

#[tokio::test]
async fn a_passkey_logs_in_only_if_every_check_holds() {
    let office = with_passkeys().await;
    let (key, other) = (joined(&office, "dana").await, joined(&office, "erin").await);
    let browser = office.browser();
    let (page, earlier) = (browser.open(WIKI).await, browser.open(WIKI).await);
    let lies = [
        json!({ "client": { "type": "webauthn.create" } }),
        json!({ "client": { "origin": WIKI } }),
        json!({ "client": { "origin": format!("{PORTAL}:8443") } }),
        json!({ "client": { "crossOrigin": true } }),
        json!({ "domain": "wiki.octelium.test" }),
        json!({ "flags": PRESENT }),
        json!({ "flags": VERIFIED }),
    ];
    let honest = json!({});
    let mut wrong = lies.map(|lie| key.sign(&page, &lie)).to_vec();
    wrong.extend([key.sign(&earlier, &honest), key.imitation().sign(&page, &honest), "{}".to_owned()]);
    wrong.push(other.claiming(&key).sign(&page, &honest));
    for (index, response) in wrong.iter().enumerate() {
        let refused = browser.submit(&page, LOG_IN, &[("response", response)]).await;
        assert_eq!(refused.reason(), "PASSKEY_INVALID", "{index}: {refused:?}");
    }
    let elsewhere = office.browser();
    let csrf = elsewhere.open(WIKI).await.form(LOG_IN).1.remove(0).1;
    let carried = elsewhere.submit(&page, LOG_IN, &[("csrf", &csrf), ("response", &key.sign(&page, &honest))]).await;
    assert_eq!(carried.reason(), "EXPIRED", "a challenge belongs to its browser");

    assert_arrived(&key.show(&browser, &page, LOG_IN).await);
    assert_eq!(key.show(&browser, &page, LOG_IN).await.reason(), "EXPIRED");

    // A counter may stay at 0. Once it has moved, it must go on, or the key was copied.
    for (counter, reason) in [(0, ""), (7, ""), (7, "PASSKEY_INVALID"), (0, "PASSKEY_INVALID"), (8, "")] {
        let browser = office.browser();
        let page = browser.open(WIKI).await;
        let end =
            browser.submit(&page, LOG_IN, &[("response", &key.sign(&page, &json!({ "counter": counter })))]).await;
        assert_eq!((&*end.reason(), end.text() == "hello"), (reason, reason.is_empty()), "{counter}: {end:?}");
    }

    office.cluster.api.apply(&[resource("User", "dana", json!({ "type": "HUMAN", "isDisabled": true }))]).await;
    let page = elsewhere.open(WIKI).await;
    let end = elsewhere.submit(&page, LOG_IN, &[("response", &key.sign(&page, &json!({ "counter": 9 })))]).await;
    assert_eq!(end.reason(), "BLOCKED");
}

#[tokio::test]
async fn a_deactivation_by_scim_refuses_a_passkey() {
    let office = with_passkeys().await;
    let (key, browser, mut scim) =
        (joined(&office, "dana").await, office.browser(), Scim::of(&office, json!({})).await);
    office
        .cluster
        .api
        .apply(&[resource("User", "dana", json!({ "type": "HUMAN", "email": "dana@example.com" }))])
        .await;
    let id = scim.create("Users", &account("dana")).await;
    scim.set_active(&id, false).await;
    assert_eq!(key.show(&browser, &browser.open(WIKI).await, LOG_IN).await.reason(), "BLOCKED");
    scim.set_active(&id, true).await;
    assert_arrived(&key.show(&browser, &browser.open(WIKI).await, LOG_IN).await);
}

#[tokio::test]
async fn nobody_deletes_their_only_passkey() {
    let office = with_passkeys().await;
    let (key, browser, api) = (joined(&office, "dana").await, office.browser(), &office.cluster.api);
    assert_arrived(&key.show(&browser, &browser.open(WIKI).await, LOG_IN).await);
    let all = api.core().list_authenticator(super::ListAuthenticatorOptions::default()).await.unwrap().into_inner();
    let name = &all.items[0].metadata.as_ref().unwrap().name;
    let refused = delete_by_api(api, &browser, Vec::new(), name).await.unwrap_err();
    assert!(refused.message().contains("your only way to log in"), "{refused:?}");

    let page = portal(&browser, ADD).await;
    Key::new(&page).register(&browser, &page, ADD, "").await;
    assert!(between(&portal(&browser, "/authenticators").await, r#"name="name" value=""#, "\"").contains(name));
    delete_by_api(api, &browser, Vec::new(), name).await.unwrap();
}

#[tokio::test]
async fn with_a_provider_a_passkey_is_only_a_second_factor() {
    let office = with_passkeys().await;
    let browser = office.logged_in("alice").await;
    let page = portal(&browser, ADD).await;
    let key = Key::new(&page);
    super::recovery_codes(&key.register(&browser, &page, ADD, "Zoë’s\r\n <b>key</b>").await);
    let list = portal(&browser, "/authenticators").await;
    assert!(list.text().contains("<strong>Zoë’s &#60;b&#62;key&#60;/b&#62;</strong>"), "{list:?}");

    let browser = office.browser();
    assert_eq!(key.show(&browser, &browser.open(WIKI).await, LOG_IN).await.reason(), "PROVIDER_NEEDED");
    let foreign = joined(&office, "dana").await;
    let (browser, page) = asked(&office, "alice").await;
    assert_eq!(foreign.show(&browser, &page, VERIFY).await.status, 403);
    assert_eq!(foreign.claiming(&key).show(&browser, &page, VERIFY).await.status, 403);
    assert_arrived(&key.show(&browser, &page, VERIFY).await);

    let unlink = UnlinkUserRequest { user: "alice".to_owned(), identity_provider: "company".to_owned() };
    office.cluster.api.control().unlink_user(unlink).await.unwrap();
    let browser = office.browser();
    assert_eq!(key.show(&browser, &browser.open(WIKI).await, LOG_IN).await.reason(), "PROVIDER_NEEDED");
}

#[tokio::test]
async fn failures_from_an_address_do_not_refuse_its_valid_passkeys() {
    let office = with_passkeys().await;
    let key = joined(&office, "dana").await;
    let (stranger, browser) = (office.browser(), office.browser());
    let (wrong, page) = (stranger.open(WIKI).await, browser.open(WIKI).await);
    let fail = async |()| stranger.submit(&wrong, LOG_IN, &[("response", "{}")]).await.reason();
    join_all([(); 31].map(fail)).await;
    let (reasons, end) = tokio::join!(join_all([(); 20].map(fail)), key.show(&browser, &page, LOG_IN));
    assert_eq!(reasons, ["PASSKEY_INVALID"; 20]);
    assert_arrived(&end);
}

#[tokio::test]
async fn c42_wrong_codes_end_their_session_and_count_over_all_nodes() {
    let (gateway, provider, upstream) = (Gateway::three().await, Provider::start().await, application().await);
    enforce(&gateway.api).await;
    gateway.apply(&manifests(&provider, &upstream)).await;
    let nodes: Vec<_> = gateway.nodes.iter().map(|node| node.process().https).collect();
    let visit = async || {
        let browser = Browser::new(&nodes, &gateway.nodes[0].process().ca_file());
        let page = browser.log_in(WIKI).await;
        (browser, page)
    };
    let (own, _) = visit().await;
    let (app, codes) = App::add(&own).await;
    let page = portal(&own, ADD).await;
    let key = Key::new(&page);
    key.register(&own, &page, ADD, "").await;

    for _ in 0..4 {
        let (browser, page) = visit().await;
        for _ in 0..4 {
            assert_wrong(&type_code(&browser, &page, WRONG).await);
        }
        assert_eq!(type_code(&browser, &page, WRONG).await.reason(), "SESSION_ENDED");
    }
    assert_eq!(sessions_of(&gateway.api, "alice").await.len(), 1);
    let (browser, page) = visit().await;
    for code in [WRONG, &app.code(1), &codes[0]] {
        assert_eq!(type_code(&browser, &page, code).await.status, 429);
    }
    assert_arrived(&own.open(WIKI).await);
    assert_arrived(&key.show(&browser, &page, VERIFY).await);
}
