//! The guards: nothing panics, JSON stays JSON, and no way to cut a text or a stream changes the result.

#![no_main]

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use octelium_guard::{
    Action, Error, Inquiry, Matcher, Patterns, Personal, Question, Scanner, Scopes, Shape, locate,
    service::{Format, Presidio},
    stream::{Batch, Event, Sieve, Splitter, Writer},
    unreadable_option,
};
use octelium_llm::{
    Framing, Protocol, Recognized, eventstream,
    json::{self, Json},
};

const IMPORTED_KEY: &str = "imported-0123456789.ab";

fuzz_target!(|input: &[u8]| {
    let is_json = json::check(input).is_ok();
    for shape in
        [Shape::Request(Scopes::CONTENT), Shape::Answer { may_be_text: true }, Shape::McpClient, Shape::McpServer]
    {
        if let (true, Ok(Some(changed))) = (is_json, scanner().body(input, shape)) {
            // Two keys may have become one.
            assert!(json::check(&changed).err().is_none_or(|error| error.to_string().contains("duplicate")));
        }
        inquire(input, shape);
    }
    for framing in [Framing::Sse, Framing::Array, Framing::EventStream, Framing::Lines] {
        assert_eq!(stream(framing, input, 1), stream(framing, input, usize::MAX));
    }
    let chunks: Vec<_> = input.split(|byte| *byte == b'\n').flat_map(|event| eventstream::chunk(event, "")).collect();
    assert_eq!(stream(Framing::EventStream, &chunks, 1), stream(Framing::EventStream, &chunks, usize::MAX));
    unreadable_option(&Recognized::of("POST", "/v1/responses", Protocol::OpenAi).expect("it is a route"), input);
    if let Ok(text) = str::from_utf8(input).map(|text| &text[..text.floor_char_boundary(2048)]) {
        let whole = scanner().text(text).ok().flatten().unwrap_or_else(|| text.to_owned());
        assert_eq!(in_pieces(text, "text", 1), Ok(whole));
        assert_eq!(in_pieces(text, "partial_json", 1), in_pieces(text, "partial_json", usize::MAX));

        // Nothing before an imported key hides it.
        let end = format!(" {IMPORTED_KEY} ");
        let redacted = scanner().text(&format!("{text}{end}"));
        assert!(!redacted.is_ok_and(|redacted| redacted.is_none_or(|redacted| redacted.ends_with(&end))));
    }
});

/// The first line is a body, and the last the service's response to each query.
fn inquire(input: &[u8], shape: Shape) {
    let mut lines = input.split(|byte| *byte == b'\n');
    let (body, response) = (lines.next().unwrap_or(input), lines.next_back().unwrap_or(input));
    locate(body, response.len());
    let presidio = Presidio { language: "en".to_owned(), redacted: Vec::new(), denied: Vec::new(), score_min: 0.4 };
    for format in [
        Format::Moderation,
        Format::Webhook,
        Format::Presidio(presidio),
        Format::Bedrock { id: String::new(), version: String::new() },
        Format::ModelArmor(String::new()),
        Format::PromptShields,
    ] {
        let Ok(question) = Question::of(body, shape, &format) else { continue };
        let Ok(mut inquiry) = Inquiry::new(format.into(), question.into(), Vec::new()) else { continue };
        while let Some(queries) = Some(inquiry.next_round()).filter(|queries| !queries.is_empty()) {
            for query in queries {
                assert!(json::check(&query.body(false, &[])).is_ok());
                if let Some(reply) = query.read(response) {
                    inquiry.record(query, reply);
                }
            }
        }
        inquiry.finish();
    }
}

fn scanner() -> Scanner {
    static PATTERNS: LazyLock<Arc<Patterns>> = LazyLock::new(|| {
        let personal = [Personal::Email, Personal::CreditCard, Personal::Iban, Personal::UsSsn].map(Matcher::Personal);
        let built_in = personal.into_iter().chain([Matcher::Secrets(&[])]).map(|matcher| (matcher, Action::Redact));
        let own = [(Matcher::Regex("<.{0,9}?>|é+$"), Action::Replace), (Matcher::Regex(r"(?-u:\b)ab+"), Action::Strip)];
        Arc::new(Patterns::new(&own.into_iter().chain(built_in).collect::<Vec<_>>()).expect("they are valid"))
    });
    let mut scanner = Scanner::new(PATTERNS.clone(), ["\"\\".into()].into());
    scanner.find_imported_keys(|word| word == IMPORTED_KEY);
    scanner
}

fn sift(framing: Framing, input: &[u8], size: usize, out: &mut Vec<Event>) -> Result<(), Error> {
    let (mut splitter, mut sieve) = (Splitter::new(framing, usize::MAX), Sieve::new(scanner()));
    for mut piece in input.chunks(size).map(Bytes::copy_from_slice) {
        while let Some(event) = splitter.next(&mut piece)? {
            sieve.push(Some(event), out)?;
        }
    }
    splitter.end()?.into_iter().map(Some).chain([None]).try_for_each(|event| sieve.push(event, out))
}

/// What the caller gets of a stream that arrives in pieces of this size, and is cut off at its end.
fn stream(framing: Framing, input: &[u8], size: usize) -> (Vec<u8>, Result<(), Error>) {
    let (mut events, mut writer, mut batch, mut out) =
        (Vec::new(), Writer::new(framing, true), Batch::default(), Vec::new());
    let result = sift(framing, input, size, &mut events);
    for event in events {
        writer.write(&event, &mut out);
        batch.push(event).ok();
    }
    writer.cut_off(&mut out);
    batch.question(&Format::Webhook).and_then(|question| batch.release(&question, &["1".to_owned()])).ok();
    (out, result)
}

/// What the caller joins of a text that is streamed under this key, so many characters at a time.
fn in_pieces(text: &str, key: &str, count: usize) -> Result<String, Error> {
    let characters: Vec<_> = text.chars().collect();
    let pieces = characters.chunks(count).map(|piece| json::string(&String::from_iter(piece)));
    let sent = pieces.fold(String::new(), |sent, piece| {
        sent + &format!("data: {{\"type\":\"d\",\"delta\":{{\"{key}\":{piece}}}}}\n\n")
    });
    let mut events = Vec::new();
    sift(Framing::Sse, sent.as_bytes(), usize::MAX, &mut events)?;
    Ok(events.iter().filter_map(|event| Json::new(&event.data).get("delta").get(key).text()).collect())
}
