//! CI jobs and pods trade their platform's token for a Session.

use std::{fs, sync::Arc};

use octelium_api::core::session::status::authentication::info::{Aal, Details};
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::issuers::{Site, assertions::log_in, block, now},
    people::support::{
        provider::{AUTHORITY, Key, document},
        sessions_of,
    },
    support::{
        api::violations,
        cluster::DOMAIN,
        manifest::{resource, service, text, workload},
        shell::shell,
        upstream::{Upstream, answer},
    },
};

const GITHUB: &str = "https://token.actions.githubusercontent.com";

/// The User of the Session that the assertion starts, or the reason in its record.
pub(super) async fn outcome(site: &Site, token: &str) -> String {
    let (_, record) = site.trade(token, "").await;
    record["entry"]["common"]["userRef"]["name"].as_str().or(record["login"]["reason"].as_str()).unwrap().to_owned()
}

fn rule(user: &str, condition: &str) -> Value {
    json!({ "user": user, "condition": { "match": condition } })
}

#[tokio::test]
async fn a_workflow_logs_in_as_the_manual_says() {
    let site = Arc::new(Site::start().await);
    let Some(shell) = shell(&site.cluster).await else { return };
    site.apply(&[
        site.provider("ci", json!({ "isDisabled": true })),
        service("plain", &site.upstream.url(), json!({})),
    ])
    .await;
    site.apply_page("ci-and-pods.md", GITHUB).await;
    let job = |id: &str, subject: &str| json!({ "repository_id": id, "ref": "refs/heads/main", "sub": subject });
    let (issuer, claims) = (Arc::downgrade(&site), job("456789", "repo:acme/app:ref:refs/heads/main"));
    let runner = Upstream::tls(&AUTHORITY, &["127.0.0.1"], move |seen| {
        let mut query =
            url::form_urlencoded::parse(seen.target.split_once("/token?api-version=2&").unwrap().1.as_bytes());
        let mut claims = claims.clone();
        claims["aud"] = json!(query.find(|(name, _)| name == "audience").unwrap().1);
        match seen.header("authorization") {
            Some("Bearer dummy") => document("200 OK", &json!({ "value": issuer.upgrade().unwrap().token(claims) })),
            _ => answer("401 Unauthorized", &[], ""),
        }
    })
    .await;
    let (url, ca) = (format!("https://{}/token?api-version=2", runner.address), shell.path("runner.pem"));
    fs::write(&ca, &AUTHORITY.pem).unwrap();

    let line = block("ci-and-pods.md", "sh").replace("example.com", DOMAIN);
    let (variables, command) = line.trim().split_once(" octeliumctl ").unwrap();
    let mut environment: Vec<_> = variables.split(' ').map(|one| one.split_once('=').unwrap()).collect();
    let outside = shell.run_with(&[command], &environment, "").await;
    assert!(outside.code == 2 && outside.errors.contains("id-token: write"), "{outside:?}");
    environment.extend([("ACTIONS_ID_TOKEN_REQUEST_URL", &*url), ("ACTIONS_ID_TOKEN_REQUEST_TOKEN", "dummy")]);
    environment.push(("SSL_CERT_FILE", &ca));
    let token = shell.run_with(&[command], &environment, "").await.ok();
    assert_eq!(site.call("plain", token.trim()).await.status, 200);
    environment.push(("OCTELIUM_AUTH_ASSERTION", "github-actions:audience=https://other.test"));
    let refused = shell.run_with(&[command], &environment, "").await;
    assert!(refused.code == 4 && refused.errors.contains("access log"), "{refused:?}");

    // GitHub's newer subjects have the IDs. A new repository with the old name has another.
    let renamed = site.token(job("456789", "repo:acme@1/app@456789:ref:refs/heads/main"));
    assert_eq!(outcome(&site, &site.token(job("999", "repo:acme/app:ref:refs/heads/main"))).await, "NO_USER");
    let (file, home) = (shell.path("token"), shell.path("job"));
    fs::write(&file, format!("{renamed}\n")).unwrap();
    let environment = [("OCTELIUM_HOME", &*home), ("GATEWAY_TOKEN", &renamed)];
    for (spec, code) in
        [(&*format!("jwt:file={file}"), 0), ("actions:jwt:env=GATEWAY_TOKEN", 0), ("ci:jwt:env=GATEWAY_TOKEN", 4)]
    {
        let run = shell.run_with(&["login", "--assertion", spec], &environment, "").await;
        assert_eq!(run.code, code, "{spec}: {run:?}");
    }
    assert_eq!(sessions_of(&site.cluster.api, "deploy").await.len(), 2, "a log-in ends the stored Session");

    let checked = shell.run(&["check", "identityprovider", "actions"]).await.ok();
    let parts = [&*format!("1 for signatures by {}", site.issuer.url), "`https://octelium.test` in `aud`", "rules: 1"];
    assert!(parts.iter().all(|part| checked.contains(part)) && !checked.contains("Redirect"), "{checked}");
    site.apply(&[site.provider("ci", json!({ "tls": null }))]).await;
    let failed = shell.run(&["check", "identityprovider", "ci"]).await;
    assert!(failed.code == 1 && failed.out.contains("takes a private CA"), "{failed:?}");
}

