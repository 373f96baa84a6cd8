//! Times as RFC 3339 with microseconds. The date and time of day are made once for each second.

use std::{
    cell::Cell,
    time::{SystemTime, UNIX_EPOCH},
};

const EPOCH: [u8; 27] = *b"1970-01-01T00:00:00.000000Z";

thread_local! {
    /// The last second, and its text.
    static SECOND: Cell<(u64, [u8; 27])> = const { Cell::new((0, EPOCH)) };
}

/// The text of a time.
pub fn text(time: SystemTime) -> [u8; 27] {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let (second, mut text) = SECOND.get();
    if second != since.as_secs() {
        let made = chrono::DateTime::<chrono::Utc>::from(time).format("%Y-%m-%dT%H:%M:%S.000000Z").to_string();
        text = made.as_bytes().try_into().unwrap_or(EPOCH);
        SECOND.set((since.as_secs(), text));
    }
    let mut micros = since.subsec_micros();
    for digit in text[20..26].iter_mut().rev() {
        *digit = b'0' + (micros % 10) as u8;
        micros /= 10;
    }
    text
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        for (since, expected) in [
            (Duration::ZERO, "1970-01-01T00:00:00.000000Z"),
            (Duration::new(951_782_400, 1_999), "2000-02-29T00:00:00.000001Z"),
            (Duration::new(951_782_400, 999_999_999), "2000-02-29T00:00:00.999999Z"),
            (Duration::new(951_782_401, 0), "2000-02-29T00:00:01.000000Z"),
        ] {
            assert_eq!(text(UNIX_EPOCH + since), expected.as_bytes());
        }
    }
}
