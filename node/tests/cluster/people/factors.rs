//! Second factors: authenticator apps, recovery codes, their limits, and Services that ask for more than a log-in.

mod account;
mod backup;
#[cfg(feature = "passkeys")]
mod key;
#[cfg(feature = "passkeys")]
mod passkeys;
mod step_up;

use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use futures_util::future::join_all;
use octelium_api::core::{ListAuthenticatorOptions, authenticator::spec::State};
use serde_json::{Value, json};

use crate::{
    fixtures::people::support::{
        Office, PORTAL, WIKI, approved_client,
        browser::{Browser, Page},
        person, sessions_of, web,
    },
    support::{
        api::{Api, deletion},
        by_tier,
        cluster::DOMAIN,
        http::{Call, post},
    },
};

const ADD: &str = "/authenticators/add";
const VERIFY: &str = "/authenticators/verify";
/// No app has a code of this length.
const WRONG: &str = "1234567";

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

/// The claims of somebody who typed their password at the provider an hour ago.
fn since_an_hour(name: &str) -> Value {
    let mut claims = person(name);
    claims["auth_time"] = json!(now() - 3600);
    claims
}

async fn portal(browser: &Browser, path: &str) -> Page {
    browser.open(&format!("{PORTAL}{path}")).await
}

async fn configure(api: &Api, spec: Value) {
    api.apply(&[json!({ "kind": "ClusterConfig", "spec": spec })]).await;
}

fn always(effect: &str) -> Value {
    json!([{ "condition": { "matchAny": true }, "effect": effect }])
}

/// Whoever has a second factor must show it.
async fn enforce(api: &Api) {
    configure(api, json!({ "authenticator": { "authenticationEnforcementRules": always("ENFORCE") } })).await;
}

/// The texts between each `start` and the next `end`.
fn between(page: &Page, start: &str, end: &str) -> Vec<String> {
    page.text().split(start).skip(1).map(|rest| rest.split(end).next().unwrap().to_owned()).collect()
}

/// An authenticator app that has scanned an offer.
struct App {
    secret: Vec<u8>,
    state: String,
    /// The time step of the scan.
    step: u64,
}

impl App {
    fn scan(page: &Page) -> Self {
        let value = |sign| b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567".iter().position(|one| *one == sign).unwrap();
        let bits: String = page.element("secret").bytes().map(|sign| format!("{:05b}", value(sign))).collect();
        assert_eq!(bits.len(), 160, "{page:?}");
        let secret = (0..20).map(|at| u8::from_str_radix(&bits[at * 8..][..8], 2).unwrap()).collect();
        Self { secret, state: between(page, r#"name="state" value=""#, "\"").pop().unwrap(), step: now() / 30 }
    }

    /// The code of so many steps after the scan. The gateway accepts 0 and 1 for at least 30 seconds.
    fn code(&self, steps: u64) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &self.secret);
        let mac = hmac::sign(&key, &(self.step + steps).to_be_bytes());
        let word = mac.as_ref()[usize::from(mac.as_ref()[19] & 15)..].first_chunk().unwrap();
        format!("{:06}", (u32::from_be_bytes(*word) & 0x7fff_ffff) % 1_000_000)
    }

    async fn confirm(&self, browser: &Browser, page: &Page) -> Page {
        browser.submit(page, ADD, &[("state", &self.state), ("code", &self.code(0))]).await
    }

    /// Adds a person's first factor. Also returns their recovery codes.
    async fn add(browser: &Browser) -> (Self, Vec<String>) {
        let page = portal(browser, ADD).await;
        let app = Self::scan(&page);
        let codes = recovery_codes(&app.confirm(browser, &page).await);
        (app, codes)
    }
}

fn recovery_codes(page: &Page) -> Vec<String> {
    let codes = between(page, "<li><code>", "<");
    assert_eq!(codes.len(), 10, "{page:?}");
    codes
}

/// A new browser in which the person is on their way to the wiki, and is asked for their second factor.
async fn asked(office: &Office, name: &str) -> (Browser, Page) {
    let (browser, page) = office.visit_as(person(name)).await;
    assert_eq!(page.url.path(), VERIFY, "{page:?}");
    (browser, page)
}

