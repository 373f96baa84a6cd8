//! The metrics of requests. Their labels come from the configuration or from fixed sets.

use octelium_telemetry::{
    Recorder,
    metrics::{Descriptor, Instrument, Measurement, Output},
};
use opentelemetry_semantic_conventions::attribute as semconv;

use super::{
    Finished, OTHER, known_method, status_text,
    timeline::{Ending, Operation},
};
use crate::{grpc, observe::counts, respond::Code};

/// Those of the semantic conventions for HTTP, and two more at each end.
const REQUEST_SECONDS: &[f64] =
    &[0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1.0, 2.5, 5.0, 7.5, 10.0, 30.0, 60.0];
const PLUGIN_SECONDS: &[f64] = &[0.0001, 0.0005, 0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1.0, 5.0];
const STREAM_SECONDS: &[f64] = &[0.1, 0.5, 1.0, 5.0, 15.0, 60.0, 300.0, 900.0, 1800.0, 3600.0, 14_400.0, 86_400.0];

pub(super) static REQUESTS: Instrument = Instrument {
    labels: &[
        "octelium.service",
        "octelium.status_class",
        "octelium.decision",
        semconv::HTTP_REQUEST_METHOD,
        semconv::URL_SCHEME,
        semconv::HTTP_RESPONSE_STATUS_CODE,
        semconv::ERROR_TYPE,
    ],
    bounds: REQUEST_SECONDS,
    outputs: &[
        (Output::Count, Descriptor::plain("octelium.service.requests", "Requests that ended")),
        (Output::Histogram, Descriptor::seconds("http.server.request.duration", "Duration of requests")),
        (Output::Amount(0), Descriptor::bytes("octelium.service.received", "Bytes of request bodies")),
        (Output::Amount(1), Descriptor::bytes("octelium.service.sent", "Bytes of response bodies")),
    ],
};

pub(super) static OPERATIONS: Instrument = Instrument {
    labels: &["octelium.service", "octelium.operation", "octelium.status_class", semconv::ERROR_TYPE],
    bounds: REQUEST_SECONDS,
    outputs: &[(
        Output::Histogram,
        Descriptor::seconds("octelium.operation.duration", "Duration of requests by their OpenAPI operation"),
    )],
};

pub(super) static ERRORS: Instrument = Instrument {
    labels: &["octelium.service", semconv::ERROR_TYPE, "octelium.fault"],
    bounds: &[],
    outputs: &[(Output::Count, Descriptor::plain("octelium.service.errors", "Requests that were refused or failed"))],
};

/// The only instrument with an identity.
pub static USERS: Instrument = Instrument {
    labels: &[semconv::USER_NAME, "octelium.service", "octelium.decision", semconv::ERROR_TYPE],
    bounds: &[],
    outputs: &[(Output::Count, Descriptor::plain("octelium.user.requests", "Requests of authenticated callers"))],
};

pub(super) static CALLS: Instrument = Instrument {
    labels: &["octelium.service", semconv::RPC_SYSTEM_NAME, semconv::RPC_RESPONSE_STATUS_CODE],
    bounds: REQUEST_SECONDS,
    outputs: &[(Output::Histogram, Descriptor::seconds("rpc.server.call.duration", "Duration of gRPC calls"))],
};

pub(super) static STREAMS: Instrument = Instrument {
    labels: &["octelium.service"],
    bounds: STREAM_SECONDS,
    outputs: &[(
        Output::Histogram,
        Descriptor::seconds("octelium.stream.duration", "Lifetime of WebSockets and event streams"),
    )],
};

pub(super) static ATTEMPTS: Instrument = Instrument {
    labels: &[
        "octelium.service",
        semconv::SERVER_ADDRESS,
        semconv::SERVER_PORT,
        semconv::HTTP_REQUEST_METHOD,
        semconv::ERROR_TYPE,
        semconv::HTTP_RESPONSE_STATUS_CODE,
    ],
    bounds: REQUEST_SECONDS,
    outputs: &[
        (Output::Count, Descriptor::plain("octelium.upstream.attempts", "Requests to upstreams, retries included")),
        (Output::Histogram, Descriptor::seconds("http.client.request.duration", "Time until an upstream's response")),
    ],
};

