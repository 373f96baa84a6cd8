//! `uniqueItems`, in a time that grows with the items alone. The library compares whatever looks alike at first sight with each other,
//! and a body can be full of that.

use std::{
    collections::HashSet,
    hash::{BuildHasher, Hasher, RandomState},
};

use serde_json::Number;

use crate::tape::{Item, Json, whole};

/// Two hashes of 64 bits with keys that nobody knows: what has both in common is the same.
pub(crate) fn are_unique(list: Json<'_>) -> bool {
    let keys = [RandomState::new(), RandomState::new()];
    let digest = |item: Json<'_>| {
        keys.each_ref().map(|key| {
            let mut hasher = key.build_hasher();
            feed(item, &mut hasher);
            hasher.finish()
        })
    };
    let mut seen = HashSet::with_capacity(list.len());
    list.elements().all(|item| seen.insert(digest(item)))
}

/// Kinds and lengths go in as well, so that no two values are fed alike.
fn feed(value: Json<'_>, to: &mut impl Hasher) {
    match value.item() {
        Item::Null => to.write_u8(0),
        Item::Bool(value) => to.write(&[1, u8::from(*value)]),
        Item::Number(number) => feed_number(number, to),
        Item::Text(text) => feed_text(4, text, to),
        Item::List { len, .. } => {
            to.write_u8(5);
            to.write_usize(*len);
            value.elements().for_each(|item| feed(item, to));
        }
        Item::Map { len, .. } => {
            to.write_u8(6);
            to.write_usize(*len);
            let mut members: Vec<_> = value.members().collect();
            members.sort_unstable_by_key(|(name, _)| *name);
            for (name, member) in members {
                feed_text(7, name, to);
                feed(member, to);
            }
        }
    }
}

fn feed_text(kind: u8, text: &str, to: &mut impl Hasher) {
    to.write_u8(kind);
    to.write_usize(text.len());
    to.write(text.as_bytes());
}

fn feed_number(number: &Number, to: &mut impl Hasher) {
    match whole(number) {
        Some(whole) => {
            to.write_u8(2);
            to.write_i128(whole);
        }
        None => {
            to.write_u8(3);
            to.write_u64(number.as_f64().unwrap_or(f64::NAN).to_bits());
        }
    }
}
