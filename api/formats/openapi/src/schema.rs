//! JSON Schemas that stand alone, of any draft.
//!
//! The library recurses, over the schema and the value at once, and keeps what it finds. So what a schema may have is bounded when
//! it is compiled, and a value is only asked whether it fits: all reasons why not can be exponentially many. One reason is
//! then looked for in the graph, in a bounded number of steps.

mod library;
mod unique;

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, LazyLock, Weak},
};

use jsonschema::{PatternOptions, Validator};
use parking_lot::Mutex;
use serde_json::Value;

use self::library::OnTape;
pub(crate) use self::unique::are_unique;
use crate::{
    Mismatch,
    graph::{Checker, Compiler, Dialect, Graph, Id},
    mismatch::Flaw,
    tape::{DEPTH_MAX, Tape},
    text::on_a_stack,
    visible::shown,
};

/// A regular expression of a schema takes no more memory than this.
const PATTERN_BYTES_MAX: usize = 1 << 20;
/// So many regular expressions a schema may have.
const PATTERNS_MAX: usize = 64;
/// So many keywords that apply another schema to the same value; each may be gone through at each level of a value.
const HOPS_MAX: usize = 512;
/// Hops times levels that the stack of any thread bears; with more there is a thread with a large one.
const SMALL: usize = 512;
/// A hop takes less than 1 KiB: this is twice what it takes at most.
const STACK_BYTES: usize = 2 * HOPS_MAX * DEPTH_MAX * 1024;
/// Characters of the library's sentences that are shown.
const SHOWN_MAX: usize = 200;

const SAME_VALUE: [&str; 12] = [
    "$ref",
    "$dynamicRef",
    "$recursiveRef",
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "dependentSchemas",
    "dependencies",
];

/// A schema of the draft that its `$schema` names, 2020-12 without one. It refers to nothing outside itself.
pub struct Schema {
    validator: Validator<OnTape>,
    hops: usize,
    graph: Graph,
    root: Id,
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Schema")
    }
}

/// Schemas in use, by their texts: configurations that inherit one share it.
static IN_USE: LazyLock<Mutex<HashMap<String, Weak<Schema>>>> = LazyLock::new(Mutex::default);

impl Schema {
    /// Compiles the text of a schema, or finds it among those in use.
    ///
    /// # Errors
    /// A sentence, if it isn't JSON, is no schema, refers to another document, has a pattern that can't be searched for in linear
    /// time, or is more than the bounds of this module allow.
    pub fn of(text: &str) -> Result<Arc<Self>, String> {
        if let Some(schema) = IN_USE.lock().get(text).and_then(Weak::upgrade) {
            return Ok(schema);
        }
        let schema = Arc::new(Self::compile(text)?);
        let mut in_use = IN_USE.lock();
        in_use.retain(|_, schema| schema.strong_count() > 0);
        in_use.insert(text.to_owned(), Arc::downgrade(&schema));
        Ok(schema)
    }

    fn compile(text: &str) -> Result<Self, String> {
        let schema: Value = serde_json::from_str(text).map_err(|error| format!("not JSON: {error}"))?;
        if !(schema.is_object() || schema.is_boolean()) {
            return Err("not a JSON Schema: it must be an object".to_owned());
        }
        // In draft 4 the keyword had no `$`; in others `id` is anything, and often stands in examples.
        let is_draft_4 = schema["$schema"].as_str().is_some_and(|draft| draft.contains("draft-04"));
        let mut found = Found { is_draft_4, ..Found::default() };
        found.look(&schema, true)?;
        // Without look-around and back-references, which can take exponential time.
        let patterns = PatternOptions::regex().size_limit(PATTERN_BYTES_MAX).dfa_size_limit(PATTERN_BYTES_MAX);
        let build = || {
            jsonschema::options_for::<OnTape>().with_pattern_options(patterns).build(&schema).map_err(|error| {
                let place = shown(error.instance_path().as_str(), SHOWN_MAX);
                let place = if place.is_empty() { String::new() } else { format!(" at `{place}`") };
                format!("not a JSON Schema{place}: {}", shown(&error.to_string(), SHOWN_MAX))
            })
        };
        let is_old = schema["$schema"].as_str().is_some_and(|draft| draft.contains("draft-0"));
        let dialect = Dialect { has_siblings: !is_old, checks_formats: is_old, hidden_by: None, is_strict: false };
        let mut compiler = Compiler::new(&schema, dialect);
        let root = compiler.add(&schema, "#").map_err(|error| error.to_string())?;
        // This also refuses references that explode, which the library would follow for ever.
        let (graph, _) = compiler.finish().map_err(|error| error.to_string())?;
        Ok(Self { validator: on_a_stack(STACK_BYTES, build)??, hops: found.hops, graph, root })
    }

    /// Whether a body is JSON that fits. It allocates as [`crate::Operation::check_body`] does.
    ///
    /// # Errors
    /// If it doesn't, has a key twice, or nests deeper than 64.
    pub fn check_json(&self, body: &[u8]) -> Result<(), Mismatch> {
        let tape = Tape::parse(body).map_err(Flaw::of_body)?;
        let is_valid = || self.validator.is_valid(tape.root());
        let fits = match (self.hops + 1) * (tape.depth + 1) <= SMALL {
            true => is_valid(),
            false => on_a_stack(STACK_BYTES, is_valid)
                .map_err(|why| Flaw::new(format!("wasn't checked: {why}")).of_body())?,
        };
        if fits {
            return Ok(());
        }
        let reason = Checker::new(&self.graph, body.len()).judge(self.root, tape.root()).err();
        Err(reason.unwrap_or_else(|| Flaw::new("doesn't fit its schema")).of_body())
    }
}

/// What makes a schema costly.
#[derive(Default)]
struct Found {
    is_draft_4: bool,
    hops: usize,
    patterns: usize,
}

impl Found {
    /// The text of a schema nests no deeper than 128, so this may recurse.
    fn look(&mut self, value: &Value, is_root: bool) -> Result<(), String> {
        match value {
            Value::Array(items) => items.iter().try_for_each(|item| self.look(item, false)),
            Value::Object(members) => {
                for (name, member) in members {
                    let names_another = matches!(name.as_str(), "$id" | "$schema") || name == "id" && self.is_draft_4;
                    if !is_root && names_another && member.is_string() {
                        return Err(format!("`{name}` can stand at the top only: a schema is one document"));
                    }
                    let alternatives = member.as_array().map_or(1, Vec::len);
                    self.hops += if SAME_VALUE.contains(&name.as_str()) { alternatives } else { 0 };
                    self.patterns += match (name.as_str(), member) {
                        ("pattern", Value::String(_)) => 1,
                        ("patternProperties", Value::Object(patterns)) => patterns.len(),
                        _ => 0,
                    };
                    self.look(member, false)?;
                }
                if self.hops > HOPS_MAX {
                    return Err(format!("it has more than {HOPS_MAX} references and alternatives"));
                }
                if self.patterns > PATTERNS_MAX {
                    return Err(format!("it has more than {PATTERNS_MAX} patterns"));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}
