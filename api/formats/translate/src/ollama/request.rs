//! Writes the standard request for one of Ollama's. Only the members named here are copied, so no other reaches a provider.

use octelium_llm::{
    Invalid,
    json::{self, Json},
};

use super::{Route, history::History};
use crate::out::{Plain, Text, end, is_filled, list_member, member, put, text, text_member, word};

const MODEL_BYTES_MAX: usize = 256;

/// The standard route that serves a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "named after their paths")]
pub enum Operation {
    Chat,
    Completions,
    Embeddings,
    /// The list, or one model. A request without a prompt, with which clients load a model, only looks it up.
    Models,
}

impl Operation {
    /// Its standard path.
    pub fn path(self) -> &'static str {
        match self {
            Self::Chat => "/v1/chat/completions",
            Self::Completions => "/v1/completions",
            Self::Embeddings => "/v1/embeddings",
            Self::Models => "/v1/models",
        }
    }
}

/// Why a request can't be converted.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It isn't what Ollama takes, or asks for what only Ollama has.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// Many tiny messages grow to a multiple of their size.
    #[error("the request is too large in OpenAI's format")]
    TooLarge,
}

/// A request in its standard form.
#[derive(Debug)]
pub struct Request {
    /// Where it goes.
    pub operation: Operation,
    /// The model as the caller has named it, which the response repeats.
    pub asked: String,
    /// The gateway's name for it.
    pub model: String,
    /// Whether `keep_alive` is 0.
    pub unloads: bool,
    /// Empty for [`Operation::Models`].
    pub body: Vec<u8>,
}

