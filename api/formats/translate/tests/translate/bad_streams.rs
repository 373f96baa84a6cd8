//! Streams that are incomplete, out of order, repeated or too large.

use octelium_llm::{Cause, Framing, Protocol};
use serde_json::{Value, json};

use crate::support::*;

/// The content that a caller of Messages gets of these pieces of calls.
fn calls(pieces: &[Value], reason: &str) -> Result<Value, String> {
    let mut events: Vec<_> = pieces.iter().map(|piece| chunk(json!({ "tool_calls": [piece] }))).collect();
    events.push(last_chunk(reason));
    let message = streamed(MESSAGES, &greeting(MESSAGES, Protocol::OpenAi).unwrap(), &lines(&events))?;
    Ok(message["content"].as_array().unwrap().iter().map(|call| json!([call["name"], call["input"]])).collect())
}

fn start(index: impl Into<Value>, name: &str, arguments: &str) -> Value {
    json!({ "index": index.into(), "id": name, "function": { "name": name, "arguments": arguments } })
}

fn more(index: impl Into<Value>, arguments: &str) -> Value {
    json!({ "index": index.into(), "function": { "arguments": arguments } })
}

#[test]
fn calls_are_put_in_order_however_their_pieces_come() {
    let (open, one, two) = ("{\"x\":", "1}", "2}");
    for pieces in [
        vec![start(0, "a", ""), start(1, "b", open), more(0, open), more(1, two), more(0, one)],
        vec![more(0, open), start(0, "a", one), start(1, "b", open), more(1, two), more(0, " ")],
        vec![start(0, "a", open), start(0, "a", one), start(1, "b", open), start(1, "b", two)],
        vec![start(0, "a", open), more(0, one), start(0, "b", open), more(0, two)],
        vec![start((), "a", open), more((), one), start((), "b", open), more((), two)],
    ] {
        assert_eq!(calls(&pieces, "stop"), Ok(json!([["a", { "x": 1 }], ["b", { "x": 2 }]])), "{pieces:?}");
    }
}

#[test]
fn calls_that_make_no_sense_end_the_stream_with_an_error() {
    for (pieces, error) in [
        (vec![start(0, "a", "{\"x\":")], "no JSON object"),
        (vec![start(0, "a", "[1]")], "no JSON object"),
        (vec![more(0, "{}")], "has no name"),
        (vec![start(0, "a", "{}"), start(1, "b", "{}"), more(0, "{}")], "after their end"),
    ] {
        assert!(calls(&pieces, "tool_calls").unwrap_err().contains(error), "{pieces:?}");
    }
}

#[test]
fn arguments_that_are_no_json_reach_a_caller_that_takes_them_as_text() {
    let events = lines(&[chunk(json!({ "tool_calls": [start(0, "a", "{oops")] })), last_chunk("length")]);
    let response = streamed(RESPONSES, &greeting(RESPONSES, Protocol::OpenAi).unwrap(), &events).unwrap();
    assert_eq!([&response["output"][0]["arguments"], &response["output"][0]["status"]], ["{oops", "incomplete"]);
    let (sse, stream) = relay(&greeting(MESSAGES, Protocol::OpenAi).unwrap(), &framed(Protocol::OpenAi, &events), 9);
    assert!(stream.reading.failure.is_none() && String::from_utf8(sse).unwrap().contains("max_tokens"));
}

#[test]
fn starts_and_stops_of_messages_may_be_missing_or_repeated() {
    let translated = greeting(CHAT, Protocol::Anthropic).unwrap();
    let events = String::from_utf8(seed("messages")).unwrap();
    let choices =
        |lines: Vec<&str>| streamed(CHAT, &translated, lines.join("\n").as_bytes()).unwrap()["choices"].take();
    let expected = choices(events.lines().collect());
    assert_eq!(choices(events.lines().skip(2).filter(|line| !line.contains("block_stop")).collect()), expected);
    let twice = events.lines().flat_map(|line| vec![line; if line.contains("block_delta") { 1 } else { 2 }]);
    assert_eq!(choices(twice.collect()), expected);
}

