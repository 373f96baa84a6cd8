//! However a text is cut into events, and its stream into pieces, the result is that of the whole text.

use std::sync::{Arc, LazyLock};

use octelium_guard::{Action, Matcher, Patterns, Scanner, Scopes, Shape};
use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use serde_json::{Value, json};

use super::{
    built_in, sample,
    streams::{FORMATS, guard, joined, stream},
};

fn scanner() -> Scanner {
    static PATTERNS: LazyLock<Arc<Patterns>> = LazyLock::new(|| {
        let own = [
            (r"(?-u:\b)PRJ-[0-9]{2,4}(?-u:\b)", Action::Replace),
            ("(?s)<.{0,9}?>|é+$|^a", Action::Strip),
            ("1 1|\"", Action::Redact),
        ];
        let own = own.map(|(text, action)| (Matcher::Regex(text), action));
        Arc::new(Patterns::new(&[&own[..], &built_in(Action::Redact)].concat()).unwrap())
    });
    Scanner::new(PATTERNS.clone(), ["\"\\".into()].into())
}

fn text() -> impl Strategy<Value = String> {
    let lines: Vec<_> = sample::lines().into_iter().map(|line| line.2).filter(|text| text.len() < 300).collect();
    let signs =
        select(&[" ", " ", "\n", "\\", "\\n", "\"", ".", "-", "@", "1", "a", "é", "😀", "<", ">", "PRJ-12", "%20"][..]);
    prop::collection::vec(prop_oneof![select(lines), signs.prop_map(str::to_owned)], 0..6)
        .prop_map(|parts| parts.concat())
}

fn cut<'a>(mut text: &'a str, sizes: &[usize]) -> Vec<&'a str> {
    let next = |size: &usize| {
        let piece;
        (piece, text) = text.split_at(text.ceil_char_boundary(*size));
        Some(piece).filter(|piece| !piece.is_empty())
    };
    sizes.iter().cycle().map_while(next).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_split_of_a_text_gives_the_same(
        text in text(), sizes in prop::collection::vec(1_usize..12, 1..5), size in 1_usize..200, (format, [pointer, _]) in select(&FORMATS[..]),
    ) {
        let (sent, whole) = (stream(format, &cut(&text, &sizes), false), scanner().text(&text).unwrap().unwrap_or(text));
        let (got, error) = guard(scanner(), &sent, size);
        prop_assert_eq!((joined(sent.0, &got, pointer), error), (whole.clone(), None));
        if format == "responses" {
            prop_assert_eq!(joined(sent.0, &got, "/response/output/0/text"), whole);
        }
    }

    #[test]
    fn any_split_of_arguments_gives_the_same_valid_json(
        (key, text) in (text(), text()), escaped in select(&['1', 'a', '@', '😀'][..]), sizes in prop::collection::vec(1_usize..12, 1..5),
        (format, [_, pointer]) in select(&FORMATS[..]).prop_filter("has pieces of arguments", |format| !format.1[1].is_empty()),
    ) {
        let escape = |one: char| one.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect::<String>();
        let written = json!(text).to_string().replace(escaped, &escape(escaped));
        let arguments = format!(" {{{}: [4242424242424242, {written}]}}", json!(key));
        let sent = stream(format, &cut(&arguments, &sizes), true);
        let (got, error) = guard(scanner(), &sent, 64);
        let redacted = |text: String| scanner().text(&text).unwrap().unwrap_or(text);
        let expected = json!({ redacted(key): ["[REDACTED:credit-card]", redacted(text)] });
        let streamed = joined(sent.0, &got, pointer);
        prop_assert_eq!((serde_json::from_str::<Value>(&streamed).ok(), error), (Some(expected), None));
        if format == "responses" {
            prop_assert_eq!(joined(sent.0, &got, "/response/output/0/arguments"), streamed);
        }
    }

    #[test]
    fn damaged_bodies_and_streams_cause_no_panic(
        text in text(), (format, _) in select(&FORMATS[..]), is_call: bool, place: prop::sample::Index, byte in select(&b"\"\\{}[],:u\n\xff"[..]),
    ) {
        let mut sent = stream(format, &cut(&text, &[9]), is_call);
        let mut body = json!({ "arguments": text, "args": [text], "input": [{ "role": "tool", "content": text }] }).to_string().into_bytes();
        *place.get_mut(&mut sent.1) = byte;
        *place.get_mut(&mut body) = byte;
        guard(scanner(), &sent, 33);
        for shape in [Shape::Request(Scopes::TOOL_RESULTS), Shape::Answer { may_be_text: true }, Shape::McpServer] {
            scanner().body(&body, shape).ok();
        }
    }
}
