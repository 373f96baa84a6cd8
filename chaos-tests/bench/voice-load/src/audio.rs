//! One end of a conversation in OpenAI's protocol. Each audio message has the time of its sending as its ID.

use std::{cell::RefCell, convert::Infallible, time::Duration};

use anyhow::{Result, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, interval_at},
};

use crate::Stream;

const INTERVAL: Duration = Duration::from_millis(20);
/// That much PCM at 24 kHz, in base64.
const AUDIO_BYTES: usize = 1280;
/// The audio messages of a response, which then lasts five seconds.
const RESPONSE_MESSAGES: u32 = 250;
const USAGE: &str = r#"{"input_tokens":50,"output_tokens":100,"input_token_details":{"audio_tokens":50},"output_token_details":{"audio_tokens":100}}"#;
const BEFORE_TIME: &str = r#"{"event_id":""#;
const TIME_DIGITS: usize = 12;

const TEXT: u8 = 0x81;
const MASKED: u8 = 0x80;
/// The length follows in two bytes.
const MEDIUM: u8 = 126;

thread_local! {
    /// The microseconds that each audio message took to the other end.
    pub static DELAYS: RefCell<Vec<u64>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, PartialEq)]
pub enum Side {
    Caller,
    Provider,
}

/// `phase`, from 0 to 1, spreads the messages and the responses of all conversations evenly.
pub async fn converse(mut stream: Stream, side: Side, epoch: Instant, phase: f64) -> Result<Infallible> {
    let audio = "A".repeat(AUDIO_BYTES);
    let first = (phase * f64::from(RESPONSE_MESSAGES)) as u32;
    let mut number = first;
    let mut ticks = interval_at(epoch + INTERVAL.mul_f64(phase), INTERVAL);
    let mut received = Vec::with_capacity(2 * AUDIO_BYTES);
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let start = format!("{BEFORE_TIME}{:0TIME_DIGITS$}\"", epoch.elapsed().as_micros());
                let frames = match side {
                    Side::Caller => frame(side, &format!(r#"{start},"type":"input_audio_buffer.append","audio":"{audio}"}}"#)),
                    Side::Provider => response_frames(&start, &audio, number, number == first),
                };
                stream.write_all(&frames).await?;
                stream.flush().await?;
                number += 1;
            }
            read = stream.read_buf(&mut received) => {
                ensure!(read? > 0, "the gateway cut a conversation");
                while let Some(length) = time_frame(&received, epoch)? {
                    received.drain(..length);
                }
            }
        }
    }
}

/// The provider's audio message with this number, with the beginning or end of its response where that is due.
fn response_frames(start: &str, audio: &str, number: u32, is_first: bool) -> Vec<u8> {
    let id = format!("\"resp_{}\"", number / RESPONSE_MESSAGES);
    let mut frames = Vec::new();
    let mut add = |message: String| frames.extend(frame(Side::Provider, &message));

    if is_first || number.is_multiple_of(RESPONSE_MESSAGES) {
        add(format!(r#"{{"type":"response.created","response":{{"id":{id}}}}}"#));
    }
    let place = r#""item_id":"item_1","output_index":0,"content_index":0"#;
    add(format!(r#"{start},"type":"response.output_audio.delta","response_id":{id},{place},"delta":"{audio}"}}"#));
    if (number + 1).is_multiple_of(RESPONSE_MESSAGES) {
        add(format!(r#"{{"type":"response.done","response":{{"id":{id},"status":"completed","usage":{USAGE}}}}}"#));
    }
    frames
}

/// A caller's mask is zero, which spares only this program the work.
fn frame(side: Side, message: &str) -> Vec<u8> {
    let mut frame = match (message.len() as u16).to_be_bytes() {
        [0, length @ ..MEDIUM] => vec![TEXT, length],
        [high, low] => vec![TEXT, MEDIUM, high, low],
    };
    if side == Side::Caller {
        frame[1] |= MASKED;
        frame.extend([0; 4]);
    }
    frame.extend_from_slice(message.as_bytes());
    frame
}

/// If `bytes` begin with a whole frame, notes the delay of its audio and returns its length.
fn time_frame(bytes: &[u8], epoch: Instant) -> Result<Option<usize>> {
    let &[kind, second, high, low, ..] = bytes else { return Ok(None) };
    ensure!(kind == TEXT, "the gateway closed a conversation: {}", bytes.escape_ascii());
    let (mask_at, length) = match second & !MASKED {
        MEDIUM => (4, usize::from(u16::from_be_bytes([high, low]))),
        length => (2, usize::from(length)),
    };
    let payload_at = if second & MASKED == 0 { mask_at } else { mask_at + 4 };
    let Some(payload) = bytes.get(payload_at..payload_at + length) else { return Ok(None) };

    if length > AUDIO_BYTES {
        let mask = &bytes[mask_at..payload_at];
        let digit = |at: usize| payload[at] ^ mask.get(at % 4).unwrap_or(&0);
        let digits: [u8; TIME_DIGITS] = std::array::from_fn(|index| digit(BEFORE_TIME.len() + index));
        let sent: u64 = str::from_utf8(&digits)?.parse()?;
        DELAYS.with_borrow_mut(|delays| delays.push(epoch.elapsed().as_micros() as u64 - sent));
    }
    Ok(Some(payload_at + length))
}
