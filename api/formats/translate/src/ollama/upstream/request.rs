//! Writes Ollama's request for a standard one. Only the members named here are copied, so none replaces the prompt or the maximum.

use octelium_llm::{
    catalog::{self, Dialect},
    json::{self, Json},
};

use super::{Reader, prompt};
use crate::{
    Refused, Unsupported,
    losses::Losses,
    ollama::Route,
    out::{Text, end, is_filled, list_member, member, object_in, put, text, text_member, word},
};

/// The options that a caller may set.
const SAMPLING: [&str; 14] = [
    "temperature",
    "top_p",
    "top_k",
    "min_p",
    "typical_p",
    "tfs_z",
    "seed",
    "frequency_penalty",
    "presence_penalty",
    "repeat_penalty",
    "repeat_last_n",
    "mirostat",
    "mirostat_eta",
    "mirostat_tau",
];
/// They decide how the server uses its hardware, so only the target's `defaults` set them.
const HARDWARE: [&str; 6] = ["num_gpu", "main_gpu", "num_thread", "num_batch", "use_mmap", "use_mlock"];
const MAXIMA: [&str; 3] = ["max_tokens", "max_completion_tokens", "num_predict"];
const UNSUPPORTED: [&str; 5] = ["n", "logprobs", "logit_bias", "functions", "parallel_tool_calls"];

/// A request as Ollama gets it.
pub struct Converted {
    /// Below the server's root.
    pub path: &'static str,
    /// JSON.
    pub body: Vec<u8>,
    /// The names of what was left out.
    pub dropped: Vec<String>,
    /// Converts its response.
    pub reader: Reader,
}

