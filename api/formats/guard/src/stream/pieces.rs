//! Says which texts of a model's event are pieces of a longer one. It goes by the event's own shape, so a provider that answers
//! in another format than it was asked for is guarded all the same.

use std::ops::Range;

use octelium_llm::json::{self, Json, Member};

use super::Event;
use crate::{
    Error, Shape,
    texts::{self, Form, Text},
};

pub(super) const SHAPE: Shape = Shape::Answer { may_be_text: false };
const PARTS_MAX: usize = 256;
/// No protocol has pieces under a longer key, and each piece has a copy of it.
const KEY_BYTES_MAX: usize = 64;
/// The name of a part whose texts are no pieces. Joined to their neighbours, they would hide where a match begins or ends.
const WHOLE: &str = "whole";

/// One long text: the content, the reasoning, or the arguments of a call.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    /// The choice, block or item that it ends with.
    pub group: u64,
    name: String,
    pub is_json: bool,
}

/// What an event means for the lanes.
#[derive(Default)]
pub(super) struct Pieces<'a> {
    /// Its texts, each with the lane that it continues.
    pub texts: Vec<(Text<'a>, Option<Lane>)>,
    /// The groups that end with it.
    closed: Vec<u64>,
    /// Whether all do.
    is_end: bool,
    /// Whether its format says the end of a text only by going on with another.
    has_no_blocks: bool,
    format: Format,
}

/// Whether an event is understood.
#[derive(Default, Clone, Copy)]
enum Format {
    /// It has no text, so that doesn't matter.
    #[default]
    Irrelevant,
    Known,
    /// Its texts may be pieces of anything, so they can't be checked.
    Unknown,
}

/// Takes the events of an unknown format out of a stream whose format is known.
#[derive(Default, Clone, Copy)]
pub(super) struct Filter {
    has_known: bool,
    pub has_dropped: bool,
}

impl Filter {
    /// Whether the event with these pieces goes on. Fails if the whole stream seems to be of an unknown format.
    pub fn keeps(&mut self, pieces: &Pieces<'_>) -> Result<bool, Error> {
        match pieces.format {
            Format::Irrelevant => {}
            Format::Known => self.has_known = true,
            Format::Unknown if self.has_known => {
                self.has_dropped = true;
                return Ok(false);
            }
            Format::Unknown => return Err(Error::Unreadable("an event is of no known format")),
        }
        Ok(true)
    }
}

/// A part of an event whose texts are pieces.
struct Part {
    range: Range<usize>,
    group: u64,
    name: String,
    is_json: bool,
}

fn number(value: Json<'_>) -> u64 {
    value.count().unwrap_or_default()
}

impl<'a> Pieces<'a> {
    pub fn of(event: &'a Event) -> Result<Self, Error> {
        let mut pieces =
            Self { is_end: !event.has_json() && !event.is_filler && event.head.is_empty(), ..Self::default() };
        if !event.has_json() {
            return Ok(pieces);
        }
        if !event.data.starts_with(b"{") && json::check(&event.data).is_err() {
            return Ok(Self { format: Format::Unknown, ..pieces });
        }
        let mut texts = Vec::new();
        texts::each(&event.data, SHAPE, &mut |text| {
            texts.push(text);
            if texts.len() > 1 << 16 { Err(Error::Unreadable("an event has too many texts")) } else { Ok(()) }
        })?;
        let Some(parts) = pieces.parts(event) else {
            return Ok(if texts.is_empty() { pieces } else { Self { format: Format::Unknown, ..pieces } });
        };
        pieces.format = Format::Known;
        if parts.len() > PARTS_MAX {
            return Err(Error::Unreadable("an event has too many parts"));
        }
        for mut text in texts {
            // These come whole, between the pieces of others.
            let is_whole = text.form == Form::Json
                || text.key.len() > KEY_BYTES_MAX
                || matches!(text.key, "name" | "title" | "url" | "uri");
            let part = parts.iter().find(|part| !is_whole && part.range.contains(&text.range.start));
            let part = part.filter(|part| part.name != WHOLE);
            if part.is_some_and(|part| part.name.starts_with("response.audio.delta")) {
                continue;
            }
            text.form = if part.is_some_and(|part| part.is_json) { Form::Arguments } else { text.form };
            let is_json = text.form == Form::Arguments;
            let lane = part.map(|part| Lane { group: part.group, name: [&part.name, " ", text.key].concat(), is_json });
            pieces.texts.push((text, lane));
        }
        Ok(pieces)
    }

