//! Regular expressions and globs, with the dialect and the costs that CEL has. The library's take a global lock, and `\d` is
//! any script's digit there.

use std::{cell::RefCell, iter::Peekable, str::Chars, sync::Arc};

use regorus::{
    Value as Rego,
    unstable::{Expr, Ref},
};

use super::{Builtin, REFUSED, UNSUPPORTED, string, text::is_accepted};
use crate::{
    BoundedMap, EvalError,
    builtins::regexes::{self, Pattern, PatternError},
    rego::{
        evaluation::Evaluation,
        lower::Lowered,
        syntax::{self, Refusal},
    },
};

/// The longest regular expression, also one made of a glob.
const PATTERN_BYTES_MAX: usize = 4096;
/// The most patterns in a thread's cache.
const CACHED_MAX: usize = 256;
/// The cost of a pattern in each evaluation that uses it. It is the same with the cache, so that a decision doesn't depend on that.
const COMPILE_UNITS: u64 = 2000;
const COMPILE_UNITS_PER_BYTE: u64 = 32;

thread_local! {
    static CACHE: RefCell<BoundedMap<String, Arc<Pattern>, CACHED_MAX>> = RefCell::default();
}

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("regex.match", 2, |args, evaluation| is_match(string(&args[0])?, &args[1], evaluation)),
    Builtin::weighed("regex.is_valid", 1, |args, evaluation| {
        let Ok(pattern) = string(&args[0]) else { return Ok(false.into()) };
        evaluation.budget.spend(compile_units(pattern))?;
        is_accepted(compiled(pattern))
    }),
    Builtin::weighed("regex.find_n", 3, |args, evaluation| find(args, evaluation, |groups| groups[0].clone())),
    Builtin::weighed("regex.find_all_string_submatch_n", 3, |args, evaluation| find(args, evaluation, Rego::from)),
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

/// Checks the pattern of a call of the builtin `name`, if it has one and that is a literal.
pub(in crate::rego) fn check_pattern(name: &str, args: &[Ref<Expr>], lowered: &mut Lowered) -> Result<(), Refusal> {
    let pattern: &Expr = match name {
        "regex.replace" => &args[1],
        _ if name == "glob.match" || name.starts_with("regex.") && name != "regex.is_valid" => &args[0],
        _ => return Ok(()),
    };
    let Some(text) = syntax::string(pattern) else { return Ok(()) };
    if name == "glob.match" {
        if glob(text, &Rego::Null) == Err(REFUSED) {
            let warning =
                "the glob is invalid, so this call always fails; a class has either one range or a list of characters";
            lowered.warnings.insert(pattern.into(), warning.to_owned());
        }
    } else if text.len() > PATTERN_BYTES_MAX {
        let message = format!("the regular expression is refused: it is longer than {PATTERN_BYTES_MAX} bytes");
        return Err(Refusal::new(pattern, message));
    } else if compiled(text).is_err() {
        let (legacy, warning) = Pattern::literal(text).map_err(|message| Refusal::new(pattern, message))?;
        lowered.legacy_patterns.insert(text.to_owned(), Arc::new(legacy));
        lowered.warnings.extend(warning.map(|warning| (pattern.into(), warning)));
    }
    Ok(())
}

fn compiled(text: &str) -> Result<Arc<Pattern>, EvalError> {
    if text.len() > PATTERN_BYTES_MAX {
        return Err(UNSUPPORTED);
    }
    CACHE.with_borrow_mut(|cache| {
        if let Some(pattern) = cache.get(text) {
            return Ok(Arc::clone(pattern));
        }
        let pattern = Arc::new(Pattern::new(text).map_err(|error| match error {
            PatternError::Invalid(_) => REFUSED,
            PatternError::TooBig => UNSUPPORTED,
        })?);
        cache.insert(text.to_owned(), Arc::clone(&pattern));
        Ok(pattern)
    })
}

fn compile_units(text: &str) -> u64 {
    COMPILE_UNITS + COMPILE_UNITS_PER_BYTE * text.len() as u64
}

fn paid(text: &str, evaluation: &mut Evaluation) -> Result<Arc<Pattern>, EvalError> {
    if let Some(pattern) = evaluation.patterns.get(text) {
        return Ok(Arc::clone(pattern));
    }
    evaluation.budget.spend(compile_units(text))?;
    let pattern = compiled(text)?;
    evaluation.patterns.insert(text.to_owned(), Arc::clone(&pattern));
    Ok(pattern)
}