async fn type_code(browser: &Browser, page: &Page, code: &str) -> Page {
    browser.submit(page, VERIFY, &[("code", code)]).await
}

#[track_caller]
fn assert_wrong(page: &Page) {
    assert_eq!((page.status, &*page.element("error")), (403, "This code is wrong or was already used."), "{page:?}");
}

#[track_caller]
fn assert_arrived(page: &Page) {
    assert_eq!(page.text(), "hello", "{page:?}");
}

#[tokio::test]
async fn each_code_counts_once_and_nothing_opens_before_one() {
    let office = Office::start().await;
    enforce(&office.cluster.api).await;
    let first = office.logged_in("alice").await;
    let offer = portal(&first, ADD).await;
    let app = App::scan(&offer);
    let again = first.submit(&offer, ADD, &[("state", &app.state), ("code", WRONG)]).await;
    assert_wrong(&again);
    assert_eq!(again.element("secret"), offer.element("secret"), "a typing error needs no new scan");
    let codes = recovery_codes(&app.confirm(&first, &again).await);
    assert_eq!(app.confirm(&first, &again).await.reason(), "EXPIRED");

    let (browser, page) = asked(&office, "alice").await;
    assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, 401);
    for path in ["/", "/sessions", "/keys", "/usage", "/device", "/authenticators", ADD] {
        assert_eq!(portal(&browser, path).await.url.path(), VERIFY, "{path}");
    }
    let csrf = page.form(VERIFY).1.into_iter().find(|(name, _)| name == "csrf").unwrap().1;
    for path in ["/authenticators/skip", "/authenticators/recovery", "/sessions"] {
        let answer = browser.post(PORTAL, &format!("{PORTAL}{path}"), &format!("csrf={csrf}")).await;
        assert_eq!(browser.open(answer.next().unwrap().as_str()).await.url.path(), VERIFY, "{path}");
    }
    assert_wrong(&type_code(&browser, &page, &app.code(0)).await);
    assert_arrived(&type_code(&browser, &page, &app.code(1)).await);

    let (browser, page) = asked(&office, "alice").await;
    assert_wrong(&type_code(&browser, &page, &app.code(1)).await);
    assert_arrived(&type_code(&browser, &page, &codes[0].to_uppercase()).await);

    let [(one, at_one), (other, at_other)] = [asked(&office, "alice").await, asked(&office, "alice").await];
    assert_wrong(&type_code(&one, &at_one, &codes[0]).await);
    let both = tokio::join!(type_code(&one, &at_one, &codes[1]), type_code(&other, &at_other, &codes[1]));
    assert_eq!([both.0.status.min(both.1.status), both.0.status.max(both.1.status)], [200, 403], "{both:?}");

    let list = portal(&first, "/authenticators").await;
    assert!(list.text().contains("8 unused"), "{list:?}");
    let new = recovery_codes(&first.submit(&list, "/authenticators/recovery", &[]).await);
    let (browser, page) = asked(&office, "alice").await;
    assert_wrong(&type_code(&browser, &page, &codes[2]).await);
    assert_arrived(&type_code(&browser, &page, &new[2]).await);

    let name = &between(&list, r#"name="name" value=""#, "\"")[0];
    let bob = office.logged_in("bob").await;
    let stolen = App::add(&bob).await.1;
    let (browser, page) = asked(&office, "alice").await;
    assert_wrong(&type_code(&browser, &page, &stolen[0]).await);
    let foreign = bob.submit(&portal(&bob, "/authenticators").await, "/authenticators/remove", &[("name", name)]).await;
    assert_eq!(foreign.reason(), "NOT_FOUND");
    let emptied = first.submit(&list, "/authenticators/remove", &[("name", name)]).await;
    assert!(!emptied.text().contains("Recovery codes"), "{emptied:?}");
    office.logged_in("alice").await;

    let (_, log) = office.cluster.stop_with_text().await;
    assert!(codes.iter().chain(&new).chain([&offer.element("secret")]).all(|secret| !log.contains(secret)));
}

