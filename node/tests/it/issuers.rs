//! Programs get in with the tokens of other issuers: as assertions for a Session, or as bearer tokens.

mod assertions;
mod bearer;
mod dialects;

use serde_json::json;

use crate::{
    fixtures::issuers::{AUDIENCE, Site, now},
    people::support::provider::{Key, encode},
    support::{cluster::DOMAIN, http::get},
};

#[tokio::test]
async fn o_09_o_11_a_bad_token_is_neither_an_assertion_nor_a_bearer_token() {
    let site = Site::start().await;
    let good = site.claims(json!({}));
    let unsigned = |algorithm: &str, signature: &str| {
        format!("{}.{}.{signature}", encode(json!({ "alg": algorithm, "kid": "first" }).to_string()), encode(&good))
    };
    let twice = site.issuer.script().keys[0].token("first", &good.replacen('{', r#"{"sub":"root","#, 1));
    let cases = [
        ("not.a.token".to_owned(), "isn't a signed JWT"),
        (twice, "has a member twice"),
        (unsigned("none", ""), "algorithm is `none`"),
        (unsigned("HS256", "AAAA"), "algorithm is `HS256`"),
        (Key::new("first", "ES256").token("first", &good), "signature is wrong"),
        (site.token(json!({ "pad": "x".repeat(13_000) })), "more than 16384 bytes"),
        (site.token(json!({ "iss": null })), "no valid `iss`"),
        (site.token(json!({ "iss": "https://other.test" })), r#"has the issuer "https://other.test""#),
        (site.token(json!({ "aud": null })), "no valid `aud`"),
        (site.token(json!({ "aud": "account" })), r#"`aud` is "account", not `https://octelium.test`"#),
        (site.token(json!({ "sub": null })), "no valid `sub`"),
        (site.token(json!({ "exp": null })), "no valid `exp`"),
        (site.token(json!({ "exp": now() - 300 })), "the token expired"),
        (site.token(json!({ "nbf": now() + 900 })), "s ahead"),
        (site.token(json!({ "nonce": "n" })), "the ID token of a person"),
        (site.token(json!({ "typ": "ID" })), "the ID token of a person"),
        (site.token(json!({ "token_use": "id" })), "the ID token of a person"),
        (site.token(json!({ "typ": "Refresh" })), "a refresh token"),
        (
            site.token(json!({ "events": { "http://schemas.openid.net/event/backchannel-logout": {} } })),
            "a log-out token",
        ),
        (site.token(json!({ "cnf": { "jkt": "k" } })), "no proof of possession"),
    ];
    for (token, cause) in &cases {
        site.refuses("api", token, 401, cause).await;
        let (answer, record) = site.trade(token, "").await;
        assert_eq!((answer.status, answer.json()), (401, json!({ "error": "invalid_client" })), "{cause}");
        assert!(record["error"]["cause"].as_str().unwrap().contains(cause), "{cause}: {record}");
        assert!(record["login"]["step"] == "assertion" && record["login"]["reason"].is_string(), "{record}");
    }
    assert!(site.upstream.seen().is_empty());

    // Older versions of Keycloak repeat the nonce in access tokens.
    let marked = site.token(json!({ "typ": "Bearer", "nonce": "n", "aud": ["account", AUDIENCE] }));
    assert_eq!((site.call("api", &marked).await.status, site.trade(&marked, "").await.0.status), (200, 200));
    let (_, log) = site.cluster.stop_with_text().await;
    assert!(!log.contains("eyJ"), "no record has a token");
}

#[tokio::test]
async fn the_gateways_own_identity_token_gets_nobody_in() {
    let site = Site::start().await;
    let signs = json!({ "config": { "http": { "header": { "identityToken": {} } } } });
    site.apply(&[site.service("api", signs)]).await;
    assert_eq!(site.call("api", &site.token(json!({}))).await.status, 200);
    let own = site.upstream.only().header("x-octelium-identity").unwrap().to_owned();
    let keys = site.cluster.call(&get(DOMAIN, "/.well-known/jwks.json")).await.text();
    let block =
        json!({ "issuerURL": null, "issuer": AUDIENCE, "jwksContent": keys, "audience": "https://api.octelium.test" });
    site.apply(&[site.provider("ci", json!({ "oidcIdentityToken": block, "tls": null }))]).await;
    site.refuses("api", &own, 401, "this gateway has signed").await;
    assert_eq!(site.trade(&own, "").await.0.status, 401);
}
