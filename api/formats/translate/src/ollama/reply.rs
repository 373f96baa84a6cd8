//! Writes Ollama's responses for standard ones that are whole, and the lines of which its streams consist.

use std::time::Duration;

use octelium_llm::{
    catalog::Feature,
    json::{self, Json},
    model::{Facts, Mode},
};

use super::Route;
use crate::out::{Plain, end, escape, is_blank, list_member, member, object_in, put, text, text_member};

/// The release whose API this follows. Clients switch features on by it.
const VERSION: &str = "0.32.0";
/// Clients require these members, which describe a model's files.
const OF_FILES: &str = r#""modified_at":"1970-01-01T00:00:00Z","details":{"parent_model":"","format":"","family":"","families":[],"parameter_size":"","quantization_level":""}"#;
const CALLS_MAX: usize = 512;

/// Why a response can't be converted.
type Fault = &'static str;

/// What a response must know of its request.
#[derive(Debug, Clone)]
pub struct Reply {
    /// The route that the caller used.
    pub route: Route,
    /// The model as the caller named it.
    pub model: String,
    /// In the form of RFC 3339.
    pub created_at: String,
    /// Whether a request without a prompt asked to unload the model.
    pub unloads: bool,
    /// Set if the model was only looked up.
    pub facts: Option<Facts>,
}

/// What one line says. Its texts are escaped.
#[derive(Default)]
pub(super) struct Line<'a> {
    pub content: Vec<u8>,
    pub thinking: Vec<u8>,
    pub logprobs: Json<'a>,
    /// The member `tool_calls`.
    pub calls: Vec<u8>,
}

#[derive(Debug, Default)]
struct ToolCall {
    index: Option<u64>,
    id: Vec<u8>,
    name: Vec<u8>,
    arguments: Vec<u8>,
}

/// What is told only at the end. Ollama sends each call of a tool whole.
#[derive(Debug, Default)]
pub(super) struct Summary {
    calls: Vec<ToolCall>,
    pub call_bytes: usize,
    pub done_reason: Option<&'static str>,
    input_tokens: u64,
    output_tokens: u64,
    pub first_token: Option<Duration>,
}

impl Summary {
    /// Reads a response of Chat or Completions, or a chunk of one. `name` is the member that has its message.
    pub fn read<'a>(&mut self, data: Json<'a>, name: &str) -> Result<Line<'a>, Fault> {
        let [choices, usage] = data.pick(["choices", "usage"]);
        let [input, output] = usage.pick(["prompt_tokens", "completion_tokens"]).map(Json::count);
        self.input_tokens = input.unwrap_or(self.input_tokens);
        self.output_tokens = output.unwrap_or(self.output_tokens);

        let choice = choices.items().next().unwrap_or_default();
        let [message, completion, logprobs, reason] = choice.pick([name, "text", "logprobs", "finish_reason"]);
        self.done_reason = match text(reason) {
            b"" => self.done_reason,
            b"length" => Some("length"),
            b"content_filter" => Some("content_filter"),
            _ => Some("stop"),
        };

        let [content, refusal, reasoning, other_reasoning, calls] =
            message.pick(["content", "refusal", "reasoning_content", "reasoning", "tool_calls"]);
        calls.items().try_for_each(|call| self.add_call(call))?;

        // Mistral sends a list of parts.
        let parts = content.items().map(|part| part.get("text"));
        let texts = parts.chain([if message.is_set() { content } else { completion }, refusal]);
        Ok(Line {
            content: texts.flat_map(text).copied().collect(),
            thinking: text(if reasoning.is_set() { reasoning } else { other_reasoning }).to_vec(),
            logprobs: logprobs.get("content"),
            calls: Vec::new(),
        })
    }

    fn add_call(&mut self, piece: Json<'_>) -> Result<(), Fault> {
        let [index, id, function] = piece.pick(["index", "id", "function"]);
        let [name, arguments] = function.pick(["name", "arguments"]).map(text);
        let index = index.count();
        let id = text(id);
        self.call_bytes += id.len() + name.len() + arguments.len();

        // Some servers give all calls one index, or none.
        let is_continued =
            |call: &ToolCall| call.index == index && (name.is_empty() || !id.is_empty() && call.id == id);
        match self.calls.iter().rposition(is_continued) {
            Some(at) => self.calls[at].arguments.extend_from_slice(arguments),
            None if self.calls.len() == CALLS_MAX => return Err("the model calls more than 512 tools at once"),
            None => self.calls.push(ToolCall { index, id: id.into(), name: name.into(), arguments: arguments.into() }),
        }
        Ok(())
    }

    /// The member `tool_calls`, or nothing.
    pub fn calls(&self) -> Result<Vec<u8>, Fault> {
        let mut items = Vec::new();
        for (index, call) in (0_u64..).zip(&self.calls) {
            let arguments = match object_in(if is_blank(&call.arguments) { b"{}" } else { &call.arguments }) {
                Some(arguments) => arguments,
                None if self.done_reason == Some("length") => continue,
                None => return Err("the model calls a tool with arguments that are no JSON object"),
            };
            let template = r#"{"id":"$","function":{"index":$,"name":"$","arguments":$}},"#;
            put!(&mut items, template, call.id, index, call.name, arguments);
        }
        let mut out = Vec::new();
        list_member(&mut out, "tool_calls", |out| out.append(&mut items));
        Ok(out)
    }

    /// The members of the last line. Output counts the whole time, since a model may write most of it before its first chunk.
    pub fn done(&self, elapsed: Duration) -> Vec<u8> {
        let mut out = Vec::new();
        put!(&mut out, r#""done":true,"done_reason":"$","#, self.done_reason.unwrap_or("stop"));
        put!(&mut out, r#""total_duration":$,"load_duration":0,"#, nanos(elapsed));
        put!(
            &mut out,
            r#""prompt_eval_count":$,"prompt_eval_duration":$,"#,
            self.input_tokens,
            nanos(self.first_token.unwrap_or(elapsed))
        );
        put!(&mut out, r#""eval_count":$,"eval_duration":$"#, self.output_tokens, nanos(elapsed));
        out
    }
}

/// Clients divide by it.
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX).max(1)
}