#[tokio::test]
async fn rules_ask_for_a_first_factor_and_an_administrator_may_have_to_approve_it() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    configure(api, json!({ "authenticator": { "registrationEnforcementRules": always("RECOMMEND") } })).await;
    let (browser, page) = office.visit_as(person("alice")).await;
    assert_arrived(&browser.submit(&page, "/authenticators/skip", &[]).await);

    let block = json!({ "registrationEnforcementRules": always("ENFORCE"), "defaultState": "PENDING" });
    configure(api, json!({ "authenticator": block })).await;
    let (browser, page) = office.visit_as(person("alice")).await;
    assert!(!page.text().contains("Not now"), "{page:?}");
    let app = App::scan(&page);
    let waiting = app.confirm(&browser, &page).await;
    assert!(waiting.text().contains("waiting for your administrator"), "it gets no recovery codes: {waiting:?}");
    decide(api, State::Active).await;
    assert_arrived(&type_code(&browser, &browser.open(WIKI).await, &app.code(1)).await);

    // The codes of a rejected factor don't come alive with the next one.
    let list = portal(&browser, "/authenticators").await;
    let codes = recovery_codes(&browser.submit(&list, "/authenticators/recovery", &[]).await);
    decide(api, State::Rejected).await;
    let (browser, page) = office.visit_as(person("alice")).await;
    App::scan(&page).confirm(&browser, &page).await;
    decide(api, State::Active).await;
    assert_wrong(&type_code(&browser, &browser.open(WIKI).await, &codes[0]).await);
}

/// Approves or rejects all authenticator apps.
async fn decide(api: &Api, state: State) {
    let all = api.core().list_authenticator(ListAuthenticatorOptions::default()).await.unwrap().into_inner().items;
    for mut app in all.into_iter().filter(|one| one.metadata.as_ref().unwrap().name.starts_with("totp-")) {
        app.spec.as_mut().unwrap().set_state(state);
        api.core().update_authenticator(app).await.unwrap();
    }
}

#[tokio::test]
async fn a_providers_second_factor_does_not_replace_one_that_the_rules_ask_for() {
    let office = Office::start().await;
    let block = ["registration", "authentication"].map(|kind| (format!("{kind}EnforcementRules"), always("ENFORCE")));
    configure(&office.cluster.api, json!({ "authenticator": Value::from_iter(block) })).await;
    office.configure(json!({ "aalRules": [{ "condition": { "matchAny": true }, "aal": "AAL2" }] })).await;
    let (early, offer) = office.visit_as(person("alice")).await;
    let (app, _) = App::add(&office.visit_as(person("alice")).await.0).await;
    assert_eq!(App::scan(&offer).confirm(&early, &offer).await.url.path(), VERIFY);
    let (browser, _) = asked(&office, "alice").await;
    let page = portal(&browser, ADD).await;
    assert_eq!(type_code(&browser, &page, &app.code(1)).await.url.path(), ADD);
}

/// Deletes an Authenticator with a command line that the browser has approved.
async fn delete_by_api(api: &Api, browser: &Browser, scopes: Vec<String>, name: &str) -> Result<(), tonic::Status> {
    let token = approved_client(api, browser, scopes).await;
    let mut request = tonic::Request::new(deletion(name));
    request.metadata_mut().insert("x-octelium-refresh-token", token.refresh_token.parse().unwrap());
    api.auth().delete_authenticator(request).await.map(drop)
}

