//! One attempt to deliver a message. The URL may be a credential, so no [`Failure`] has any part of it.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use aws_lc_rs::hmac;
use base64::{Engine, engine::general_purpose::STANDARD};
use futures_util::FutureExt;
use http::{HeaderName, Method, StatusCode, header};
use octelium_actors::teams::Confinement;
use octelium_api::{Kind, Object, core::notifier::spec::webhook::Format, name, notifier, text, validate};
use octelium_consensus::State;
use octelium_http::{
    Headers,
    client::{Destinations, Fetch, FetchError, Fetched, Limits},
};
use octelium_tokens::seal;
use url::Url;

use super::{count_panic, message::Message};
use crate::{Inner, change::signing_secret};

/// Standard Webhooks recommends 15 to 30 s.
const TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 64 << 10;
/// Of an error code in a response's body, such as Slack's `channel_is_archived`.
const CODE_BYTES_MAX: usize = 60;
const FAILURE_BYTES_MAX: usize = 300;

/// Why a message wasn't delivered.
pub struct Failure {
    pub text: String,
    pub status: Option<StatusCode>,
    pub retry_after: Option<Duration>,
}

impl Failure {
    /// By Standard Webhooks, the receiver wants no more messages.
    pub fn is_gone(&self) -> bool {
        self.status == Some(StatusCode::GONE)
    }
}

impl From<String> for Failure {
    fn from(mut text: String) -> Self {
        text.truncate(text.floor_char_boundary(FAILURE_BYTES_MAX));
        Self { text, status: None, retry_after: None }
    }
}

/// A Notifier with its Secrets opened.
pub struct Receiver {
    url: Url,
    pub is_slack: bool,
    key: Option<hmac::Key>,
    /// What is amiss with the key.
    pub warning: Option<String>,
    /// What its team may reach, if it has one.
    destinations: Option<Arc<Destinations>>,
}

impl Receiver {
    /// The team's permissions are checked again, since they may have been withdrawn.
    pub fn of(inner: &Inner, state: &State, object: &Object) -> Result<Self, Failure> {
        let Object::Notifier(resource) = object else { return Err("it isn't a Notifier".to_owned().into()) };
        let mut destinations = None;
        if let Some(team) = name::suffix(object.name()) {
            let team = state.team(team).ok_or_else(|| format!("there is no team `{team}`"))?;
            let confinement = Confinement::new(team, &inner.store.domain, &[]).map_err(|it| it.to_string())?;
            if let Some(violation) = confinement.violations(object).first() {
                return Err(violation.to_string().into());
            }
            destinations = Some(confinement.destinations);
        }
        let open = |name: &str| {
            let data = state.by_name(Kind::Secret, name).and_then(|it| seal::open_data(&inner.store.sealing, it));
            data.ok_or_else(|| format!("Secret `{name}` is missing or holds no data"))
        };
        let url = match notifier::url_secret(resource) {
            Some(name) => str::from_utf8(text::secret(&open(name)?))
                .ok()
                .and_then(|text| validate::url::webhook(text.trim()).ok())
                .ok_or_else(|| format!("Secret `{name}` must hold an http or https URL, without a user or password"))?,
            None => notifier::written_url(resource).ok_or_else(|| "it has no URL".to_owned())?,
        };
        let webhook = notifier::webhook(resource).cloned().unwrap_or_default();
        let (key, warning) = match webhook.signing_secret.as_ref().map(|secret| &secret.from_secret) {
            Some(name) => {
                let data = open(name)?;
                let key = hmac::Key::new(hmac::HMAC_SHA256, &signing_secret::key(name, &data)?);
                (Some(key), signing_secret::warning(name, &data))
            }
            None => (None, None),
        };
        let is_slack = match webhook.format() {
            Format::Unset => notifier::is_slack(&url),
            format => format == Format::Slack,
        };
        Ok(Self { url, is_slack, key, warning, destinations })
    }

