//! Finds one User's rows in a block without decoding all others. A reader makes the index, and it is never stored.

use std::{io, ops::Range};

use prost::{Message, encoding::decode_varint};

use super::{Block, Data, Labels, Sums, damaged};

/// The rows that are decoded together. A [`Stretch`] takes 32 bytes, so the index has half a byte for each row.
const STRETCH_ROWS: u32 = if cfg!(test) { 8 } else { 64 };
/// A row's numbers before that of its Groups, those after its User apart from the Groups, and its uids.
const SUMS: usize = 9;
const OTHER_NAMES: usize = 6;
const UIDS: usize = 3;

/// Orders Users as their encoded labels do, and so as blocks were filled.
fn rank(user: &str) -> (usize, &str) {
    (user.len(), user)
}

/// Where in a block which Users are.
#[derive(Debug)]
pub struct Index {
    /// The first and the last User by [`rank`].
    users: [String; 2],
    stretches: Box<[Stretch]>,
}

/// Rows that follow each other.
#[derive(Debug)]
struct Stretch {
    rows: Range<u32>,
    /// Their bytes in the two packed fields.
    numbers: Range<u32>,
    uids: Range<u32>,
    /// The positions of the names of their first and last User.
    users: [u32; 2],
}

/// [`Data`] with its long fields still in their encoded form.
struct Fields<'a> {
    names: Vec<&'a str>,
    numbers: &'a [u8],
    uids: &'a [u8],
    rest: &'a [u8],
}

impl<'a> Fields<'a> {
    fn of(block: &'a Block) -> Option<Self> {
        let mut rest = &*block.data;
        let mut names = Vec::new();
        while let Some(name) = take_field(&mut rest, 1) {
            names.push(str::from_utf8(name).ok()?);
        }
        let numbers = take_field(&mut rest, 2).unwrap_or_default();
        let uids = take_field(&mut rest, 3).unwrap_or_default();
        Some(Self { names, numbers, uids, rest })
    }

    fn rank(&self, position: u32) -> (usize, &'a str) {
        rank(self.names[position as usize])
    }

    fn stretches(&self, rows: u32) -> Option<Box<[Stretch]>> {
        let offset = |all: &[u8], left: &[u8]| (all.len() - left.len()) as u32;
        let mut numbers = self.numbers;
        let mut uids = self.uids;
        let mut stretches = Vec::new();
        for first in (0..rows).step_by(STRETCH_ROWS as usize) {
            let rows = first..rows.min(first.saturating_add(STRETCH_ROWS));
            let numbers_start = offset(self.numbers, numbers);
            let uids_start = offset(self.uids, uids);

            let users: Vec<_> = rows.clone().map(|_| self.take_user(&mut numbers)).collect::<Option<_>>()?;
            if !self.uids.is_empty() {
                skip(&mut uids, UIDS * users.len())?;
            }
            let least = users.iter().copied().min_by_key(|user| self.rank(*user))?;
            let greatest = users.iter().copied().max_by_key(|user| self.rank(*user))?;
            stretches.push(Stretch {
                rows,
                numbers: numbers_start..offset(self.numbers, numbers),
                uids: uids_start..offset(self.uids, uids),
                users: [least, greatest],
            });
        }
        numbers.is_empty().then(|| stretches.into())
    }

    /// Passes over the numbers of one row, and returns the position of its User's name.
    fn take_user(&self, numbers: &mut &[u8]) -> Option<u32> {
        skip(numbers, SUMS)?;
        let groups = usize::try_from(decode_varint(numbers).ok()?).ok()?;
        let user = u32::try_from(decode_varint(numbers).ok()?).ok()?;
        skip(numbers, groups.checked_add(OTHER_NAMES)?)?;
        self.names.get(user as usize).map(|_| user)
    }
}

/// Takes the next field, if it has this tag and a length.
fn take_field<'a>(rest: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    const HAS_LENGTH: u8 = 2;
    let bytes: &'a [u8] = rest;
    let [key, after @ ..] = bytes else { return None };
    if *key != (tag << 3) | HAS_LENGTH {
        return None;
    }

    let mut after = after;
    let length = usize::try_from(decode_varint(&mut after).ok()?).ok()?;
    let (value, after) = after.split_at_checked(length)?;
    *rest = after;
    Some(value)
}

