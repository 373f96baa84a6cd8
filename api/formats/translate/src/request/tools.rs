//! Tools as every provider takes them: functions with short, plain names.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use octelium_llm::json::Json;

use super::{Mark, Request};
use crate::{
    losses::Losses,
    out::{Plain, Text, is_blank, is_filled, object_in, put, text, word},
};

/// Stands in for a format that the model lacks.
pub const RESPONSE_TOOL: &[u8] = b"respond_in_json";
const SENT_NAME_BYTES_MAX: usize = 64;
const NAME_BYTES_MAX: usize = 512;
const NO_PARAMETERS: &[u8] = br#"{"type":"object","properties":{}}"#;
/// A custom tool takes one text.
const CUSTOM_PARAMETERS: &[u8] =
    br#"{"type":"object","properties":{"input":{"type":"string"}},"required":["input"],"additionalProperties":false}"#;

pub struct Tool<'a> {
    pub name: Cow<'a, [u8]>,
    pub description: Cow<'a, [u8]>,
    pub schema: Json<'a>,
    pub is_strict: bool,
    pub mark: Option<Mark>,
}

impl Tool<'_> {
    /// Anthropic and Bedrock require the schema's `type`, which OpenAI doesn't.
    pub fn typed_schema(&self) -> Cow<'_, [u8]> {
        match self.schema.raw() {
            [b'{', rest @ ..] if is_filled(self.schema) && self.schema.get("type").raw().is_empty() => {
                [br#"{"type":"object","#, rest].concat().into()
            }
            raw => raw.into(),
        }
    }
}

/// A tool as the caller knows it.
#[derive(Debug, Clone, Default)]
pub struct Alias {
    pub name: Vec<u8>,
    pub namespace: Vec<u8>,
    pub is_custom: bool,
}

/// The tools that the provider knows otherwise, by its names.
pub type Aliases = BTreeMap<Vec<u8>, Alias>;

#[derive(Default)]
pub enum Choice<'a> {
    #[default]
    Auto,
    None,
    Any,
    Tool(Cow<'a, [u8]>),
}

pub enum Arguments<'a> {
    Object(Json<'a>),
    /// Should spell an object, but a model has written it.
    Text(Text<'a>),
    /// The input of a custom tool.
    Custom(Text<'a>),
}

impl Arguments<'_> {
    /// What is no object is put into one. A refusal would end the conversation for good, since it stays in the history.
    pub fn write_object(&self, out: &mut Vec<u8>) {
        match *self {
            Self::Object(object) => put!(out, "$", object),
            Self::Custom(input) => put!(out, r#"{"input":"$"}"#, input),
            Self::Text(text) if is_blank(text) || text == b"null" => put!(out, "{}"),
            Self::Text(text) => match object_in(text) {
                Some(object) => put!(out, "$", object),
                None => put!(out, r#"{"INVALID_JSON":"$"}"#, text),
            },
        }
    }

    /// Without quotes.
    pub fn write_text(&self, out: &mut Vec<u8>) {
        let mut object = Vec::new();
        self.write_object(&mut object);
        put!(out, "$", Plain(&object));
    }
}

pub(super) fn is_plain(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-')
}

/// A plain name of at most `bytes_max` that stands for `name` in every request.
pub(super) fn shorten(name: &[u8], bytes_max: usize) -> Vec<u8> {
    let start = name.iter().take(bytes_max - 9).map(|byte| if is_plain(byte) { *byte } else { b'_' });
    start.chain(format!("_{:08x}", crc32fast::hash(name)).bytes()).collect()
}

/// The name that providers get for a tool.
pub fn tool_name<'a>(namespace: Text<'_>, name: Json<'a>, losses: &mut Losses) -> Cow<'a, [u8]> {
    let name = text(name);
    if name.is_empty() || name.len() + namespace.len() > NAME_BYTES_MAX {
        losses.invalid("name", "of a tool must have 1 to 512 bytes");
        return Cow::default();
    }
    let mut name = if namespace.is_empty() { Cow::Borrowed(name) } else { [namespace, b"__", name].concat().into() };
    // Gemini's rule.
    if matches!(name[0], b'0'..=b'9' | b'-') {
        name.to_mut().insert(0, b'_');
    }
    let fits = name.len() <= SENT_NAME_BYTES_MAX && name.iter().all(is_plain);
    if fits { name } else { shorten(&name, SENT_NAME_BYTES_MAX).into() }
}

impl<'a> Request<'a> {
    /// Adds a function or a custom tool of any caller.
    pub fn add_tool(&mut self, definition: Json<'a>, namespace: Text<'a>, is_custom: bool, losses: &mut Losses) {
        let names = ["name", "description", "parameters", "input_schema", "strict", "format", "cache_control", "type"];
        let [own_name, description, parameters, input_schema, strict, format, mark, _] =
            losses.settings(definition, names);
        let name = tool_name(namespace, own_name, losses);
        if is_custom || *name != *text(own_name) {
            let alias = Alias { name: text(own_name).into(), namespace: namespace.into(), is_custom };
            self.aliases.insert(name.to_vec(), alias);
        }
        let mut description = Cow::Borrowed(text(description));
        let grammar = Some(format.get("grammar")).filter(|grammar| grammar.is_set()).unwrap_or(format);
        let [syntax, rules] = grammar.pick(["syntax", "definition"]).map(text);
        if !rules.is_empty() {
            // The model reads the grammar, but nothing enforces it.
            losses.hint("grammar");
            put!(description.to_mut(), r"\n\n`input` must follow this $ grammar:\n$", syntax, rules);
        }
        let schema = [parameters, input_schema].into_iter().find(|schema| is_filled(*schema));
        let schema = if is_custom { Json::new(CUSTOM_PARAMETERS) } else { schema.unwrap_or(Json::new(NO_PARAMETERS)) };
        self.tools.push(Tool { name, description, schema, is_strict: strict.raw() == b"true", mark: Mark::of(mark) });
    }

    /// Reads `tool_choice` of Chat or Responses, after the tools.
    pub fn choose(&mut self, choice: Json<'a>, losses: &mut Losses) {
        let kind = if choice.is_object() { word(choice.get("type")) } else { word(choice) };
        // Chat nests the details under the name of the type.
        let details =
            |value: Json<'a>| Some(value.get(&word(value.get("type")))).filter(|inner| inner.is_set()).unwrap_or(value);
        let name = |value: Json<'a>, losses: &mut Losses| {
            let [namespace, name] = details(value).pick(["namespace", "name"]);
            tool_name(text(namespace), name, losses)
        };
        self.choice = match &*kind {
            _ if !choice.is_set() => return,
            "auto" => Choice::Auto,
            "none" => Choice::None,
            "required" | "any" => Choice::Any,
            "function" | "custom" | "" => Choice::Tool(name(choice, losses)),
            "allowed_tools" => {
                let [mode, tools] = details(choice).pick(["mode", "tools"]);
                let mut allowed = BTreeSet::new();
                losses.objects("tool_choice", tools, |losses, tool| _ = allowed.insert(name(tool, losses)));
                self.tools.retain(|tool| allowed.contains(&tool.name));
                if word(mode) == "required" { Choice::Any } else { Choice::Auto }
            }
            _ => return losses.parameter("tool_choice"),
        };
    }
}
