//! Whether a request is translated, and into which of OpenAI's two APIs.

use octelium_llm::{
    Endpoint, Protocol, Reasoning, Recognized,
    catalog::{self, Dialect},
    json::Json,
    model::{Mode, Parameters},
};

use crate::{
    Provider, Refused, embeddings,
    out::{is_filled, word},
    request::Request,
};

/// The providers that run OpenAI's models with OpenAI's rules.
const OPENAI_HOSTS: [&str; 3] = ["openai", "azure", "bedrock-mantle"];
/// Their Chat reaches every model.
const AGGREGATORS: [&str; 3] = ["openrouter", "vercel", "huggingface"];

/// How a request reaches a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// As it is, unless it [needs translation](needs_translation).
    Same,
    /// Through [`request`](crate::request).
    Translated,
    /// Not at all: the provider can't count tokens, so the gateway estimates them.
    Estimated,
}

/// How a route is served by a provider.
///
/// # Errors
/// If there is no translation between the two.
pub fn way(route: &Recognized, provider: Provider) -> Result<Way, Refused> {
    use {Endpoint as E, Protocol as P};
    if route.endpoint.is_of_cohere() && provider.known.is_none_or(|known| known.name != "cohere") {
        let message = "Cohere's own API reaches only providers of the type COHERE; use OpenAI's API for this model";
        return Err(Refused { param: "model".into(), message: message.into() });
    }
    if route.endpoint == E::Interactions && provider.protocol != P::Gemini {
        let message = "interactions reach only providers that speak GEMINI; use `generateContent` for this model";
        return Err(Refused { param: "model".into(), message: message.into() });
    }

    Ok(match (route.protocol, route.endpoint, provider.protocol) {
        (P::OpenAi, E::Responses | E::Compact, P::OpenAi) if provider.is_chat_only => Way::Translated,
        (P::OpenAi, E::CountTokens, P::OpenAi) if provider.is_chat_only => Way::Estimated,
        (P::Anthropic, E::Messages | E::CountTokens, P::Anthropic) if provider.is_vertex => Way::Translated,
        (caller, _, target) if caller == target => Way::Same,
        (P::Anthropic | P::Gemini, E::CountTokens, P::OpenAi) => Way::Estimated,
        (P::OpenAi | P::Gemini, E::CountTokens, P::Bedrock) if !provider.facts.parameters.is_claude => Way::Estimated,
        (_, E::ChatCompletions | E::Completions | E::Responses | E::Compact | E::Messages | E::GenerateContent, _)
        | (P::OpenAi | P::Anthropic | P::Gemini, E::CountTokens, _)
        | (_, E::Embeddings | E::EmbedContent | E::Images | E::Audio, P::OpenAi | P::Gemini | P::Bedrock)
        | (_, E::Rerank, P::Bedrock) => Way::Translated,
        (caller, endpoint, target) => {
            let (route, target) = (endpoint.names().0, target.name());
            let advice = match caller {
                P::Bedrock => "use OpenAI's or Anthropic's API, or another model",
                _ => "use another model",
            };
            let message = format!("this model speaks {target}, and {route} isn't translated to it; {advice}");
            return Err(Refused { param: "model".into(), message });
        }
    })
}

/// Whether a model would refuse a request in its own protocol, and takes it on another route.
pub fn needs_translation(route: &Recognized, provider: Provider, model: &str, body: &[u8]) -> bool {
    match route.endpoint {
        Endpoint::ChatCompletions if limits_tools(provider) && !lacks_chat(provider) => {
            let [tools, functions, effort] = Json::new(body).pick(["tools", "functions", "reasoning_effort"]);
            let reasons =
                if effort.is_set() { word(effort) != "none" } else { provider.facts.parameters.reasons_by_default };
            reasons && (is_filled(tools) || is_filled(functions) || needs_responses_for(&word(effort), provider))
        }
        Endpoint::ChatCompletions => lacks_chat(provider),
        Endpoint::Responses => lacks_agent_items(provider, model) && has_agent_items(body),
        Endpoint::Completions => lacks_completions(provider, Json::new(body)),
        // Voyage's own callers write `top_k`, and expect its own response.
        Endpoint::Rerank if provider.name() == "voyage" => {
            provider.follows_litellm || Json::new(body).get("top_n").is_set()
        }
        Endpoint::EmbedContent => provider.is_vertex && !embeddings::fits_vertex(Json::new(body), model),
        _ => false,
    }
}

/// Whether a request of Chat needs Responses for its tools, because the operator has the model reason.
pub fn needs_translation_to_reason(
    route: &Recognized,
    provider: Provider,
    body: &[u8],
    amount: Option<&Reasoning>,
) -> bool {
    amount.is_some_and(|amount| *amount != Reasoning::Off)
        && route.endpoint == Endpoint::ChatCompletions
        && limits_tools(provider)
        && Json::new(body).pick(["tools", "functions"]).into_iter().any(is_filled)
}