fn skip(packed: &mut &[u8], count: usize) -> Option<()> {
    (0..count).try_for_each(|_| decode_varint(packed).ok().map(drop))
}

fn unpack(packed: &[u8], bytes: &Range<u32>) -> Vec<u64> {
    let mut rest = &packed[bytes.start as usize..bytes.end as usize];
    std::iter::from_fn(|| decode_varint(&mut rest).ok()).collect()
}

impl Index {
    pub fn of(block: &Block) -> io::Result<Self> {
        let fields = Fields::of(block).ok_or_else(damaged)?;
        let stretches = fields.stretches(block.rows).ok_or_else(damaged)?;
        let ranks: Vec<_> = stretches.iter().flat_map(|stretch| stretch.users).map(|user| fields.rank(user)).collect();
        let ends = [ranks.iter().min(), ranks.iter().max()];
        let users = ends.map(|end| end.map_or("", |(_, user)| *user).to_owned());
        Ok(Self { users, stretches })
    }

    /// Whether the block is worth reading for this User.
    pub fn may_have(&self, user: &str) -> bool {
        let [first, last] = &self.users;
        (rank(first)..=rank(last)).contains(&rank(user))
    }

    /// Visits the User's rows, and the others in their stretches. `block` must be the one that it was made of.
    pub fn visit(&self, block: &Block, user: &str, mut visit: impl FnMut(&Labels, &Sums)) -> io::Result<()> {
        let fields = Fields::of(block).ok_or_else(damaged)?;
        let mut data = Data::decode(fields.rest).map_err(|_| damaged())?;
        for stretch in &self.stretches {
            let [first, last] = stretch.users.map(|user| fields.rank(user));
            if (first..=last).contains(&rank(user)) {
                data.numbers = unpack(fields.numbers, &stretch.numbers);
                data.uids = unpack(fields.uids, &stretch.uids);
                block.visit_rows(&fields.names, &data, stretch.rows.clone(), |labels, sums| visit(labels, sums))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::{
        super::{Row, Table, encode},
        *,
    };

    /// One of the names needs two bytes for its length, and Groups have the names of Users.
    fn name(number: usize) -> String {
        if number == 7 { "long".repeat(40) } else { format!("user-{number}") }
    }

    fn row() -> impl Strategy<Value = Row> {
        (0..12_usize, 0..3_usize, any::<u64>(), any::<Option<i64>>()).prop_map(|(user, groups, amount, saving)| {
            let labels = Labels {
                user: name(user),
                groups: (0..groups).map(name).collect(),
                user_uid: "uid".repeat(user / 11),
                ..Labels::default()
            };
            let sums = Sums { requests: amount, cache_read_tokens: amount % 9, ..Sums::default() };
            Row { labels, sums: sums.with_cache_saving(saving) }
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn it_finds_each_users_rows(mut rows in vec(row(), 1..60), is_sorted in any::<bool>()) {
            if is_sorted {
                rows.sort_by(|one, other| rank(&one.labels.user).cmp(&rank(&other.labels.user)));
            }
            let block = encode(Table::Days, rows.iter().cloned()).next().unwrap();
            let index = Index::of(&block).unwrap();

            for user in (0..13).map(name) {
                let mut found = Vec::new();
                let keep = |labels: &Labels, sums: &Sums| found.push(Row { labels: labels.clone(), sums: *sums });
                index.visit(&block, &user, keep).unwrap();
                let own = Vec::from_iter(rows.iter().filter(|row| row.labels.user == user));
                assert_eq!(Vec::from_iter(found.iter().filter(|row| row.labels.user == user)), own);
                assert!(own.is_empty() || index.may_have(&user));
                assert!(!is_sorted || found.len() < own.len() + 2 * STRETCH_ROWS as usize);
            }
        }

        #[test]
        fn a_damaged_block_causes_no_panic(rows in vec(row(), 1..20), at in any::<usize>(), byte in any::<u8>()) {
            let mut block = encode(Table::Days, rows.into_iter()).next().unwrap();
            let mut data = block.data.to_vec();
            data[at % block.data.len()] = byte;
            block.data = data.into();
            if let Ok(index) = Index::of(&block) {
                index.visit(&block, &name(3), |_, _| ()).ok();
            }
        }
    }
}
