//! Replays Responses. The last event of a stream has the whole response.

use octelium_llm::json::Json;

use super::{Lossy, NO_END, copy_except};
use crate::{
    out::{end, put, text},
    response::Events,
    responses::write_response::{ARGUMENTS, INPUT, Place, REFUSAL, SUMMARY, TEXT, event},
};

/// Each event of an item repeats its ID.
const ID_BYTES_MAX: usize = 256;

pub fn to_stream(events: &mut Events, whole: Json<'_>) -> Result<(), Lossy> {
    let [status, output] = whole.pick(["status", "output"]);
    let ending =
        ["completed", "incomplete"].into_iter().find(|known| known.as_bytes() == text(status)).ok_or(NO_END)?;
    for kind in ["created", "in_progress"] {
        event(events, [kind, ""], |out| {
            put!(out, r#""response":{"status":"in_progress","output":[],"#);
            copy_except(out, whole, &["status", "output", "usage", "incomplete_details", "completed_at"]);
            end(out, "}");
        });
    }
    for (at, item) in output.items().enumerate() {
        let [kind, id] = item.pick(["type", "id"]).map(text);
        if id.len() > ID_BYTES_MAX {
            return Err(Lossy("an ID that is too long"));
        }
        // Other items come whole in both of their events.
        let (member, empty, spelling) = match kind {
            b"message" => ("content", "[]", Some(TEXT)),
            b"reasoning" => ("summary", "[]", Some(SUMMARY)),
            b"function_call" => ("arguments", r#""""#, Some(ARGUMENTS)),
            b"custom_tool_call" => ("input", r#""""#, Some(INPUT)),
            _ => ("", "", None),
        };
        event(events, ["output_item", ".added"], |out| {
            put!(out, r#""output_index":$,"item":{"#, at as u64);
            copy_except(out, item, &[member]);
            if spelling.is_some() {
                put!(out, r#""$":$"#, member, empty);
            }
            end(out, "}");
        });
        if let Some(spelling) = spelling {
            let value = item.get(member);
            for (part, value) in (0..).zip(value.items().chain(spelling.part.is_none().then_some(item))) {
                let spelling = if value.get("refusal").is_set() { REFUSAL } else { spelling };
                let (place, words) =
                    (Place { spelling, item_id: id, item: at, part }, text(value.get(spelling.member)));
                place.open(events);
                place.add(events, words);
                place.close(events, words, &[]);
            }
        }
        event(events, ["output_item", ".done"], |out| put!(out, r#""output_index":$,"item":$"#, at as u64, item));
    }
    event(events, [ending, ""], |out| put!(out, r#""response":$"#, whole));
    Ok(())
}

pub fn to_whole<'a>(events: impl Iterator<Item = Json<'a>>) -> Result<Vec<u8>, Lossy> {
    let mut items = 0;
    for event in events {
        let [kind, response] = event.pick(["type", "response"]);
        match text(kind) {
            b"response.output_item.done" => items += 1,
            b"response.completed" | b"response.incomplete" if response.is_object() => {
                let is_whole = response.get("output").items().count() >= items;
                return is_whole.then(|| response.raw().into()).ok_or(Lossy("items that its last event lacks"));
            }
            _ => {}
        }
    }
    Err(NO_END)
}
