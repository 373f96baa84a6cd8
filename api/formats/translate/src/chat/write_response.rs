//! Writes a response of Chat, whole or in chunks.

use crate::{
    media::images,
    out::{Text, end, list_member, put, text_member},
    response::{Block, Events, Fault, Kind, Response, Stop, Writer},
    signature::{self, Signer},
};

#[derive(Debug)]
pub struct Chat;

/// A chunk, up to its choices.
fn head<'e>(events: &'e mut Events, response: &Response) -> &'e mut Vec<u8> {
    events.count += 1;
    let template = r#"data: {"id":"$","object":"chat.completion.chunk","created":$,"model":"$","choices":["#;
    put!(&mut events.bytes, template, response.id, response.created, response.model);
    &mut events.bytes
}

fn chunk(events: &mut Events, response: &Response, delta: impl FnOnce(&mut Vec<u8>)) {
    let out = head(events, response);
    put!(out, r#"{"index":0,"delta":{"#);
    delta(out);
    end(out, "},\"finish_reason\":null}]}\n\n");
}

pub fn reason(response: &Response) -> &'static str {
    match response.stop {
        Stop::End => "stop",
        Stop::Length => "length",
        Stop::Calls if response.shape.is_legacy => "function_call",
        Stop::Calls => "tool_calls",
        Stop::Filter => "content_filter",
    }
}

