//! What a model's target or an MCP server takes from its configuration: the parts that make and send a request.

use octelium_api::{
    config::{self, DEFAULT},
    container,
    core::{
        Service,
        service::{
            Spec,
            spec::{
                Config,
                config::{Http, Llm, Type, http::Header},
            },
        },
    },
};
use prost::Message;
use url::Url;

use super::compile::http_of;

/// Those parts of the configuration of this name, to which `outer` refers.
pub(super) fn named(service: &Service, spec: &Spec, name: &str, outer: &Config) -> Config {
    let mut merged = config::effective(spec, name).unwrap_or_default();
    let parent = merged.parent.clone();
    container::resolve(service, &[name, &parent], &mut merged);
    let outer_name = if outer.name.is_empty() { DEFAULT } else { &outer.name };
    // The rules of `outer` are added anyway.
    let own = if parent == outer_name { config::find(spec, name) } else { (name != outer_name).then_some(&merged) };
    parts(&merged, outer, own.and_then(http_of).and_then(|http| http.header.as_ref()))
}

/// Those parts of a configuration that sends to its own upstream.
pub(super) fn own(config: &Config) -> Config {
    parts(config, config, None)
}

/// Timeouts that `config` leaves open are those of `outer`.
///
/// Requests get the header rules of `outer`, and then `own`. The pipeline applies those of `outer` to responses.
fn parts(config: &Config, outer: &Config, own: Option<&Header>) -> Config {
    let mut header = http_of(outer).and_then(|http| http.header.clone()).map(|header| Header {
        add_response_headers: Vec::new(),
        remove_response_headers: Vec::new(),
        ..header
    });
    if let Some(own) = own {
        header.get_or_insert_default().merge(&*own.encode_to_vec()).expect("what was encoded can be decoded");
    }
    let none = Http::default();
    let Http { auth, path, retry, is_upstream_http2, llm, .. } = http_of(config).unwrap_or(&none);
    let mut timeouts = http_of(outer).and_then(|http| http.timeouts);
    if let Some(own) = http_of(config).and_then(|http| http.timeouts) {
        timeouts.get_or_insert_default().merge(&*own.encode_to_vec()).expect("what was encoded can be decoded");
    }
    let forward_headers =
        [config, outer].into_iter().find_map(|one| http_of(one)?.llm.as_ref()?.forward_headers.clone());
    let translation = llm.as_ref().and_then(|llm| llm.translation);
    let from_caller = llm.as_ref().is_some_and(|llm| llm.from_caller);
    let estimate_prices =
        [config, outer].into_iter().filter_map(|one| http_of(one)?.llm.as_ref()).any(|llm| llm.estimate_prices);
    let pass_routes = llm.as_ref().map(|llm| llm.pass_routes.clone()).unwrap_or_default();
    let pass_betas = llm.as_ref().map(|llm| llm.pass_betas.clone()).unwrap_or_default();
    let http = Http {
        timeouts,
        auth: auth.clone().filter(|_| !from_caller),
        path: path.clone(),
        retry: retry.clone(),
        header,
        is_upstream_http2: *is_upstream_http2,
        llm: (llm.is_some() || forward_headers.is_some() || estimate_prices).then(|| {
            Box::new(Llm {
                translation,
                forward_headers,
                from_caller,
                estimate_prices,
                pass_routes,
                pass_betas,
                ..Llm::default()
            })
        }),
        ..Http::default()
    };
    Config {
        name: config.name.clone(),
        upstream: config.upstream.clone(),
        // Without an upstream of its own, `outer` stands for those that it names.
        not_after: [&config.not_after[..], if outer.upstream.is_none() { &outer.not_after } else { &[] }].concat(),
        tls: config.tls.clone(),
        client_certificate: config.client_certificate.clone(),
        r#type: Some(Type::Http(http)),
        ..Config::default()
    }
}

/// The path of a configuration's first URL; empty if that has none.
pub(super) fn path(config: &Config) -> String {
    let url = config::upstream_urls(config, "").first().and_then(|first| Url::parse(first.url).ok());
    url.as_ref().map(Url::path).filter(|path| *path != "/").unwrap_or_default().to_owned()
}