impl Reply {
    /// Converts a successful response, which took `elapsed`.
    ///
    /// # Errors
    /// A sentence, if it isn't what the route answers, or Ollama's format can't hold it.
    pub fn whole(&self, body: &[u8], elapsed: Duration) -> Result<Vec<u8>, Fault> {
        json::check(body).map_err(|_| "the response isn't JSON")?;
        let body = Json::new(body);
        let mut written = Vec::new();
        let out = &mut written;
        match self.route {
            Route::Chat | Route::Generate if self.facts.is_some() => {
                let reason = if self.unloads { "unload" } else { "load" };
                self.line(out, &Line::default(), format!(r#""done":true,"done_reason":"{reason}""#).as_bytes());
            }
            Route::Chat | Route::Generate if !body.get("choices").is_array() => {
                return Err("the response has no choices");
            }
            Route::Chat | Route::Generate => {
                let mut summary = Summary::default();
                let line = summary.read(body, "message")?;
                self.line(out, &Line { calls: summary.calls()?, ..line }, &summary.done(elapsed));
            }
            Route::Embed | Route::Embeddings => self.embeddings(out, body, elapsed)?,
            Route::Show => self.show(out),
            Route::Tags => tags(out, body),
            Route::Ps | Route::Closed => put!(out, r#"{"models":[]}"#),
            Route::Version => put!(out, r#"{"version":"$"}"#, VERSION),
        }
        Ok(written)
    }

    /// `done` is the member of that name, with those that follow it.
    pub(super) fn line(&self, out: &mut Vec<u8>, line: &Line<'_>, done: &[u8]) {
        let start = out.len();
        let is_chat = self.route == Route::Chat;
        put!(out, r#"{"model":"$","created_at":"$","#, Plain(self.model.as_bytes()), self.created_at.as_str());
        put!(
            out,
            if is_chat { r#""message":{"role":"assistant","content":"$","# } else { r#""response":"$","# },
            line.content
        );
        text_member(out, "thinking", &line.thinking);
        out.extend_from_slice(&line.calls);
        if is_chat {
            end(out, "},");
        }
        member(out, "logprobs", line.logprobs);

        keep_on_one_line(out, start);
        put!(out, "$}\n", done);
    }

    fn embeddings(&self, out: &mut Vec<u8>, body: Json<'_>, elapsed: Duration) -> Result<(), Fault> {
        let [data, usage] = body.pick(["data", "usage"]);
        let entries = data.items().map(|entry| entry.pick(["index", "embedding"]));
        let entries = entries.map(|[index, vector]| vector.is_array().then(|| (index.count(), vector)));
        let entries = entries.collect::<Option<Vec<_>>>().filter(|all| !all.is_empty() || self.facts.is_some());
        let mut entries = entries.ok_or("the response has no vectors of numbers")?;
        entries.sort_by_key(|(index, _)| *index);

        if self.route == Route::Embeddings {
            put!(out, r#"{"embedding":$}"#, entries.first().map_or(Json::new(b"[]"), |(_, vector)| *vector));
            return Ok(());
        }
        put!(out, r#"{"model":"$","embeddings":["#, Plain(self.model.as_bytes()));
        entries.iter().for_each(|(_, vector)| put!(out, "$,", vector));
        end(out, "],");
        let tokens = usage.get("prompt_tokens").count().unwrap_or_default();
        put!(out, r#""total_duration":$,"load_duration":0,"prompt_eval_count":$}"#, nanos(elapsed), tokens);
        Ok(())
    }

    fn show(&self, out: &mut Vec<u8>) {
        let facts = self.facts.unwrap_or_default();
        // Clients hide what isn't listed, and switch thinking on by themselves if it is.
        let capabilities = match facts.mode {
            Mode::Embedding => r#""embedding""#,
            Mode::Chat if !facts.parameters.lacks(Feature::Reasoning) => r#""completion","tools","vision","thinking""#,
            Mode::Chat | Mode::Unknown | Mode::Other => r#""completion","tools","vision""#,
        };
        put!(out, r#"{"modelfile":"","parameters":"","template":"",$,"capabilities":[$],"#, OF_FILES, capabilities);
        put!(
            out,
            r#""model_info":{"general.architecture":"remote","general.basename":"$","#,
            Plain(self.model.as_bytes())
        );
        if let Some(tokens) = facts.input_max {
            put!(out, r#""remote.context_length":$"#, u64::from(tokens));
        }
        end(out, "}}");
    }
}

/// Removes the line breaks from the JSON after `start`. Python's `httpx` also breaks at three characters that a string may hold.
fn keep_on_one_line(out: &mut Vec<u8>, start: usize) {
    let written = out.split_off(start);
    let mut rest = &written[..];
    loop {
        let (kept, length): (&[u8], _) = match rest {
            [] => return,
            [b'\n' | b'\r', ..] => (b"", 1),
            [0xc2, 0x85, ..] => (br"\u0085", 2),
            [0xe2, 0x80, 0xa8, ..] => (br"\u2028", 3),
            [0xe2, 0x80, 0xa9, ..] => (br"\u2029", 3),
            _ => (&rest[..1], 1),
        };
        out.extend_from_slice(kept);
        rest = &rest[length..];
    }
}

fn tags(out: &mut Vec<u8>, list: Json<'_>) {
    put!(out, r#"{"models":["#);
    for name in list.get("data").items().filter_map(|entry| entry.get("id").escaped()) {
        // Clients tell models apart by it, and expect the length of a SHA-256.
        let digest = format!("{:08x}", crc32fast::hash(name)).repeat(8);
        put!(out, r#"{"name":"$","model":"$","size":0,"digest":"$",$},"#, name, name, digest.as_str(), OF_FILES);
    }
    end(out, "]}");
}

/// Ollama's error for a standard one, or for any text.
pub fn error(body: &[u8]) -> Vec<u8> {
    let checked = json::check(body).map_or(Json::default(), |_| Json::new(body));
    let [error, message] = checked.pick(["error", "message"]);
    let told = [error.get("message"), error, message].into_iter().map(text).find(|told| !told.is_empty());
    let told = told.map_or_else(|| escape(String::from_utf8_lossy(body).trim().as_bytes()), <[u8]>::to_vec);

    let mut out = Vec::new();
    put!(&mut out, r#"{"error":"$"}"#, told);
    keep_on_one_line(&mut out, 0);
    out.push(b'\n');
    out
}
