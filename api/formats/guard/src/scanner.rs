//! Applies a guard's patterns to texts and bodies.

use std::{borrow::Cow, cmp::Reverse, ops::Range, sync::Arc};

use crate::{
    Action, Error, Patterns, Shape,
    expression::Steps,
    imported::ImportedKeys,
    nested::Nested,
    rules,
    texts::{self, Form, Text},
    window::End,
};

/// With more, neither the work nor the growth of a body would be bounded.
const MATCHES_MAX: usize = 100_000;
/// What expressions may spend on any exchange, and what each of them gets for each byte.
const STEPS: (usize, usize) = (32 << 20, 16);
/// The name of the rule that an own expression is.
const OWN: &str = "regex";

/// A guard's patterns at work on one request or response.
pub struct Scanner {
    patterns: Arc<Patterns>,
    replacements: Arc<[Arc<str>]>,
    imported_keys: Option<ImportedKeys>,
    steps: Steps,
    matches: usize,
    stopped_at: Option<usize>,
}

/// What takes the place of a part of a text.
pub(crate) struct Edit {
    pub range: Range<usize>,
    pub text: String,
}

#[derive(Clone)]
struct Match {
    range: Range<usize>,
    pattern: usize,
    rule: &'static str,
}

/// How far the patterns have got in one text.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    rules: rules::Progress,
    imported_keys: usize,
    email: usize,
    expressions: Vec<usize>,
    /// Those that a later one may still overlap.
    matches: Vec<Match>,
}

/// `text` with edits that are in order and don't overlap.
pub(crate) fn edited(text: &str, edits: &[Edit]) -> String {
    let (mut out, mut copied) = (String::with_capacity(text.len() + 32 * edits.len()), 0);
    for Edit { range, text: new } in edits {
        out.extend([&text[copied..range.start], new]);
        copied = range.end;
    }
    out + &text[copied..]
}

impl Scanner {
    /// `replacements` has a text for each pattern; it is used by those with [`Action::Replace`].
    pub fn new(patterns: Arc<Patterns>, replacements: Arc<[Arc<str>]>) -> Self {
        Self { patterns, replacements, imported_keys: None, steps: Steps(STEPS.0), matches: 0, stopped_at: None }
    }

    /// Has the rule for the gateway's own tokens also match the words for which `is_key` holds.
    pub fn find_imported_keys(&mut self, is_key: impl Fn(&str) -> bool + Send + Sync + 'static) {
        self.imported_keys = Some(ImportedKeys::new(is_key));
    }

    /// Whether it has replaced anything.
    pub fn has_changed(&self) -> bool {
        self.matches > 0
    }

    /// A text with its matches replaced; `None` if it has none.
    ///
    /// # Errors
    /// If it is denied, or has too many.
    pub fn text(&mut self, text: &str) -> Result<Option<String>, Error> {
        let mut edits = Vec::new();
        self.find((text, 0), text.len(), true, &mut Progress::default(), &mut edits)?;
        Ok((!edits.is_empty()).then(|| edited(text, &edits)))
    }

    /// A body with the matches in its texts replaced; `None` if they have none. All other bytes stay.
    ///
    /// # Errors
    /// If it is denied, or can't be read.
    pub fn body(&mut self, body: &[u8], shape: Shape) -> Result<Option<Vec<u8>>, Error> {
        texts::rewrite(body, shape, &mut |text| {
            self.whole(text, shape).inspect_err(|_| self.stopped_at = Some(text.range.start))
        })
    }

    /// Where the text begins for which it has refused a [body](Self::body).
    pub fn stopped_at(&self) -> Option<usize> {
        self.stopped_at
    }

    /// The same for one of its texts.
    pub(crate) fn whole(&mut self, text: &Text<'_>, shape: Shape) -> Result<Option<String>, Error> {
        let decoded = text.decoded();
        if matches!(text.form, Form::Json | Form::Arguments) {
            return self.nested(&decoded);
        }
        // Tools often return JSON as text. What a model writes is read as its stream would be.
        let may_hide = !matches!(shape, Shape::Answer { .. })
            && decoded.trim_start().starts_with(['{', '['])
            && (decoded.contains("\\u") || decoded.contains("\\/"));
        let inner = if may_hide { self.nested(&decoded)? } else { None };
        Ok(self.text(inner.as_deref().unwrap_or(&decoded))?.or(inner))
    }