/// Whether a request of another protocol becomes one of Responses instead of Chat.
pub fn takes_responses(caller: Endpoint, request: &Request<'_>, provider: Provider) -> bool {
    let is_preferred = prefers_responses(provider) || provider.prefers_responses && !provider.is_chat_only;
    // Responses has no stop sequences.
    let is_usual = caller == Endpoint::Messages && is_preferred && !is_filled(request.stops);
    if is_usual || request.search.is_some() {
        return true;
    }

    let model = provider.facts.parameters;
    let is_asked = request.thinking.is_on.unwrap_or(request.thinking.effort.is_some() || model.reasons_by_default);
    // An unknown host may have only Chat, so it gets all that Chat takes.
    let is_better = provider.known.is_some() || is_asked || model.can_skip_reasoning == Some(false);
    lacks_chat(provider)
        || limits_tools(provider) && !request.tools.is_empty() && is_better
        || request.thinking.effort.is_some_and(|effort| needs_responses_for(effort, provider))
}

/// Whether the model takes an effort only in Responses. An unknown host may have only Chat.
fn needs_responses_for(effort: &str, provider: Provider) -> bool {
    effort == "max"
        && limits_tools(provider)
        && provider.known.is_some()
        && provider.facts.parameters.nearest_effort(effort) == Some(effort)
}

/// Whether Chat refuses the effort `max`, as OpenAI's does for every model.
pub fn chat_refuses_max_effort(model: Parameters, known: Option<&catalog::Provider>) -> bool {
    model.is_gpt && known.is_none_or(|known| known.dialect.is_guessed || OPENAI_HOSTS.contains(&&*known.name))
}

/// Whether LiteLLM would send Messages to Responses. For other models than OpenAI's, the target's `api` says so.
pub fn prefers_responses(provider: Provider) -> bool {
    let is_openai = provider.name() == "openai" || Dialect::of(provider.known).is_guessed;
    provider.follows_litellm && is_openai && provider.facts.parameters.is_gpt && !provider.is_chat_only
}

fn lacks_completions(provider: Provider, body: Json<'_>) -> bool {
    let model = provider.facts.parameters;
    let dialect = Dialect::of(provider.known);
    let is_chat_model = provider.facts.mode == Mode::Chat;
    let is_lacked = match provider.name() {
        "together" | "fireworks" => false,
        // It has the route only for filling in, below `/beta`.
        "deepseek" => provider.follows_litellm && !body.get("suffix").is_set(),
        _ if provider.follows_litellm => is_chat_model,
        name => model.refuses_max_tokens() && !AGGREGATORS.contains(&name),
    };
    dialect.lacks_completions || is_lacked
}

/// Only OpenAI's own models get the items in which Codex sends its tools and its agents' messages, or asks for a compaction. Other
/// servers of Responses refuse them, or ignore them as DeepSeek does. An unknown host may stand in front of OpenAI.
pub fn lacks_agent_items(provider: Provider, model: &str) -> bool {
    let is_hosted_by_openai = model.contains("gpt-") && !model.contains("gpt-oss");
    !is_hosted_by_openai && provider.known.is_some_and(|known| !OPENAI_HOSTS.contains(&&*known.name))
}

/// Unless the request needs the provider's store, which no translation reaches.
fn has_agent_items(body: &[u8]) -> bool {
    let kinds = ["additional_tools", "agent_message", "compaction_trigger"];
    if kinds.iter().all(|kind| memchr::memmem::find(body, kind.as_bytes()).is_none()) {
        return false;
    }
    let [input, background, stored @ ..] =
        Json::new(body).pick(["input", "background", "previous_response_id", "conversation"]);
    let needs_store = background.raw() == b"true" || stored.into_iter().any(Json::is_set);
    !needs_store && input.items().any(|item| kinds.contains(&&*word(item.get("type"))))
}

fn lacks_chat(provider: Provider) -> bool {
    provider.facts.parameters.needs_responses
        && !provider.is_chat_only
        && provider.known.is_none_or(|known| !AGGREGATORS.contains(&&*known.name))
}

/// Whether only Responses takes tools while the model reasons.
fn limits_tools(provider: Provider) -> bool {
    !provider.is_chat_only && chat_refuses_tools_with_reasoning(provider)
}

pub fn chat_refuses_tools_with_reasoning(provider: Provider) -> bool {
    provider.facts.parameters.needs_responses_for_tools
        && provider.known.is_none_or(|known| {
            OPENAI_HOSTS.contains(&&*known.name) || known.dialect.is_guessed && !provider.is_chat_only
        })
}
