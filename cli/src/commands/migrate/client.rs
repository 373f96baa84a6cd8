//! Sends `GET` requests with the master key.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result};
use hyper::{
    StatusCode,
    header::{AUTHORIZATION, HeaderMap, HeaderValue, USER_AGENT},
};
use octelium_api::{text, validate::url::Url};
use serde_json::Value;

use crate::{
    fetch::{self, Limits, Unsuccessful},
    input,
};

const KEY_BYTES_MAX: u64 = 4 << 10;
/// `/team/list` has no pages, and holds all keys of all teams.
const LIMITS: Limits = Limits { time: Duration::from_secs(120), body_bytes: 256 << 20 };
/// Before each repetition of a request that a busy proxy has refused.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(2)];

/// A response whose status isn't a success.
#[derive(Debug, thiserror::Error)]
#[error("LiteLLM responds with {0}{advice}", advice = advice(*.0))]
pub struct Refusal(pub StatusCode);

fn advice(status: StatusCode) -> &'static str {
    match status.as_u16() {
        300..400 => "; give --url the address that it redirects to",
        400 | 500 => "; check the master key. If LiteLLM has no database, import only its file",
        401 | 403 => "; check the master key",
        404 => "; check that --url is the proxy's, and that its administration API is on",
        _ => "",
    }
}

pub struct Client {
    url: Url,
    headers: HeaderMap,
}

impl Client {
    pub fn new(url: Url, key_file: &Path) -> Result<Self> {
        let key = text::decode(input::read(key_file, KEY_BYTES_MAX)?).ok().filter(|key| !key.trim().is_empty());
        let header = key.and_then(|key| HeaderValue::try_from(format!("Bearer {}", key.trim())).ok());
        let mut authorization =
            header.with_context(|| format!("{} must hold only the master key", key_file.display()))?;
        authorization.set_sensitive(true);

        let headers = HeaderMap::from_iter([
            (AUTHORIZATION, authorization),
            (USER_AGENT, HeaderValue::from_static("octeliumctl")),
        ]);
        Ok(Self { url, headers })
    }

    /// The JSON at this path and query.
    pub async fn get(&self, target: &str) -> Result<Value> {
        let mut pauses = PAUSES.into_iter();
        loop {
            let result = self.attempt(target).await;
            match pauses.next().filter(|_| matches!(status(&result), Some(429 | 502..=504))) {
                Some(pause) => tokio::time::sleep(pause).await,
                None => return result.with_context(|| format!("GET {target}")),
            }
        }
    }

    async fn attempt(&self, target: &str) -> Result<Value> {
        // People paste the base URL of their SDK.
        let prefix = self.url.path().trim_end_matches('/').trim_end_matches("/v1");
        let url = format!("{}://{}{prefix}{target}", self.url.scheme(), self.url.authority()).parse()?;

        fetch::json(&url, self.headers.clone(), LIMITS).await.map_err(|error| match error.downcast() {
            Ok(Unsuccessful(status)) => Refusal(status).into(),
            Err(error) => error,
        })
    }
}

/// The status with which LiteLLM has refused, if it has.
pub fn status<T>(result: &Result<T>) -> Option<u16> {
    Some(result.as_ref().err()?.downcast_ref::<Refusal>()?.0.as_u16())
}
