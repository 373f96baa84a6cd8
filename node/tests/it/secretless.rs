//! The upstream is shown a credential that callers never see.

use octelium_node::config::Settings;
use serde_json::{Value, json};

use crate::support::{
    api::deletion,
    cluster::Cluster,
    http::get,
    manifest::{secret, service},
    upstream::{Authority, Upstream},
};

fn with_auth(url: &str, auth: Value) -> Value {
    service("svc", url, json!({ "config": { "http": { "auth": auth } } }))
}

#[tokio::test]
async fn bearer_basic_and_custom_show_the_secret_and_never_the_callers_token() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster.api.apply(&[secret("key", "s3cret")]).await;
    let token = cluster.api.caller("alice").await;
    for (auth, header, value) in [
        (json!({ "bearer": { "fromSecret": "key" } }), "authorization", "Bearer s3cret"),
        (
            json!({ "basic": { "username": "octo", "password": { "fromSecret": "key" } } }),
            "authorization",
            "Basic b2N0bzpzM2NyZXQ=",
        ),
        (json!({ "custom": { "header": "X-Api-Key", "value": { "fromSecret": "key" } } }), "x-api-key", "s3cret"),
    ] {
        cluster.api.apply(&[with_auth(&upstream.url(), auth.clone())]).await;
        for carrier in ["Authorization", "X-Octelium-Auth", "Cookie"] {
            let shown = match carrier {
                "Authorization" => format!("Bearer {token}"),
                "Cookie" => format!("octelium_auth={token}"),
                _ => token.clone(),
            };
            // What a caller sets under the same name is replaced, not added to.
            let call = get("svc", "/").header("X-Api-Key", "callers").header(carrier, &shown);
            assert_eq!(cluster.call(&call).await.status, 200, "{auth} {carrier}");
            let seen = upstream.only();
            assert_eq!(seen.header(header), Some(value), "{auth} {carrier}");
            assert!(!seen.text().contains(&token), "{auth} {carrier}: {seen:?}");
        }
    }
}

/// Nothing is ever sent without the credential.
#[tokio::test]
async fn without_the_secret_nothing_is_sent() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let bearer = json!({ "bearer": { "fromSecret": "key" } });
    let status = cluster.api.try_apply(&with_auth(&upstream.url(), bearer.clone()).to_string()).await.unwrap_err();
    assert!(status.message().contains("there is no Secret `key`"), "{status:?}");

    cluster.api.apply(&[secret("key", "s3cret"), with_auth(&upstream.url(), bearer)]).await;
    let token = cluster.api.caller("alice").await;
    // One in use stays.
    let status = cluster.api.core().delete_secret(deletion("key")).await.unwrap_err();
    assert!(status.message().contains("still used by Service `svc.default`"), "{status:?}");
    assert_eq!(cluster.call(&get("svc", "/").token(&token)).await.status, 200);
    upstream.only();

    // What can't stand in a header isn't sent either, nor is anything else.
    cluster.api.apply(&[secret("key", "two\nlines")]).await;
    let answer = cluster.call(&get("svc", "/").token(&token)).await;
    assert_eq!(answer.short(), (502, "SECRET_UNAVAILABLE"));
    let record = cluster.record_of(&answer).await;
    assert_eq!(record["error"]["cause"], "Secret `key` isn't valid in a header");
    assert_eq!(record["entry"]["common"]["status"], "ALLOWED", "the caller did nothing wrong");
    assert!(upstream.seen().is_empty());
}

#[tokio::test]
async fn a_changed_secret_is_used_by_the_next_request() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    cluster
        .api
        .apply(&[secret("key", "first"), with_auth(&upstream.url(), json!({ "bearer": { "fromSecret": "key" } }))])
        .await;
    let token = cluster.api.caller("alice").await;
    let mut connection = cluster.connect().await;
    for value in ["first", "second", "third", "first"] {
        cluster.api.apply(&[secret("key", value)]).await;
        assert_eq!(connection.call(&get("svc", "/").token(&token)).await.status, 200);
        assert_eq!(upstream.only().header("authorization"), Some(format!("Bearer {value}").as_str()));
    }
    assert_eq!(upstream.connections(), 1);
    // A line feed at the end came with a file.
    cluster.api.apply(&[secret("key", "filed\n")]).await;
    assert_eq!(connection.call(&get("svc", "/").token(&token)).await.status, 200);
    assert_eq!(upstream.only().header("authorization"), Some("Bearer filed"));
}

fn certificate(chain: &str, key: &str) -> Value {
    json!({ "kind": "Secret", "metadata": { "name": "shown" }, "spec": { "data": { "value": chain } }, "data": { "value": key } })
}

