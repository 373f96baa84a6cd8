//! Most events of Chat and Messages differ from the one before only in a piece of text. Comparing the bytes around that text,
//! its envelope, takes the place of splitting, checking and parsing them.

use std::{borrow::Cow, ops::Range};

use crate::{
    Endpoint, Framing,
    json::{self, Json},
};

/// A larger event isn't kept.
const EVENT_BYTES_MAX: usize = 1024;
/// A longer string is left to the vectorized parser.
const SHORT_STRING_BYTES: usize = 64;

/// What a piece of text continues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Delta {
    /// The answer.
    Text,
    /// The model's reasoning.
    Reasoning,
    /// The arguments of the tool call with this index.
    Arguments(u64),
}

/// A valid event that says nothing new but its text.
#[derive(Debug)]
pub struct Repeated<'a> {
    /// The size of the whole event.
    pub length: usize,
    /// What its text continues.
    pub delta: Delta,
    /// Its text, which is escaped and not empty.
    pub text: &'a [u8],
    /// What it adds to [`Reading::output_bytes`](crate::Reading::output_bytes).
    pub output_bytes: u64,
}

/// Recognizes the server-sent events that repeat the one before them.
#[derive(Debug, Default)]
pub struct Matcher {
    last: Option<Envelope>,
    /// The events with output since the last match.
    misses: u64,
}

#[derive(Debug)]
struct Envelope {
    event: Box<[u8]>,
    delta: Delta,
    /// Where the text is, with its quotes.
    string: Range<usize>,
    /// Where the padding is that hides the text's length: a string at OpenAI, and spaces at Anthropic.
    padding: Range<usize>,
    /// The output besides the text.
    output_bytes: u64,
}

impl Matcher {
    /// The event of at most `bytes_max` that `bytes` begin with, if it repeats the last one. After `None`, nothing matches until
    /// the next event is [noted](Self::note).
    #[inline]
    pub fn next<'a>(&mut self, bytes: &'a [u8], bytes_max: usize) -> Option<Repeated<'a>> {
        let repeated = self.last.as_ref()?.read(&bytes[..bytes.len().min(bytes_max)]);
        match repeated {
            Some(_) => self.misses = 0,
            None => self.last = None,
        }
        repeated
    }

    /// Notes a whole event that was parsed, and had so much output.
    pub fn note(&mut self, endpoint: Endpoint, framing: Framing, event: &[u8], output_bytes: u64) {
        if output_bytes == 0 || framing != Framing::Sse {
            return;
        }
        self.misses += 1;
        // A stream whose events all differ, as those with `logprobs` do, shouldn't be parsed twice.
        if self.misses.is_power_of_two() {
            self.last = Envelope::of(endpoint, event, output_bytes);
        }
    }
}

impl Envelope {
    fn of(endpoint: Endpoint, event: &[u8], output_bytes: u64) -> Option<Self> {
        // After a CR, the event's end would depend on the next byte.
        if event.len() > EVENT_BYTES_MAX || !event.ends_with(b"\n") {
            return None;
        }
        let (_, Cow::Borrowed(data)) = Framing::Sse.data(event) else { return None };
        let data = Json::new(data);
        let (delta, text) = match endpoint {
            Endpoint::ChatCompletions => chat_delta(data)?,
            Endpoint::Messages => messages_delta(data)?,
            _ => return None,
        };
        let text_bytes = text.escaped().filter(|text| !text.is_empty())?.len();
        let output_bytes = output_bytes.checked_sub(text_bytes as u64)?;
        json::check(data.raw()).ok()?;

        let span = |value: Json<'_>| {
            let start = value.raw().as_ptr().addr() - event.as_ptr().addr();
            start..start + value.raw().len()
        };
        let string = span(text);
        let obfuscation = data.get("obfuscation");
        let padding = if obfuscation.escaped().is_some() {
            span(obfuscation)
        } else {
            let brace = span(data).end - 1;
            event[..brace].trim_ascii_end().len()..brace
        };
        (string.end <= padding.start).then(|| Self { event: event.into(), delta, string, padding, output_bytes })
    }

    #[inline]
    fn read<'a>(&self, bytes: &'a [u8]) -> Option<Repeated<'a>> {
        let rest = bytes.strip_prefix(&self.event[..self.string.start])?;
        let (string, rest) = rest.split_at(string_length(rest)?);
        let rest = rest.strip_prefix(&self.event[self.string.end..self.padding.start])?;
        let padding = match self.event[self.padding.start] {
            b'"' => string_length(rest)?,
            _ => rest.iter().position(|byte| *byte != b' ')?,
        };
        let rest = rest[padding..].strip_prefix(&self.event[self.padding.end..])?;

        let text = &string[1..string.len() - 1];
        (!text.is_empty()).then_some(Repeated {
            length: bytes.len() - rest.len(),
            delta: self.delta,
            text,
            output_bytes: self.output_bytes + text.len() as u64,
        })
    }
}

/// The length of the valid JSON string that `bytes` begin with, with its quotes.
pub fn string_length(bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes.strip_prefix(b"\"")?;
    for _ in 0..SHORT_STRING_BYTES {
        rest = match rest {
            [b'"', rest @ ..] => return Some(bytes.len() - rest.len()),
            [b'\\', b'"' | b'\\' | b'n' | b't', rest @ ..] => rest,
            [byte @ b' '..=b'~', rest @ ..] if *byte != b'\\' => rest,
            _ => break,
        };
    }
    json::value_end(bytes, 0).filter(|end| json::check(&bytes[..*end]).is_ok())
}

/// The only text of a chunk, unless the chunk has something that counts again each time it comes.
fn chat_delta(chunk: Json<'_>) -> Option<(Delta, Json<'_>)> {
    let [choices, others @ ..] = chunk.pick(["choices", "usage", "error", "x_groq", "citations", "search_results"]);
    let [delta, message, reason] = only(choices.items())?.pick(["delta", "message", "finish_reason"]);
    if others.into_iter().chain([message, reason]).any(is_filled) {
        return None;
    }

    let member = only(delta.members().filter(|member| *member.key != *b"role" && is_filled(member.value)))?;
    match &*member.key {
        b"content" => Some((Delta::Text, member.value)),
        b"reasoning" | b"reasoning_content" => Some((Delta::Reasoning, member.value)),
        b"tool_calls" => {
            let [index, function] = only(member.value.items())?.pick(["index", "function"]);
            Some((Delta::Arguments(index.count()?), function.get("arguments")))
        }
        _ => None,
    }
}

/// The only text of an event of Messages.
fn messages_delta(event: Json<'_>) -> Option<(Delta, Json<'_>)> {
    let [kind, index, delta] = event.pick(["type", "index", "delta"]);
    if kind.escaped()? != b"content_block_delta" {
        return None;
    }

    let member = only(delta.members().filter(|member| *member.key != *b"type"))?;
    match &*member.key {
        b"text" => Some((Delta::Text, member.value)),
        b"thinking" => Some((Delta::Reasoning, member.value)),
        b"partial_json" => Some((Delta::Arguments(index.count()?), member.value)),
        _ => None,
    }
}

fn is_filled(value: Json<'_>) -> bool {
    !matches!(value.raw(), b"" | b"null" | b"\"\"" | b"[]")
}

fn only<T>(mut items: impl Iterator<Item = T>) -> Option<T> {
    items.next().filter(|_| items.next().is_none())
}