#[test]
fn a_stream_that_is_never_closed_gets_no_end() {
    for (path, protocol, translated) in pairings() {
        let events = String::from_utf8(seed(format_of(protocol))).unwrap();
        let end = ["\"tool_calls\"}", "message_stop", "finishReason", "messageStop"].map(|mark| events.find(mark));
        let events = &events[..events[..end.into_iter().flatten().next().unwrap()].rfind('\n').unwrap()];
        let (_, stream) = relay(&translated, &framed(protocol, events.as_bytes()), usize::MAX);
        assert!(stream.reading.has_content && !stream.reading.is_complete);
        assert_eq!(streamed(path, &translated, events.as_bytes()), Err(String::new()));
    }
}

#[test]
fn a_providers_error_is_the_callers_last_event() {
    for (path, protocol, translated) in pairings() {
        let error = match protocol {
            Protocol::Bedrock => json!({ "serviceUnavailableException": { "message": "Busy" } }),
            _ => json!({ "type": "error", "error": { "type": "overloaded_error", "message": "Busy" } }),
        };
        let events = [lines(&[error]), seed(format_of(protocol))].concat();
        let (sse, stream) = relay(&translated, &framed(protocol, &events), 50);
        let [event] = &data(&sse).map(parse).collect::<Vec<_>>()[..] else { panic!("{path}") };
        assert_eq!(
            (&event["error"]["message"], stream.reading.failure.unwrap().cause),
            (&json!("Busy"), Cause::Overloaded)
        );
        assert_eq!(event["error"]["type"], if path == MESSAGES { "overloaded_error" } else { "server_error" });
    }
}

#[test]
fn damaged_events_are_errors() {
    let mut bytes = framed(Protocol::Bedrock, &seed("converse"));
    bytes[50] ^= 1;
    for (protocol, bytes) in [(Protocol::Bedrock, &bytes[..]), (Protocol::Gemini, b"data: {\"a\":\"\\x\"}\n\n")] {
        assert!(relay(&greeting(CHAT, protocol).unwrap(), bytes, 3).1.reading.failure.is_some());
    }
}

#[test]
fn a_response_has_a_bounded_number_of_parts() {
    let calls = vec![r#"{"function":{"name":"f"}}"#; 16385].join(",");
    let body = format!(r#"{{"choices":[{{"message":{{"tool_calls":[{calls}]}}}}]}}"#);
    assert!(
        whole(&greeting(MESSAGES, Protocol::OpenAi).unwrap(), body.as_bytes()).unwrap_err().contains("too many parts")
    );
}

#[test]
fn s8_events_and_what_is_remembered_of_them_are_bounded() {
    let event = framed(Protocol::OpenAi, &lines(&[chunk(json!({ "content": "a".repeat(500) }))]));
    for (path, event_bytes_max, fails) in [(MESSAGES, 1000, false), (MESSAGES, 500, true), (RESPONSES, 1000, true)] {
        let mut stream = greeting(path, Protocol::OpenAi).unwrap().back.unwrap().stream(Framing::Sse);
        for piece in event.repeat(20).chunks(100) {
            stream.push(piece, event_bytes_max);
            assert!(stream.held_bytes() < 6 * event_bytes_max);
        }
        assert_eq!(stream.reading.failure.is_some(), fails, "{path}");
    }
}

/// Only an event that arrives in one piece is compared with the one before it.
#[test]
fn a_repeated_event_is_translated_as_if_it_were_parsed() {
    for (path, protocol, translated) in pairings() {
        let events = seed(format_of(protocol));
        let events: Vec<_> = events.split_inclusive(|byte| *byte == b'\n').collect();
        for at in 0..events.len() {
            let lines = [events[..at].concat(), events[at].repeat(8), events[at..].concat()].concat();
            let [parsed, matched] = [3, usize::MAX].map(|size| {
                let (sse, stream) = relay(&translated, &framed(protocol, &lines), size);
                (String::from_utf8(sse).unwrap(), format!("{:?}", stream.reading))
            });
            assert_eq!(matched, parsed, "{path} from {protocol:?}, event {at}");
        }
    }
}
