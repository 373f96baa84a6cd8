//! Collects the events of a model's stream for a moderation service.

use std::collections::BTreeMap;

use super::{
    Event, WAITING_BYTES_MAX,
    pieces::{Filter, Lane, Pieces},
};
use crate::{Error, Question, service::Format, texts::Form};

/// Holds events until there is a verdict on their texts.
#[derive(Default)]
pub struct Batch {
    waiting: Vec<Event>,
    waiting_bytes: usize,
    /// The pieces in them, joined.
    lanes: BTreeMap<Lane, String>,
    characters: usize,
    /// Whether the last piece has ended a line.
    is_at_line_end: bool,
    /// Whether it was one of a call's arguments.
    is_in_arguments: bool,
    filter: Filter,
}

impl Batch {
    /// The bytes that it holds.
    pub fn held_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// Takes the next event. Returns it if it needs no verdict, and waits for none.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn push(&mut self, event: Event) -> Result<Option<Event>, Error> {
        let pieces = Pieces::of(&event)?;
        if !self.filter.keeps(&pieces)? {
            return Ok(None);
        }

        let Pieces { texts, .. } = pieces;
        if event.is_filler || texts.is_empty() && self.waiting.is_empty() {
            return Ok(Some(event));
        }
        for (text, lane) in texts.into_iter().filter_map(|(text, lane)| Some((text.decoded(), lane?))) {
            self.characters += text.chars().count();
            self.is_at_line_end = text.ends_with('\n');
            self.is_in_arguments = lane.is_json;
            self.lanes.entry(lane).or_default().push_str(&text);
        }
        self.waiting_bytes += event.size();
        self.waiting.push(event);
        Ok(None)
    }

    /// Whether it has so many characters in pieces, or can't hold more.
    pub fn is_full(&self, characters: usize) -> bool {
        self.characters >= characters || self.waiting_bytes >= WAITING_BYTES_MAX / 4
    }

    /// The same for a service that redacts, which would miss a name that is cut in two, and break a part of some arguments.
    pub fn is_full_at_boundary(&self, characters: usize) -> bool {
        match (self.is_in_arguments, self.is_at_line_end) {
            (true, _) => self.is_full(usize::MAX),
            (false, true) => self.is_full(characters),
            (false, false) => self.is_full(2 * characters),
        }
    }

    /// The texts of the waiting events.
    ///
    /// # Errors
    /// If they are too many.
    pub fn question(&self, format: &Format) -> Result<Question, Error> {
        let mut question = Question::new(format);
        self.lanes.values().try_for_each(|text| question.add(text))?;
        for event in &self.waiting {
            for (text, lane) in Pieces::of(event)?.texts {
                if lane.is_none() && !question.skips(&text) {
                    question.add(&text.decoded())?;
                }
            }
        }
        Ok(question)
    }

    /// The waiting events, with the texts that replace those of `question`, if there are any.
    ///
    /// # Errors
    /// If that would break the arguments of a call.
    pub fn release(&mut self, question: &Question, new: &[String]) -> Result<Vec<Event>, Error> {
        let Self { waiting, lanes, filter, .. } = std::mem::take(self);
        self.filter = filter;
        if new.is_empty() {
            return Ok(waiting);
        }
        let mut changed = BTreeMap::new();
        for (lane, text) in lanes {
            let form = if lane.is_json { Form::Arguments } else { Form::String };
            changed.extend(question.replacement(&text, form, new)?.map(|text| (lane, text)));
        }
        let mut change = |event: Event| {
            let mut changes = Vec::new();
            for (text, lane) in Pieces::of(&event)?.texts {
                let replacement = match lane {
                    // The first piece gets all of it.
                    Some(lane) => changed.get_mut(&lane).map(std::mem::take),
                    None if question.skips(&text) => None,
                    None => question.replacement(&text.decoded(), text.form, new)?,
                };
                changes.extend(replacement.map(|replacement| (text.range.clone(), text.encode(replacement))));
            }
            Ok(event.with(changes.into_iter()))
        };
        waiting.into_iter().map(&mut change).collect()
    }
}
