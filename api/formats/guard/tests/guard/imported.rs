//! Keys that only a look-up can tell from other words.

use octelium_guard::{Action, Error, Matcher, Scanner};

use super::{
    scanner,
    streams::{FORMATS, guard, joined, stream},
};

const KEYS: [&str; 4] = [
    "62eb165c070a41d5c1b58d9d3d725ca1",
    "the-marketing-team-1",
    "b3JnOjVl/+OWQ.aWQ6YWJj==",
    "p@ss:w0rd&of#the$old!gateway",
];
const REDACTED: &str = "[REDACTED:octelium]";

fn knowing_keys(excluded: &[String], action: Action) -> Scanner {
    let mut scanner = scanner(&[(Matcher::Secrets(excluded), action)]);
    scanner.find_imported_keys(|word: &str| KEYS.contains(&word));
    scanner
}

fn redactor() -> Scanner {
    knowing_keys(&[], Action::Redact)
}

#[test]
fn a_key_is_found_in_prose_and_code() {
    let anywhere = ["KEY", "é KEY, KEY.", "Is it `KEY`", "(**KEY**)", "export A='KEY'", "A=KEY", r#"{\"a\":\"KEY\"}"#];
    let within_items =
        ["https://a.example/?b=c&apikey=KEY&d", "apikey:KEY!", r"a\nKEY\n", "Bearer%20KEY", "f(a='KEY')"];
    for (places, keys) in [(&anywhere[..], &KEYS[..]), (&within_items[..], &KEYS[..3])] {
        for place in places {
            for key in keys {
                let text = place.replace("KEY", key);
                assert_eq!(redactor().text(&text), Ok(Some(place.replace("KEY", REDACTED))), "{text}");
            }
        }
    }
    assert_eq!(redactor().text(&[KEYS[0], "0 and ", &KEYS[0][1..]].concat()), Ok(None));
}

#[test]
fn keys_belong_to_the_rule_for_the_gateways_own_tokens() {
    assert_eq!(knowing_keys(&[], Action::Deny).text(KEYS[0]), Err(Error::Denied("octelium")));
    assert_eq!(knowing_keys(&["octelium".to_owned()], Action::Deny).text(KEYS[0]), Ok(None));
}

#[test]
fn a_stream_finds_the_same_keys_and_holds_no_data_back() {
    let text = format!("{}/{} {}, and a={}", "A".repeat(5000), KEYS[0], KEYS[1], KEYS[2]);
    let whole = redactor().text(&text).unwrap().unwrap();
    assert!(whole.ends_with(&format!("/{} {REDACTED}, and a={REDACTED}", KEYS[0])), "{whole}");

    let (format, [pointer, _]) = FORMATS[0];
    for size in [7, 100, 3000] {
        let pieces = Vec::from_iter(text.as_bytes().chunks(size).map(|piece| str::from_utf8(piece).unwrap()));
        let sent = stream(format, &pieces, false);
        let (got, error) = guard(redactor(), &sent, 4096);
        assert_eq!((joined(sent.0, &got, pointer), error), (whole.clone(), None), "{size}");
    }
}

#[test]
fn a_text_with_too_many_long_words_is_refused() {
    let mut scanner = redactor();
    assert_eq!(scanner.text(&"twenty-signs-is-long ".repeat(250_000)), Ok(None));
    assert!(matches!(scanner.text("twenty-signs-is-long"), Err(Error::Unreadable(_))));
}
