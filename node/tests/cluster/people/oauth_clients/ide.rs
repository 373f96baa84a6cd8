//! An OAuth client without a secret, as an IDE is.

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
};

use aws_lc_rs::digest;
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};
use url::form_urlencoded;

use crate::{
    fixtures::people::support::{
        PORTAL,
        browser::{Browser, Page},
        parameter,
    },
    support::{
        cluster::DOMAIN,
        http::{Answer, Call, Connection, full, get, post},
    },
};

pub const AUTHORIZE: &str = "/oauth2/authorize";
/// What a registration of `Old IDE` with `http://localhost/callback` once gave. Clients keep theirs for years.
pub const OLD_ID: &str = "client.0123456789ab.T2xkIElERQ.-QrzkFbNM-uQRpcfJn9loC";
const VERIFIER: &str = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";

#[derive(Clone)]
pub struct Ide {
    pub node: SocketAddr,
    pub ca: PathBuf,
    pub id: String,
    pub redirect: String,
    pub resource: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tokens {
    pub access: String,
    pub refresh: String,
}

/// `changes` replace parameters or add some; an empty value leaves one out.
fn encode(usual: &[(&str, &str)], changes: &[(&str, &str)]) -> String {
    let kept = usual.iter().filter(|(name, _)| changes.iter().all(|(changed, _)| changed != name));
    let all = kept.chain(changes).filter(|(_, value)| !value.is_empty());
    form_urlencoded::Serializer::new(String::new()).extend_pairs(all).finish()
}

pub fn tokens(answer: &Answer) -> Tokens {
    assert_eq!((answer.status, answer.header("cache-control")), (200, Some("no-store")), "{}", answer.text());
    let text = |name: &str| answer.json()[name].as_str().unwrap().to_owned();
    Tokens { access: text("access_token"), refresh: text("refresh_token") }
}

/// The status and the `error` of an OAuth response.
pub fn error(answer: &Answer) -> String {
    format!("{} {}", answer.status, answer.json()["error"].as_str().unwrap_or_default())
}

/// Presses a button of the consent page. Returns where that leads.
pub async fn press(browser: &Browser, page: &Page, button: &str) -> String {
    let (action, fields) = page.form(AUTHORIZE);
    let body =
        form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).append_pair("answer", button).finish();
    let page = browser.post(PORTAL, action.as_str(), &body).await;
    page.next().unwrap_or_else(|| panic!("{page:?}")).into()
}

impl Ide {
    /// One that has registered before, and wants the Service at `resource`.
    pub fn new(node: SocketAddr, ca: &Path, resource: &str) -> Self {
        let (id, redirect) = (OLD_ID.to_owned(), "http://localhost:49152/callback".to_owned());
        Self { node, ca: ca.to_owned(), id, redirect, resource: resource.to_owned() }
    }

    pub async fn connect(&self, host: &str) -> Connection {
        Connection::tls_as(self.node, host, &self.ca).await
    }

    /// A request to the domain.
    pub async fn call(&self, call: &Call) -> Answer {
        self.connect(DOMAIN).await.call(call).await
    }

    /// A GET at a Service, with the token unless that is empty.
    pub async fn get(&self, service: &str, path: &str, token: &str) -> Answer {
        let call = if token.is_empty() { get(service, path) } else { get(service, path).token(token) };
        self.connect(&full(service)).await.call(&call).await
    }

    pub async fn register(&self, metadata: &Value) -> Answer {
        self.call(&post(DOMAIN, "/oauth2/register", metadata.to_string())).await
    }

    /// The same IDE, newly registered.
    pub async fn named(&self, name: &str, redirect: &str) -> Self {
        let answer = self.register(&json!({ "client_name": name, "redirect_uris": [redirect] })).await;
        assert_eq!(answer.status, 201, "{}", answer.text());
        let id = answer.json()["client_id"].as_str().unwrap().to_owned();
        Self { id, redirect: redirect.to_owned(), ..self.clone() }
    }

    /// The URL that it opens in the browser.
    pub fn url(&self, changes: &[(&str, &str)]) -> String {
        let challenge = URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, VERIFIER.as_bytes()));
        let usual = [
            ("response_type", "code"),
            ("client_id", &self.id),
            ("redirect_uri", &self.redirect),
            ("resource", &self.resource),
            ("code_challenge", &challenge),
            ("code_challenge_method", "S256"),
        ];
        format!("{PORTAL}{AUTHORIZE}?{}", encode(&usual, changes))
    }

    /// The person approves it, after a log-in if they need one.
    pub async fn code(&self, browser: &Browser) -> String {
        parameter(&press(browser, &browser.log_in(&self.url(&[])).await, "approve").await, "code")
    }

    pub async fn form(&self, path: &str, usual: &[(&str, &str)], changes: &[(&str, &str)]) -> Answer {
        let call = post(DOMAIN, path, encode(&[&[("client_id", self.id.as_str())][..], usual].concat(), changes));
        self.call(&call.header("Content-Type", "application/x-www-form-urlencoded")).await
    }

    pub async fn redeem(&self, code: &str, changes: &[(&str, &str)]) -> Answer {
        let usual = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("code_verifier", VERIFIER),
            ("redirect_uri", &self.redirect),
            ("resource", &self.resource),
        ];
        self.form("/oauth2/token", &usual, changes).await
    }

    pub async fn refresh(&self, token: &str, changes: &[(&str, &str)]) -> Answer {
        let usual = [("grant_type", "refresh_token"), ("refresh_token", token), ("resource", &self.resource)];
        self.form("/oauth2/token", &usual, changes).await
    }

    /// The whole flow.
    pub async fn approved(&self, browser: &Browser) -> Tokens {
        tokens(&self.redeem(&self.code(browser).await, &[]).await)
    }
}
