//! The changes that a request's body gets on its way to a provider.

use crate::{
    Endpoint, Prompt, Protocol, Recognized,
    catalog::{Dialect, Provider},
    edit::{
        self,
        Change::{Remove, Replace, Set, Within},
        Changes,
    },
    form,
    json::{self, Json, resembles},
    model::Parameters,
    native,
    prompt::MAXIMA,
};

/// The smallest budget for thinking that Anthropic accepts.
const THINKING_MIN: u64 = 1024;

/// What one target gets in place of what the caller sent.
#[derive(Debug, Clone, Copy, Default)]
pub struct Rewrite<'a> {
    /// The provider's name of the model.
    pub model: &'a str,
    /// The most tokens of output for each choice.
    pub output_max: Option<u64>,
    /// Whether a budget or the operator relies on that maximum, so that it must hold however the caller has spelled it.
    pub is_enforced: bool,
    /// The provider's entry in the catalog.
    pub known: Option<&'a Provider>,
    /// Whether it gets what LiteLLM would send, where either is right.
    pub follows_litellm: bool,
    /// What the model takes.
    pub parameters: Parameters,
    /// Who asks. Without it, the caller's own value is removed.
    pub caller_id: Option<&'a str>,
    /// Whether the caller's own value stays in JSON, as it does for the caller's own account.
    pub keeps_caller: bool,
}

impl Rewrite<'_> {
    /// The new body of a request that was read as `prompt`; `None` if it stays as it is.
    pub fn apply(&self, route: &Recognized, prompt: &Prompt, body: &[u8]) -> Option<Vec<u8>> {
        if form::is_form(body) {
            let user = self.caller_id.filter(|_| route.endpoint == Endpoint::Images);
            let stays = *self.model == *prompt.model && user.is_none() && !prompt.has_caller_id;
            return if stays { None } else { form::with_fields(body, &[("model", Some(self.model)), ("user", user)]) };
        }
        let (before, after) =
            (&body[..body.len() - body.trim_ascii_start().len()], &body[body.trim_ascii_end().len()..]);
        let (body, mut changes) = (Json::new(body), Changes::new());
        match route.protocol {
            _ if route.endpoint == Endpoint::Interactions => {
                changes.push((if prompt.is_agent { "agent" } else { "model" }, Set(json::string(self.model))));
            }
            _ if route.endpoint == Endpoint::Other => {
                let written = body.get("model").text()?;
                let has_prefix = route.protocol == Protocol::Gemini && written.starts_with("models/");
                changes.push((
                    "model",
                    Set(json::string(&[if has_prefix { "models/" } else { "" }, self.model].concat())),
                ));
            }
            // These bodies name the model again, and might name another one than the path.
            Protocol::Gemini => {
                let model = ("model", Replace(json::string(&format!("models/{}", self.model))));
                changes.extend(["requests", "generateContentRequest"].map(|name| (name, Within(vec![model.clone()]))));
                changes.push(model);
            }
            _ if route.endpoint == Endpoint::NewContainer => {}
            // It chooses who pays, as headers do in other protocols.
            Protocol::Bedrock => {
                changes.extend(body.get("projectIdentifier").is_set().then_some(("projectIdentifier", Remove)));
            }
            _ if *self.model == *prompt.model && route.endpoint != Endpoint::Moderations => {}
            _ => changes.push(("model", Set(json::string(self.model)))),
        }
        let dialect = Dialect::of(self.known);
        if hides_usage(route, prompt) && !dialect.lacks_stream_options {
            changes.push(("stream_options", Within(vec![("include_usage", Set("true".into()))])));
        }
        if route.endpoint == Endpoint::ChatCompletions && prompt.tools.is_empty() && !prompt.sections[0].is_empty() {
            remove_empty_tools(body, &mut changes);
        }
        self.set_caller(route.endpoint, prompt, &mut changes);
        if let Some(max) = self.output_max.filter(|_| !prompt.is_agent) {
            let is_lower = prompt.output_max.is_none_or(|asked| asked > max);
            let needs_max_tokens =
                route.endpoint == Endpoint::ChatCompletions && self.parameters.needs_max_tokens(dialect);
            if is_lower {
                limit_output(route.endpoint, body, max, &mut changes);
            }
            if needs_max_tokens && (is_lower || self.is_enforced) {
                use_max_tokens(body, max, &mut changes);
            }
        }
        let mut edited = (!changes.is_empty()).then(|| edit::apply(body, &changes))?;
        if !before.is_empty() {
            edited.splice(..0, before.iter().copied());
        }
        edited.extend_from_slice(after);
        Some(edited)
    }

    fn set_caller(&self, endpoint: Endpoint, prompt: &Prompt, changes: &mut Changes) {
        if self.keeps_caller || self.caller_id.is_none() && !prompt.has_caller_id {
            return;
        }
        let id = self.caller_id.map_or(Remove, |id| Set(json::string(id)));
        let member = Dialect::of(self.known).caller_member();
        let only = |member| {
            ["safety_identifier", "user"].map(|name| (name, if member == Some(name) { id.clone() } else { Remove }))
        };
        match endpoint {
            Endpoint::ChatCompletions | Endpoint::Responses => changes.extend(only(member)),
            Endpoint::Completions | Endpoint::Embeddings | Endpoint::Images => {
                changes.extend(only(member.and(Some("user"))))
            }
            Endpoint::Compact => changes.extend(only(None)),
            Endpoint::Audio | Endpoint::Rerank => changes.push(("user", Remove)),
            Endpoint::Messages => changes.push(("metadata", Within(vec![("user_id", id)]))),
            Endpoint::Converse => changes.push(("requestMetadata", Within(vec![("user_id", id)]))),
            _ => {}
        }
    }
}

