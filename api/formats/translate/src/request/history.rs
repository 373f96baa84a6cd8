//! Builds a conversation in the form that the strictest provider wants, whoever has written its earlier turns.

use std::{borrow::Cow, collections::HashMap};

use super::{
    Block, Call, Outcome, Part, Request, Role, Turn,
    tools::{is_plain, shorten},
};
use crate::{
    losses::Losses,
    out::{Text, is_blank, put},
    signature::{self, Signer},
};

/// The beginning of the IDs that the gateway gives to calls that have none.
pub const MADE_ID: &str = "call_gw";

/// The IDs of calls that a provider takes.
#[derive(Clone, Copy)]
pub struct Ids {
    pub bytes_max: usize,
    /// Whether they may only have letters, digits, `_` and `-`.
    pub is_plain: bool,
}

impl Block<'_> {
    /// Anthropic and Bedrock refuse such a text.
    fn is_blank(&self) -> bool {
        matches!(self.part, Part::Text(text) if is_blank(text))
    }
}

impl<'a> Request<'a> {
    /// Adds a block. Blocks of the same side are joined, and those of the system move to the front.
    pub fn push(&mut self, role: Role, block: Block<'a>, losses: &mut Losses) {
        // Few APIs take an image from the assistant, and Gemini only with its signature.
        let role = if role == Role::Model && matches!(block.part, Part::File { .. }) { Role::User } else { role };
        let fits = match block.part {
            _ if block.is_blank() => return,
            Part::Text(_) => true,
            Part::Reasoning { .. } | Part::Call(_) => role == Role::Model,
            Part::File { .. } | Part::Link(_) | Part::Result(_) => role == Role::User,
        };
        match self.turns.last_mut() {
            _ if !fits => losses.essential("content"),
            _ if role == Role::System => {
                self.system.push(block);
                self.turns_before_system.extend(Some(self.turns.len()).filter(|turns| *turns > 0));
            }
            Some(turn) if turn.role == role => turn.blocks.push(block),
            _ => self.turns.push(Turn { role, blocks: vec![block] }),
        }
    }

    /// Adds a call, and the reasoning that its ID has carried.
    pub fn push_call(&mut self, role: Role, id: Text<'a>, mut call: Call<'a>, losses: &mut Losses) {
        let (id, wrapped) = signature::split(id);
        call.id = id.into();
        for signature in wrapped.map(signature::unwrap).unwrap_or_default() {
            if signature.signer.signs_calls() {
                call.signature = Some(signature);
                continue;
            }
            self.push(role, Part::Reasoning { text: b"", signature }.unmarked(), losses);
            // Chat has a message's text before its calls, but the reasoning came first.
            let blocks = self.turns.last_mut().map(|turn| &mut turn.blocks[..]).unwrap_or_default();
            let texts = blocks.iter().rev().skip(1).take_while(|block| matches!(block.part, Part::Text(_))).count();
            if let Some(start) = blocks.len().checked_sub(texts + 1) {
                blocks[start..].rotate_right(1);
            }
        }
        self.push(role, Part::Call(call).unmarked(), losses);
    }

    pub fn push_result(&mut self, id: Text<'a>, mut blocks: Vec<Block<'a>>, is_error: bool, losses: &mut Losses) {
        let mark = blocks.iter_mut().filter_map(|block| block.mark.take()).last();
        blocks.retain(|block| !block.is_blank());
        // Anthropic and Bedrock refuse an error without content.
        if is_error && blocks.is_empty() {
            blocks.push(Part::Text(b"The tool has failed.").unmarked());
        }
        let outcome = Outcome { id: signature::split(id).0.into(), blocks, is_error, ..Outcome::default() };
        self.push(Role::User, Block { part: Part::Result(outcome), mark }, losses);
    }

    /// Prepares the conversation for a provider: without the reasoning of others, with IDs that it takes and that differ, and
    /// with results first and in the order of their calls. Returns whether the turns since the user last spoke have lost
    /// reasoning.
    pub fn settle(&mut self, signer: Signer, ids: Ids, losses: &mut Losses) -> bool {
        let mut calls: HashMap<Cow<'a, [u8]>, (usize, Outcome<'a>)> = HashMap::new();
        let (mut count, mut has_lost) = (0, false);
        for Turn { role, blocks } in std::mem::take(&mut self.turns) {
            let mut placed = Vec::with_capacity(blocks.len());
            for mut block in blocks {
                let mut place = usize::MAX;
                match &mut block.part {
                    Part::Reasoning { signature, .. } if signature.signer != signer => {
                        losses.hint("thinking");
                        has_lost = true;
                        continue;
                    }
                    Part::Call(call) => {
                        // One that isn't wrapped may be of either of Google's platforms.
                        let fits = |own: Signer| own == signer || own == Signer::Nobody && signer.signs_calls();
                        if !self.keeps_call_signatures && call.signature.take_if(|own| !fits(own.signer)).is_some() {
                            losses.hint("thinking");
                        }
                        let own = call.id.clone();
                        // Some servers number the calls of each response from 0.
                        if own.is_empty() || calls.contains_key(&own) {
                            put!(call.id.to_mut(), "_$", count as u64);
                        }
                        if call.id.len() > ids.bytes_max || ids.is_plain && !call.id.iter().all(is_plain) {
                            call.id = shorten(&call.id, ids.bytes_max).into();
                        }
                        let names = Outcome { id: call.id.clone(), name: call.name.clone(), ..Outcome::default() };
                        calls.insert(own, (count, names));
                        count += 1;
                    }
                    Part::Result(outcome) => match calls.get(&outcome.id) {
                        Some((at, call)) => {
                            (place, outcome.id, outcome.name) = (*at, call.id.clone(), call.name.clone())
                        }
                        None => losses.invalid("messages", "has the result of a tool call that isn't there"),
                    },
                    _ => {}
                }
                placed.push((place, block));
            }
            placed.sort_by_key(|(place, _)| *place);
            has_lost &= role == Role::Model || placed.first().is_some_and(|(place, _)| *place != usize::MAX);
            let blocks = placed.into_iter().map(|(_, block)| block);
            match self.turns.last_mut() {
                Some(turn) if turn.role == role => turn.blocks.extend(blocks),
                _ if blocks.len() == 0 => {}
                _ => self.turns.push(Turn { role, blocks: blocks.collect() }),
            }
        }
        if self.turns.is_empty() && (signer != Signer::Chat || self.system.is_empty()) {
            losses.invalid("messages", "must have a message of the user that isn't empty");
        }
        // Of two definitions of a name, the later holds.
        self.tools.reverse();
        self.tools.retain(|tool| self.removed.insert(tool.name.clone()));
        self.tools.reverse();
        if self.tools.is_empty() && self.is_forced() {
            losses.parameter("tool_choice");
        }
        has_lost
    }

    /// The turns since the user last spoke without giving a result: the model's calls, and their results.
    pub fn tool_loop(&self) -> &[Turn<'a>] {
        let is_prompt = |turn: &Turn<'_>| turn.role == Role::User && !matches!(turn.blocks[0].part, Part::Result(_));
        &self.turns[self.turns.iter().rposition(is_prompt).map_or(0, |at| at + 1)..]
    }
}
