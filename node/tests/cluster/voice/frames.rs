//! The WebSocket under a conversation: handshakes, fragments, invalid frames, bounds and closing.

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::support::{
    fixtures::{llm::count, metrics::value, streams::upgrade},
    http::{Connection, get},
    llm::Gateway,
    soon, until,
    voice::{self, BINARY, CLOSE, FINAL, Frame, LIVE, PING, PONG, Peer, Provider, REALTIME, TEXT, events},
};

const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The first bytes of a text's fragments, of which the last is [`FINAL`].
const FIRST: u8 = TEXT & !FINAL;
const MIDDLE: u8 = 0;

struct Site {
    gateway: Gateway,
    provider: Provider,
    bearer: String,
}

impl Site {
    async fn start(flags: &[&str]) -> Self {
        let gateway = Gateway::with(flags, &[]).await;
        let provider = Provider::start().await;
        let llm = json!({ "limits": { "maxRequestBytes": MESSAGE_BYTES_MAX } });
        gateway.apply(&[provider.service(&gateway, "ai", llm)]).await;
        Self { bearer: format!("Bearer {}", gateway.ann), gateway, provider }
    }

    async fn connect(&self, target: &str) -> Peer {
        voice::connect(self.gateway.nodes[0].http, "ai", target, &[("Authorization", &self.bearer)]).await.unwrap()
    }

    /// The caller's end and the provider's.
    async fn converse(&self) -> (Peer, Peer) {
        (self.connect(REALTIME).await, self.provider.accept().await.1)
    }

    async fn until_buffered(&self, is_expected: fn(f64) -> bool) {
        let address = self.gateway.nodes[0].process().metrics.unwrap();
        let series = r#"octelium_pool_used{octelium_pool="buffered_bytes",octelium_when_full="refuse"}"#;
        until("the expected use of memory", async || {
            let page = Connection::plain(address).await.call(&get("metrics", "/metrics")).await.text();
            is_expected(value(&page, series)).then_some(())
        })
        .await;
    }
}

fn audio(bytes: usize) -> Value {
    json!({ "type": "input_audio_buffer.append", "audio": "A".repeat(bytes) })
}

/// The header of a caller's frame, with a mask of zero.
fn header(kind: u8, length: u64) -> Vec<u8> {
    [&[kind, 0xff][..], &length.to_be_bytes(), &[0; 4]].concat()
}

async fn assert_refused(caller: &mut Peer, close_code: u16, code: &str) {
    assert_eq!(caller.next().await["type"], "error");
    let (found, reason) = caller.closed().await;
    assert!(found == close_code && reason.starts_with(code), "{found} {reason}, and not {close_code} {code}");
    assert_eq!(caller.frame().await, None);
}

#[tokio::test]
async fn messages_arrive_whole_and_bad_ones_close_with_a_reason() {
    let site = Site::start(&["--buffered-bytes-max", "2097152"]).await;
    each_hop_has_its_own_handshake(&site).await;
    fragments_are_joined_around_pings(&site).await;
    a_close_passes_on_after_the_last_message(&site).await;
    bad_frames_of_a_caller_reach_no_provider(&site).await;
    bad_frames_of_a_provider_reach_no_caller(&site).await;
    large_messages_hold_memory_only_on_their_way(&site).await;
}

