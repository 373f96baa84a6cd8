//! Regular expressions that are searched for in linear time.

use std::sync::Arc;

use hashbrown::HashMap;
use regex_automata::meta::{Config, Regex};

/// Translating a pattern takes a time that grows with the square of its length.
const SOURCE_BYTES_MAX: usize = 2048;
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// For each thread that searches.
const CACHE_BYTES_MAX: usize = 256 << 10;
/// Of one document.
const PATTERNS_MAX: usize = 1024;
const ALL_COMPILED_BYTES_MAX: usize = 32 << 20;

pub(crate) struct Pattern {
    pub source: String,
    regex: Regex,
    /// The steps that 16 bytes of a text count as. A large automaton may be slow.
    weight: usize,
}

impl Pattern {
    pub fn is_match(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }

    pub fn steps(&self, text: &str) -> usize {
        1 + text.len() * self.weight / 16
    }
}

/// Those of a document, each compiled once.
#[derive(Default)]
pub(super) struct Patterns {
    known: HashMap<String, Option<Arc<Pattern>>>,
    bytes: usize,
}

impl Patterns {
    /// The error says why it isn't checked.
    pub fn get(&mut self, source: &str) -> Result<Arc<Pattern>, &'static str> {
        if !self.known.contains_key(source) {
            if self.known.len() == PATTERNS_MAX || self.bytes > ALL_COMPILED_BYTES_MAX {
                return Err("isn't checked: the document has too many patterns");
            }
            let pattern = compile(source);
            // A failure may have cost as much as the largest success.
            self.bytes += pattern.as_ref().map_or(COMPILED_BYTES_MAX / 16, |pattern| pattern.regex.memory_usage());
            self.known.insert(source.to_owned(), pattern.map(Arc::new));
        }
        self.known[source].clone().ok_or("isn't checked: it is invalid, too large, or can't be searched in linear time")
    }
}

fn compile(source: &str) -> Option<Pattern> {
    let translated = jsonschema_regex::to_rust_regex((source.len() <= SOURCE_BYTES_MAX).then_some(source)?).ok()?;
    let config = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX)).hybrid_cache_capacity(CACHE_BYTES_MAX);
    let regex = Regex::builder().configure(config).build(&translated).ok()?;
    Some(Pattern { source: source.to_owned(), weight: 1 + regex.memory_usage() / 1024, regex })
}
