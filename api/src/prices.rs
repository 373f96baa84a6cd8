//! The URLs from which tables of prices are loaded. Their paths and queries may hold tokens, so only hosts are shown.

use std::time::Duration;

use url::Url;

use crate::{Object, validate};

/// How many redirects a load follows.
pub const REDIRECTS_MAX: usize = 5;
/// How long a download may take, with its redirects. `octeliumctl` waits a minute for a node that makes one.
pub const FETCHED_WITHIN: Duration = Duration::from_secs(45);
/// The table that LiteLLM itself loads.
pub const LITELLM_URL: &str =
    "https://raw.githubusercontent.com/BerriAI/litellm/main/model_prices_and_context_window.json";

/// The `spec.prices.url` of a ClusterConfig.
pub fn url_of(object: &Object) -> Option<&str> {
    let Object::ClusterConfig(config) = object else { return None };
    Some(&config.spec.as_ref()?.prices.as_ref()?.url)
}

/// Parses the URL of a table.
///
/// # Errors
/// What is wrong with it, in a sentence that doesn't quote it.
pub fn url(text: &str) -> Result<Url, String> {
    if Url::parse(text).is_ok_and(|url| url.authority().contains('@')) {
        return Err("a user or password isn't allowed in the URL; put a token into its query".to_owned());
    }
    validate::url::protected(text)
}

/// Where a redirect leads. Another server can't send a load to plain HTTP, not even on this machine.
///
/// # Errors
/// As [`url`].
pub fn redirect(from: &Url, location: &[u8]) -> Result<Url, String> {
    let to = from.join(&String::from_utf8_lossy(location)).ok();
    let allowed = to.filter(|to| to.scheme() == "https" || to.origin() == from.origin());
    allowed.and_then(|to| url(to.as_str()).ok()).ok_or_else(|| "it redirects to what is no https URL".to_owned())
}
