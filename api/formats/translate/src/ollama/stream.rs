//! Turns the events of Chat or Completions into Ollama's lines of JSON, wherever the network has cut them.

use std::time::Duration;

use octelium_llm::{
    Framing, Position,
    json::{self, Json},
};

use super::reply::{Line, Reply, Summary, error};
use crate::out::is_filled;

const NOT_DONE: &[u8] = br#""done":false"#;
/// While a long call of a tool is gathered, an empty line after this time keeps the connection alive.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A stream on its way to a client of Ollama. Its last line has `done` or `error`.
#[derive(Debug)]
pub struct Stream {
    reply: Reply,
    summary: Summary,
    position: Position,
    /// The beginning of an event.
    held: Vec<u8>,
    last_line: Duration,
    is_over: bool,
}

impl Stream {
    /// Before the first event.
    pub fn new(reply: Reply) -> Self {
        Self {
            reply,
            summary: Summary::default(),
            position: Position::start(Framing::Sse),
            held: Vec::new(),
            last_line: Duration::ZERO,
            is_over: false,
        }
    }

    /// The memory that it takes for an unfinished event and for calls of tools. Its owner bounds that.
    pub fn held_bytes(&self) -> usize {
        self.held.len() + self.summary.call_bytes
    }

    /// Reads the next piece, and returns the lines that the caller gets now. `elapsed` counts from the request.
    pub fn push(&mut self, mut piece: &[u8], elapsed: Duration) -> Vec<u8> {
        let mut out = Vec::new();
        while !piece.is_empty() && !self.is_over {
            let length = self.position.advance(piece);
            let part;
            (part, piece) = piece.split_at(length.unwrap_or(piece.len()));
            self.held.extend_from_slice(part);
            if length.is_some()
                && let Err(fault) = self.read_event(&mut out, elapsed)
            {
                out.extend(self.fail(fault.as_bytes()));
            }
        }
        out
    }

    /// The last lines of a stream that has ended.
    pub fn end(&mut self, elapsed: Duration) -> Vec<u8> {
        // Some servers leave out the empty line after their last event, or `[DONE]`.
        let mut out = self.push(b"\n\n", elapsed);
        out.extend(match self.summary.done_reason {
            Some(_) => self.push(b"\n\ndata: [DONE]\n\n", elapsed),
            None => self.fail(b"the answer ended before it was complete"),
        });
        out
    }

    /// The line that ends it with an error, unless it has ended.
    pub fn fail(&mut self, cause: &[u8]) -> Vec<u8> {
        self.held = Vec::new();
        self.summary = Summary::default();
        if std::mem::replace(&mut self.is_over, true) { Vec::new() } else { error(cause) }
    }

    fn read_event(&mut self, out: &mut Vec<u8>, elapsed: Duration) -> Result<(), &'static str> {
        let event = std::mem::take(&mut self.held);
        let (_, data) = Framing::Sse.data(&event);
        let data = Json::new(&data);
        let line = match data.raw() {
            b"" => Line::default(),
            b"[DONE]" => return self.finish(out, elapsed),
            raw if json::check(raw).is_err() => return Err("an event of the provider isn't JSON"),
            raw if is_filled(data.get("error")) => {
                out.extend(self.fail(raw));
                return Ok(());
            }
            _ => {
                self.summary.first_token.get_or_insert(elapsed);
                self.summary.read(data, "delta")?
            }
        };

        // Clients parse every line, so a comment that keeps the stream alive becomes one without content.
        let is_due = event.starts_with(b":") || elapsed > self.last_line + SILENCE_MAX;
        if is_due || !line.content.is_empty() || !line.thinking.is_empty() || is_filled(line.logprobs) {
            self.reply.line(out, &line, NOT_DONE);
            self.last_line = elapsed;
        }
        Ok(())
    }

    fn finish(&mut self, out: &mut Vec<u8>, elapsed: Duration) -> Result<(), &'static str> {
        let calls = self.summary.calls()?;
        if !calls.is_empty() {
            self.reply.line(out, &Line { calls, ..Line::default() }, NOT_DONE);
        }
        self.reply.line(out, &Line::default(), &self.summary.done(elapsed));
        self.is_over = true;
        Ok(())
    }
}
