//! Collects the counts in a response whose names the catalog hasn't classified.

use super::usage::{TOKENS_MAX, UNITS_MAX};
use crate::{
    catalog::{self, classified},
    json::{Json, Member},
    price::{UNKNOWNS_MAX, Unknown, cut},
};

/// How deep counts are looked for within an unknown member.
const DEPTH_MAX: u8 = 3;

/// Members of the usage and types of tools, each with its count.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unclassified(Vec<(Unknown, u64)>);

impl Unclassified {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &(Unknown, u64)> {
        self.0.iter()
    }

    /// As [`Json::pick`] of the usage, or of its member `parent`. It notes the other members.
    pub(super) fn pick<'a, const N: usize>(
        &mut self,
        parent: &str,
        object: Json<'a>,
        names: [&str; N],
    ) -> [Json<'a>; N] {
        let mut found = [Json::default(); N];
        for Member { key, value, .. } in object.members() {
            match names.iter().position(|name| name.as_bytes() == &*key) {
                Some(index) => found[index] = value,
                None => self.member(parent, &key, value),
            }
        }
        found
    }

    /// Notes a member that no reader has taken, unless it counts nothing or is known to be free.
    #[inline]
    pub(super) fn member(&mut self, parent: &str, key: &[u8], value: Json<'_>) {
        if matches!(value.raw(), [b'1'..=b'9' | b'{' | b'[', ..] | [b'0', b'.', ..]) {
            self.classify(parent, key, value);
        }
    }

    #[cold]
    fn classify(&mut self, parent: &str, key: &[u8], value: Json<'_>) {
        if !str::from_utf8(key).is_ok_and(|key| classified().members.contains(key)) {
            self.add_member(parent, key, value, DEPTH_MAX);
        }
    }

    /// Within an unknown member, even a known name may count something else.
    fn add_member(&mut self, parent: &str, key: &[u8], value: Json<'_>, depth: u8) {
        let key = String::from_utf8_lossy(key);
        if depth == 0 || classified().timings.iter().any(|pattern| catalog::matches(pattern, &key)) {
            return;
        }
        let name = cut(&if parent.is_empty() { key.into_owned() } else { format!("{parent}.{key}") });
        for item in value.items().chain([value]) {
            item.members().for_each(|inner| self.add_member(&name, &inner.key, inner.value, depth - 1));
        }
        if let Some(number) = value.number().filter(|number| *number > 0.0) {
            self.raise(Unknown::Usage(name), (number.ceil() as u64).min(TOKENS_MAX));
        }
    }

    /// Notes an item in the output of Responses, if it is the call of an unknown tool.
    #[cold]
    pub(super) fn item(&mut self, kind: &[u8]) {
        let kind = String::from_utf8_lossy(kind);
        if let Some(tool) = kind.strip_suffix("_call").filter(|_| !classified().items.contains(&*kind))
            && let Some(count) = self.count_of(Unknown::Tool(cut(tool)))
        {
            *count = (*count + 1).min(UNITS_MAX);
        }
    }

    /// Notes a step of Anthropic's whose tokens the other members may leave out.
    #[cold]
    pub(super) fn iteration(&mut self, kind: &[u8], step: Json<'_>) {
        let parent = format!("iterations.{}", String::from_utf8_lossy(kind));
        step.members().for_each(|member| self.add_member(&parent, &member.key, member.value, 1));
    }

    /// Forgets the items of a stream, which its last event repeats.
    pub(super) fn forget_items(&mut self) {
        self.0.retain(|(unknown, _)| !matches!(unknown, Unknown::Tool(_)));
    }

    pub(super) fn merge(&mut self, other: &Self) {
        other.iter().for_each(|(unknown, count)| self.raise(unknown.clone(), *count));
    }

    /// The counts in a stream are cumulative.
    fn raise(&mut self, unknown: Unknown, count: u64) {
        if let Some(known) = self.count_of(unknown) {
            *known = count.max(*known);
        }
    }

    fn count_of(&mut self, unknown: Unknown) -> Option<&mut u64> {
        let place = self.0.iter().position(|(own, _)| *own == unknown).unwrap_or(self.0.len());
        if place == self.0.len() && place < UNKNOWNS_MAX {
            self.0.push((unknown, 0));
        }
        self.0.get_mut(place).map(|(_, count)| count)
    }
}