#[tokio::test]
async fn a_session_with_scopes_cannot_change_factors() {
    let office = Office::start().await;
    let (api, browser) = (&office.cluster.api, office.logged_in("alice").await);
    App::add(&browser).await;
    let name = between(&portal(&browser, "/authenticators").await, r#"name="name" value=""#, "\"").remove(0);
    for (scopes, code) in [(vec!["service:wiki".to_owned()], Some(tonic::Code::PermissionDenied)), (vec![], None)] {
        assert_eq!(delete_by_api(api, &browser, scopes, &name).await.err().map(|status| status.code()), code);
    }
}

#[tokio::test]
async fn a_service_can_ask_for_a_stronger_or_newer_log_in() {
    let office = Office::start().await;
    let asking = |name, block| web(name, &office.upstream, json!({ "authentication": block }));
    let services = [
        asking("strong", json!({ "minAAL": "AAL2" })),
        asking("strongest", json!({ "minAAL": "AAL3" })),
        asking("fresh", json!({ "maxAge": { "minutes": 5 } })),
        asking("both", json!({ "minAAL": "AAL2", "maxAge": { "minutes": 5 } })),
    ];
    office.cluster.api.apply(&services).await;
    let [strong, strongest, fresh, both] =
        ["strong", "strongest", "fresh", "both"].map(|name| format!("https://{name}.{DOMAIN}/page?a=1"));
    let last_age_max = || office.provider.requests("/authorize").pop().unwrap().remove("max_age");

    let (browser, page) = office.visit_as(since_an_hour("alice")).await;
    assert_arrived(&page);
    assert_eq!(last_age_max(), None);
    assert_eq!(browser.open(&fresh).await.reason(), "TOKEN_INVALID", "the provider ignores `max_age`");
    office.provider.script().person = person("alice");
    assert_arrived(&browser.open(&fresh).await);
    assert_eq!(last_age_max().as_deref(), Some("150"));
    assert_eq!(sessions_of(&office.cluster.api, "alice").await.len(), 1);

    // Without a factor, she adds one on the way, for which her log-in must be recent too.
    let (browser, _) = office.visit_as(since_an_hour("alice")).await;
    office.provider.script().person = person("alice");
    let page = browser.open(&strong).await;
    assert_eq!(last_age_max().as_deref(), Some("300"));
    let app = App::scan(&page);
    let saved = app.confirm(&browser, &page).await;
    let page = browser.click(&saved, "I have saved them").await;
    assert_eq!((page.url.as_str(), &*page.text()), (&*strong, "hello"));
    assert_eq!(browser.open(&strongest).await.reason(), "LEVEL_UNREACHABLE");

    // Her password alone opens the wiki, but adds no factor.
    let browser = office.logged_in("alice").await;
    assert_eq!(portal(&browser, ADD).await.url.path(), VERIFY);
    assert_arrived(&type_code(&browser, &browser.open(&strong).await, &app.code(1)).await);

    // The provider's second factor counts, with its age.
    office.configure(json!({ "aalRules": [{ "condition": { "matchAny": true }, "aal": "AAL2" }] })).await;
    let (browser, _) = office.visit_as(since_an_hour("alice")).await;
    assert_arrived(&browser.open(&strong).await);
    assert_arrived(&type_code(&browser, &browser.open(&both).await, &recovery_codes(&saved)[0]).await);

    let token = office.cluster.api.caller("robot").await;
    let refused = office.cluster.call(&Call::new("GET", "strong", "/").token(&token)).await;
    assert_eq!(refused.short(), (401, "STEP_UP_REQUIRED"));
    assert!(refused.header("www-authenticate").unwrap().contains("insufficient_user_authentication"));
}

#[tokio::test]
async fn a_flood_of_wrong_codes_gets_twenty_tries_and_shuts_out_nobody_else() {
    let office = Office::start().await;
    enforce(&office.cluster.api).await;
    let own = office.logged_in("alice").await;
    App::add(&own).await;
    let (app, _) = App::add(&office.logged_in("bob").await).await;
    for _ in 0..4 {
        let (browser, page) = asked(&office, "alice").await;
        for _ in 0..5 {
            type_code(&browser, &page, WRONG).await;
        }
    }
    let (thief, page) = asked(&office, "alice").await;
    let cookies: Vec<_> = thief.cookies(PORTAL).iter().map(|(name, value)| format!("{name}={value}")).collect();
    let csrf = page.form(VERIFY).1.remove(0).1;
    let version = || async { office.user("alice").await.metadata.unwrap().resource_version };
    let before = version().await;
    let codes_each = by_tier(50, 500);
    let guess = async |first: usize| {
        let mut connection = office.cluster.connect_tls(DOMAIN).await;
        for code in first * codes_each..(first + 1) * codes_each {
            let call = post(DOMAIN, VERIFY, format!("csrf={csrf}&code={code:06}"));
            let call = call.header("Origin", PORTAL).header("Cookie", &cookies.join("; "));
            assert_eq!(connection.call(&call).await.status, 429);
        }
    };
    let others = async {
        let (browser, page) = asked(&office, "bob").await;
        assert_arrived(&type_code(&browser, &page, &app.code(1)).await);
        assert_arrived(&own.open(WIKI).await);
    };
    tokio::join!(join_all((0..20).map(guess)), others);
    assert_eq!(version().await, before, "a refused try writes nothing");
}
