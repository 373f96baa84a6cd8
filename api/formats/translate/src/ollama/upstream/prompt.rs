//! A conversation and its tools as one text. It has LiteLLM's form, since prompts that were tuned there depend on it.

use octelium_llm::json::Json;

use super::request::write_content;
use crate::{
    Refused,
    out::{Plain, end, put, text},
};

const HOW_TO_CALL: &str = concat!(
    r#"To call a function, reply with JSON ONLY in this format {"name": "function_name", "arguments":{"argument_name": "#,
    r#""argument_value"}}. Once a function result answers the request, reply to the user in plain text instead of calling a "#,
    "function again. The following functions are available to you:",
);
/// Each level reads its value again, so deeper ones stay JSON.
const DEPTH_MAX: usize = 16;

/// Writes the members `prompt` and `images`.
pub fn write(out: &mut Vec<u8>, messages: Json<'_>, mut tools: Json<'_>) -> Result<(), Refused> {
    let mut images = Vec::new();
    let mut last = "";
    put!(out, r#""prompt":""#);

    for message in messages.items() {
        let [role, content, calls] = message.pick(["role", "content", "tool_calls"]);
        let speaker = match text(role) {
            b"system" | b"developer" => "System",
            b"assistant" => "Assistant",
            _ => "User",
        };
        match std::mem::replace(&mut last, speaker) {
            "" => put!(out, r"### $:\n", speaker),
            before if before == speaker => put!(out, r"\n"),
            _ => put!(out, r"\n\n### $:\n", speaker),
        }

        let start = out.len();
        write_content(out, &mut images, content)?;
        for function in calls.items().map(|call| call.get("function")).filter(|function| function.is_object()) {
            let [name, arguments] = function.pick(["name", "arguments"]).map(text);
            let separator = if out.len() > start { r"\n" } else { "" };
            put!(out, r#"${\"name\": \"$\", \"arguments\": $}"#, separator, name, arguments);
        }
        if speaker == "System" && tools.is_set() {
            describe(out, " ", std::mem::take(&mut tools));
        }
    }
    if tools.is_set() {
        describe(out, r"\n\n### System:\n", tools);
    }

    put!(out, r#"\n\n","images":[$"#, images);
    end(out, "],");
    Ok(())
}

fn describe(out: &mut Vec<u8>, before: &str, tools: Json<'_>) {
    put!(out, "$$", before, Plain(HOW_TO_CALL.as_bytes()));
    for tool in tools.items() {
        put!(out, r"\n");
        as_python(out, tool, 0);
        put!(out, r"\n");
    }
}

fn as_python(out: &mut Vec<u8>, value: Json<'_>, depth: usize) {
    let separator = |index: usize| if index > 0 { ", " } else { "" };
    match value.raw() {
        [b'{', ..] if depth < DEPTH_MAX => {
            put!(out, "{");
            for (index, member) in value.members().enumerate() {
                put!(out, "$'$': ", separator(index), Plain(&member.key));
                as_python(out, member.value, depth + 1);
            }
            put!(out, "}");
        }
        [b'[', ..] if depth < DEPTH_MAX => {
            put!(out, "[");
            for (index, item) in value.items().enumerate() {
                put!(out, separator(index));
                as_python(out, item, depth + 1);
            }
            put!(out, "]");
        }
        [b'"', inner @ .., _] if !inner.contains(&b'\'') => put!(out, "'$'", inner),
        b"true" => put!(out, "True"),
        b"false" => put!(out, "False"),
        b"null" => put!(out, "None"),
        other => put!(out, "$", Plain(other)),
    }
}
