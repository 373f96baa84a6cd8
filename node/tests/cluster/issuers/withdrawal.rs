//! What a key has signed for ends when the issuer withdraws the key.

use octelium_api::user::GetStatusRequest;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    fixtures::{
        issuers::{Site, assertions::log_in},
        people::support::{WEBSOCKET, provider::Key},
    },
    support::{
        api::Api,
        cluster::DOMAIN,
        http::{Connection, get, post},
        soon,
        upstream::{Reply, Upstream},
    },
    tunnels::raw::{self, Opened},
};

/// With the Service `live`, which never ends a WebSocket or a response.
async fn site() -> (Site, Upstream) {
    let upstream = Upstream::start(|seen| {
        Reply::Bytes(match seen.header("upgrade") {
            Some(_) => {
                b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n".to_vec()
            }
            None => b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n".to_vec(),
        })
    });
    let (site, upstream) = (Site::start().await, upstream.await);
    site.apply(&[site.service("live", json!({ "config": { "upstream": { "url": upstream.url() } } }))]).await;
    (site, upstream)
}

/// All that one token can hold open.
struct Caller {
    token: String,
    streams: Vec<Connection>,
    api: Api,
    tunnel: Opened,
}

impl Caller {
    async fn open(site: &Site, token: String, path: &str) -> Self {
        let mut streams = Vec::new();
        for (headers, status) in [(&WEBSOCKET[..], 101), (&[][..], 200)] {
            let call = headers.iter().fold(get("live", path), |call, (name, value)| call.header(name, value));
            let mut stream = site.cluster.connect().await;
            stream.send(call.token(&token).bytes()).await;
            assert_eq!(stream.answer_to("HEAD").await.status, status);
            streams.push(stream);
        }
        let api = site.cluster.api.with(&log_in(site, &token).await.unwrap().access_token);
        Self { tunnel: raw::open(&api, raw::serving_all()).await.unwrap(), token, streams, api }
    }

    async fn assert_ended(mut self, site: &Site) {
        for stream in &mut self.streams {
            stream.rest().await;
        }
        assert_eq!(site.call("api", &self.token).await.status, 401);
        soon("the tunnel's end", async { while let Ok(Some(_)) = self.tunnel.responses.message().await {} }).await;
        assert_eq!(
            self.api.user().get_status(GetStatusRequest::default()).await.unwrap_err().code(),
            Code::Unauthenticated
        );
    }
}

async fn error_of(site: &Site, path: &str) -> Value {
    let is_it = |record: &Value| record["error"].is_object() && record.to_string().contains(&format!("\"{path}\""));
    site.cluster.record(path, is_it).await["error"].clone()
}

#[tokio::test]
async fn streams_and_tunnels_end_with_their_own_key_in_jwks_content() {
    let (site, _upstream) = site().await;
    let trust = async |keys: [&Key; 2]| {
        let content = json!({ "keys": keys.map(Key::jwk) }).to_string();
        let block = json!({ "issuerURL": null, "issuer": site.issuer.url, "jwksContent": content });
        site.apply(&[site.provider("ci", json!({ "oidcIdentityToken": block, "tls": null }))]).await;
    };
    // The replacement has the same `kid`.
    let [stolen, replacement, kept] = ["a", "a", "b"].map(|id| Key::new(id, "ES256"));
    trust([&stolen, &kept]).await;
    let out = Caller::open(&site, stolen.token("a", &site.claims(json!({}))), "/out").await;
    let staying = Caller::open(&site, kept.token("b", &site.claims(json!({}))), "/staying").await;

    trust([&replacement, &kept]).await;
    out.assert_ended(&site).await;
    assert_eq!(error_of(&site, "/out").await["cause"], "the provider no longer has the token's key");
    staying.api.user().get_status(GetStatusRequest::default()).await.unwrap();

    trust([&stolen, &kept]).await;
    assert_eq!(site.call("api", &stolen.token("a", &site.claims(json!({})))).await.status, 200, "a key can return");
    // The other key's streams are still open, so their records have this later reason.
    site.set_lock("User", "robot", true).await;
    assert_eq!(error_of(&site, "/staying").await["code"], "ACCESS_WITHDRAWN");
}

#[tokio::test]
async fn streams_and_tunnels_end_with_a_fetched_key_even_if_it_was_the_last() {
    for remaining in [vec![Key::new("second", "ES256")], Vec::new()] {
        let (site, _upstream) = site().await;
        let caller = Caller::open(&site, site.token(json!({})), "/").await;
        site.issuer.script().keys = remaining;
        // An unknown key causes the fetch that would otherwise come within a minute.
        site.refuses("api", &Key::new("x", "ES256").token("x", &site.claims(json!({}))), 401, "no key `x`").await;
        caller.assert_ended(&site).await;
    }
}

#[tokio::test]
async fn a_session_is_inactive_while_its_provider_is_off_and_its_holder_can_revoke_it() {
    let site = Site::start().await;
    let auditor =
        site.cluster.api.caller_of("auditor", json!({ "authorization": { "policies": ["allow-all"] } })).await;
    let token = log_in(&site, &site.token(json!({}))).await.unwrap().access_token;
    let form = |path| {
        post(DOMAIN, path, format!("token={token}&client_id=job"))
            .header("Content-Type", "application/x-www-form-urlencoded")
    };
    let is_active =
        async || site.cluster.call(&form("/oauth2/introspect").token(&auditor)).await.json()["active"] == true;
    for is_locked in [true, false] {
        site.set_lock("IdentityProvider", "ci", is_locked).await;
        assert_eq!(is_active().await, !is_locked);
    }
    assert_eq!(site.cluster.call(&form("/oauth2/revoke")).await.status, 200);
    assert!(!is_active().await);
}
