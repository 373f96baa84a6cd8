//! Regular expressions and globs, with the dialect and the costs that CEL has. The library's take a global lock, and `\d` is
//! any script's digit there.

use std::{cell::RefCell, collections::HashMap, rc::Rc};

use regex::Captures;
use regorus::{
    Value as Rego,
    unstable::{Expr, Ref},
};

use super::{Builtin, REFUSED, string, text::is_accepted};
use crate::{
    EvalError,
    builtins::regexes::{self, Pattern},
    rego::{
        evaluation::Evaluation,
        syntax::{self, Refusal},
    },
};

/// The longest regular expression, also one made of a glob.
const PATTERN_BYTES_MAX: usize = 4096;
/// The most patterns in a thread's cache. A full cache is emptied.
const CACHED_MAX: usize = 256;
/// The cost of a pattern in each evaluation that uses it. It is the same with the cache, so that a decision doesn't depend on that.
const COMPILE_UNITS: u64 = 2000;
const COMPILE_UNITS_PER_BYTE: u64 = 32;

thread_local! {
    static CACHE: RefCell<HashMap<String, Rc<Pattern>>> = RefCell::default();
}

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("regex.match", 2, |args, evaluation| is_match(string(&args[0])?, &args[1], evaluation)),
    Builtin::weighed("regex.is_valid", 1, |args, evaluation| {
        is_accepted(string(&args[0]).and_then(|pattern| paid(pattern, evaluation)))
    }),
    Builtin::weighed("regex.find_n", 3, |args, evaluation| find(args, evaluation, |found| found[0].into())),
    Builtin::weighed("regex.find_all_string_submatch_n", 3, |args, evaluation| {
        find(args, evaluation, |found| {
            found.iter().map(|group| group.map_or("", |group| group.as_str()).into()).collect::<Vec<Rego>>().into()
        })
    }),
    Builtin::weighed("regex.replace", 3, replace),
    Builtin::weighed("regex.split", 2, split),
    Builtin::weighed("glob.match", 3, |args, evaluation| {
        let pattern = glob(string(&args[0])?, &args[1])?;
        evaluation.budget.spend(pattern.len() as u64)?;
        is_match(&pattern, &args[2], evaluation)
    }),
    Builtin::weighed("glob.quote_meta", 1, |args, _| {
        let quoted = string(&args[0])?.chars().flat_map(|next| [r"*?\[]{}".contains(next).then_some('\\'), Some(next)]);
        Ok(quoted.flatten().collect::<String>().into())
    }),
];

/// Refuses a call of `regex.<name>` whose regular expression is a literal and doesn't compile.
pub(in crate::rego) fn check_pattern(name: &str, args: &[Ref<Expr>]) -> Result<(), Refusal> {
    let pattern: &Expr = match name {
        "is_valid" => return Ok(()),
        "replace" => &args[1],
        _ => &args[0],
    };
    match syntax::string(pattern).map(cached) {
        Some(Err(why)) => Err(Refusal::new(pattern, format!("the regular expression is refused: {why}"))),
        _ => Ok(()),
    }
}

fn cached(text: &str) -> Result<Rc<Pattern>, String> {
    if text.len() > PATTERN_BYTES_MAX {
        return Err(format!("it is longer than {PATTERN_BYTES_MAX} bytes"));
    }
    CACHE.with_borrow_mut(|cache| {
        if let Some(pattern) = cache.get(text) {
            return Ok(Rc::clone(pattern));
        }
        let pattern = Rc::new(regexes::compile(text)?);
        if cache.len() == CACHED_MAX {
            cache.clear();
        }
        cache.insert(text.to_owned(), Rc::clone(&pattern));
        Ok(pattern)
    })
}

fn paid(text: &str, evaluation: &mut Evaluation) -> Result<Rc<Pattern>, EvalError> {
    if let Some(pattern) = evaluation.patterns.get(text) {
        return Ok(Rc::clone(pattern));
    }
    evaluation.budget.spend(COMPILE_UNITS + COMPILE_UNITS_PER_BYTE * text.len() as u64)?;
    let pattern = cached(text).map_err(|_| REFUSED)?;
    evaluation.patterns.insert(text.to_owned(), Rc::clone(&pattern));
    Ok(pattern)
}

