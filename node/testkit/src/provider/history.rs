//! What providers demand of a conversation with tools.

use serde_json::Value;

use super::request::{Failure, require};

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn is_name(name: &Value, bytes_max: usize) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    name.as_str().is_some_and(|name| (1..=bytes_max).contains(&name.len()) && name.bytes().all(is_plain))
}

/// The value at `pointer` in each item that has one.
fn all<'a>(list: &'a Value, pointer: &str) -> Vec<&'a Value> {
    items(list).filter_map(|item| item.pointer(pointer)).collect()
}

pub fn chat(body: &Value) -> Result<(), Failure> {
    require(all(&body["tools"], "/function/name").iter().all(|name| is_name(name, 64)), "Invalid function name.")?;
    let mut open = Vec::new();
    for message in items(&body["messages"]) {
        if message["role"] == "tool" {
            require(open.contains(&&message["tool_call_id"]), "A tool message must follow its call.")?;
            open.retain(|id| **id != message["tool_call_id"]);
            continue;
        }
        require(open.is_empty(), "Each tool call needs a tool message.")?;
        open = all(&message["tool_calls"], "/id");
        require(open.iter().all(|id| id.as_str().is_some_and(|id| id.len() <= 40)), "The ID is too long.")?;
        require(
            all(&message["tool_calls"], "/function/arguments").iter().all(|text| text.is_string()),
            "Not a string.",
        )?;
    }
    Ok(())
}

pub fn responses(body: &Value) -> Result<(), Failure> {
    let ids = |kind: &'static str| {
        items(&body["input"]).filter(move |item| item["type"] == kind).map(|item| &item["call_id"])
    };
    for call in ids("function_call") {
        require(call.as_str().is_some_and(|id| id.len() <= 64), "The ID is too long.")?;
        require(ids("function_call_output").any(|id| id == call), "No tool output found for function call.")?;
    }
    Ok(())
}

pub fn messages(body: &Value) -> Result<(), Failure> {
    let mut open: Vec<&Value> = Vec::new();
    for message in items(&body["messages"]) {
        require(message["role"] == "user" || message["role"] == "assistant", "Unexpected role.")?;
        let content = &message["content"];
        let results: Vec<_> = items(content).map_while(|block| block.get("tool_use_id")).collect();
        require(results == open, "tool_use ids were found without tool_result blocks immediately after.")?;
        let calls = || items(content).filter(|block| block["type"] == "tool_use");
        require(calls().all(|call| is_name(&call["id"], 64) && call["input"].is_object()), "Invalid tool_use.")?;
        require(all(content, "/text").iter().all(|text| **text != ""), "text content blocks must be non-empty.")?;
        require(
            all(content, "/signature").iter().all(|text| **text == "c2ln"),
            "Invalid signature in thinking block.",
        )?;
        open = calls().map(|call| &call["id"]).collect();
        let may_call = body["thinking"]["type"] != "enabled" || content[0]["type"] == "thinking";
        require(open.is_empty() || may_call, "Expected thinking, but found tool_use.")?;
    }
    Ok(())
}

pub fn gemini(body: &Value) -> Result<(), Failure> {
    let mut open = Vec::new();
    for turn in items(&body["contents"]) {
        let parts = &turn["parts"];
        require(all(parts, "/functionResponse/name") == open, "Each function call needs its response.")?;
        require(all(parts, "/functionResponse/response").iter().all(|value| value.is_object()), "Not a Struct.")?;
        let first = items(parts).find(|part| part["functionCall"].is_object());
        require(first.is_none_or(|part| part["thoughtSignature"].is_string()), "Missing a thought_signature.")?;
        open = all(parts, "/functionCall/name");
    }
    Ok(())
}

pub fn converse(body: &Value) -> Result<(), Failure> {
    let mut open = Vec::new();
    for (message, role) in items(&body["messages"]).zip(["user", "assistant"].into_iter().cycle()) {
        require(message["role"] == role, "A conversation must alternate between user and assistant roles.")?;
        require(all(&message["content"], "/toolResult/toolUseId") == open, "Expected toolResult blocks.")?;
        open = all(&message["content"], "/toolUse/toolUseId");
        require(open.iter().all(|id| is_name(id, 64)), "Invalid toolUseId.")?;
        require(open.is_empty() || body["toolConfig"].is_object(), "The toolConfig field must be defined.")?;
    }
    Ok(())
}
