//! An HTTP client that acts like a browser behind a proxy that ends TLS. It keeps cookies for each host, and runs no script.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Result, bail};

use super::{oidc::parameter, provider::Provider, request};
use crate::{
    client::{Response, Target, post},
    gateways::DOMAIN,
};

/// As many as Chromium follows.
const REDIRECTS_MAX: usize = 19;

pub struct Browser {
    target: Target,
    jars: HashMap<String, BTreeMap<String, String>>,
    /// Those to any host but the domain itself.
    pub requests_to_services: u64,
}

impl Browser {
    pub fn new(target: Target) -> Self {
        Self { target, jars: HashMap::new(), requests_to_services: 0 }
    }

    /// The `Cookie` line for a host.
    pub fn cookies(&self, host: &str) -> String {
        let kept = self.jars.get(host).into_iter().flatten().filter(|(_, value)| !value.is_empty());
        format!("Cookie: {}", kept.map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join("; "))
    }

    /// Each header in `more` follows a line break.
    pub async fn get(&mut self, host: &str, path: &str, more: &str) -> Result<Response> {
        self.send(host, &request(host, path, &(self.cookies(host) + more))).await
    }

    pub async fn post(&mut self, host: &str, path: &str, form: &str) -> Result<Response> {
        let headers = format!(
            "Origin: https://{host}\r\nX-Forwarded-Proto: https\r\nContent-Type: application/x-www-form-urlencoded\r\n{}",
            self.cookies(host)
        );
        self.send(host, &post(host, path, &headers, form)).await
    }

    /// Opens a host and a path, logs in as `person` when it is asked to, and returns the last response.
    pub async fn log_in(&mut self, page: (&str, &str), provider: &Provider, person: &str) -> Result<Response> {
        let (mut host, mut path) = (page.0.to_owned(), page.1.to_owned());
        for _ in 0..REDIRECTS_MAX {
            let response = self.get(&host, &path, "").await?;
            let location = response.headers("location").next().map(str::to_owned);
            let url = match (location, path.strip_prefix("/login?")) {
                (Some(url), _) if url.starts_with(&provider.issuer) => {
                    let callback = parameter(&url, "redirect_uri")?.replace("%3A", ":").replace("%2F", "/");
                    let (nonce, state) = (parameter(&url, "nonce")?, parameter(&url, "state")?);
                    format!("{callback}?code={person}.{nonce}&state={state}")
                }
                (Some(url), _) => url,
                // The link on the node's log-in page.
                (None, Some(flow)) => format!("/login/start?provider=company&{flow}"),
                (None, None) => return Ok(response),
            };
            (host, path) = match url.strip_prefix("https://").and_then(|rest| rest.split_once('/')) {
                Some((host, path)) => (host.to_owned(), format!("/{path}")),
                None => (host, url),
            };
        }
        bail!("the log-in doesn't end")
    }

    async fn send(&mut self, host: &str, request: &str) -> Result<Response> {
        self.requests_to_services += u64::from(host != DOMAIN);
        let response = self.target.connect().await?.exchange(request).await?;
        let cookies = response.headers("set-cookie").filter_map(|cookie| cookie.split(';').next()?.split_once('='));
        let jar = self.jars.entry(host.to_owned()).or_default();
        jar.extend(cookies.map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(response)
    }
}
