//! Copies a JSON object with some members changed. All other bytes stay as they are.

use crate::{Json, resembled};

/// What happens to a member.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Change<Name = &'static str> {
    /// It gets this JSON, and is added if it is missing.
    Set(String),
    /// It gets this JSON if it is there.
    Replace(String),
    /// It gets this JSON if it is missing or `null`.
    Default(String),
    /// It goes.
    Remove,
    /// Its own members change, or those of each of its items.
    Within(Changes<Name>),
}

/// Changes by the names of their members. A name matches every spelling that some server takes for it.
pub type Changes<Name = &'static str> = Vec<(Name, Change<Name>)>;

/// `object` with the changes. It must have passed [`check`](crate::check).
pub fn apply<N: AsRef<str>>(object: Json<'_>, changes: &Changes<N>) -> Vec<u8> {
    copy(object, changes, |key, changes| resembled(key, changes.iter().map(|(name, _)| name.as_ref())))
}

/// The same where a name matches only its own spelling.
pub fn apply_exactly(object: Json<'_>, changes: &Changes) -> Vec<u8> {
    copy(object, changes, |key, changes| changes.iter().position(|(name, _)| key == name.as_bytes()))
}

/// `object` without these members in any spelling, and with them at its end, except those of no bytes. Another value counts as `{}`.
pub fn with(object: Json<'_>, members: &[(&str, &[u8])]) -> Vec<u8> {
    let mut out = apply(object, &members.iter().map(|(name, _)| (*name, Change::Remove)).collect());
    out.pop();
    for (name, value) in members.iter().filter(|(_, value)| !value.is_empty()) {
        let comma: &[u8] = if out.trim_ascii_end() == b"{" { b"" } else { b"," };
        [comma, b"\"", name.as_bytes(), b"\":", value].iter().for_each(|part| out.extend_from_slice(part));
    }
    out.push(b'}');
    out
}

/// Finds the change that is for a key.
type Matches<N> = fn(&[u8], &Changes<N>) -> Option<usize>;

fn copy<N: AsRef<str>>(object: Json<'_>, changes: &Changes<N>, matches: Matches<N>) -> Vec<u8> {
    let mut out = Vec::with_capacity(object.raw().len() + 128);
    write(object, changes, matches, &mut out);
    out
}

fn write<N: AsRef<str>>(object: Json<'_>, changes: &Changes<N>, matches: Matches<N>, out: &mut Vec<u8>) {
    let bytes = object.raw();
    let (mut copied, mut is_first, mut found) = (1, true, 0_u32);
    out.push(b'{');
    for member in object.members() {
        // From the end of the last value: a comma unless it is the first member, then the key.
        let mut before = &bytes[copied..member.span.start];
        let has_comma = copied > 1;
        copied = member.span.end;
        let index = matches(&member.key, changes);
        found |= index.map_or(0, |index| 1 << index);
        let change = index.map(|index| &changes[index].1);
        if matches!(change, Some(Change::Remove)) {
            continue;
        }
        if std::mem::take(&mut is_first) && has_comma {
            before = &before.trim_ascii_start()[1..];
        }
        out.extend_from_slice(before);
        write_value(member.value, change, matches, out);
    }
    for (index, (name, change)) in changes.iter().enumerate() {
        if found & 1 << index == 0 && adds(change) {
            let comma = if std::mem::take(&mut is_first) { "" } else { "," };
            [comma, "\"", name.as_ref(), "\":"].iter().for_each(|part| out.extend_from_slice(part.as_bytes()));
            write_value(Json::default(), Some(change), matches, out);
        }
    }
    out.extend_from_slice(if object.is_object() { &bytes[copied..] } else { b"}" });
}

fn write_value<N: AsRef<str>>(value: Json<'_>, change: Option<&Change<N>>, matches: Matches<N>, out: &mut Vec<u8>) {
    match change {
        Some(Change::Set(json) | Change::Replace(json)) => out.extend_from_slice(json.as_bytes()),
        Some(Change::Default(json)) if !value.is_set() => out.extend_from_slice(json.as_bytes()),
        Some(change @ Change::Within(changes)) if value.is_object() || adds(change) => {
            write(value, changes, matches, out)
        }
        Some(Change::Within(changes)) if value.is_array() => {
            let (bytes, mut copied) = (value.raw(), 0);
            for item in value.items().filter(|item| item.is_object()) {
                let start = item.raw().as_ptr().addr() - bytes.as_ptr().addr();
                out.extend_from_slice(&bytes[copied..start]);
                write(item, changes, matches, out);
                copied = start + item.raw().len();
            }
            out.extend_from_slice(&bytes[copied..]);
        }
        _ => out.extend_from_slice(value.raw()),
    }
}

fn adds<N>(change: &Change<N>) -> bool {
    match change {
        Change::Set(_) | Change::Default(_) => true,
        Change::Within(changes) => changes.iter().any(|(_, change)| adds(change)),
        Change::Replace(_) | Change::Remove => false,
    }
}
