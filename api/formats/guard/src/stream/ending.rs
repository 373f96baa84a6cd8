//! Follows what the caller has got of a model's stream, to be able to end it with the reason "content filter".

use std::collections::BTreeSet;

use octelium_llm::{eventstream, json::Json};
use serde_json::{Value, json};

use super::Event;

/// A provider that opens more, or a longer text, gets an error event in place of an orderly end.
const OPEN_MAX: usize = 256;
const HELD_BYTES_MAX: usize = 1 << 20;

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum Format {
    /// No stream has begun, or it is over.
    #[default]
    None,
    Chat,
    Completions,
    Responses,
    Messages,
    Gemini,
    Converse,
}

#[derive(Default)]
pub(super) struct Ending {
    format: Format,
    is_lost: bool,
    /// Whether the format is wrapped in the chunks of InvokeModel.
    is_in_chunks: bool,
    /// The choices or blocks that have begun and not ended.
    open: BTreeSet<u64>,
    /// What each chunk of Chat has, or the response of Responses.
    envelope: Value,
    /// Of Responses: the next event's number, the finished items, and the first event and the text of an open part.
    sequence: u64,
    items: Vec<Value>,
    part: Option<(Value, String)>,
    held_bytes: usize,
}

fn parsed(json: Json<'_>) -> Value {
    serde_json::from_slice(json.raw()).unwrap_or_default()
}

/// `object` with these members.
fn with(object: &Value, members: Value) -> Value {
    let members = members.as_object().into_iter().flatten();
    let all = object.as_object().into_iter().flatten().chain(members);
    Value::Object(all.map(|(key, value)| (key.clone(), value.clone())).collect())
}

impl Ending {
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub fn note(&mut self, event: &Event) {
        if self.is_lost || !event.has_json() || event.is_repeated && self.format != Format::Responses {
            return;
        }
        self.is_in_chunks |= event.is_chunk();
        let json = Json::new(&event.data);
        let [choices, candidates, kind, index, block] =
            json.pick(["choices", "candidates", "type", "index", "contentBlockIndex"]);
        for choice in choices.items().chain(candidates.items()) {
            let [index, reason, of_gemini, text] = choice.pick(["index", "finish_reason", "finishReason", "text"]);
            self.set_open(index, !reason.is_set() && !of_gemini.is_set());
            if self.format == Format::None {
                let [id, object, created, model] = json.pick(["id", "object", "created", "model"]).map(parsed);
                self.envelope = json!({ "id": id, "object": object, "created": created, "model": model });
                self.format = match () {
                    () if candidates.is_array() => Format::Gemini,
                    () if text.is_set() => Format::Completions,
                    () => Format::Chat,
                };
            }
        }
        match kind.escaped().unwrap_or(event.head.as_bytes()) {
            b"message_start" => self.format = Format::Messages,
            b"messageStart" => self.format = Format::Converse,
            b"content_block_start" => self.set_open(index, true),
            b"content_block_stop" => self.set_open(index, false),
            b"contentBlockStart" | b"contentBlockDelta" => self.set_open(block, true),
            b"contentBlockStop" => self.set_open(block, false),
            b"message_stop" | b"messageStop" => self.format = Format::None,
            kind => kind.strip_prefix(b"response.").into_iter().for_each(|kind| self.response(kind, json)),
        }
        if self.open.len() > OPEN_MAX || self.held_bytes > HELD_BYTES_MAX {
            *self = Self { is_lost: true, ..Self::default() };
        }
    }

    fn set_open(&mut self, index: Json<'_>, is_open: bool) {
        let index = index.count().unwrap_or_default();
        let _ = if is_open { self.open.insert(index) } else { self.open.remove(&index) };
    }

