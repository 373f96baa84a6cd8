//! Whatever headers a response has, it isn't stored against a prohibition or fresh for longer than `ttl`. A range lies
//! within the body, and is the one that a second reading finds.

#![no_main]

use std::time::{Duration, Instant, UNIX_EPOCH};

use http::{HeaderName, StatusCode, header};
use libfuzzer_sys::fuzz_target;
use octelium_http::Headers;
use octelium_plugins::cache::{
    fields::byte_range,
    freshness::{Freshness, Terms},
};

/// The input has a line for each; an empty one leaves the header out.
const NAMES: [HeaderName; 8] = [
    header::CACHE_CONTROL,
    header::CACHE_CONTROL,
    header::AGE,
    header::DATE,
    header::EXPIRES,
    header::ETAG,
    header::PRAGMA,
    header::RANGE,
];
const TTL_SECONDS: u16 = 600;

fuzz_target!(|bytes: &[u8]| {
    let mut headers = Headers::new();
    for (name, value) in NAMES.iter().zip(bytes.split(|byte| *byte == b'\n')).filter(|(_, value)| !value.is_empty()) {
        headers.try_append(name, value);
    }
    check_freshness(&headers, false);
    check_freshness(&headers, true);
    check_range(headers.get("range").unwrap_or_default(), bytes.len());
});

fn check_freshness(headers: &Headers, has_authorization: bool) {
    let (sent, sent_date) = (Instant::now(), UNIX_EPOCH + Duration::from_secs(1_800_000_000));
    let terms = Terms { ttl: Duration::from_secs(TTL_SECONDS.into()), has_authorization, sent, sent_date };
    let Some(freshness) = Freshness::of(StatusCode::OK, headers, &terms, sent) else { return };
    let directives = headers.get_all("cache-control").flat_map(|line| line.split(|byte| b",=".contains(byte)));
    let says = |name: &str| directives.clone().any(|word| word.trim_ascii().eq_ignore_ascii_case(name.as_bytes()));
    assert!(!says("no-store") && !says("private"));
    assert!(!has_authorization || says("public") || says("s-maxage") || says("must-revalidate"));
    assert!(freshness.ttl(sent) <= if says("no-cache") { 0 } else { TTL_SECONDS.into() });
}

fn check_range(value: &[u8], length: usize) {
    let Some(range) = byte_range(value, length) else { return };
    assert!(range.start <= range.end && range.end <= length);
    let text = std::str::from_utf8(&value["bytes=".len()..]).expect("a range is ASCII");
    let (first, last) = text.split_once('-').expect("a range has a hyphen");
    let [from, to] = [first, last].map(|digits| digits.parse().unwrap_or(usize::MAX));
    let is_asked = |at: &usize| if first.is_empty() { length - at <= to } else { (from..=to).contains(at) };
    assert!((0..length).filter(is_asked).eq(range));
}
