//! How gaps are named in searches and events.

use std::{cmp::Reverse, fmt};

use chrono::{DateTime, SecondsFormat};

use super::{Cause, Data, Gap};

/// The periods that are named for one kind of data and one cause. The last includes all older ones.
const PERIODS_MAX: usize = 4;

impl Data {
    /// Its name in the key of an event, and in a sentence.
    pub fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Records => ("records", "records"),
            Self::ArchivedRecords => ("archived-records", "archived records"),
            Self::UnarchivedRecords => ("unarchived-records", "unarchived records"),
            Self::Bodies => ("bodies", "recorded headers and bodies"),
            Self::Content => ("content", "kept content"),
            Self::Conversations => ("conversations", "conversations"),
            Self::Statistics => ("statistics", "statistics"),
            Self::LastUses => ("last-uses", "last uses of rights"),
            Self::AccessLog => ("access-log", "lines of its access log"),
        }
    }
}

impl Cause {
    /// Its name in the key of an event, and in a sentence.
    pub fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::FailingDisk => ("failing-disk", "writes to its disk failed"),
            Self::FullDisk => ("full-disk", "its disk was nearly full"),
            Self::Slow => ("slow", "more arrived than it could write"),
            Self::RaftLog => ("raft-log", "its disk was full, and the Raft log needed the space"),
            Self::SmallDisk => ("small-disk", "its disk is too small to keep more"),
            Self::Limit => ("limit", "a size limit was reached"),
            Self::TooLarge => ("too-large", "an entry was too large"),
            Self::Damage => ("damage", "a file was damaged or removed"),
            Self::Key => ("key", "the data key is missing"),
            Self::Removal => ("removal", "a node was removed without handing that over"),
            Self::Tampering => ("tampering", "their files aren't as it has written them"),
        }
    }
}

/// The end of a sentence that begins with the node.
impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = |nanos| DateTime::from_timestamp_nanos(nanos).to_rfc3339_opts(SecondsFormat::Secs, true);
        let (_, data) = self.data().words();
        let (_, cause) = self.cause().words();
        let verb = match self.cause() {
            Cause::Removal => "reports lost",
            Cause::Tampering => "may have false or missing",
            _ => "has lost",
        };

        write!(f, "{verb} {data} ")?;
        if self.since > 0 {
            write!(f, "from {} ", time(self.since))?;
        } else {
            f.write_str("up ")?;
        }
        write!(f, "to {}: {cause}", time(self.until))?;
        f.write_str(if self.data() == Data::ArchivedRecords { ". The archive still has them" } else { "" })
    }
}

/// A few such sentences for any number of gaps.
pub fn describe(mut gaps: Vec<Gap>) -> Vec<String> {
    gaps.sort_unstable_by_key(|gap| (gap.data, gap.cause, Reverse(gap.until)));

    let mut sentences = Vec::new();
    for alike in gaps.chunk_by(|one, other| (one.data, one.cause) == (other.data, other.cause)) {
        let mut periods = Vec::<Gap>::new();
        for gap in alike {
            let is_full = periods.len() >= PERIODS_MAX;
            match periods.last_mut() {
                Some(last) if is_full || last.is_next_to(gap) => last.join(gap),
                _ => periods.push(gap.clone()),
            }
        }
        sentences.extend(periods.iter().map(Gap::to_string));
    }
    sentences
}
