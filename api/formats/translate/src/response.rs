//! The inner form of a response: blocks, one after the other. Readers add to it in whatever order their provider sends, whole or
//! in events. Writers get each block opened, filled and closed before the next.

mod citations;

use std::collections::{BTreeMap, BTreeSet};

use octelium_llm::Usage;

pub use self::citations::Citation;
use crate::{
    losses::note_dropped,
    out::{Text, is_blank, object_in},
    request::{Alias, Aliases, MADE_ID, RESPONSE_TOOL, Shape},
    signature::{Signature, Signer},
};

/// Of the provider's ID and model, which are repeated in events.
const NAME_BYTES_MAX: usize = 256;
/// A block takes far more memory than its shortest JSON.
const BLOCKS_MAX: usize = 16384;
/// So many blocks that are left out may be open at once.
const SKIPPED_MAX: usize = 256;

/// What makes a response senseless.
pub type Fault = &'static str;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Kind {
    #[default]
    Text,
    Refusal,
    Reasoning,
    Call,
    /// In Base64. It is complete when it is opened, so writers get no pieces of it.
    Image,
}

#[derive(Debug, Default)]
pub struct Block {
    pub kind: Kind,
    /// Escaped. A call has its arguments here.
    pub text: Vec<u8>,
    /// Of reasoning, or Gemini's of a call.
    pub signature: Signature<'static>,
    pub id: Vec<u8>,
    pub tool: Alias,
    /// Whether the provider has said that nothing more belongs to it.
    has_ended: bool,
    /// Whether it is the text of [`RESPONSE_TOOL`], and has got no arguments yet.
    awaits_json: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Stop {
    #[default]
    End,
    Length,
    Calls,
    Filter,
}

#[derive(Debug, Default)]
pub struct Response {
    /// Escaped, as is `model`.
    pub id: Vec<u8>,
    pub model: Vec<u8>,
    pub created: u64,
    pub shape: Shape,
    pub is_stream: bool,
    pub blocks: Vec<Block>,
    pub citations: Vec<Citation>,
    /// The provider's numbers of the blocks that are left out with all their pieces: unknown ones, and calls that it runs itself.
    skipped: BTreeSet<u64>,
    /// The names of what the caller's format can't carry.
    pub dropped: Vec<String>,
    /// Whether the last event was left out, so that one that repeats it must not be taken for text.
    pub has_dropped_event: bool,
    pub stop: Stop,
    pub usage: Usage,
    /// Who signs this provider's reasoning.
    pub signer: Signer,
    pub aliases: Aliases,
    /// Makes the IDs that the gateway gives to calls differ between responses.
    pub salt: u32,
    /// Names a response of Responses and its items, in place of `id` and `salt`.
    pub key: Option<Vec<u8>>,
    /// Whether the caller has room for a signature that belongs to no reasoning and to no call.
    pub takes_lone_signatures: bool,
    pub fault: Option<Fault>,
    /// About how much memory the blocks take.
    pub held_bytes: usize,
    /// The blocks of calls, by the provider's numbers.
    calls: BTreeMap<u64, usize>,
    /// How many blocks are closed.
    closed: usize,
    /// How much of the next block is sent, if it is open.
    sent: Option<usize>,
    /// Whether the open call is unfinished although another block has begun. Then all later blocks wait for the end.
    is_stuck: bool,
    is_started: bool,
}

/// Events on their way to the caller.
#[derive(Debug, Default)]
pub struct Events {
    pub bytes: Vec<u8>,
    pub count: u64,
    /// How many calls were opened before the present block.
    pub calls: u64,
}

/// A caller's format. `at` is the position of a block.
pub trait Writer: std::fmt::Debug + Sync {
    fn start(&self, events: &mut Events, response: &Response);
    fn open(&self, events: &mut Events, response: &Response, at: usize);
    fn add(&self, events: &mut Events, response: &Response, at: usize, piece: Text<'_>);
    fn close(&self, events: &mut Events, response: &Response, at: usize) -> Result<(), Fault>;
    fn finish(&self, events: &mut Events, response: &Response);
    fn whole(&self, out: &mut Vec<u8>, response: &Response) -> Result<(), Fault>;
    /// Whether the last events of a stream repeat its text.
    fn repeats_text(&self) -> bool {
        false
    }
}

impl Response {
    /// Takes the provider's names, as long as the caller has seen no others.
    pub fn name(&mut self, id: &str, model: &str) {
        for (kept, name) in [(&mut self.id, id), (&mut self.model, model)] {
            if !self.is_started && (1..=NAME_BYTES_MAX).contains(&name.len()) {
                *kept = crate::out::escape(name.as_bytes());
            }
        }
    }

    fn begin(&mut self, kind: Kind) -> usize {
        if self.blocks.len() == BLOCKS_MAX {
            self.fault = Some("the response has too many parts to translate");
        } else {
            self.held_bytes += 2 * size_of::<Block>();
            if kind == Kind::Text {
                let waiting = self.citations.iter_mut().rev().take_while(|citation| citation.block.is_none());
                waiting.for_each(|citation| citation.block = Some(self.blocks.len()));
            }
            self.blocks.push(Block { kind, ..Block::default() });
        }
        self.blocks.len() - 1
    }

