//! Regular expressions with the syntax and meaning of RE2, as in Go's `regexp`. Matching takes time proportional to the text.

mod legacy;
mod re2;
mod template;

use regex::{Regex, RegexBuilder};
use regex_syntax::hir::{Class, Hir, HirKind, Look};

pub use self::template::Template;
use crate::{Budget, EvalError};

/// The largest compiled expression, in bytes.
const SIZE_MAX: usize = 256 << 10;
/// The most levels of nested groups.
const NEST_MAX: u32 = 64;
/// The levels that a translation adds around one character or class.
const NEST_ADDED: u32 = 8;
/// What compiling an expression costs that isn't constant, beside a unit for each byte.
const COMPILE_UNITS: u64 = 50_000;

/// Why a pattern doesn't compile.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// RE2 rejects it too.
    #[error("{0}")]
    Invalid(&'static str),
    /// It exceeds a limit of ours, so RE2 may have a result for it.
    #[error("it is too big when compiled, or nested too deeply")]
    TooBig,
}

/// A compiled regular expression.
#[derive(Debug)]
pub struct Pattern {
    regex: Regex,
    /// The name of each group, or `""`. The first group is the whole match.
    names: Vec<String>,
    /// The cost of 16 bytes of text, in units: the matcher's slow path visits every state for every byte.
    weight: u64,
    /// Whether it contains `\B`.
    has_non_boundary: bool,
}

impl Pattern {
    /// Compiles a pattern as `matches()` does.
    ///
    /// # Errors
    /// If it is malformed or too big.
    pub fn new(pattern: &str) -> Result<Self, PatternError> {
        let (translated, names) = re2::translate(pattern)?;
        Self::build(&translated, names).ok_or(PatternError::TooBig)
    }

    /// Compiles a pattern as release 0.2.0 did, which accepted more than RE2, such as `(?x)` and `\u00e9`.
    pub fn legacy(pattern: &str) -> Option<Self> {
        let compiled = Self::build(&legacy::translate(pattern)?, Vec::new())?;
        let names = compiled.regex.capture_names().map(|name| name.unwrap_or_default().to_owned()).collect();
        Some(Self { names, ..compiled })
    }

    /// Compiles a literal in a manifest. One that only [`Self::legacy`] accepts keeps that meaning, and comes with a warning.
    pub(crate) fn literal(pattern: &str) -> Result<(Self, Option<String>), String> {
        let error = match Self::new(pattern) {
            Ok(compiled) => return Ok((compiled, None)),
            Err(error) => error,
        };
        let compiled = Self::legacy(pattern).ok_or_else(|| format!("the regular expression is refused: {error}"))?;
        let warning = format!(
            "the regular expression isn't valid in RE2 ({error}), so it is read as Rust's `regex` crate reads it; \
             rewrite it in RE2 syntax"
        );
        Ok((compiled, Some(warning)))
    }

    fn build(pattern: &str, names: Vec<String>) -> Option<Self> {
        let levels = NEST_MAX + NEST_ADDED;
        let regex = RegexBuilder::new(pattern).size_limit(SIZE_MAX).dfa_size_limit(SIZE_MAX).nest_limit(levels).build();
        let regex = regex.ok()?;
        let parsed = regex_syntax::ParserBuilder::new().nest_limit(levels).build().parse(pattern).ok()?;
        let has_non_boundary = parsed.properties().look_set().contains(Look::WordAsciiNegate);
        Some(Self { regex, names, weight: states(&parsed), has_non_boundary })
    }

    /// The same expression in the syntax of the crate `regex`.
    pub fn translated(&self) -> &str {
        self.regex.as_str()
    }

    /// Whether the pattern matches any part of `text`.
    pub fn is_match(&self, text: &str) -> bool {
        // The crate's `is_match` stops at a `\B` between the bytes of a character, and loses a match that began before it.
        if self.has_non_boundary { self.regex.find(text).is_some() } else { self.regex.is_match(text) }
    }

    /// The successive matches in `text`.
    pub fn captures<'t>(&self, text: &'t str) -> impl Iterator<Item = regex::Captures<'t>> {
        self.regex.captures_iter(text)
    }

    /// The number of groups, with the whole match. A match may have fewer, because the matcher drops `(a){0}`.
    pub fn groups(&self) -> usize {
        self.names.len()
    }

    /// Parses the replacement for a match.
    pub fn template<'t>(&self, text: &'t [u8]) -> Template<'t> {
        Template::new(text, &self.names)
    }

    /// The approximate number of states, each of which a search may visit for each byte.
    pub fn states(&self) -> u64 {
        self.weight
    }
}

/// The approximate number of states of the automaton. A repeated part counts as often as it may repeat.
fn states(hir: &Hir) -> u64 {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => 1,
        // Of bytes: letters of all scripts are many ranges, among which the right one is searched by halves.
        HirKind::Class(class) => {
            let ranges = match class {
                Class::Unicode(class) => class.ranges().len(),
                Class::Bytes(class) => class.ranges().len(),
            };
            1 + u64::from((ranges / 8).checked_ilog2().unwrap_or_default())
        }
        HirKind::Literal(literal) => literal.0.len() as u64,
        HirKind::Repetition(repetition) => {
            let times = repetition.max.unwrap_or(repetition.min.saturating_add(1)).max(1);
            states(&repetition.sub).saturating_mul(times.into())
        }
        HirKind::Capture(capture) => states(&capture.sub),
        HirKind::Concat(parts) | HirKind::Alternation(parts) => {
            parts.iter().map(states).fold(1, |sum, part| sum.saturating_add(part))
        }
    }
}

/// Whether `pattern` matches any part of `text`.
pub(crate) fn is_match(pattern: &Pattern, text: &str, budget: &mut Budget) -> Result<bool, EvalError> {
    budget.spend((text.len() as u64 / 16 + 1).saturating_mul(pattern.weight))?;
    Ok(pattern.is_match(text))
}

/// The first `count` matches with their groups. Each search may read all the rest of the text.
#[cfg(feature = "opa")]
pub(crate) fn captures<'t>(
    pattern: &Pattern,
    text: &'t str,
    count: usize,
    budget: &mut Budget,
) -> Result<Vec<regex::Captures<'t>>, EvalError> {
    let weight = pattern.weight.saturating_mul(pattern.groups() as u64);
    let (mut searches, mut found, mut end) = (pattern.captures(text), Vec::new(), 0);
    while found.len() < count {
        budget.spend(((text.len() - end) as u64 / 16 + 4).saturating_mul(weight))?;
        let Some(next) = searches.next() else { break };
        end = next.get_match().end();
        found.push(next);
    }
    Ok(found)
}

/// Compiles and matches.
pub(super) fn matches(text: &str, pattern: &str, budget: &mut Budget) -> Result<bool, EvalError> {
    budget.spend(COMPILE_UNITS + pattern.len() as u64)?;
    let pattern =
        Pattern::new(pattern).map_err(|_| EvalError::Invalid("matches(): the regular expression is refused"))?;
    is_match(&pattern, text, budget)
}