#[tokio::test]
async fn o_10_a_session_is_short_and_ends_with_its_provider() {
    let site = Site::start().await;
    let tokens = log_in(&site, &site.token(json!({}))).await.unwrap();
    assert_eq!((tokens.expires_in, site.call("api", &tokens.access_token).await.status), (3600, 200));
    let session = sessions_of(&site.cluster.api, "robot").await.remove(0);
    let info = session.status.unwrap().initial_authentication.unwrap().info.unwrap();
    let Some(Details::IdentityProvider(by)) = &info.details else { panic!("{info:?}") };
    assert_eq!(
        (&*by.identifier, &*by.identity_provider_ref.as_ref().unwrap().name, info.aal()),
        ("job", "ci", Aal::Aal1)
    );
    let renewed = site.cluster.api.refresh(&tokens.refresh_token).await.unwrap();
    let end = sessions_of(&site.cluster.api, "robot").await.remove(0).spec.unwrap().expires_at.unwrap().seconds;
    assert!(end == session.spec.unwrap().expires_at.unwrap().seconds && end <= now() + 3601);

    site.set_lock("IdentityProvider", "ci", true).await;
    site.refuses("api", &renewed.access_token, 401, "IdentityProvider is off").await;
    assert_eq!(log_in(&site, &site.token(json!({}))).await.unwrap_err().code(), Code::Unauthenticated);
    site.set_lock("IdentityProvider", "ci", false).await;
    site.set_lock("User", "robot", true).await;
    assert_eq!(log_in(&site, &site.token(json!({}))).await.unwrap_err().code(), Code::PermissionDenied);
    let record = site.cluster.record("the locked User", |record| record["login"]["reason"] == "BLOCKED").await;
    assert!(record["login"]["provider"] == "ci" && record["error"]["code"] == "LOGIN_FAILED", "{record}");
    site.set_lock("User", "robot", false).await;

    let limited = resource("User", "robot", json!({ "type": "WORKLOAD", "session": { "maxPerUser": 2 } }));
    site.apply(&[
        limited,
        site.provider("ci", json!({ "oidcIdentityToken": { "sessionDuration": { "minutes": 5 } } })),
    ])
    .await;
    for (scope, status) in [("", 200), ("service:other", 403), ("service:api", 200)] {
        let answer = site.trade(&site.token(json!({})), scope).await.0.json();
        assert_eq!(answer["expires_in"], 300, "{answer}");
        assert_eq!(site.call("api", answer["access_token"].as_str().unwrap()).await.status, status, "{scope}");
    }
    assert_eq!(sessions_of(&site.cluster.api, "robot").await.len(), 2);
}

#[tokio::test]
async fn o_12_key_audience_identity_and_rules_find_the_user() {
    let site = Site::start().await;
    let pod = json!({ "type": "WORKLOAD", "authentication": { "identities": [{ "identityProvider": "ci", "identifier": "pod" }] } });
    let rules = json!({
        "admission": { "not": "ctx.assertionMap.banned" },
        "userRules": [
            rule("alice", "ctx.assertionMap.team == 'people'"),
            rule("first", "ctx.assertionMap.level > 2"),
            rule("robot", "ctx.assertionMap.team == 'ops'"),
        ],
        "postAuthenticationRules": [{ "effect": "DENY", "condition": { "match": "ctx.user.metadata.name == 'first' && ctx.assertionMap.level > 8" } }],
    });
    let other_key = Key::new("first", "EdDSA");
    let given = json!({ "issuerURL": null, "issuer": site.issuer.url, "jwksContent": json!({ "keys": [other_key.jwk()] }).to_string() });
    let second = json!([{ "user": "second", "condition": { "matchAny": true } }]);
    site.apply(&[
        workload("first"),
        workload("second"),
        resource("User", "pod", pod),
        resource("User", "alice", json!({ "type": "HUMAN" })),
        site.provider("ci", rules),
        site.provider("cluster-b", json!({ "oidcIdentityToken": given, "tls": null, "userRules": second })),
        site.provider(
            "cognito",
            json!({ "oidcIdentityToken": { "audienceClaim": "client_id", "audience": "c1" }, "userRules": second }),
        ),
        site.provider("orders", json!({ "oidcIdentityToken": { "audience": "orders", "isBearerOnly": true } })),
        site.provider("team-b", json!({ "userRules": [rule("second", "ctx.assertionMap.team == 'b'")] })),
    ])
    .await;
    for (claims, expected) in [
        (json!({ "team": "ops" }), "robot"),
        (json!({ "team": "ops", "level": 3 }), "first"),
        (json!({ "team": "ops", "sub": "pod" }), "pod"),
        (json!({ "team": "b" }), "second"),
        (json!({ "aud": null, "client_id": "c1" }), "second"),
        (json!({ "sub": "POD" }), "NO_USER"),
        (json!({ "sub": "pod", "banned": true }), "NOT_ADMITTED"),
        (json!({ "team": "people" }), "NOT_ADMITTED"),
        (json!({ "level": 9 }), "NOT_ADMITTED"),
        (json!({ "team": "ops", "level": "high" }), "RULE_FAILED"),
        (json!({ "team": "ops", "aud": "orders" }), "TOKEN_INVALID"),
    ] {
        assert_eq!(outcome(&site, &site.token(claims.clone())).await, expected, "{claims}");
    }
    assert_eq!(outcome(&site, &other_key.token("first", &site.claims(json!({ "sub": "pod" })))).await, "second");
}

