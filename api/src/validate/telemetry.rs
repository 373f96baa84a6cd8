//! `spec.telemetry` of the ClusterConfig, and `http.visibility` of a Service.

use std::{collections::HashSet, ops::RangeInclusive, time::Duration};

use super::{Report, headers, service, url};
use crate::{
    core::{
        cluster_config::spec::{
            Telemetry,
            telemetry::{
                Receiver,
                receiver::{Header, Protocol, Signal, header},
                traces::Sampler,
            },
        },
        service::spec::config::http::Visibility,
    },
    duration, meta,
};

/// The name of the receiver that a node's own settings describe.
pub const NODE_RECEIVER: &str = "node";
/// The port of OTLP over gRPC, which makes that protocol the default.
pub const GRPC_PORT: u16 = 4317;

const RECEIVERS_MAX: usize = 8;
const HEADERS_MAX: usize = 32;
const HEADER_BYTES_MAX: usize = 8192;
const ATTRIBUTES_MAX: usize = 32;
const ATTRIBUTE_BYTES_MAX: usize = 256;
const SERIES_MAX: u32 = 50_000;
const VISIBLE_HEADERS_MAX: usize = 128;
const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_hours(1);

/// Whether an export sets this header itself. The name is in lower case.
pub fn is_reserved_header(name: &str) -> bool {
    ["content-", "grpc-"].iter().any(|prefix| name.starts_with(prefix))
        || ["connection", "host", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"]
            .contains(&name)
}

/// The URL of a receiver, and whether it speaks gRPC.
///
/// # Errors
/// What is wrong with it, in a sentence.
pub fn endpoint(text: &str, protocol: Protocol) -> Result<(::url::Url, bool), String> {
    if text.contains('@') {
        return Err("a user or password isn't allowed in the URL; send an `Authorization` header".to_owned());
    }
    let (url, _) = url::strict(text)?;
    let is_grpc = protocol == Protocol::Grpc || (protocol == Protocol::Unset && url.port() == Some(GRPC_PORT));
    if !matches!(url.scheme(), "http" | "https") {
        return Err("the scheme must be http or https, for gRPC too".to_owned());
    }
    if is_grpc && (url.path() != "/" || url.query().is_some()) {
        return Err("an endpoint for gRPC has no path and no query".to_owned());
    }
    Ok((url, is_grpc))
}

/// Checks that a URL is one to which the path of a signal can be added.
///
/// # Errors
/// If it has such a path already.
pub fn check_base(url: &::url::Url) -> Result<(), String> {
    let path = url.path().trim_end_matches('/');
    match ["/v1/logs", "/v1/metrics", "/v1/traces"].into_iter().find(|end| path.ends_with(end)) {
        Some(end) => Err(format!("leave out `{end}`: each signal's path is added")),
        None => Ok(()),
    }
}

pub(super) fn check(telemetry: &Telemetry, report: &mut Report) {
    if report.count("spec.telemetry.receivers", telemetry.receivers.len(), RECEIVERS_MAX) {
        let mut names = HashSet::new();
        for (index, one) in telemetry.receivers.iter().enumerate() {
            let path = format!("spec.telemetry.receivers[{index}]");
            report.plain_name(&format!("{path}.name"), &one.name);
            if one.name == NODE_RECEIVER {
                report.add(&format!("{path}.name"), "`node` is the name of the receiver in a node's settings");
            } else if !names.insert(&one.name) {
                report.add(&format!("{path}.name"), "another receiver has this name");
            }
            receiver(&path, one, report);
        }
    }
    if let Some(traces) = &telemetry.traces {
        if traces.sampler.is_some_and(|Sampler::Ratio(ratio)| !(0.0..=1.0).contains(&ratio)) {
            report.add("spec.telemetry.traces.ratio", "expected 0 to 1; 0.01 samples one trace in a hundred");
        }
        time("spec.telemetry.traces.slowThreshold", traces.slow_threshold, MILLISECOND..=HOUR, report);
    }
    if let Some(metrics) = &telemetry.metrics {
        time("spec.telemetry.metrics.interval", metrics.interval, SECOND..=HOUR, report);
        if metrics.max_series > SERIES_MAX {
            report.add("spec.telemetry.metrics.maxSeries", format!("at most {SERIES_MAX}"));
        }
    }
    let path = "spec.telemetry.resourceAttributes";
    if report.count(path, telemetry.resource_attributes.len(), ATTRIBUTES_MAX) {
        let mut texts = telemetry.resource_attributes.iter().flat_map(|(key, value)| [key, value]);
        if texts.any(|text| !(1..=ATTRIBUTE_BYTES_MAX).contains(&text.len())) {
            report.add(path, format!("keys and values have 1 to {ATTRIBUTE_BYTES_MAX} bytes"));
        }
    }
}

fn receiver(path: &str, receiver: &Receiver, report: &mut Report) {
    match endpoint(&receiver.endpoint, receiver.protocol()).and_then(|(url, _)| check_base(&url).map(|()| url)) {
        Err(message) => report.add(&format!("{path}.endpoint"), message),
        Ok(url) if url.scheme() == "http" && receiver.tls.is_some() => {
            report.add(&format!("{path}.tls"), "needs an endpoint that begins with `https://`");
        }
        Ok(_) => {}
    }
    if let Some(tls) = &receiver.tls {
        service::check_tls(&format!("{path}.tls"), tls, report);
    }
    if report.count(&format!("{path}.signals"), receiver.signals.len(), 6)
        && let Some(index) = receiver.signals().position(|signal| signal == Signal::Unset)
    {
        report.add(
            &format!("{path}.signals[{index}]"),
            "needs one of LOGS, METRICS, TRACES, NODE_LOGS, AUDIT, MODEL_TRACES",
        );
    }
    if report.count(&format!("{path}.headers"), receiver.headers.len(), HEADERS_MAX) {
        for (index, one) in receiver.headers.iter().enumerate() {
            header(&format!("{path}.headers[{index}]"), one, report);
        }
    }
    time(&format!("{path}.timeout"), receiver.timeout, MILLISECOND..=SECOND * 120, report);
}

fn header(path: &str, header: &Header, report: &mut Report) {
    let key = format!("{path}.key");
    if headers::is_name(&key, &header.key, report) && is_reserved_header(&header.key.to_ascii_lowercase()) {
        report.add(&key, "the exporter sets this header itself");
    }
    match &header.r#type {
        Some(header::Type::Value(value)) if value.bytes().any(|byte| !(b' '..=b'~').contains(&byte)) => {
            report.add(&format!("{path}.value"), "only printable ASCII is valid in a header");
        }
        Some(header::Type::Value(value)) => report.length(&format!("{path}.value"), value, HEADER_BYTES_MAX),
        Some(header::Type::FromSecret(name)) => report.plain_name(&format!("{path}.fromSecret"), name),
        None => report.add(path, "needs `value` or `fromSecret`"),
    }
}

fn time(path: &str, time: Option<meta::Duration>, range: RangeInclusive<Duration>, report: &mut Report) {
    if time.is_some_and(|time| duration::to_std(&time).is_none_or(|time| !range.contains(&time))) {
        report.add(path, format!("expected {:?} to {:?}, written like `{{seconds: 10}}`", range.start(), range.end()));
    }
}

pub(super) fn visibility(path: &str, visibility: &Visibility, report: &mut Report) {
    for (member, names) in [
        ("includeRequestHeaders", &visibility.include_request_headers),
        ("includeResponseHeaders", &visibility.include_response_headers),
        ("excludeRequestHeaders", &visibility.exclude_request_headers),
        ("excludeResponseHeaders", &visibility.exclude_response_headers),
    ] {
        if report.count(&format!("{path}.{member}"), names.len(), VISIBLE_HEADERS_MAX) {
            for (index, name) in names.iter().enumerate() {
                headers::is_name(&format!("{path}.{member}[{index}]"), name, report);
            }
        }
    }
}
