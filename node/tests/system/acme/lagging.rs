//! A CA that reads from replicas which lag, as Let's Encrypt does, and that takes its time to issue.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_api::control::certificate::State;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{is, node, row};
use crate::support::{
    cluster::DOMAIN,
    manifest::resource,
    upstream::{Authority, Reply, Seen, Upstream, answer},
};

const ISSUED_AFTER: Duration = Duration::from_secs(2);
/// More than the library retries by itself.
const BAD_NONCES: usize = 4;

struct Ca {
    authority: Authority,
    /// The path of each request, and when it came.
    requests: Vec<(String, Instant)>,
    chain: Option<String>,
}

impl Ca {
    fn times(&self, path: &str) -> Vec<Instant> {
        self.requests.iter().filter(|(other, _)| other == path).map(|(_, at)| *at).collect()
    }

    fn reply(&mut self, seen: &Seen) -> Reply {
        let is_first = self.times(&seen.target).is_empty();
        self.requests.push((seen.target.clone(), Instant::now()));
        let url = |path: &str| format!("https://{}/{path}", seen.header("host").unwrap());
        let problem = |status, kind| {
            answer(status, &[], json!({ "type": format!("urn:ietf:params:acme:error:{kind}") }).to_string())
        };
        let order = |status| {
            json!({ "status": status, "authorizations": [], "finalize": url("finalize"), "certificate": url("chain") })
                .to_string()
        };
        let body = match seen.target.as_str() {
            "/new" if is_first => return problem("400 Bad Request", "accountDoesNotExist"),
            "/finalize" if is_first => return problem("403 Forbidden", "orderNotReady"),
            "/order" if is_first => return problem("404 Not Found", "malformed"),
            "/chain" if is_first => return answer("404 Not Found", &[], ""),
            "/chain" if self.times("/chain").len() <= 1 + BAD_NONCES => return problem("400 Bad Request", "badNonce"),
            "/dir" => {
                json!({ "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("new") }).to_string()
            }
            "/new" | "/order" => order(if self.chain.is_some() { "valid" } else { "ready" }),
            "/finalize" => {
                self.chain = Some(self.authority.issue(&member(&member(&seen.body, "payload"), "csr")));
                return answer("200 OK", &[("Retry-After", &ISSUED_AFTER.as_secs().to_string())], order("processing"));
            }
            "/chain" => self.chain.clone().unwrap(),
            _ => String::new(),
        };
        answer("200 OK", &[("Replay-Nonce", "nonce"), ("Location", &url("order"))], body)
    }
}

fn member(json: &[u8], name: &str) -> Vec<u8> {
    URL_SAFE_NO_PAD.decode(serde_json::from_slice::<Value>(json).unwrap()[name].as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn an_order_outlasts_stale_responses_and_bad_nonces_and_is_polled_when_the_ca_says() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let ca = Arc::new(Mutex::new(Ca { authority: Authority::new(), requests: Vec::new(), chain: None }));
    let (shared, https, directory) = (ca.clone(), Authority::new(), tempfile::tempdir().unwrap());
    let server = Upstream::tls(&https, &["127.0.0.1"], move |seen| shared.lock().reply(seen)).await;
    let (_node, api) = node(directory.path(), &[]).await;
    let url = format!("https://{}/dir", server.address);
    let acme = json!({ "agreeToTerms": true, "directoryURL": url, "tls": { "trustedCAs": [https.pem] } });
    api.apply(&[resource("ClusterConfig", "default", json!({ "acme": acme }))]).await;

    let ended = row(&api, DOMAIN, |row| is(State::Valid)(row) || is(State::Failing)(row)).await;
    assert_eq!(ended.state(), State::Valid, "{ended:?}");
    let ca = ca.lock();
    assert_eq!(["/account", "/new"].map(|path| ca.times(path).len()), [1, 2], "one account and one order");
    assert!(ca.times("/order")[2] - ca.times("/finalize")[1] >= ISSUED_AFTER);
}
