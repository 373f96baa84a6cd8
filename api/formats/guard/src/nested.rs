//! JSON as a text, whole or in pieces: the arguments of a tool call. Patterns see each string decoded, keys too, and each
//! number. Edits keep it valid, so a number that has matched becomes a string.

use std::borrow::Cow;

use octelium_llm::json;

use crate::{
    Error, Scanner, escapes,
    scanner::Edit,
    window::{End, HELD_BYTES_MAX, TOO_LONG, Window},
};

#[derive(Default, Clone, Copy, PartialEq, Eq)]
enum State {
    #[default]
    Start,
    /// It doesn't begin as JSON does, and is read as any text.
    Plain,
    BetweenStrings,
    InString,
}

#[derive(Default)]
pub(crate) struct Nested {
    state: State,
    /// What is undecided, as it was written.
    held: String,
    /// Where that begins in the whole text.
    base: usize,
    /// So much of it is in the window.
    read: usize,
    window: Window,
    /// Where it begins in the window's text.
    decoded: usize,
}

impl Nested {
    /// As [`Window::push`].
    pub fn push(
        &mut self,
        scanner: &mut Scanner,
        piece: &str,
        end: End,
        edits: &mut Vec<Edit>,
    ) -> Result<usize, Error> {
        if self.state == State::Start {
            match piece.trim_ascii_start().bytes().next() {
                Some(b'{' | b'[' | b'"') => self.state = State::BetweenStrings,
                Some(_) => self.state = State::Plain,
                None => {}
            }
        }
        if self.state == State::Plain {
            let first = edits.len();
            let decided = self.window.push(scanner, piece, end, edits)?;
            edits[first..]
                .iter_mut()
                .for_each(|edit| edit.range = self.base + edit.range.start..self.base + edit.range.end);
            return Ok(self.base + decided);
        }
        let held = std::mem::take(&mut self.held);
        let text: Cow<'_, str> = if held.is_empty() { piece.into() } else { (held + piece).into() };
        let (mut rest, mut is_finished) = (&*text, true);
        while is_finished {
            let decided;
            (decided, is_finished) = match self.state {
                State::InString => self.string(scanner, rest, end, edits)?,
                _ => self.between(scanner, rest, end, edits)?,
            };
            (rest, self.base) = (&rest[decided..], self.base + decided);
        }
        self.held = rest.to_owned();
        Ok(self.base)
    }

    /// Reads up to the next sign of JSON's syntax. Returns how much is decided, and whether there was one.
    fn between(
        &mut self,
        scanner: &mut Scanner,
        text: &str,
        end: End,
        edits: &mut Vec<Edit>,
    ) -> Result<(usize, bool), Error> {
        let start = text.len() - text.trim_ascii_start().len();
        let sign = text.bytes().position(|byte| matches!(byte, b'{' | b'}' | b'[' | b']' | b':' | b',' | b'"'));
        if sign.is_none() && end == End::Open {
            return if text.len() - start > HELD_BYTES_MAX { Err(TOO_LONG) } else { Ok((start, false)) };
        }
        let word = text[start..sign.unwrap_or(text.len())].trim_ascii_end();
        if !matches!(word, "" | "true" | "false" | "null")
            && let Some(changed) = scanner.text(word)?
        {
            edits.push(Edit { range: self.base + start..self.base + start + word.len(), text: json::string(&changed) });
        }
        if sign.is_some_and(|sign| text.as_bytes()[sign] == b'"') {
            self.state = State::InString;
        }
        Ok(sign.map_or((text.len(), false), |sign| (sign + 1, true)))
    }

    /// The same up to the end of a string.
    fn string(
        &mut self,
        scanner: &mut Scanner,
        text: &str,
        end: End,
        edits: &mut Vec<Edit>,
    ) -> Result<(usize, bool), Error> {
        let (piece, length) = escapes::decode(&text[self.read..], end != End::Open);
        let read = self.read + length;
        let is_closed = text.as_bytes().get(read) == Some(&b'"');
        let first = edits.len();
        let decided = self.window.push(scanner, &piece, if is_closed { End::Last } else { end }, edits)?;
        let mut at = 0;
        let mut written = |decoded: usize| {
            at += escapes::span(&text.as_bytes()[at..read], decoded - std::mem::replace(&mut self.decoded, decoded));
            at
        };
        for Edit { range, text } in &mut edits[first..] {
            (*range, *text) = (self.base + written(range.start)..self.base + written(range.end), escapes::encode(text));
        }
        if is_closed {
            (self.state, self.read, self.decoded) = (State::BetweenStrings, 0, 0);
            return Ok((read + 1, true));
        }
        let decided = written(decided);
        self.read = read - decided;
        Ok((decided, false))
    }
}
