//! Finds the texts of a body in one pass. Every string counts unless it is known to be none, so that a member which a provider
//! adds tomorrow is read too.

use std::{
    borrow::Cow,
    ops::{BitOr, Range},
};

use octelium_llm::{
    form,
    json::{self, Json},
};

use crate::{Error, escapes};

const DEPTH_MAX: usize = 128;
/// Deeper objects aren't asked for their role, because that reads them once more.
const ROLE_DEPTH_MAX: usize = 5;
/// A shorter string is read even if it looks like base64.
pub(crate) const MEDIA_BYTES_MIN: usize = 512;
/// Encoders that wrap base64 make no shorter lines.
const LINE_BYTES_MIN: usize = 60;
const NO_JSON: Error = Error::Unreadable("it isn't valid JSON");
const TOKENS: Error = Error::Unreadable("it has text as tokens or `logprobs`, in which no pattern can be found");

/// Parts of a request to a model.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Scopes(u8);

#[allow(missing_docs, reason = "the resource model's names")]
impl Scopes {
    pub const CONTENT: Self = Self(1);
    pub const INSTRUCTIONS: Self = Self(2);
    pub const TOOL_DEFINITIONS: Self = Self(4);
    pub const TOOL_RESULTS: Self = Self(8);
    pub const ALL: Self = Self(15);

