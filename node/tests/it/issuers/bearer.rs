//! Services accept the company's own access tokens.

use octelium_api::core::ListUserOptions;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::issuers::{Site, now},
    people::support::{provider::Key, sessions_of},
    support::{
        http::{Connection, get, post},
        manifest::{only, resource, rule, service, workload},
        upstream::{Reply, Upstream, answer},
    },
};

fn http(settings: Value) -> Value {
    json!({ "config": { "http": settings } })
}

#[tokio::test]
async fn an_api_accepts_the_companys_tokens_as_the_manual_says() {
    let site = Site::start().await;
    site.apply_page("jwt.md", "https://sso.example.com/realms/corp").await;
    let alice = resource("User", "alice", json!({ "type": "HUMAN", "email": "alice@example.com" }));
    site.apply(&[alice, service("plain", &site.upstream.url(), json!({}))]).await;
    let token = |scope: &str, mut more: Value| {
        (more["aud"], more["scope"]) = (json!("orders"), json!(scope));
        site.token(more)
    };
    let person = |address: &str, is_verified: bool| json!({ "email": address, "email_verified": is_verified });
    let (before, billing) = (site.cluster.api.versions().await, token("a orders.read", json!({ "azp": "billing" })));
    for (user, token) in [("reporter", &billing), ("alice", &token("orders.read", person("Alice@example.com", true)))] {
        // The second time, the worker knows it.
        for _ in 0..2 {
            assert_eq!(site.call("orders", token).await.status, 200);
            assert!(!site.upstream.only().text().contains(token.as_str()));
        }
        let record = site.cluster.record(user, |record| record["entry"]["common"]["userRef"]["name"] == user).await;
        assert_eq!(record["entry"]["common"]["sessionRef"]["name"], format!("{user}-jwt"));
        assert!(sessions_of(&site.cluster.api, user).await.is_empty());
    }
    assert_eq!(site.cluster.api.versions().await, before);

    site.refuses("orders", &token("orders.write", json!({ "azp": "billing" })), 403, "NO_POLICY_MATCH").await;
    site.refuses("orders", &token("orders.read", person("alice@example.com", false)), 401, "company-api: NO_USER")
        .await;
    site.refuses("orders", &token("orders.read", person("bob@example.com", true)), 401, "no User has the address")
        .await;
    site.refuses("plain", &billing, 401, "has no `bearerProviders`").await;
    site.refuses("api", &billing, 401, r#"ci: TOKEN_INVALID: the token's `aud` is "orders""#).await;
    assert_eq!(site.trade(&billing, "").await.0.status, 401);
    let listed = site.cluster.api.with(&billing).core().list_user(ListUserOptions::default()).await;
    assert_eq!(listed.unwrap_err().code(), Code::Unauthenticated);

    // The claims of an assertion come from a provider that this Service hasn't listed.
    let traded = site.trade(&site.token(json!({ "scope": "orders.read" })), "").await.0.json();
    site.refuses("orders", traded["access_token"].as_str().unwrap(), 403, "NO_POLICY_MATCH").await;
    site.apply(&[resource(
        "User",
        "reporter",
        json!({ "type": "WORKLOAD", "session": { "defaultState": "PENDING" } }),
    )])
    .await;
    site.refuses("orders", &billing, 403, "SESSION_NOT_ACTIVE").await;
}

#[tokio::test]
async fn headers_limits_caches_and_levels_treat_it_as_any_caller() {
    let site = Site::start().await;
    let always = json!({ "matchAny": true });
    let tenant = json!([{ "key": "x-tenant", "eval": "ctx.claims.tenant" }]);
    let limit = json!({ "name": "limit", "condition": always, "rateLimit": { "limit": 2, "window": { "hours": 1 } } });
    let origin = Upstream::start(|_| answer("200 OK", &[("Cache-Control", "max-age=3600")], "kept")).await;
    let mut cached = http(json!({ "plugins": [{ "name": "cache", "condition": always, "cache": {} }] }));
    cached["config"]["upstream"] = json!({ "url": origin.url() });
    let is_shown = "'authorization' in ctx.request.http.headers";
    let early = json!({ "name": "early", "phase": "PRE_AUTH", "condition": { "match": is_shown }, "direct": { "statusCode": 418 } });
    let models = json!({ "mode": "LLM", "config": { "llm": { "protocol": "ANTHROPIC" } } });
    let levels = json!([{ "aal": "AAL2", "condition": { "match": "'otp' in ctx.assertionMap.amr" } }]);
    site.apply(&[
        site.provider("ci", json!({ "aalRules": levels })),
        site.service("passes", http(json!({ "header": { "authorizationMode": "PASS", "addRequestHeaders": tenant } }))),
        site.service("hidden", only(&[rule("ALLOW", &format!("!({is_shown})"))])),
        site.service("early", http(json!({ "plugins": [early] }))),
        site.service("models", models),
        site.service("limited", http(json!({ "plugins": [limit] }))),
        site.service("cached", cached),
        site.service("strong", json!({ "authentication": { "minAAL": "AAL2", "maxAge": { "hours": 1 } } })),
    ])
    .await;
    let token = site.token(json!({ "tenant": "a" }));
    assert_eq!(site.call("passes", &token).await.status, 200);
    let seen = site.upstream.only();
    assert_eq!([seen.header("authorization"), seen.header("x-tenant")], [Some(&*format!("Bearer {token}")), Some("a")]);
    let prompt = json!({ "model": "m", "max_tokens": 1, "messages": [{ "role": "user", "content": "hi" }] });
    let asked = post("models", "/v1/messages", prompt.to_string()).header("Content-Type", "application/json");
    site.cluster.call(&asked.header("X-Api-Key", &token).token("placeholder")).await;
    assert!(!site.upstream.only().text().contains(&token));
    assert_eq!((site.call("hidden", &token).await.status, site.call("early", &token).await.status), (200, 200));
    for (subject, id, status) in [("job", 1, 200), ("job", 2, 200), ("job", 3, 429), ("other", 4, 200)] {
        assert_eq!(
            site.call("limited", &site.token(json!({ "sub": subject, "jti": id }))).await.status,
            status,
            "{id}"
        );
    }
    for (token, fetched) in [(&token, 1), (&token, 1), (&site.token(json!({ "tenant": "b" })), 2)] {
        assert_eq!((site.call("cached", token).await.status, origin.seen().len()), (200, fetched));
    }
    for (claims, code) in [
        (json!({}), "STEP_UP_REQUIRED"),
        (json!({ "amr": ["otp"], "auth_time": now() - 7200 }), "STEP_UP_REQUIRED"),
        (json!({ "amr": ["otp"] }), ""),
    ] {
        assert_eq!(site.call("strong", &site.token(claims.clone())).await.code(), code, "{claims}");
    }
}

/// An event stream that has begun.
async fn open(site: &Site, token: &str, path: &str) -> Connection {
    let mut connection = site.cluster.connect().await;
    connection.send(get("events", path).token(token).bytes()).await;
    while !connection.received().contains("data: 1") {
        assert!(
            connection.more().await > 0 && !connection.received().contains("x-octelium-error"),
            "{}",
            connection.received()
        );
    }
    connection
}

async fn is_ended_by(site: &Site, mut stream: Connection, path: &str, code: &str) {
    stream.rest().await;
    let is_it = |record: &Value| record["error"].is_object() && record.to_string().contains(&format!("\"{path}\""));
    assert_eq!(site.cluster.record(path, is_it).await["error"]["code"], code, "{path}");
}

#[tokio::test]
async fn an_open_stream_ends_when_its_caller_loses_access() {
    let site = Site::start().await;
    let start =
        b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n9\r\ndata: 1\n\n\r\n";
    let upstream = Upstream::start(|_| Reply::Bytes(start.to_vec())).await;
    let events = |providers: Value| {
        service("events", &upstream.url(), json!({ "authentication": { "bearerProviders": providers } }))
    };
    site.apply(&[events(json!(["ci"]))]).await;
    let token = site.token(json!({}));

    // Changes that leave the caller in don't end it: the record has the later reason.
    let stream = open(&site, &token, "/user").await;
    site.apply(&[site.provider("ci", json!({ "displayName": "CI" })), workload("other")]).await;
    assert_eq!(site.call("api", &token).await.status, 200);
    site.set_lock("User", "robot", true).await;
    is_ended_by(&site, stream, "/user", "ACCESS_WITHDRAWN").await;
    site.refuses("api", &token, 403, "USER_LOCKED").await;
    site.set_lock("User", "robot", false).await;

    let stream = open(&site, &token, "/provider").await;
    site.set_lock("IdentityProvider", "ci", true).await;
    is_ended_by(&site, stream, "/provider", "SESSION_REVOKED").await;
    site.refuses("api", &token, 401, "disabled or locked").await;
    site.set_lock("IdentityProvider", "ci", false).await;

    let stream = open(&site, &token, "/identity").await;
    let identities = json!({ "identities": [{ "identityProvider": "ci", "identifier": "job" }] });
    site.apply(&[resource("User", "other", json!({ "type": "WORKLOAD", "authentication": identities }))]).await;
    is_ended_by(&site, stream, "/identity", "SESSION_REVOKED").await;

    // With the clocks' allowance, this one has a few seconds left.
    let short = site.token(json!({ "exp": now() - 55 }));
    let stream = open(&site, &short, "/expiry").await;
    is_ended_by(&site, stream, "/expiry", "SESSION_EXPIRED").await;
    site.refuses("api", &short, 401, "the token expired").await;

    let stream = open(&site, &token, "/list").await;
    site.apply(&[events(json!([]))]).await;
    is_ended_by(&site, stream, "/list", "ACCESS_WITHDRAWN").await;
}

#[tokio::test]
async fn an_address_that_sends_many_bad_tokens_is_limited_and_others_are_not() {
    let site = Site::start().await;
    let (known, forger) = (site.token(json!({})), Key::new("first", "ES256"));
    assert_eq!(site.call("api", &known).await.status, 200);
    let mut connection = site.cluster.connect().await;
    let expired = get("api", "/").token(&site.token(json!({ "exp": 1 })));
    for _ in 0..210 {
        assert_eq!(connection.call(&expired).await.status, 401, "the same token counts once a second");
    }
    let started = std::time::Instant::now();
    for sent in 0.. {
        let token = forger.token(&format!("unknown-{sent}"), &site.claims(json!({})));
        match connection.call(&get("api", "/").token(&token)).await.short() {
            (429, "RATE_LIMITED") => break,
            other => assert!(other.0 == 401 && sent < 5000, "{other:?}"),
        }
    }
    let fetches = site.issuer.requests("/jwks").len() as u64;
    assert!((2..=2 + started.elapsed().as_secs() / 10).contains(&fetches), "{fetches} fetches");
    assert_eq!(connection.call(&get("api", "/").token(&known)).await.status, 200);
    let mut neighbour = Connection::plain_from([127, 0, 0, 2], site.cluster.http).await;
    assert_eq!(neighbour.call(&get("api", "/").token(&site.token(json!({ "jti": 1 })))).await.status, 200);
}

#[tokio::test]
async fn a_provider_of_models_gets_no_copy_of_the_token() {
    let site = Site::start().await;
    site.apply(&[site.service("ai", json!({ "mode": "LLM" }))]).await;
    let (token, body) = (site.token(json!({})), r#"{"model":"m","messages":[{"role":"user","content":"hi"}]}"#);
    let call = post("ai", "/v1/chat/completions", body).header("Content-Type", "application/json").token(&token);
    site.cluster.call(&call.header("X-Copy", &format!("Bearer {token}")).header("X-Title", "a")).await;
    let seen = site.upstream.only();
    assert_eq!((seen.header("x-copy"), seen.header("x-title")), (None, Some("a")));
}
