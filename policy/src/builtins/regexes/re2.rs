//! Translates RE2's syntax, as Go's `regexp/syntax` parses it, to that of the `regex` crate.
//!
//! The two look alike, but differ in escapes, classes and braces. So nothing is passed through: each character, class and
//! repetition is parsed here, and written in a form that has only one meaning.

use super::{
    NEST_MAX,
    PatternError::{self, Invalid},
};

/// The highest count of a repetition, and the highest product of nested counts.
const REPEATS_MAX: u32 = 1000;
/// A class without characters.
const NOTHING: &str = "[a&&b]";
const POSIX_CLASSES: &str = "alnum alpha ascii blank cntrl digit graph lower print punct space upper word xdigit";
/// Other names of four letters are ISO 15924 codes, which RE2 doesn't know.
const SHORT_SCRIPTS: &str = "ahom cham kawi lisu miao modi newa thai toto";

/// Returns the translation, and the name of each group.
pub(super) fn translate(pattern: &str) -> Result<(String, Vec<String>), PatternError> {
    let mut translator = Translator {
        rest: pattern,
        last_posix_end: pattern.rfind(":]").map(|at| pattern.len() - at),
        names: vec![String::new()],
        ..Translator::default()
    };
    let mut follows_repetition = false;
    while let Some(next) = translator.next() {
        let counts = translator.counts(next);
        match counts {
            Some(_) if follows_repetition => return Err(Invalid("a repetition follows another")),
            Some((min, max)) => translator.repeat(min, max)?,
            None => translator.item(next)?,
        }
        follows_repetition = counts.is_some();
    }
    if !translator.groups.is_empty() {
        return Err(Invalid("unclosed group"));
    }
    Ok((translator.out, translator.names))
}

#[derive(Default)]
struct Translator<'p> {
    rest: &'p str,
    /// The distance of the last `:]` from the end of the pattern, so that each `[:` doesn't search in vain.
    last_posix_end: Option<usize>,
    out: String,
    names: Vec<String>,
    flags: Flags,
    groups: Vec<Group>,
    /// What a repetition would apply to.
    operand: Option<Operand>,
    /// The highest product of counts in the current group, apart from `operand`.
    repeats: u32,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multi_line: bool,
    dot_matches_newline: bool,
    is_ungreedy: bool,
}

/// An open group, and the state to restore after it.
struct Group {
    start: usize,
    flags: Flags,
    repeats: u32,
}

struct Operand {
    /// Its position in the translation.
    start: usize,
    repeats: u32,
    is_repeated: bool,
}

