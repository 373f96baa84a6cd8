//! What a tool's definition says it is, and a function's definition in each format.

use super::{Error, Format, has_any, member, word};
use crate::{edit::with, json::Json, prompt::interaction_tool_name};

const FUNCTION: &str = "function";
const NAME_CHARS_MAX: usize = 256;

/// What filters know of a tool.
pub(super) struct Identity {
    pub kind: String,
    /// Empty if it has none.
    pub name: String,
}

impl Identity {
    pub fn new(kind: &str, name: &str) -> Self {
        Self { kind: kind.to_owned(), name: name.to_owned() }
    }

    /// Of an item of `tools`, or of one of Gemini's declarations.
    pub fn of(format: Format, tool: Json<'_>) -> Result<Self, Error> {
        let (kind, mut name) = (word(tool, "type")?, word(tool, "name")?);
        for wrapper in [FUNCTION, "custom", "toolSpec", "systemTool"] {
            let inner = word(member(tool, wrapper)?, "name")?;
            if !inner.is_empty() && !name.is_empty() && inner != name {
                return Err(Error::Unfit("a tool with two names"));
            }
            name = name.max(inner);
        }
        let kind = match &*kind {
            _ if format == Format::Converse && has_any(tool, &["systemTool"]) => name.as_str(),
            "" if !name.is_empty() => FUNCTION,
            kind if format == Format::Interactions => return Ok(Self::new(&interaction_tool_name(kind), &name)),
            "custom" if format == Format::Messages => FUNCTION,
            // It names one of `mcp_servers`, and must share its fate.
            "mcp_toolset" => "mcp",
            kind => kind,
        };
        Ok(Self::new(kind, &name))
    }

    pub fn is_function(&self) -> bool {
        self.kind == FUNCTION
    }

    /// The name that its type implies. Anthropic's types are a name and a date.
    pub fn own_name(&self) -> &str {
        match &*self.kind {
            FUNCTION | "custom" | "namespace" => &self.name,
            kind => kind.trim_end_matches(|sign: char| sign.is_ascii_digit() || sign == '_'),
        }
    }

    /// What records, refusals and a choice call it.
    pub fn label(&self) -> String {
        (if self.name.is_empty() { &self.kind } else { &self.name }).chars().take(NAME_CHARS_MAX).collect()
    }
}

/// The operator's definition as an item of this format's tools. Only a function can be written in another format's way.
pub(super) fn in_format(format: Format, definition: &str) -> Vec<u8> {
    let tool = Json::new(definition.as_bytes());
    let [kind, name, function, spec, schema] = tool.pick(["type", "name", FUNCTION, "toolSpec", "input_schema"]);
    let (written, inner) = match () {
        () if function.is_object() => (Format::Chat, function),
        () if spec.is_object() => (Format::Converse, spec),
        () if schema.is_set() => (Format::Messages, tool),
        () if kind.escaped() == Some(FUNCTION.as_bytes()) => (Format::Responses, tool),
        () if name.is_set() && !kind.is_set() => (Format::Gemini, tool),
        () => return tool.raw().into(),
    };
    let object = |members: &[(&str, &[u8])]| with(Json::default(), members);
    let declared = |declaration: &[u8]| [br#"{"functionDeclarations":["#, declaration, b"]}"].concat();
    if written == format {
        return if format == Format::Gemini { declared(tool.raw()) } else { tool.raw().into() };
    }
    let [name, description, parameters, json_schema, wrapped] =
        inner.pick(["name", "description", "parameters", "parametersJsonSchema", "inputSchema"]);
    let schema = [parameters, json_schema, schema, wrapped.get("json")].into_iter().find(|schema| schema.is_set());
    let schema = schema.map_or(&br#"{"type":"object","properties":{}}"#[..], Json::raw);
    let with_schema =
        |key: &str, schema: &[u8]| object(&[("name", name.raw()), ("description", description.raw()), (key, schema)]);
    let kind = ("type", &br#""function""#[..]);
    match format {
        Format::Interactions => with(Json::new(&with_schema("parameters", schema)), &[kind]),
        Format::Chat | Format::Cohere => object(&[kind, (FUNCTION, &with_schema("parameters", schema))]),
        // Only here, a function is strict unless it says otherwise.
        Format::Responses => with(Json::new(&with_schema("parameters", schema)), &[kind, ("strict", b"false")]),
        Format::Messages => with_schema("input_schema", schema),
        Format::Gemini => declared(&with_schema("parametersJsonSchema", schema)),
        Format::Converse => object(&[("toolSpec", &with_schema("inputSchema", &object(&[("json", schema)])))]),
    }
}

/// What such an item offers.
pub(super) fn labels(format: Format, item: &[u8]) -> Result<Vec<String>, Error> {
    let item = Json::new(item);
    let declarations = member(item, "functionDeclarations")?;
    let tools = declarations.items().chain((!declarations.is_set()).then_some(item));
    tools.map(|tool| Identity::of(format, tool).map(|identity| identity.label())).collect()
}
