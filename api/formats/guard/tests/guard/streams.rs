//! Streams in all formats.

use bytes::Bytes;
use octelium_guard::{
    Action, Error, Matcher, Scanner,
    service::Format,
    stream::{Batch, Sieve, Splitter, Writer},
};
use octelium_llm::{Framing, eventstream};
use serde_json::{Value, json};

use super::{CARD, aws_key, built_in, redactor, scanner};

/// Each has the pointers to a piece of text and to one of arguments.
pub const FORMATS: [(&str, [&str; 2]); 8] = [
    ("chat", ["/choices/0/delta/content", "/choices/0/delta/tool_calls/0/function/arguments"]),
    ("responses", ["/delta", "/delta"]),
    ("messages", ["/delta/text", "/delta/partial_json"]),
    ("gemini", ["/candidates/0/content/parts/0/text", ""]),
    ("array", ["/candidates/0/content/parts/0/text", ""]),
    ("converse", ["/delta/text", "/delta/toolUse/input"]),
    ("invoke", ["/delta/text", "/delta/partial_json"]),
    ("nova", ["/contentBlockDelta/delta/text", "/contentBlockDelta/delta/toolUse/input"]),
];

/// The events of an answer with these pieces, each with its type.
fn events(format: &str, pieces: &[&str], is_call: bool) -> Vec<(&'static str, Value)> {
    let chat = |delta, reason: Value| {
        ("", json!({ "id": "c", "choices": [{ "index": 0, "delta": delta, "finish_reason": reason }] }))
    };
    let piece = |text: &&str| match (format, is_call) {
        ("chat", false) => chat(json!({ "content": text }), Value::Null),
        ("chat", true) => {
            chat(json!({ "tool_calls": [{ "index": 0, "function": { "arguments": text } }] }), Value::Null)
        }
        ("responses", false) => ("response.output_text.delta", json!({ "output_index": 0, "delta": text })),
        ("responses", true) => ("response.function_call_arguments.delta", json!({ "output_index": 0, "delta": text })),
        ("messages", false) => ("content_block_delta", json!({ "index": 0, "delta": { "text": text } })),
        ("messages", true) => ("content_block_delta", json!({ "index": 0, "delta": { "partial_json": text } })),
        ("converse", false) => ("contentBlockDelta", json!({ "contentBlockIndex": 0, "delta": { "text": text } })),
        ("converse", true) => {
            ("contentBlockDelta", json!({ "contentBlockIndex": 0, "delta": { "toolUse": { "input": text } } }))
        }
        _ => ("", json!({ "candidates": [{ "content": { "parts": [{ "text": text }] } }] })),
    };
    let whole = json!({ if is_call { "arguments" } else { "text" }: pieces.concat() });
    let (first, last) = match format {
        "chat" => (vec![chat(json!({ "role": "assistant" }), Value::Null)], vec![chat(json!({}), json!("stop"))]),
        "responses" => (
            vec![
                ("response.created", json!({ "response": { "id": "r" } })),
                (
                    "response.content_part.added",
                    json!({ "item_id": "m", "output_index": 0, "part": { "type": "output_text" } }),
                ),
            ],
            vec![("response.completed", json!({ "response": { "output": [whole] } }))],
        ),
        "messages" => (
            vec![("message_start", json!({})), ("content_block_start", json!({ "index": 0 }))],
            vec![("content_block_stop", json!({ "index": 0 })), ("message_stop", json!({}))],
        ),
        "converse" => {
            (vec![("messageStart", json!({}))], vec![("contentBlockStop", json!({ "contentBlockIndex": 0 }))])
        }
        _ => (vec![], vec![("", json!({ "candidates": [{ "finishReason": "STOP" }] }))]),
    };
    first.into_iter().chain(pieces.iter().map(piece)).chain(last).collect()
}

fn chunks(events: impl Iterator<Item = Value>) -> (Framing, Vec<u8>) {
    (Framing::EventStream, events.flat_map(|json| eventstream::chunk(json.to_string().as_bytes(), "abc")).collect())
}

