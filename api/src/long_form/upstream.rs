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

/// The `upstream` of a Service or route, with the fields that belong to it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Endpoints<'s> {
    /// The texts of `upstream`.
    pub urls: &'s [String],
    /// One for each of them, or none.
    pub weights: &'s [u32],
    /// The texts of `standby`.
    pub standby: &'s [String],
}

impl<'s> Endpoints<'s> {
    /// Those of a Service.
    pub fn of(spec: &'s Spec) -> Self {
        Self { urls: of(spec), weights: &spec.weights, standby: &spec.standby }
    }

    /// Those of a route.
    pub fn of_route(route: &'s PathRoute) -> Self {
        Self { urls: of_route(route), weights: &route.weights, standby: &route.standby }
    }

    pub(super) fn with_equal_shares(urls: &'s [String]) -> Self {
        Self { urls, ..Self::default() }
    }

    /// All their texts, with the standbys last.
    pub fn texts(self) -> impl Iterator<Item = &'s str> {
        self.urls.iter().chain(self.standby).map(String::as_str)
    }
}

/// The values of `upstream` and `upstreams` for these texts.
pub fn fields(mut texts: Vec<String>) -> (String, Vec<String>) {
    (if texts.len() == 1 { texts.remove(0) } else { String::new() }, texts)
}

/// The URLs that a Service in either form names for its requests, each once.
pub fn urls(spec: &Spec) -> Vec<String> {
    let of_routes = spec.routes.iter().map(Endpoints::of_route);
    let short = [Endpoints::of(spec)].into_iter().chain(of_routes).flat_map(Endpoints::texts);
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

/// Sends the requests of a configuration to these endpoints. Their URLs keep their paths.
pub(super) fn set(config: &mut Config, endpoints: Endpoints<'_>) {
    set_urls(config, endpoints, endpoints.texts().map(|text| url(text).into_owned()).collect());
}

/// `urls` has one for each of the endpoints' texts.
fn set_urls(config: &mut Config, endpoints: Endpoints<'_>, mut urls: Vec<String>) {
    let endpoint = |(index, url): (usize, String)| upstream::loadbalance::Endpoint {
        url,
        weight: endpoints.weights.get(index).copied(),
        is_standby: index >= endpoints.urls.len(),
        ..Default::default()
    };
    let r#type = if urls.len() == 1 {
        upstream::Type::Url(urls.remove(0))
    } else {
        let endpoints = urls.into_iter().enumerate().map(endpoint).collect();
        upstream::Type::Loadbalance(upstream::Loadbalance { endpoints, ..Default::default() })
    };
    config.upstream.get_or_insert_default().r#type = Some(r#type);
}

/// Sends the requests under `prefix` to these endpoints. Their path replaces it, if they have one.
pub(super) fn mount(config: &mut Config, prefix: &str, endpoints: Endpoints<'_>) {
    set_urls(config, endpoints, endpoints.texts().map(|text| split(&url(text)).0.to_owned()).collect());

    // All have the same path.
    let first = url(endpoints.texts().next().unwrap_or_default());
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

/// Such as `.upstream[1]`, for the member of a configuration that was made of these endpoints.
pub(super) fn written_member(member: &str, endpoints: Endpoints<'_>) -> Option<String> {
    if matches!(member, ".upstream.url" | ".upstream.loadbalance.endpoints") {
        return Some(".upstream".to_owned());
    }
    let (index, rest) = member.strip_prefix(".upstream.loadbalance.endpoints[")?.split_once(']')?;
    let index: usize = index.parse().ok()?;
    Some(match index.checked_sub(endpoints.urls.len()) {
        Some(index) => format!(".standby[{index}]"),
        None if rest == ".weight" => format!(".weights[{index}]"),
        None if endpoints.urls.len() == 1 => ".upstream".to_owned(),
        None => format!(".upstream[{index}]"),
    })
}

/// The `http` block, which is added if the configuration has no block.
pub(super) fn http_of(config: &mut Config) -> Option<&mut Http> {
    match config.r#type.get_or_insert_with(|| Type::Http(Http::default())) {
        Type::Http(http) => Some(http),
        _ => None,
    }
}
