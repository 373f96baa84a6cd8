//! Finds a local model server: the one of `--ai-url`, or Ollama.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::Method;
use octelium_http::{
    Headers,
    client::{Fetch, HttpClient, Limits},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use url::Url;

use super::{manifest::DEMO, providers::variable};

const OLLAMA_PORT: u16 = 11434;
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The most models that the manifest names. The others are still served.
const MODELS_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 200;

/// A server with OpenAI's API.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Local {
    /// It ends in `/v1`.
    pub url: String,
    /// Those that it listed last.
    pub models: Vec<String>,
    /// Whether `--ai-url` named it.
    is_chosen: bool,
}

/// Reads the URL of a server, with or without scheme and `/v1`.
///
/// # Errors
/// A sentence about what it must be.
pub fn parse_url(text: &str) -> Result<String, String> {
    let url = Url::parse(&if text.contains("://") { text.to_owned() } else { format!("http://{text}") }).ok();
    let is_plain = |url: &Url| {
        let has_more = !url.username().is_empty() || url.password().is_some();
        matches!(url.scheme(), "http" | "https") && !has_more && url.query().or(url.fragment()).is_none()
    };
    let url = url.filter(is_plain).ok_or("expected a URL such as http://127.0.0.1:11434, without a user or query")?;
    let base = url.as_str().trim_end_matches('/');
    Ok(if url.path().trim_end_matches('/').ends_with("/v1") { base.to_owned() } else { format!("{base}/v1") })
}

/// The URL of Ollama for a value of `OLLAMA_HOST`, which may also be the address that it listens on.
fn ollama_url(host: &str) -> Result<String, String> {
    let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    let host = if host.contains('/') || has_port { host.to_owned() } else { format!("{host}:{OLLAMA_PORT}") };
    let url = parse_url(&if host.starts_with(':') { format!("127.0.0.1{host}") } else { host })?;
    Ok(url.replacen("//0.0.0.0", "//127.0.0.1", 1).replacen("//[::]", "//[::1]", 1))
}

/// The server to use. One that an earlier start `known` stays, also while it doesn't run.
pub(crate) async fn find(
    client: &dyn HttpClient,
    chosen: Option<&str>,
    known: Option<Local>,
    notes: &mut Vec<String>,
) -> Option<Local> {
    let chosen =
        chosen.or(known.as_ref().filter(|known| known.is_chosen).map(|known| known.url.as_str())).map(str::to_owned);
    let is_chosen = chosen.is_some();
    let Ok(url) = chosen.map_or_else(|| ollama_url(&variable("OLLAMA_HOST").unwrap_or_default()), Ok) else {
        notes.push("Didn't look for Ollama: OLLAMA_HOST isn't an address.".to_owned());
        return known;
    };
    match models(client, &url).await {
        Ok(models) if is_chosen || !models.is_empty() => Some(Local { url, models, is_chosen }),
        Ok(_) => {
            notes.push(format!("Ollama at {url} has no model yet: run `ollama pull NAME`, and start again."));
            known
        }
        Err(error) if is_chosen => {
            notes.push(format!("{url}/models doesn't answer now: {error:#}. Its models work once it does."));
            let models = known.filter(|known| known.url == url).map(|known| known.models).unwrap_or_default();
            Some(Local { url, models, is_chosen })
        }
        Err(_) => known,
    }
}

async fn models(client: &dyn HttpClient, url: &str) -> Result<Vec<String>> {
    let url = Url::parse(&format!("{url}/models"))?;
    let fetch = Fetch { method: Method::GET, url, headers: Headers::new(), body: "".into() };
    let limits = Limits { timeout: ANSWER_WITHIN, body_bytes_max: 1 << 20, redirects_max: 0, destinations: None };
    let fetched = client.fetch(fetch, limits).await?;
    ensure!(fetched.status.is_success(), "status {}", fetched.status);
    let list: Value = serde_json::from_slice(&fetched.body).context("the response isn't JSON")?;
    // The names go into a manifest and onto a terminal.
    let is_plain = |name: &&str| {
        let is_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:/@+".contains(&byte);
        (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_safe) && *name != DEMO
    };
    let names = list["data"].as_array().into_iter().flatten().filter_map(|model| model["id"].as_str());
    let mut names: Vec<_> = names.filter(is_plain).map(str::to_owned).collect();
    names.sort();
    names.dedup();
    names.truncate(MODELS_MAX);
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_gets_v1_once() {
        for text in
            ["localhost:8080", "http://localhost:8080/", "http://localhost:8080/v1", "http://localhost:8080/v1/"]
        {
            assert_eq!(parse_url(text).unwrap(), "http://localhost:8080/v1", "{text}");
        }
        assert_eq!(parse_url("https://v1/llm").unwrap(), "https://v1/llm/v1");
        for text in ["", "ftp://h", "http://u:p@h", "http://h?key=1", "http://h#a"] {
            assert!(parse_url(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_forms_of_ollama_host_are_read() {
        for (host, url) in [
            ("", "http://127.0.0.1:11434/v1"),
            ("0.0.0.0", "http://127.0.0.1:11434/v1"),
            (":9000", "http://127.0.0.1:9000/v1"),
            ("[::]:9000", "http://[::1]:9000/v1"),
            ("gpu", "http://gpu:11434/v1"),
            ("https://gpu", "https://gpu/v1"),
        ] {
            assert_eq!(ollama_url(host).unwrap(), url, "{host}");
        }
    }
}
