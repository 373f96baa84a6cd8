//! Structured output: strict tools, and responses in JSON.

use octelium_llm::{Endpoint, catalog::Feature, json::Json};

use super::Fitter;
use crate::{
    out::{Plain, put, text},
    request::{Choice, Format, Part, RESPONSE_TOOL, Tool},
    schema::Survey,
    signature::Signer,
};

/// How many strict tools Anthropic takes, and how many optional properties and unions in all of them.
const STRICT_MAX: [usize; 3] = [20, 24, 16];
const ANY_OBJECT: &[u8] = br#"{"type":"object","properties":{},"additionalProperties":true}"#;

impl Fitter<'_, '_> {
    pub(super) fn strict_tools(&mut self) {
        let mut used = [0; 3];
        for tool in self.request.tools.iter_mut().filter(|tool| tool.is_strict) {
            tool.is_strict = match self.signer {
                _ if self.model.lacks(Feature::StrictTools) => false,
                _ if self.model.is_claude => {
                    let survey = Survey::of(tool.schema);
                    used = [used[0] + 1, used[1] + survey.optional, used[2] + survey.unions];
                    survey.suits_claude() && used.into_iter().zip(STRICT_MAX).all(|(used, max)| used <= max)
                }
                Signer::Bedrock => Survey::of(tool.schema).suits_claude(),
                _ => !self.is_openai || Survey::of(tool.schema).suits_openai(),
            };
            if !tool.is_strict {
                self.losses.hint("strict");
            }
        }
    }

    /// `needs_object` says that the model refuses a schema with any other root.
    pub(super) fn format(&mut self, endpoint: Endpoint, needs_object: bool, note: &mut Vec<u8>) {
        let model = self.model;
        let is_excluded = model.lacks(Feature::JsonWithTools) && !self.request.tools.is_empty();
        let takes_object = !is_excluded && !model.lacks(Feature::JsonObject);
        let is_bedrock_or_claude = self.signer == Signer::Bedrock || model.is_claude && !self.is_openai;
        match &mut self.request.format {
            Format::Text => {}
            Format::Object if takes_object => self.mention_json(endpoint),
            Format::Object => self.imitate_format(false, note),
            Format::Schema { .. } if is_excluded || model.lacks(Feature::Schema) => {
                self.imitate_format(takes_object && endpoint == Endpoint::ChatCompletions, note);
            }
            Format::Schema { schema, .. } if needs_object && has_other_root(*schema) => {
                self.imitate_format(false, note)
            }
            Format::Schema { schema, .. } if is_bedrock_or_claude => {
                let survey = Survey::of(*schema);
                if survey.is_free_form || survey.optional > STRICT_MAX[1] || survey.unions > STRICT_MAX[2] {
                    self.imitate_format(false, note);
                } else if !survey.suits_claude() {
                    self.request.simplifies_schema = true;
                    self.losses.hint("schema");
                }
            }
            Format::Schema { schema, is_strict, .. } => {
                if *is_strict && self.is_openai && !Survey::of(*schema).suits_openai() {
                    *is_strict = false;
                    self.losses.hint("strict");
                }
            }
        }
    }

    /// OpenAI refuses `json_object` unless a message has the word. The instructions of Responses are no message.
    fn mention_json(&mut self, endpoint: Endpoint) {
        let has_word = |text: &[u8]| text.windows(4).any(|word| word.eq_ignore_ascii_case(b"json"));
        let skipped = if endpoint == Endpoint::Responses { self.request.system.len() } else { 0 };
        let parts = || self.request.blocks().skip(skipped).map(|block| &block.part);
        if self.is_openai && !parts().any(|part| matches!(part, Part::Text(text) if has_word(text))) {
            self.append(b"Respond in JSON.");
        }
    }

    /// Asks for the format by a forced call, whose arguments become the text, or else by an instruction.
    fn imitate_format(&mut self, takes_object: bool, note: &mut Vec<u8>) {
        let request = &mut *self.request;
        let schema = match std::mem::take(&mut request.format) {
            Format::Schema { schema, .. } => Some(schema),
            _ => None,
        };
        self.losses.hint("response_format");
        let is_object = schema.is_none_or(|schema| text(schema.get("type")) == b"object");
        // Claude puts JSON into Markdown, whatever it is told.
        let can_call = self.signer == Signer::Claude
            && !self.model.lacks(Feature::ForcedCall)
            && request.thinking.is_on != Some(true)
            && matches!(request.choice, Choice::Auto)
            && request.tools.iter().all(|tool| *tool.name != *RESPONSE_TOOL);
        if can_call && is_object {
            request.choice = if request.tools.is_empty() { Choice::Tool(RESPONSE_TOOL.into()) } else { Choice::Any };
            request.tools.push(Tool {
                name: RESPONSE_TOOL.into(),
                description: b"Gives your final response. The input is the JSON object itself.".into(),
                schema: schema.unwrap_or(Json::new(ANY_OBJECT)),
                is_strict: false,
                mark: None,
            });
            request.shape.has_response_tool = true;
            return;
        }
        put!(note, "Give your final response as JSON alone, without Markdown or other text. It must ");
        match schema {
            Some(schema) => put!(note, "match this JSON Schema: $", Plain(schema.raw())),
            None => put!(note, "be an object."),
        }
        if takes_object && is_object && request.tools.is_empty() {
            request.format = Format::Object;
        }
    }
}

/// Whether a schema describes something else than one kind of object.
fn has_other_root(schema: Json<'_>) -> bool {
    let [kind, any_of] = schema.pick(["type", "anyOf"]);
    kind.is_set() && text(kind) != b"object" || any_of.is_set()
}
