//! `ctx.request.llm`.

use octelium_actors::router::Route;
use octelium_llm::{Prompt, Recognized};
use octelium_policy::{EvalError, LlmField, Value};

use super::{Call, plan::Candidate};
use crate::exchange::Request;

/// What a request without any maximum asks of an unknown model: the longest answer of today's large models.
const OUTPUT_UNLIMITED: u64 = 128_000;

/// One of its members.
pub(crate) fn member(call: &Call, request: &Request, field: LlmField) -> Result<Value, EvalError> {
    let names = call.route.as_ref().map_or(("ROUTE_UNSET", "OPERATION_UNSET"), |route| route.endpoint.names());
    let read = call.route.as_ref().zip(call.prompt.get()).ok_or(EvalError::Unread);
    let prompt = read.map(|(_, prompt)| prompt);
    let int = |number: u64| Value::Int(number.try_into().unwrap_or(i64::MAX));
    Ok(match field {
        LlmField::Protocol => Value::string(call.protocol.name()),
        LlmField::Route => Value::string(names.0),
        LlmField::Operation => Value::string(names.1),
        LlmField::Model | LlmField::ProviderModels if call.has_only_input && prompt?.model.is_empty() => {
            return Err(EvalError::Unknown);
        }
        LlmField::Stream | LlmField::MaxOutputTokens | LlmField::MaxCost | LlmField::EndUser if call.has_only_input => {
            return Err(EvalError::Unknown);
        }
        LlmField::HasTools | LlmField::ToolCount | LlmField::ToolNames
            if call.has_only_input && prompt?.tools.is_empty() =>
        {
            return Err(EvalError::Unknown);
        }
        LlmField::Model => Value::String(prompt?.model.clone()),
        LlmField::ProviderModels => request.route.as_ref().ok_or(EvalError::Unread)?.provider_models(&prompt?.model),
        LlmField::Stream => Value::Bool(prompt?.is_stream),
        LlmField::EstimatedInputTokens => int(prompt?.estimate),
        LlmField::EstimateQuality => Value::string(estimate_quality(prompt?)),
        LlmField::MaxOutputTokens => int(prompt?.output_max.unwrap_or_default()),
        LlmField::HasTools => Value::Bool(!prompt?.tools.is_empty()),
        LlmField::ToolCount => int(prompt?.tools.len() as u64),
        LlmField::ToolNames => Value::List(prompt?.tools.iter().cloned().map(Value::String).collect()),
        LlmField::InputItemCount => int(prompt?.items),
        LlmField::HasImageInput => Value::Bool(prompt?.images > 0),
        LlmField::HasAudioInput => Value::Bool(prompt?.has_audio),
        LlmField::EndUser => Value::String(prompt?.end_user.clone().unwrap_or_default()),
        LlmField::MaxCost => {
            let (recognized, prompt) = read?;
            let cost = request.route.as_ref().and_then(|route| max_cost(route, recognized, prompt));
            Value::Double(cost.unwrap_or_default() as f64 / 1e6)
        }
        // A conversation's items name no model, but will be the prompt of one.
        LlmField::Texts if !read?.0.endpoint.names_model() && prompt?.items == 0 => Value::list(Vec::new()),
        LlmField::Texts => {
            let (recognized, body) = (read?.0, request.buffered.as_ref().ok_or(EvalError::Unread)?);
            let texts = || Value::List(Prompt::texts(recognized, body).iter().map(Value::string).collect());
            call.texts.borrow_mut().get_or_insert_with(texts).clone()
        }
    })
}

/// How much of a request its estimate covers.
pub(crate) fn estimate_quality(prompt: &Prompt) -> &'static str {
    match () {
        () if prompt.bound == 0 => "UNAVAILABLE",
        () if prompt.images > 0 || !prompt.is_sized() => "PARTIAL",
        () => "COMPLETE",
    }
}

/// The cost at the most expensive target of any configuration: rules are asked before one is chosen.
fn max_cost(route: &Route, recognized: &Recognized, prompt: &Prompt) -> Option<u64> {
    let service = route.llm.as_ref().filter(|_| recognized.endpoint.is_metered())?;
    let targets = route.models().filter_map(|models| models.find(&prompt.model)).flat_map(|model| &model.targets);
    let costs = targets.filter_map(|target| {
        let model = target.model_for(&prompt.model).into();
        let candidate = Candidate::new(route, target, model, recognized, prompt).ok()?;
        let quote = candidate.quote(prompt);
        let each = prompt.output_max.or(target.output_default).or(service.output_max());
        let each = each.into_iter().chain(target.output_max).min().or(quote.facts.output_max.map(u64::from));
        let each = quote.output_bound(each.unwrap_or(OUTPUT_UNLIMITED));
        let output = if recognized.endpoint.has_output() { each.saturating_mul(prompt.choices) } else { 0 };
        quote.bound(quote.input_bound(), output, prompt.options)
    });
    costs.max()
}
