//! The operator's amount of reasoning, as one model takes it. It is rounded down or refused, and never rounded up.

use octelium_llm::{
    Endpoint, Protocol, Reasoning,
    amend::Format,
    catalog::{Dialect, EffortForm, Feature},
    edit::{self, Change, Changes, with},
    json::{self, Json},
};

use crate::{
    Provider, Refused, claude,
    converse::write_request::effort_field,
    gemini::write_request as gemini,
    out::word,
    request::{EFFORTS, Thinking},
};

/// The members by which callers tell some server how much to reason.
const SWITCHES: [&str; 11] = [
    "reasoning_effort",
    "reasoning_config",
    "reasoning_budget",
    "thinking",
    "think",
    "enable_thinking",
    "disable_reasoning",
    "thinking_budget",
    "thinking_budget_tokens",
    "thinking_token_budget",
    "thinking_config",
];
/// What is left for the answer where a budget needs a maximum, and the caller names none.
const ANSWER_TOKENS: u64 = 4096;

/// What a model is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setting<'a> {
    /// Nothing, as it doesn't reason then.
    Absent,
    /// Not to reason.
    Off,
    /// This effort.
    Effort(&'a str),
    /// So many tokens.
    Budget(u64),
}

fn refused(why: &str) -> Refused {
    Refused { param: "model".into(), message: format!("this Service sets how much models reason, but {why}") }
}

fn speaks_as_claude(provider: Provider) -> bool {
    provider.protocol == Protocol::Anthropic
        || provider.protocol == Protocol::Bedrock && provider.facts.parameters.is_claude
}

/// What stands for `amount` at a model, which has this name at its provider.
///
/// # Errors
/// If the model has nothing at or below it.
pub fn resolve<'a>(amount: &'a Reasoning, provider: Provider, name: &str) -> Result<Setting<'a>, Refused> {
    let model = provider.facts.parameters;
    let (is_claude, is_gemini) = (speaks_as_claude(provider), provider.protocol == Protocol::Gemini);
    let is_other_on_bedrock = provider.protocol == Protocol::Bedrock && !is_claude;
    let needs_budget = (is_claude || is_gemini) && model.lacks(Feature::AdaptiveThinking);
    let off = || match model.can_skip_reasoning {
        Some(false) => Err(refused("this model can't reason so little; use another one")),
        _ if is_other_on_bedrock && !model.reasons_by_default => Ok(Setting::Absent),
        _ => Ok(Setting::Off),
    };
    match amount {
        _ if model.lacks(Feature::Reasoning) => Ok(Setting::Absent),
        _ if is_other_on_bedrock && effort_field(name).is_none() => {
            Err(refused("the gateway doesn't know how to set this model's reasoning; use another one"))
        }
        Reasoning::Off => off(),
        Reasoning::Level(level) => {
            let mut within = EFFORTS.into_iter().rev().skip_while(|(effort, _)| effort != level);
            let has =
                |effort: &str| model.nearest_effort(effort) == Some(effort) && !(is_claude && effort == "minimal");
            match within.find(|(effort, _)| needs_budget || has(effort)) {
                Some((_, budget)) if needs_budget => Ok(Setting::Budget(budget)),
                Some((effort, _)) => Ok(Setting::Effort(effort)),
                None => off(),
            }
        }
        Reasoning::Tokens(tokens) if needs_budget || is_claude && !model.lacks(Feature::ThinkingBudget) => {
            let (least, most) =
                if is_gemini { (gemini::BUDGET_MIN, gemini::BUDGET_MAX) } else { (claude::BUDGET_MIN, u64::MAX) };
            if *tokens < least { off() } else { Ok(Setting::Budget(most.min(*tokens))) }
        }
        Reasoning::Tokens(_) => Err(refused("as a number of tokens, which this model doesn't take; use another one")),
        Reasoning::Effort(_) if needs_budget => {
            Err(refused("as an effort, which this model doesn't take; use another one"))
        }
        Reasoning::Effort(effort) => Ok(Setting::Effort(effort)),
    }
}

/// Sets it in a request that is being translated.
pub(crate) fn set(
    thinking: &mut Thinking<'_>,
    amount: &Reasoning,
    provider: Provider,
    name: &str,
) -> Result<(), Refused> {
    let on = Thinking { is_on: Some(true), display: thinking.display, ..Thinking::default() };
    *thinking = match resolve(amount, provider, name)? {
        Setting::Absent => Thinking::default(),
        Setting::Off => Thinking { is_on: Some(false), ..Thinking::default() },
        Setting::Budget(budget) => Thinking { budget: Some(budget), ..on },
        Setting::Effort(effort) => {
            // Fitting would choose the nearest, which may be a higher one.
            let own = provider.facts.parameters.nearest_effort(effort).filter(|own| *own == effort);
            let own = own.ok_or_else(|| refused("as an effort that can't be translated; use the model's own API"))?;
            Thinking { effort: Some(own), ..on }
        }
    };
    Ok(())
}