impl<'p> Translator<'p> {
    fn next(&mut self) -> Option<char> {
        let next = self.rest.chars().next()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the text before `end`, and `end`.
    fn until(&mut self, end: &str) -> Option<&'p str> {
        let (before, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(before)
    }

    /// Consumes up to `most` digits. The value saturates.
    fn digits(&mut self, radix: u32, most: usize) -> (u32, &'p str) {
        let digits = self.rest.chars().take(most).map_while(|next| next.to_digit(radix));
        let (value, count) = digits
            .fold((0u32, 0), |(value, count), digit| (value.saturating_mul(radix).saturating_add(digit), count + 1));
        let (text, rest) = self.rest.split_at(count);
        self.rest = rest;
        (value, text)
    }

    fn end_operand(&mut self) {
        self.repeats = self.repeats.max(self.operand.take().map_or(0, |operand| operand.repeats));
    }

    fn write(&mut self, text: &str) {
        self.end_operand();
        self.operand = Some(Operand { start: self.out.len(), repeats: 1, is_repeated: false });
        self.out.push_str(text);
    }

    /// Writes a character or a class.
    fn write_cased(&mut self, text: &str) {
        if self.flags.ignores_case { self.write(&format!("(?i:{text})")) } else { self.write(text) }
    }

    fn literal(&mut self, code: u32) {
        match char::from_u32(code) {
            Some(literal) => self.write_cased(&regex::escape(literal.encode_utf8(&mut [0; 4]))),
            None => self.write(NOTHING),
        }
    }

    fn item(&mut self, first: char) -> Result<(), PatternError> {
        match first {
            '(' => self.open()?,
            ')' => {
                self.end_operand();
                let Group { start, flags, repeats } = self.groups.pop().ok_or(Invalid("unopened group"))?;
                self.operand = Some(Operand { start, repeats: self.repeats.max(1), is_repeated: false });
                (self.flags, self.repeats) = (flags, repeats);
                self.out.push(')');
            }
            '|' => {
                self.end_operand();
                self.out.push('|');
            }
            '^' => self.write(if self.flags.is_multi_line { "(?m:^)" } else { "^" }),
            '$' => self.write(if self.flags.is_multi_line { "(?m:$)" } else { "$" }),
            '.' => self.write(if self.flags.dot_matches_newline { "(?s:.)" } else { "." }),
            '[' => self.class().map(|class| self.write_cased(&class))?,
            '\\' if self.eat("A") => self.write("^"),
            '\\' if self.eat("z") => self.write("$"),
            '\\' if self.eat("b") => self.write(r"(?-u:\b)"),
            '\\' if self.eat("B") => self.write(r"(?-u:\B)"),
            '\\' if self.eat("Q") => {
                let quoted = self.until(r"\E").unwrap_or_else(|| std::mem::take(&mut self.rest));
                quoted.chars().for_each(|literal| self.literal(literal.into()));
            }
            '\\' => match self.escaped_class()? {
                Some(class) => self.write_cased(&class),
                None => self.escape().map(|code| self.literal(code))?,
            },
            literal => self.literal(literal.into()),
        }
        Ok(())
    }

    /// The counts of the repetition that begins with `first`. A brace that begins none is a literal.
    fn counts(&mut self, first: char) -> Option<(u32, Option<u32>)> {
        match first {
            '*' => Some((0, None)),
            '+' => Some((1, None)),
            '?' => Some((0, Some(1))),
            '{' => {
                let before = self.rest;
                let counts = self.braces();
                self.rest = if counts.is_some() { self.rest } else { before };
                counts
            }
            _ => None,
        }
    }

    fn braces(&mut self) -> Option<(u32, Option<u32>)> {
        let count = |this: &mut Self| {
            let (value, text) = this.digits(10, usize::MAX);
            (text.len() == 1 || text.len() > 1 && !text.starts_with('0')).then_some(value)
        };
        let min = count(self)?;
        if self.eat(",}") {
            return Some((min, None));
        }
        let max = if self.eat(",") { count(self)? } else { min };
        self.eat("}").then_some((min, Some(max)))
    }

    fn repeat(&mut self, min: u32, max: Option<u32>) -> Result<(), PatternError> {
        let is_lazy = self.eat("?") != self.flags.is_ungreedy;
        let operand = self.operand.as_mut().ok_or(Invalid("a repetition has nothing to repeat"))?;
        operand.repeats = operand.repeats.saturating_mul(max.unwrap_or(min.max(1))).max(1);
        if operand.repeats > REPEATS_MAX || max.is_some_and(|max| max < min) {
            return Err(Invalid("the count of a repetition is invalid, or above 1000"));
        }
        // As in `a*(?i)?`, where the `?` doesn't make the `*` lazy.
        if std::mem::replace(&mut operand.is_repeated, true) {
            if self.out.len() - operand.start > usize::from(u16::MAX) {
                return Err(PatternError::TooBig);
            }
            self.out.insert_str(operand.start, "(?:");
            self.out.push(')');
        }
        let max = max.map(|max| max.to_string()).unwrap_or_default();
        self.out += &format!("{{{min},{max}}}{}", if is_lazy { "?" } else { "" });
        Ok(())
    }

    /// After `(`. The translation has no names, because RE2 allows more of them, and no flags.
    fn open(&mut self) -> Result<(), PatternError> {
        let flags = self.flags;
        let start = if self.eat("?P<") || self.eat("?<") {
            let is_name =
                |name: &&str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
            let name = self.until(">").filter(is_name).ok_or(Invalid("invalid group name, or look-behind"))?;
            self.names.push(name.to_owned());
            "("
        } else if !self.eat("?") {
            self.names.push(String::new());
            "("
        } else if self.set_flags()? == ':' {
            "(?:"
        } else {
            return Ok(());
        };
        if self.groups.len() >= NEST_MAX as usize {
            return Err(PatternError::TooBig);
        }
        self.end_operand();
        self.groups.push(Group { start: self.out.len(), flags, repeats: std::mem::take(&mut self.repeats) });
        self.out.push_str(start);
        Ok(())
    }

    /// After `(?`. Returns the `:` or `)` that ends the flags.
    fn set_flags(&mut self) -> Result<char, PatternError> {
        let (mut value, mut previous) = (true, None);
        loop {
            let next = self.next();
            match next {
                Some('i') => self.flags.ignores_case = value,
                Some('m') => self.flags.is_multi_line = value,
                Some('s') => self.flags.dot_matches_newline = value,
                Some('U') => self.flags.is_ungreedy = value,
                Some('-') if value => value = false,
                Some(end @ (':' | ')')) if previous != Some('-') => return Ok(end),
                _ => return Err(Invalid("unknown flag, or look-ahead")),
            }
            previous = next;
        }
    }

    /// After `[`.
    fn class(&mut self) -> Result<String, PatternError> {
        let mut class = if self.eat("^") { "[^" } else { "[" }.to_owned();
        loop {
            class += &self.class_item()?;
            if self.eat("]") {
                return Ok(class + "]");
            }
        }
    }

    fn class_item(&mut self) -> Result<String, PatternError> {
        if self.last_posix_end.is_some_and(|distance| self.rest.len() >= distance + 2) && self.eat("[:") {
            let is_known = |name: &&str| is_listed(POSIX_CLASSES, name.strip_prefix('^').unwrap_or(name));
            let name = self.until(":]").filter(is_known).ok_or(Invalid("unknown POSIX class"))?;
            return Ok(format!("[[:{name}:]]"));
        }
        let before = self.rest;
        if self.eat("\\")
            && let Some(class) = self.escaped_class()?
        {
            return Ok(class);
        }
        self.rest = before;
        let low = self.class_character()?;
        let high = if !self.rest.starts_with("-]") && self.eat("-") { self.class_character()? } else { low };
        if high < low {
            return Err(Invalid("a range of a class ends before it starts"));
        }
        // Surrogates occur in no text, and the crate refuses them.
        let (low, high) = (char::from_u32(low).unwrap_or('\u{e000}'), char::from_u32(high).unwrap_or('\u{d7ff}'));
        Ok(if high < low { NOTHING.to_owned() } else { format!("{}-{}", low.escape_unicode(), high.escape_unicode()) })
    }

    fn class_character(&mut self) -> Result<u32, PatternError> {
        match self.next().ok_or(Invalid("unclosed character class"))? {
            '\\' => self.escape(),
            literal => Ok(literal.into()),
        }
    }

    /// After a backslash: the class, if one follows. Perl's classes are ASCII, so a digit is one that any program can parse.
    fn escaped_class(&mut self) -> Result<Option<String>, PatternError> {
        let before = self.rest;
        let letter = self.next().unwrap_or_default();
        let mut is_negated = letter.is_ascii_uppercase();
        let members = match letter.to_ascii_lowercase() {
            'd' => "0-9".to_owned(),
            's' => r"\t\n\f\r ".to_owned(),
            'w' => "0-9A-Za-z_".to_owned(),
            'p' => {
                let name =
                    if self.eat("{") { self.until("}").map(str::to_owned) } else { self.next().map(String::from) };
                let name = name.unwrap_or_default();
                is_negated ^= name.starts_with('^');
                unicode_class(name.strip_prefix('^').unwrap_or(&name)).ok_or(Invalid("unknown Unicode class"))?
            }
            _ => {
                self.rest = before;
                return Ok(None);
            }
        };
        Ok(Some(format!("[{}{members}]", if is_negated { "^" } else { "" })))
    }

    /// After a backslash: the code of the character.
    fn escape(&mut self) -> Result<u32, PatternError> {
        // `\1` alone would be a backreference.
        let code = match self.digits(8, 3) {
            (_, "") => match self.next() {
                Some('x') if self.eat("{") => {
                    let (code, digits) = self.digits(16, usize::MAX);
                    (!digits.is_empty() && code <= char::MAX.into() && self.eat("}")).then_some(code)
                }
                Some('x') => Some(self.digits(16, 2)).filter(|(_, digits)| digits.len() == 2).map(|(code, _)| code),
                Some('a') => Some(0x07),
                Some('t') => Some(0x09),
                Some('n') => Some(0x0a),
                Some('v') => Some(0x0b),
                Some('f') => Some(0x0c),
                Some('r') => Some(0x0d),
                other => other.filter(|other| other.is_ascii() && !other.is_ascii_alphanumeric()).map(u32::from),
            },
            (code, digits) => (code == 0 || digits.len() > 1).then_some(code),
        };
        code.ok_or(Invalid("invalid escape sequence"))
    }
}

/// A general category or a script.
fn unicode_class(name: &str) -> Option<String> {
    let name = name.replace([' ', '_', '-'], "").to_ascii_lowercase();
    // The crate would ignore an `is` at the start.
    if name.starts_with("is") || !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        return None;
    }
    if matches!(name.as_str(), "cs" | "surrogate") {
        return Some(NOTHING.to_owned());
    }
    let is_script = name.len() != 4 || is_listed(SHORT_SCRIPTS, &name);
    let properties = ["gc"].into_iter().chain(is_script.then_some("sc"));
    properties.map(|property| format!(r"\p{{{property}={name}}}")).find(|class| regex_syntax::parse(class).is_ok())
}

fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|listed| listed == name)
}
