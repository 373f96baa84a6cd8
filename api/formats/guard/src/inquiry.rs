//! Gets a verdict on the new texts of a [`Question`], in rounds of queries that may be sent at once.
//!
//! A long text is cut into parts. The first round has every other part. The second has the rest, each with the edges of its
//! neighbours as the first round has left them. So the service sees across every cut, and no two masks need to be merged.

use std::{collections::HashSet, sync::Arc};

use crate::{
    Error, Question, leaves,
    question::Entry,
    service::{Coverage, Format, Piece, Query, Reply},
};

/// What a part takes of each neighbour.
const OVERLAP_BYTES: usize = 400;
/// How far a cut may move to reach the end of a line or word.
const SLACK_BYTES: usize = 1000;
/// Each may become a request, which costs money and counts against the operator's quota.
const PARTS_MAX: usize = 4096;

/// What holds for a text that has passed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Judged {
    /// It stays.
    Allowed,
    /// This takes its place.
    Replaced(Arc<str>),
}

/// What a service has decided about a question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// It has objected to nothing that it has seen.
    Pass {
        /// The texts that replace those of the question; none if all stay.
        new: Vec<String>,
        /// The new texts that it has judged in full, by their places in the question.
        settled: Vec<(usize, Judged)>,
    },
    /// It objects, to the text at this byte of the body if that is known.
    Deny(Option<usize>),
}

/// A question on its way through a service.
pub struct Inquiry {
    format: Arc<Format>,
    question: Arc<Question>,
    known: Vec<Option<Judged>>,
    subjects: Vec<Subject>,
    round: usize,
    /// Pieces of a query whose reply couldn't be attributed. They are sent again, one by one.
    unattributed: Vec<Piece>,
    /// The subjects and parts among which the service has masked something, until each has a reply of its own.
    unmasked: HashSet<(usize, usize)>,
    denial: Option<Verdict>,
}

/// A new text.
struct Subject {
    place: usize,
    /// Whether its parts are made of its [`leaves`].
    is_json: bool,
    parts: Vec<Arc<str>>,
    parts_passed: usize,
    has_changed: bool,
}

impl Inquiry {
    /// `known` has what is remembered of the question's texts, by their places.
    ///
    /// # Errors
    /// If the others are too many.
    pub fn new(format: Arc<Format>, question: Arc<Question>, mut known: Vec<Option<Judged>>) -> Result<Self, Error> {
        known.resize(question.texts.len(), None);
        let bytes_max = format.query_bytes_max();
        let subject = |(place, Entry { text, .. }): (usize, &Entry)| {
            let is_json = bytes_max.is_some() && leaves::is_json(text);
            let text = if is_json { leaves::to_lines(text).into() } else { text.clone() };
            let parts = match bytes_max.filter(|max| text.len() > *max) {
                Some(max) => split(&text, max - 2 * OVERLAP_BYTES),
                None => vec![text],
            };
            Subject { place, is_json, parts, parts_passed: 0, has_changed: false }
        };
        let subjects: Vec<_> =
            question.texts.iter().enumerate().filter(|(place, _)| known[*place].is_none()).map(subject).collect();
        if bytes_max.is_some() && subjects.iter().map(|subject| subject.parts.len()).sum::<usize>() > PARTS_MAX {
            return Err(Error::Unreadable("it has more than 4096 new texts or parts of texts"));
        }
        Ok(Self {
            format,
            question,
            known,
            subjects,
            round: 0,
            unattributed: Vec::new(),
            unmasked: HashSet::new(),
            denial: None,
        })
    }

    /// The size of the new texts.
    pub fn bytes(&self) -> usize {
        self.subjects.iter().map(|subject| self.question.texts[subject.place].text.len()).sum()
    }

    /// Whether no further reply could change the verdict.
    pub fn is_decided(&self) -> bool {
        matches!(self.denial, Some(Verdict::Deny(Some(_))))
    }

    /// The next queries, once those before have ended; none if the verdict is due.
    pub fn next_round(&mut self) -> Vec<Query> {
        let mut queries: Vec<_> = self.unattributed.drain(..).map(|piece| Query::new(&self.format, piece)).collect();
        while queries.is_empty() && self.denial.is_none() && self.round < 2 {
            for (index, subject) in self.subjects.iter_mut().enumerate() {
                let is_document = self.question.texts[subject.place].is_document;
                for part in (self.round..subject.parts.len()).step_by(2) {
                    if self.round == 1 {
                        take_edges(&mut subject.parts, part);
                    }
                    let piece = Piece { subject: index, part, text: subject.parts[part].clone(), is_document };
                    match queries.last_mut() {
                        _ if piece.text.trim().is_empty() => subject.parts_passed += 1,
                        Some(last) if last.has_room_for(&piece) => last.pieces.push(piece),
                        _ => queries.push(Query::new(&self.format, piece)),
                    }
                }
            }
            self.round += 1;
        }
        queries
    }