    /// Whether no more of this lane is expected.
    pub fn pauses(&self, lane: &Lane) -> bool {
        let mut others =
            self.texts.iter().filter_map(|(_, other)| other.as_ref()).filter(|other| other.group == lane.group);
        let is_left =
            self.has_no_blocks && !lane.is_json && others.clone().next().is_some() && others.all(|other| other != lane);
        self.is_end || is_left || self.closed.contains(&lane.group)
    }

    /// The parts with pieces, inner ones first; `None` for an unknown format.
    fn parts(&mut self, event: &Event) -> Option<Vec<Part>> {
        let mut parts = Vec::new();
        let mut add = |value: Json<'_>, group, name: String, is_json| {
            if value.is_set() && parts.len() <= PARTS_MAX {
                let start = value.raw().as_ptr().addr() - event.data.as_ptr().addr();
                parts.push(Part { range: start..start + value.raw().len(), group, name, is_json });
            }
        };
        let json = Json::new(&event.data);
        let [choices, candidates, kind, delta, block, event_type] =
            json.pick(["choices", "candidates", "type", "delta", "content_block", "event_type"]);
        self.has_no_blocks = choices.is_array() || candidates.is_array();
        let mut count = 0;
        for choice in choices.items().take(PARTS_MAX + 1) {
            count += 1;
            let [index, delta, text, reason] = choice.pick(["index", "delta", "text", "finish_reason"]);
            // Mistral's models on Bedrock stream pieces of `message`.
            let delta = if event.is_chunk() && !delta.is_set() { choice.get("message") } else { delta };
            let [calls, annotations] = delta.pick(["tool_calls", "annotations"]);
            add(annotations, 0, WHOLE.into(), false);
            for call in calls.items() {
                add(call, number(index), format!("call {}", number(call.get("index"))), false);
            }
            [delta, text].into_iter().for_each(|value| add(value, number(index), String::new(), false));
            self.closed.extend(reason.escaped().filter(|reason| !reason.is_empty()).map(|_| number(index)));
        }
        for candidate in candidates.items().take(PARTS_MAX + 1) {
            count += 1;
            let [index, content, reason] = candidate.pick(["index", "content", "finishReason"]);
            for part in content.get("parts").items() {
                let [text, thought] = part.pick(["text", "thought"]);
                add(text, number(index), (thought.raw() == b"true").to_string(), false);
            }
            self.closed.extend(reason.is_set().then(|| number(index)));
        }
        if self.has_no_blocks {
            return (count <= PARTS_MAX).then_some(parts);
        }
        if event.is_chunk() && kind.escaped().is_none_or(|kind| kind == b"completion") {
            self.has_no_blocks = true;
            return native_parts(json, add).then_some(parts);
        }
        if let Some(event_type) = event_type.escaped().filter(|_| !kind.is_set()) {
            self.parts_by_event_type(event_type, json, add);
            return Some(parts);
        }
        // Only the head of a Converse event is a bare name.
        let of_bedrock =
            Some(&*event.head).filter(|head| !head.is_empty() && !head.ends_with('\n') && !event.is_chunk());
        let Some(kind) = of_bedrock.map(Into::into).or_else(|| kind.text()).filter(|kind| kind.len() <= 128) else {
            return json
                .pick(["error", "promptFeedback", "usageMetadata"])
                .iter()
                .any(|one| one.is_set())
                .then_some(parts);
        };
        let [index, item, of_block, content, summary, command] = json.pick([
            "index",
            "output_index",
            "contentBlockIndex",
            "content_index",
            "summary_index",
            "command_index",
        ]);
        let group = number(index) | number(item) | number(of_block);
        match &*kind {
            "citation-start" => {}
            "content_block_stop" | "contentBlockStop" | "content-end" | "tool-call-end" => self.closed.push(group),
            "message_delta"
            | "message_stop"
            | "messageStop"
            | "message-end"
            | "error"
            | "response.completed"
            | "response.incomplete"
            | "response.failed" => self.is_end = true,
            kind if kind.ends_with(".done") => self.closed.push(group),
            kind if kind.contains('.') => {
                let name = format!("{kind} {} {} {}", number(content), number(summary), number(command));
                add(delta, group, name, kind.ends_with("arguments.delta"));
            }
            _ => {
                let ([call, citation], [text, thinking]) =
                    (delta.pick(["toolUse", "citation"]), block.pick(["text", "thinking"]));
                add(call, group, String::new(), true);
                add(citation, 0, WHOLE.into(), false);
                [delta, text, thinking].into_iter().for_each(|value| add(value, group, String::new(), false));
            }
        }
        Some(parts)
    }

    /// Adds the parts of an event of Google's Interactions, or of Cohere's `/v1/chat`.
    fn parts_by_event_type(&mut self, kind: &[u8], event: Json<'_>, mut add: impl FnMut(Json<'_>, u64, String, bool)) {
        let [index, step, delta, text, call] = event.pick(["index", "step", "delta", "text", "tool_call_delta"]);
        let group = number(index);
        match kind {
            b"step.stop" | b"content.stop" => self.closed.push(group),
            b"interaction.completed" | b"interaction.complete" | b"stream-end" | b"error" => self.is_end = true,
            // It repeats what has come in pieces.
            b"tool-calls-generation" => {}
            _ => {
                let [call_index, parameters, plan] = call.pick(["index", "parameters", "text"]);
                add(parameters, group, format!("call {}", number(call_index)), true);
                add(delta.get("annotations"), 0, WHOLE.into(), false);

                let first_parts = step.pick(["content", "summary"]).into_iter().flat_map(Json::items);
                let pieces = first_parts.map(|part| part.get("text")).chain([delta, text, plan]);
                pieces.for_each(|piece| add(piece, group, String::new(), false));
            }
        }
    }
}