impl Request {
    /// Converts a body. `resolve` gives the gateway's name for a model.
    ///
    /// # Errors
    /// If it is invalid, or would grow beyond `bytes_max`.
    pub fn read(route: Route, body: &[u8], bytes_max: usize, resolve: &dyn Fn(&str) -> &str) -> Result<Self, Error> {
        json::check(body).map_err(Invalid::from)?;
        let body = Some(Json::new(body)).filter(|body| body.is_object()).ok_or(Invalid::NoObject)?;
        let [model, name, keep_alive] = body.pick(["model", "name", "keep_alive"]);
        let asked = word(if route == Route::Show && text(model).is_empty() { name } else { model }).into_owned();
        if !(1..=MODEL_BYTES_MAX).contains(&asked.len()) {
            return Err(Invalid::Member("model", "must name a model; GET /api/tags lists them").into());
        }
        let model = resolve(&asked).to_owned();

        let mut out = Vec::with_capacity(body.raw().len() + 256);
        put!(&mut out, r#"{"model":"$","#, Plain(model.as_bytes()));
        let operation = match route {
            Route::Chat => chat(&mut out, body, bytes_max)?,
            Route::Generate => generate(&mut out, body, bytes_max)?,
            Route::Embed => embed(&mut out, body, "input")?,
            Route::Embeddings => embed(&mut out, body, "prompt")?,
            Route::Show | Route::Tags | Route::Ps | Route::Version | Route::Closed => Operation::Models,
        };
        match operation {
            Operation::Chat | Operation::Completions => settings(&mut out, body, operation)?,
            Operation::Embeddings | Operation::Models => {}
        }
        end(&mut out, "}");
        check_size(&out, bytes_max)?;

        let unloads = keep_alive.count() == Some(0) || matches!(text(keep_alive), b"0" | b"0s" | b"0m");
        let body = if operation == Operation::Models { Vec::new() } else { out };
        Ok(Self { operation, asked, model, unloads, body })
    }
}

pub(super) fn check_size(out: &[u8], bytes_max: usize) -> Result<(), Error> {
    if out.len() > bytes_max { Err(Error::TooLarge) } else { Ok(()) }
}

/// The text of a member that must be a string, if it is there.
pub(super) fn string<'a>(name: &'static str, value: Json<'a>) -> Result<Text<'a>, Invalid> {
    if value.is_set() { value.escaped().ok_or(Invalid::Member(name, "must be a string")) } else { Ok(&[]) }
}

/// The items of a member that must be a list, if it is there.
pub(super) fn list<'a>(name: &'static str, value: Json<'a>) -> Result<impl Iterator<Item = Json<'a>>, Invalid> {
    if value.is_array() || !value.is_set() { Ok(value.items()) } else { Err(Invalid::Member(name, "must be a list")) }
}

fn flag(name: &'static str, value: Json<'_>) -> Result<Option<bool>, Invalid> {
    match value.raw() {
        b"" | b"null" => Ok(None),
        b"true" => Ok(Some(true)),
        b"false" => Ok(Some(false)),
        _ => Err(Invalid::Member(name, "must be true or false")),
    }
}

fn chat(out: &mut Vec<u8>, body: Json<'_>, bytes_max: usize) -> Result<Operation, Error> {
    let [messages, tools] = body.pick(["messages", "tools"]);
    let mut history = History::begin(out, bytes_max);
    list("messages", messages)?.try_for_each(|message| history.add(message))?;
    history.end();

    if is_filled(tools) {
        put!(out, r#""tools":["#);
        for tool in list("tools", tools)? {
            function(out, tool.get("function"))?;
            check_size(out, bytes_max)?;
        }
        end(out, "],");
    }
    Ok(if is_filled(messages) { Operation::Chat } else { Operation::Models })
}

/// Ollama takes schemas that providers refuse, such as the empty members of its client for Go.
fn function(out: &mut Vec<u8>, function: Json<'_>) -> Result<(), Invalid> {
    let [name, description, parameters] = function.pick(["name", "description", "parameters"]);
    if text(name).is_empty() || parameters.is_set() && !parameters.is_object() {
        return Err(Invalid::Member(
            "tools",
            "must each have a `function` with a `name`, and a schema as `parameters`",
        ));
    }
    put!(out, r#"{"type":"function","function":{"name":$,"#, name);
    text_member(out, "description", string("description", description)?);

    put!(out, r#""parameters":{"type":"object","properties":{"#);
    for one in parameters.get("properties").members() {
        put!(out, r#""$":"#, Plain(&one.key));
        property(out, one.value);
    }
    end(out, "},");

    let has_defs = parameters.get("$defs").is_set();
    for other in parameters.members().filter(|other| other.value.is_set()) {
        match &*other.key {
            b"type" | b"properties" => {}
            // The SDK for Python loses the dollar sign.
            b"defs" if !has_defs => member(out, "$defs", other.value),
            key => put!(out, r#""$":$,"#, Plain(key), other.value),
        }
    }
    end(out, "}}},");
    Ok(())
}

/// The SDK for Python writes a union of types as `"integer, string"`.
fn property(out: &mut Vec<u8>, schema: Json<'_>) {
    let Some(types) = schema.get("type").text().filter(|types| types.is_empty() || types.contains(',')) else {
        return put!(out, "$,", schema);
    };
    put!(out, "{");
    list_member(out, "type", |out| {
        for one in types.split([',', ' ']).filter(|one| !one.is_empty()) {
            put!(out, r#""$","#, Plain(one.as_bytes()));
        }
    });
    for other in schema.members().filter(|other| *other.key != *b"type") {
        put!(out, r#""$":$,"#, Plain(&other.key), other.value);
    }
    end(out, "},");
}

fn generate(out: &mut Vec<u8>, body: Json<'_>, bytes_max: usize) -> Result<Operation, Error> {
    let [prompt, suffix, system, images, template, context, raw] =
        body.pick(["prompt", "suffix", "system", "images", "template", "context", "raw"]);
    let prompt = string("prompt", prompt)?;
    let suffix = string("suffix", suffix)?;
    let system = string("system", system)?;
    if prompt.is_empty() && suffix.is_empty() && !is_filled(images) {
        return Ok(Operation::Models);
    }
    if is_filled(context) {
        return Err(Invalid::Member("context", "isn't supported; send the whole conversation to /api/chat").into());
    }
    let is_raw = match string("template", template)? {
        b"" => flag("raw", raw)? == Some(true),
        b"{{ .Prompt }}" | b"{{.Prompt}}" => true,
        _ => return Err(Invalid::Member("template", "isn't supported; fill it in yourself, and set `raw`").into()),
    };

    if is_raw || !suffix.is_empty() {
        if is_filled(images) {
            return Err(Invalid::Member("images", "can't be combined with `raw` or `suffix`").into());
        }
        put!(out, r#""prompt":"$","#, prompt);
        text_member(out, "suffix", suffix);
        return Ok(Operation::Completions);
    }

    let mut history = History::begin(out, bytes_max);
    if !system.is_empty() {
        history.add_content("system", system, Json::default())?;
    }
    history.add_content("user", prompt, images)?;
    history.end();
    Ok(Operation::Chat)
}

fn embed(out: &mut Vec<u8>, body: Json<'_>, name: &'static str) -> Result<Operation, Invalid> {
    let [input, dimensions] = body.pick([name, "dimensions"]);
    if name == "input" && input.is_array() {
        input.items().try_for_each(|one| one.escaped().map(drop).ok_or(Invalid::Member(name, "must be texts")))?;
    } else if string(name, input)?.is_empty() {
        return Ok(Operation::Models);
    }
    member(out, "input", input);
    if dimensions.count() != Some(0) {
        member(out, "dimensions", dimensions);
    }
    Ok(if is_filled(input) { Operation::Embeddings } else { Operation::Models })
}

fn settings(out: &mut Vec<u8>, body: Json<'_>, operation: Operation) -> Result<(), Invalid> {
    let [stream, options, format, think, logprobs, top_logprobs] =
        body.pick(["stream", "options", "format", "think", "logprobs", "top_logprobs"]);
    if flag("stream", stream)? != Some(false) {
        put!(out, r#""stream":true,"stream_options":{"include_usage":true},"#);
    }
    sampling(out, options, operation)?;

    match format.raw() {
        b"" | b"null" | b"\"\"" => {}
        _ if operation != Operation::Chat => {
            return Err(Invalid::Member("format", "can't be combined with `raw` or `suffix`"));
        }
        b"\"json\"" => put!(out, r#""response_format":{"type":"json_object"},"#),
        [b'{', ..] => {
            put!(
                out,
                r#""response_format":{"type":"json_schema","json_schema":{"name":"response","schema":$}},"#,
                format
            )
        }
        _ => return Err(Invalid::Member("format", "must be \"json\" or a JSON Schema")),
    }
    if operation != Operation::Chat {
        return Ok(());
    }

    let effort: Text<'_> = match think.raw() {
        b"" | b"null" => b"",
        b"false" => b"none",
        b"true" => b"medium",
        _ if matches!(text(think), b"low" | b"medium" | b"high" | b"max") => text(think),
        _ => return Err(Invalid::Member("think", "must be true, false, \"low\", \"medium\", \"high\" or \"max\"")),
    };
    text_member(out, "reasoning_effort", effort);

    if flag("logprobs", logprobs)? == Some(true) {
        member(out, "logprobs", logprobs);
        member(out, "top_logprobs", top_logprobs);
    }
    Ok(())
}

/// The other options tune Ollama's own runner.
fn sampling(out: &mut Vec<u8>, options: Json<'_>, operation: Operation) -> Result<(), Invalid> {
    const NUMBERS: [&str; 7] =
        ["num_predict", "seed", "top_k", "temperature", "top_p", "frequency_penalty", "presence_penalty"];
    if options.is_set() && !options.is_object() {
        return Err(Invalid::Member("options", "must be an object"));
    }
    for (name, value) in NUMBERS.into_iter().zip(options.pick(NUMBERS)).filter(|(_, value)| value.is_set()) {
        let number = value.number().ok_or(Invalid::Member(name, "must be a number"))?;
        match name {
            // These mean "no limit" and "at random".
            "num_predict" | "top_k" if number <= 0.0 => {}
            "seed" if number < 0.0 => {}
            "top_k" if operation != Operation::Chat => {}
            "num_predict" => member(out, "max_tokens", value),
            _ => member(out, name, value),
        }
    }

    let stops = options.get("stop");
    if is_filled(stops) {
        member(out, "stop", stops);
    }
    Ok(())
}