    /// Takes the reply to a query.
    pub fn record(&mut self, Query { pieces, .. }: Query, reply: Reply) {
        match reply {
            _ if self.is_decided() => {}
            Reply::Pass(new, coverage) => {
                for (index, piece) in pieces.iter().enumerate() {
                    self.unmasked.remove(&(piece.subject, piece.part));
                    let subject = &mut self.subjects[piece.subject];
                    subject.parts_passed += usize::from(coverage == Coverage::Each);
                    if let Some(new) = new.get(index).filter(|new| new.as_str() != &*piece.text) {
                        subject.parts[piece.part] = new.as_str().into();
                        subject.has_changed = true;
                    }
                }
            }
            Reply::Deny(_) | Reply::Misaligned if pieces.len() == 1 => self.deny(pieces.first()),
            Reply::Deny(Some(index)) => self.deny(pieces.get(index)),
            Reply::Deny(None) => {
                // Only to name the text: the denial stands. A webhook expects one request for each decision.
                if self.denial.is_none() && matches!(*self.format, Format::Bedrock { .. }) {
                    self.unattributed = pieces;
                }
                self.deny(None);
            }
            Reply::Misaligned => {
                self.unmasked.extend(pieces.iter().map(|piece| (piece.subject, piece.part)));
                self.unattributed.extend(pieces);
            }
        }
    }

    fn deny(&mut self, piece: Option<&Piece>) {
        let offset = piece.map(|piece| self.question.texts[self.subjects[piece.subject].place].offset);
        self.denial = Some(Verdict::Deny(offset));
    }

    /// The verdict by the replies so far.
    pub fn finish(self) -> Verdict {
        let Self { question, mut known, subjects, unmasked, denial, .. } = self;
        if let Some(denial) = denial {
            return denial;
        }
        if !unmasked.is_empty() {
            return Verdict::Deny(None);
        }
        let mut settled = Vec::new();
        for Subject { place, is_json, parts, parts_passed, has_changed } in subjects {
            let Entry { text, offset, .. } = &question.texts[place];
            let (mut judged, mut is_settled) = (Judged::Allowed, parts_passed == parts.len());
            if has_changed {
                let new = if is_json { leaves::with_lines(text, &parts.concat()) } else { Some(parts.concat()) };
                // The service has found something, so `onError` must not let it pass.
                let Some(new) = new else { return Verdict::Deny(Some(*offset)) };
                is_settled &= !leaves::is_json(text) || leaves::is_json(&new);
                judged = Judged::Replaced(new.into());
            }
            settled.extend(is_settled.then(|| (place, judged.clone())));
            known[place] = Some(judged);
        }
        let texts = question.texts().zip(&known).map(|((old, _), judged)| match judged {
            Some(Judged::Replaced(new)) => new.to_string(),
            _ => old.to_owned(),
        });
        let has_changed = known.iter().any(|judged| matches!(judged, Some(Judged::Replaced(_))));
        Verdict::Pass { new: if has_changed { texts.collect() } else { Vec::new() }, settled }
    }
}

fn split(mut text: &str, bytes_max: usize) -> Vec<Arc<str>> {
    let mut parts = Vec::new();
    while !text.is_empty() {
        let (part, rest) = text.split_at(boundary(text, bytes_max, SLACK_BYTES));
        parts.push(part.into());
        text = rest;
    }
    parts
}

/// The last end of a line, or else of a word, within `slack` bytes before `end`.
fn boundary(text: &str, end: usize, slack: usize) -> usize {
    if end >= text.len() {
        return text.len();
    }
    let last = |sign: u8| (end.saturating_sub(slack)..end).rfind(|at| text.as_bytes()[*at] == sign);
    last(b'\n').or_else(|| last(b' ')).map_or_else(|| text.floor_char_boundary(end), |at| at + 1)
}

/// Moves the adjoining ends of its neighbours into a part.
fn take_edges(parts: &mut [Arc<str>], index: usize) {
    let (before, after) = (parts[index - 1].clone(), parts.get(index + 1).cloned().unwrap_or_default());
    let slack = OVERLAP_BYTES / 4;
    let start = boundary(&before, before.len().saturating_sub(OVERLAP_BYTES - slack), slack);
    let end = boundary(&after, OVERLAP_BYTES, slack);
    parts[index] = [&before[start..], &*parts[index], &after[..end]].concat().into();
    parts[index - 1] = before[..start].into();
    if let Some(next) = parts.get_mut(index + 1) {
        *next = after[end..].into();
    }
}
