//! Regular expressions of the RE2 class: matching takes time proportional to the text.

use std::{convert::Infallible, ops::Range};

use regex::{Regex, RegexBuilder};
use regex_syntax::{
    ast::{self, Ast},
    hir::{Class, Hir, HirKind},
};

use crate::{Budget, EvalError};

/// The largest compiled expression, in bytes.
const SIZE_MAX: usize = 256 << 10;
/// The most levels of nested groups.
const NEST_MAX: u32 = 64;
/// What compiling an expression costs that isn't constant.
const COMPILE_UNITS: u64 = 50_000;

/// A compiled regular expression.
#[derive(Debug)]
pub struct Pattern {
    regex: Regex,
    /// The cost of 16 bytes of text, in units: the matcher's slow path visits every state for every byte.
    weight: u64,
}

impl Pattern {
    /// Compiles a pattern as `matches()` does.
    ///
    /// # Errors
    /// A short phrase, if it is malformed or too big.
    pub fn new(pattern: &str) -> Result<Self, String> {
        compile(pattern)
    }

    /// The matcher.
    pub fn regex(&self) -> &Regex {
        &self.regex
    }

    /// The approximate number of states, each of which a search may visit for each byte.
    pub fn states(&self) -> u64 {
        self.weight
    }
}

/// Compiles a pattern. The error is a short phrase.
pub(crate) fn compile(pattern: &str) -> Result<Pattern, String> {
    let pattern = ascii(pattern)?;
    let regex = RegexBuilder::new(&pattern).size_limit(SIZE_MAX).dfa_size_limit(SIZE_MAX).nest_limit(NEST_MAX).build();
    let regex = regex.map_err(|error| match error {
        regex::Error::CompiledTooBig(_) => "it is too big when compiled".to_owned(),
        error => last_line(&error),
    })?;
    let parsed = regex_syntax::ParserBuilder::new().nest_limit(NEST_MAX).build().parse(&pattern);
    let states = parsed.map_err(|error| last_line(&error)).map(|hir| states(&hir))?;
    Ok(Pattern { regex, weight: states })
}

/// The last line of a parser's error, which has the message. The lines before it mark the position.
fn last_line(error: &dyn std::fmt::Display) -> String {
    error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

/// The pattern with `\d`, `\s`, `\w` and `\b` limited to ASCII, as in RE2. A digit is then one that any program can parse.
fn ascii(pattern: &str) -> Result<String, String> {
    let parsed = ast::parse::ParserBuilder::new().nest_limit(NEST_MAX).build().parse(pattern);
    let Ok(found) = ast::visit(&parsed.map_err(|error| last_line(&error))?, Perl::default());
    let mut written = String::with_capacity(pattern.len());
    let mut end = 0;
    for (at, form) in found {
        written.push_str(&pattern[end..at.start]);
        match form {
            Some(class) => written.push_str(class),
            None => written.extend(["(?-u:", &pattern[at.clone()], ")"]),
        }
        end = at.end;
    }
    written.push_str(&pattern[end..]);
    Ok(written)
}

/// Finds the positions of Perl's classes and boundaries in a pattern, and the ASCII form of the classes.
#[derive(Default)]
struct Perl(Vec<(Range<usize>, Option<&'static str>)>);

impl Perl {
    fn add(&mut self, span: &ast::Span, class: Option<&'static str>) {
        self.0.push((span.start.offset..span.end.offset, class));
    }

    fn class(&mut self, class: &ast::ClassPerl) {
        use ast::ClassPerlKind::{Digit, Space, Word};
        // The blank is escaped for patterns in which blanks mean nothing.
        let ascii = match (&class.kind, class.negated) {
            (Digit, false) => "[0-9]",
            (Digit, true) => "[^0-9]",
            (Space, false) => r"[\t\n\f\r\x20]",
            (Space, true) => r"[^\t\n\f\r\x20]",
            (Word, false) => "[0-9A-Za-z_]",
            (Word, true) => "[^0-9A-Za-z_]",
        };
        self.add(&class.span, Some(ascii));
    }
}

impl ast::Visitor for Perl {
    type Output = Vec<(Range<usize>, Option<&'static str>)>;
    type Err = Infallible;

    fn finish(self) -> Result<Self::Output, Infallible> {
        Ok(self.0)
    }

    fn visit_pre(&mut self, ast: &Ast) -> Result<(), Infallible> {
        use ast::AssertionKind::{EndLine, EndText, StartLine, StartText};
        match ast {
            Ast::ClassPerl(class) => self.class(class),
            Ast::Assertion(at) if !matches!(at.kind, StartLine | EndLine | StartText | EndText) => {
                self.add(&at.span, None)
            }
            _ => {}
        }
        Ok(())
    }

    fn visit_class_set_item_pre(&mut self, item: &ast::ClassSetItem) -> Result<(), Infallible> {
        if let ast::ClassSetItem::Perl(class) = item {
            self.class(class);
        }
        Ok(())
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
    Ok(pattern.regex.is_match(text))
}

/// The first `count` matches with their groups. Each search may read all the rest of the text.
#[cfg(feature = "opa")]
pub(crate) fn captures<'t>(
    pattern: &Pattern,
    text: &'t str,
    count: usize,
    budget: &mut Budget,
) -> Result<Vec<regex::Captures<'t>>, EvalError> {
    let weight = pattern.weight.saturating_mul(pattern.regex.captures_len() as u64);
    let (mut searches, mut found, mut end) = (pattern.regex.captures_iter(text), Vec::new(), 0);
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
    budget.spend(COMPILE_UNITS)?;
    let pattern = compile(pattern).map_err(|_| EvalError::Invalid("matches(): the regular expression is refused"))?;
    is_match(&pattern, text, budget)
}
