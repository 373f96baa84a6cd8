//! Reads a ring backwards, for older clients and nodes that want its newest records.

use std::{
    cmp::Reverse,
    collections::BinaryHeap,
    time::{Duration, SystemTime},
};

use memchr::memmem::Finder;
use octelium_api::control::{AccessLogPage, ReadAccessLogRequest};

use super::{PAGE_BYTES_MAX, Ring, Selection, record};

pub const RECORDS_MAX: u32 = 1000;
/// How much of a large ring is searched.
const SEARCHED_BYTES_MAX: usize = 32 << 20;
/// Workers hand records over in batches, so a ring is in order only to within this time.
const DISORDER: Duration = Duration::from_millis(500);

/// The newest first. It has a gap if they don't all fit.
pub fn page(ring: &Ring, selection: &Selection, request: &ReadAccessLogRequest) -> AccessLogPage {
    let before = request.before.and_then(|before| SystemTime::try_from(before).ok());
    let (wanted, text) = (request.newest.min(RECORDS_MAX) as usize, request.text.to_ascii_lowercase());
    let (finder, span) = (Finder::new(&text), ring.read(0, usize::MAX));
    let lines: Vec<_> = span.lines().map(|(_, line)| line).collect();
    let has_text = |line: &[u8]| text.is_empty() || finder.find(&line.to_ascii_lowercase()).is_some();
    let (mut kept, mut searched) = (BinaryHeap::new(), 0);
    for line in lines.into_iter().rev() {
        searched += line.len();
        if searched > SEARCHED_BYTES_MAX {
            break;
        }
        // A team searches only what it is shown, or a match would tell it the rest.
        let Some(record) = (selection.is_limited() || has_text(line)).then(|| record::parse(line)).flatten() else {
            continue;
        };
        if kept.len() == wanted && kept.peek().is_some_and(|Reverse((oldest, _))| record.ended + DISORDER < *oldest) {
            break;
        }
        if selection.matches(&record) && before.is_none_or(|before| record.ended < before) {
            let line = selection.shown(&record, line);
            if selection.is_limited() && !has_text(&line) {
                continue;
            }
            kept.push(Reverse((record.ended, line)));
            if kept.len() > wanted {
                kept.pop();
            }
        }
    }
    let mut page = AccessLogPage { ring: ring.id, next: span.end, end: span.end, ..Default::default() };
    let mut bytes = 0;
    for Reverse((_, line)) in kept.into_sorted_vec() {
        page.has_gap |= bytes + line.len() > PAGE_BYTES_MAX;
        if bytes + line.len() <= PAGE_BYTES_MAX {
            bytes += line.len();
            page.records.push(String::from_utf8_lossy(line.trim_ascii_end()).into_owned());
        }
    }
    page
}
