//! A mock of OpenAI's Chat and Responses, and of Messages. It wants its own key, and reports the same usage for each response.

use std::{
    net::SocketAddr,
    sync::{
        LazyLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::{interval, interval_at, sleep},
};

use super::{
    chat::{END, MESSAGES_PATH, PATH, PIECES, Pace, RESPONSES_PATH, STEADY_GAP},
    turn,
};
use crate::{client::content_length, upstream};

/// The Secret of `compare/llm.yaml`.
pub const KEY: &str = "key-of-the-provider";
pub const INPUT_TOKENS: u64 = 250;
pub const OUTPUT_TOKENS: u64 = 20;
/// In a slow or steady stream, this precedes the microseconds from [`EPOCH`] to the event.
pub const STAMP: char = '@';

pub static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);
static IS_HOLDING: AtomicBool = AtomicBool::new(false);
/// How many requests it has accepted.
pub static ACCEPTED: AtomicU64 = AtomicU64::new(0);
/// How many events with a [`STAMP`] it has sent.
pub static STAMPED: AtomicU64 = AtomicU64::new(0);

const COMMON: &str = r#""id":"chatcmpl-0123456789abcdefghijklmnopqrs","created":1767225600,"model":"small","system_fingerprint":"fp_0123456789""#;
const STREAM_HEAD: &str = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n";

/// While it lives, slow, steady and late streams stay open.
pub struct Holding(());

impl Holding {
    pub fn start() -> Self {
        IS_HOLDING.store(true, Relaxed);
        Self(())
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        IS_HOLDING.store(false, Relaxed);
    }
}

/// The bytes that it sends. They are made once, so that it costs less than a gateway.
#[derive(Clone)]
struct Responses {
    whole: String,
    opening: String,
    pieces: Vec<String>,
    stop: String,
    usage: String,
    end: String,
}