    /// Returns the status with which the receiver has accepted it.
    pub async fn send(&self, inner: &Inner, message: &Message) -> Result<StatusCode, Failure> {
        AssertUnwindSafe(Box::pin(self.post(inner, message))).catch_unwind().await.unwrap_or_else(|_| {
            count_panic(inner);
            Err("the attempt failed inside the gateway; see the node's log".to_owned().into())
        })
    }

    async fn post(&self, inner: &Inner, message: &Message) -> Result<StatusCode, Failure> {
        let client = inner.hooks.notifier_client.as_ref().ok_or_else(|| "this node has no client".to_owned())?;
        let _permit = match self.destinations {
            Some(_) => inner.notify.team_requests.acquire().await.ok(),
            None => None,
        };
        let now = inner.store.now().unix();
        let body = if self.is_slack { message.slack() } else { message.standard() }.to_string();
        let mut headers = Headers::new();
        headers.append_own(&header::CONTENT_TYPE, "application/json");
        headers.append_own(&header::USER_AGENT, concat!("octelium/", env!("CARGO_PKG_VERSION")));
        headers.append_own(&HeaderName::from_static("webhook-id"), &message.id);
        headers.append_own(&HeaderName::from_static("webhook-timestamp"), now.to_string());
        if let Some(key) = &self.key {
            let signature = STANDARD.encode(hmac::sign(key, format!("{}.{now}.{body}", message.id).as_bytes()));
            headers.append_own(&HeaderName::from_static("webhook-signature"), format!("v1,{signature}"));
        }
        let fetch = Fetch { method: Method::POST, url: self.url.clone(), headers, body: body.into() };
        let destinations = self.destinations.clone();
        let limits = Limits { timeout: TIMEOUT, body_bytes_max: RESPONSE_BYTES_MAX, redirects_max: 0, destinations };
        let response = match client.fetch(fetch, limits).await {
            Ok(response) => response,
            Err(FetchError::Body(status, _)) => Fetched { status, headers: Headers::new(), body: Default::default() },
            Err(error) => {
                let cause = error.to_string().replace(self.url.host_str().unwrap_or("://"), "…");
                return Err(format!("the receiver can't be reached: {cause}").into());
            }
        };
        if response.status.is_success() { Ok(response.status) } else { Err(self.refusal(&response, now)) }
    }

    fn refusal(&self, Fetched { status, headers, body }: &Fetched, now_unix: i64) -> Failure {
        // Other bodies may repeat the URL, or show what only this node can reach.
        let is_code = |text: &&str| {
            text.len() <= CODE_BYTES_MAX
                && text.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
                && !self.url.as_str().contains(*text)
        };
        let remark = match str::from_utf8(body).ok().map(str::trim).filter(is_code) {
            _ if status.is_redirection() => "; redirects aren't followed, so use the final URL".to_owned(),
            Some(code) => format!(": {code}"),
            None => String::new(),
        };
        let retry_after = headers.get(header::RETRY_AFTER).and_then(|value| retry_after(value, now_unix));
        Failure {
            text: format!("the receiver answered {}{remark}", status.as_u16()),
            status: Some(*status),
            retry_after,
        }
    }
}

/// In seconds, or as a date (RFC 9110 §10.2.3).
fn retry_after(value: &[u8], now_unix: i64) -> Option<Duration> {
    let text = str::from_utf8(value).ok()?;
    let until_date = || u64::try_from(chrono::DateTime::parse_from_rfc2822(text).ok()?.timestamp() - now_unix).ok();
    text.parse().ok().or_else(until_date).map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let read = |text: &str| retry_after(text.as_bytes(), 60).map(|pause| pause.as_secs());
        assert_eq!(["7", "Thu, 01 Jan 1970 00:01:30 GMT", "-1", "soon"].map(read), [Some(7), Some(30), None, None]);
    }
}
