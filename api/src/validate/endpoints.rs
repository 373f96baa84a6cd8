//! Several upstreams of one configuration: alike enough to stand for each other.

use std::{ops::RangeInclusive, time::Duration};

use super::{Report, headers, url};
use crate::{
    core::service::spec::{
        Mode,
        config::{
            Upstream,
            upstream::{
                CircuitBreaker, Type,
                loadbalance::{Endpoint, GrpcHealthCheck},
            },
        },
    },
    duration,
};

const ENDPOINTS_MAX: usize = 100;
const WEIGHT_MAX: u32 = 1_000_000;
const CHECKED_SERVICE_BYTES_MAX: usize = 256;
const CHECKED_PATH_BYTES_MAX: usize = 1024;
const CHECK_THRESHOLD_MAX: u32 = 100;
const CHECK_STATUSES_MAX: usize = 64;
const CHECK_HEADERS_MAX: usize = 16;
const CHECK_INTERVALS: RangeInclusive<Duration> = duration::MIN..=Duration::from_secs(60);
const BREAKER_FAILURES_MAX: u32 = 1000;
const BREAKER_TRIALS_MAX: u32 = 100;
const BREAKER_PAUSES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);

pub(super) fn check(path: &str, endpoints: &[Endpoint], parse: url::Parse, report: &mut Report) {
    if endpoints.is_empty() {
        report.add(path, "missing: at least one upstream");
    } else if endpoints.iter().all(|endpoint| endpoint.weight == Some(0)) {
        report.add(path, "all weights are 0; to stop all traffic, set `spec.isDisabled`");
    } else if endpoints.iter().all(|endpoint| endpoint.is_standby) {
        report.add(path, "all are standbys; at least one endpoint must be without `isStandby`");
    }
    if !report.count(path, endpoints.len(), ENDPOINTS_MAX) {
        return;
    }
    let mut first_scheme = None;
    let mut first_path = None;
    for (index, endpoint) in endpoints.iter().enumerate() {
        if !endpoint.user.is_empty() {
            report.owned_name(&format!("{path}[{index}].user"), &endpoint.user);
        }
        if let Some(weight) = endpoint.weight.filter(|weight| *weight > WEIGHT_MAX) {
            report.add(&format!("{path}[{index}].weight"), format!("is {weight}; at most {WEIGHT_MAX}"));
        }
        let path = format!("{path}[{index}].url");
        let url = match parse(&endpoint.url) {
            Ok(url) => url,
            Err(message) => {
                report.add(&path, message);
                continue;
            }
        };
        let own_path = [url.path().trim_end_matches('/'), url.query().unwrap_or_default()].join("?");
        if *first_path.get_or_insert_with(|| own_path.clone()) != own_path {
            report.add(&path, "its path differs from that of the first; all need the same");
        }
        let scheme = first_scheme.get_or_insert_with(|| url.scheme().to_owned());
        if url.scheme() != scheme {
            let message =
                format!("its scheme is `{}` and that of the first `{scheme}`; all need the same", url.scheme());
            report.add(&path, message);
        }
    }
}

/// Checks the `healthCheck` of an upstream, if it has one.
pub(super) fn http_health_check(path: &str, upstream: &Upstream, report: &mut Report) {
    let Some(check) = &upstream.health_check else { return };
    let balance = if let Some(Type::Loadbalance(balance)) = &upstream.r#type { Some(balance) } else { None };
    if !upstream.user.is_empty() || balance.is_some_and(|list| list.endpoints.iter().any(|one| !one.user.is_empty())) {
        report.add(path, "endpoints with a `user` can't be checked; leave out one or the other");
    }
    if balance.is_some_and(|balance| balance.grpc_health_check.is_some()) {
        report.add(path, "there is a `grpcHealthCheck` too; leave out one or the other");
    }
    if check.path.starts_with('/') && check.path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#') {
        report.length(&format!("{path}.path"), &check.path, CHECKED_PATH_BYTES_MAX);
    } else {
        report.add(&format!("{path}.path"), "needs a path like `/health`, in ASCII without spaces and `#`");
    }
    for (member, time, milliseconds, range) in [
        ("interval", &check.interval, 100..=300_000, "must be from 100 milliseconds to 5 minutes"),
        ("timeout", &check.timeout, 10..=60_000, "must be from 10 milliseconds to 1 minute"),
    ] {
        if time.is_some_and(|time| duration::to_std(&time).is_none_or(|time| !milliseconds.contains(&time.as_millis())))
        {
            report.add(&format!("{path}.{member}"), range);
        }
    }
    for (member, number, max) in [
        ("unhealthyThreshold", check.unhealthy_threshold, CHECK_THRESHOLD_MAX),
        ("healthyThreshold", check.healthy_threshold, CHECK_THRESHOLD_MAX),
        ("port", check.port, u32::from(u16::MAX)),
    ] {
        if number > max {
            report.add(&format!("{path}.{member}"), format!("is {number}; at most {max}"));
        }
    }
    if check.port != 0 && matches!(upstream.r#type, Some(Type::Container(_))) {
        report.add(&format!("{path}.port"), "a container is reached only at its own `port`; leave this out");
    }
    if report.count(&format!("{path}.statusCodes"), check.status_codes.len(), CHECK_STATUSES_MAX) {
        for (index, status) in check.status_codes.iter().enumerate() {
            if !(200..=599).contains(status) {
                report.add(&format!("{path}.statusCodes[{index}]"), "expected a status from 200 to 599");
            }
        }
    }
    if report.count(&format!("{path}.headers"), check.headers.len(), CHECK_HEADERS_MAX) {
        for (name, value) in &check.headers {
            headers::of_check(&format!("{path}.headers.{name}"), name, value, report);
        }
    }
}

pub(super) fn circuit_breaker(path: &str, breaker: &CircuitBreaker, report: &mut Report) {
    for (member, number, max) in [
        ("failures", breaker.failures, BREAKER_FAILURES_MAX),
        ("trialRequests", breaker.trial_requests, BREAKER_TRIALS_MAX),
    ] {
        if number > max {
            report.add(&format!("{path}.{member}"), format!("is {number}; at most {max}"));
        }
    }
    if let Some(pause) = &breaker.open_for
        && !duration::to_std(pause).is_some_and(|pause| BREAKER_PAUSES.contains(&pause))
    {
        report.add(&format!("{path}.openFor"), "must be from 1 second to 10 minutes");
    }
}

pub(super) fn health_check(path: &str, check: &GrpcHealthCheck, mode: Mode, report: &mut Report) {
    if mode != Mode::Grpc {
        report.add(path, "needs mode GRPC");
    }
    report.length(&format!("{path}.service"), &check.service, CHECKED_SERVICE_BYTES_MAX);
    if let Some(interval) = &check.interval
        && !duration::checked(interval).is_ok_and(|interval| CHECK_INTERVALS.contains(&interval))
    {
        report.add(&format!("{path}.interval"), "must be from 1 second to 1 minute");
    }
}
