//! Makes a standard response of Ollama's. What makes no sense becomes an error within it.

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::json::{self, Json};

use crate::{
    ollama::Route,
    out::{Plain, Text, end, escape, list_member, put, text, text_member, word},
};

const UNKNOWN: &[u8] = b"the response isn't of Ollama's API";

/// Where a response is. Older templates leave the reasoning in the text, between tags.
#[derive(Clone, Copy, Default, PartialEq)]
enum Phase {
    #[default]
    Start,
    Reasoning,
    Answer,
    Ended,
}

/// Converts the response to one request.
#[derive(Default)]
pub struct Reader {
    /// Names the response and its calls.
    pub id: String,
    /// Seconds since 1970.
    pub created: u64,
    /// Whether the response is for [`Self::push`].
    pub is_stream: bool,
    pub(super) is_base64: bool,
    /// The tools that the model was told to call by answering in JSON.
    pub(super) tools_in_text: Vec<Vec<u8>>,
    has_vectors: bool,
    has_role: bool,
    model: Vec<u8>,
    phase: Phase,
    calls: u64,
    unfinished_line: Vec<u8>,
    /// The text that may turn out to be a call.
    held: String,
}

fn parse(bytes: &[u8]) -> Result<Json<'_>, Text<'_>> {
    json::check(bytes).map_err(|_| UNKNOWN)?;
    let error = Json::new(bytes).get("error");
    if error.is_set() { Err(error.escaped().unwrap_or(UNKNOWN)) } else { Ok(Json::new(bytes)) }
}

