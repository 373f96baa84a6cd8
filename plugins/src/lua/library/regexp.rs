//! Regular expressions, in the dialect that policies use. Each function takes the pattern, which the worker compiles once.

use std::rc::Rc;

use mlua::{Error, FromLua, Lua, Result, Table, Value};
use octelium_policy::Pattern;

use super::{Compiled, Module, Text, check_length, compile_once};
use crate::lua::meter;

const PATTERN_BYTES_MAX: usize = 4096;
/// Matches that `findAllStringSubmatch` returns.
const MATCHES_MAX: usize = 1000;
/// States of a pattern times bytes of its subject. A search can't be interrupted, and may visit each state for each byte.
const COST_MAX: u64 = 1 << 25;

pub fn module(lua: &Lua) -> Result<Table> {
    let module = Module::new(lua)?;
    module.add_fallible("check", |lua, pattern: Value| {
        let compiled = compile(&Text::from_lua(pattern, lua)?, &[]);
        meter::charge().and(compiled.map(drop))
    })?;
    module.add("match", |_, (pattern, subject): (Text, Text)| {
        Ok(compile(&pattern, &subject)?.regex().is_match(&subject.lossy()))
    })?;
    module.add("findAllStringSubmatch", find_all)?;
    module.add("replaceAll", replace_all)?;
    Ok(module.table)
}

/// The compiled pattern, if it may be searched for in `subject`.
fn compile(pattern: &Text, subject: &[u8]) -> Result<Rc<Pattern>> {
    thread_local!(static PATTERNS: Compiled<std::result::Result<Rc<Pattern>, String>> = Compiled::default());
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(Error::runtime(format!("the pattern is longer than {PATTERN_BYTES_MAX} bytes")));
    }
    let compiled = PATTERNS.with(|known| compile_once(known, &pattern.lossy(), |text| Pattern::new(text).map(Rc::new)));
    let compiled = compiled.map_err(|reason| Error::runtime(format!("invalid pattern: {reason}")))?;
    if compiled.states().saturating_mul(subject.len() as u64) > COST_MAX {
        return Err(Error::runtime("the pattern is too large for a string of this length"));
    }
    Ok(compiled)
}

fn find_all(lua: &Lua, (pattern, subject): (Text, Text)) -> Result<Table> {
    let matches = lua.create_table()?;
    for groups in compile(&pattern, &subject)?.regex().captures_iter(&subject.lossy()).take(MATCHES_MAX) {
        meter::charge()?;
        matches
            .raw_push(lua.create_sequence_from(groups.iter().map(|group| group.map_or("", |group| group.as_str())))?)?;
    }
    Ok(matches)
}

fn replace_all(_: &Lua, (pattern, subject, template): (Text, Text, Text)) -> Result<String> {
    let pattern = compile(&pattern, &subject)?;
    let (subject, template) = (subject.lossy(), template.lossy());
    let references = template.matches('$').count();
    // The library looks for the end of each `${` anew.
    check_length(references.saturating_mul(template.len()))?;
    let (mut out, mut from) = (String::new(), 0);
    for groups in pattern.regex().captures_iter(&subject) {
        meter::charge()?;
        let found = groups.get_match();
        out.push_str(&subject[from..found.start()]);
        check_length(references.saturating_mul(found.len()).saturating_add(out.len() + template.len()))?;
        groups.expand(&template, &mut out);
        from = found.end();
    }
    Ok(out + &subject[from..])
}