async fn each_hop_has_its_own_handshake(site: &Site) {
    let headers = [
        ("Authorization", site.bearer.as_str()),
        ("Sec-WebSocket-Extensions", "permessage-deflate"),
        ("Sec-WebSocket-Protocol", "other, realtime"),
    ];
    let (answer, _caller) = voice::handshake(site.gateway.nodes[0].http, "ai", REALTIME, &headers).await;
    assert_eq!(answer.header("sec-websocket-protocol"), "realtime");
    assert_eq!(answer.header("sec-websocket-extensions"), "");
    let (offer, _provider) = site.provider.accept().await;
    assert_eq!(offer.header("sec-websocket-protocol"), "");
    assert_eq!(offer.header("sec-websocket-extensions"), "");

    for (call, sentence) in [
        (get("ai", REALTIME), "needs a WebSocket"),
        (upgrade("ai", REALTIME).header("Sec-WebSocket-Version", "8"), "must be 13"),
        (upgrade("ai", LIVE).header("Sec-WebSocket-Key", "c2hvcnQ="), "must be 16 bytes"),
    ] {
        let response = Connection::plain(site.gateway.nodes[0].http).await.call(&call.token(&site.gateway.ann)).await;
        assert!(response.text().contains(sentence), "{}", response.text());
    }
}

async fn fragments_are_joined_around_pings(site: &Site) {
    async fn check(sender: &mut Peer, receiver: &mut Peer) {
        let message = r#"{"event_id":"é","type":"input_audio_buffer.clear"}"#.as_bytes();
        // Within the character.
        let (start, end) = message.split_at(14);
        for (kind, payload) in [(FIRST, start), (PING, &b"there?"[..]), (MIDDLE, &[]), (FINAL, end), (BINARY, message)]
        {
            for byte in sender.encode(kind, payload) {
                sender.send_raw(&[byte]).await;
            }
        }

        assert_eq!(sender.frame().await, Some(Frame { kind: PONG, payload: b"there?".to_vec() }));
        for kind in [TEXT, BINARY] {
            assert_eq!(receiver.frame().await, Some(Frame { kind, payload: message.to_vec() }));
        }
    }

    let (mut caller, mut provider) = site.converse().await;
    check(&mut caller, &mut provider).await;
    check(&mut provider, &mut caller).await;
}

async fn a_close_passes_on_after_the_last_message(site: &Site) {
    let (mut caller, mut provider) = site.converse().await;
    caller.send(&audio(4)).await;
    caller.send_frame(CLOSE, b"").await;
    assert_eq!(provider.next().await, audio(4));
    for peer in [&mut provider, &mut caller] {
        assert_eq!(peer.frame().await, Some(Frame { kind: CLOSE, payload: Vec::new() }));
    }

    let mut caller = site.connect(LIVE).await;
    caller.send(&events::setup("live")).await;
    let (head, mut provider) = site.provider.accept().await;
    let key = head.header("x-goog-api-key");
    provider.send(&json!({ "setupComplete": {} })).await;
    provider.close(4003, &format!("Suspended: {key}")).await;
    assert_eq!(caller.next().await, json!({ "setupComplete": {} }));
    let (code, reason) = caller.closed().await;
    assert!(code == 4003 && reason.starts_with("Suspended") && !reason.contains(key), "{code} {reason}");
    assert_eq!(provider.closed().await.0, 4003);
}

async fn bad_frames_of_a_caller_reach_no_provider(site: &Site) {
    let mut live = site.connect(LIVE).await;
    let misplaced = json!({ "type": "response.cancel", "session": {} }).to_string();
    let compressed = TEXT | 0x40;
    for (bytes, close_code, code) in [
        (vec![TEXT, 2, b'{', b'}'], 1002, "REQUEST_MALFORMED"),
        (live.encode(compressed, b"{}"), 1002, "REQUEST_MALFORMED"),
        (live.encode(FINAL, b"{}"), 1002, "REQUEST_MALFORMED"),
        ([live.encode(FIRST, b""), live.encode(TEXT, b"{}")].concat(), 1002, "REQUEST_MALFORMED"),
        (header(PING, 126), 1002, "REQUEST_MALFORMED"),
        (live.encode(TEXT, b"\"\xff\""), 1007, "BODY_INVALID"),
        (live.encode(TEXT, b"{\"type\":"), 1007, "BODY_INVALID"),
        (live.encode(TEXT, misplaced.as_bytes()), 1008, "PROMPT_INVALID"),
        (header(TEXT, u64::MAX), 1009, "BODY_TOO_LARGE"),
        ([live.encode(FIRST, b"{"), header(FINAL, MESSAGE_BYTES_MAX as u64)].concat(), 1009, "BODY_TOO_LARGE"),
    ] {
        let (mut caller, mut provider) = site.converse().await;
        caller.send_raw(&bytes).await;
        assert_refused(&mut caller, close_code, code).await;
        assert_eq!(provider.frame().await.unwrap().close(), Some((1001, String::new())));
    }

    // Gemini's callers get no event before the Close.
    live.send_raw(&header(TEXT, u64::MAX)).await;
    assert_eq!(live.frame().await.unwrap().close().unwrap().0, 1009);
}