    fn response(&mut self, kind: &[u8], json: Json<'_>) {
        let [sequence, response, item, delta] = json.pick(["sequence_number", "response", "item", "delta"]);
        self.sequence = sequence.count().unwrap_or(self.sequence).saturating_add(1);
        match kind {
            b"created" => {
                // Without the instructions and tools, which may be large.
                let [id, created, model] = response.pick(["id", "created_at", "model"]).map(parsed);
                self.format = Format::Responses;
                self.envelope = json!({
                    "id": id, "object": "response", "created_at": created, "model": model, "status": "incomplete",
                    "incomplete_details": { "reason": "content_filter" },
                    "parallel_tool_calls": true, "tool_choice": "auto", "tools": [],
                });
            }
            b"content_part.added" if json.get("part").get("type").escaped() == Some(b"output_text") => {
                let [id, output, content] = json.pick(["item_id", "output_index", "content_index"]).map(parsed);
                self.part =
                    Some((json!({ "item_id": id, "output_index": output, "content_index": content }), String::new()));
            }
            b"output_text.delta" => {
                self.held_bytes += delta.raw().len();
                self.part.iter_mut().for_each(|(_, text)| text.push_str(&delta.text().unwrap_or_default()));
            }
            b"output_text.done" => self.part = None,
            b"output_item.done" => {
                self.held_bytes += item.raw().len() + 64;
                self.items.extend((self.held_bytes <= HELD_BYTES_MAX).then(|| parsed(item)));
            }
            b"completed" | b"incomplete" | b"failed" => self.format = Format::None,
            _ => {}
        }
    }

    /// The last events; none if the stream can't be ended so.
    pub fn events(self) -> Vec<Event> {
        let as_chunk = |event| Event { head: eventstream::CHUNK.to_owned(), ..event };
        match (self.is_in_chunks, self.format) {
            (false, _) => self.unwrapped_events(),
            (true, Format::Messages) => self.unwrapped_events().into_iter().map(as_chunk).collect(),
            // Each of the other families has its own way to end.
            (true, _) => Vec::new(),
        }
    }

    fn unwrapped_events(&self) -> Vec<Event> {
        let event = |head: &str, json: Value| Event {
            head: head.to_owned(),
            data: json.to_string().into(),
            ..Event::default()
        };
        let named = |kind: &str, json: Value| event(&format!("event: {kind}\n"), with(&json, json!({ "type": kind })));
        let each = |make: fn(u64) -> Value| self.open.iter().map(move |index| make(*index));
        let chunk = |choices: Vec<Value>| {
            let done = Event { data: "[DONE]".into(), ..Event::default() };
            vec![event("", with(&self.envelope, json!({ "choices": choices }))), done]
        };
        match self.format {
            Format::None => Vec::new(),
            Format::Chat | Format::Completions | Format::Gemini if self.open.is_empty() => Vec::new(),
            Format::Chat => {
                chunk(each(|index| json!({ "index": index, "delta": {}, "finish_reason": "content_filter" })).collect())
            }
            Format::Completions => {
                chunk(each(|index| json!({ "index": index, "text": "", "finish_reason": "content_filter" })).collect())
            }
            Format::Gemini => {
                let candidates: Vec<_> = each(|index| json!({ "index": index, "finishReason": "SAFETY" })).collect();
                vec![event("", json!({ "candidates": candidates }))]
            }
            Format::Messages => {
                let stops = each(|index| json!({ "index": index })).map(|stop| named("content_block_stop", stop));
                let delta = json!({ "delta": { "stop_reason": "refusal", "stop_sequence": null }, "usage": { "output_tokens": 0 } });
                stops.chain([named("message_delta", delta), named("message_stop", json!({}))]).collect()
            }
            Format::Converse => {
                let stops =
                    each(|index| json!({ "contentBlockIndex": index })).map(|stop| event("contentBlockStop", stop));
                stops.chain([event("messageStop", json!({ "stopReason": "content_filtered" }))]).collect()
            }
            Format::Responses => {
                let numbered = self.responses().into_iter().zip(0..);
                let number = |offset| json!({ "sequence_number": self.sequence.saturating_add(offset) });
                numbered.map(|((kind, json), offset)| named(kind, with(&json, number(offset)))).collect()
            }
        }
    }

    /// An open call isn't closed, or an agent would make it.
    fn responses(&self) -> Vec<(&'static str, Value)> {
        let (mut events, mut items) = (Vec::new(), self.items.clone());
        if let Some((place, text)) = &self.part {
            let part = json!({ "type": "output_text", "text": text, "annotations": [] });
            let item = json!({ "id": place["item_id"], "type": "message", "role": "assistant", "status": "incomplete", "content": [part] });
            events = vec![
                ("response.output_text.done", with(place, json!({ "text": text, "logprobs": [] }))),
                ("response.content_part.done", with(place, json!({ "part": part }))),
                ("response.output_item.done", json!({ "output_index": place["output_index"], "item": item })),
            ];
            items.push(item);
        }
        events.push(("response.incomplete", json!({ "response": with(&self.envelope, json!({ "output": items })) })));
        events
    }
}
