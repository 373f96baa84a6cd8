//! Numbers the sets of marks that a User's callers have had, so that one byte of an ID can stand for a set. 0 is the empty one.

use std::collections::BTreeSet;

use octelium_api::core::session::status::MarkSource;
use octelium_consensus::Write;
use prost::Message;

use super::tables::Tables;

const NAME: &str = "mark-sets";
/// Beyond either, the last set grows instead. It then stands for too many marks, and never for too few.
const SETS_MAX: usize = u8::MAX as usize;
const EXACT_BYTES_MAX: usize = 32 << 10;
const BYTES_MAX: usize = 64 << 10;

#[derive(Clone, PartialEq, Message)]
struct MarkSets {
    #[prost(message, repeated, tag = "1")]
    sets: Vec<MarkSet>,
}

#[derive(Clone, PartialEq, Message)]
struct MarkSet {
    /// Sorted.
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
}

impl MarkSets {
    fn number(&mut self, mut names: BTreeSet<String>) -> usize {
        if let Some(index) = self.sets.iter().position(|set| set.names.iter().eq(&names)) {
            return index + 1;
        }

        if self.sets.len() == SETS_MAX || self.encoded_len() > EXACT_BYTES_MAX {
            names.extend(self.sets.pop().unwrap_or_default().names);
        }
        self.sets.push(MarkSet { names: names.into_iter().collect() });
        self.sets.len()
    }
}

impl Tables<'_> {
    /// Whether anything of this User may carry marks.
    pub fn has_marks(self) -> bool {
        self.state.key(&self.key(NAME)).is_some()
    }

    /// The number of these marks, which holds once `writes` are committed. `None` if there is no room for their names.
    pub fn number_marks(self, marks: &[MarkSource], writes: &mut Vec<Write>) -> Option<u32> {
        let mut all: MarkSets = self.read(NAME);
        let bytes_before = all.encoded_len();
        let number = all.number(marks.iter().map(|source| source.mark.clone()).collect());
        if all.encoded_len() > BYTES_MAX {
            return None;
        }

        writes.extend((all.encoded_len() > bytes_before).then(|| self.write(NAME, &all)));
        number.try_into().ok()
    }

    /// The marks of all these sets. `None` if one is unknown.
    pub fn marks_of(self, numbers: &BTreeSet<u32>) -> Option<BTreeSet<String>> {
        let all: MarkSets = self.read(NAME);
        let mut names = BTreeSet::new();
        for index in numbers.iter().filter_map(|number| number.checked_sub(1)) {
            names.extend(all.sets.get(index as usize)?.names.iter().cloned());
        }
        Some(names)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_fits_a_byte_and_never_loses_a_mark() {
        let mut all = MarkSets::default();
        let numbers: Vec<_> = (0..300).map(|mark| all.number([mark.to_string()].into())).collect();
        for (mark, number) in numbers.into_iter().enumerate() {
            assert_eq!(number, SETS_MAX.min(mark + 1));
            assert!(all.sets[number - 1].names.contains(&mark.to_string()));
        }
        assert_eq!(all.number(["7".to_owned()].into()), 8);
    }
}
