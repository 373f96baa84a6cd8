//! The spans of an exchange, by the semantic conventions for HTTP and RPC, version 1.42. No span has a query.

use std::time::Duration;

use http::{Method, Version};
use octelium_actors::{
    access::Reason,
    router::{Scheme, Upstream},
};
use octelium_api::name::API_SERVICE;
use octelium_policy::Origin;
use octelium_telemetry::{
    Recorder,
    otlp::{Attributes, Span, SpanContext, SpanKind},
    truncate,
};
use opentelemetry_semantic_conventions::attribute as semconv;
use smallvec::SmallVec;

use super::{
    Finished, OTHER, identity, known_method,
    timeline::{Ending, Operation},
    unix_nanos,
};
use crate::{
    grpc,
    protocol::{observe, service},
    upstream::forward,
};

/// Whether the exchange is sampled, or was denied, failed or slow.
pub(super) fn are_wanted(finished: &Finished<'_>, slow: Duration) -> bool {
    let request = &finished.exchange.request;
    // Some calls of the control API wait on purpose.
    let is_api = || request.route.as_ref().is_some_and(|route| route.reference.name == API_SERVICE);
    request.trace.is_sampled()
        || finished.code().is_some()
        || finished.server_error().is_some()
        || (finished.latency >= slow && !is_api())
}

pub(super) fn record(recorder: &Recorder, finished: &Finished<'_>, is_excess: bool) {
    let request = &finished.exchange.request;
    // Spans with prompts are large, and must not push the others out of a full queue.
    let is_excess = is_excess || request.route.as_deref().is_some_and(service::exports_content);
    let is_of_model = request.protocol.calls_model();
    let (trace, started) = (&request.trace, unix_nanos(request.started));
    let at = |offset: Duration| started + offset.as_nanos() as u64;
    let of_protocol = observe::Spans::of(finished);
    let server = Span {
        context: trace.context(),
        parent_id: trace.parent_id,
        state: whole_members(trace.state()),
        name: &of_protocol.name().unwrap_or_else(|| name(finished, &request.method)),
        kind: SpanKind::Server,
        start: started,
        end: at(finished.total),
        error: finished.server_error().or(of_protocol.error().filter(|_| finished.code().is_none())),
        value_chars_max: recorder.options().value_limits.spans,
    };
    recorder.span(is_of_model, is_excess, |buffer| server.write(buffer, |out| server_attributes(out, finished)));

    let mut attempts = 0;
    for (index, step) in finished.steps.iter().enumerate() {
        let (end, error) = finished.end_of(step);
        let child = Span {
            context: SpanContext { span_id: trace.child_id(index), ..server.context },
            parent_id: Some(trace.span_id),
            kind: SpanKind::Internal,
            start: at(step.start),
            end: at(end),
            error,
            ..server
        };
        recorder.span(is_of_model, is_excess, |buffer| match &step.operation {
            Operation::Attempt(upstream) => {
                let status = step.end.and_then(|(_, ending)| match ending {
                    Ending::Answered(status) => Some(status),
                    Ending::Done | Ending::Failed(_) => None,
                });
                let transport = |out: &mut Attributes<'_>| {
                    address(out, upstream);
                    status_attributes(out, status, None);
                };
                if of_protocol.write_attempt(
                    buffer,
                    Span { kind: SpanKind::Client, ..child },
                    server.end,
                    index,
                    transport,
                ) {
                    return;
                }
                let name = name(finished, finished.upstream_method());
                let mut span = Span { name: &name, kind: SpanKind::Client, ..child };
                // A call goes on after the head, until its status.
                let grpc_status = finished.grpc_status().filter(|_| status == Some(200));
                if grpc_status.is_some() {
                    span.end = server.end;
                }
                span.write(buffer, |out| {
                    client_attributes(out, finished, upstream, attempts);
                    status_attributes(out, status, grpc_status);
                });
                attempts += 1;
            }
            Operation::Plugin(name, direction) => Span { name: &["plugin ", name], ..child }.write(buffer, |out| {
                out.text("octelium.plugin", name);
                out.text("octelium.plugin.direction", direction);
            }),
            Operation::TokenFetch(client) => {
                Span { name: &["token fetch"], ..child }.write(buffer, |out| {
                    if let octelium_actors::router::TokenClient::OAuth2(client) = &**client {
                        address(out, &client.server);
                    }
                });
            }
            Operation::BudgetWait => Span { name: &["budget wait"], ..child }.write(buffer, |_| {}),
            Operation::LimitWait => {
                let parent_id = index.checked_sub(1).map(|plugin| trace.child_id(plugin));
                Span { name: &["rate limit wait"], parent_id, ..child }.write(buffer, |_| {});
            }
        });
    }
}

/// The members of a `tracestate` that are left whole when it is truncated.
fn whole_members(state: &str) -> &str {
    match truncate(state) {
        start if start.len() < state.len() => start.rsplit_once(',').map_or("", |(members, _)| members),
        _ => state,
    }
}

