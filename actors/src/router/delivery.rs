//! Compiles where the requests of a configuration go, and how long they may take.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

use octelium_api::{
    config::{self, UpstreamUrl},
    core::service::spec::{
        Config, Mode,
        config::upstream::{KubernetesService, Type},
    },
    duration, meta,
    validate::Violation,
};
use octelium_http::{LimitName, TimeLimit, Timeouts, client::Destinations};
use octelium_policy::Expression;

use super::{
    Delivery, HealthCheck, Retry, Share, Upstream,
    affinity::Affinity,
    balancing::Breaker,
    compile::{Upstreams, http_of, tls, upstream},
};

/// Unless it streams, an A2A agent responds only when its task is done.
const AGENT_HEAD_TIMEOUT: Duration = Duration::from_secs(600);

/// How an endpoint is listed.
#[derive(Clone, Copy)]
pub(super) struct Role {
    pub weight: u32,
    is_standby: bool,
}

/// The upstreams of a configuration, each with its role. A Kubernetes Service is one upstream, whatever its pods.
pub(super) fn endpoints(
    config: &Config,
    mode: Mode,
    path: &str,
    upstreams: &Upstreams,
    violations: &mut Vec<Violation>,
) -> Vec<(Arc<Upstream>, Role)> {
    let of_kubernetes = config::kubernetes_service(config).map(url_of);
    let mut urls = config::upstream_urls(config, path);
    urls.extend(of_kubernetes.as_deref().map(|url| UpstreamUrl {
        path: format!("{path}.upstream.kubernetesService"),
        url,
        user: "",
        weight: 1,
        is_standby: false,
    }));
    let (tls, http, is_grpc) = (tls(config), http_of(config), mode == Mode::Grpc);
    let block = http.and_then(|http| http.timeouts).unwrap_or_default();
    let default_head = http.is_some_and(|http| http.a2a.is_some()).then_some(AGENT_HEAD_TIMEOUT);
    let timeouts = Timeouts::new(time(block.connect), time(block.response_head).or(default_head), time(block.idle));
    let has_affinity = config.upstream.as_ref().is_some_and(|upstream| upstream.affinity.is_some());
    // A team's own list denies them too, except where an administrator has named one.
    let denies_local = upstreams.destinations.is_none()
        && config.upstream.as_ref().is_some_and(|upstream| upstream.deny_local_addresses);
    let keeps_address = mode == Mode::Mcp || has_affinity || config::sticky_to(config).is_some();
    let mut endpoints = Vec::new();
    for UpstreamUrl { path, url, user, weight, is_standby } in urls {
        match upstream(url, &tls, is_grpc || http.is_some_and(|http| http.is_upstream_http2)) {
            Ok(mut upstream) => {
                // gRPC needs HTTP/2, also where the scheme is `http`.
                upstream.is_http2 |= is_grpc;
                upstream.is_grpc = is_grpc;
                upstream.user = (!user.is_empty()).then(|| user.into());
                upstream.timeouts = timeouts;
                if denies_local {
                    let destinations = Arc::new(Destinations::all_but_local(&upstream.host));
                    upstream.confine(Some(&destinations));
                }
                if keeps_address {
                    upstream.keeps_address = true;
                    upstream.pool_key = format!("{} one address", upstream.pool_key).into();
                }
                endpoints.push((upstreams.share(upstream), Role { weight, is_standby }));
            }
            Err(message) => violations.push(Violation { path, message }),
        }
    }
    endpoints
}

/// The URL that gives pods their protocol, their `Host` and the name in their certificates.
fn url_of(KubernetesService { name, namespace, port, scheme, .. }: &KubernetesService) -> String {
    let scheme = match scheme.as_str() {
        "" => "http",
        // The same, but it needs no port.
        "grpc" => "h2c",
        scheme => scheme,
    };
    let port = port.parse::<u16>().map(|number| format!(":{number}")).unwrap_or_default();
    format!("{scheme}://{name}.{namespace}.svc{port}")
}

