//! Conversations in OpenAI's Realtime API, and their mock provider.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use anyhow::{Result, ensure};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
    time::sleep,
};

use super::{
    caller::{Caller, Callers},
    control::text,
    request,
};
use crate::{
    gateways::DOMAIN,
    llm::provider::{ACCEPTED, INPUT_TOKENS, OUTPUT_TOKENS},
    upstream::WEBSOCKET_KEY,
};

const TEXT: u8 = 0x81;
const CLOSE: u8 = 0x88;
const MASKED: u8 = 0x80;
/// The length follows in two bytes.
const MEDIUM: u8 = 126;
const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: websocket";
/// 20 ms of PCM at 24 kHz, in base64.
const AUDIO_BYTES: usize = 1280;
/// In each direction, for each response.
const AUDIO_MESSAGES: usize = 10;

pub fn start(callers: &mut Callers) {
    callers.add("voice: 50 responses with a key", 15_000, async |caller| converse(caller, &caller.soak.key, 50).await);
    callers.add("voice: 2 responses with a client secret", 1000, async |caller| {
        let body = json!({ "expires_after": { "seconds": 60 }, "session": { "type": "realtime", "model": "voice" } });
        let request = request("voice", "/v1/realtime/client_secrets", &caller.soak.key, &body.to_string());
        let secret = text(&serde_json::from_str(&caller.expect(&request, 200, "").await?.body)?, "/value")?;
        caller.move_on();
        converse(caller, &secret, 2).await
    });
}

/// Every fourth caller vanishes instead of closing.
async fn converse(caller: &Caller, key: &str, responses: usize) -> Result<()> {
    let handshake = format!(
        "GET /v1/realtime?model=voice HTTP/1.1\r\nHost: voice.{DOMAIN}\r\nAuthorization: Bearer {key}\r\n{UPGRADE}\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {WEBSOCKET_KEY}\r\n\r\n"
    );
    let mut connection = caller.connect().await?;
    connection.exchange(&handshake).await?.expect(101, "")?;

    let audio = json!({ "type": "input_audio_buffer.append", "audio": "A".repeat(AUDIO_BYTES) });
    let mut question = frame(MASKED, &audio).repeat(AUDIO_MESSAGES);
    question.extend(frame(MASKED, &json!({ "type": "response.create" })));
    for _ in 0..responses {
        caller.member().owe(1);
        connection.write_and_await(&question, "response.done").await?;
        // A speaker pauses between turns.
        sleep(Duration::from_millis(300)).await;
    }

    if caller.round % 4 != 3 {
        connection.write(&[CLOSE, MASKED, 0, 0, 0, 0]).await?;
        connection.end().await;
    }
    Ok(())
}

/// `mask_bit` is [`MASKED`] for a caller, whose mask is zero.
fn frame(mask_bit: u8, message: &Value) -> Vec<u8> {
    let message = message.to_string();
    let mut frame = match (message.len() as u16).to_be_bytes() {
        [0, length @ ..MEDIUM] => vec![TEXT, mask_bit | length],
        [high, low] => vec![TEXT, mask_bit | MEDIUM, high, low],
    };
    if mask_bit == MASKED {
        frame.extend([0; 4]);
    }
    frame.extend_from_slice(message.as_bytes());
    frame
}

/// The provider. It closes a conversation that has lost audio.
pub async fn serve(stream: TcpStream) -> Result<()> {
    let mut stream = BufReader::new(stream);
    accept(&mut stream).await?;

    let mut heard = 0;
    while let Some(message) = read_message(&mut stream).await? {
        match message["type"].as_str() {
            Some("input_audio_buffer.append") => heard += 1,
            Some("session.update") => {
                stream
                    .write_all(&frame(0, &json!({ "type": "session.updated", "session": message["session"] })))
                    .await?;
            }
            _ => {
                ensure!(message["type"] == "response.create" && std::mem::take(&mut heard) == AUDIO_MESSAGES);
                stream.write_all(&respond()).await?;
            }
        }
    }
    Ok(stream.write_all(&[CLOSE, 0]).await?)
}

async fn accept(stream: &mut BufReader<TcpStream>) -> Result<()> {
    let mut key = String::new();
    let mut lines = (&mut *stream).lines();
    while let Some(line) = lines.next_line().await?.filter(|line| !line.is_empty()) {
        if let Some((_, value)) =
            line.split_once(": ").filter(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-key"))
        {
            key = format!("{value}258EAFA5-E914-47DA-95CA-C5AB0DC85B11");
        }
    }

    let hash = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, key.as_bytes()));
    let head = format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}\r\nSec-WebSocket-Accept: {hash}\r\n\r\n");
    Ok(stream.write_all(head.as_bytes()).await?)
}

/// `None` once the gateway closes the conversation.
async fn read_message(stream: &mut BufReader<TcpStream>) -> Result<Option<Value>> {
    loop {
        let kind = stream.read_u8().await?;
        let length = match stream.read_u8().await? & !MASKED {
            MEDIUM => stream.read_u16().await?,
            length => length.into(),
        };
        let mask = stream.read_u32().await?.to_be_bytes();
        let mut payload = vec![0; length.into()];
        stream.read_exact(&mut payload).await?;
        payload.iter_mut().zip(mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);

        match kind {
            TEXT => return Ok(Some(serde_json::from_slice(&payload)?)),
            CLOSE => return Ok(None),
            _ => {}
        }
    }
}

fn respond() -> Vec<u8> {
    let id = format!("resp_{}", ACCEPTED.fetch_add(1, Relaxed));
    let created = json!({ "type": "response.created", "response": { "id": id } });
    let audio = json!({ "type": "response.output_audio.delta", "response_id": id, "delta": "A".repeat(AUDIO_BYTES) });
    let usage = json!({ "input_tokens": INPUT_TOKENS, "output_tokens": OUTPUT_TOKENS });
    let done = json!({ "type": "response.done", "response": { "id": id, "status": "completed", "usage": usage } });
    [frame(0, &created), frame(0, &audio).repeat(AUDIO_MESSAGES), frame(0, &done)].concat()
}
