//! `sprintf` and `json.marshal`. Where Go would print a complaint such as `%!d(string=a)`, the call fails.

use regorus::Value as Rego;

use super::{Builtin, REFUSED, UNSUPPORTED, collections::sorted, library, string};
use crate::{
    EvalError,
    rego::{
        evaluation::Evaluation,
        values::{is_float, items, weigh},
    },
};

/// The largest width or precision.
const WIDTH_MAX: usize = 1024;
/// The cost of one verb, beside that of its argument and padding.
const VERB_UNITS: u64 = 2;

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("sprintf", 2, sprintf),
    Builtin::weighed("json.marshal", 1, |args, evaluation| {
        // Escapes are up to six times as long.
        let cost = 4 * weigh(&args[0], &mut evaluation.budget)?;
        evaluation.budget.spend(cost)?;
        let mut text = String::new();
        write(&args[0], Syntax::Json, &mut text, evaluation)?;
        let escapes =
            [('<', r"\u003c"), ('>', r"\u003e"), ('&', r"\u0026"), ('\u{2028}', r"\u2028"), ('\u{2029}', r"\u2029")];
        Ok(escapes.into_iter().fold(text, |text, (plain, escape)| text.replace(plain, escape)).into())
    }),
];

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Json,
    Rego,
}

fn write(value: &Rego, syntax: Syntax, out: &mut String, evaluation: &mut Evaluation) -> Result<(), EvalError> {
    let is_json = syntax == Syntax::Json;
    let (brackets, members) = match value {
        Rego::Array(_) => ("[]", items(value).collect()),
        Rego::Set(items) if items.is_empty() && !is_json => ("set()", Vec::new()),
        Rego::Set(_) => (if is_json { "[]" } else { "{}" }, sorted(items(value))),
        Rego::Object(entries) if is_json && entries.keys().any(|key| string(key).is_err()) => return Err(UNSUPPORTED),
        Rego::Object(entries) => ("{}", sorted(entries.keys())),
        Rego::String(_) if !is_json => return quote("%q", value, evaluation).map(|text| *out += &text),
        Rego::Number(_) => return plain_number(value).map(|text| *out += &text),
        _ => return serde_json::to_string(value).map(|text| *out += &text).map_err(|_| UNSUPPORTED),
    };
    let (open, close) = brackets.split_at(brackets.len() - 1);
    let blank = if is_json { "" } else { " " };
    out.push_str(open);
    for (index, member) in members.into_iter().enumerate() {
        if index > 0 {
            out.extend([",", blank]);
        }
        write(member, syntax, out, evaluation)?;
        if let Rego::Object(_) = value {
            out.extend([":", blank]);
            write(&value[member], syntax, out, evaluation)?;
        }
    }
    out.push_str(close);
    Ok(())
}

/// The library has Go's `%q`.
fn quote(verb: &str, value: &Rego, evaluation: &mut Evaluation) -> Result<String, EvalError> {
    let quoted = library::call("sprintf", &[verb.into(), vec![value.clone()].into()], evaluation);
    Ok(string(&quoted.map_err(|_| UNSUPPORTED)?)?.to_owned())
}

/// OPA keeps the spelling of a number, which is unknown here if it may have had an exponent.
fn plain_number(value: &Rego) -> Result<String, EvalError> {
    let number = value.as_number().map_err(|_| UNSUPPORTED)?;
    let is_fraction = !number.is_integer() && number.as_f64().is_some_and(|float| float.abs() >= 1e-4);
    let decimals = if !is_fraction && is_float(value) { ".0" } else { "" };
    (is_fraction || number.as_big().is_some()).then(|| number.format_decimal() + decimals).ok_or(UNSUPPORTED)
}

/// `%`, flags, width, precision, the index of an argument, and a letter.
struct Verb<'f> {
    flags: &'f str,
    width: usize,
    precision: Option<usize>,
    index: Option<usize>,
    letter: char,
}

impl<'f> Verb<'f> {
    /// Parses what follows a `%`. Returns the rest of the format too.
    fn parse(text: &'f str) -> Option<(Self, &'f str)> {
        let (head, rest) = text.split_at(text.find(|next: char| next.is_ascii_alphabetic())?);
        let (head, index) = match head.split_once('[') {
            Some((head, index)) => (head, Some(count(index.strip_suffix(']')?)?.checked_sub(1)?)),
            None => (head, None),
        };
        let (flags, sizes) = head.split_at(head.find(|next| !"+-# 0".contains(next)).unwrap_or(head.len()));
        let (width, precision) = match sizes.split_once('.') {
            Some((width, precision)) => (count(width)?, Some(count(precision)?)),
            None => (count(sizes)?, None),
        };
        Some((Self { flags, width, precision, index, letter: rest.chars().next()? }, &rest[1..]))
    }

