//! Spans and metrics of requests to models, by OpenTelemetry's GenAI conventions. These are still being renamed, so all their
//! names stand in this file.

use std::time::Duration;

use octelium_actors::router::models::Target;
use octelium_llm::{Endpoint, Protocol, model::Mode};
use octelium_telemetry::{
    Recorder,
    metrics::{Descriptor, Instrument, Measurement, Output},
    otlp::{Attributes, Span},
};
use opentelemetry_semantic_conventions::attribute::ERROR_TYPE;

use super::{Call, caller_key, meter::Meter};
use crate::{
    observe::telemetry::{Finished, identity},
    respond::Code,
};

const OPERATION: &str = "gen_ai.operation.name";
const PROVIDER: &str = "gen_ai.provider.name";
const MODEL: &str = "gen_ai.request.model";
const LABELS: &[&str] = &["octelium.service", OPERATION, PROVIDER, MODEL];

/// Those of the conventions, and three more for long answers.
const SECONDS: &[f64] =
    &[0.01, 0.02, 0.04, 0.08, 0.16, 0.32, 0.64, 1.28, 2.56, 5.12, 10.24, 20.48, 40.96, 81.92, 163.84, 327.68, 655.36];

pub(crate) static ATTEMPTS: Instrument = Instrument {
    labels: &["octelium.service", OPERATION, PROVIDER, MODEL, ERROR_TYPE],
    bounds: SECONDS,
    outputs: &[(
        Output::Histogram,
        Descriptor::seconds("gen_ai.client.inference.duration", "Duration of requests to models"),
    )],
};

pub(crate) static FIRST_CHUNKS: Instrument = Instrument {
    labels: LABELS,
    bounds: SECONDS,
    outputs: &[(
        Output::Histogram,
        Descriptor::seconds("gen_ai.client.inference.time_to_first_chunk", "Time until the first content of streams"),
    )],
};

pub(crate) static TOKENS: Instrument = Instrument {
    labels: LABELS,
    bounds: &[],
    outputs: &[
        (
            Output::Amount(0),
            Descriptor::plain("gen_ai.client.inference.usage.input_tokens", "Tokens of input, cached ones included"),
        ),
        (
            Output::Amount(1),
            Descriptor::plain("gen_ai.client.inference.usage.output_tokens", "Tokens of output, reasoning included"),
        ),
    ],
};

pub(crate) static COSTS: Instrument = Instrument {
    labels: LABELS,
    bounds: &[],
    outputs: &[
        (
            Output::Amount(0),
            Descriptor::plain(
                "octelium.llm.cost.microdollars",
                "Cost of requests to models, in millionths of a US dollar",
            ),
        ),
        (
            Output::Amount(1),
            Descriptor::plain(
                "gen_ai.client.inference.usage.cache_read.input_tokens",
                "Tokens of input that were cached",
            ),
        ),
    ],
};

fn operation(endpoint: Endpoint) -> &'static str {
    match endpoint {
        Endpoint::Embeddings | Endpoint::EmbedContent | Endpoint::CohereEmbed => "embeddings",
        Endpoint::Completions | Endpoint::InvokeModel => "text_completion",
        Endpoint::GenerateContent | Endpoint::Interactions => "generate_content",
        Endpoint::CountTokens => "count_tokens",
        Endpoint::Moderations => "moderation",
        Endpoint::Audio => "audio",
        Endpoint::Images => "images",
        Endpoint::Rerank => "rerank",
        Endpoint::Realtime => "realtime",
        Endpoint::Other => "other",
        _ if endpoint.is_storage() => "storage",
        _ => "chat",
    }
}

/// The conventions take the provider's name for the flavor of its API.
fn provider(target: &Target) -> &'static str {
    match target.api.protocol {
        _ if target.is_vertex => "gcp.vertex_ai",
        Protocol::OpenAi if target.host().ends_with(".azure.com") => "azure.ai.openai",
        Protocol::OpenAi => "openai",
        Protocol::Anthropic => "anthropic",
        Protocol::Gemini => "gcp.gemini",
        Protocol::Bedrock => "aws.bedrock",
    }
}

