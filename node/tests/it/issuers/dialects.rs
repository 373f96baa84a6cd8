//! Tokens and keys of issuers that differ from the usual ones.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use super::assertions::outcome;
use crate::{
    fixtures::issuers::Site,
    people::support::provider::{Key, encode},
    support::manifest::resource,
};

#[tokio::test]
async fn authentiks_access_tokens_pass_and_id_tokens_need_a_setting() {
    let site = Site::start().await;
    let acr = "goauthentik.io/providers/oauth2/default";
    let access = site.token(json!({ "acr": acr, "nonce": "n", "azp": "orders", "uid": "mBq3" }));
    assert_eq!(site.call("api", &access).await.status, 200);
    let id_tokens = [json!({ "acr": acr, "nonce": "n" }), json!({ "nonce": "n", "azp": "orders", "uid": "ann" })]
        .map(|claims| site.token(claims));
    for token in &id_tokens {
        site.refuses("api", token, 401, "`allowIDTokens`").await;
    }
    site.apply(&[site.provider("ci", json!({ "oidcIdentityToken": { "allowIDTokens": true } }))]).await;
    assert_eq!(site.call("api", &id_tokens[0]).await.status, 200);
    site.refuses("api", &site.token(json!({ "typ": "Refresh", "nonce": "n" })), 401, "a refresh token").await;
}

#[tokio::test]
async fn duendes_clients_are_known_by_their_id_and_never_taken_for_people() {
    let site = Site::start().await;
    let user = |name: &str, kind: &str| {
        let identities = json!({ "identities": [{ "identityProvider": "ci", "identifier": name }] });
        resource("User", name, json!({ "type": kind, "authentication": identities }))
    };
    let token = |client: Value| {
        let claims = site.claims(json!({ "sub": null, "client_id": client, "scope": ["orders"] }));
        site.issuer.script().keys[0].sign(&json!({ "alg": "ES256", "kid": "first", "typ": "at+jwt" }), &claims)
    };
    let limit = json!({ "name": "limit", "condition": { "matchAny": true }, "rateLimit": { "limit": 1, "window": { "hours": 1 } } });
    let limited = site.service("limited", json!({ "config": { "http": { "plugins": [limit] } } }));
    site.apply(&[user("billing", "WORKLOAD"), limited]).await;
    assert_eq!(outcome(&site, &token(json!("billing"))).await, "billing");
    for (client, status) in [("one", 200), ("one", 429), ("two", 200)] {
        assert_eq!(site.call("limited", &token(json!(client))).await.status, status, "each has its own Session");
    }
    site.refuses("api", &token(Value::Null), 401, "no valid `sub`").await;

    let for_people = site.provider("ci", json!({ "oidcIdentityToken": { "isBearerOnly": true }, "userRules": null }));
    site.apply(&[for_people, user("ann", "HUMAN")]).await;
    assert_eq!(site.call("api", &site.token(json!({ "sub": "ann" }))).await.status, 200);
    site.refuses("api", &token(json!("ann")), 401, "NO_USER").await;
}

#[tokio::test]
async fn es512_works_also_if_a_coordinate_lacks_its_leading_zero() {
    let site = Site::start().await;
    let x_of = |key: &Key| URL_SAFE_NO_PAD.decode(key.jwk()["x"].as_str().unwrap()).unwrap();
    let short = std::iter::repeat_with(|| Key::new("short", "ES512")).find(|key| x_of(key)[0] == 0).unwrap();
    let mut jwk = short.jwk();
    jwk["x"] = json!(encode(&x_of(&short)[1..]));
    site.issuer.script().other_keys = vec![jwk];
    site.issuer.script().keys.push(Key::new("whole", "ES512"));
    let claims = site.claims(json!({}));
    for token in [site.token(json!({})), short.token("short", &claims)] {
        assert_eq!(site.call("api", &token).await.status, 200);
    }
    site.refuses("api", &short.token("whole", &claims), 401, "signature is wrong").await;
    site.refuses("api", &short.token("first", &claims), 401, "no key `first`").await;
}
