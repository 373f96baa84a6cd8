//! Discovery, keys and ID tokens of providers that are odd, broken or away.

use std::time::Instant;

use aws_lc_rs::hmac;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::accounts::with;
use crate::{
    fixtures::people::support::{
        Office, PORTAL, WIKI, parameter, person,
        provider::{Key, encode},
        who,
    },
    support::{
        manifest::secret,
        until,
        upstream::{Reply, answer},
    },
};

/// Logs in. Returns the record's cause if that fails.
async fn refusal(office: &Office) -> String {
    let (_, page) = office.visit_as(person("alice")).await;
    if page.text() == "hello" { String::new() } else { office.cause_of(&page).await }
}

async fn assert_refused(office: &Office, reason: &str, part: &str) {
    let cause = refusal(office).await;
    assert!(cause.starts_with(reason) && cause.contains(part), "expected {reason} and `{part}`: {cause}");
}

/// Cases 14 and 25.
#[tokio::test]
async fn the_issuer_the_certificate_and_the_secret_must_be_right() {
    let office = Office::start().await;
    let (provider, slashed) = (&office.provider, format!("{}/", office.provider.url));
    office.configure(json!({ "tls": null })).await;
    assert_refused(&office, "PROVIDER_UNAVAILABLE", "tls.trustedCAs").await;

    provider.script().discovery = json!({ "issuer": format!("{slashed}realm") });
    office.configure(json!({})).await;
    assert_refused(&office, "PROVIDER_INVALID", "set `issuerURL` to that").await;
    provider.script().discovery = json!({ "issuer": slashed });
    office.configure(json!({ "displayName": "Company" })).await;
    assert_refused(&office, "TOKEN_INVALID", "`iss`").await;
    provider.script().id_token = json!({ "iss": slashed });
    assert_eq!(refusal(&office).await, "");

    office
        .cluster
        .api
        .apply(&[secret(crate::fixtures::people::support::provider::SECRET_NAME, "dummy-old-secret")])
        .await;
    assert_refused(&office, "PROVIDER_INVALID", "ID or secret").await;
    office
        .cluster
        .api
        .apply(&[secret(
            crate::fixtures::people::support::provider::SECRET_NAME,
            &format!("{}\r\n", crate::fixtures::people::support::provider::SECRET),
        )])
        .await;
    assert_eq!(refusal(&office).await, "");
}

/// Case 24.
#[tokio::test]
async fn a_providers_clock_may_be_a_minute_off() {
    let office = Office::start().await;
    office.provider.script().ahead = 45;
    assert_eq!(refusal(&office).await, "");
    office.provider.script().ahead = 300;
    let cause = refusal(&office).await;
    let told = cause.split(' ').find_map(|word| word.parse::<i64>().ok());
    assert!(cause.contains("s ahead") && told.is_some_and(|told| (280..=300).contains(&told)), "{cause}");
}

/// Case 26.
#[tokio::test]
async fn keys_rotate_and_unknown_ones_cause_one_fetch() {
    let office = Office::start().await;
    let provider = &office.provider;
    let mut for_encryption = Key::new("first", "ES256").jwk();
    for_encryption["use"] = json!("enc");
    provider.script().other_keys = vec![for_encryption, json!({ "kty": "AKP", "kid": "unknown type" })];
    provider.script().keys.push(Key::new("second", "EdDSA"));
    assert_eq!(refusal(&office).await, "");
    provider.script().keys = vec![Key::new("third", "RS256")];
    let began = Instant::now();
    assert_eq!(refusal(&office).await, "");
    // Further failures from this address would be slowed down.
    for number in 0..20 {
        provider.script().mint =
            Some(Box::new(move |key, claims| key.token(&format!("kid-{number}"), &claims.to_string())));
        assert_eq!(office.visit_as(person("alice")).await.1.reason(), "TOKEN_INVALID");
    }
    let allowed = 2 + began.elapsed().as_secs() / 10;
    assert!(provider.requests("/jwks").len() as u64 <= allowed);
}

