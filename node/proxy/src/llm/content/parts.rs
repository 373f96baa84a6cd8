//! Reads messages and their blocks, in any API. It goes by their shape and refuses nothing, unlike translation: a request that a provider
//! has rejected is the one that people want to see.

use std::borrow::Cow;

use octelium_api::{
    control::{ContentPart, content_part::Kind},
    text::prefix,
};
use octelium_llm::json::{Json, repeated};

/// What a part takes beside its texts: in memory, or encoded with a message around it.
const PART_BYTES: usize = 128;
const NAME_BYTES_MAX: usize = 128;
/// Of JSON that is shown as it is, because its form is unknown.
const UNKNOWN_BYTES_MAX: usize = 4 << 10;
/// Each level reads its bytes again.
const DEPTH_MAX: usize = 4;
const ATTACHMENTS_MAX: usize = 64;

/// Takes the parts, in their order.
pub type Out<'a> = &'a mut dyn FnMut(ContentPart);

pub fn weight(part: &ContentPart) -> usize {
    PART_BYTES + part.text.len() + part.name.len() + part.id.len()
}

pub fn part(kind: Kind, text: impl Into<String>) -> ContentPart {
    ContentPart { kind: kind.into(), text: text.into(), ..ContentPart::default() }
}

pub fn attachment(media_type: &str, bytes: usize) -> ContentPart {
    ContentPart { name: short(media_type), bytes: bytes as u64, ..part(Kind::Attachment, "") }
}

pub fn call(id: Json<'_>, name: Json<'_>, arguments: Json<'_>) -> ContentPart {
    ContentPart { id: short(&string(id)), name: short(&string(name)), ..part(Kind::ToolCall, shown(arguments)) }
}

pub fn short(name: &str) -> String {
    prefix(name, NAME_BYTES_MAX).to_owned()
}

