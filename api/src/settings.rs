//! The limits, prices and headers of a Service and its routes in words, for `describe` and the console.

use crate::{
    Object,
    core::service::{
        Spec,
        spec::{
            PathRoute,
            config::http::{Cors, Header, header::KeyValue},
        },
    },
    duration,
    long_form::{self, namespace, upstream::Endpoints},
    meta::Duration,
};

const OWN: &str = "the Service";

/// Each setting that a Service has, with its label. What a Namespace can give says where it came from. `owner` is that
/// Namespace, if the reader may see it.
pub fn of_service(spec: &Spec, owner: Option<&Object>) -> Vec<(&'static str, String)> {
    let inherited = owner.and_then(|owner| namespace::inherited(spec, owner)).unwrap_or_default();
    let source = format!("Namespace {}", owner.map_or("", Object::name));
    let with_sources = |shared: Option<String>, own: Option<String>| {
        let both = [(shared, source.as_str()), (own, OWN)].into_iter();
        let texts = both.filter_map(|(text, source)| Some(format!("{} (from {source})", non_empty(text?)?)));
        Vec::from_iter(texts).join("; ")
    };

    let shared_header = inherited.header.as_ref();
    let own_header = spec.config.as_ref().and_then(long_form::header_of);
    let endpoints = Endpoints::of(spec);
    let has_breaker = spec.config.iter().flat_map(|config| &config.upstream).any(|it| it.circuit_breaker.is_some());
    let rates = spec.group_rate_limits.iter().map(|limit| format!("{} {}", limit.group, limit.rate));

    let mut all = vec![
        ("Weights", if endpoints.weights.is_empty() { String::new() } else { weighted(endpoints).join(", ") }),
        ("Standby", spec.standby.join(", ")),
        ("Circuit breaker", if has_breaker { "on" } else { "" }.to_owned()),
        ("Timeout", spec.timeout.as_ref().and_then(time).unwrap_or_default()),
        ("Price", price(&spec.price).unwrap_or_default()),
        ("Metered", if spec.metering.is_some() { "yes" } else { "" }.to_owned()),
        ("Rate limit", with_sources(Some(inherited.rate_limit.clone()), Some(spec.rate_limit.clone()))),
        ("Rates of Groups", Vec::from_iter(rates).join(", ")),
        ("CORS", with_sources(inherited.cors.as_ref().map(origins), namespace::own_cors(spec).map(origins))),
        ("Request headers", with_sources(shared_header.map(of_requests), own_header.map(of_requests))),
        ("Response headers", with_sources(shared_header.map(of_responses), own_header.map(of_responses))),
    ];
    all.retain(|(_, text)| !text.is_empty());
    all
}

/// A route's upstreams, and a phrase for each of its other settings but those of access.
pub fn of_route(route: &PathRoute) -> Vec<String> {
    let mut all = weighted(Endpoints::of_route(route));
    all.extend(route.standby.iter().map(|url| format!("standby {url}")));
    all.extend(non_empty(route.rate_limit.clone()).map(|rate| format!("at most {rate}")));
    all.extend(price(&route.price));
    all.extend(route.timeout.as_ref().and_then(time).map(|time| format!("timeout {time}")));
    all.extend(route.upstream_auth.iter().map(|auth| format!("credential {}", auth.from_secret)));
    all.extend(route.header.iter().map(|_| "its own headers".to_owned()));
    if let Some(deprecation) = &route.deprecation {
        all.push(format!("deprecated from {}", deprecation.since));
        all.extend(non_empty(deprecation.sunset.clone()).map(|day| format!("sunset on {day}")));
    }
    all
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

/// As the flag `--upstream` takes them.
fn weighted(Endpoints { urls, weights, .. }: Endpoints<'_>) -> Vec<String> {
    let text = |(index, url): (usize, &String)| match weights.get(index) {
        Some(weight) => format!("{url}={weight}"),
        None => url.clone(),
    };
    urls.iter().enumerate().map(text).collect()
}

fn time(written: &Duration) -> Option<String> {
    duration::to_std(written).map(|time| format!("{time:?}"))
}

fn price(dollars: &str) -> Option<String> {
    (!dollars.is_empty()).then(|| format!("${} a request", dollars.trim_start_matches('$')))
}

fn origins(cors: &Cors) -> String {
    let listed = cors.allow_origin_string_match.iter().chain(&cors.allow_origin_patterns).map(String::as_str);
    let all: Vec<_> = listed.chain(cors.allow_cluster_services.then_some("the cluster's Services")).collect();
    if all.is_empty() { "no other origins".to_owned() } else { all.join(", ") }
}

fn of_requests(header: &Header) -> String {
    edits(&header.add_request_headers, &header.remove_request_headers)
}

fn of_responses(header: &Header) -> String {
    edits(&header.add_response_headers, &header.remove_response_headers)
}

fn edits(added: &[KeyValue], removed: &[String]) -> String {
    let names = added.iter().map(|rule| rule.key.clone()).chain(removed.iter().map(|name| format!("no {name}")));
    Vec::from_iter(names).join(", ")
}