    /// Those of them that are also in `other`.
    pub(crate) fn within(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Scopes {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// What a body is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// A request to a model that has been checked, of which these parts are read.
    Request(Scopes),
    /// A model's response, or an event of its stream.
    Answer {
        /// Whether it may be plain text, as errors and transcripts are.
        may_be_text: bool,
    },
    /// A client's MCP message that has been checked. Its arguments and its answers to questions are read.
    McpClient,
    /// A server's MCP message.
    McpServer,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Form {
    /// Not within JSON.
    Bare,
    String,
    /// A string that holds JSON.
    Arguments,
    /// An object or array of the caller's or a tool's own, whose keys mean nothing here.
    Json,
}

pub(crate) struct Text<'a> {
    /// As it is written; a string without its quotes.
    pub written: &'a str,
    /// Where that is in the body.
    pub range: Range<usize>,
    pub form: Form,
    /// The key of the member that it is, or is an item of.
    pub key: &'a str,
}

impl<'a> Text<'a> {
    pub fn decoded(&self) -> Cow<'a, str> {
        match self.form {
            Form::Bare | Form::Json => self.written.into(),
            Form::String | Form::Arguments => escapes::decode(self.written, true).0,
        }
    }

    /// How another text is written in its place.
    pub fn encode(&self, text: String) -> String {
        if matches!(self.form, Form::Bare | Form::Json) { text } else { escapes::encode(&text) }
    }
}

/// A body with the texts that `change` replaces; `None` if it replaces none.
pub(crate) fn rewrite(
    body: &[u8],
    shape: Shape,
    change: &mut dyn FnMut(&Text<'_>) -> Result<Option<String>, Error>,
) -> Result<Option<Vec<u8>>, Error> {
    let (mut out, mut copied) = (None::<Vec<u8>>, 0);
    each(body, shape, &mut |text| {
        if let Some(new) = change(&text)? {
            let out = out.get_or_insert_with(|| Vec::with_capacity(body.len() + 256));
            out.extend_from_slice(&body[copied..text.range.start]);
            out.extend_from_slice(text.encode(new).as_bytes());
            copied = text.range.end;
        }
        Ok(())
    })?;
    out.iter_mut().for_each(|out| out.extend_from_slice(&body[copied..]));
    Ok(out)
}

/// Shows `visit` the texts of a body, in their order.
pub(crate) fn each<'a>(
    body: &'a [u8],
    shape: Shape,
    visit: &mut dyn FnMut(Text<'a>) -> Result<(), Error>,
) -> Result<(), Error> {
    let utf8 =
        |bytes| simdutf8::basic::from_utf8(bytes).map_err(|_| Error::Unreadable("it has a text that isn't UTF-8"));
    let mut bare = |bytes: &'a [u8]| {
        let start = bytes.as_ptr().addr() - body.as_ptr().addr();
        visit(Text { written: utf8(bytes)?, range: start..start + bytes.len(), form: Form::Bare, key: "" })
    };
    let scopes = match shape {
        Shape::Request(scopes) if form::is_form(body) => {
            let parts = form::parts(body).map_err(|_| Error::Unreadable("it is no valid form"))?;
            let is_read =
                |part: &&form::Part<'_>| scopes.0 & Scopes::CONTENT.0 != 0 && !part.is_file && !is_label(part.name);
            return parts.iter().filter(is_read).try_for_each(|part| bare(part.value));
        }
        Shape::Request(scopes) => scopes,
        Shape::Answer { may_be_text } if json::check(body).is_err() => {
            let is_text = may_be_text && !body.trim_ascii_start().starts_with(b"{");
            return if is_text { bare(body) } else { Err(NO_JSON) };
        }
        // Responses repeats the request's instructions and tools.
        Shape::Answer { .. } => Scopes::CONTENT | Scopes::TOOL_RESULTS,
        Shape::McpClient => Scopes::CONTENT,
        Shape::McpServer => Scopes::ALL,
    };
    let scope = if shape == Shape::McpClient { Scopes::default() } else { Scopes::CONTENT };
    let mut walk = Walk { body: utf8(body.trim_ascii_end())?, at: 0, shape, scopes, visit };
    walk.value("", scope, 0)
}

/// The part of a request to a model that has this byte, like `messages[3]`. Other keys than these may be a caller's text.
pub fn locate(body: &[u8], offset: usize) -> Option<String> {
    const KEYS: [&str; 8] =
        ["messages", "input", "contents", "prompt", "system", "instructions", "systemInstruction", "tools"];
    let byte = std::ptr::from_ref(body.get(offset)?);
    let has_it = |value: Json<'_>| value.raw().as_ptr_range().contains(&byte);
    let member = Json::new(body).members().find(|member| has_it(member.value))?;
    let key = KEYS.into_iter().find(|key| *key.as_bytes() == *member.key)?;
    Some(member.value.items().position(has_it).map_or_else(|| key.to_owned(), |index| format!("{key}[{index}]")))
}

/// Whether a string under this key is a name that programs compare. Changing it would break the exchange.
fn is_label(key: &str) -> bool {
    matches!(
        key,
        "type" | "role" | "model" | "id" | "object" | "status" | "call_id" | "item_id" | "file_id" | "tool_call_id"
            | "tool_use_id" | "toolUseId" | "previous_response_id" | "responseId" | "request_id" | "modelVersion"
            | "system_fingerprint" | "prompt_cache_key" | "service_tier" | "reasoning_effort" | "effort" | "encoding_format"
            | "anthropic_version" | "finish_reason" | "finishReason" | "stop_reason" | "stopReason" | "media_type"
            | "mimeType" | "mime_type" | "format" | "ttl" | "file_ids" | "container" | "container_id" | "first_id"
            | "last_id" | "approval_request_id" | "previous_message_id" | "comparison_response_id"
            // Signed or encrypted by the provider, and padding.
            | "signature" | "thoughtSignature" | "thought_signature" | "encrypted_content" | "encrypted_index"
            | "encrypted_stdout" | "encrypted_edit_state" | "redactedContent" | "obfuscation" | "p"
            | "jsonrpc" | "method" | "resultType" | "requestState" | "nextCursor" | "progressToken" | "requestId" | "taskId"
            | "protocolVersion" | "supportedVersions" | "cacheScope" | "io.modelcontextprotocol/subscriptionId"
    )
}

/// The same near the top of a model's request or answer. Deeper, and in MCP, these keys may have a text.
fn is_outer_label(key: &str) -> bool {
    matches!(
        key,
        "event_type"
            | "event_id"
            | "interaction_id"
            | "previous_interaction_id"
            | "continuation_token"
            | "continuation_ids"
            | "generation_id"
    )
}

/// Whether a string is a file in base64.
fn is_media(key: &str, written: &str) -> bool {
    let has_key = matches!(
        key,
        "data"
            | "bytes"
            | "blob"
            | "url"
            | "image_url"
            | "image"
            | "images"
            | "file_data"
            | "b64_json"
            | "result"
            | "partial_image_b64"
            | "audio"
            | "embedding"
    );
    let is_base64 = |bytes: &[u8]| {
        let url_head = bytes.strip_prefix(b"data:").and_then(|_| memchr::memchr(b',', &bytes[..256]));
        let data = &bytes[url_head.map_or(0, |comma| comma + 1)..];
        // A list of keys or an `.env` file has the same alphabet, but short lines, or `=` before its end.
        memchr::memmem::find(&data[..LINE_BYTES_MIN], b"\\n").is_none()
            && memchr::memchr(b'=', &data[..data.len() - 8]).is_none()
            && data.iter().all(|byte| BASE64[usize::from(*byte)])
    };
    has_key && written.len() >= MEDIA_BYTES_MIN && is_base64(written.as_bytes())
}

/// Both alphabets, and the backslash of escaped slashes and line ends.
static BASE64: [bool; 256] = {
    let (mut table, mut byte) = ([false; 256], 0_u8);
    while byte < 128 {
        table[byte as usize] = byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'-' | b'_' | b'=' | b'\\');
        byte += 1;
    }
    table
};