    fn nested(&mut self, json: &str) -> Result<Option<String>, Error> {
        let mut edits = Vec::new();
        Nested::default().push(self, json, End::Last, &mut edits)?;
        Ok((!edits.is_empty()).then(|| edited(json, &edits)))
    }

    /// Adds the edits that no further text can change, and returns the position before which there will be no others. `text`
    /// begins at `base` of the whole text, by which all positions count, and `added` of its bytes are new.
    pub(crate) fn find(
        &mut self,
        (text, base): (&str, usize),
        added: usize,
        is_last: bool,
        progress: &mut Progress,
        edits: &mut Vec<Edit>,
    ) -> Result<usize, Error> {
        let (patterns, matches, count) = (&*self.patterns, &mut progress.matches, &mut self.matches);
        let mut found = |range, pattern: usize, rule| {
            *count += 1;
            matches.push(Match { range, pattern, rule });
            match patterns.actions[pattern] {
                Action::Deny => Err(Error::Denied(rule)),
                _ if *count > MATCHES_MAX => Err(Error::Unreadable("it has more than 100000 matches")),
                _ => Ok(()),
            }
        };
        patterns.rules.find((text.as_bytes(), base), is_last, &mut progress.rules, &mut found)?;
        let mut decided = progress.rules.at;
        if let Some(keys) = &mut self.imported_keys
            && let Some(pattern) = patterns.gateway
        {
            let report = |key: Range<usize>| found(base + key.start..base + key.end, pattern, rules::GATEWAY);
            progress.imported_keys = base + keys.find(text, progress.imported_keys - base, is_last, report)?;
            decided = decided.min(progress.imported_keys);
        }
        let mut search = |from: &mut usize, pattern, rule, next: &mut dyn FnMut(usize) -> _| loop {
            let next: Result<Result<Range<usize>, usize>, Error> = next(*from - base);
            match next? {
                Ok(range) => {
                    *from = base + range.end;
                    found(base + range.start..*from, pattern, rule)?;
                }
                Err(undecided) => {
                    (*from, decided) = (base + undecided, decided.min(base + undecided));
                    return Ok(());
                }
            }
        };
        if let Some(pattern) = patterns.email {
            search(&mut progress.email, pattern, "email", &mut |from| Ok(rules::next_email(text, from, is_last)))?;
        }
        progress.expressions.resize(patterns.expressions.len(), 0);
        for ((expression, pattern), from) in patterns.expressions.iter().zip(&mut progress.expressions) {
            self.steps.0 = self.steps.0.saturating_add(STEPS.1 * added);
            search(from, *pattern, OWN, &mut |from| expression.next(text, from, is_last, &mut self.steps))?;
        }
        Ok(if progress.matches.is_empty() { decided } else { self.join(&mut progress.matches, decided, edits) })
    }

    /// Makes one edit of matches that overlap.
    fn join(&self, matches: &mut Vec<Match>, decided: usize, edits: &mut Vec<Edit>) -> usize {
        matches.sort_by_key(|one| one.range.start);
        let rank =
            |one: &&Match| (self.patterns.actions[one.pattern], Reverse((one.pattern, one.range.start)), one.rule);
        let mut done = 0;
        while let Some(first) = matches.get(done) {
            let (mut range, mut count) = (first.range.clone(), 1);
            while let Some(next) = matches.get(done + count).filter(|next| next.range.start < range.end) {
                (range.end, count) = (range.end.max(next.range.end), count + 1);
            }
            if range.end > decided {
                break;
            }
            let Match { pattern, rule, .. } = matches[done..done + count].iter().max_by_key(rank).unwrap_or(first);
            let text: Cow<'_, str> = match self.patterns.actions[*pattern] {
                Action::Replace => self.replacements.get(*pattern).map_or("", |text| text).into(),
                Action::Strip => "".into(),
                _ if *rule == OWN => "[REDACTED]".into(),
                _ => format!("[REDACTED:{rule}]").into(),
            };
            edits.push(Edit { range, text: text.into_owned() });
            done += count;
        }
        matches.drain(..done);
        matches.first().map_or(decided, |waiting| decided.min(waiting.range.start))
    }
}