async fn bad_frames_of_a_provider_reach_no_caller(site: &Site) {
    for (bytes, code) in [
        (header(TEXT, u64::MAX), "UPSTREAM_MALFORMED"),
        (vec![TEXT, 1, 0xff], "UPSTREAM_MALFORMED"),
        (vec![TEXT, 2, b'{'], "UPSTREAM_CLOSED"),
    ] {
        let (mut caller, mut provider) = site.converse().await;
        provider.send_raw(&bytes).await;
        drop(provider);
        assert_refused(&mut caller, 1011, code).await;
    }

    // This cause is private, and the sentence that names its record is too long for a Close.
    let (mut caller, mut provider) = site.converse().await;
    provider.send_frame(TEXT, b"no JSON").await;
    let event = caller.next().await;
    let (_, reason) = caller.closed().await;
    assert!(reason.ends_with(&format!("({})", event["event_id"].as_str().unwrap())), "{reason}: {event}");
}

async fn large_messages_hold_memory_only_on_their_way(site: &Site) {
    let (mut caller, mut provider) = site.converse().await;
    let message = audio(300_000);
    let frame = caller.encode(TEXT, message.to_string().as_bytes());
    let (start, end) = frame.split_at(300_000);
    caller.send_raw(start).await;
    site.until_buffered(|bytes| bytes >= 300_000.0).await;

    let (mut other, _provider) = site.converse().await;
    other.send(&audio(1_000_000)).await;
    assert_refused(&mut other, 1013, "OVERLOADED").await;

    caller.send_raw(end).await;
    assert_eq!(provider.next().await, message);
    site.until_buffered(|bytes| bytes == 0.0).await;
}

#[tokio::test]
async fn a_caller_who_never_reads_or_never_speaks_is_closed() {
    let site = Site::start(&["--write-timeout", "1s", "--upgraded-idle-timeout", "1s"]).await;
    let (mut silent, _provider) = site.converse().await;
    let (mut caller, mut provider) = site.converse().await;
    let node = &site.gateway.nodes[0];
    let memory_mib = node.peak_memory();

    provider.pass(&events::created("endless"), &mut caller).await;
    let frame = provider.encode(TEXT, events::delta("endless").to_string().as_bytes());
    let (mut from_gateway, mut to_gateway) = provider.stream.get_mut().split();
    let flood = async { while to_gateway.write_all(&frame).await.is_ok() {} };
    tokio::select! {
        () = flood => panic!("the response wasn't cancelled"),
        kind = soon("the cancellation", from_gateway.read_u8()) => assert_eq!(kind.unwrap(), TEXT),
    }
    drop(provider);

    let is_last = |record: &Value| record["entry"]["info"]["llm"]["http"]["response"]["code"] == 101;
    until("the last record", async || node.records("The caller didn't read").into_iter().find(is_last)).await;
    let charged = node.records("").into_iter().filter(|record| count(&record["entry"]["info"]["llm"]["cost"]) > 0);
    assert_eq!(charged.count(), 1);
    assert!(node.peak_memory() < memory_mib + 32, "from {memory_mib} to {} MiB", node.peak_memory());
    assert_refused(&mut silent, 1008, "REQUEST_TIMEOUT: The WebSocket was silent").await;
}
