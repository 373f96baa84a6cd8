//! Regular expressions, in the dialect that policies use. Each function takes the pattern, which the worker compiles once.

use std::{borrow::Cow, ops::Range, rc::Rc};

use mlua::{Error, FromLua, Lua, Result, Table, Value};
use octelium_policy::{Pattern, PatternError};

use super::{Compiled, Module, Text, check_length, compile_once};
use crate::lua::{failure, meter};

const PATTERN_BYTES_MAX: usize = 4096;
/// Matches that `findAllStringSubmatch` returns.
const MATCHES_MAX: usize = 1000;
/// States of a pattern times bytes of its subject. A search can't be interrupted, and may visit each state for each byte.
const COST_MAX: u64 = 1 << 25;

pub fn module(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    module.add("check", check)?;
    module.add("match", |_, (pattern, subject): (Text, Text)| {
        Ok(compile(&pattern, &subject)?.is_match(&Subject::new(&subject).text))
    })?;
    module.add("findAllStringSubmatch", find_all)?;
    module.add("replaceAll", replace_all)?;
    Ok(module.table)
}

/// Why the pattern is invalid, if it is. Scripts get `nil` then, which looks like "no match". So an error is raised instead for a
/// pattern that matches in RE2 or did in release 0.2.0: a guard must not stop working silently.
fn check(lua: &Lua, pattern: Value) -> Result<Option<String>> {
    let pattern = match Text::from_lua(pattern, lua) {
        Ok(pattern) if pattern.len() > PATTERN_BYTES_MAX => return Ok(Some(too_long())),
        Ok(pattern) => pattern,
        Err(error) => return Ok(Some(failure::message(&error))),
    };
    match cached(&pattern) {
        Ok(_) => Ok(None),
        Err(Rejection { message, is_raised: false }) => Ok(Some(message)),
        Err(Rejection { message, .. }) => Err(Error::runtime(message)),
    }
}

fn too_long() -> String {
    format!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")
}

#[derive(Clone)]
struct Rejection {
    message: String,
    is_raised: bool,
}

fn cached(pattern: &Text) -> std::result::Result<Rc<Pattern>, Rejection> {
    thread_local!(static PATTERNS: Compiled<std::result::Result<Rc<Pattern>, Rejection>> = Compiled::default());
    let compile = |text: &str| {
        Pattern::new(text).map(Rc::new).map_err(|error| Rejection {
            message: format!("invalid pattern: {error}"),
            is_raised: error == PatternError::TooBig || Pattern::legacy(text).is_some(),
        })
    };
    PATTERNS.with(|known| compile_once(known, &pattern.lossy(), compile))
}

/// The compiled pattern, if it may be searched for in `subject`.
fn compile(pattern: &Text, subject: &[u8]) -> Result<Rc<Pattern>> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(Error::runtime(too_long()));
    }
    let compiled = cached(pattern).map_err(|rejection| Error::runtime(rejection.message))?;
    if compiled.states().saturating_mul(subject.len() as u64) > COST_MAX {
        return Err(Error::runtime("the pattern is too large for a string of this length"));
    }
    Ok(compiled)
}

/// As in Go, each byte that isn't UTF-8 matches as U+FFFD, and is unchanged in results.
struct Subject<'s> {
    bytes: &'s [u8],
    text: Cow<'s, str>,
    /// The positions in `text` of the characters that stand for such bytes.
    replaced: Vec<u32>,
}

impl<'s> Subject<'s> {
    fn new(bytes: &'s [u8]) -> Self {
        if let Ok(text) = std::str::from_utf8(bytes) {
            return Self { bytes, text: text.into(), replaced: Vec::new() };
        }
        let (mut text, mut replaced) = (String::new(), Vec::new());
        for chunk in bytes.utf8_chunks() {
            text.push_str(chunk.valid());
            for _ in chunk.invalid() {
                replaced.push(text.len() as u32);
                text.push(char::REPLACEMENT_CHARACTER);
            }
        }
        Self { bytes, text: text.into(), replaced }
    }

    /// The bytes that a range of `text` stands for.
    fn source(&self, range: Range<usize>) -> &'s [u8] {
        let added = char::REPLACEMENT_CHARACTER.len_utf8() - 1;
        let position = |at: usize| at - added * self.replaced.partition_point(|replaced| (*replaced as usize) < at);
        &self.bytes[position(range.start)..position(range.end)]
    }
}

fn find_all(lua: &Lua, (pattern, subject): (Text, Text)) -> Result<Table> {
    let (pattern, subject) = (compile(&pattern, &subject)?, Subject::new(&subject));
    let matches = lua.create_table()?;
    for found in pattern.captures(&subject.text).take(MATCHES_MAX) {
        meter::charge()?;
        let groups = lua.create_table()?;
        for index in 0..pattern.groups() {
            groups
                .raw_push(lua.create_string(subject.source(found.get(index).map_or(0..0, |group| group.range())))?)?;
        }
        matches.raw_push(groups)?;
    }
    Ok(matches)
}

fn replace_all(lua: &Lua, (pattern, subject, replacement): (Text, Text, Text)) -> Result<Value> {
    let (pattern, subject) = (compile(&pattern, &subject)?, Subject::new(&subject));
    let references = replacement.iter().filter(|byte| **byte == b'$').count();
    // Parsing the references can't be interrupted.
    check_length(references.saturating_mul(replacement.len()))?;
    let template = pattern.template(&replacement);
    let (mut out, mut from) = (Vec::new(), 0);
    for groups in pattern.captures(&subject.text) {
        meter::charge()?;
        let found = groups.get_match();
        out.extend_from_slice(subject.source(from..found.start()));
        check_length(references.saturating_mul(found.len()).saturating_add(out.len() + replacement.len()))?;
        template.expand(&groups, |range| subject.source(range), &mut out);
        from = found.end();
    }
    out.extend_from_slice(subject.source(from..subject.text.len()));
    lua.create_string(out).map(Value::String)
}
