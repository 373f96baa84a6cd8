//! Writes Ollama's messages as Chat's. Most of its clients send calls of tools without IDs, which providers need.

use std::borrow::Cow;

use octelium_llm::{Invalid, json::Json};

use super::request::{Error, check_size, list, string};
use crate::{
    media::images::media_type,
    out::{Plain, Text, end, is_filled, put, text, text_member, word},
};

/// Each result searches them.
const OPEN_CALLS_MAX: usize = 512;

/// A call that has no result yet.
struct OpenCall<'a> {
    id: Cow<'a, [u8]>,
    name: Text<'a>,
}

pub struct History<'a> {
    out: &'a mut Vec<u8>,
    bytes_max: usize,
    open: Vec<OpenCall<'a>>,
    /// IDs count the calls, so a conversation keeps them as it grows, and providers' caches hit.
    calls: usize,
    follows_assistant: bool,
}

impl<'a> History<'a> {
    pub fn begin(out: &'a mut Vec<u8>, bytes_max: usize) -> Self {
        put!(out, r#""messages":["#);
        Self { out, bytes_max, open: Vec::new(), calls: 0, follows_assistant: false }
    }

    pub fn end(self) {
        end(self.out, "],");
    }

    pub fn add(&mut self, message: Json<'a>) -> Result<(), Error> {
        let [role, content, images, thinking, calls, name, id] =
            message.pick(["role", "content", "images", "thinking", "tool_calls", "tool_name", "tool_call_id"]);
        let role = word(role).to_ascii_lowercase();
        let content = string("content", content)?;
        let follows_assistant = std::mem::replace(&mut self.follows_assistant, role == "assistant");

        match role.as_str() {
            "system" | "developer" => return self.add_content("system", content, images),
            "user" => return self.add_content("user", content, images),
            "assistant" => {
                // A client may keep each line of a stream as a message.
                if !follows_assistant {
                    self.open.clear();
                }
                put!(self.out, r#"{"role":"assistant","#);
                text_member(self.out, "reasoning_content", string("thinking", thinking)?);
                self.calls(calls)?;
            }
            "tool" => {
                let call = self.answered(string("tool_call_id", id)?, string("tool_name", name)?);
                put!(self.out, r#"{"role":"tool","tool_call_id":"$","#, call.id);
            }
            _ => return Err(Invalid::Member("role", "must be system, user, assistant or tool").into()),
        }
        self.end_message(content, images)
    }

    /// Adds a message that has nothing else.
    pub fn add_content(&mut self, role: &str, content: Text<'_>, images: Json<'_>) -> Result<(), Error> {
        put!(self.out, r#"{"role":"$","#, role);
        self.end_message(content, images)
    }

    fn end_message(&mut self, content: Text<'_>, images: Json<'_>) -> Result<(), Error> {
        if !is_filled(images) {
            put!(self.out, r#""content":"$"},"#, content);
            return check_size(self.out, self.bytes_max);
        }

        put!(self.out, r#""content":["#);
        if !content.is_empty() {
            put!(self.out, r#"{"type":"text","text":"$"},"#, content);
        }
        for image in list("images", images)? {
            // The command `base64` breaks its lines, and Ollama takes that.
            let mut data = word(image).into_owned().into_bytes();
            data.retain(|byte| !matches!(byte, b'\r' | b'\n'));
            let is_base64 = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'+' | b'/' | b'=');
            if data.is_empty() || !data.iter().all(is_base64) {
                return Err(Invalid::Member("images", "must be the images themselves, in Base64").into());
            }
            put!(self.out, r#"{"type":"image_url","image_url":{"url":"data:$;base64,$"}},"#, media_type(&data), data);
            check_size(self.out, self.bytes_max)?;
        }
        end(self.out, "]},");
        Ok(())
    }

    fn calls(&mut self, calls: Json<'a>) -> Result<(), Error> {
        if !is_filled(calls) {
            return Ok(());
        }
        put!(self.out, r#""tool_calls":["#);
        for call in list("tool_calls", calls)? {
            let [id, function] = call.pick(["id", "function"]);
            let [name, arguments] = function.pick(["name", "arguments"]);
            if text(name).is_empty() || arguments.is_set() && !arguments.is_object() {
                let fault = "must each have a `function` with a `name`, and an object as `arguments`";
                return Err(Invalid::Member("tool_calls", fault).into());
            }
            if self.open.len() == OPEN_CALLS_MAX {
                return Err(Invalid::Member("tool_calls", "may have at most 512 calls at once").into());
            }
            let call = self.call(text(id), text(name), arguments);
            self.open.push(call);
        }
        end(self.out, "],");
        Ok(())
    }

    fn call(&mut self, id: Text<'a>, name: Text<'a>, arguments: Json<'_>) -> OpenCall<'a> {
        self.calls += 1;
        let id = if id.is_empty() { format!("call{:05}", self.calls).into_bytes().into() } else { Cow::Borrowed(id) };
        let arguments = Plain(if arguments.is_set() { arguments.raw() } else { b"{}" });
        put!(self.out, r#"{"id":"$","type":"function","function":{"name":"$","arguments":"$"}},"#, id, name, arguments);
        OpenCall { id, name }
    }

    /// The call of a result: by its ID, by its tool, or by their order.
    fn answered(&mut self, id: Text<'a>, name: Text<'a>) -> OpenCall<'a> {
        if !self.open.is_empty() {
            let by_id = self.open.iter().position(|call| *call.id == *id);
            let found = by_id.or_else(|| self.open.iter().position(|call| call.name == name));
            return self.open.remove(found.unwrap_or_default());
        }

        // Only Ollama takes a result without its call. As a user's message, it would escape the guards for results.
        put!(self.out, r#"{"role":"assistant","content":"","tool_calls":["#);
        let call = self.call(id, if name.is_empty() { b"tool" } else { name }, Json::default());
        end(self.out, "]},");
        call
    }
}