/// Sets it in a request of the provider's own format; `None` if its route has no reasoning.
///
/// # Errors
/// As [`resolve`], and if the request could get around it.
pub fn apply(
    amount: &Reasoning,
    endpoint: Endpoint,
    body: &[u8],
    provider: Provider,
    name: &str,
) -> Result<Option<Vec<u8>>, Refused> {
    let (body, model) = (Json::new(body), provider.facts.parameters);
    let format = match Format::of(endpoint, body) {
        Some(format) => format,
        None if endpoint == Endpoint::InvokeModel && !model.lacks(Feature::Reasoning) => {
            return Err(refused("can't do so in the model's own format; use Converse"));
        }
        None if endpoint == Endpoint::CohereChatV1 && !model.lacks(Feature::Reasoning) => {
            return Err(refused("can't do so at /v1/chat; use /v2/chat"));
        }
        None => return Ok(None),
    };
    let changes_it = |message: Json<'_>| {
        let [kind, config] = message.pick(["type", "output_config"]);
        word(kind) == "configuration_update" || config.get("effort").is_set()
    };
    if body.get(format.list()).items().any(changes_it) {
        return Err(refused("a message of this request changes that; leave it out"));
    }
    let setting = resolve(amount, provider, name)?;
    let is_on = matches!(setting, Setting::Effort(_) | Setting::Budget(_));
    let forbids_sampling = speaks_as_claude(provider) || model.lacks(Feature::SamplingWithReasoning);
    let cleared = edit::apply(body, &clearing(format, is_on, forbids_sampling));
    let effort = match setting {
        Setting::Effort(effort) => json::string(effort),
        Setting::Off => json::string("none"),
        Setting::Absent | Setting::Budget(_) => String::new(),
    };
    let mut changes = Changes::new();
    let mut put = |path: &[&'static str], value: String| {
        let within = |change, name: &&'static str| Change::Within(vec![(*name, change)]);
        changes.push((path[0], path[1..].iter().rev().fold(Change::Set(value), within)));
    };
    match (format, setting) {
        (_, Setting::Absent) => {}
        (Format::Responses, _) => put(&["reasoning", "effort"], effort),
        (Format::Chat, _) => match Dialect::of(provider.known).effort {
            EffortForm::Switched if !is_on => put(&["thinking", "type"], json::string("disabled")),
            EffortForm::NestedForClaude if model.is_claude && !is_on => {}
            EffortForm::NestedForClaude if model.is_claude => put(&["reasoning", "effort"], effort),
            EffortForm::Nested => put(&["reasoning", "effort"], effort),
            _ => put(&["reasoning_effort"], effort),
        },
        (Format::Cohere, Setting::Off) => put(&["thinking", "type"], json::string("disabled")),
        (Format::Cohere, _) => {
            let known = EFFORTS.into_iter().find(|(name, _)| matches!(setting, Setting::Effort(own) if own == *name));
            let (_, budget) =
                known.ok_or_else(|| refused("as an effort that /v2/chat doesn't take; use OpenAI's API"))?;
            put(&["thinking"], format!(r#"{{"type":"enabled","token_budget":{budget}}}"#));
        }
        (Format::Interactions, Setting::Effort(level)) if !body.get("agent").is_set() => {
            put(&["generation_config", "thinking_level"], json::string(if level == "max" { "xhigh" } else { level }));
        }
        (Format::Interactions, _) => return Err(refused("this interaction can't take that; use `generateContent`")),
        (Format::Gemini, Setting::Effort(effort)) => {
            let level = if effort == "max" { "XHIGH".to_owned() } else { effort.to_ascii_uppercase() };
            put(&["generationConfig", "thinkingConfig", "thinkingLevel"], json::string(&level));
        }
        (Format::Gemini, _) => {
            let budget = if let Setting::Budget(budget) = setting { budget } else { 0 };
            put(&["generationConfig", "thinkingConfig", "thinkingBudget"], budget.to_string());
        }
        (Format::Messages, _) => return Ok(Some(for_claude(setting, body, Json::new(&cleared), None))),
        (Format::Converse, _) => {
            let cleared = Json::new(&cleared);
            return Ok(Some(for_converse(setting, body, cleared, (!model.is_claude).then_some(name))));
        }
    }
    Ok(Some(edit::apply(Json::new(&cleared), &changes)))
}

/// Removes what the caller has said of reasoning, and perhaps of sampling.
fn clearing(format: Format, is_on: bool, forbids_sampling: bool) -> Changes {
    let removed = |names: &[&'static str]| names.iter().map(|name| (*name, Change::Remove)).collect::<Changes>();
    let within = |name, changes| (name, Change::Within(changes));
    let sampling = removed(if is_on && forbids_sampling { &["temperature", "top_p", "top_k"] } else { &[] });
    let mut changes = [removed(&SWITCHES), sampling.clone()].concat();
    changes.extend([
        within("output_config", removed(&["effort"])),
        within("chat_template_kwargs", removed(&SWITCHES)),
        within("extra_body", vec![within("google", removed(&SWITCHES))]),
        match format {
            // Its other members say what the response shows.
            Format::Responses => within("reasoning", removed(&["effort", "max_tokens", "enabled", "mode"])),
            _ => ("reasoning", Change::Remove),
        },
    ]);
    match format {
        Format::Gemini => {
            let amounts = within("thinkingConfig", removed(&["thinkingLevel", "thinkingBudget"]));
            let config = if is_on { amounts } else { ("thinkingConfig", Change::Remove) };
            vec![within("generationConfig", vec![config])]
        }
        Format::Converse => vec![
            within("additionalModelRequestFields", changes),
            within("outputConfig", removed(&["effort"])),
            within("inferenceConfig", sampling),
        ],
        Format::Interactions => vec![within("generation_config", removed(&["thinking_level", "thinking_budget"]))],
        Format::Chat | Format::Responses | Format::Messages | Format::Cohere => changes,
    }
}

/// `other` is the name of a model that isn't Claude.
fn for_converse(setting: Setting<'_>, sent: Json<'_>, cleared: Json<'_>, other: Option<&str>) -> Vec<u8> {
    let [fields, inference] = cleared.pick(["additionalModelRequestFields", "inferenceConfig"]);
    let mut limited = inference.raw().to_vec();
    let fields = match other.and_then(effort_field) {
        Some(template) => {
            let member =
                format!("{{{}}}", template.replace('$', if let Setting::Effort(it) = setting { it } else { "none" }));
            let member = Json::new(member.as_bytes()).members().next().expect("each template is one member");
            with(fields, &[(&String::from_utf8_lossy(&member.key), member.value.raw())])
        }
        None => {
            let mut max = inference.get("maxTokens").count();
            if let (Setting::Budget(budget), None) = (setting, max) {
                let needed = max.insert(budget.saturating_add(ANSWER_TOKENS));
                limited = with(inference, &[("maxTokens", needed.to_string().as_bytes())]);
            }
            for_claude(setting, sent, fields, max)
        }
    };
    with(cleared, &[("additionalModelRequestFields", &fields), ("inferenceConfig", &limited)])
}

/// `fields` with Claude's members. `sent` is a request of Messages, or one of Converse with this maximum.
fn for_claude(setting: Setting<'_>, sent: Json<'_>, fields: Json<'_>, max: Option<u64>) -> Vec<u8> {
    let max = max.or(sent.get("max_tokens").count()).unwrap_or(u64::MAX);
    let own = [sent, sent.get("additionalModelRequestFields")].map(|object| object.get("thinking").get("display"));
    let display = own.into_iter().find(|display| display.is_set()).unwrap_or_default().raw();
    let (thinking, display, effort) = match setting {
        Setting::Effort(effort) => (r#"{"type":"adaptive"}"#.to_owned(), display, json::string(effort)),
        Setting::Budget(budget) if max > claude::BUDGET_MIN && takes_budget(sent) => {
            let budget = if budget < max { budget } else { (max / 4 * 3).max(claude::BUDGET_MIN) };
            (format!(r#"{{"type":"enabled","budget_tokens":{budget}}}"#), display, String::new())
        }
        _ => (r#"{"type":"disabled"}"#.to_owned(), &[][..], String::new()),
    };
    // Claude Code asks to clear old thinking, which Claude refuses while it doesn't think.
    let managed = fields.get("context_management");
    let clears = |edit: &Json<'_>| word(edit.get("type")).starts_with("clear_thinking");
    let edits = || managed.get("edits").items();
    let mut management = managed.raw().to_vec();
    if thinking.contains("disabled") && edits().any(|edit| clears(&edit)) {
        let others: Vec<_> = edits().filter(|edit| !clears(edit)).map(Json::raw).collect();
        management = with(managed, &[("edits", &[&b"["[..], &others.join(&b','), b"]"].concat())]);
    }
    let thinking = with(Json::new(thinking.as_bytes()), &[("display", display)]);
    let config = with(fields.get("output_config"), &[("effort", effort.as_bytes())]);
    let config = if Json::new(&config).members().next().is_some() { &config[..] } else { &[] };
    with(fields, &[("thinking", &thinking), ("output_config", config), ("context_management", &management)])
}

/// Claude refuses a budget with a forced call, after a begun answer, and with results of calls that it made without thinking.
fn takes_budget(sent: Json<'_>) -> bool {
    let [choice, config, messages] = sent.pick(["tool_choice", "toolConfig", "messages"]);
    let is_forced = matches!(&*word(choice.get("type")), "any" | "tool")
        || config.get("toolChoice").pick(["any", "tool"]).into_iter().any(Json::is_set);
    let (mut is_begun, mut has_calls, mut has_thought) = (false, false, false);
    for message in messages.items() {
        let [role, content] = message.pick(["role", "content"]);
        let has = |kind: &str, member: &str| {
            content.items().any(|part| word(part.get("type")).ends_with(kind) || part.get(member).is_set())
        };
        is_begun = word(role) == "assistant";
        if is_begun {
            has_calls = has("tool_use", "toolUse");
            has_thought |= has("thinking", "reasoningContent");
        } else if !has("tool_result", "toolResult") && word(role) == "user" {
            (has_calls, has_thought) = (false, false);
        }
    }
    !is_forced && !is_begun && (has_thought || !has_calls)
}
