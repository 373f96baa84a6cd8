//! The short `upstream`: a URL that may have a path and may lack its scheme, or a list of them.

use std::borrow::Cow;

use crate::{
    a2a, config,
    core::service::{
        Spec,
        spec::{
            Config, PathRoute,
            config::{Http, Type, http::Path, upstream},
        },
    },
};

/// The texts of a Service's `upstream`. On the wire, a list is in `upstreams`.
pub fn of(spec: &Spec) -> &[String] {
    if spec.upstream.is_empty() { &spec.upstreams } else { std::slice::from_ref(&spec.upstream) }
}

/// The same for a route.
pub fn of_route(route: &PathRoute) -> &[String] {
    if route.upstream.is_empty() { &route.upstreams } else { std::slice::from_ref(&route.upstream) }
}

/// The values of `upstream` and `upstreams` for these texts.
pub fn fields(mut texts: Vec<String>) -> (String, Vec<String>) {
    (if texts.len() == 1 { texts.remove(0) } else { String::new() }, texts)
}

/// The URLs that a Service in either form names for its requests, each once.
pub fn urls(spec: &Spec) -> Vec<String> {
    let short = of(spec).iter().chain(spec.routes.iter().flat_map(of_route)).map(String::as_str);
    let long = config::all(spec).flat_map(|(_, it)| config::upstream_urls(it, "")).map(|upstream| upstream.url);
    let mut seen = std::collections::HashSet::new();
    short.chain(long).filter(|text| seen.insert(*text)).map(str::to_owned).collect()
}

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

/// Sends the requests of a configuration to these URLs.
pub(super) fn set(config: &mut Config, mut urls: Vec<String>) {
    let r#type = if urls.len() == 1 {
        upstream::Type::Url(urls.remove(0))
    } else {
        let endpoints = urls.into_iter().map(|url| upstream::loadbalance::Endpoint { url, ..Default::default() });
        upstream::Type::Loadbalance(upstream::Loadbalance { endpoints: endpoints.collect(), ..Default::default() })
    };
    config.upstream.get_or_insert_default().r#type = Some(r#type);
}

/// The same for the requests under `prefix`, which the upstream's path replaces if it has one.
pub(super) fn mount(config: &mut Config, prefix: &str, texts: &[String]) {
    set(config, texts.iter().map(|text| split(&url(text)).0.to_owned()).collect());

    // All have the same path.
    let first = url(texts.first().map_or("", String::as_str));
    let (_, path) = split(&first);
    let base = path.trim_end_matches('/');
    let mut rewrite = Path { is_mount: true, ..Path::default() };
    if !path.is_empty() && base != prefix {
        prefix.clone_into(&mut rewrite.remove_prefix);
        base.clone_into(&mut rewrite.add_prefix);
    }
    let is_whole_server = prefix.is_empty() && base.is_empty();
    if !is_whole_server && let Some(http) = http_of(config) {
        match &mut http.a2a {
            Some(block) => a2a::mount(block, path),
            None => http.path = Some(rewrite),
        }
    }
}

/// Such as `.upstream[1]`, for the member of a configuration that [`set`] has made of it.
pub(super) fn written_member(member: &str) -> Option<String> {
    let index = member.strip_prefix(".upstream.loadbalance.endpoints").map(|rest| rest.trim_end_matches(".url"));
    index.or((member == ".upstream.url").then_some("")).map(|index| format!(".upstream{index}"))
}

/// The `http` block, which is added if the configuration has no block.
pub(super) fn http_of(config: &mut Config) -> Option<&mut Http> {
    match config.r#type.get_or_insert_with(|| Type::Http(Http::default())) {
        Type::Http(http) => Some(http),
        _ => None,
    }
}