static RESPONSES: LazyLock<Responses> = LazyLock::new(|| {
    let total = INPUT_TOKENS + OUTPUT_TOKENS;
    let usage = format!(
        r#""usage":{{"prompt_tokens":{INPUT_TOKENS},"completion_tokens":{OUTPUT_TOKENS},"total_tokens":{total}}}"#
    );
    let message = format!(r#""message":{{"role":"assistant","content":"{}"}}"#, PIECES.concat());
    let body = format!(
        r#"{{{COMMON},"object":"chat.completion","choices":[{{"index":0,{message},"finish_reason":"stop"}}],{usage}}}"#
    );
    Responses {
        whole: whole(&body),
        opening: STREAM_HEAD.to_owned() + &delta(r#""role":"assistant","content":"""#, "null"),
        pieces: PIECES.iter().map(|piece| content(piece)).collect(),
        stop: delta("", "\"stop\""),
        usage: event(&format!(r#""choices":[],{usage}"#)),
        end: chunk(END) + &chunk(""),
    }
});

static MESSAGES: LazyLock<Responses> = LazyLock::new(|| {
    let event = typed_event;
    let usage = format!(r#""usage":{{"input_tokens":{INPUT_TOKENS},"output_tokens":{OUTPUT_TOKENS}}}"#);
    let head =
        format!(r#""id":"msg_0123456789abcdefghijklmn","type":"message","role":"assistant","model":"small",{usage}"#);
    let stop = r#""stop_reason":"end_turn","stop_sequence":null"#;
    Responses {
        whole: whole(&format!(r#"{{{head},"content":[{{"type":"text","text":"{}"}}],{stop}}}"#, PIECES.concat())),
        opening: STREAM_HEAD.to_owned()
            + &event("message_start", &format!(r#","message":{{{head},"content":[],"stop_reason":null}}"#))
            + &event("content_block_start", r#","index":0,"content_block":{"type":"text","text":""}"#),
        pieces: PIECES.iter().map(|piece| text_delta(piece)).collect(),
        stop: event("content_block_stop", r#","index":0"#),
        usage: event("message_delta", &format!(r#","delta":{{{stop}}},{usage}"#)),
        end: event("message_stop", "") + &chunk(""),
    }
});

static TURN: LazyLock<Responses> = LazyLock::new(|| {
    let call = |members: &str| delta(&format!(r#""tool_calls":[{{"index":0,{members}}}]"#), "null");
    let text = turn::TEXT.iter().map(|text| delta(&format!(r#""content":{text}"#), "null"));
    let start =
        call(r#""id":"call_0123456789abcdefghijklmn","type":"function","function":{"name":"tool_0","arguments":""}"#);
    let arguments = turn::ARGUMENTS.iter().map(|text| call(&format!(r#""function":{{"arguments":{text}}}"#)));
    Responses {
        pieces: text.chain([start]).chain(arguments).collect(),
        stop: delta("", "\"tool_calls\""),
        ..RESPONSES.clone()
    }
});

static MESSAGES_TURN: LazyLock<Responses> = LazyLock::new(|| {
    let piece =
        |index: u8, members| typed_event("content_block_delta", &format!(r#","index":{index},"delta":{{{members}}}"#));
    let text = turn::TEXT.iter().map(|text| piece(0, format!(r#""type":"text_delta","text":{text}"#)));
    let block = r#""type":"tool_use","id":"toolu_0123456789abcdefghijklmn","name":"tool_0","input":{}"#;
    let start = typed_event("content_block_start", &format!(r#","index":1,"content_block":{{{block}}}"#));
    let arguments =
        turn::ARGUMENTS.iter().map(|text| piece(1, format!(r#""type":"input_json_delta","partial_json":{text}"#)));
    Responses {
        pieces: text.chain([MESSAGES.stop.clone(), start]).chain(arguments).collect(),
        stop: typed_event("content_block_stop", r#","index":1"#),
        // Both reasons have the same length, as the chunk's size requires.
        usage: MESSAGES.usage.replace("end_turn", "tool_use"),
        ..MESSAGES.clone()
    }
});

/// A stream of Responses, with IDs as long as OpenAI's.
static ITEMS: LazyLock<Responses> = LazyLock::new(|| {
    let event = |kind: &str, members: &str| {
        chunk(&format!(
            "event: response.{kind}\ndata: {{\"type\":\"response.{kind}\",{members},\"sequence_number\":1}}\n\n"
        ))
    };
    let (id, text) = ("0123456789".repeat(5), PIECES.concat());
    let place = format!(r#""item_id":"msg_{id}","output_index":0,"content_index":0"#);
    let part = |text: &str| format!(r#"{{"type":"output_text","annotations":[],"text":"{text}"}}"#);
    let item = |parts: &str| format!(r#"{{"id":"msg_{id}","type":"message","role":"assistant","content":[{parts}]}}"#);
    let head = format!(r#""id":"resp_{id}","object":"response","created_at":1767225600,"model":"small""#);
    let usage = format!(r#""usage":{{"input_tokens":{INPUT_TOKENS},"output_tokens":{OUTPUT_TOKENS}}}"#);
    let done = item(&part(&text));
    Responses {
        whole: String::new(),
        opening: STREAM_HEAD.to_owned()
            + &event("created", &format!(r#""response":{{{head},"status":"in_progress","output":[]}}"#))
            + &event("output_item.added", &format!(r#""output_index":0,"item":{}"#, item("")))
            + &event("content_part.added", &format!(r#"{place},"part":{}"#, part(""))),
        pieces: PIECES
            .iter()
            .map(|text| event("output_text.delta", &format!(r#"{place},"delta":"{text}","logprobs":[]"#)))
            .collect(),
        stop: event("output_text.done", &format!(r#"{place},"text":"{text}""#))
            + &event("content_part.done", &format!(r#"{place},"part":{}"#, part(&text)))
            + &event("output_item.done", &format!(r#""output_index":0,"item":{done}"#)),
        usage: String::new(),
        end: event("completed", &format!(r#""response":{{{head},"status":"completed","output":[{done}],{usage}}}"#))
            + &chunk(""),
    }
});

/// A response with this JSON.
pub fn whole(body: &str) -> String {
    format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

fn chunk(text: &str) -> String {
    format!("{:x}\r\n{text}\r\n", text.len())
}

fn event(members: &str) -> String {
    chunk(&format!("data: {{{COMMON},\"object\":\"chat.completion.chunk\",{members}}}\n\n"))
}

/// One of Messages.
fn typed_event(kind: &str, members: &str) -> String {
    chunk(&format!("event: {kind}\ndata: {{\"type\":\"{kind}\"{members}}}\n\n"))
}

fn delta(members: &str, finish_reason: &str) -> String {
    event(&format!(r#""choices":[{{"index":0,"delta":{{{members}}},"finish_reason":{finish_reason}}}]"#))
}

fn content(text: &str) -> String {
    delta(&format!(r#""content":"{text}""#), "null")
}

/// The same in Messages.
fn text_delta(text: &str) -> String {
    typed_event("content_block_delta", &format!(r#","index":0,"delta":{{"type":"text_delta","text":"{text}"}}"#))
}

/// Starts on a free port.
pub fn start() -> Result<SocketAddr> {
    upstream::listen(0, serve)
}

/// It closes the connection of a wrong request, which fails the benchmark.
pub async fn serve(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
    let (mut received, authorization) = (Vec::with_capacity(2048), format!("Bearer {KEY}"));
    while stream.read_buf(&mut received).await? > 0 {
        // SMG routes only to models that the provider lists.
        if received.starts_with(b"GET /v1/models ") && received.ends_with(b"\r\n\r\n") {
            stream.write_all(whole(r#"{"object":"list","data":[{"id":"fast","object":"model"}]}"#).as_bytes()).await?;
            stream.flush().await?;
            received.clear();
            continue;
        }
        let Some((body, is_messages)) = body(&received, &authorization)? else { continue };
        // A translation may put the system prompt last.
        let start = body.get(..200).filter(|_| !is_messages).unwrap_or(body);
        let pace = Pace::ALL.into_iter().find(|pace| start.contains(pace.word()));
        let pace = pace.context("the prompt names no pace")?;
        let responses = match (is_messages, pace) {
            (true, Pace::Turn | Pace::PacedTurn) => &*MESSAGES_TURN,
            (true, _) => &*MESSAGES,
            (false, Pace::Turn | Pace::PacedTurn) => &*TURN,
            _ if body.starts_with(r#"{"input""#) => &*ITEMS,
            _ => &*RESPONSES,
        };
        ACCEPTED.fetch_add(1, Relaxed);
        if pace == Pace::Whole {
            stream.write_all(responses.whole.as_bytes()).await?;
        } else {
            let has_usage = is_messages || body.contains("\"include_usage\"");
            let piece = if is_messages { text_delta } else { content };
            send_events(&mut stream, responses, piece, pace, has_usage).await?;
        }
        stream.flush().await?;
        received.clear();
    }
    Ok(())
}

/// The request's body, once it is complete, and whether it is for Messages.
fn body<'a>(received: &'a [u8], authorization: &str) -> Result<Option<(&'a str, bool)>> {
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut request = httparse::Request::new(&mut headers);
    let httparse::Status::Complete(head) = request.parse(received)? else { return Ok(None) };
    let is_messages = request.path == Some(MESSAGES_PATH);
    let key = if is_messages { KEY } else { authorization };
    let has_key = request.headers.iter().any(|header| header.value == key.as_bytes());
    ensure!(has_key && (is_messages || matches!(request.path, Some(PATH | RESPONSES_PATH))), "a wrong key or path");
    let length = content_length(request.headers).context("no length")?;
    Ok(received.get(head..head + length).map(str::from_utf8).transpose()?.map(|body| (body, is_messages)))
}

/// Streams take the milliseconds of a gap in turn. Otherwise a gateway that opens them in bursts would get their events in
/// bursts too, which are cheaper.
fn first_steady_event() -> Instant {
    static STREAMS: AtomicU64 = AtomicU64::new(0);
    let gap_ms = STEADY_GAP.as_millis() as u64;
    let next_gap_ms = (EPOCH.elapsed().as_millis() as u64 / gap_ms + 1) * gap_ms;
    *EPOCH + Duration::from_millis(next_gap_ms + STREAMS.fetch_add(1, Relaxed) % gap_ms)
}

/// Each event is a write of its own.
async fn send_events(
    stream: &mut (impl AsyncWrite + Unpin),
    responses: &Responses,
    piece: fn(&str) -> String,
    pace: Pace,
    has_usage: bool,
) -> Result<()> {
    let Responses { opening, pieces, stop, usage, end, .. } = responses;
    stream.write_all(opening.as_bytes()).await?;
    while pace == Pace::Late && IS_HOLDING.load(Relaxed) {
        sleep(Duration::from_millis(100)).await;
    }
    stream.write_all(pieces[0].as_bytes()).await?;
    if pace == Pace::Pausing {
        sleep(Duration::from_millis(2)).await;
    } else if matches!(pace, Pace::Slow | Pace::Steady) {
        let second = Duration::from_secs(1);
        let mut ticks = match pace {
            Pace::Slow => interval_at((Instant::now() + second).into(), second),
            _ => interval_at(first_steady_event().into(), STEADY_GAP),
        };
        while IS_HOLDING.load(Relaxed) {
            ticks.tick().await;
            STAMPED.fetch_add(1, Relaxed);
            stream.write_all(piece(&format!("{STAMP}{} ", EPOCH.elapsed().as_micros())).as_bytes()).await?;
        }
    }
    let mut gaps = (pace == Pace::PacedTurn).then(|| interval(Duration::from_millis(6)));
    for event in pieces[1..].iter().chain([stop]).chain(has_usage.then_some(usage)).chain([end]) {
        if let Some(gaps) = &mut gaps {
            gaps.tick().await;
        }
        stream.write_all(event.as_bytes()).await?;
    }
    Ok(())
}
