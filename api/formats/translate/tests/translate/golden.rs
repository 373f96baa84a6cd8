//! The fuzz target's seeds, byte for byte as the other side gets them. `UPDATE_GOLDEN=1` rewrites the files.

use std::fs;

use octelium_llm::Protocol;
use octelium_translate::request;

use crate::support::*;

pub fn assert_golden(name: &str, text: &str) {
    let path = format!("{}/tests/golden/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, text).unwrap();
    }
    assert_eq!(text, fs::read_to_string(path).unwrap(), "{name}");
}

fn name(path: &str) -> &str {
    path.split('/').nth(2).unwrap()
}

#[test]
fn t1_t11_t12_requests_arrive_in_each_providers_form() {
    let mut text = String::new();
    for (path, protocol, _) in pairings() {
        let translated = request(&route(path), &seed(&format!("{}-request", name(path))), &target(protocol)).unwrap();
        let (body, dropped) = (String::from_utf8(translated.body).unwrap(), translated.dropped);
        text += &format!("# {path} to {}, without {dropped:?}\n{body}\n\n", translated.path);
    }
    assert_golden("requests.txt", &text);
}

#[test]
fn t3_t4_t6_t7_t8_streams_arrive_in_each_callers_form() {
    for (path, protocol, translated) in pairings() {
        let (sse, _) = relay(&translated, &framed(protocol, &seed(format_of(protocol))), usize::MAX);
        assert_golden(&format!("{}-to-{}.sse", format_of(protocol), name(path)), str::from_utf8(&sse).unwrap());
    }
}

#[test]
fn t2_a_whole_response_says_what_its_stream_says() {
    for (path, protocol, translated) in pairings() {
        let format = format_of(protocol);
        let whole = whole(&translated, &seed(&format!("{format}-whole"))).unwrap();
        assert_eq!(whole, streamed(path, &translated, &seed(format)).unwrap(), "{format} to {path}");
    }
}

#[test]
fn s1_a_stream_may_be_cut_at_every_byte_and_have_any_line_ends() {
    for (_, protocol, translated) in pairings() {
        let bytes = framed(protocol, &seed(format_of(protocol)));
        let (expected, _) = relay(&translated, &bytes, usize::MAX);
        assert_eq!(relay(&translated, &bytes, 1).0, expected);
        for end in ["\r\n", "\r"].into_iter().filter(|_| protocol != Protocol::Bedrock) {
            let bytes = format!(": hello\n\n{}", str::from_utf8(&bytes).unwrap()).replace('\n', end);
            assert_eq!(relay(&translated, bytes.trim_end().as_bytes(), 1).0, expected);
        }
    }
}