pub(super) static PLUGINS: Instrument = Instrument {
    labels: &["octelium.service", "octelium.plugin", "octelium.plugin.direction", semconv::ERROR_TYPE],
    bounds: PLUGIN_SECONDS,
    outputs: &[
        (Output::Count, Descriptor::plain("octelium.plugin.runs", "Runs of plugins")),
        (Output::Histogram, Descriptor::seconds("octelium.plugin.duration", "Duration of plugins, waits included")),
    ],
};

pub(crate) static SHADOWS: Instrument = Instrument {
    labels: &["octelium.service", "octelium.shadow.type", "octelium.shadow.name", "octelium.shadow.result"],
    bounds: &[],
    outputs: &[(Output::Count, Descriptor::plain("octelium.shadow.findings", "What shadows would have done"))],
};

pub(crate) static MIRRORS: Instrument = Instrument {
    labels: &["octelium.service", "octelium.mirror", "octelium.mirror.outcome"],
    bounds: &[],
    outputs: &[(Output::Count, Descriptor::plain("octelium.mirror.requests", "Copies of requests for mirrors"))],
};

pub(super) fn record(recorder: &Recorder, finished: &Finished<'_>, by_user: bool) {
    let Finished { exchange, response, .. } = finished;
    let request = &exchange.request;
    let service = request.route.as_ref().map_or("", |route| &route.reference.name);
    let (class, decision) = (counts::CLASSES[counts::class(response.status)], exchange.outcome.status());
    // Strangers would otherwise make a series for each method at each Service.
    let is_stranger = exchange.caller.is_none() && exchange.outcome.config.is_none();
    let method = if is_stranger { OTHER } else { known_method(&request.method) };
    let (status, server_error) = (response.status.map_or("", status_text), finished.server_error());
    recorder.measure(
        &REQUESTS,
        &[service, class, decision, method, request.peer.scheme(), status, server_error.unwrap_or_default()],
        Measurement { duration: finished.latency, amounts: [finished.received_bytes, response.body_bytes] },
    );
    let error = server_error.or(finished.code().map(Code::text));
    if let Some(error) = error {
        let fault = if server_error.is_some() { "server" } else { "client" };
        recorder.measure(&ERRORS, &[service, error, fault], Measurement::default());
    }
    if let Some((_, operation)) = request.operation().filter(|_| !is_stranger) {
        let labels = [service, &operation.id, class, error.unwrap_or_default()];
        recorder.measure(&OPERATIONS, &labels, finished.latency.into());
    }
    if let Some(session) = exchange.session().filter(|_| by_user) {
        let labels = [&session.user.reference.name, service, decision, error.unwrap_or_default()];
        recorder.measure(&USERS, &labels, Measurement::default());
    }
    if let Some(status) = request.protocol.grpc().and(finished.grpc_status()) {
        recorder.measure(&CALLS, &[service, "grpc", grpc::status::name(status)], finished.total.into());
    }
    if finished.is_open_ended() {
        recorder.measure(&STREAMS, &[service], finished.total.into());
    }
    for step in finished.steps {
        let (end, error) = finished.end_of(step);
        let (took, error) = (end.saturating_sub(step.start).into(), error.unwrap_or_default());
        match &step.operation {
            Operation::Attempt(upstream) => {
                let (mut port, method) = (itoa::Buffer::new(), known_method(finished.upstream_method()));
                let status = if let Some((_, Ending::Answered(status))) = step.end { status_text(status) } else { "" };
                recorder.measure(
                    &ATTEMPTS,
                    &[service, &upstream.host, port.format(upstream.port), method, error, status],
                    took,
                );
            }
            Operation::Plugin(name, direction) => recorder.measure(&PLUGINS, &[service, name, direction, error], took),
            Operation::TokenFetch(_) | Operation::LimitWait | Operation::BudgetWait => {}
        }
    }
}
