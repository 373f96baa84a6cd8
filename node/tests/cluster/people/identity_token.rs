//! The signed token that tells an application who calls.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::{
    fixtures::people::support::{Office, PORTAL, WIKI, application, person, sessions_of, web},
    support::{
        cluster::{Cluster, DOMAIN},
        http::get,
        manifest::resource,
        upstream::{Upstream, answer},
    },
};

/// The claims of a token that a key of the JWKS has signed.
fn verified(token: &str, jwks: &Value) -> Value {
    let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).unwrap();
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let (header, claims) = signed.split_once('.').unwrap();
    let [header, claims] = [header, claims].map(|part| serde_json::from_slice::<Value>(&decode(part)).unwrap());
    let key = jwks["keys"].as_array().unwrap().iter().find(|key| key["kid"] == header["kid"]).unwrap();
    assert_eq!([&header["alg"], &key["alg"], &key["crv"], &key["use"]], ["ES256", "ES256", "P-256", "sig"]);
    assert_eq!(key.get("d"), None);
    let point = [vec![4], decode(key["x"].as_str().unwrap()), decode(key["y"].as_str().unwrap())].concat();
    UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, point).verify(signed.as_bytes(), &decode(signature)).unwrap();
    claims
}

fn sending(block: Value) -> Value {
    json!({ "config": { "http": { "header": { "identityToken": block } } } })
}

/// Case 40. `octelium_tokens::identity` tests the rotation.
#[tokio::test]
async fn the_token_names_the_person_and_only_the_chosen_groups() {
    let office = Office::without_users().await;
    let names: Vec<_> = (0..300).map(|number| format!("group-{number}")).collect();
    let mut all: Vec<_> = names.iter().map(|name| resource("Group", name, json!({}))).collect();
    all.push(web("wiki", &office.upstream, sending(json!({ "groups": ["group-299", "staff"] }))));
    office.cluster.api.apply(&all).await;
    let rules: Vec<_> = names.iter().map(|name| json!({ "group": name, "from": name })).collect();
    office.configure(json!({ "groupRules": rules })).await;
    let mut claims = person("alice");
    (claims["groups"], claims["name"]) = (json!(names), json!("Alice Müller"));
    let (browser, page) = office.visit_as(claims).await;
    assert_eq!(page.text(), "hello", "{page:?}");
    let token = office.upstream.only().header("x-octelium-identity").unwrap().to_owned();
    assert!(token.len() < 1024, "{token}");

    let jwks = browser.step(&format!("{PORTAL}/.well-known/jwks.json")).await.json();
    let said = verified(&token, &jwks);
    let session = sessions_of(&office.cluster.api, "alice-*").await.remove(0);
    let name = office.name_of("alice-*").await;
    let expected = |iat: &Value, sub: &str| {
        json!({
            "iss": PORTAL, "aud": WIKI, "sub": sub, "sid": session.metadata.as_ref().unwrap().uid,
            "iat": iat, "exp": iat.as_i64().unwrap() + 300,
            "preferred_username": name, "email": "alice@example.com", "name": "Alice Müller", "groups": ["group-299"],
        })
    };
    let uid = office.user("alice-*").await.metadata.unwrap().uid;
    assert_eq!(said, expected(&said["iat"], &uid));
    let me = browser.fetch(WIKI, "GET", &format!("{WIKI}/.octelium/whoami")).await.json();
    assert_eq!(me, expected(&me["iat"], &uid));

    browser.send("GET", WIKI, &[("X-Octelium-Identity", "mine"), ("X_Octelium_Identity", "mine")], "").await;
    let seen = office.upstream.only();
    assert!(seen.header("x-octelium-identity") == Some(token.as_str()) && !seen.text().contains("mine"), "{seen:?}");
    office.configure(json!({ "groupRules": null })).await;
    browser.open(WIKI).await;
    assert_eq!(verified(office.upstream.only().header("x-octelium-identity").unwrap(), &jwks)["groups"], json!([]));
}

#[tokio::test]
async fn programs_get_a_token_too_where_no_log_in_is_offered() {
    let (cluster, upstream) = (Cluster::start().await, application().await);
    cluster.api.apply(&[web("wiki", &upstream, sending(json!({ "header": "Authorization" })))]).await;
    let jwks = cluster.call(&get(DOMAIN, "/.well-known/jwks.json")).await.json();
    for name in ["first", "second"] {
        cluster.call(&get("wiki", "/").token(&cluster.api.caller(name).await)).await;
        let seen = upstream.only();
        let token = seen.header("authorization").unwrap().strip_prefix("Bearer ").unwrap();
        assert_eq!(verified(token, &jwks)["preferred_username"], name);
        assert_eq!(cluster.call(&get("wiki", "/").token(token)).await.status, 401, "it opens nothing at the gateway");
    }
}

#[tokio::test]
async fn the_cache_keeps_responses_to_different_people_apart() {
    let office = Office::start().await;
    let echo = Upstream::start(|seen| {
        answer("200 OK", &[("Cache-Control", "max-age=600")], seen.header("x-octelium-identity").unwrap())
    })
    .await;
    let mut more = sending(json!({}));
    more["config"]["http"]["plugins"] = json!([{ "name": "cache", "condition": { "matchAny": true }, "cache": {} }]);
    office.cluster.api.apply(&[web("wiki", &echo, more)]).await;
    let jwks = office.cluster.call(&get(DOMAIN, "/.well-known/jwks.json")).await.json();
    for name in ["alice", "bob", "alice"] {
        let (_, page) = office.visit_as(person(name)).await;
        assert_eq!(verified(&page.text(), &jwks)["preferred_username"], name);
        assert!(page.header("cache-status").is_some(), "{page:?}");
    }
}
