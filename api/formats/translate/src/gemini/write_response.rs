//! Writes a response of `generateContent`. The events of a stream have the same form, and each call is in one of them.

use super::thought_signature;
use crate::{
    media::images,
    out::{Text, end, list_member, object_in, put, text_member},
    response::{Block, Events, Fault, Kind, Response, Stop, Writer},
    signature::Signer,
};

#[derive(Debug)]
pub struct Gemini {
    /// Whether a stream is a JSON array instead of server-sent events.
    pub is_array: bool,
}

impl Gemini {
    fn event(&self, events: &mut Events, response: &Response, parts: &[u8], is_last: bool) {
        if parts.is_empty() && !is_last {
            return;
        }
        let (before, after) = match self.is_array {
            true => (if events.count == 0 { "[" } else { ",\n" }, if is_last { "]" } else { "" }),
            false => ("data: ", "\n\n"),
        };
        events.count += 1;
        put!(&mut events.bytes, before);
        write(&mut events.bytes, response, parts, is_last);
        put!(&mut events.bytes, after);
    }
}

fn write(out: &mut Vec<u8>, response: &Response, parts: &[u8], is_last: bool) {
    // Google's SDKs leave a response out of a chat's history if any of its events has no part.
    let parts = if parts.is_empty() { br#"{"text":""}"# } else { parts };
    put!(out, r#"{"candidates":[{"index":0,"content":{"role":"model","parts":[$"#, parts);
    end(out, "]},");
    if is_last {
        ending(out, response);
    }
    end(out, "}],");
    if is_last {
        usage(out, response);
    }
    put!(out, r#""modelVersion":"$","responseId":"$"}"#, response.model, response.id);
}

fn ending(out: &mut Vec<u8>, response: &Response) {
    let reason = match response.stop {
        Stop::End if response.blocks.iter().any(|block| block.kind == Kind::Refusal) => "SAFETY",
        Stop::End | Stop::Calls => "STOP",
        Stop::Length => "MAX_TOKENS",
        Stop::Filter => "SAFETY",
    };
    put!(out, r#""finishReason":"$","#, reason);
    if !response.citations.is_empty() {
        put!(out, r#""groundingMetadata":{"#);
        list_member(out, "groundingChunks", |out| {
            for citation in &response.citations {
                put!(out, r#"{"web":{"uri":"$","title":"$"}},"#, citation.url, citation.title);
            }
        });
        end(out, "}");
    }
}

fn usage(out: &mut Vec<u8>, response: &Response) {
    let usage = response.usage;
    let thoughts = usage.reasoning.min(usage.output);
    let template = r#""usageMetadata":{"promptTokenCount":$,"candidatesTokenCount":$,"totalTokenCount":$,"#;
    put!(out, template, usage.input, usage.output - thoughts, usage.input + usage.output);
    for (name, count) in [("cachedContentTokenCount", usage.cache_read), ("thoughtsTokenCount", thoughts)] {
        if count > 0 {
            put!(out, r#""$":$,"#, name, count);
        }
    }
    end(out, "},");
}

fn is_signed(block: &Block) -> bool {
    block.kind == Kind::Reasoning && block.signature.signer != Signer::Nobody
}

/// A part with text. With `is_complete`, a thought has its signature.
fn text(out: &mut Vec<u8>, response: &Response, block: &Block, text: Text<'_>, is_complete: bool) {
    let has_signature = is_complete && is_signed(block) && !block.text.is_empty();
    match block.kind {
        Kind::Image => {
            put!(out, r#"{"inlineData":{"mimeType":"$","data":"$"}},"#, images::media_type(&block.text), block.text)
        }
        _ if text.is_empty() && !has_signature => {}
        Kind::Text | Kind::Refusal => put!(out, r#"{"text":"$"},"#, text),
        Kind::Reasoning if response.shape.has_thoughts => {
            put!(out, r#"{"text":"$","thought":true,"#, text);
            if has_signature {
                text_member(out, "thoughtSignature", &thought_signature::write([&block.signature]));
            }
            end(out, "},");
        }
        Kind::Reasoning | Kind::Call => {}
    }
}

/// A call carries the signatures of the reasoning since the last one, as far as that has no text.
fn call(out: &mut Vec<u8>, response: &Response, at: usize) -> Result<(), Fault> {
    let block = &response.blocks[at];
    let mut arguments = match object_in(&block.text) {
        Some(arguments) => arguments,
        None if response.stop == Stop::Length => return Ok(()),
        None => return Err("the model has called a tool with arguments that are no JSON object"),
    };
    // A line break would end an event's data. In JSON, it is never within a string.
    arguments.retain(|byte| !matches!(byte, b'\n' | b'\r'));
    put!(out, r#"{"functionCall":{"id":"$","name":"$","args":$},"#, block.signed_id(&[]), block.tool.name, arguments);
    let before = response.blocks[..at].rsplit(|block| block.kind == Kind::Call).next().unwrap_or_default();
    let carried = before.iter().filter(|block| is_signed(block) && block.text.is_empty());
    // Even without any, this marks the call as another model's, in case the conversation moves to Gemini.
    text_member(out, "thoughtSignature", &thought_signature::write(carried.map(|block| &block.signature)));
    end(out, "},");
    Ok(())
}

impl Writer for Gemini {
    fn start(&self, _: &mut Events, _: &Response) {}

    fn open(&self, _: &mut Events, _: &Response, _: usize) {}

    fn add(&self, events: &mut Events, response: &Response, at: usize, piece: Text<'_>) {
        let mut part = Vec::new();
        text(&mut part, response, &response.blocks[at], piece, false);
        self.event(events, response, &part, false);
    }

    fn close(&self, events: &mut Events, response: &Response, at: usize) -> Result<(), Fault> {
        let (block, mut part) = (&response.blocks[at], Vec::new());
        match block.kind {
            Kind::Call => call(&mut part, response, at)?,
            _ => text(&mut part, response, block, b"", true),
        }
        self.event(events, response, &part, false);
        Ok(())
    }

    fn finish(&self, events: &mut Events, response: &Response) {
        self.event(events, response, b"", true);
    }

    fn whole(&self, out: &mut Vec<u8>, response: &Response) -> Result<(), Fault> {
        let mut parts = Vec::new();
        for (at, block) in response.blocks.iter().enumerate() {
            match block.kind {
                Kind::Call => call(&mut parts, response, at)?,
                _ => text(&mut parts, response, block, &block.text, true),
            }
        }
        write(out, response, &parts, true);
        Ok(())
    }
}
