//! `--compromised`, with a copy of a person's cookies in a thief's hands.

use std::fs;

use octelium_api::{
    Kind,
    control::{
        CreatePersonalKeyRequest, GetRotationRequest, PrepareRotationRequest, StartRotationRequest,
        rotation::{Key, Step},
    },
};
use octelium_control::login::{Namesake, Reason};
use octelium_tokens::browser::LOGIN_COOKIE;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::{
    fixtures::people::support::{
        Office, PORTAL, WIKI, approved_device,
        browser::{Browser, Page},
        sessions_of, who,
    },
    support::{api::Api, cluster::DOMAIN, http::get, manifest::service, until},
};

async fn post(browser: &Browser, path: &str, form: &str) -> Page {
    browser.post(PORTAL, &format!("{PORTAL}{path}"), form).await
}

/// The portal's responses to the forms that would give access beyond the Session: a new key, and the approval of a device code.
/// Redirects aren't followed, since the provider would log anybody in.
async fn extend_access(browser: &Browser, csrf: &str) -> [Page; 2] {
    let begun = post(browser, "/oauth2/device", "client_id=any").await.json();
    let code = begun["user_code"].as_str().unwrap();
    [
        post(browser, "/keys", &format!("csrf={csrf}&label=Mine&service=api.default")).await,
        post(browser, "/device", &format!("csrf={csrf}&code={code}&answer=approve")).await,
    ]
}

async fn csrf(browser: &Browser) -> String {
    browser.open(&format!("{PORTAL}/keys")).await.form("/keys").1.remove(0).1
}

async fn status(browser: &Browser) -> u16 {
    browser.fetch(WIKI, "GET", &format!("{WIKI}/.octelium/whoami")).await.status
}

#[tokio::test]
async fn a_stolen_cookie_ends_at_the_switch_and_nothing_that_it_made_outlives_the_rotation() {
    let office = Office::start().await;
    let (cluster, node) = (&office.cluster, &office.cluster.node);
    let config =
        json!({ "kind": "ClusterConfig", "spec": { "authentication": { "personalKeyDuration": { "days": 1 } } } });
    cluster.api.apply(&[config, service("api", &office.upstream.url(), json!({}))]).await;
    let alice = office.logged_in("alice").await;
    let request = PrepareRotationRequest {
        keys: [Key::Sealing, Key::Tokens, Key::NodesCa, Key::Gossip, Key::CallersCa].map(i32::from).into(),
        is_compromised: true,
        ca_overlap_seconds: None,
    };
    let prepared = cluster.api.control().prepare_rotation(request).await.unwrap().into_inner();
    let both_cas = NamedTempFile::new().unwrap();
    fs::write(&both_cas, fs::read_to_string(&node.ca_file).unwrap() + &prepared.ca_certificate).unwrap();

    let thief = Browser::new(&[cluster.https], both_cas.path());
    for url in [PORTAL, WIKI] {
        alice.cookies(url).iter().for_each(|(name, value)| thief.set_cookie(url, name, value));
    }
    assert_eq!(who(&thief).await, "alice", "the theft is real");
    let stolen_csrf = csrf(&thief).await;
    let [key, _] = extend_access(&thief, &stolen_csrf).await;
    let with_key = get("api", "/").token(&key.element("token"));
    assert_eq!(cluster.call(&with_key).await.status, 200);
    let poll = approved_device(&thief).await;
    // Stands for a request whose cookie is read just before the switch, and whose change is planned after it.
    let logins = node.control.logins();
    let in_flight = logins.session(thief.cookies(PORTAL)[LOGIN_COOKIE].as_bytes()).await.unwrap().unwrap();

    // A node that can't store the new CA holds the rotation between the switch and the end of the old Sessions.
    let obstacle = node.ca_file.with_extension("pem.new");
    fs::create_dir(&obstacle).unwrap();
    // The call itself may be cut off by the switch.
    cluster.api.control().start_rotation(StartRotationRequest { id: prepared.id }).await.ok();
    let anonymous = Api::anonymous(cluster.https, both_cas.path(), &format!("octelium-api.{DOMAIN}"));
    let root = until("root's new token", async || anonymous.try_log_in(&prepared.root_token, &[]).await.ok()).await;
    let root = anonymous.with(&root.access_token);
    let step = async || root.control().get_rotation(GetRotationRequest {}).await.unwrap().into_inner().step();
    let credentials = || node.control.watch().borrow().count(Kind::Credential);
    let before = credentials();
    assert!(node.control.watch().borrow().get(Kind::Session, &in_flight.reference.uid).is_some());

    assert_eq!((status(&thief).await, cluster.call(&with_key).await.status), (401, 401));
    for page in extend_access(&thief, &stolen_csrf).await {
        assert!(page.next().is_some_and(|next| next.path() == "/login"), "{page:?}");
    }
    assert_eq!(post(&thief, "/oauth2/token", &poll).await.json()["error"], "expired_token");
    let key_request = CreatePersonalKeyRequest { services: vec!["api".to_owned()], ..Default::default() };
    let refusal = logins.create_key(&in_flight, &key_request, Namesake::Allow).await.unwrap_err();
    assert_eq!(refusal.reason, Reason::SessionEnded, "{refusal}");

    // A log-in of this time may still come from the thief, so it vouches for nothing either.
    let meanwhile = Browser::new(&[cluster.https], both_cas.path());
    assert_eq!(meanwhile.log_in(WIKI).await.text(), "hello");
    for page in extend_access(&meanwhile, &csrf(&meanwhile).await).await {
        assert_eq!(page.reason(), "SESSION_ENDED", "{page:?}");
    }
    assert_eq!((step().await, credentials()), (Step::Switch, before));

    fs::remove_dir(&obstacle).unwrap();
    until("the rotation's end", async || (step().await == Step::Done).then_some(())).await;
    assert_eq!([status(&thief).await, status(&meanwhile).await, cluster.call(&with_key).await.status], [401; 3]);
    let refusal = logins.create_key(&in_flight, &key_request, Namesake::Allow).await.unwrap_err();
    assert_eq!(refusal.reason, Reason::SessionEnded, "{refusal}");
    assert!(sessions_of(&root, "alice").await.is_empty());
    let alice = office.logged_in("alice").await;
    let [key, _] = extend_access(&alice, &csrf(&alice).await).await;
    assert_eq!(cluster.call(&get("api", "/").token(&key.element("token"))).await.status, 200);
}
