//! What a SCIM token can't do, and what becomes of bad calls.

use std::time::{Duration, SystemTime};

use futures_util::future::join_all;
use octelium_api::{control::UnlinkUserRequest, core::credential_token};
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::members;
use crate::{
    fixtures::people::{
        scim::client::{Scim, TOKEN, account, enable, provisioned},
        support::{WIKI, person, provider::Key, web},
    },
    people::accounts::{human, outcome, with},
    support::{
        cluster::DOMAIN,
        http::{get, post},
        manifest::{resource, secret},
    },
};

#[tokio::test]
async fn a_token_reaches_only_the_people_of_its_provider() {
    let (office, mut scim) = provisioned(json!({})).await;
    let api = &office.cluster.api;
    office.logged_in("alice").await;
    let identities = json!([{ "identityProvider": "second", "identifier": "robot" }]);
    let robot =
        resource("User", "robot", json!({ "type": "WORKLOAD", "authentication": { "identities": identities } }));
    let second = office.provider.resource(
        "second",
        json!({ "scim": { "token": { "fromSecret": "other" } }, "trustedEmailDomains": ["example.com"] }),
    );
    let mut other = Scim::at(office.cluster.https, &office.cluster.node.ca_file).await;
    (other.provider, other.token) = ("second", "dummy-scim-token-of-the-second-0123456789");
    api.apply(&[secret("other", other.token), second, robot, human("guest", "guest@other.test")]).await;
    let bob = scim.create("Users", &account("bob")).await;
    let theirs = scim.create("Groups", &json!({ "displayName": "theirs" })).await;
    let before = api.versions().await;

    let refused = [
        (account("alice"), "another provider"),
        (account("bob"), "another provider"),
        (json!({ "userName": "robot" }), "isn't a person"),
        (json!({ "userName": "guest@other.test" }), "trustedEmailDomains"),
    ];
    for (person, why) in refused {
        let answer = other.send("POST", "Users", &person).await;
        assert!(answer.status == 409 && answer.text().contains(why), "{}", answer.text());
    }
    let mut ids = vec![bob];
    for name in ["root", "robot", "alice", "guest"] {
        ids.push(office.user(name).await.metadata.unwrap().uid);
    }
    let body = json!({ "userName": "x", "displayName": "x", "active": false, "Operations": [] });
    for path in ids.iter().map(|id| format!("Users/{id}")).chain(["Users/root".to_owned(), format!("Groups/{theirs}")])
    {
        for method in ["GET", "PUT", "PATCH", "DELETE"] {
            assert_eq!(other.send(method, &path, &body).await.status, 404, "{method} {path}");
        }
    }
    let group = format!("Groups/{}", other.create("Groups", &json!({ "displayName": "theirs" })).await);
    other.patch(&group, &[members("add", &ids.iter().map(String::as_str).collect::<Vec<_>>())]).await;
    assert_eq!(other.get(&group).await["members"], json!([]));
    assert!(other.find("Users", &format!(r#"id eq "{}""#, ids[0])).await.is_empty());
    assert_eq!(other.get("Users").await["totalResults"], 0);
    let changed: Vec<_> = api.versions().await.into_iter().filter(|one| !before.contains(one)).collect();
    assert!(changed.iter().all(|(kind, ..)| *kind != "User"), "{changed:?}");
    assert_ne!(other.create("Users", &account("root")).await, ids[1]);
    other.provider = "company";
    assert_eq!(other.send("GET", "Users", &Value::Null).await.status, 401);
}

#[tokio::test]
async fn no_change_of_an_address_leads_into_a_user_that_has_more() {
    let (office, mut scim) = provisioned(json!({})).await;
    office.cluster.api.apply(&[human("admin", "admin@example.com")]).await;
    let mut ids = Vec::new();
    for name in ["admin", "made", "used", "fresh"] {
        ids.push(scim.create("Users", &account(name)).await);
    }
    let mut granted = human(&office.name_of("made-*").await, "made@example.com");
    granted["spec"]["groups"] = json!(["staff"]);
    office.cluster.api.apply(&[granted]).await;
    assert_eq!(outcome(&office, person("used")).await, "used-*");
    let cases = [("admin", "NO_USER"), ("made-*", "NO_USER"), ("used-*", "LINKED_TO_ANOTHER"), ("fresh-*", "fresh-*")];
    for (id, (user, expected)) in ids.iter().zip(cases) {
        let name = user.trim_end_matches("-*");
        let other = format!("not-{name}");
        assert_eq!(scim.send("PUT", &format!("Users/{id}"), &account(&other)).await.status, 200);
        let address = office.user(user).await.spec.unwrap().email;
        assert_eq!(address == format!("{name}@example.com"), name != "fresh", "{address}");
        assert_eq!(outcome(&office, person(&other)).await, expected);
    }
    assert_eq!(outcome(&office, person("made")).await, "made-*");

    // Policies may name an address, so one that the log-in doesn't bear out goes.
    let mut chief = account("chief");
    chief["externalId"] = json!("id-of-eve");
    scim.create("Users", &chief).await;
    assert_eq!(outcome(&office, with("eve", json!({ "email_verified": false }))).await, "chief-*");
    assert_eq!(office.user("chief-*").await.spec.unwrap().email, "");
}

#[tokio::test]
async fn a_deactivation_ends_keys_and_jwts_and_outlasts_apply_and_delete() {
    let (office, mut scim) = provisioned(json!({})).await;
    let (api, signer) = (&office.cluster.api, Key::new("k", "ES256"));
    let keys = json!({ "keys": [signer.jwk()] }).to_string();
    let issuer = json!({
        "oidcIdentityToken": { "jwksContent": keys, "issuer": "https://issuer.test", "audience": "wiki", "isBearerOnly": true },
        "userRules": [{ "emailEval": "ctx.assertionMap.email", "condition": { "match": "ctx.assertionMap.email_verified" } }],
    });
    let end = Timestamp::from(SystemTime::now() + Duration::from_secs(3600));
    let key =
        resource("Credential", "laptop", json!({ "type": "API_KEY", "user": "ann", "expiresAt": end.to_string() }));
    let wiki = web("wiki", &office.upstream, json!({ "authentication": { "bearerProviders": ["tokens"] } }));
    api.apply(&[human("ann", "ann@example.com"), key, resource("IdentityProvider", "tokens", issuer), wiki]).await;
    let credential_token::Type::AccessToken(key) = api.generate("laptop").await else { panic!("an access token") };
    let claims = with("ann", json!({ "iss": "https://issuer.test", "aud": "wiki", "exp": end.seconds }));
    let tokens = [key.access_token, signer.token("k", &claims.to_string())];
    let work = async || {
        let calls = tokens.each_ref().map(|token| get("wiki", "/").token(token));
        [office.cluster.call(&calls[0]).await.status == 200, office.cluster.call(&calls[1]).await.status == 200]
    };
    let id = scim.create("Users", &account("ann")).await;
    assert_eq!(work().await, [true, true]);
    scim.set_active(&id, false).await;
    assert_eq!(work().await, [false, false]);
    scim.set_active(&id, true).await;
    assert_eq!(work().await, [false, true], "a key stays revoked");

    let browser = office.logged_in("ann").await;
    assert_eq!(scim.send("DELETE", &format!("Users/{id}"), &Value::Null).await.status, 204);
    assert_eq!(scim.send("GET", &format!("Users/{id}"), &Value::Null).await.status, 404);
    assert_eq!(browser.fetch(WIKI, "GET", WIKI).await.status, 401);
    for address in ["other@example.com", "ann@example.com"] {
        let mut ann = human("ann", address);
        ann["status"] = json!({ "provisions": [] });
        api.apply(&[ann]).await;
    }
    assert_eq!((work().await, outcome(&office, person("ann")).await.as_str()), ([false, false], "BLOCKED"));
    let mut successor = account("ann");
    successor["externalId"] = json!("somebody-else");
    assert!(scim.send("POST", "Users", &successor).await.text().contains("--unlink company"));
    assert_eq!(scim.create("Users", &account("ann")).await, id);
    scim.set_active(&id, false).await;
    api.control()
        .unlink_user(UnlinkUserRequest { user: "ann".into(), identity_provider: "company".into() })
        .await
        .unwrap();
    assert_eq!(outcome(&office, person("ann")).await, "ann");
}

#[tokio::test]
async fn bad_calls_change_nothing_and_each_leaves_a_record() {
    let (office, mut scim) = provisioned(json!({})).await;
    let (cluster, user) = (&office.cluster, format!("Users/{}", scim.create("Users", &account("ann")).await));
    let record = cluster.record("the POST", |record| record["login"]["step"] == "scim").await;
    assert_eq!((&record["login"]["provider"], &record["error"]), (&json!("company"), &Value::Null));
    scim.create("Users", &account("bob")).await;
    let shown = scim.get(&user).await;
    let after_one =
        |operation: Value| json!({ "Operations": [{ "op": "add", "path": "displayName", "value": "x" }, operation] });
    let user = user.as_str();
    let cases = [
        ("GET", "Users?filter=userName+co+%22a%22", Value::Null, "invalidFilter"),
        ("GET", "Users?filter=active+eq+true", Value::Null, "invalidFilter"),
        ("GET", "Users?count=many", Value::Null, "invalidValue"),
        ("POST", "Users", json!([]), "invalidSyntax"),
        ("POST", "Users", json!({ "userName": "x".repeat(1025) }), "invalidValue"),
        ("POST", "Users", json!({ "userName": "ANN@example.com" }), "uniqueness"),
        ("PUT", user, account("bob"), "uniqueness"),
        ("PATCH", user, after_one(json!({ "op": "move" })), "invalidSyntax"),
        ("PATCH", user, after_one(json!({ "op": "remove" })), "noTarget"),
        ("PATCH", user, after_one(json!({ "op": "remove", "path": "emails[" })), "invalidPath"),
        ("PATCH", user, after_one(json!({ "op": "add", "path": "active", "value": "no" })), "invalidValue"),
    ];
    for (method, path, body, kind) in cases {
        let answer = scim.send(method, path, &body).await;
        assert_eq!(answer.json()["scimType"], kind, "{method} {path} {body}");
        assert_eq!(cluster.record_of(&answer).await["login"]["reason"], kind);
    }
    assert_eq!(scim.get(user).await, shown);
    let (users, call) = ("/scim/company/v2/Users", async |bytes: Vec<u8>| {
        let mut connection = cluster.connect_tls(DOMAIN).await;
        connection.send(bytes).await;
        connection.answer().await
    });
    assert_eq!(cluster.call(&get(DOMAIN, users).token(TOKEN)).await.status, 403, "it needs HTTPS");
    let huge = |token| {
        String::from_utf8(post(DOMAIN, users, "").token(token).bytes()).unwrap().replace(": 0\r", ": 5000000\r")
    };
    assert_eq!([call(huge(TOKEN).into()).await.status, call(huge("wrong").into()).await.status], [413, 401]);

    let cause = async |token: &str| {
        let answer = call(get(DOMAIN, users).token(token).bytes()).await;
        assert_eq!((answer.status, answer.header("www-authenticate")), (401, Some("Bearer")));
        office.cluster.record_of(&answer).await["error"]["cause"].as_str().unwrap().to_owned()
    };
    assert!(cause(&TOKEN[1..]).await.contains("isn't the one"));
    cluster.api.apply(&[secret("scim-token", "short")]).await;
    assert!(cause("short").await.contains("fewer than 32"));
    cluster.api.apply(&[secret("scim-token", TOKEN), office.provider.resource("second", json!({}))]).await;
    office.configure(enable(json!({ "isDisabled": true }))).await;
    assert!(cause(TOKEN).await.contains("disabled"));
    office.configure(enable(json!({}))).await;
    let guesses = join_all((0..45).map(|_| call(get(DOMAIN, users).token("guess").bytes()))).await;
    assert!(guesses.iter().any(|answer| answer.status == 429));
    assert_eq!(scim.get(user).await, shown, "the right token isn't held up");
    drop(scim);
    assert!(!office.cluster.stop_with_text().await.1.contains(&TOKEN[1..]));
}