pub fn stream(format: &str, pieces: &[&str], is_call: bool) -> (Framing, Vec<u8>) {
    let inner = match format {
        "invoke" => "messages",
        "nova" => "converse",
        _ => format,
    };
    let all = events(inner, pieces, is_call).into_iter();
    let sse = |(kind, mut json): (&str, Value)| match kind {
        "" => format!("data: {json}\n\n"),
        _ => {
            json["type"] = kind.into();
            format!("event: {kind}\ndata: {json}\n\n")
        }
    };
    match format {
        "invoke" => chunks(all.map(|(kind, mut json)| {
            json["type"] = kind.into();
            json
        })),
        "nova" => chunks(all.map(|(kind, json)| json!({ kind: json }))),
        "converse" => (
            Framing::EventStream,
            all.flat_map(|(kind, json)| eventstream::event(kind, json.to_string().as_bytes())).collect(),
        ),
        "array" => (
            Framing::Array,
            format!("[{}]", all.map(|(_, json)| json.to_string()).collect::<Vec<_>>().join(",\r\n")).into(),
        ),
        _ => (Framing::Sse, all.map(sse).collect::<String>().into()),
    }
}

/// What the caller gets of a stream that arrives in pieces of this size, and why it ends early.
pub fn guard(scanner: Scanner, (framing, bytes): &(Framing, Vec<u8>), size: usize) -> (Vec<u8>, Option<Error>) {
    let (mut splitter, mut sieve, mut writer) =
        (Splitter::new(*framing, 1 << 20), Sieve::new(scanner), Writer::new(*framing, true));
    let mut events = Vec::new();
    let mut run = || {
        for mut piece in bytes.chunks(size).map(Bytes::copy_from_slice) {
            while let Some(event) = splitter.next(&mut piece)? {
                sieve.push(Some(event), &mut events)?;
            }
        }
        splitter.end()?.into_iter().map(Some).chain([None]).try_for_each(|event| sieve.push(event, &mut events))
    };
    let (error, mut out) = (run().err(), Vec::new());
    events.iter().for_each(|event| writer.write(event, &mut out));
    if matches!(error, Some(Error::Denied(_))) {
        writer.cut_off(&mut out);
    }
    (out, error)
}

/// The strings at this pointer, joined.
pub fn joined(framing: Framing, bytes: &[u8], pointer: &str) -> String {
    let (mut splitter, mut rest) = (Splitter::new(framing, usize::MAX), Bytes::copy_from_slice(bytes));
    let events = std::iter::from_fn(|| splitter.next(&mut rest).unwrap()).filter(|event| event.has_json());
    let values = events.map(|event| serde_json::from_slice::<Value>(&event.data).unwrap());
    values.filter_map(|json| Some(json.pointer(pointer)?.as_str()?.to_owned())).collect()
}

fn characters(text: &str) -> Vec<&str> {
    text.split_inclusive(|_| true).collect()
}

#[test]
fn a_stream_without_a_match_stays_as_it_is() {
    for (format, _) in FORMATS {
        let sent = stream(format, &characters("4111 1111 1111 1112 é\n\"a\"@"), false);
        assert_eq!(guard(redactor(), &sent, 7), (sent.1.clone(), None), "{format}");
    }
}

#[test]
fn a_denied_stream_ends_as_its_provider_would_end_it() {
    let reasons = [
        ("/choices/0/finish_reason", "content_filter"),
        ("/response/incomplete_details/reason", "content_filter"),
        ("/delta/stop_reason", "refusal"),
        ("/candidates/0/finishReason", "SAFETY"),
        ("/candidates/0/finishReason", "SAFETY"),
        ("/stopReason", "content_filtered"),
        ("/delta/stop_reason", "refusal"),
    ];
    for ((format, [pointer, _]), (place, reason)) in FORMATS.into_iter().zip(reasons) {
        let sent = stream(format, &characters(&format!("Use {CARD} now")), false);
        let (got, error) = guard(scanner(&built_in(Action::Deny)), &sent, usize::MAX);
        assert_eq!(error, Some(Error::Denied("credit-card")));
        assert_eq!([pointer, place].map(|pointer| joined(sent.0, &got, pointer)), ["Use ", reason], "{format}");
        match format {
            "array" => drop(serde_json::from_slice::<Value>(&got).unwrap()),
            "responses" => assert_eq!(joined(sent.0, &got, "/response/output/0/content/0/text"), "Use "),
            "messages" => {
                assert!(joined(sent.0, &got, "/type").ends_with("content_block_stopmessage_deltamessage_stop"))
            }
            _ => {}
        }
    }
}