struct Walk<'a, 'v> {
    body: &'a str,
    at: usize,
    shape: Shape,
    scopes: Scopes,
    visit: &'v mut dyn FnMut(Text<'a>) -> Result<(), Error>,
}

impl<'a> Walk<'a, '_> {
    /// The next byte that begins or ends a value.
    fn peek(&mut self) -> Result<u8, Error> {
        let rest = self.body.as_bytes().get(self.at..).unwrap_or_default();
        let skipped = rest.iter().position(|byte| !matches!(byte, 0..=b' ' | b',' | b':')).ok_or(NO_JSON)?;
        self.at += skipped;
        Ok(rest[skipped])
    }

    /// Moves past a value, and returns where it is, a string without its quotes.
    fn skip(&mut self) -> Result<Range<usize>, Error> {
        let (quote, start) = (usize::from(self.peek()? == b'"'), self.at);
        self.at = json::value_end(self.body.as_bytes(), start).ok_or(NO_JSON)?;
        Ok(start + quote..self.at - quote)
    }

    fn text(&mut self, key: &'a str, scope: Scopes, form: Form) -> Result<(), Error> {
        let range = self.skip()?;
        let written = self.body.get(range.clone()).ok_or(NO_JSON)?;
        let is_text = form != Form::String || !is_label(key) && !is_media(key, written);
        let is_read = self.scopes.0 & scope.0 != 0 && !written.is_empty() && is_text;
        if is_read { (self.visit)(Text { written, range, form, key }) } else { Ok(()) }
    }

    fn value(&mut self, key: &'a str, scope: Scopes, depth: usize) -> Result<(), Error> {
        let is_request = matches!(self.shape, Shape::Request(_));
        match self.peek()? {
            b'"' if matches!(key, "arguments" | "partial_json") => self.text(key, scope, Form::Arguments),
            // The gateway removes the caller's own ID of a person.
            b'"' if is_request && depth == 1 && matches!(key, "user" | "safety_identifier") => self.skip().map(drop),
            // No label, since other APIs may have a text of this name.
            b'"' if depth == 1 && key == "conversation" && self.body[self.at..].starts_with("\"conv_") => {
                self.skip().map(drop)
            }
            b'"' if depth <= 2 && is_outer_label(key) && !matches!(self.shape, Shape::McpClient | Shape::McpServer) => {
                self.skip().map(drop)
            }
            b'"' if key == "token" && matches!(self.shape, Shape::Answer { .. }) => Err(TOKENS),
            b'"' => self.text(key, scope, Form::String),
            b'{' if is_request && depth == 2 && key == "invokeModel" => {
                Err(Error::Unreadable("`invokeModel` has its text in base64; count tokens with `converse`"))
            }
            b'{' | b'[' if depth == DEPTH_MAX => Err(NO_JSON),
            first @ (b'{' | b'[') if self.is_own_json(key, first, scope, depth) => self.text(key, scope, Form::Json),
            b'{' => self.object(key, scope, depth),
            b'[' => {
                self.at += 1;
                while self.peek()? != b']' {
                    self.check_item(key, scope)?;
                    self.value(key, scope, depth + 1)?;
                }
                self.at += 1;
                Ok(())
            }
            _ => self.skip().map(drop),
        }
    }

    /// Refuses text in the form of tokens, which no pattern can match.
    fn check_item(&mut self, key: &str, scope: Scopes) -> Result<(), Error> {
        let is_token = match (self.shape, key) {
            (Shape::Request(_), "input" | "prompt") => self.peek()?.is_ascii_digit(),
            (Shape::Answer { .. }, "logprobs" | "token_logprobs" | "chosenCandidates" | "token_ids" | "tokens") => true,
            (Shape::Answer { .. }, "partialArgs") => {
                return Err(Error::Unreadable("it has arguments as `partialArgs`"));
            }
            _ => false,
        };
        if is_token && self.scopes.0 & scope.0 != 0 { Err(TOKENS) } else { Ok(()) }
    }

    fn is_own_json(&self, key: &str, first: u8, scope: Scopes, depth: usize) -> bool {
        let is_request = matches!(self.shape, Shape::Request(_));
        let is_answer = matches!(self.shape, Shape::Answer { .. });
        match key {
            // Cohere's documents, arguments and results, and the result in a step of Interactions.
            "documents" | "tool_output" | "parameters" if first == b'{' && depth > 1 && (is_request || is_answer) => {
                true
            }
            "document" if first == b'{' && is_answer => true,
            "data" | "outputs" if first == b'{' && is_request => true,
            "result" if first == b'{' && is_request && depth <= 3 => true,
            "arguments" | "args" | "json" | "structuredContent" | "inputResponses" | "metadata" | "variables" => true,
            // Not the items of Responses, which are the request's own `input`.
            "input" => first == b'{' && (depth > 2 || is_answer),
            "response" => scope == Scopes::TOOL_RESULTS,
            "data" | "inputSchema" | "outputSchema" => self.shape == Shape::McpServer,
            "result" => self.shape == Shape::McpClient,
            _ => scope == Scopes::TOOL_DEFINITIONS,
        }
    }

    fn object(&mut self, name: &str, mut scope: Scopes, depth: usize) -> Result<(), Error> {
        let is_answer = matches!((self.shape, name), (Shape::Answer { .. }, "message" | "delta"));
        let has_roles = matches!(self.shape, Shape::Request(scopes) if scopes != Scopes::ALL);
        if has_roles && scope == Scopes::CONTENT && (1..=ROLE_DEPTH_MAX).contains(&depth) {
            scope = scope_of_role(Json::new(&self.body.as_bytes()[self.at..]));
        }
        self.at += 1;
        while self.peek()? != b'}' {
            let range = self.skip()?;
            let key = self.body.get(range).ok_or(NO_JSON)?;
            // No SDK escapes a key of a protocol, and a server would read it as if it weren't.
            if key.as_bytes().contains(&b'\\')
                && escapes::decode(key, true).0.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_')
            {
                return Err(Error::Unreadable("it has a key with escaped letters"));
            }
            // Cloudflare parses an answer in JSON, whose keys are the model's own.
            // That is within `choices`. Higher up, Cohere and Interactions have the pieces of a text there.
            if is_answer && depth > 2 && key == "content" && self.peek()? == b'{' {
                self.text(key, scope, Form::Json)?;
            } else {
                self.value(key, self.scope_of_key(key, scope), depth + 1)?;
            }
        }
        self.at += 1;
        Ok(())
    }

    fn scope_of_key(&self, key: &str, outer: Scopes) -> Scopes {
        match (self.shape, key) {
            (Shape::McpClient, "arguments" | "argument" | "inputResponses" | "result" | "error") => Scopes::CONTENT,
            (Shape::McpClient | Shape::McpServer, _) => outer,
            (Shape::Request(_), "added_tools" | "addedTools")
                if outer == Scopes::INSTRUCTIONS || self.scopes == Scopes::ALL =>
            {
                Scopes::TOOL_DEFINITIONS
            }
            _ if outer != Scopes::CONTENT => outer,
            (_, "system" | "instructions" | "systemInstruction" | "system_instruction") => Scopes::INSTRUCTIONS,
            (_, "tools" | "functions" | "toolConfig" | "tool_config" | "tool_choice") => Scopes::TOOL_DEFINITIONS,
            (_, "response_format" | "schema" | "responseSchema" | "responseJsonSchema") => Scopes::TOOL_DEFINITIONS,
            // A guard of content reads these too, as it does in the bodies of InvokeModel.
            (_, "preamble") => outer | Scopes::INSTRUCTIONS,
            (_, "tool_results") => outer | Scopes::TOOL_RESULTS,
            (_, "response_schema" | "response_json_schema") => Scopes::TOOL_DEFINITIONS,
            (_, "toolResult" | "functionResponse" | "function_response") => Scopes::TOOL_RESULTS,
            _ => outer,
        }
    }
}

/// What the message or block is that `rest` begins with.
fn scope_of_role(rest: Json<'_>) -> Scopes {
    for member in rest.members() {
        let Some(value) = matches!(&*member.key, b"role" | b"type").then(|| member.value.text()).flatten() else {
            continue;
        };
        return match &*value {
            "message" => continue,
            "system" | "developer" | "system_input" => Scopes::INSTRUCTIONS,
            "SYSTEM" => Scopes::CONTENT | Scopes::INSTRUCTIONS,
            "tool" | "function" if *member.key == *b"role" => Scopes::TOOL_RESULTS,
            "search_result" | "function_result" => Scopes::TOOL_RESULTS,
            kind if kind.ends_with("tool_result") || kind.ends_with("call_output") => Scopes::TOOL_RESULTS,
            kind if kind.ends_with("_result") => Scopes::CONTENT | Scopes::TOOL_RESULTS,
            _ => Scopes::CONTENT,
        };
    }
    Scopes::CONTENT
}