    fn format(&self, value: &Rego, evaluation: &mut Evaluation) -> Result<String, EvalError> {
        let mut text = String::new();
        match value {
            Rego::String(plain) => text.push_str(plain),
            Rego::Number(_) => {}
            _ => write(value, Syntax::Rego, &mut text, evaluation)?,
        }
        let is_number = matches!(value, Rego::Number(_));
        match self.letter {
            'q' if !is_number => {
                let width = if self.width == 0 { String::new() } else { self.width.to_string() };
                let precision = self.precision.map(|precision| format!(".{precision}")).unwrap_or_default();
                quote(&format!("%{}{width}{precision}q", self.flags), &text.into(), evaluation)
            }
            _ if self.flags.contains('#') => Err(UNSUPPORTED),
            _ if is_number => self.number(value).ok_or(UNSUPPORTED),
            's' | 'v' => Ok(self.pad("", &text.chars().take(self.precision.unwrap_or(usize::MAX)).collect::<String>())),
            'x' | 'X' if !self.flags.contains(' ') => {
                let bytes = text.bytes().take(self.precision.unwrap_or(usize::MAX));
                Ok(self.pad("", &self.cased(bytes.map(|byte| format!("{byte:02x}")).collect())))
            }
            _ => Err(UNSUPPORTED),
        }
    }

    fn number(&self, value: &Rego) -> Option<String> {
        let number = value.as_number().ok()?;
        let is_whole = number.as_big().is_some();
        let size = number.abs();
        let digits = match (self.letter, is_whole, self.precision) {
            ('c', true, _) => {
                return Some(self.pad("", &char::from_u32(number.as_u64()?.try_into().ok()?)?.to_string()));
            }
            ('d' | 'v', true, None) => size.format_decimal(),
            ('b', true, None) => size.format_bin(),
            ('o', true, None) => size.format_octal(),
            ('x' | 'X', true, None) => self.cased(size.format_hex()),
            ('v', false, None) => plain_number(&size.into()).ok()?,
            // `5.0` is a float and `5` isn't.
            ('f' | 'F', _, precision) if !is_whole || is_float(value) => {
                format!("{:.*}", precision.unwrap_or(6), size.as_f64()?)
            }
            _ => return None,
        };
        let sign = match () {
            () if *value < 0.into() => "-",
            () if self.flags.contains('+') && self.letter == 'v' => return None,
            () if self.flags.contains('+') => "+",
            () if self.flags.contains(' ') => " ",
            () => "",
        };
        Some(self.pad(sign, &digits))
    }

    fn cased(&self, digits: String) -> String {
        if self.letter == 'X' { digits.to_ascii_uppercase() } else { digits }
    }

    fn pad(&self, sign: &str, text: &str) -> String {
        let missing = self.width.saturating_sub(sign.len() + text.chars().count());
        match (self.flags.contains('-'), self.flags.contains('0')) {
            (true, _) => [sign, text, &" ".repeat(missing)].concat(),
            (false, true) => [sign, &"0".repeat(missing), text].concat(),
            (false, false) => [&" ".repeat(missing), sign, text].concat(),
        }
    }
}

fn count(digits: &str) -> Option<usize> {
    let add =
        |count: usize, digit: char| Some(count * 10 + digit.to_digit(10)? as usize).filter(|sum| *sum <= WIDTH_MAX);
    digits.chars().try_fold(0, add)
}

fn sprintf(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (mut format, values) = (string(&args[0])?, args[1].as_array().map_err(|_| REFUSED)?.as_slice());
    let (mut text, mut next, mut has_index) = (String::new(), 0, false);
    while let Some((plain, rest)) = format.split_once('%') {
        text.push_str(plain);
        if let Some(rest) = rest.strip_prefix('%') {
            text.push('%');
            format = rest;
            continue;
        }
        let (verb, rest) = Verb::parse(rest).ok_or(UNSUPPORTED)?;
        let index = verb.index.unwrap_or(next);
        let value = values.get(index).ok_or(UNSUPPORTED)?;
        let cost = VERB_UNITS + 4 * weigh(value, &mut evaluation.budget)?;
        evaluation.budget.spend(cost + (verb.width + verb.precision.unwrap_or_default()) as u64 / 16)?;
        text += &verb.format(value, evaluation)?;
        (format, next, has_index) = (rest, index + 1, has_index || verb.index.is_some());
    }
    if next < values.len() && !has_index {
        return Err(UNSUPPORTED);
    }
    Ok((text + format).into())
}
