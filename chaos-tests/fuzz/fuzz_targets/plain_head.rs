//! The vectorized reader of header lines agrees with one that reads byte by byte.
//!
//! The input is a head with its first line.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_http::Headers;

const LINES_MAX: usize = 32;

type Lines<'a> = Vec<(Vec<u8>, &'a [u8])>;

fuzz_target!(|head: &[u8]| {
    let start = memchr::memchr(b'\n', head).map_or(0, |end| end + 1);
    let expected = read(head, start);
    let Some((length, headers)) = Headers::of_plain_head(head, start, LINES_MAX) else {
        return assert_eq!(expected, None);
    };

    let lines: Lines<'_> = headers.iter().map(|(name, value)| (name.to_vec(), value)).collect();
    for (name, value) in &lines {
        let name = str::from_utf8(name).expect("names are ASCII");
        assert!(headers.get_all(name).any(|found| found == *value), "{name}");
    }
    assert_eq!(Some((length, lines)), expected);
});

fn read(head: &[u8], mut at: usize) -> Option<(usize, Lines<'_>)> {
    let mut lines = Vec::new();
    for line in head[at..].split_inclusive(|byte| *byte == b'\n').take(LINES_MAX + 1) {
        at += line.len();
        let line = line.strip_suffix(b"\r\n")?;
        if line.is_empty() {
            return Some((at, lines));
        }

        let (name, rest) = line.split_at(memchr::memchr(b':', line)?);
        let value = rest.strip_prefix(b": ")?;
        let is_name = name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-');
        let is_value = value.iter().all(|byte| matches!(byte, b' '..=b'~')) && value.trim_ascii() == value;
        if name.is_empty() || value.is_empty() || !is_name || !is_value {
            return None;
        }
        lines.push((name.to_ascii_lowercase(), value));
    }
    None
}
