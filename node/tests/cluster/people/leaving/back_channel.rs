//! The provider reports a log-out.

use serde_json::{Value, json};

use super::{is_in, with};
use crate::fixtures::people::support::{
    Office, PORTAL,
    browser::{Browser, Page},
    person,
    provider::{Key, LOGOUT_EVENT},
};

/// The provider's request. `server` needs no cookies.
pub async fn report(server: &Browser, provider: &str, token: &str) -> Page {
    let (url, form) = (format!("{PORTAL}/logout/{provider}"), format!("logout_token={token}"));
    server.send("POST", &url, &[("Content-Type", "application/x-www-form-urlencoded")], &form).await.0
}

/// Case 31.
#[tokio::test]
async fn a_session_id_ends_one_log_in_and_a_subject_ends_all() {
    let office = Office::start().await;
    let mut browsers = Vec::new();
    for (name, sid) in
        [("alice", Some("a")), ("alice", Some("b")), ("alice", Some("c")), ("bob", Some("d")), ("bob", None)]
    {
        browsers.push(office.visit_as(with(name, json!({ "sid": sid }))).await.0);
    }
    let server = office.browser();
    let mut token = String::new();
    for (claims, left) in [
        (json!({ "sid": "unknown" }), [true; 5]),
        (json!({ "sub": "id-of-alice", "sid": "d" }), [true; 5]),
        (json!({ "sid": "a" }), [false, true, true, true, true]),
        // A log-in whose ID token had no `sid` could be the one that is meant.
        (json!({ "sub": "id-of-bob", "sid": "e" }), [false, true, true, true, false]),
        (json!({ "sub": "id-of-alice" }), [false, false, false, true, false]),
    ] {
        token = office.provider.script().logout_token(&claims);
        let page = report(&server, "company", &token).await;
        assert_eq!(
            (page.status, page.header("cache-control"), page.header("set-cookie")),
            (200, Some("no-store"), None)
        );
        for (browser, is_left) in browsers.iter().zip(left) {
            assert_eq!(is_in(browser).await, is_left, "{claims}");
        }
    }

    let again = office.logged_in("alice").await;
    let replayed = report(&server, "company", &token).await;
    let record = office.cluster.record_of(&replayed).await;
    assert_eq!(record["login"], json!({ "step": "backchannel", "provider": "company", "reason": "EXPIRED" }));
    assert!(is_in(&again).await);

    // The Sessions of a disabled provider don't come back with it.
    office.cluster.api.apply(&[office.provider.resource("second", json!({}))]).await;
    office.configure(json!({ "isDisabled": true })).await;
    let token = office.provider.script().logout_token(&json!({ "sid": "d" }));
    assert_eq!(report(&server, "company", &token).await.status, 200);
    office.configure(json!({})).await;
    assert_eq!([is_in(&again).await, is_in(&browsers[3]).await], [true, false]);
}

#[tokio::test]
async fn only_a_valid_logout_token_counts() {
    let office = Office::start().await;
    let (alice, server) = (office.logged_in("alice").await, office.browser());
    let token = |more: Value| {
        let mut claims = json!({ "sub": person("alice")["sub"] });
        claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        office.provider.script().logout_token(&claims)
    };
    let valid = token(json!({}));
    let claims = valid.split('.').nth(1).unwrap();
    let wrong = [
        (json!({ "events": null }), "`events`"),
        (json!({ "events": { LOGOUT_EVENT: null, "other": {} } }), "`events`"),
        (json!({ "events": { LOGOUT_EVENT: true } }), "`events`"),
        (json!({ "nonce": "n" }), "`nonce`"),
        (json!({ "sub": null }), "`sub`"),
        (json!({ "sid": 7 }), "`sid`"),
        (json!({ "jti": null }), "`jti`"),
        (json!({ "iat": null }), "`iat`"),
        (json!({ "iat": 1 }), "expired"),
        (json!({ "exp": 1 }), "expired"),
        (json!({ "aud": "another" }), "`aud`"),
        (json!({ "iss": "https://other.test" }), "`iss`"),
    ];
    let forged = Key::new("first", "ES256").token("first", "{}");
    let (header, signature) = (forged.split('.').next().unwrap(), forged.rsplit('.').next().unwrap());
    let unsigned = [
        (format!("{header}.{claims}.{signature}"), "signature"),
        (format!("eyJhbGciOiJub25lIn0.{claims}."), "`none`"),
        (String::new(), "isn't a signed JWT"),
    ];
    for (token, cause) in wrong.map(|(more, cause)| (token(more), cause)).into_iter().chain(unsigned) {
        let page = report(&server, "company", &token).await;
        assert_eq!((page.status, &page.json()["error"]), (400, &json!("invalid_request")), "{cause}");
        assert!(office.cause_of(&page).await.contains(cause), "{cause}: {}", office.cause_of(&page).await);
    }
    assert_eq!(report(&server, "unknown", &valid).await.status, 400);
    // A provider's word ends only its own log-ins.
    office.cluster.api.apply(&[office.provider.resource("second", json!({}))]).await;
    assert_eq!(report(&server, "second", &token(json!({}))).await.status, 200);
    assert!(is_in(&alice).await);

    assert_eq!(report(&server, "company", &valid).await.status, 200);
    assert!(!is_in(&alice).await);
}
