//! An issuer's keys rotate, hang or are too large.

use serde_json::json;

use crate::{
    fixtures::{issuers::Site, people::support::provider::Key},
    support::{
        until,
        upstream::{Reply, answer},
    },
};

#[tokio::test]
async fn a_new_key_is_fetched_and_a_withdrawn_one_refused() {
    let site = Site::start().await;
    let by_url =
        json!({ "issuerURL": null, "issuer": site.issuer.url, "jwksURL": format!("{}/jwks", site.issuer.url) });
    site.apply(&[site.provider("ci", json!({ "oidcIdentityToken": by_url }))]).await;
    site.issuer.script().other_keys = vec![json!({ "kty": "RSA", "use": "enc", "n": "AQAB", "e": "AQAB" })];
    let [first, later] = [1, 2].map(|id| site.token(json!({ "jti": id })));
    assert_eq!(site.call("api", &first).await.status, 200);
    site.issuer.script().keys = vec![Key::new("second", "RS256")];
    assert_eq!(site.call("api", &site.token(json!({}))).await.status, 200);
    site.refuses("api", &later, 401, "no key `first`").await;
    assert!(site.issuer.requests("/.well-known/openid-configuration").is_empty());
}

#[tokio::test]
async fn known_keys_keep_working_while_the_jwks_hangs_or_is_too_large() {
    let site = Site::start().await;
    assert_eq!(site.call("api", &site.token(json!({}))).await.status, 200);
    site.issuer.script().intercept = Some(Box::new(|path| (path == "/jwks").then_some(Reply::Hang)));
    let unknown = Key::new("next", "ES256").token("next", &site.claims(json!({})));
    let meanwhile = async {
        until("the fetch", async || (site.issuer.requests("/jwks").len() == 2).then_some(())).await;
        // The keys outlast a change of the rules.
        site.apply(&[site.provider("ci", json!({ "admission": { "matchAny": true } }))]).await;
        let new = site.token(json!({ "jti": 1 }));
        assert_eq!((site.call("api", &new).await.status, site.trade(&new, "").await.0.status), (200, 200));
    };
    tokio::join!(site.refuses("api", &unknown, 401, "newer keys can't be fetched"), meanwhile);

    // A provider that has never had keys can't tell a good token from a bad one.
    site.issuer.script().intercept =
        Some(Box::new(|path| (path == "/jwks").then(|| answer("200 OK", &[], " ".repeat(300 << 10)))));
    site.apply(&[
        site.provider("new", json!({ "oidcIdentityToken": { "audience": "new" } })),
        site.service("other", json!({ "authentication": { "bearerProviders": ["new"] } })),
    ])
    .await;
    let token = site.token(json!({ "aud": "new" }));
    site.refuses("other", &token, 503, "new: PROVIDER_UNAVAILABLE").await;
    assert_eq!(site.call("api", &site.token(json!({ "jti": 2 }))).await.status, 200);
    site.issuer.script().intercept = None;
    until("the keys", async || (site.call("other", &token).await.status == 200).then_some(())).await;
}