/// The next request after a change shows the new certificate, whatever connections there are.
#[tokio::test]
async fn an_upstream_is_shown_a_client_certificate() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (authority, other) = (Authority::new(), Authority::new());
    let upstream = Upstream::mutual_tls(&authority, &["api.example.com"]).await;
    let resolve = Some(vec![format!("api.example.com={}", upstream.address)]);
    let cluster = Cluster::with(Settings { resolve, ..Settings::default() }).await;
    let of = |authority: &Authority| {
        let (certificate, key) = authority.certificate(&["gateway"]);
        (certificate.pem(), key.serialize_pem())
    };
    let ((chain, key), (stranger, strange_key)) = (of(&authority), of(&other));
    let url = "https://api.example.com";
    let cas = json!([authority.pem]);
    let forms = [
        json!({ "tls": { "trustedCAs": cas, "clientCertificate": { "fromSecret": "shown" } } }),
        json!({ "clientCertificate": { "trustedCAs": cas, "fromSecret": "shown" } }),
        // What the older one says counts.
        json!({
            "tls": { "trustedCAs": [other.pem], "clientCertificate": { "fromSecret": "none" } },
            "clientCertificate": { "trustedCAs": cas, "fromSecret": "shown" },
        }),
    ];
    let bare = service("bare", url, json!({ "config": { "tls": { "trustedCAs": cas } } }));
    cluster.api.apply(&[certificate(&chain, &key), secret("none", "of these"), bare]).await;
    let token = cluster.api.caller("alice").await;
    let mut connection = cluster.connect().await;
    for config in forms {
        cluster.api.apply(&[certificate(&chain, &key), service("svc", url, json!({ "config": config }))]).await;
        for _ in 0..2 {
            assert_eq!(connection.call(&get("svc", "/").token(&token)).await.text(), "proven", "{config}");
        }
        cluster.api.apply(&[certificate(&stranger, &strange_key)]).await;
        assert_eq!(connection.call(&get("svc", "/").token(&token)).await.status, 502, "{config}");
    }
    assert_eq!(connection.call(&get("bare", "/").token(&token)).await.status, 502);
    assert_eq!(upstream.seen().len(), 6);

    // What isn't a chain with its key is never left out.
    let connections = upstream.connections();
    for (secret, expected) in [
        (secret("shown", &key), "has no certificate"),
        (certificate("no PEM", &key), "has no certificate"),
        (certificate(&chain, "no PEM"), "has no key"),
        (certificate(&chain, &strange_key), "isn't its certificate's"),
    ] {
        cluster.api.apply(&[secret]).await;
        let answer = connection.call(&get("svc", "/").token(&token)).await;
        assert_eq!(answer.short(), (502, "SECRET_UNAVAILABLE"), "{expected}");
        let record = cluster.record_of(&answer).await;
        let cause = record["error"]["cause"].as_str().unwrap();
        assert!(cause.starts_with("Secret `shown` ") && cause.contains(expected), "{cause}");
    }
    assert_eq!(upstream.connections(), connections);
    let plain = service(
        "svc",
        "http://api.example.com",
        json!({ "config": { "tls": { "clientCertificate": { "fromSecret": "shown" } } } }),
    );
    let status = cluster.api.try_apply(&plain.to_string()).await.unwrap_err();
    assert!(status.message().contains("over TLS alone"), "{status:?}");
    let (_, log) = cluster.stop_with_text().await;
    assert!(!log.contains("PRIVATE KEY") && !log.contains(key.lines().nth(1).unwrap()));
}

#[tokio::test]
async fn nobody_can_read_a_secret_back() {
    let cluster = Cluster::start().await;
    let applied = cluster.api.apply(&[secret("key", "s3cret")]).await;
    let changed = cluster.api.apply(&[secret("key", "an0ther")]).await;
    let mut core = cluster.api.core();
    let got = core.get_secret(crate::support::api::by_name("key")).await.unwrap().into_inner();
    let listed = core.list_secret(octelium_api::core::ListSecretOptions::default()).await.unwrap().into_inner();
    for shown in [format!("{applied:?}"), format!("{changed:?}"), format!("{got:?}"), format!("{listed:?}")] {
        let bytes = |text: &str| text.bytes().map(|byte| byte.to_string()).collect::<Vec<_>>().join(", ");
        for value in ["s3cret", "an0ther"] {
            assert!(!shown.contains(value) && !shown.contains(&bytes(value)), "{shown}");
        }
    }
    assert!(changed.results[0].operation() == octelium_api::control::result::Operation::Updated);
}