/// Converts valid JSON of Embeddings for [`Route::Embed`], and of Chat otherwise. `defaults` are the target's.
///
/// # Errors
/// If it has content that Ollama doesn't take.
pub fn convert(route: Route, body: &[u8], defaults: &[u8], unsupported: Unsupported) -> Result<Converted, Refused> {
    let mut written = Vec::with_capacity(body.len() + 256);
    let out = &mut written;
    let body = Json::new(body);
    let defaults = Json::new(defaults);
    let mut losses = Losses::new(unsupported);
    let [model, messages, tools, choice, stream, encoding] =
        body.pick(["model", "messages", "tools", "tool_choice", "stream", "encoding_format"]);
    let tools = Some(tools).filter(|tools| is_filled(*tools) && text(choice) != b"none").unwrap_or_default();

    let mut reader = Reader::new(route, text(model));
    reader.is_stream = stream.raw() == b"true" && route != Route::Embed;
    reader.is_base64 = text(encoding) == b"base64";

    put!(out, r#"{"model":$,"#, model);
    member(out, "keep_alive", of_operator("keep_alive", body, defaults));
    let path = match route {
        Route::Embed => {
            copy(out, body, ["input", "dimensions", "truncate"]);
            "/api/embed"
        }
        Route::Generate => {
            reader.tools_in_text = tools.items().map(|tool| text(tool.get("function").get("name")).into()).collect();
            prompt::write(out, messages, tools)?;
            "/api/generate"
        }
        _ => {
            put!(out, r#""messages":["#);
            messages.items().try_for_each(|one| message(out, one))?;
            end(out, "],");
            member(out, "tools", tools);
            "/api/chat"
        }
    };
    if route != Route::Embed {
        settings(out, body, defaults, &reader);
    }
    options(out, if route == Route::Embed { defaults } else { body }, defaults);
    end(out, "}");

    if choice.is_object() || text(choice) == b"required" {
        losses.hint("tool_choice");
    }
    for (name, value) in UNSUPPORTED.into_iter().zip(body.pick(UNSUPPORTED)) {
        losses.hint_if(name, value);
    }
    Ok(Converted { path, body: written, dropped: losses.finish()?, reader })
}

/// Here the default overrules a caller, who could cut off the operator's prompt, or unload the model for everybody.
fn of_operator<'a>(name: &str, body: Json<'a>, defaults: Json<'a>) -> Json<'a> {
    Some(defaults.get(name)).filter(|value| value.is_set()).unwrap_or_else(|| body.get(name))
}

fn copy<const N: usize>(out: &mut Vec<u8>, object: Json<'_>, names: [&str; N]) {
    names.into_iter().zip(object.pick(names)).for_each(|(name, value)| member(out, name, value));
}

fn settings(out: &mut Vec<u8>, body: Json<'_>, defaults: Json<'_>, reader: &Reader) {
    let [model, format, own_format, effort, think] =
        body.pick(["model", "response_format", "format", "reasoning_effort", "think"]);
    put!(out, r#""stream":$,"#, if reader.is_stream { "true" } else { "false" });

    match text(format.get("type")) {
        b"json_schema" => member(out, "format", format.get("json_schema").get("schema")),
        kind if kind == b"json_object" || !reader.tools_in_text.is_empty() => put!(out, r#""format":"json","#),
        _ => member(out, "format", own_format),
    }

    match text(effort) {
        b"" => member(out, "think", think),
        _ if defaults.get("think").is_set() => copy(out, defaults, ["think"]),
        b"none" | b"minimal" | b"disable" => put!(out, r#""think":false,"#),
        b"low" | b"medium" | b"high" | b"max" if takes_levels(model) => member(out, "think", effort),
        // Ollama's own Chat does the same.
        b"xhigh" if takes_levels(model) => put!(out, r#""think":"max","#),
        _ => put!(out, r#""think":true,"#),
    }
}

fn takes_levels(model: Json<'_>) -> bool {
    let name = word(model).to_ascii_lowercase();
    let older = &Dialect::of(catalog::Provider::named("ollama")).without_levels;
    !older.iter().any(|pattern| catalog::matches(pattern, &name))
}

fn options(out: &mut Vec<u8>, body: Json<'_>, defaults: Json<'_>) {
    put!(out, r#""options":{"#);
    copy(out, body, SAMPLING);
    copy(out, defaults, HARDWARE);
    for name in ["num_ctx", "num_keep"] {
        member(out, name, of_operator(name, body, defaults));
    }
    list_member(out, "stop", |out| json::repeated(body.get("stop")).for_each(|stop| put!(out, "$,", stop)));

    // To Ollama, a number below 1 is no limit.
    if let Some(max) = body.pick(MAXIMA).into_iter().filter_map(Json::count).min() {
        put!(out, r#""num_predict":$"#, max.max(1));
    }
    end(out, "},");
}

fn message(out: &mut Vec<u8>, message: Json<'_>) -> Result<(), Refused> {
    let [role, content, calls, id, reasoning, other_reasoning] =
        message.pick(["role", "content", "tool_calls", "tool_call_id", "reasoning", "reasoning_content"]);
    let role: Text<'_> = if text(role) == b"developer" { b"system" } else { text(role) };

    let mut images = Vec::new();
    put!(out, r#"{"role":"$","content":""#, role);
    write_content(out, &mut images, content)?;
    put!(out, r#"","#);
    list_member(out, "images", |out| out.append(&mut images));

    text_member(out, "thinking", text(if reasoning.is_set() { reasoning } else { other_reasoning }));
    text_member(out, "tool_call_id", text(id));
    list_member(out, "tool_calls", |out| {
        for call in calls.items().filter(|call| call.get("function").is_object()) {
            let [name, arguments] = call.get("function").pick(["name", "arguments"]).map(text);
            let arguments = object_in(arguments).unwrap_or_else(|| b"{}".into());
            put!(out, "{");
            text_member(out, "id", text(call.get("id")));
            put!(out, r#""function":{"name":"$","arguments":$}},"#, name, arguments);
        }
    });
    end(out, "},");
    Ok(())
}

/// Appends a message's texts to a string, and its images to a list.
pub(super) fn write_content(out: &mut Vec<u8>, images: &mut Vec<u8>, content: Json<'_>) -> Result<(), Refused> {
    let start = out.len();
    out.extend_from_slice(text(content));

    for part in content.items() {
        let [kind, words, image] = part.pick(["type", "text", "image_url"]);
        let url = text(if image.is_object() { image.get("url") } else { image });
        match (text(kind), memchr::memchr(b',', url)) {
            (b"text", _) if out.len() > start => put!(out, "\\n$", text(words)),
            (b"text", _) => out.extend_from_slice(text(words)),
            (b"image_url", Some(comma)) if url.starts_with(b"data:") => put!(images, r#""$","#, &url[comma + 1..]),
            _ => {
                let message = "Ollama takes only texts, and images as `data:` URLs".into();
                return Err(Refused { param: "messages".into(), message });
            }
        }
    }
    Ok(())
}
