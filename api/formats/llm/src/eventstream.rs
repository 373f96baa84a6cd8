//! The messages of `application/vnd.amazon.eventstream`: a prelude of 12 bytes, headers, a payload and a checksum.

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::json::{self, Json};

/// The type of InvokeModel's events, each of which wraps one in the model's own format.
pub const CHUNK: &str = "chunk";
const PRELUDE_BYTES: usize = 12;
const STRING: u8 = 7;

/// The type of a message, and its payload. Checksums are left to the caller's SDK.
pub fn read(message: &[u8]) -> Option<(&[u8], &[u8])> {
    let headers_length = u32::from_be_bytes(*message.get(4..)?.first_chunk()?) as usize;
    let content = message.get(PRELUDE_BYTES..message.len().checked_sub(4)?)?;
    let (mut headers, payload) = content.split_at_checked(headers_length)?;
    while let Some((length, rest)) = headers.split_first() {
        let (name, rest) = rest.split_at_checked((*length).into())?;
        let (length, rest) = match rest.split_first()? {
            (0 | 1, rest) => (0, rest),
            (kind @ 2..=5, rest) => (1 << (kind - 2), rest),
            (8, rest) => (8, rest),
            (9, rest) => (16, rest),
            (_, rest) => rest.split_first_chunk().map(|(length, rest)| (u16::from_be_bytes(*length).into(), rest))?,
        };
        let (value, rest) = rest.split_at_checked(length)?;
        if matches!(name, b":event-type" | b":exception-type" | b":error-code") {
            return Some((value, payload));
        }
        headers = rest;
    }
    None
}

/// A message that makes SDKs raise the exception of this type.
pub fn exception(kind: &str, payload: &[u8]) -> Vec<u8> {
    write("exception", (":exception-type", kind), payload)
}

/// A message with an event of this type.
pub fn event(kind: &str, payload: &[u8]) -> Vec<u8> {
    write("event", (":event-type", kind), payload)
}

/// The model's event in the payload of a [`CHUNK`], and the padding that hides its length.
pub fn read_chunk(payload: &[u8]) -> Option<(Vec<u8>, String)> {
    let [bytes, padding] = Json::new(payload).pick(["bytes", "p"]);
    Some((BASE64_STANDARD.decode(&*bytes.text()?).ok()?, padding.text().unwrap_or_default().into_owned()))
}

/// A message with a [`CHUNK`].
pub fn chunk(data: &[u8], padding: &str) -> Vec<u8> {
    let padding = if padding.is_empty() { String::new() } else { format!(r#","p":{}"#, json::string(padding)) };
    event(CHUNK, format!(r#"{{"bytes":"{}"{padding}}}"#, BASE64_STANDARD.encode(data)).as_bytes())
}

fn write(message_type: &str, kind: (&str, &str), payload: &[u8]) -> Vec<u8> {
    let mut headers = Vec::new();
    for (name, value) in [kind, (":content-type", "application/json"), (":message-type", message_type)] {
        headers.push(name.len() as u8);
        headers.extend(name.bytes().chain([STRING]).chain((value.len() as u16).to_be_bytes()).chain(value.bytes()));
    }
    let lengths = [PRELUDE_BYTES + headers.len() + payload.len() + 4, headers.len()];
    let mut message = lengths.map(|length| (length as u32).to_be_bytes()).concat();
    message.extend(crc32fast::hash(&message).to_be_bytes());
    message.extend(headers.iter().chain(payload));
    message.extend(crc32fast::hash(&message).to_be_bytes());
    message
}