#[test]
fn a_text_does_not_wait_for_another_and_is_still_followed() {
    let chunk = |key: &str, text: &str| format!("data: {}\n\n", json!({ "choices": [{ "delta": { key: text } }] }));
    let sent = [chunk("content", "4111 11"), chunk("reasoning", "so "), chunk("content", "11 1111 1111 ok")].concat();
    let (got, _) = guard(redactor(), &(Framing::Sse, sent.into()), 1);
    assert_eq!(joined(Framing::Sse, &got, "/choices/0/delta/content"), "4111 11[REDACTED:credit-card] ok");
}

#[test]
fn an_event_that_begins_and_ends_like_the_last_one_is_read_whole() {
    let chunk = |text: &str| format!("data: {{\"choices\":[{{\"delta\":{{\"content\":\"{text}\"}}}}]}}\n\n");
    let sent = [chunk("a "), chunk("b "), chunk(&format!(r#"c ","reasoning":"{}"#, aws_key()))].concat();
    let (got, _) = guard(redactor(), &(Framing::Sse, sent.clone().into()), 7);
    assert_eq!(String::from_utf8(got).unwrap(), sent.replace(&aws_key(), "[REDACTED:aws-access-key]"));
    let broken = [chunk("a "), chunk("b\\")].concat();
    assert!(matches!(guard(redactor(), &(Framing::Sse, broken.into()), 7).1, Some(Error::Unreadable(_))));
}

#[test]
fn whole_texts_among_pieces_are_read_on_their_own() {
    let key = aws_key();
    let start = |block: Value| json!({ "type": "content_block_start", "content_block": block });
    let delta = |delta: Value| json!({ "type": "content_block_delta", "delta": delta });
    let chat = |delta: Value| json!({ "choices": [{ "delta": delta }] });
    let output = |text: &str| json!({ "codeExecutionResult": { "output": text } });
    for events in [
        vec![start(json!({ "content": [{ "text": "a" }, { "text": key }] }))],
        vec![start(json!({ "input": { "id": key } }))],
        vec![delta(json!({ "text": key })), delta(json!({ "citation": { "sourceContent": [{ "text": "a" }] } }))],
        vec![chat(json!({ "content": key })), chat(json!({ "annotations": [{ "url_citation": { "content": "a" } }] }))],
        vec![json!({ "candidates": [{ "content": { "parts": [output("a"), output(&key)] } }] })],
    ] {
        let sent: String = events.iter().map(|event| format!("data: {event}\n\n")).collect();
        let expected = sent.replace(&key, "[REDACTED:aws-access-key]");
        let (got, error) = guard(redactor(), &(Framing::Sse, sent.into()), 7);
        assert_eq!((String::from_utf8(got).unwrap(), error), (expected, None));
    }
}

#[test]
fn an_unknown_block_is_read_and_an_event_of_no_known_format_is_dropped_alone() {
    let key = aws_key();
    let (start, end) = key.split_at(9);
    let delta = |text: &str| json!({ "type": "content_block_delta", "delta": { "type": "mood_delta", "mood": text } });
    let block = json!({ "type": "content_block_start", "content_block": { "type": "hologram", "caption": key } });
    let events = [block, delta(start), json!({ "novel": key }), delta(end), json!({ "type": "notice", "note": key })];
    let sent = events.map(|event| format!("data: {event}\n\n")).join("data: still here\n\n");

    let (got, error) = guard(redactor(), &(Framing::Sse, sent.clone().into()), 7);
    let got = String::from_utf8(got).unwrap();
    assert_eq!((got.matches("data:").count(), got.matches("[REDACTED").count(), error), (4, 3, None), "{got}");
    assert!(!got.contains(start) && !got.contains(end), "{got}");

    let mut splitter = Splitter::new(Framing::Sse, 4096);
    let mut batch = Batch::default();
    let mut rest = Bytes::from(sent);
    let mut released = 0;
    while let Some(event) = splitter.next(&mut rest).unwrap() {
        assert!(batch.push(event).unwrap().is_none());
        released += batch.release(&batch.question(&Format::Webhook).unwrap(), &[]).unwrap().len();
    }
    assert_eq!(released, 4);
}

#[test]
fn streams_that_cannot_be_read_end() {
    let is_unreadable = |scanner, sent| matches!(guard(scanner, &sent, 4096), (_, Some(Error::Unreadable(_))));
    for sent in [
        "data: plain\n\n",
        "data: {\"token\":\"41\"}\n\n",
        "{\"choices\":[]}\n\n",
        "data: {\"choices\":[",
        "data: \u{ff}\r\r",
    ] {
        assert!(is_unreadable(redactor(), (Framing::Sse, sent.into())), "{sent}");
    }
    assert!(is_unreadable(redactor(), (Framing::Sse, vec![b':'; 2 << 20])));
    for chunk in [eventstream::event("chunk", br#"{"bytes":"?"}"#), eventstream::chunk(br#"{"unknown":"a"}"#, "")] {
        assert!(is_unreadable(redactor(), (Framing::EventStream, chunk)));
    }
    let endless = stream("chat", &["BEGIN", &"x".repeat(5000), "END"], false);
    assert!(is_unreadable(scanner(&[(Matcher::Regex("BEGIN.*END"), Action::Redact)]), endless));
}

#[test]
fn a_batch_holds_events_until_their_verdict() {
    let (framing, sent) = stream("responses", &["a ", "bad ", "word"], false);
    let (mut splitter, mut batch, mut rest) = (Splitter::new(framing, 4096), Batch::default(), Bytes::from(sent));
    let events = std::iter::from_fn(|| splitter.next(&mut rest).unwrap());
    assert_eq!(events.filter_map(|event| batch.push(event).unwrap()).count(), 2);
    assert!(batch.is_full(10) && !batch.is_full(11));
    assert!(batch.is_full_at_boundary(5) && !batch.is_full_at_boundary(6));
    let question = batch.question(&Format::Webhook).unwrap();
    assert_eq!(Vec::from_iter(question.texts()), [("a bad word", false)]);
    let (mut writer, mut got) = (Writer::new(framing, true), Vec::new());
    batch.release(&question, &["a word".to_owned()]).unwrap().iter().for_each(|event| writer.write(event, &mut got));
    assert_eq!(["/delta", "/response/output/0/text"].map(|pointer| joined(framing, &got, pointer)), ["a word"; 2]);
}

#[test]
fn a_match_is_found_across_the_chunks_of_each_family_on_bedrock() {
    let text = format!("Use {CARD} now");
    for (events, pointer) in [
        (r#"{"outputText":"$","index":0.0}"#, "/outputText"),
        (r#"{"generation":"$","stop_reason":null}"#, "/generation"),
        (r#"{"type":"completion","completion":"$"}"#, "/completion"),
        (r#"{"event_type":"text-generation","text":"$"}"#, "/text"),
        (r#"{"outputs":[{"text":"$"}]}"#, "/outputs/0/text"),
        (r#"{"choices":[{"message":{"content":"$"}}]}"#, "/choices/0/message/content"),
        (
            r#"{"contentBlockDelta":{"delta":{"text":"$"},"contentBlockIndex":%}},{"contentBlockStop":{"contentBlockIndex":%}}"#,
            "/contentBlockDelta/delta/text",
        ),
    ] {
        let sent = chunks(characters(&text).into_iter().enumerate().flat_map(|(index, piece)| {
            let events = events.replace('$', piece).replace('%', &index.to_string());
            serde_json::from_str::<Vec<Value>>(&format!("[{events}]")).unwrap()
        }));
        let (got, error) = guard(redactor(), &sent, 7);
        assert_eq!((&*joined(sent.0, &got, pointer), error), ("Use [REDACTED:credit-card] now", None), "{pointer}");
    }
}

#[test]
fn citations_are_read_in_all_formats() {
    let (url, title) = (format!("https://example.com/?key={}", aws_key()), "Write to a@b.io");
    let page = json!({ "url": url, "title": title });
    let chunks = json!([{ "web": { "uri": url, "title": title } }]);
    for event in [
        json!({ "choices": [{ "delta": { "annotations": [{ "url_citation": page }] } }] }),
        json!({ "type": "response.output_text.annotation.added", "annotation": page }),
        json!({ "type": "content_block_delta", "delta": { "type": "citations_delta", "citation": page } }),
        json!({ "candidates": [{ "groundingMetadata": { "groundingChunks": chunks } }] }),
    ] {
        let (got, error) = guard(redactor(), &(Framing::Sse, format!("data: {event}\n\n").into()), 7);
        assert_eq!((String::from_utf8(got).unwrap().matches("[REDACTED").count(), error), (2, None), "{event}");
    }
}