    /// Notes that something of this type is left out. The answer is paid for, so the caller gets the rest of it.
    #[cold]
    pub fn leave_out(&mut self, kind: &[u8]) {
        self.has_dropped_event = true;
        let kind = &kind[..kind.len().min(NAME_BYTES_MAX)];
        let kind = kind.strip_prefix(b"response.").unwrap_or(kind);
        note_dropped(&mut self.dropped, &format!("response.{}", String::from_utf8_lossy(kind)));
    }

    /// Ignores all later pieces of the block with this number.
    pub fn skip(&mut self, number: u64) {
        // Blocks end in the order of their numbers, so the first is long over.
        if self.skipped.len() == SKIPPED_MAX {
            self.skipped.pop_first();
        }
        self.skipped.insert(number);
    }

    /// A block begins with this number, which some servers use for all.
    pub fn unskip(&mut self, number: u64) {
        self.skipped.remove(&number);
    }

    pub fn is_skipped(&self, number: u64) -> bool {
        self.skipped.contains(&number)
    }

    /// The last block if it goes on with this kind, or a new one.
    fn current(&mut self, kind: Kind) -> &mut Block {
        let goes_on = self.blocks.last().is_some_and(|last| last.kind == kind && !last.has_ended);
        let at = if goes_on { self.blocks.len() - 1 } else { self.begin(kind) };
        &mut self.blocks[at]
    }

    /// Adds text, a refusal or reasoning.
    pub fn add(&mut self, kind: Kind, piece: Text<'_>) {
        if !piece.is_empty() {
            self.held_bytes += piece.len();
            self.current(kind).text.extend_from_slice(piece);
        }
    }

    pub fn add_image(&mut self, data: Text<'_>) {
        self.add(Kind::Image, data);
        self.end_block(None);
    }

    /// Adds to the signature of the present reasoning.
    pub fn sign(&mut self, piece: Text<'_>) {
        let signer = self.signer;
        if (!piece.is_empty() || signer == Signer::Chat) && !self.shape.drops_signatures {
            self.held_bytes += piece.len();
            let signature = &mut self.current(Kind::Reasoning).signature;
            signature.signer = signer;
            signature.data.to_mut().extend_from_slice(piece);
        }
    }

    /// Adds reasoning that the provider shows only encrypted.
    pub fn add_redacted(&mut self, data: Text<'_>) {
        if !data.is_empty() && !self.shape.drops_signatures {
            self.begin(Kind::Reasoning);
            self.sign(data);
            self.current(Kind::Reasoning).signature.is_redacted = true;
            self.end_block(None);
        }
    }

    fn call(&mut self, number: u64) -> usize {
        let at = self.calls.get(&number).copied().unwrap_or_else(|| self.begin(Kind::Call));
        self.calls.insert(number, at);
        at
    }

    /// Names a call. Some servers repeat that in each event, and others give all calls the same number.
    pub fn name_call(&mut self, number: u64, id: Text<'_>, name: Text<'_>, signature: Text<'_>) {
        let is_other =
            |block: &Block| !id.is_empty() && !name.is_empty() && !block.tool.name.is_empty() && block.id != id;
        if self.calls.get(&number).is_some_and(|at| is_other(&self.blocks[*at])) {
            self.calls.remove(&number);
        }
        let at = self.call(number);
        let block = &mut self.blocks[at];
        if !block.tool.name.is_empty() {
            return;
        }
        if !id.is_empty() {
            block.id = id.into();
        } else if block.id.is_empty() {
            block.id = format!("{MADE_ID}{:08x}{at}", self.salt).into();
        }
        block.tool = self.aliases.get(name).cloned().unwrap_or_else(|| Alias { name: name.into(), ..Alias::default() });
        if self.shape.has_response_tool && name == RESPONSE_TOOL {
            (block.kind, block.awaits_json) = (Kind::Text, block.text.is_empty());
        }
        if !signature.is_empty() {
            let signer = if self.signer.signs_calls() { self.signer } else { Signer::Gemini };
            block.signature = Signature { signer, is_redacted: false, data: signature.to_vec().into() };
        }
        self.held_bytes += id.len() + block.tool.name.len() + block.tool.namespace.len() + signature.len();
    }

    /// A number that no call has yet.
    pub fn new_number(&self) -> u64 {
        self.calls.last_key_value().map_or(0, |(last, _)| last.wrapping_add(1))
    }

    pub fn add_arguments(&mut self, number: u64, piece: Text<'_>) {
        if piece.is_empty() || self.is_skipped(number) {
            return;
        }
        let at = self.call(number);
        if at >= self.closed {
            self.held_bytes += piece.len();
            self.blocks[at].awaits_json = false;
            self.blocks[at].text.extend_from_slice(piece);
        } else if !is_blank(piece) {
            self.fault = Some("the arguments of a tool call go on after their end");
        }
    }

