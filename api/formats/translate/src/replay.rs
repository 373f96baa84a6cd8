//! Turns a complete response into a stream of the same format, and back, for the cache. This doesn't go through the inner form:
//! members are copied whether or not they are known.

mod chat;
mod messages;
mod responses;

use std::borrow::Cow;

use octelium_llm::{
    Endpoint, Framing, Position, Reading,
    json::{self, Json},
};

use crate::{
    out::{Plain, put},
    response::Events,
};

/// What a response has that its other shape would lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the response has {0}")]
pub struct Lossy(pub &'static str);

const NO_JSON: Lossy = Lossy("invalid JSON");
const NO_END: Lossy = Lossy("no orderly end");
const NO_FORMAT: Lossy = Lossy("a format that isn't replayed");

/// The server-sent events of a whole response. `with_usage` is Chat's `include_usage`.
///
/// # Errors
/// If they couldn't say all that it says.
pub fn to_stream(endpoint: Endpoint, whole: &[u8], with_usage: bool) -> Result<Vec<u8>, Lossy> {
    json::check(whole).map_err(|_| NO_JSON)?;
    let reading = Reading::of_whole(endpoint, whole);
    reading.finish_reason().filter(|_| reading.failure.is_none()).ok_or(NO_END)?;
    // A line break would end an event's data. In JSON, it is never within a string.
    let line: Vec<u8> = whole.iter().copied().filter(|byte| !matches!(byte, b'\n' | b'\r')).collect();
    let (whole, mut events) = (Json::new(&line), Events::default());
    match endpoint {
        Endpoint::ChatCompletions => chat::to_stream(&mut events.bytes, whole, with_usage)?,
        Endpoint::Messages => messages::to_stream(&mut events, whole),
        Endpoint::Responses => responses::to_stream(&mut events, whole)?,
        _ => return Err(NO_FORMAT),
    }
    Ok(events.bytes)
}

/// The whole response that some server-sent events make up.
///
/// # Errors
/// If they are incomplete, or say more than it could.
pub fn to_whole(endpoint: Endpoint, mut sse: &[u8]) -> Result<Vec<u8>, Lossy> {
    let (mut position, mut reading) = (Position::start(Framing::Sse), Reading::default());
    let mut events: Vec<Cow<'_, [u8]>> = Vec::new();
    while !sse.is_empty() {
        let event;
        (event, sse) = sse.split_at(position.advance(sse).unwrap_or(sse.len()));
        let (_, data) = Framing::Sse.data(event);
        if !data.trim_ascii().is_empty() {
            reading.add(endpoint, b"", Json::new(&data));
            if data.trim_ascii() != b"[DONE]" {
                json::check(&data).map_err(|_| NO_JSON)?;
                events.push(data);
            }
        }
    }
    reading.finish_reason().filter(|_| reading.is_complete && reading.failure.is_none()).ok_or(NO_END)?;
    let events = events.iter().map(|data| Json::new(data));
    match endpoint {
        Endpoint::ChatCompletions => chat::to_whole(events),
        Endpoint::Messages => messages::to_whole(events),
        Endpoint::Responses => responses::to_whole(events),
        _ => Err(NO_FORMAT),
    }
}

/// Copies the members of an object but for some.
pub(crate) fn copy_except(out: &mut Vec<u8>, object: Json<'_>, except: &[&str]) {
    for member in object.members().filter(|member| !except.iter().any(|name| *name.as_bytes() == *member.key)) {
        put!(out, r#""$":$,"#, Plain(&member.key), member.value);
    }
}

/// An object whose members later events replace, unless with `null`.
#[derive(Default)]
struct Merged<'a>(std::collections::BTreeMap<Cow<'a, [u8]>, Json<'a>>);

impl<'a> Merged<'a> {
    fn add(&mut self, object: Json<'a>, except: &[&str]) {
        for member in object.members().filter(|member| !except.iter().any(|name| *name.as_bytes() == *member.key)) {
            let kept = self.0.entry(member.key).or_default();
            *kept = if member.value.is_set() { member.value } else { *kept };
        }
    }

    fn write(&self, out: &mut Vec<u8>) {
        self.0.iter().for_each(|(key, value)| put!(out, r#""$":$,"#, Plain(key), value));
    }
}
