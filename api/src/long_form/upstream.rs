//! The short `upstream`: a URL that may have a path, and may lack its scheme.

use std::borrow::Cow;

use crate::core::service::spec::{
    Config,
    config::{Http, Type, http::Path, upstream},
};

/// The URL that the text stands for. `host:port` is plain HTTP, except at port 443. A bare host stays as it is and is refused,
/// since a wrong guess would send requests in the clear.
pub fn url(text: &str) -> Cow<'_, str> {
    let authority = text.split(['/', '?', '#']).next().unwrap_or_default();
    match authority.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok()) {
        Some(443) => format!("https://{text}").into(),
        Some(_) => format!("http://{text}").into(),
        None => text.into(),
    }
}

/// A URL up to its port, and its path.
pub fn split(url: &str) -> (&str, &str) {
    let host = url.find("://").map_or(0, |at| at + "://".len());
    url.split_at(url[host..].find('/').map_or(url.len(), |at| host + at))
}

/// Sends the requests of a configuration to this URL.
pub(super) fn set(config: &mut Config, url: &str) {
    config.upstream.get_or_insert_default().r#type = Some(upstream::Type::Url(url.to_owned()));
}

/// The same for the requests under `prefix`, which the upstream's path replaces if it has one.
pub(super) fn mount(config: &mut Config, prefix: &str, text: &str) {
    let url = url(text);
    let (origin, path) = split(&url);
    set(config, origin);
    let base = path.trim_end_matches('/');
    let mut rewrite = Path { is_mount: true, ..Path::default() };
    if !path.is_empty() && base != prefix {
        prefix.clone_into(&mut rewrite.remove_prefix);
        base.clone_into(&mut rewrite.add_prefix);
    }
    let is_whole_server = prefix.is_empty() && base.is_empty();
    if !is_whole_server && let Some(http) = http_of(config) {
        http.path = Some(rewrite);
    }
}

/// The `http` block, which is added if the configuration has no block.
pub(super) fn http_of(config: &mut Config) -> Option<&mut Http> {
    match config.r#type.get_or_insert_with(|| Type::Http(Http::default())) {
        Type::Http(http) => Some(http),
        _ => None,
    }
}
