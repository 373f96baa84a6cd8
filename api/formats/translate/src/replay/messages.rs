//! Replays Messages.

use octelium_llm::json::Json;

use super::{Lossy, Merged, copy_except};
use crate::{
    messages::write_response::{delta, event},
    out::{end, escape, object_in, put, text, text_member},
    response::Events,
};

const ENDING: [&str; 3] = ["stop_reason", "stop_sequence", "stop_details"];
const DISORDER: Lossy = Lossy("events out of order");

pub fn to_stream(events: &mut Events, whole: Json<'_>) {
    event(events, "message_start", |out| {
        put!(out, r#""message":{"content":[],"stop_reason":null,"stop_sequence":null,"#);
        copy_except(out, whole, &["content", ENDING[0], ENDING[1], ENDING[2]]);
        end(out, "}");
    });
    for (at, block) in whole.get("content").items().enumerate() {
        let [kind, words, thought, signature, input] = block.pick(["type", "text", "thinking", "signature", "input"]);
        let arguments = escape(input.raw());
        // Other blocks come whole in their first event, as they do from Anthropic.
        let (empty, names, deltas): (_, &[_], &[_]) = match text(kind) {
            b"text" => (r#""text":"""#, &["text"], &[("text", "text", text(words))]),
            b"thinking" => (
                r#""thinking":"","signature":"""#,
                &["thinking", "signature"],
                &[("thinking", "thinking", text(thought)), ("signature", "signature", text(signature))],
            ),
            _ if input.is_object() => (r#""input":{}"#, &["input"], &[("input_json", "partial_json", &arguments[..])]),
            _ => ("", &[], &[]),
        };
        event(events, "content_block_start", |out| {
            put!(out, r#""index":$,"content_block":{"#, at as u64);
            copy_except(out, block, names);
            put!(out, "$", empty);
            end(out, "}");
        });
        deltas.iter().for_each(|(kind, member, piece)| delta(events, at, kind, member, piece));
        event(events, "content_block_stop", |out| put!(out, r#""index":$"#, at as u64));
    }
    event(events, "message_delta", |out| {
        put!(out, r#""delta":{"#);
        for member in whole.members().filter(|member| ENDING.iter().any(|name| *name.as_bytes() == *member.key)) {
            put!(out, r#""$":$,"#, member.key, member.value);
        }
        end(out, "},");
        put!(out, r#""usage":$"#, whole.get("usage"));
    });
    event(events, "message_stop", |_| {});
}

const PIECES: [&str; 4] = ["text", "thinking", "signature", "partial_json"];

pub fn to_whole<'a>(events: impl Iterator<Item = Json<'a>>) -> Result<Vec<u8>, Lossy> {
    let (mut head, mut usage, mut is_started) = (Merged::default(), Merged::default(), false);
    let mut blocks: Vec<(Json<'a>, [Vec<u8>; 4])> = Vec::new();
    for event in events {
        let [kind, index, message, start, delta, counts] =
            event.pick(["type", "index", "message", "content_block", "delta", "usage"]);
        let index = index.count().and_then(|index| usize::try_from(index).ok());
        match text(kind) {
            b"message_start" => {
                is_started = true;
                head.add(message, &["content", "usage"]);
                usage.add(message.get("usage"), &[]);
            }
            b"content_block_start" if index == Some(blocks.len()) => {
                blocks.push((start, start.pick(PIECES).map(|piece| text(piece).to_vec())));
            }
            b"content_block_delta" => {
                let (_, kept) = index.and_then(|index| blocks.get_mut(index)).ok_or(DISORDER)?;
                let pieces = delta.pick(PIECES);
                pieces.iter().find(|piece| piece.is_set()).ok_or(Lossy("citations or other deltas"))?;
                kept.iter_mut().zip(pieces).for_each(|(kept, piece)| kept.extend_from_slice(text(piece)));
            }
            b"message_delta" => {
                head.add(delta, &["content", "usage"]);
                usage.add(counts, &[]);
            }
            b"content_block_stop" | b"message_stop" | b"ping" => {}
            _ => return Err(DISORDER),
        }
    }
    let mut whole = b"{".to_vec();
    let out = &mut whole;
    head.write(out);
    put!(out, r#""content":["#);
    for (start, pieces) in &blocks {
        let mut replaced = Vec::new();
        put!(out, "{");
        for (name, piece) in PIECES.into_iter().zip(pieces).filter(|(_, piece)| !piece.is_empty()) {
            if name == "partial_json" {
                put!(out, r#""input":$,"#, object_in(piece).ok_or(Lossy("arguments that are no object"))?);
                replaced.push("input");
            } else {
                text_member(out, name, piece);
                replaced.push(name);
            }
        }
        copy_except(out, *start, &replaced);
        end(out, "},");
    }
    end(out, r#"],"usage":{"#);
    usage.write(out);
    end(out, "}}");
    if is_started { Ok(whole) } else { Err(DISORDER) }
}
