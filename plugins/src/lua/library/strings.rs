//! The module `strings`, modelled on Go's package of that name. Offsets count bytes, from 0.

use hashbrown::HashSet;
use memchr::memmem;
use mlua::{BString, Lua, Result, Table, Value};

use super::{Module, Text, append};
use crate::lua::meter;

pub fn module(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    for name in ["upper", "toUpper"] {
        module.add(name, |_, text: Text| Ok(text.lossy().to_uppercase()))?;
    }
    for name in ["lower", "toLower"] {
        module.add(name, |_, text: Text| Ok(text.lossy().to_lowercase()))?;
    }
    module.add("hasPrefix", |_, (text, part): (Text, Text)| Ok(text.starts_with(&part)))?;
    module.add("hasSuffix", |_, (text, part): (Text, Text)| Ok(text.ends_with(&part)))?;
    module.add("contains", |_, (text, part): (Text, Text)| Ok(memmem::find(&text, &part).is_some()))?;
    module.add("containsAny", |_, (text, set): (Text, Text)| Ok(text.lossy().contains(one_of(&set))))?;
    module.add("count", |_, (text, part): (Text, Text)| Ok(occurrences(&text, &part).count()))?;
    module
        .add("index", |_, (text, part): (Text, Text)| Ok(memmem::find(&text, &part).map_or(-1, usize::cast_signed)))?;
    module.add("compare", |_, (a, b): (Text, Text)| Ok(a[..].cmp(&b[..]) as i8))?;
    module.add("replace", |lua, (text, old, new, count): (Text, Text, Text, i64)| {
        replace(lua, &text, &old, &new, usize::try_from(count).unwrap_or(usize::MAX))
    })?;
    module
        .add("replaceAll", |lua, (text, old, new): (Text, Text, Text)| replace(lua, &text, &old, &new, usize::MAX))?;
    module.add("split", split)?;
    module.add("join", join)?;
    module.add("trimSpace", |lua, text: Text| lua.create_string(text.lossy().trim()))?;
    module.add("trim", |lua, (text, set): (Text, Text)| lua.create_string(text.lossy().trim_matches(one_of(&set))))?;
    module.add("trimPrefix", |lua, (text, part): (Text, Text)| {
        lua.create_string(text.strip_prefix(&*part).unwrap_or(&text))
    })?;
    module.add("trimSuffix", |lua, (text, part): (Text, Text)| {
        lua.create_string(text.strip_suffix(&*part).unwrap_or(&text))
    })?;
    module.add("len", |_, text: Text| Ok(text.len()))?;
    module.add("lenUnicode", |_, text: Text| Ok(boundaries(&text).count() - 1))?;
    module.add("truncate", |lua, (text, length): (Text, usize)| lua.create_string(&text[..length.min(text.len())]))?;
    module.add("truncateUnicode", |lua, (text, length): (Text, usize)| {
        lua.create_string(&text[..boundaries(&text).nth(length).unwrap_or(text.len())])
    })?;
    Ok(module.table)
}

fn one_of(set: &Text) -> impl Fn(char) -> bool + use<> {
    let characters: HashSet<char> = set.lossy().chars().collect();
    move |character| characters.contains(&character)
}

/// The offsets before, between and after the characters. A byte that isn't UTF-8 counts as one character.
fn boundaries(text: &[u8]) -> impl Iterator<Item = usize> {
    let lengths = text
        .utf8_chunks()
        .flat_map(|chunk| chunk.valid().chars().map(char::len_utf8).chain(chunk.invalid().iter().map(|_| 1)));
    [0].into_iter().chain(lengths).scan(0, |offset, length| {
        *offset += length;
        Some(*offset)
    })
}

fn occurrences<'a>(text: &'a [u8], part: &'a [u8]) -> Box<dyn Iterator<Item = usize> + 'a> {
    if part.is_empty() { Box::new(boundaries(text)) } else { Box::new(memmem::find_iter(text, part)) }
}

fn replace(lua: &Lua, text: &[u8], old: &[u8], new: &[u8], count: usize) -> Result<BString> {
    let (mut out, mut from) = (Vec::new(), 0);
    for at in occurrences(text, old).take(count) {
        meter::step(lua)?;
        append(&mut out, &text[from..at])?;
        append(&mut out, new)?;
        from = at + old.len();
    }
    append(&mut out, &text[from..])?;
    Ok(out.into())
}

fn split(lua: &Lua, (text, separator): (Text, Text)) -> Result<Table> {
    let (parts, mut from) = (lua.create_table()?, 0);
    for at in occurrences(&text, &separator).chain([text.len()]) {
        meter::step(lua)?;
        if at > from || !separator.is_empty() {
            parts.raw_push(lua.create_string(&text[from..at])?)?;
        }
        from = at + separator.len();
    }
    Ok(parts)
}

fn join(lua: &Lua, (parts, separator): (Table, Text)) -> Result<BString> {
    let (mut out, mut before) = (Vec::new(), &[][..]);
    for part in parts.sequence_values() {
        meter::step(lua)?;
        if let Value::String(part) = part? {
            append(&mut out, before)?;
            append(&mut out, &part.as_bytes())?;
            before = &separator;
        }
    }
    Ok(out.into())
}