/// `GET my-api.default`, or the method of a gRPC call. The Service stands where the conventions have a route.
fn name<'a>(finished: &Finished<'a>, method: &'a Method) -> [&'a str; 3] {
    let request = &finished.exchange.request;
    if request.protocol.grpc().is_some() {
        return [rpc_method(finished).map_or("grpc", truncate), "", ""];
    }
    let method = Some(known_method(method)).filter(|method| *method != OTHER).unwrap_or("HTTP");
    request.route.as_ref().map_or([method, "", ""], |route| [method, " ", &route.reference.name])
}

/// The method of a call, if its upstream knows it. Other callers could make up any number of span names.
fn rpc_method<'a>(finished: &Finished<'a>) -> Option<&'a str> {
    let is_known = finished.steps.iter().any(|step| matches!(step.end, Some((_, Ending::Answered(200)))))
        && finished.grpc_status() != Some(grpc::status::UNIMPLEMENTED);
    finished.exchange.request.escaped_path().strip_prefix('/').filter(|_| is_known)
}

fn server_attributes(out: &mut Attributes<'_>, finished: &Finished<'_>) {
    let exchange = finished.exchange;
    let request = &exchange.request;
    method_attributes(out, finished, &request.method);
    out.text(semconv::URL_SCHEME, request.peer.scheme());
    out.text(semconv::URL_PATH, request.escaped_path());
    out.text(semconv::SERVER_ADDRESS, &request.host);
    out.number(semconv::SERVER_PORT, request.port.unwrap_or(if request.peer.is_https { 443 } else { 80 }).into());
    out.text(semconv::CLIENT_ADDRESS, &request.peer.ip);
    let version = match request.version {
        Version::HTTP_10 => "1.0",
        Version::HTTP_2 => "2",
        _ => "1.1",
    };
    out.text(semconv::NETWORK_PROTOCOL_VERSION, version);
    if let Some(agent) = request.headers.get("user-agent") {
        out.text(semconv::USER_AGENT_ORIGINAL, &String::from_utf8_lossy(agent));
    }
    status_attributes(out, finished.response.status, finished.grpc_status());
    identity(out, exchange);
    observe::attributes(out, &request.protocol);
    if let Some((api, operation)) = request.operation() {
        out.text(semconv::HTTP_ROUTE, &[&*api.base_path, &operation.prefix, &operation.path].concat());
        out.text("octelium.operation", &operation.id);
    }
    out.utf8("octelium.record.id", request.id.digits().as_flattened());
    if let Some(session) = exchange.session() {
        out.text(semconv::USER_ID, &session.user.reference.uid);
        out.text(semconv::SESSION_ID, &session.reference.uid);
    }
    if let Some(decision) = &exchange.outcome.decision {
        out.text("octelium.decision.reason", decision.reason.name());
        if let Reason::PolicyMatch { rule, .. } = &decision.reason {
            let policy: &str = match &*rule.origin {
                Origin::Named(reference) => &reference.name,
                Origin::Inline { name, .. } => name,
                Origin::BuiltIn(name) => name,
            };
            out.text("octelium.policy", policy);
            out.text("octelium.policy.rule", &rule.name);
        }
    }
    if let Some(code) = finished.code() {
        out.text("octelium.error.code", code.text());
    }
}

fn client_attributes(out: &mut Attributes<'_>, finished: &Finished<'_>, upstream: &Upstream, earlier_attempts: i64) {
    method_attributes(out, finished, finished.upstream_method());
    address(out, upstream);
    let mut url = SmallVec::<u8, 256>::new();
    url.extend_from_slice_copy(if upstream.scheme == Scheme::Https { b"https://" } else { b"http://" });
    url.extend_from_slice_copy(upstream.authority.as_bytes());
    url.extend_from_slice_copy(forward::upstream_path(finished.exchange).as_bytes());
    out.utf8(semconv::URL_FULL, &url);
    if earlier_attempts > 0 {
        out.number(semconv::HTTP_REQUEST_RESEND_COUNT, earlier_attempts);
    }
}

fn method_attributes(out: &mut Attributes<'_>, finished: &Finished<'_>, method: &Method) {
    let known = known_method(method);
    out.text(semconv::HTTP_REQUEST_METHOD, known);
    if known == OTHER {
        out.text(semconv::HTTP_REQUEST_METHOD_ORIGINAL, method.as_str());
    }
    let request = &finished.exchange.request;
    if request.protocol.grpc().is_some() {
        let method = rpc_method(finished);
        out.text(semconv::RPC_SYSTEM_NAME, "grpc");
        out.text(semconv::RPC_METHOD, method.unwrap_or(OTHER));
        if method.is_none() {
            out.text(semconv::RPC_METHOD_ORIGINAL, request.escaped_path().trim_start_matches('/'));
        }
    }
}

fn status_attributes(out: &mut Attributes<'_>, status: Option<u16>, grpc_status: Option<u32>) {
    if let Some(status) = status {
        out.number(semconv::HTTP_RESPONSE_STATUS_CODE, status.into());
    }
    if let Some(code) = grpc_status {
        out.text(semconv::RPC_RESPONSE_STATUS_CODE, grpc::status::name(code));
    }
}

fn address(out: &mut Attributes<'_>, upstream: &Upstream) {
    out.text(semconv::SERVER_ADDRESS, &upstream.host);
    out.number(semconv::SERVER_PORT, upstream.port.into());
}