/// `error.type` of the attempt at this index.
fn error(finished: &Finished<'_>, meter: &Meter, index: usize) -> Option<&'static str> {
    meter.attempts[index].cause.map(|cause| cause.name()).or(finished.code().map(Code::text))
}

pub(crate) fn measure(recorder: &Recorder, finished: &Finished<'_>, call: &Call) {
    let meter = call.meter.borrow();
    let Some(account) = &meter.account else { return };
    for (index, attempt) in meter.attempts.iter().enumerate() {
        let (target, has_failed) = (&attempt.candidate.target, attempt.cause.is_some());
        // Behind a wildcard, callers could make up any number of names that no provider knows.
        let is_known = target.has_one_model || attempt.candidate.provider.facts.mode != Mode::Unknown;
        let is_admitted =
            || target.health.admits_label(&attempt.candidate.model, caller_key(&finished.exchange.request));
        let model = if attempt.status == Some(200) && (is_known || is_admitted()) {
            (*attempt.candidate.model).into()
        } else {
            target.model_for(&account.model.name)
        };
        let labels = [
            &account.route.reference.name,
            operation(account.endpoint),
            provider(target),
            &model,
            error(finished, &meter, index).unwrap_or_default(),
        ];
        let duration = attempt.took.filter(|_| has_failed).unwrap_or_else(|| attempt.began.elapsed());
        recorder.measure(&ATTEMPTS, &labels, duration.into());
        let labels = &labels[..LABELS.len()];
        if let Some(took) = attempt.took.filter(|_| !has_failed && meter.stream.is_some()) {
            recorder.measure(&FIRST_CHUNKS, labels, took.into());
        }
        if index + 1 == meter.attempts.len() && meter.state.is_some() {
            let amounts = |amounts| Measurement { duration: Duration::ZERO, amounts };
            recorder.measure(&TOKENS, labels, amounts([meter.usage.input, meter.usage.output]));
            recorder.measure(&COSTS, labels, amounts([meter.cost.unwrap_or_default(), meter.usage.cache_read]));
        }
    }
}

/// Writes the span of the timeline's step at `step`, which is a request to a provider. One that was answered lasts until `end`.
pub(crate) fn write_span(
    buffer: &mut Vec<u8>,
    span: Span<'_>,
    end: u64,
    finished: &Finished<'_>,
    call: &Call,
    step: usize,
    transport: impl FnOnce(&mut Attributes<'_>),
) {
    let meter = call.meter.borrow();
    let (Some(account), Some(index)) =
        (&meter.account, meter.attempts.iter().rposition(|attempt| attempt.first_step <= step))
    else {
        return;
    };
    let (attempt, operation) = (&meter.attempts[index], operation(account.endpoint));
    let is_answered = attempt.cause.is_none() && step + 1 == finished.steps.len();
    let (end, error) = (if is_answered { end } else { span.end }, error(finished, &meter, index).or(span.error));
    let number = |count: u64| i64::try_from(count).unwrap_or(i64::MAX);
    Span { name: &[operation, " ", &attempt.candidate.model], end, error, ..span }.write(buffer, |out| {
        out.text(OPERATION, operation);
        out.text(PROVIDER, provider(&attempt.candidate.target));
        out.text(MODEL, &attempt.candidate.model);
        out.boolean("gen_ai.request.stream", account.prompt.is_stream);
        if let Some(max) = attempt.candidate.output_max {
            out.number("gen_ai.request.max_tokens", number(max));
        }
        if account.prompt.choices > 1 {
            out.number("gen_ai.request.choice.count", number(account.prompt.choices));
        }
        transport(out);
        identity(out, finished.exchange);
        if let Some(recording) = call.content.get().filter(|_| finished.is_last_attempt(step)) {
            let reason =
                meter.reading().finish_reason().map_or(error.map_or("stop", |_| "error"), |reason| reason.name());
            let messages = recording.take_exported(&reason.to_ascii_lowercase());
            for (key, json) in ["gen_ai.input.messages", "gen_ai.output.messages"].into_iter().zip(messages) {
                json.iter().for_each(|json| out.large_text(key, json));
            }
        }
        if !is_answered {
            return;
        }
        let (reading, usage) = (meter.reading(), &meter.usage);
        for (key, text) in [("gen_ai.response.id", &reading.id), ("gen_ai.response.model", &reading.model)] {
            if !text.is_empty() {
                out.text(key, text);
            }
        }
        if let Some(reason) = reading.finish_reason() {
            out.json("gen_ai.response.finish_reasons", &[reason.raw].as_slice().into());
        }
        if let Some(took) = attempt.took.filter(|_| meter.stream.is_some()) {
            out.json("gen_ai.response.time_to_first_chunk", &took.as_secs_f64().into());
        }
        if meter.state.is_some() {
            out.number("gen_ai.usage.input_tokens", number(usage.input));
            out.number("gen_ai.usage.output_tokens", number(usage.output));
            out.number("gen_ai.usage.cache_read.input_tokens", number(usage.cache_read));
            out.number("gen_ai.usage.cache_write.input_tokens", number(usage.cache_write));
            out.number("gen_ai.usage.reasoning.output_tokens", number(usage.reasoning));
        }
        if let Some(cost) = meter.cost {
            out.json("octelium.cost", &(cost as f64 / 1e6).into());
        }
    });
}