pub fn usage(out: &mut Vec<u8>, response: &Response) {
    let usage = response.usage;
    let template = r#""usage":{"prompt_tokens":$,"completion_tokens":$,"total_tokens":$,"#;
    put!(out, template, usage.input, usage.output, usage.input + usage.output);
    put!(
        out,
        r#""prompt_tokens_details":{"cached_tokens":$,"cache_write_tokens":$},"#,
        usage.cache_read,
        usage.cache_write
    );
    if usage.reasoning > 0 {
        put!(out, r#""completion_tokens_details":{"reasoning_tokens":$}"#, usage.reasoning);
    }
    end(out, "}");
}

fn is_signed_reasoning(block: &&Block) -> bool {
    block.kind == Kind::Reasoning && block.signature.signer != Signer::Nobody
}

/// Clients drop members that they don't know, but always return the ID of a call. It carries the reasoning since the last call,
/// if that has nothing but signatures.
fn carried(response: &Response, call: usize) -> Vec<&Block> {
    let before = response.blocks[..call].rsplit(|block| block.kind == Kind::Call).next().unwrap_or_default();
    let reasoning: Vec<_> = before.iter().filter(is_signed_reasoning).collect();
    let fits = |block: &&Block| block.text.is_empty() && !block.signature.signer.signs_calls();
    if !response.shape.is_legacy && reasoning.iter().all(fits) { reasoning } else { Vec::new() }
}

/// The signed reasoning that no ID carries, in OpenRouter's form.
fn details(out: &mut Vec<u8>, response: &Response) {
    let mut signed = Vec::new();
    let mut at = 0;
    for run in response.blocks.split_inclusive(|block| block.kind == Kind::Call) {
        at += run.len();
        if response.blocks[at - 1].kind != Kind::Call || carried(response, at - 1).is_empty() {
            signed.extend(run.iter().filter(is_signed_reasoning));
        }
    }

    list_member(out, "reasoning_details", |out| {
        for (index, block) in (0_u64..).zip(&signed) {
            let template = r#"{"type":"reasoning.text","index":$,"text":"$","signature":"$"},"#;
            put!(out, template, index, block.text, signature::wrap([&block.signature]));
        }
    });
    if response.shape.has_thinking_blocks && response.signer == Signer::Claude {
        list_member(out, "thinking_blocks", |out| {
            for Block { text, signature, .. } in signed {
                if signature.is_redacted {
                    put!(out, r#"{"type":"redacted_thinking","data":"$"},"#, signature.data);
                } else {
                    put!(out, r#"{"type":"thinking","thinking":"$","signature":"$"},"#, text, signature.data);
                }
            }
        });
    }
}

fn annotations(out: &mut Vec<u8>, response: &Response) {
    list_member(out, "annotations", |out| {
        for citation in &response.citations {
            put!(out, r#"{"type":"url_citation","url_citation":{"#);
            citation.write(out);
            put!(out, "}},");
        }
    });
}

/// In the form of OpenRouter and LiteLLM, since OpenAI's Chat has none.
fn image(out: &mut Vec<u8>, index: u64, block: &Block) {
    let template = r#"{"type":"image_url","index":$,"image_url":{"url":"data:$;base64,$"}},"#;
    put!(out, template, index, images::media_type(&block.text), block.text);
}

/// The type of a call, and the member that has its text.
fn spelling(block: &Block) -> (&'static str, &'static str) {
    if block.tool.is_custom { ("custom", "input") } else { ("function", "arguments") }
}

fn call(out: &mut Vec<u8>, response: &Response, at: usize, text: Text<'_>) {
    let block = &response.blocks[at];
    let ((kind, member), id) = (spelling(block), block.signed_id(&carried(response, at)));
    put!(out, r#""id":"$","type":"$","$":{"name":"$","$":"$"}"#, id, kind, kind, block.tool.name, member, text);
}

impl Writer for Chat {
    fn start(&self, events: &mut Events, response: &Response) {
        chunk(events, response, |out| put!(out, r#""role":"assistant","content":"""#));
    }

    fn open(&self, events: &mut Events, response: &Response, at: usize) {
        let (block, index) = (&response.blocks[at], events.calls);
        match block.kind {
            Kind::Call if !response.shape.is_legacy => chunk(events, response, |out| {
                put!(out, r#""tool_calls":[{"index":$,"#, index);
                call(out, response, at, b"");
                put!(out, "}]");
            }),
            Kind::Image => {
                let index = response.blocks[..at].iter().filter(|block| block.kind == Kind::Image).count() as u64;
                chunk(events, response, |out| list_member(out, "images", |out| image(out, index, block)));
            }
            // The legacy form has room for one call.
            Kind::Call if index == 0 => {
                chunk(events, response, |out| {
                    put!(out, r#""function_call":{"name":"$","arguments":""}"#, block.tool.name)
                });
            }
            _ => {}
        }
    }

    fn add(&self, events: &mut Events, response: &Response, at: usize, piece: Text<'_>) {
        let (block, index) = (&response.blocks[at], events.calls);
        if block.kind == Kind::Call && response.shape.is_legacy && index > 0 {
            return;
        }
        chunk(events, response, |out| match block.kind {
            Kind::Image => {}
            Kind::Text => text_member(out, "content", piece),
            Kind::Refusal => text_member(out, "refusal", piece),
            Kind::Reasoning => text_member(out, "reasoning_content", piece),
            Kind::Call if response.shape.is_legacy => put!(out, r#""function_call":{"arguments":"$"}"#, piece),
            Kind::Call => {
                let (kind, member) = spelling(block);
                put!(out, r#""tool_calls":[{"index":$,"$":{"$":"$"}}]"#, index, kind, member, piece);
            }
        });
    }

    fn close(&self, _: &mut Events, _: &Response, _: usize) -> Result<(), Fault> {
        Ok(())
    }

    fn finish(&self, events: &mut Events, response: &Response) {
        if !response.citations.is_empty() {
            chunk(events, response, |out| annotations(out, response));
        }
        let mut signed = Vec::new();
        details(&mut signed, response);
        if !signed.is_empty() {
            chunk(events, response, |out| out.append(&mut signed));
        }
        put!(head(events, response), "{\"index\":0,\"delta\":{},\"finish_reason\":\"$\"}]}\n\n", reason(response));
        if response.shape.has_usage {
            let out = head(events, response);
            put!(out, "],");
            usage(out, response);
            put!(out, "}\n\n");
        }
        put!(&mut events.bytes, "data: [DONE]\n\n");
    }

    fn whole(&self, out: &mut Vec<u8>, response: &Response) -> Result<(), Fault> {
        put!(
            out,
            r#"{"id":"$","object":"chat.completion","created":$,"model":"$","#,
            response.id,
            response.created,
            response.model
        );
        put!(out, r#""choices":[{"index":0,"message":{"role":"assistant","#);
        let of = |kind| response.blocks.iter().enumerate().filter(move |(_, block)| block.kind == kind);
        let joined = |kind| of(kind).map(|(_, block)| &block.text[..]).collect::<Vec<_>>().concat();
        match joined(Kind::Text) {
            text if text.is_empty() && response.has_calls() => put!(out, r#""content":null,"#),
            text => put!(out, r#""content":"$","#, text),
        }
        text_member(out, "refusal", &joined(Kind::Refusal));
        text_member(out, "reasoning_content", &joined(Kind::Reasoning));
        list_member(out, "images", |out| {
            (0..).zip(of(Kind::Image)).for_each(|(index, (_, block))| image(out, index, block))
        });
        details(out, response);
        annotations(out, response);
        if !response.shape.is_legacy {
            list_member(out, "tool_calls", |out| {
                for (at, block) in of(Kind::Call) {
                    put!(out, "{");
                    call(out, response, at, &block.text);
                    put!(out, "},");
                }
            });
        } else if let Some((_, block)) = of(Kind::Call).next() {
            put!(out, r#""function_call":{"name":"$","arguments":"$"}"#, block.tool.name, block.text);
        }
        end(out, "},");
        put!(out, r#""finish_reason":"$"}],"#, reason(response));
        usage(out, response);
        put!(out, "}");
        Ok(())
    }
}