fn is_match(pattern: &str, text: &Rego, evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let pattern = paid(pattern, evaluation)?;
    regexes::is_match(&pattern, string(text)?, &mut evaluation.budget).map(Rego::Bool)
}

/// The first `count` matches of the pattern.
fn matches<'t>(
    pattern: &Rego,
    text: &'t str,
    count: usize,
    evaluation: &mut Evaluation,
) -> Result<Vec<Captures<'t>>, EvalError> {
    let pattern = paid(string(pattern)?, evaluation)?;
    regexes::captures(&pattern, text, count, &mut evaluation.budget)
}

fn find(args: &[Rego], evaluation: &mut Evaluation, value: fn(&Captures<'_>) -> Rego) -> Result<Rego, EvalError> {
    let count = usize::try_from(args[2].as_i64().map_err(|_| REFUSED)?).unwrap_or(usize::MAX);
    Ok(matches(&args[0], string(&args[1])?, count, evaluation)?.iter().map(value).collect::<Vec<_>>().into())
}

fn replace(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (text, template) = (string(&args[0])?, string(&args[2])?);
    let (mut replaced, mut end, groups) = (String::new(), 0, template.matches('$').count());
    for found in matches(&args[1], text, usize::MAX, evaluation)? {
        let whole = found.get_match();
        evaluation.budget.spend_bytes(template.len() + groups * whole.len())?;
        replaced.push_str(&text[end..whole.start()]);
        found.expand(template, &mut replaced);
        end = whole.end();
    }
    Ok((replaced + &text[end..]).into())
}

/// As in Go, an empty match at either end of the text splits nothing off.
fn split(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let text = string(&args[1])?;
    let (mut parts, mut end) = (Vec::<Rego>::new(), 0);
    for found in matches(&args[0], text, usize::MAX, evaluation)? {
        let whole = found.get_match();
        if whole.end() > 0 && whole.start() < text.len() {
            parts.push(text[end..whole.start()].into());
            end = whole.end();
        }
    }
    parts.push(text[end..].into());
    Ok(parts.into())
}

/// The regular expression of a glob. `*` and `?` match no delimiter; without a list there is none, and `[]` means `["."]`.
fn glob(pattern: &str, delimiters: &Rego) -> Result<String, EvalError> {
    let one = match delimiters {
        Rego::Null => ".".to_owned(),
        Rego::Array(list) if list.is_empty() => "[^.]".to_owned(),
        Rego::Array(list) => {
            let each = list.iter().map(|item| string(item)?.parse::<char>().map_err(|_| REFUSED));
            format!("[^{}]", regex::escape(&each.collect::<Result<String, _>>()?))
        }
        _ => return Err(REFUSED),
    };
    let (mut regex, mut braces, mut is_class) = ("(?s)^".to_owned(), 0, false);
    let mut chars = pattern.chars().peekable();
    let literal = |next: char, regex: &mut String| regex_syntax::escape_into(next.encode_utf8(&mut [0; 4]), regex);
    while let Some(next) = chars.next() {
        match (next, is_class) {
            ('\\', _) => literal(chars.next().ok_or(REFUSED)?, &mut regex),
            ('*', false) if chars.next_if_eq(&'*').is_some() => regex.push_str(".*"),
            ('*', false) => regex.extend([&one, "*"]),
            ('?', false) => regex.push_str(&one),
            ('[', false) => {
                is_class = true;
                regex.push_str(if chars.next_if_eq(&'!').is_some() { "[^" } else { "[" });
            }
            // In a class of a regular expression, `--` is the difference.
            ('-', true) if !regex.ends_with('-') => regex.push('-'),
            (']', true) => {
                is_class = false;
                regex.push(']');
            }
            ('{', false) => {
                braces += 1;
                regex.push_str("(?:");
            }
            (',', false) if braces > 0 => regex.push('|'),
            ('}', false) if braces > 0 => {
                braces -= 1;
                regex.push(')');
            }
            _ => literal(next, &mut regex),
        }
        if regex.len() > PATTERN_BYTES_MAX {
            return Err(REFUSED);
        }
    }
    Ok(regex + "$")
}