/// Whether the gateway asks for a stream's usage although the caller hasn't.
pub(crate) fn hides_usage(route: &Recognized, prompt: &Prompt) -> bool {
    prompt.is_stream
        && !prompt.asks_for_usage
        && matches!(route.endpoint, Endpoint::ChatCompletions | Endpoint::Completions)
}

/// vLLM and others refuse an empty list of tools, and most servers refuse their settings without a list.
fn remove_empty_tools(body: Json<'_>, changes: &mut Changes) {
    let [tools, choice] = body.pick(["tools", "tool_choice"]);
    if tools.is_array() && tools.items().next().is_none() {
        changes.extend([("tools", Remove), ("parallel_tool_calls", Remove)]);
        changes.extend(matches!(choice.escaped(), Some(b"auto" | b"none")).then_some(("tool_choice", Remove)));
    }
}

/// Writes `max` into every member that names a maximum, or else into the usual one.
fn limit_output(endpoint: Endpoint, body: Json<'_>, max: u64, changes: &mut Changes) {
    let set = |name| (name, Set(max.to_string()));
    let usual = match endpoint {
        Endpoint::GenerateContent => return changes.push(("generationConfig", Within(vec![set("maxOutputTokens")]))),
        Endpoint::Interactions => return changes.push(("generation_config", Within(vec![set("max_output_tokens")]))),
        Endpoint::CohereChat | Endpoint::CohereChatV1 => {
            let leaves_no_answer = body.get("thinking").get("token_budget").count() >= Some(max);
            changes.extend(leaves_no_answer.then(|| ("thinking", Within(vec![("token_budget", Remove)]))));
            return changes.push(set("max_tokens"));
        }
        Endpoint::Converse => {
            let thinking = limit_thinking(body.get("additionalModelRequestFields"), max);
            changes.extend(thinking.map(|thinking| ("additionalModelRequestFields", Within(vec![thinking]))));
            return changes.push(("inferenceConfig", Within(vec![set("maxTokens")])));
        }
        Endpoint::ChatCompletions if body.get("max_tokens").is_set() => Some("max_tokens"),
        Endpoint::ChatCompletions => Some("max_completion_tokens"),
        Endpoint::Responses => Some("max_output_tokens"),
        Endpoint::Completions | Endpoint::Messages => Some("max_tokens"),
        Endpoint::InvokeModel => {
            changes.extend(native::limit_output(body, max));
            None
        }
        _ => return,
    };
    for (name, value) in MAXIMA.into_iter().zip(body.pick(MAXIMA)) {
        let is_lower = value.count().is_some_and(|asked| (1..=max).contains(&asked));
        if !is_lower && (value.is_set() || usual == Some(name)) {
            changes.push(set(name));
        }
    }
    changes.extend(limit_thinking(body, max));
}

/// Moves Chat's maximum into `max_tokens`, for a provider that refuses or ignores the other spelling.
fn use_max_tokens(body: Json<'_>, max: u64, changes: &mut Changes) {
    let names = ["max_tokens", "max_completion_tokens"];
    let [old, new] = body.pick(names);
    if new.is_set() || !old.is_set() {
        let asked = [old, new].into_iter().filter_map(Json::count).filter(|asked| *asked > 0);
        changes.retain(|(name, _)| !names.contains(name));
        changes.extend([(names[0], Set(asked.fold(max, u64::min).to_string())), (names[1], Remove)]);
    }
}

/// Anthropic refuses a budget for thinking that isn't below the maximum.
fn limit_thinking(fields: Json<'_>, max: u64) -> Option<(&'static str, edit::Change)> {
    let thinking = fields.members().find(|member| resembles(&member.key, "thinking"))?.value;
    thinking.get("budget_tokens").count().filter(|budget| *budget >= max)?;
    Some(match max > THINKING_MIN {
        true => ("thinking", Within(vec![("budget_tokens", Set((max / 4 * 3).max(THINKING_MIN).to_string()))])),
        false => ("thinking", Set(r#"{"type":"disabled"}"#.into())),
    })
}