/// Case 26.
#[tokio::test]
async fn known_keys_outlast_a_jwks_that_is_too_large_or_hangs() {
    let office = Office::start().await;
    let provider = &office.provider;
    let replies: [fn() -> Reply; 2] = [|| answer("200 OK", &[], vec![b' '; 300 << 10]), || Reply::Hang];
    for (name, reply) in ["too large", "hangs"].into_iter().zip(replies) {
        // A changed provider is discovered anew.
        office.configure(json!({ "displayName": name })).await;
        provider.script().intercept = None;
        assert_eq!(refusal(&office).await, "");
        provider.script().intercept = Some(Box::new(move |path| (path == "/jwks").then(reply)));
        provider.script().mint = Some(Box::new(|key, claims| key.token("unknown", &claims.to_string())));
        let (fetches, browser) = (provider.requests("/jwks").len(), office.browser());
        let fetching = async {
            browser.open(WIKI).await;
            std::future::pending().await
        };
        let meanwhile = async {
            until("the fetch", async || (provider.requests("/jwks").len() > fetches).then_some(())).await;
            provider.script().mint = None;
            refusal(&office).await
        };
        let cause: String = tokio::select! { cause = fetching => cause, cause = meanwhile => cause };
        assert_eq!(cause, "", "{name}");
    }
}

