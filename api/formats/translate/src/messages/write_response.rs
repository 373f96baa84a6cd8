//! Writes a response of Messages, whole or in events.

use std::borrow::Cow;

use crate::{
    media::images,
    out::{Text, end, list_member, object_in, put},
    response::{Block, Citation, Events, Fault, Kind, Response, Stop, Writer},
    signature::{self, Signer},
};

const NO_OBJECT: Fault = "the model has called a tool with arguments that are no JSON object";

#[derive(Debug)]
pub struct Messages;

/// Writes an event. `members` follow its type.
pub fn event(events: &mut Events, kind: &str, members: impl FnOnce(&mut Vec<u8>)) {
    events.count += 1;
    put!(&mut events.bytes, "event: $\ndata: {\"type\":\"$\",", kind, kind);
    members(&mut events.bytes);
    end(&mut events.bytes, "}\n\n");
}

pub fn delta(events: &mut Events, at: usize, kind: &str, member: &str, piece: Text<'_>) {
    event(events, "content_block_delta", |out| {
        put!(out, r#""index":$,"delta":{"type":"$_delta","$":"$"}"#, at as u64, kind, member, piece);
    });
}

fn head(out: &mut Vec<u8>, response: &Response) {
    put!(out, r#"{"id":"$","type":"message","role":"assistant","model":"$","content":["#, response.id, response.model);
}

fn stop(out: &mut Vec<u8>, response: &Response) {
    let reason = match response.stop {
        Stop::End if response.blocks.iter().any(|block| block.kind == Kind::Refusal) => "refusal",
        Stop::End => "end_turn",
        Stop::Length => "max_tokens",
        Stop::Calls => "tool_use",
        Stop::Filter => "refusal",
    };
    put!(out, r#""stop_reason":"$","stop_sequence":null"#, reason);
}

fn usage(out: &mut Vec<u8>, response: &Response) {
    let usage = response.usage;
    // Callers add the three counts up, but OpenRouter reports a new cache of Gemini's as both written and read.
    let unwritten = usage.input.saturating_sub(usage.cache_write);
    let read = usage.cache_read.min(unwritten);
    let template =
        r#""usage":{"input_tokens":$,"cache_read_input_tokens":$,"cache_creation_input_tokens":$,"output_tokens":$,"#;
    put!(out, template, unwritten - read, read, usage.cache_write, usage.output);
    if usage.reasoning > 0 {
        put!(out, r#""output_tokens_details":{"thinking_tokens":$}"#, usage.reasoning);
    }
    end(out, "}");
}

/// Claude's own signatures stay as they are, so that Anthropic takes them too.
fn signature(block: &Block) -> Cow<'_, [u8]> {
    match block.signature.signer {
        Signer::Claude => Cow::Borrowed(&block.signature.data),
        _ => signature::wrap([&block.signature]).into(),
    }
}

fn block(out: &mut Vec<u8>, block: &Block, text: Text<'_>, signed: Text<'_>, input: &[u8]) {
    match block.kind {
        Kind::Text | Kind::Refusal => put!(out, r#"{"type":"text","text":"$"},"#, text),
        Kind::Image => {
            let template = r#"{"type":"image","source":{"type":"base64","media_type":"$","data":"$"}},"#;
            put!(out, template, images::media_type(&block.text), block.text);
        }
        Kind::Reasoning if block.signature.is_redacted => {
            put!(out, r#"{"type":"redacted_thinking","data":"$"},"#, signature(block));
        }
        Kind::Reasoning => put!(out, r#"{"type":"thinking","thinking":"$","signature":"$"},"#, text, signed),
        Kind::Call => {
            put!(
                out,
                r#"{"type":"tool_use","id":"$","name":"$","input":$},"#,
                block.signed_id(&[]),
                block.tool.name,
                input
            );
        }
    }
}

/// Only Anthropic can fill `encrypted_index`. The marker tells a later request that this one isn't Anthropic's.
fn citation(out: &mut Vec<u8>, citation: &Citation) {
    let template =
        r#"{"type":"web_search_result_location","url":"$","title":"$","cited_text":"","encrypted_index":"$"},"#;
    put!(out, template, citation.url, citation.title, signature::MARKER);
}

impl Writer for Messages {
    fn start(&self, events: &mut Events, response: &Response) {
        event(events, "message_start", |out| {
            put!(out, r#""message":"#);
            head(out, response);
            put!(out, r#"],"stop_reason":null,"stop_sequence":null,"usage":{"input_tokens":0,"output_tokens":0}}"#);
        });
    }

    fn open(&self, events: &mut Events, response: &Response, at: usize) {
        event(events, "content_block_start", |out| {
            put!(out, r#""index":$,"content_block":"#, at as u64);
            block(out, &response.blocks[at], b"", b"", b"{}");
        });
    }

    fn add(&self, events: &mut Events, response: &Response, at: usize, piece: Text<'_>) {
        match response.blocks[at].kind {
            Kind::Text | Kind::Refusal => delta(events, at, "text", "text", piece),
            Kind::Reasoning => delta(events, at, "thinking", "thinking", piece),
            Kind::Image => {}
            Kind::Call => delta(events, at, "input_json", "partial_json", piece),
        }
    }

    fn close(&self, events: &mut Events, response: &Response, at: usize) -> Result<(), Fault> {
        let block = &response.blocks[at];
        match block.kind {
            Kind::Reasoning if !block.signature.is_redacted => {
                delta(events, at, "signature", "signature", &signature(block))
            }
            // SDKs would make up an object from the part that they can read, and agents would run the tool with it.
            Kind::Call if response.stop != Stop::Length && object_in(&block.text).is_none() => return Err(NO_OBJECT),
            _ => {}
        }
        for one in response.citations_of(at) {
            event(events, "content_block_delta", |out| {
                put!(out, r#""index":$,"delta":{"type":"citations_delta","citation":"#, at as u64);
                citation(out, one);
                end(out, "}");
            });
        }
        event(events, "content_block_stop", |out| put!(out, r#""index":$"#, at as u64));
        Ok(())
    }

    fn finish(&self, events: &mut Events, response: &Response) {
        event(events, "message_delta", |out| {
            put!(out, r#""delta":{"#);
            stop(out, response);
            put!(out, "},");
            usage(out, response);
        });
        event(events, "message_stop", |_| {});
    }

    fn whole(&self, out: &mut Vec<u8>, response: &Response) -> Result<(), Fault> {
        head(out, response);
        for (at, one) in response.blocks.iter().enumerate() {
            match one.kind {
                Kind::Call => match object_in(&one.text) {
                    Some(input) => block(out, one, b"", b"", &input),
                    None if response.stop == Stop::Length => {}
                    None => return Err(NO_OBJECT),
                },
                Kind::Image => block(out, one, b"", b"", b""),
                Kind::Reasoning => block(out, one, &one.text, &signature(one), b""),
                Kind::Text | Kind::Refusal => {
                    put!(out, r#"{"type":"text","text":"$","#, one.text);
                    list_member(out, "citations", |out| response.citations_of(at).for_each(|one| citation(out, one)));
                    end(out, "},");
                }
            }
        }
        end(out, "],");
        stop(out, response);
        put!(out, ",");
        usage(out, response);
        put!(out, "}");
        Ok(())
    }
}