/// Adds the parts of an event in the own format of a model on Bedrock. Returns whether the format is known.
fn native_parts(event: Json<'_>, mut add: impl FnMut(Json<'_>, u64, String, bool)) -> bool {
    let (group, mut is_known) = (number(event.get("index")), false);
    for Member { key, value, .. } in event.members() {
        match &*key {
            // Titan, Llama, Claude 2 and Cohere
            b"outputText" | b"generation" | b"completion" | b"text" | b"tool_call_delta" => {
                add(value, group, String::new(), false)
            }
            // Mistral and Cohere
            b"outputs" | b"generations" => {
                value.items().for_each(|one| add(one.get("text"), number(one.get("index")), String::new(), false))
            }
            // Nova gives each piece of a text a block of its own, so the end of a block isn't that of the text.
            b"contentBlockDelta" => {
                let [delta, block] = value.pick(["delta", "contentBlockIndex"]);
                let [call, reasoning, text] = delta.pick(["toolUse", "reasoningContent", "text"]);
                add(call, 0, format!("call {}", number(block)), true);
                add(reasoning, 0, "reasoning".into(), false);
                add(text, 0, String::new(), false);
            }
            b"messageStart"
            | b"contentBlockStart"
            | b"contentBlockStop"
            | b"messageStop"
            | b"metadata"
            | b"is_finished"
            | b"amazon-bedrock-invocationMetrics" => {}
            _ => continue,
        }
        is_known = true;
    }
    is_known
}