/// Case 27.
#[tokio::test]
async fn an_id_token_must_be_signed_and_meant_for_this_log_in() {
    let office = Office::start().await;
    let provider = &office.provider;
    for (patch, part) in [
        (json!({ "iss": "https://other.test" }), "`iss`"),
        (json!({ "iss": null }), "`iss`"),
        (json!({ "aud": ["other"] }), "`aud`"),
        (json!({ "aud": null }), "`aud`"),
        (json!({ "aud": [crate::fixtures::people::support::provider::CLIENT, "other"], "azp": "other" }), "`azp`"),
        (json!({ "exp": 1 }), "expired"),
        (json!({ "exp": null }), "`exp`"),
        (json!({ "nonce": "other" }), "`nonce`"),
        (json!({ "nonce": null }), "`nonce`"),
        (json!({ "sub": "" }), "`sub`"),
        (json!({ "padding": "x".repeat(16 << 10) }), "bytes"),
    ] {
        provider.script().id_token = patch;
        assert_refused(&office, "TOKEN_INVALID", part).await;
    }
    provider.script().id_token = json!({});

    fn unsigned(algorithm: &str, claims: &Value) -> String {
        format!("{}.{}", encode(json!({ "alg": algorithm, "kid": "first" }).to_string()), encode(claims.to_string()))
    }
    type Mint = fn(&Key, &Value) -> String;
    let mints: [(Mint, &str); 5] = [
        (|_, claims| unsigned("none", claims) + ".", "`none`"),
        (
            |key, claims| {
                let (signed, public) = (unsigned("HS256", claims), key.jwk().to_string());
                let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, public.as_bytes()), signed.as_bytes());
                format!("{signed}.{}", encode(tag))
            },
            "`HS256`",
        ),
        (|_, claims| Key::new("first", "ES256").token("first", &claims.to_string()), "signature"),
        (|key, claims| key.token("first", &claims.to_string().replacen('{', r#"{"sub":"other","#, 1)), "twice"),
        (|_, _| String::new(), "isn't a signed JWT"),
    ];
    for (mint, part) in mints {
        provider.script().mint = Some(Box::new(mint));
        assert_refused(&office, "TOKEN_INVALID", part).await;
    }
    provider.script().mint = None;
    provider.script().id_token = json!({ "aud": ["other", crate::fixtures::people::support::provider::CLIENT], "azp": crate::fixtures::people::support::provider::CLIENT });
    assert_eq!(refusal(&office).await, "");
}

#[tokio::test]
async fn failures_behind_one_address_delay_a_valid_log_in_and_do_not_refuse_it() {
    let office = Office::start().await;
    let browser = office.browser();
    let callback = browser.open_until(WIKI, "/callback").await;
    let wrong = callback.replace("code=", "code=wrong");
    for _ in 0..31 {
        assert_eq!(browser.step(&wrong).await.reason(), "PROVIDER_REFUSED");
    }
    let (failed, page) = tokio::join!(join_all((0..10).map(|_| browser.step(&wrong))), office.visit_as(person("bob")));
    assert!(failed.iter().all(|page| page.reason() == "PROVIDER_REFUSED"), "{failed:?}");
    assert_eq!(page.1.text(), "hello");
}

fn set_user_info(office: &Office, status: &'static str, body: String) {
    let reply = move |path: &str| {
        (path == "/userinfo").then(|| answer(status, &[("Content-Type", "application/jwt")], body.clone()))
    };
    office.provider.script().intercept = Some(Box::new(reply));
}

#[tokio::test]
async fn user_info_may_be_signed() {
    let office = Office::start().await;
    office.provider.script().id_token = json!({ "email": null });
    let claims = |audience: &str| with("alice", json!({ "iss": office.provider.url, "aud": [audience] })).to_string();
    let signed = |audience| office.provider.script().keys[0].token("first", &claims(audience));
    let of_another_key =
        Key::new("first", "ES256").token("first", &claims(crate::fixtures::people::support::provider::CLIENT));
    for (token, fault) in [(signed("other"), "`aud`"), (of_another_key, "signature")] {
        set_user_info(&office, "200 OK", token);
        assert_refused(&office, "TOKEN_INVALID", fault).await;
    }
    set_user_info(&office, "200 OK", signed(crate::fixtures::people::support::provider::CLIENT));
    assert_eq!(who(&office.logged_in("alice").await).await, "alice");
}

#[tokio::test]
async fn user_info_may_refuse_unless_a_rule_depends_on_it() {
    let office = Office::without_users().await;
    set_user_info(&office, "401 Unauthorized", String::new());
    office.provider.script().id_token = json!({ "email_verified": null });
    assert_eq!(refusal(&office).await, "");
    let by_groups = |oidc: Value| json!({ "oidc": oidc, "groupRules": [{ "group": "staff", "from": "staff" }] });
    office.configure(by_groups(json!({}))).await;
    assert_refused(&office, "PROVIDER_INVALID", "oidc.disableUserInfo").await;
    office.configure(by_groups(json!({ "disableUserInfo": true }))).await;
    assert_eq!(refusal(&office).await, "");
    office.configure(by_groups(set_issuer(&office, "adfs"))).await;
    assert_eq!(refusal(&office).await, "", "AD FS isn't asked");
}

/// Gives the provider's issuer a path. Returns the settings for that.
fn set_issuer(office: &Office, path: &str) -> Value {
    let (url, mut script) = (&office.provider.url, office.provider.script());
    let issuer = format!("{url}/{path}");
    (script.discovery["issuer"], script.id_token["iss"]) = (json!(issuer), json!(issuer));
    json!({ "issuerURL": issuer, "discoveryURL": format!("{url}/.well-known/openid-configuration?p=b2c_1_signin") })
}

#[tokio::test]
async fn azure_ad_b2c_has_its_metadata_elsewhere_and_sends_no_access_token() {
    let office = Office::start().await;
    office.provider.script().id_token =
        json!({ "email": null, "email_verified": null, "emails": ["alice@example.com"] });
    office.provider.script().tokens = json!({ "access_token": null });
    let mut oidc = set_issuer(&office, "0a1b/v2.0/");
    assert_refused(&office, "PROVIDER_INVALID", "`discoveryURL`").await;
    oidc["emailClaim"] = json!("emails");
    office.configure(json!({ "oidc": oidc, "trustedEmailDomains": ["example.com"] })).await;
    assert_eq!(who(&office.logged_in("alice").await).await, "alice");
}

#[tokio::test]
async fn using_another_account_adds_to_the_configured_prompt() {
    let office = Office::start().await;
    // The browser only reads these addresses.
    for (host, configured, sent) in [
        ("sso.test", "consent", "consent select_account"),
        ("sso.test", "select_account consent", "consent select_account"),
        ("sso.test", "none", "select_account"),
        ("login.microsoftonline.test", "consent", "select_account"),
        ("login.microsoftonline.test", "login", "login"),
    ] {
        office.provider.script().discovery = json!({ "authorization_endpoint": format!("https://{host}/"), "prompt_values_supported": ["select_account"] });
        office.configure(json!({ "oidc": { "parameters": { "prompt": configured } } })).await;
        let url =
            office.browser().step(&format!("{PORTAL}/login/start?provider=company&switch=1")).await.next().unwrap();
        assert_eq!(parameter(url.as_str(), "prompt"), sent);
    }
}