#[tokio::test]
async fn apply_refuses_what_would_let_strangers_in_or_could_never_work() {
    let site = Site::start().await;
    let refusal = async |document: Value| {
        let refused = site.cluster.api.try_apply(&text(&[document])).await.err();
        refused.map(|status| format!("{:?}", violations(&status))).unwrap_or_default()
    };
    // Nothing fetches from these: no token names them.
    let shared = |issuer: &str, condition: Value, admission: Value| {
        let rules = [json!({ "user": "robot", "condition": condition })];
        let more = json!({ "oidcIdentityToken": { "issuerURL": issuer }, "userRules": rules, "admission": admission });
        site.provider("shared", more)
    };
    let of = |text: &str| json!({ "match": text.replace('$', "ctx.assertionMap.") });
    let owner = of("$repository_owner_id == '65'");
    for (issuer, condition, is_open) in [
        (GITHUB, json!({ "matchAny": true }), true),
        (GITHUB, of("$ref == 'refs/heads/main'"), true),
        (GITHUB, of("$repository != ''"), true),
        (GITHUB, of("has($environment)"), true),
        (GITHUB, of("$sub.endsWith(':environment:prod')"), true),
        (GITHUB, of("$sub.contains('acme/app')"), true),
        (GITHUB, of("$repository_id == '1' || $actor == 'alice'"), true),
        (GITHUB, of("$job_workflow_ref.startsWith('acme/ci/')"), true),
        (GITHUB, json!({ "any": { "of": [owner, of("$environment == 'prod'")] } }), true),
        (GITHUB, json!({ "none": { "of": [owner] } }), true),
        ("https://gitlab.com/", of("$ref_protected == 'true'"), true),
        (GITHUB, of("$ref == 'refs/heads/main' && $repository in ['acme/app', 'acme/web']"), false),
        (GITHUB, of("$sub.startsWith('repo:acme/')"), false),
        (GITHUB, json!({ "all": { "of": [of("$environment == 'prod'"), owner] } }), false),
        ("https://gitlab.com", of("$project_id == '20' && $ref == 'main'"), false),
    ] {
        let said = refusal(shared(issuer, condition.clone(), Value::Null)).await;
        assert!(if is_open { said.contains("anybody's repository") } else { said.is_empty() }, "{condition}: {said}");
    }
    assert_eq!(refusal(shared(GITHUB, json!({ "matchAny": true }), owner)).await, "");

    let no_keys = json!({ "issuerURL": null, "issuer": "i", "jwksContent": r#"{"keys":[{"kty":"oct","k":"AA"}]}"# });
    let by_number = json!([{ "emailEval": "1 + 1", "condition": { "matchAny": true } }]);
    let people = json!({ "github": { "clientID": "c", "clientSecret": { "fromSecret": "sso" } }, "isDisabled": true });
    site.apply(&[crate::support::manifest::secret("sso", "dummy"), resource("IdentityProvider", "people", people)])
        .await;
    for (document, expected) in [
        (site.provider("ci", json!({ "oidcIdentityToken": no_keys, "tls": null })), "no RSA, EC or Ed25519 key"),
        (site.provider("ci", json!({ "userRules": [rule("nobody", "true")] })), "there is no User `nobody`"),
        (site.provider("ci", json!({ "userRules": [rule("robot", "ctx.user")] })), "userRules[0].condition"),
        (
            site.provider("ci", json!({ "oidcIdentityToken": { "isBearerOnly": true }, "userRules": by_number })),
            "must make a string",
        ),
        (site.service("api", json!({ "authentication": { "bearerProviders": ["people"] } })), "is for people"),
    ] {
        let said = refusal(document).await;
        assert!(said.contains(expected), "{expected}: {said}");
    }
}