/// How requests get to these endpoints; `None` if each is sent once to the only one.
pub(super) fn compile(
    config: &Config,
    mode: Mode,
    endpoints: &[(Arc<Upstream>, Role)],
    path: &str,
    violations: &mut Vec<Violation>,
) -> Option<Arc<Delivery>> {
    let retry = http_of(config).and_then(|http| http.retry.as_ref()).map(Retry::compile).transpose();
    let retry = retry.unwrap_or_else(|message| {
        violations.push(Violation { path: format!("{path}.http.retry"), message });
        None
    });
    let sticky_to = config::sticky_to(config).and_then(|(member, text)| {
        let compiled = Expression::compile_text(text, &format!("{path}.{member}"));
        compiled.map_err(|errors| violations.extend(errors.into_iter().map(Violation::from))).ok()
    });
    let kubernetes = config::kubernetes_service(config);
    let has_user = endpoints.iter().any(|(upstream, _)| upstream.user.is_some());
    // A request is sent again with a person's renewed token.
    let may_repeat = retry.is_some() || super::user_token::UserClient::of(config).is_some();
    let health_check = HealthCheck::of(config);
    let breaker = Breaker::of(config);
    // An MCP session keeps to one endpoint of a list, and its requests tell how that is doing.
    let is_list =
        matches!(config.upstream.as_ref().and_then(|upstream| upstream.r#type.as_ref()), Some(Type::Loadbalance(_)));
    let is_watched =
        !endpoints.is_empty() && (health_check.is_some() || breaker.is_some() || mode == Mode::Mcp && is_list);
    // Even the only endpoint is noted, so that its callers stay when others join it.
    let affinity = Affinity::of(config).filter(|_| !endpoints.is_empty()).map(Arc::new);
    if endpoints.len() < 2 && affinity.is_none() && !may_repeat && kubernetes.is_none() && !has_user && !is_watched {
        return None;
    }
    let group = BuildHasherDefault::<DefaultHasher>::default().hash_one((
        endpoints.first().map(|(first, _)| (first.scheme, &first.tls, &first.client_certificate)),
        kubernetes.map(|service| (&service.namespace, &service.name, &service.port)),
        health_check.as_ref().map(|check| (&check.probe, check.interval, check.timeout)),
        health_check.as_ref().map(|check| {
            (check.port, &check.statuses, &check.headers, check.unhealthy_threshold, check.healthy_threshold)
        }),
        breaker,
    ));
    let share = |(index, (one, role)): (usize, &(Arc<Upstream>, Role))| {
        // An endpoint that is listed twice draws two lots.
        let repeats = endpoints[..index].iter().filter(|(other, _)| Arc::ptr_eq(one, other)).count();
        let name = format!("{}:{} {} {repeats}", one.host, one.port, one.user.as_deref().unwrap_or_default());
        let mut share = Share::new(&name, role.weight);
        share.is_standby = role.is_standby;
        share
    };
    let roles = || endpoints.iter().map(|(_, role)| *role);
    let is_weighted =
        roles().any(|one| roles().any(|other| one.is_standby == other.is_standby && one.weight != other.weight));
    Some(Arc::new(Delivery {
        endpoints: endpoints.iter().map(|(upstream, _)| upstream.clone()).collect(),
        shares: endpoints.iter().enumerate().map(share).collect(),
        is_weighted,
        sticky_to,
        affinity,
        kubernetes: kubernetes.cloned(),
        retry,
        health_check,
        breaker,
        group,
        noted_at: 0.into(),
    }))
}

/// The limit for a whole request.
pub(super) fn total_timeout(config: &Config) -> Option<TimeLimit> {
    time(http_of(config)?.timeouts?.total).map(|total| TimeLimit::new(LimitName::Total, total))
}

fn time(written: Option<meta::Duration>) -> Option<Duration> {
    duration::to_std(&written?)
}
