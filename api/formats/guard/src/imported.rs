//! Finds the keys that the gateway has imported. They have no form of their own, so each word that could be one is looked up.

use std::ops::{Range, RangeInclusive};

use crate::{Error, rules::begins_word};

/// The length of a key. This and [`is_character`] repeat `octelium_api::imported_key`, which a format can't depend on.
const KEY_BYTES: RangeInclusive<usize> = 20..=512;
/// A longer run of a key's characters is taken for data. A stream holds each shorter one back until it ends.
const ITEM_BYTES_MAX: usize = 2048;
/// Each costs two hashes. Several megabytes of code or logs stay below it.
const LOOKUPS_MAX: usize = 250_000;
/// What keys are made of. Most have few kinds of characters, and so can be told from the punctuation of a URL or of code.
const ALPHABETS: [fn(&u8) -> bool; 3] = [is_url_safe, is_token68, is_character];
/// What prose and code put around a word.
const PUNCTUATION: &str = "'`()<>[]{}*_\\.:";

/// The search in one request or response.
pub(crate) struct ImportedKeys {
    is_key: Box<dyn Fn(&str) -> bool + Send + Sync>,
    lookups: usize,
}

impl ImportedKeys {
    pub fn new(is_key: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        Self { is_key: Box::new(is_key), lookups: 0 }
    }

    /// Reports the keys that begin at `from` or later, and returns the position from which more text could make others.
    pub fn find(
        &mut self,
        text: &str,
        from: usize,
        is_last: bool,
        mut found: impl FnMut(Range<usize>) -> Result<(), Error>,
    ) -> Result<usize, Error> {
        let bytes = text.as_bytes();
        for item in runs(bytes, from..bytes.len(), is_character) {
            let continues_data = item.start == from && bytes[..from].last().is_some_and(is_character);
            if continues_data || item.len() > ITEM_BYTES_MAX {
                continue;
            }
            if item.end == bytes.len() && !is_last {
                return Ok(item.start);
            }
            if item.len() < *KEY_BYTES.start() {
                continue;
            }

            for word in words(text, &item) {
                self.lookups += 1;
                if self.lookups > LOOKUPS_MAX {
                    return Err(Error::Unreadable("it has more than 250000 words that could be imported keys"));
                }
                if (self.is_key)(&text[word.clone()]) {
                    found(word)?;
                }
            }
        }
        Ok(bytes.len())
    }
}

fn is_url_safe(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_')
}

/// The characters of a bearer token (RFC 9110 §11.2).
fn is_token68(byte: &u8) -> bool {
    is_url_safe(byte) || matches!(byte, b'.' | b'~' | b'+' | b'/' | b'=')
}

fn is_character(byte: &u8) -> bool {
    byte.is_ascii_graphic() && !matches!(byte, b',' | b';' | b'"')
}

/// What lies between the bytes of other kinds, also where that is nothing.
fn runs(bytes: &[u8], within: Range<usize>, is_in: impl Fn(&u8) -> bool) -> impl Iterator<Item = Range<usize>> {
    let mut start = within.start;
    bytes[within].split(move |byte| !is_in(byte)).map(move |run| {
        let range = start..start + run.len();
        start = range.end + 1;
        range
    })
}

/// What may be a key in an item: each run of each alphabet, also without a `NAME=`, an escape such as `\n`, or punctuation.
fn words(text: &str, item: &Range<usize>) -> Vec<Range<usize>> {
    let bytes = text.as_bytes();
    let mut words = Vec::new();
    let all = ALPHABETS.into_iter().flat_map(|is_in| runs(bytes, item.clone(), is_in));
    for run in all.filter(|run| run.len() >= *KEY_BYTES.start()) {
        let after_name = memchr::memchr(b'=', &bytes[run.clone()]).map(|at| run.start + at + 1);
        let may_be_escape = matches!(bytes[..run.start].last(), Some(b'\\' | b'%'));
        let after_escape = (run.start + 1..run.start + 6).find(|at| may_be_escape && begins_word(bytes, *at));
        for start in [Some(run.start), after_name, after_escape].into_iter().flatten() {
            words.push(start..run.end);
            words.push(without_punctuation(text, start..run.end));
        }
    }

    words.retain(|word| KEY_BYTES.contains(&word.len()));
    words.sort_unstable_by_key(|word| (word.start, word.end));
    words.dedup();
    words
}

fn without_punctuation(text: &str, word: Range<usize>) -> Range<usize> {
    let is_punctuation = |sign: char| PUNCTUATION.contains(sign);
    let rest = text[word.clone()].trim_start_matches(is_punctuation);
    let start = word.end - rest.len();
    start..start + rest.trim_end_matches(is_punctuation).len()
}
