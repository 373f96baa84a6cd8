//! Tasks from `/oauth2/token` (RFC 8693).

use octelium_api::control::ListTasksRequest;
use serde_json::{Value, json};
use url::form_urlencoded::Serializer;

use crate::{
    fixtures::{
        issuers::{Site, now},
        people::support::provider::Key,
    },
    support::{
        cluster::DOMAIN,
        http::post,
        manifest::{merge, service},
        until,
    },
};

const ACCESS_TOKEN: &str = "urn:ietf:params:oauth:token-type:access_token";

async fn send(site: &Site, endpoint: &str, fields: Value) -> Value {
    let pairs = fields.as_object().unwrap().iter().map(|(name, value)| (name, value.as_str().unwrap()));
    let form = Serializer::new(String::new()).extend_pairs(pairs).finish();
    let call = post(DOMAIN, &format!("/oauth2/{endpoint}"), form);
    site.cluster.call(&call.header("Content-Type", "application/x-www-form-urlencoded")).await.json()
}

async fn exchange(site: &Site, subject: &str, more: Value) -> Value {
    let grant = "urn:ietf:params:oauth:grant-type:token-exchange";
    let mut fields = json!({ "grant_type": grant, "subject_token": subject, "subject_token_type": ACCESS_TOKEN });
    merge(&mut fields, more);
    send(site, "token", fields).await
}

fn token_of(answer: &Value) -> &str {
    answer["access_token"].as_str().unwrap_or_else(|| panic!("{answer}"))
}

#[tokio::test]
async fn a_token_is_traded_for_a_narrower_one() {
    let site = Site::start().await;
    site.apply(&[site.service("other", json!({}))]).await;
    let api = &site.cluster.api;
    let (alice, (id, secret), agent) =
        (api.caller("alice").await, api.oauth2_client("agent").await, api.caller("agent").await);
    let asked = json!({
        "resource": "https://api.octelium.test/mcp", "scope": "tool:get_*", "budget": "2", "expires_in": "10m",
        "actor_token": agent, "actor_token_type": ACCESS_TOKEN,
    });
    let answer = exchange(&site, &alice, asked).await;
    let token = token_of(&answer);
    let (task_id, scope) = (&answer["task_id"], "service:api.default tool:get_*");
    let expected = json!({
        "access_token": token, "issued_token_type": ACCESS_TOKEN, "token_type": "Bearer", "expires_in": 600,
        "scope": scope, "task_id": task_id,
    });
    assert_eq!(answer, expected);
    assert_eq!((site.call("api", token).await.status, site.call("other", token).await.status), (200, 403));
    for (more, error) in [
        (json!({ "audience": "other" }), "invalid_target"),
        (json!({ "resource": "https://nothing.octelium.test" }), "invalid_target"),
        (json!({ "scope": "service:other" }), "invalid_scope"),
        (json!({ "scope": "tool:*" }), "invalid_scope"),
        (json!({ "scope": "api:*" }), "invalid_scope"),
        (json!({ "budget": "3" }), "invalid_request"),
        (json!({ "options": "%7B%22budget%22%3A3%7D" }), "invalid_request"),
        (json!({ "expires_in": "601" }), "invalid_request"),
        (json!({ "subject_token": secret }), "invalid_request"),
        (json!({ "subject_token_type": "" }), "invalid_request"),
        (json!({ "actor_token": token, "actor_token_type": ACCESS_TOKEN }), "invalid_request"),
        (json!({ "requested_token_type": "urn:ietf:params:oauth:token-type:refresh_token" }), "invalid_request"),
        (json!({ "client_id": id, "client_secret": "wrong" }), "invalid_client"),
    ] {
        assert_eq!(exchange(&site, token, more.clone()).await["error"], error, "{more}");
    }
    let about = json!({ "token": token, "client_id": id, "client_secret": secret });
    let told = send(&site, "introspect", about.clone()).await;
    assert_eq!([&told["username"], &told["act"]["preferred_username"], &told["scope"]], ["alice", "agent", scope]);
    let child = exchange(&site, token, json!({})).await;
    assert_eq!(send(&site, "revoke", about.clone()).await, json!({}));
    assert_eq!(send(&site, "introspect", about).await, json!({ "active": false }));
    assert_eq!((site.call("api", token_of(&child)).await.status, site.call("api", &alice).await.status), (401, 200));
}

#[tokio::test]
async fn a_task_whose_actor_is_locked_is_refused_but_can_be_listed_and_ended() {
    let site = Site::start().await;
    let api = &site.cluster.api;
    let (alice, agent) = (api.caller("alice").await, api.caller("agent").await);
    let acting = |name: &str| json!({ "name": name, "actor_token": agent, "actor_token_type": ACCESS_TOKEN });
    let kept = exchange(&site, &alice, acting("kept")).await;
    let ended = exchange(&site, &alice, acting("ended")).await;
    let child = api.task(token_of(&kept), json!({ "name": "child" })).await.token;
    let statuses = async || {
        let mut all = Vec::new();
        for token in [token_of(&kept), child.as_str(), token_of(&ended)] {
            all.push(site.call("api", token).await.status);
        }
        all
    };
    assert_eq!(statuses().await, [200, 200, 200]);

    site.set_lock("User", "agent", true).await;
    assert_eq!(statuses().await, [401, 401, 401]);
    assert_eq!(exchange(&site, &child, json!({})).await["error"], "invalid_request");
    let as_alice = api.with(&alice);
    let listed = as_alice.control().list_tasks(ListTasksRequest::default()).await.unwrap();
    assert_eq!(listed.into_inner().items.len(), 3);
    as_alice.end_task("ended").await.unwrap();

    site.set_lock("User", "agent", false).await;
    assert_eq!(statuses().await, [200, 200, 401]);
}

#[tokio::test]
async fn the_task_of_a_jwt_has_its_services_and_ends_by_its_time_or_with_its_key() {
    let site = Site::start().await;
    let trust = async |key: &Key| {
        let content = json!({ "keys": [key.jwk()] }).to_string();
        let block =
            json!({ "issuerURL": null, "issuer": site.issuer.url, "jwksContent": content, "isBearerOnly": true });
        site.apply(&[site.provider("ci", json!({ "oidcIdentityToken": block, "tls": null }))]).await;
    };
    let (key, expires_unix) = (Key::new("a", "ES256"), now() + 900);
    trust(&key).await;
    site.apply(&[service("plain", &site.upstream.url(), json!({}))]).await;
    let jwt = key.token("a", &site.claims(json!({ "exp": expires_unix })));
    let foreign = key.token("a", &site.claims(json!({ "aud": "another" })));
    assert_eq!(exchange(&site, &foreign, json!({})).await["error"], "invalid_request");
    assert_eq!(exchange(&site, &jwt, json!({ "audience": "plain" })).await["error"], "invalid_target");
    let answer = exchange(&site, &jwt, json!({})).await;
    let child = site.cluster.api.task(token_of(&answer), json!({})).await.token;
    let stored = site.cluster.api.session_of(&site.cluster, &child).await;
    assert_eq!(stored.spec.unwrap().expires_at.unwrap().seconds, expires_unix);
    site.cluster.node.control.sweep().await.unwrap();
    assert_eq!((site.call("api", &child).await.status, site.call("plain", &child).await.status), (200, 403));
    trust(&Key::new("b", "ES256")).await;
    until("the task's end", async || (site.call("api", &child).await.status == 401).then_some(())).await;
}
