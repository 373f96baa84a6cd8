//! Fits a request to its model and provider, between reader and writer. Whatever changes is named among the losses.

pub mod in_place;
mod litellm;
pub mod messages;
mod output;
mod reasoning;

use octelium_llm::{
    Endpoint,
    catalog::{self, Dialect, EffortForm, Feature},
    json::Json,
    model::Parameters,
};

use crate::{
    Provider, Target,
    losses::Losses,
    out::{Text, put},
    request::{Choice, Format, Part, Request, Role, SAMPLING, Turn},
    signature::Signer,
    way::{chat_refuses_max_effort, chat_refuses_tools_with_reasoning},
};

/// Of Anthropic and Bedrock.
const MARKS_MAX: usize = 4;

impl Provider {
    /// The least maximum of output that every API takes.
    pub const OUTPUT_MIN: u64 = 16;

    /// Whether its maker or host says that the model lacks reasoning. Routers ignore an effort, and DeepSeek switches the model.
    pub fn never_reasons(self) -> bool {
        let dialect = Dialect::of(self.known);
        self.facts.parameters.lacks(Feature::Reasoning) && dialect.effort == EffortForm::Flat
    }

    /// Whether a translation may have to raise the caller's maximum to that.
    pub fn may_refuse_small_maximum(self) -> bool {
        let model = self.facts.parameters;
        model.needs_responses || model.needs_responses_for_tools || model.lacks(Feature::SmallMaximum)
    }
}

struct Fitter<'f, 'a> {
    request: &'f mut Request<'a>,
    /// What both the model and its API take.
    model: Parameters,
    /// Whether that API is Chat or Responses.
    is_openai: bool,
    signer: Signer,
    losses: &'f mut Losses,
}

/// `endpoint` is the target's. `notes` is empty, and holds the instructions that stand in for parameters.
pub fn fit<'a>(
    request: &mut Request<'a>,
    endpoint: Endpoint,
    target: &Target<'_>,
    notes: &'a mut Vec<u8>,
    losses: &mut Losses,
) {
    let is_openai = matches!(endpoint, Endpoint::ChatCompletions | Endpoint::Responses);
    let signer = Signer::of(target);
    let model = parameters(endpoint, target.provider.facts.parameters, target.provider.known);
    let mut fitter = Fitter { request, model, is_openai, signer, losses };
    if fitter.request.thinking.effort == Some("max") {
        fitter.limit_effort(endpoint, target.provider.known);
    }
    let is_gpt = is_openai && target.model.contains("gpt-") && !target.model.contains("gpt-oss");
    let is_at = |name| target.provider.known.is_some_and(|known| known.name == name);
    let has_openais_rules = endpoint == Endpoint::Responses || is_openai && is_at("openai") || is_gpt && is_at("azure");
    fitter.late_system(has_openais_rules && !fitter.model.lacks(Feature::System));
    fitter.strict_tools();
    fitter.marks();
    if endpoint == Endpoint::CountTokens {
        return;
    }
    fitter.maximum(target);
    if target.provider.follows_litellm {
        fitter.follow_litellm(target);
    }
    fitter.reasoning(endpoint == Endpoint::ChatCompletions && chat_refuses_tools_with_reasoning(target.provider));
    fitter.sampling(Dialect::of(target.provider.known));
    fitter.prefill();
    fitter.format(endpoint, has_openais_rules || is_gpt, notes);
    let format_bytes = notes.len();
    fitter.choice(notes);
    let (of_format, of_choice) = notes.split_at(format_bytes);
    fitter.system(of_format);
    fitter.append(of_choice);
}

fn parameters(endpoint: Endpoint, mut model: Parameters, known: Option<&catalog::Provider>) -> Parameters {
    let lacks: &[Feature] = match endpoint {
        Endpoint::ChatCompletions => &Dialect::of(known).lacks,
        Endpoint::Responses => &[Feature::SmallMaximum],
        Endpoint::GenerateContent if known.is_some_and(|known| known.name == "gemini") => &[Feature::Penalties],
        Endpoint::GenerateContent => &[],
        _ => &[Feature::JsonObject],
    };
    lacks.iter().for_each(|feature| model.set(*feature, false));
    // Tables say that Codex models take no system messages, but Responses has `instructions` for every model.
    model.set(Feature::System, endpoint == Endpoint::Responses || !model.lacks(Feature::System));
    model
}

