//! Writes a response of Responses, whole or in events. Each block is an item with at most one part.

use crate::{
    media::images,
    messages,
    out::{Text, end, put, text_member},
    response::{Block, Citation, Events, Fault, Kind, Response, Stop, Writer},
    signature,
};

#[derive(Debug)]
pub struct Responses;

/// Writes an event whose type is `response.` and `kind`.
pub fn event(events: &mut Events, kind: [&str; 2], members: impl FnOnce(&mut Vec<u8>)) {
    let number = events.count;
    messages::write_response::event(events, &["response.", kind[0], kind[1]].concat(), |out| {
        put!(out, r#""sequence_number":$,"#, number);
        members(out);
    });
}

/// How the events of a text are spelled.
#[derive(Clone, Copy)]
pub struct Spelling {
    /// Before `.delta` and `.done`.
    pub stem: &'static str,
    /// Has the whole text in the latter.
    pub member: &'static str,
    /// The type of its part, the stem of that part's events, and the member with its position. The text of a call has no part.
    pub part: Option<[&'static str; 3]>,
}

const CONTENT: [&str; 2] = ["content_part", "content_index"];
pub const TEXT: Spelling =
    Spelling { stem: "output_text", member: "text", part: Some(["output_text", CONTENT[0], CONTENT[1]]) };
pub const REFUSAL: Spelling =
    Spelling { stem: "refusal", member: "refusal", part: Some(["refusal", CONTENT[0], CONTENT[1]]) };
pub const SUMMARY: Spelling = Spelling {
    stem: "reasoning_summary_text",
    member: "text",
    part: Some(["summary_text", "reasoning_summary_part", "summary_index"]),
};
pub const ARGUMENTS: Spelling = Spelling { stem: "function_call_arguments", member: "arguments", part: None };
pub const INPUT: Spelling = Spelling { stem: "custom_tool_call_input", member: "input", part: None };

/// One text of an item.
pub struct Place<'a> {
    pub spelling: Spelling,
    pub item_id: Text<'a>,
    pub item: usize,
    pub part: u64,
}

impl Spelling {
    fn write_part(self, out: &mut Vec<u8>, text: Text<'_>, citations: &[&Citation]) {
        put!(out, r#"{"type":"$","$":"$""#, self.part.unwrap_or_default()[0], self.member, text);
        if self.stem == TEXT.stem {
            put!(out, r#","annotations":["#);
            citations.iter().for_each(|citation| annotation(out, citation));
            end(out, "]");
        }
        put!(out, "}");
    }
}

fn annotation(out: &mut Vec<u8>, citation: &Citation) {
    put!(out, r#"{"type":"url_citation","#);
    citation.write(out);
    put!(out, "},");
}

impl Place<'_> {
    fn event(&self, events: &mut Events, kind: [&str; 2], members: impl FnOnce(&mut Vec<u8>)) {
        event(events, kind, |out| {
            put!(out, r#""item_id":"$","output_index":$,"#, self.item_id, self.item as u64);
            if let Some([.., index]) = self.spelling.part {
                put!(out, r#""$":$,"#, index, self.part);
            }
            members(out);
        });
    }

    fn text_event(&self, events: &mut Events, ending: &str, member: &str, text: Text<'_>) {
        let logprobs = if self.spelling.stem == TEXT.stem { r#","logprobs":[]"# } else { "" };
        self.event(events, [self.spelling.stem, ending], |out| put!(out, r#""$":"$"$"#, member, text, logprobs));
    }

    fn part_event(&self, events: &mut Events, ending: &str, text: Text<'_>, citations: &[&Citation]) {
        if let Some([_, stem, _]) = self.spelling.part {
            self.event(events, [stem, ending], |out| {
                put!(out, r#""part":"#);
                self.spelling.write_part(out, text, citations);
            });
        }
    }

    pub fn open(&self, events: &mut Events) {
        self.part_event(events, ".added", b"", &[]);
    }

    pub fn add(&self, events: &mut Events, piece: Text<'_>) {
        self.text_event(events, ".delta", "delta", piece);
    }

    pub fn close(&self, events: &mut Events, text: Text<'_>, citations: &[&Citation]) {
        for (index, citation) in (0_u64..).zip(citations) {
            self.event(events, [TEXT.stem, ".annotation.added"], |out| {
                put!(out, r#""annotation_index":$,"annotation":"#, index);
                annotation(out, citation);
            });
        }
        self.text_event(events, ".done", self.spelling.member, text);
        self.part_event(events, ".done", text, citations);
    }
}

fn spelling(block: &Block) -> (Spelling, &'static str) {
    match block.kind {
        Kind::Text => (TEXT, "msg"),
        Kind::Image => (TEXT, "ig"),
        Kind::Refusal => (REFUSAL, "msg"),
        Kind::Reasoning => (SUMMARY, "rs"),
        Kind::Call if block.tool.is_custom => (INPUT, "ctc"),
        Kind::Call => (ARGUMENTS, "fc"),
    }
}

fn item_id(response: &Response, at: usize) -> Vec<u8> {
    let (mut id, prefix) = (Vec::with_capacity(48), spelling(&response.blocks[at]).1);
    match &response.key {
        Some(key) => put!(&mut id, "$$_$", prefix, key, at as u64),
        None => put!(&mut id, "$_gw$_$", prefix, u64::from(response.salt), at as u64),
    }
    id
}

fn with_place(response: &Response, at: usize, write: impl FnOnce(Place<'_>)) {
    write(Place { spelling: spelling(&response.blocks[at]).0, item_id: &item_id(response, at), item: at, part: 0 });
}

/// Reasoning may be a signature alone.
fn has_text(block: &Block) -> bool {
    block.kind != Kind::Image && (block.kind != Kind::Reasoning || !block.text.is_empty())
}

fn item(out: &mut Vec<u8>, response: &Response, at: usize, is_done: bool) {
    let block = &response.blocks[at];
    let spelling = spelling(block).0;
    let is_cut = at + 1 == response.blocks.len() && matches!(response.stop, Stop::Length | Stop::Filter);
    let status = match is_done {
        false => "in_progress",
        true if is_cut => "incomplete",
        true => "completed",
    };
    put!(out, r#"{"id":"$","#, item_id(response, at));
    match block.kind {
        Kind::Text | Kind::Refusal => {
            put!(out, r#""type":"message","role":"assistant","status":"$","content":["#, status)
        }
        Kind::Image if is_done => {
            let template = r#""type":"image_generation_call","status":"completed","output_format":"$","result":"$"},"#;
            return put!(out, template, images::subtype(&block.text), block.text);
        }
        Kind::Image => return put!(out, r#""type":"image_generation_call","status":"in_progress"},"#),
        Kind::Reasoning => {
            put!(out, r#""type":"reasoning","#);
            if is_done {
                text_member(out, "encrypted_content", &signature::wrap([&block.signature]));
            }
            put!(out, r#""summary":["#);
        }
        Kind::Call => {
            let kind = if block.tool.is_custom { "custom_tool_call" } else { "function_call" };
            put!(out, r#""type":"$","call_id":"$","name":"$","#, kind, block.signed_id(&[]), block.tool.name);
            text_member(out, "namespace", &block.tool.namespace);
            let text: Text<'_> = if is_done { &block.text } else { b"" };
            return put!(out, r#""$":"$","status":"$"},"#, spelling.member, text, status);
        }
    }
    if is_done && has_text(block) {
        spelling.write_part(out, &block.text, &Vec::from_iter(response.citations_of(at)));
    }
    put!(out, "]},");
}

fn item_event(events: &mut Events, response: &Response, at: usize, is_done: bool) {
    event(events, ["output_item", if is_done { ".done" } else { ".added" }], |out| {
        put!(out, r#""output_index":$,"item":"#, at as u64);
        item(out, response, at, is_done);
    });
}

fn status(response: &Response) -> &'static str {
    if matches!(response.stop, Stop::Length | Stop::Filter) { "incomplete" } else { "completed" }
}

fn object(out: &mut Vec<u8>, response: &Response, is_done: bool) {
    match &response.key {
        Some(key) => put!(out, r#"{"id":"resp$","#, key),
        None => put!(out, r#"{"id":"resp_$","#, response.id),
    }
    put!(out, r#""object":"response","created_at":$,"model":"$","#, response.created, response.model);
    put!(out, r#""parallel_tool_calls":true,"tool_choice":"auto","tools":[],"#);
    if !is_done {
        return put!(out, r#""status":"in_progress","output":[]}"#);
    }
    put!(out, r#""status":"$","output":["#, status(response));
    (0..response.blocks.len()).for_each(|at| item(out, response, at, true));
    end(out, "],");
    match response.stop {
        Stop::Length => put!(out, r#""incomplete_details":{"reason":"max_output_tokens"},"#),
        Stop::Filter => put!(out, r#""incomplete_details":{"reason":"content_filter"},"#),
        Stop::End | Stop::Calls => {}
    }
    let usage = response.usage;
    let template = r#""usage":{"input_tokens":$,"input_tokens_details":{"cached_tokens":$,"cache_write_tokens":$},"#;
    put!(out, template, usage.input, usage.cache_read, usage.cache_write);
    let template = r#""output_tokens":$,"output_tokens_details":{"reasoning_tokens":$},"total_tokens":$}}"#;
    put!(out, template, usage.output, usage.reasoning, usage.input + usage.output);
}

fn object_event(events: &mut Events, kind: &str, response: &Response, is_done: bool) {
    event(events, [kind, ""], |out| {
        put!(out, r#""response":"#);
        object(out, response, is_done);
    });
}

impl Writer for Responses {
    fn start(&self, events: &mut Events, response: &Response) {
        object_event(events, "created", response, false);
        object_event(events, "in_progress", response, false);
    }

    fn open(&self, events: &mut Events, response: &Response, at: usize) {
        item_event(events, response, at, false);
    }

    fn add(&self, events: &mut Events, response: &Response, at: usize, piece: Text<'_>) {
        with_place(response, at, |place| {
            if piece.len() == response.blocks[at].text.len() {
                place.open(events);
            }
            place.add(events, piece);
        });
    }

    fn close(&self, events: &mut Events, response: &Response, at: usize) -> Result<(), Fault> {
        let block = &response.blocks[at];
        if has_text(block) {
            with_place(response, at, |place| {
                place.close(events, &block.text, &Vec::from_iter(response.citations_of(at)))
            });
        }
        item_event(events, response, at, true);
        Ok(())
    }

    fn finish(&self, events: &mut Events, response: &Response) {
        object_event(events, status(response), response, true);
    }

    fn whole(&self, out: &mut Vec<u8>, response: &Response) -> Result<(), Fault> {
        object(out, response, true);
        Ok(())
    }

    fn repeats_text(&self) -> bool {
        true
    }
}