fn is_match(pattern: &str, text: &Rego, evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let pattern = paid(pattern, evaluation)?;
    regexes::is_match(&pattern, string(text)?, &mut evaluation.budget).map(Rego::Bool)
}

/// `value` makes the result for one match from its groups.
fn find(args: &[Rego], evaluation: &mut Evaluation, value: fn(Vec<Rego>) -> Rego) -> Result<Rego, EvalError> {
    let count = usize::try_from(args[2].as_i64().map_err(|_| REFUSED)?).unwrap_or(usize::MAX);
    let pattern = paid(string(&args[0])?, evaluation)?;
    let matches = regexes::captures(&pattern, string(&args[1])?, count, &mut evaluation.budget)?;
    let values = matches.iter().map(|found| {
        value((0..pattern.groups()).map(|index| found.get(index).map_or("", |group| group.as_str()).into()).collect())
    });
    Ok(values.collect::<Vec<_>>().into())
}

fn replace(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (text, replacement, pattern) = (string(&args[0])?, string(&args[2])?, paid(string(&args[1])?, evaluation)?);
    let (mut replaced, mut end, references) = (Vec::new(), 0, replacement.matches('$').count());
    evaluation.budget.spend((references * (8 + pattern.groups())) as u64)?;
    let template = pattern.template(replacement.as_bytes());
    for found in regexes::captures(&pattern, text, usize::MAX, &mut evaluation.budget)? {
        let whole = found.get_match();
        evaluation.budget.spend_bytes(replacement.len() + references * (whole.len() + pattern.groups()))?;
        replaced.extend(text[end..whole.start()].bytes());
        template.expand(&found, |range| text[range].as_bytes(), &mut replaced);
        end = whole.end();
    }
    Ok((String::from_utf8_lossy(&replaced) + &text[end..]).as_ref().into())
}

/// As in Go, an empty match at either end of the text splits nothing off.
fn split(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (source, text) = (string(&args[0])?, string(&args[1])?);
    if source.is_empty() && text.is_empty() {
        return Ok(Rego::new_array());
    }
    let pattern = paid(source, evaluation)?;
    let (mut parts, mut end) = (Vec::<Rego>::new(), 0);
    for found in regexes::captures(&pattern, text, usize::MAX, &mut evaluation.budget)? {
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
            let each = list.iter().map(|item| string(item)?.parse().map(escape).map_err(|_| REFUSED));
            format!("[^{}]", each.collect::<Result<String, _>>()?)
        }
        _ => return Err(REFUSED),
    };
    let (mut regex, mut braces) = ("(?s)^".to_owned(), 0);
    let mut chars = pattern.chars().peekable();
    while let Some(next) = chars.next() {
        match next {
            '\\' => regex += &escape(chars.next().ok_or(REFUSED)?),
            '*' if chars.next_if_eq(&'*').is_some() => regex.push_str(".*"),
            '*' => regex.extend([&one, "*"]),
            '?' => regex.push_str(&one),
            '[' => regex += &class(&mut chars).ok_or(REFUSED)?,
            '{' => {
                braces += 1;
                regex.push_str("(?:");
            }
            ',' if braces > 0 => regex.push('|'),
            '}' if braces > 0 => {
                braces -= 1;
                regex.push(')');
            }
            _ => regex += &escape(next),
        }
        if regex.len() > PATTERN_BYTES_MAX {
            return Err(UNSUPPORTED);
        }
    }
    if braces > 0 { Err(REFUSED) } else { Ok(regex + "$") }
}

/// After the `[` of a glob. A class is one range or a list of characters, so `[a-z0-9]` is invalid.
fn class(chars: &mut Peekable<Chars<'_>>) -> Option<String> {
    let mut class = if chars.next_if_eq(&'!').is_some() { "[^" } else { "[" }.to_owned();
    let mut next = chars.next()?;
    if chars.next_if_eq(&'-').is_some() {
        let last = chars.next().filter(|last| *last >= next)?;
        return chars.next_if_eq(&']').map(|_| format!("{class}{}-{}]", escape(next), escape(last)));
    }
    (next != ']').then_some(())?;
    while next != ']' {
        class += &escape(if next == '\\' { chars.next()? } else { next });
        next = chars.next()?;
    }
    Some(class + "]")
}

fn escape(literal: char) -> String {
    if literal.is_ascii_punctuation() { format!("\\{literal}") } else { literal.into() }
}