    /// Adds a call that has come in one piece.
    pub fn add_call(&mut self, id: Text<'_>, name: Text<'_>, arguments: Text<'_>, signature: Text<'_>) {
        let number = self.new_number();
        self.name_call(number, id, name, signature);
        self.add_arguments(number, arguments);
        self.end_block(Some(number));
    }

    /// Ends the call of this number, or else the last text or reasoning.
    pub fn end_block(&mut self, number: Option<u64>) {
        let last = self.blocks.len().checked_sub(1).filter(|last| self.blocks[*last].kind != Kind::Call);
        if let Some(at) = number.and_then(|number| self.calls.get(&number).copied()).or(last) {
            self.blocks[at].has_ended = true;
        }
    }

    pub fn has_calls(&self) -> bool {
        self.calls.values().any(|at| self.blocks[*at].kind == Kind::Call)
    }

    /// Gives a complete call the text that its caller expects.
    fn complete(&mut self, at: usize) -> Result<(), Fault> {
        let block = &mut self.blocks[at];
        match block.kind {
            Kind::Call if block.tool.name.is_empty() => return Err("a tool call has no name"),
            Kind::Call if block.tool.is_custom => {
                // A model may also write the input as it is.
                let object = object_in(&block.text).unwrap_or_default();
                if let Some(input) = octelium_llm::json::Json::new(&object).get("input").escaped() {
                    self.held_bytes = self.held_bytes - block.text.len() + input.len();
                    block.text = input.into();
                }
            }
            kind if block.awaits_json || kind == Kind::Call && is_blank(&block.text) => {
                self.held_bytes += 2;
                block.text.extend_from_slice(b"{}");
            }
            Kind::Call if block.text == b"null" => block.text = b"{}".into(),
            _ => {}
        }
        Ok(())
    }

    pub fn write_whole(&mut self, writer: &dyn Writer, out: &mut Vec<u8>) -> Result<(), Fault> {
        self.fault.map_or(Ok(()), Err)?;
        (0..self.blocks.len()).try_for_each(|at| self.complete(at))?;
        writer.whole(out, self)
    }

    /// Whether the first block that isn't closed can't grow any more.
    fn is_finished(&mut self) -> bool {
        let block = &self.blocks[self.closed];
        let is_left = block.has_ended || self.closed + 1 < self.blocks.len();
        if block.kind != Kind::Call || !is_left {
            return is_left;
        }
        // The arguments of several calls may come in turns. They are checked once, or the time would grow with their square.
        self.is_stuck =
            self.is_stuck || !(block.has_ended && is_blank(&block.text) || object_in(&block.text).is_some());
        !self.is_stuck
    }

    /// Writes what can be written by now; everything if `is_last`.
    pub fn write_events(&mut self, writer: &dyn Writer, events: &mut Events, is_last: bool) -> Result<(), Fault> {
        self.fault.map_or(Ok(()), Err)?;
        if (is_last || !self.blocks.is_empty()) && !std::mem::replace(&mut self.is_started, true) {
            writer.start(events, self);
        }
        while let Some(block) = self.blocks.get(self.closed) {
            let (at, kind, is_custom) = (self.closed, block.kind, block.tool.is_custom);
            if kind == Kind::Call && block.tool.name.is_empty() && !is_last {
                break;
            }
            let is_finished = is_last || self.is_finished();
            if is_finished {
                self.complete(at)?;
            }
            if self.sent.is_none() {
                writer.open(events, self, at);
            }
            let sent = *self.sent.get_or_insert(0);
            let piece = &self.blocks[at].text[sent..];
            // These texts change when they are complete.
            let is_held = is_custom || kind == Kind::Call && b"null".starts_with(&self.blocks[at].text);
            if !piece.is_empty() && kind != Kind::Image && (is_finished || !is_held) {
                writer.add(events, self, at, piece);
                let text = &mut self.blocks[at].text;
                if matches!(kind, Kind::Text | Kind::Refusal) && !writer.repeats_text() {
                    self.held_bytes -= text.len();
                    text.clear();
                }
                self.sent = Some(text.len());
            }
            if !is_finished {
                break;
            }
            writer.close(events, self, at)?;
            events.calls += u64::from(kind == Kind::Call);
            (self.closed, self.sent) = (at + 1, None);
        }
        if is_last {
            writer.finish(events, self);
        }
        Ok(())
    }
}

impl Block {
    /// The ID of a call, with these signatures before its own.
    pub fn signed_id(&self, reasoning: &[&Block]) -> Vec<u8> {
        let signatures = reasoning.iter().chain([&self]).map(|block| &block.signature);
        let mut signatures = signatures.filter(|signature| signature.signer != Signer::Nobody).peekable();
        let wrapped = signatures.peek().is_some().then(|| crate::signature::wrap(signatures));
        [&self.id[..], &wrapped.unwrap_or_default()].concat()
    }
}