/// Empty unless it is a string.
pub fn string(value: Json<'_>) -> Cow<'_, str> {
    value.text().unwrap_or_default()
}

/// The text of a string, or else the JSON.
pub fn shown(value: Json<'_>) -> Cow<'_, str> {
    value.text().unwrap_or_else(|| String::from_utf8_lossy(if value.is_set() { value.raw() } else { b"" }))
}

/// The beginning of a value of unknown form.
pub fn unknown(value: Json<'_>) -> String {
    let mut text = shown(value).into_owned();
    shorten(&mut text, UNKNOWN_BYTES_MAX);
    text
}

/// The first of these that is set.
pub fn first<const N: usize>(values: [Json<'_>; N]) -> Json<'_> {
    values.into_iter().find(|value| value.is_set()).unwrap_or_default()
}

/// Leaves out the middle of a longer text. The sentence that says so comes on top of `bytes_max`.
pub fn shorten(text: &mut String, bytes_max: usize) {
    if text.len() > bytes_max {
        let (start, end) =
            (text.floor_char_boundary(bytes_max / 2), text.ceil_char_boundary(text.len() - bytes_max / 2));
        *text = format!("{}\n[… {} bytes are left out …]\n{}", &text[..start], end - start, &text[end..]);
    }
}

/// Reads a message, or a piece of one in a stream of Chat.
pub fn message(message: Json<'_>, out: Out<'_>) {
    let [role, content, parts, refusal, thoughts, reasoning, calls, function, audio, id, name, plan, said, results] =
        message.pick([
            "role",
            "content",
            "parts",
            "refusal",
            "reasoning_content",
            "reasoning",
            "tool_calls",
            "function_call",
            "audio",
            "tool_call_id",
            "name",
            "tool_plan",
            "message",
            "tool_results",
        ]);
    if matches!(role.escaped(), Some(b"tool" | b"function")) && content.is_set() {
        return result(id, name, content, 0, out);
    }
    if let Some(text) = first([thoughts, reasoning, plan]).text().filter(|text| !text.is_empty()) {
        out(part(Kind::Reasoning, text));
    }
    for value in [content, parts, refusal, audio.get("transcript"), said, results] {
        blocks(value, 0, out);
    }
    for one in repeated(calls).chain(function.is_object().then_some(function)) {
        out(chat_call(one));
    }
}

/// An item of Chat's `tool_calls`, or its `function_call`.
pub fn chat_call(one: Json<'_>) -> ContentPart {
    let [id, function, custom] = one.pick(["id", "function", "custom"]);
    let [name, arguments, input, parameters] =
        first([function, custom, one]).pick(["name", "arguments", "input", "parameters"]);
    call(id, name, first([arguments, input, parameters]))
}

/// Reads a text, a block or a list of them.
pub fn blocks(value: Json<'_>, depth: usize, out: Out<'_>) {
    for one in repeated(value) {
        if !block(one, depth, out) {
            let name = one.get("type").text().map(Cow::into_owned).or_else(|| Some(key_of(&one.members().next()?.key)));
            out(attachment(name.as_deref().unwrap_or("data"), one.raw().len()));
        }
    }
}

/// Returns whether its form is known.
fn block(block: Json<'_>, depth: usize, out: Out<'_>) -> bool {
    if let Some(text) = block.text() {
        out(part(Kind::Text, text));
        return true;
    }
    depth < DEPTH_MAX
        && match block.get("type").text() {
            Some(kind) => typed(&kind, block, depth + 1, out),
            None => keyed(block, depth + 1, out),
        }
}

/// A block of OpenAI or Anthropic.
fn typed(kind: &str, block: Json<'_>, depth: usize, out: Out<'_>) -> bool {
    let [id, call_id, use_id, name, text, content, input, arguments, output] =
        block.pick(["id", "call_id", "tool_use_id", "name", "text", "content", "input", "arguments", "output"]);
    let id = first([call_id, use_id, id]);
    match kind {
        "text" | "input_text" | "output_text" => out(part(Kind::Text, string(text))),
        "refusal" => out(part(Kind::Text, string(block.get("refusal")))),
        "reasoning_text" => out(part(Kind::Reasoning, string(text))),
        "thinking" | "reasoning" | "redacted_thinking" | "thought" | "thought_summary" => {
            let all = [block.get("thinking"), block.get("summary"), content].into_iter().flat_map(repeated);
            let mut joined = String::new();
            all.for_each(|one| join(&mut joined, &string(first([one.get("text"), one]))));
            let hidden = first(block.pick(["encrypted_content", "data"])).escaped().filter(|_| joined.is_empty());
            out(hidden
                .map_or_else(|| part(Kind::Reasoning, joined), |data| attachment("encrypted reasoning", data.len())));
        }
        // OpenAI's summary of a conversation is encrypted, and Anthropic's is not.
        "compaction" if content.is_set() || !block.get("encrypted_content").is_set() => blocks(content, depth, out),
        "message" | "agent_message" | "user_input" | "model_output" | "system_input" => blocks(content, depth, out),
        "arguments_delta" => out(call(id, name, arguments)),
        "document" if block.get("document").get("data").is_set() => out(part(Kind::Text, shown(block.get("document")))),
        _ if kind.ends_with("_result") && block.get("result").is_set() => {
            result(id, name, block.get("result"), depth, out)
        }
        "image_generation_call" => out(media("image", block)),
        _ if kind.ends_with("tool_use") || kind.ends_with("_call") || kind == "mcp_approval_request" => {
            let [action, code, queries, operation] = block.pick(["action", "code", "queries", "operation"]);
            let name = first([name, block.get("type")]);
            out(call(id, name, first([arguments, input, action, code, queries, operation])));
            // The provider has run it.
            let outcome = first([output, block.get("outputs"), block.get("results"), block.get("error")]);
            if outcome.is_set() {
                result(id, name, outcome, depth, out);
            }
        }
        _ if kind.ends_with("tool_result") || kind.ends_with("_call_output") => {
            result(id, name, first([content, output]), depth, out);
        }
        _ => {
            let is_named = |word: &&str| kind.trim_start_matches("input_").trim_end_matches("_url") == *word;
            let Some(word) = ["image", "audio", "video", "document", "file"].into_iter().find(is_named) else {
                return false;
            };
            out(media(word, block));
        }
    }
    true
}

/// A block of Gemini or Converse, which the name of a member tells.
fn keyed(block: Json<'_>, depth: usize, out: Out<'_>) -> bool {
    for member in block.members() {
        let (key, value) = (key_of(&member.key), member.value);
        let get = |names: [&str; 2]| first(value.pick(names));
        match key.replace('_', "").to_ascii_lowercase().as_str() {
            "text" if value.is_object() => blocks(value, depth, out),
            "text" if block.get("thought").raw() == b"true" => out(part(Kind::Reasoning, string(value))),
            "text" => out(part(Kind::Text, string(value))),
            "reasoningcontent" => out(match value.get("redactedContent").escaped() {
                Some(data) => attachment("encrypted reasoning", data.len()),
                None => part(Kind::Reasoning, string(first([value.get("reasoningText"), value]).get("text"))),
            }),
            "functioncall" | "tooluse" | "toolcall" => {
                out(call(get(["id", "toolUseId"]), get(["name", "toolType"]), get(["args", "input"])));
            }
            "toolresult" => result(value.get("toolUseId"), Json::default(), value.get("content"), depth, out),
            "functionresponse" | "toolresponse" => {
                let (id, name) = (short(&string(value.get("id"))), short(&string(get(["name", "toolType"]))));
                out(ContentPart { id, name, ..part(Kind::ToolResult, shown(value.get("response"))) });
            }
            "executablecode" => out(ContentPart { name: key, ..part(Kind::ToolCall, string(value.get("code"))) }),
            "codeexecutionresult" => out(part(Kind::ToolResult, string(value.get("output")))),
            "thinking" => out(part(Kind::Reasoning, string(value))),
            "outputs" => out(part(Kind::ToolResult, shown(value))),
            "json" => out(part(Kind::Text, shown(value))),
            "inlinedata" | "filedata" => out(media("file", value)),
            "image" | "audio" | "video" | "document" => out(media(&key, value)),
            "parts" | "guardcontent" => blocks(value, depth, out),
            "citationscontent" => blocks(value.get("content"), depth, out),
            "cachepoint" => {}
            _ => continue,
        }
        return true;
    }
    false
}

fn key_of(key: &[u8]) -> String {
    String::from_utf8_lossy(&key[..key.len().min(NAME_BYTES_MAX / 4)]).into_owned()
}

fn join(all: &mut String, text: &str) {
    all.push_str(if all.is_empty() || text.is_empty() { "" } else { "\n\n" });
    all.push_str(text);
}

/// A tool's result as one text, and then what is attached to it.
fn result(id: Json<'_>, name: Json<'_>, content: Json<'_>, depth: usize, out: Out<'_>) {
    let (mut text, mut attached) = (String::new(), Vec::new());
    for one in repeated(content) {
        let is_known = block(one, depth, &mut |part: ContentPart| match part.kind() {
            Kind::Attachment if attached.len() < ATTACHMENTS_MAX => attached.push(part),
            _ => join(&mut text, &part.text),
        });
        if !is_known {
            join(&mut text, &unknown(one));
        }
    }
    out(ContentPart { id: short(&string(id)), name: short(&string(name)), ..part(Kind::ToolResult, text) });
    attached.into_iter().for_each(out);
}

/// Stands for an image, a sound or a file. Not even its URL is kept, which may be signed.
pub fn media(word: &str, block: Json<'_>) -> ContentPart {
    let mut found = attachment(word, 0);
    describe(block, 0, &mut found);
    found
}

fn describe(object: Json<'_>, depth: usize, found: &mut ContentPart) {
    for member in object.members().filter(|_| depth < DEPTH_MAX) {
        let Some(text) = member.value.escaped() else {
            describe(member.value, depth + 1, found);
            continue;
        };
        let decoded = |base64: &[u8]| (base64.len() * 3 / 4) as u64;
        match (&*member.key, text.strip_prefix(b"data:")) {
            (_, Some(url)) => {
                let Some(comma) = url.iter().take(NAME_BYTES_MAX).position(|byte| *byte == b',') else { continue };
                let media_type = String::from_utf8_lossy(&url[..comma]).replace('\\', "");
                found.name = short(media_type.split(';').next().unwrap_or_default());
                found.bytes = decoded(&url[comma + 1..]);
            }
            (b"media_type" | b"mimeType" | b"mime_type", _) => found.name = short(&string(member.value)),
            (b"format" | b"output_format", _) if !found.name.contains('/') => {
                found.name = short(&format!("{}/{}", found.name, string(member.value)));
            }
            (b"data" | b"bytes" | b"file_data" | b"result" | b"b64_json", _) => found.bytes = decoded(text),
            _ => {}
        }
    }
}
