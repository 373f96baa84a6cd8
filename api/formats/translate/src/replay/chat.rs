//! Replays Chat.

use std::collections::BTreeMap;

use octelium_llm::json::Json;

use super::{Lossy, Merged, copy_except};
use crate::{
    losses::pick,
    out::{end, is_filled, list_member, member, put, text, text_member},
};

const CHOICES: Lossy = Lossy("several choices");
const TEXTS: [&str; 4] = ["content", "refusal", "reasoning_content", "reasoning"];

pub fn to_stream(out: &mut Vec<u8>, whole: Json<'_>, with_usage: bool) -> Result<(), Lossy> {
    let [choices, usage] = whole.pick(["choices", "usage"]);
    let [choice] = choices.items().take(2).collect::<Vec<_>>()[..] else { return Err(CHOICES) };
    if with_usage && !usage.is_set() {
        return Err(Lossy("no usage"));
    }
    let mut head = br#"data: {"object":"chat.completion.chunk","#.to_vec();
    copy_except(&mut head, whole, &["object", "choices", "usage"]);
    let [message, reason] = choice.pick(["message", "finish_reason"]);
    put!(out, r#"$"choices":[{"delta":{"#, head);
    copy_except(out, message, &["tool_calls"]);
    list_member(out, "tool_calls", |out| {
        for (index, call) in (0_u64..).zip(message.get("tool_calls").items()) {
            put!(out, r#"{"index":$,"#, index);
            copy_except(out, call, &["index"]);
            end(out, "},");
        }
    });
    end(out, "},");
    copy_except(out, choice, &["message", "delta", "finish_reason"]);
    put!(out, "\"finish_reason\":null}]}\n\n");
    put!(out, "$\"choices\":[{\"index\":0,\"delta\":{},\"finish_reason\":$}]}\n\n", head, reason);
    if with_usage {
        put!(out, "$\"choices\":[],\"usage\":$}\n\n", head, usage);
    }
    put!(out, "data: [DONE]\n\n");
    Ok(())
}

#[derive(Default)]
struct Call<'a> {
    id: Json<'a>,
    name: Json<'a>,
    arguments: Vec<u8>,
}

pub fn to_whole<'a>(chunks: impl Iterator<Item = Json<'a>>) -> Result<Vec<u8>, Lossy> {
    let (mut head, mut ending, mut details) = (Merged::default(), Merged::default(), Json::default());
    let (mut texts, mut calls) = (TEXTS.map(|_| Vec::new()), BTreeMap::<u64, Call<'a>>::new());
    let mut is_lossy = false;
    for chunk in chunks {
        head.add(chunk, &["object", "choices", "obfuscation"]);
        for choice in chunk.get("choices").items() {
            let [index, delta, logprobs] = choice.pick(["index", "delta", "logprobs"]);
            if index.count().is_some_and(|index| index > 0) {
                return Err(CHOICES);
            }
            is_lossy |= is_filled(logprobs);
            ending.add(choice, &["index", "delta", "message"]);
            let mut pieces = Json::default();
            let added = pick(delta, TEXTS, |name, value| match name {
                "role" => {}
                "tool_calls" => pieces = value,
                "reasoning_details" if !details.is_set() => details = value,
                _ => is_lossy = true,
            });
            for (kept, piece) in texts.iter_mut().zip(added) {
                is_lossy |= piece.is_set() && piece.escaped().is_none();
                kept.extend_from_slice(text(piece));
            }
            for piece in pieces.items() {
                let [index, id, function, _] = pick(piece, ["index", "id", "function", "type"], |_, _| is_lossy = true);
                let [name, arguments] = pick(function, ["name", "arguments"], |_, _| is_lossy = true);
                let call = calls.entry(index.count().ok_or(Lossy("calls without numbers"))?).or_default();
                for (kept, new) in [(&mut call.id, id), (&mut call.name, name)] {
                    is_lossy |= !text(new).is_empty() && kept.is_set() && *kept != new;
                    *kept = if text(new).is_empty() { *kept } else { new };
                }
                is_lossy |= arguments.is_set() && arguments.escaped().is_none();
                call.arguments.extend_from_slice(text(arguments));
            }
        }
    }
    if is_lossy {
        return Err(Lossy("pieces that can't be joined"));
    }
    let mut whole = br#"{"object":"chat.completion","#.to_vec();
    let out = &mut whole;
    head.write(out);
    put!(out, r#""choices":[{"index":0,"message":{"role":"assistant","#);
    if texts[0].is_empty() {
        put!(out, r#""content":$,"#, if calls.is_empty() { r#""""# } else { "null" });
    }
    TEXTS.iter().zip(&texts).for_each(|(name, text)| text_member(out, name, text));
    member(out, "reasoning_details", details);
    list_member(out, "tool_calls", |out| {
        for Call { id, name, arguments } in calls.values() {
            put!(out, r#"{"id":$,"type":"function","function":{"name":$,"arguments":"$"}},"#, id, name, arguments);
        }
    });
    end(out, "},");
    ending.write(out);
    end(out, "}]}");
    Ok(whole)
}