impl<'a> Fitter<'_, 'a> {
    /// Bedrock has them for all its models.
    fn has_anthropics_limits(&self) -> bool {
        self.model.is_claude || matches!(self.signer, Signer::Claude | Signer::Bedrock)
    }

    fn limit_effort(&mut self, endpoint: Endpoint, known: Option<&catalog::Provider>) {
        if endpoint == Endpoint::ChatCompletions && chat_refuses_max_effort(self.model, known) {
            self.model.remove_max_effort();
        }
    }

    fn maximum(&mut self, target: &Target<'_>) {
        let Some(asked) = self.request.output_max else { return };
        let most = target.provider.facts.output_max.map_or(u64::MAX, u64::from);
        let least = if self.model.lacks(Feature::SmallMaximum) { Provider::OUTPUT_MIN } else { 0 };
        if !(least..=most).contains(&asked) {
            self.request.output_max = Some(asked.max(least));
            self.losses.hint("max_tokens");
        }
    }

    fn sampling(&mut self, dialect: &'a Dialect) {
        let model = self.model;
        // Only the writer knows whether Claude will think, since that depends on the settled history.
        let lacks_all = model.lacks(Feature::Sampling)
            || self.is_openai && model.lacks(Feature::SamplingWithReasoning) && self.reasons();
        let has_temperature = self.request.sampling[0].is_set();
        let temperature_max = match dialect.temperature_max.as_deref() {
            _ if self.has_anthropics_limits() => "1",
            max => max.unwrap_or("2"),
        };
        for (name, value) in SAMPLING.into_iter().zip(&mut self.request.sampling).filter(|(_, value)| value.is_set()) {
            let is_lacked = match name {
                "seed" => false,
                "top_p" => lacks_all || model.is_claude && has_temperature,
                _ => lacks_all || name.ends_with("penalty") && model.lacks(Feature::Penalties),
            };
            let max = Json::new(temperature_max.as_bytes());
            if is_lacked || name == "temperature" && value.number() > max.number() {
                *value = if is_lacked { Json::default() } else { max };
                self.losses.hint(name);
            }
        }
        if model.lacks(Feature::Stops) {
            self.losses.hint_if("stop", std::mem::take(&mut self.request.stops));
        }
    }

    /// A model that can't continue the assistant's last words is asked to.
    fn prefill(&mut self) {
        let Request { turns, thinking, format, .. } = &mut *self.request;
        let last = turns.last_mut().filter(|turn| turn.role == Role::Model).and_then(|turn| turn.blocks.last_mut());
        let Some(Part::Text(text)) = last.map(|block| &mut block.part) else { return };
        let is_plain = thinking.is_on != Some(true) && matches!(format, Format::Text);
        if self.model.lacks(Feature::Prefill) || self.model.is_claude && !is_plain {
            self.losses.hint("prefill");
            self.append(b"Continue exactly where you stopped, without repeating anything.");
        } else if self.model.is_claude {
            *text = trim_end(text);
        }
    }

    /// A model that can't be forced to call a tool is told to.
    fn choice(&mut self, note: &mut Vec<u8>) {
        if self.request.tools.is_empty() {
            return;
        }
        if self.is_openai && self.model.lacks(Feature::SerialCalls) && std::mem::take(&mut self.request.is_serial) {
            self.losses.hint("parallel_tool_calls");
        }
        if self.request.is_forced() && self.model.lacks(Feature::ForcedCall) {
            self.losses.hint("tool_choice");
            match std::mem::take(&mut self.request.choice) {
                Choice::Tool(name) => put!(note, "Respond by calling the tool $.", name),
                _ => put!(note, "Respond by calling one of the tools."),
            }
        }
    }

    /// Returns system messages to their places in the conversation, where they leave the provider's cache valid.
    fn late_system(&mut self, has_system_turns: bool) {
        let Request { system, turns, turns_before_system: places, .. } = &mut *self.request;
        if places.is_empty() {
            return;
        }
        let late = system.split_off(system.len() - places.len());
        let mut late = std::mem::take(places).into_iter().zip(late).peekable();
        for (count, turn) in (1..).zip(std::mem::take(turns)) {
            // Nothing may stand between calls and their results.
            let has_calls = turn.blocks.iter().any(|block| matches!(block.part, Part::Call(_)));
            turns.push(turn);
            while let Some((place, block)) = late.next_if(|(place, _)| *place <= count && !has_calls) {
                // Claude Code itself sends these as the user's to models that take no such message.
                let is_reminder = matches!(block.part, Part::Text(text) if text.starts_with(b"<system-reminder>"));
                match turns.last_mut() {
                    _ if has_system_turns => turns.push(Turn { role: Role::System, blocks: vec![block] }),
                    Some(turn) if is_reminder && turn.role == Role::User => turn.blocks.push(block),
                    _ => {
                        places.push(place);
                        system.push(block);
                    }
                }
            }
        }
        system.extend(late.map(|(_, block)| block));
    }

    fn system(&mut self, note: Text<'a>) {
        let request = &mut *self.request;
        request.push(Role::System, Part::Text(note).unmarked(), self.losses);
        // Only OpenAI's APIs take a conversation without the user.
        let must_move = self.model.lacks(Feature::System) || request.turns.is_empty() && !self.is_openai;
        if must_move && !request.system.is_empty() {
            self.losses.hint("system");
            request.turns.insert(0, Turn { role: Role::User, blocks: std::mem::take(&mut request.system) });
        }
    }

    /// Adds an instruction at the end, where it leaves the provider's cache valid.
    fn append(&mut self, note: Text<'a>) {
        // The caller's history won't have it, so the model would refuse the reasoning that has followed it.
        self.request.shape.drops_signatures |= !note.is_empty() && self.model.lacks(Feature::EditedHistory);
        self.request.push(Role::User, Part::Text(note).unmarked(), self.losses);
    }

    /// Keeps the last cache marks, which cover the most.
    fn marks(&mut self) {
        if !self.has_anthropics_limits() {
            return;
        }
        let Request { tools, system, turns, mark, .. } = &mut *self.request;
        let blocks = system.iter_mut().chain(turns.iter_mut().flat_map(|turn| &mut turn.blocks));
        let marks = tools.iter_mut().map(|tool| &mut tool.mark).chain(blocks.map(|block| &mut block.mark));
        for mark in marks.chain([mark]).rev().filter(|mark| mark.is_some()).skip(MARKS_MAX) {
            *mark = None;
            self.losses.hint("cache_control");
        }
    }
}

/// Claude refuses to continue a text that ends with white space.
fn trim_end(mut text: Text<'_>) -> Text<'_> {
    let is_whole = |text: Text<'_>| text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 0;
    while let [rest @ .., b' '] | [rest @ .., b'\\', b'n' | b'r' | b't'] = text
        && is_whole(rest)
    {
        text = rest;
    }
    text
}