fn error(message: Text<'_>) -> Vec<u8> {
    [br#"{"error":{"type":"server_error","message":""#, message, br#""}}"#].concat()
}

/// Without any count, the gateway estimates them. Ollama leaves out those that are 0.
fn usage(out: &mut Vec<u8>, data: Json<'_>) {
    let counts = data.pick(["prompt_eval_count", "eval_count"]).map(Json::count);
    if counts != [None; 2] {
        let [input, output] = counts.map(Option::unwrap_or_default);
        let total = input.saturating_add(output);
        put!(out, r#""usage":{"prompt_tokens":$,"completion_tokens":$,"total_tokens":$}"#, input, output, total);
    }
}

impl Reader {
    pub(super) fn new(route: Route, model: Text<'_>) -> Self {
        Self { has_vectors: route == Route::Embed, model: model.into(), ..Self::default() }
    }

    /// Converts a response that is no stream.
    pub fn whole(mut self, body: &[u8]) -> Vec<u8> {
        let written = parse(body).and_then(|data| {
            let written = if self.has_vectors { self.vectors(data) } else { self.completion(data) };
            written.ok_or(UNKNOWN)
        });
        written.unwrap_or_else(error)
    }

    /// The events for the next bytes of a stream.
    pub fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished_line.extend_from_slice(part);
            if !part.ends_with(b"\n") {
                break;
            }

            let line = std::mem::take(&mut self.unfinished_line);
            if self.phase == Phase::Ended || line.trim_ascii().is_empty() {
                continue;
            }
            match parse(&line) {
                Ok(data) => self.events(&mut out, data),
                Err(message) => {
                    put!(&mut out, "data: $\n\n", error(message));
                    self.phase = Phase::Ended;
                }
            }
        }
        out
    }

    /// How much of a stream it holds.
    pub fn held_bytes(&self) -> usize {
        self.unfinished_line.len() + self.held.len()
    }

    fn vectors(&self, data: Json<'_>) -> Option<Vec<u8>> {
        let vectors = Some(data.get("embeddings")).filter(|vectors| vectors.is_array())?;
        let mut out = Vec::with_capacity(data.raw().len());
        put!(&mut out, r#"{"object":"list","model":"$","data":["#, self.model);

        for (index, vector) in (0_u64..).zip(vectors.items()) {
            vector.items().next()?;
            put!(&mut out, r#"{"object":"embedding","index":$,"embedding":"#, index);
            if self.is_base64 {
                let floats = vector.items().map(|value| Some((value.number()? as f32).to_le_bytes()));
                let encoded = BASE64_STANDARD.encode(floats.collect::<Option<Vec<_>>>()?.as_flattened());
                put!(&mut out, r#""$"},"#, &*encoded);
            } else {
                put!(&mut out, "$},", vector);
            }
        }

        end(&mut out, "],");
        usage(&mut out, data);
        end(&mut out, "}");
        Some(out)
    }

    fn completion(&mut self, data: Json<'_>) -> Option<Vec<u8>> {
        let mut out = Vec::with_capacity(data.raw().len() + 256);
        self.begin(&mut out);
        put!(&mut out, r#"{"index":0,"message":"#);
        self.message(&mut out, data, true);
        put!(&mut out, r#""finish_reason":"$"}],"#, self.finish_reason(data));
        usage(&mut out, data);
        end(&mut out, "}");

        data.get("done").is_set().then_some(out)
    }

    fn events(&mut self, out: &mut Vec<u8>, data: Json<'_>) {
        let is_done = data.get("done").raw() == b"true";
        self.begin(out);
        put!(out, r#"{"index":0,"delta":"#);
        self.message(out, data, is_done);
        if !is_done {
            return put!(out, "\"finish_reason\":null}]}\n\n");
        }

        put!(out, "\"finish_reason\":\"$\"}]}\n\n", self.finish_reason(data));
        self.begin(out);
        put!(out, "],");
        usage(out, data);
        end(out, "}\n\ndata: [DONE]\n\n");
        self.phase = Phase::Ended;
    }

    /// All before the first choice.
    fn begin(&self, out: &mut Vec<u8>) {
        let (field, kind) = if self.is_stream { ("data: ", ".chunk") } else { ("", "") };
        put!(out, r#"${"id":"chatcmpl-$","object":"chat.completion$","#, field, Plain(self.id.as_bytes()), kind);
        put!(out, r#""created":$,"model":"$","choices":["#, self.created, self.model);
    }

    fn finish_reason(&self, data: Json<'_>) -> &'static str {
        match text(data.get("done_reason")) {
            b"length" => "length",
            _ if self.calls > 0 => "tool_calls",
            _ => "stop",
        }
    }

    fn message(&mut self, out: &mut Vec<u8>, data: Json<'_>, is_done: bool) {
        let message = Some(data.get("message")).filter(|message| message.is_set()).unwrap_or(data);
        let [content, response, thinking, calls] = message.pick(["content", "response", "thinking", "tool_calls"]);
        // Some SDKs join the roles of all chunks.
        put!(out, if std::mem::replace(&mut self.has_role, true) { "{" } else { r#"{"role":"assistant","# });

        let said = word(if content.is_set() { content } else { response });
        let (thought, answer) = self.split(&said);
        text_member(out, "reasoning_content", &[text(thinking), &escape(thought.as_bytes())].concat());

        self.held.push_str(answer);
        let may_call = !self.tools_in_text.is_empty();
        let answer = if may_call && !is_done { String::new() } else { std::mem::take(&mut self.held) };
        let as_call = may_call.then(|| call_in(&answer, &self.tools_in_text)).flatten();
        put!(out, r#""content":"$","#, Plain(if as_call.is_some() { b"" } else { answer.as_bytes() }));

        let functions = calls.items().map(|call| call.get("function")).filter(|function| function.is_object());
        list_member(out, "tool_calls", |out| functions.chain(as_call).for_each(|function| self.call(out, function)));
        end(out, "},");
    }

    /// The reasoning and the answer in the next text. A tag is one token, so no line ends within it.
    fn split<'a>(&mut self, mut said: &'a str) -> (&'a str, &'a str) {
        if self.phase == Phase::Start && !said.is_empty() {
            let rest = said.strip_prefix("<think>");
            self.phase = if rest.is_some() { Phase::Reasoning } else { Phase::Answer };
            said = rest.unwrap_or(said);
        }
        if self.phase != Phase::Reasoning {
            return ("", said);
        }
        said.split_once("</think>").inspect(|_| self.phase = Phase::Answer).unwrap_or((said, ""))
    }

    fn call(&mut self, out: &mut Vec<u8>, function: Json<'_>) {
        let [name, arguments] = function.pick(["name", "arguments"]);
        let arguments = if arguments.is_object() { arguments.raw() } else { b"{}" };
        let salt = u64::from(crc32fast::hash(self.id.as_bytes()));

        put!(out, r#"{"index":$,"id":"call_$_$","type":"function","#, self.calls, salt, self.calls);
        put!(out, r#""function":{"name":"$","arguments":"$"}},"#, text(name), Plain(arguments));
        self.calls += 1;
    }
}

fn call_in<'a>(answer: &'a str, tools: &[Vec<u8>]) -> Option<Json<'a>> {
    json::check(answer.as_bytes()).ok()?;
    let call = Json::new(answer.as_bytes());
    let [name, arguments] = call.pick(["name", "arguments"]);
    (tools.iter().any(|tool| tool == text(name)) && arguments.is_object()).then_some(call)
}
