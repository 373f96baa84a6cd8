//! Bounds the length and nesting of an expression before it is parsed: the parser and the walk over its tree recurse.
//!
//! The scanner must see the same tokens as the parser's lexer. Where the two could differ (an unclosed string, an unknown escape,
//! a name directly before a quote) it refuses the text, as the parser would.

/// The longest expression, in bytes.
pub(crate) const TEXT_BYTES_MAX: usize = 10_000;
/// The most levels of nested brackets.
const BRACKETS_MAX: usize = 64;
/// The greatest height of the syntax tree: operators, selections, calls and brackets above its innermost part.
pub(crate) const HEIGHT_MAX: u32 = 120;

/// Why a text is refused. `offset` is in bytes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Error {
    pub offset: usize,
    pub message: &'static str,
}

/// An open bracket and the height of what stands in it, counted in parts: a comma, `:`, `?`, `&&` or `||` ends a part.
#[derive(Default)]
struct Level {
    open: u8,
    /// The greatest height of the finished parts.
    highest: u32,
    /// The greatest height of a closed bracket in this part.
    inner: u32,
    /// The number of operators in this part.
    operators: u32,
    /// The number of `?` since the last comma. They nest to the right, so each adds to the height of all later parts.
    choices: u32,
}

impl Level {
    fn height(&self) -> u32 {
        self.highest.max(self.inner + self.operators + self.choices)
    }

    fn end_part(&mut self) {
        self.highest = self.height();
        self.inner = 0;
        self.operators = 0;
    }
}

/// Refuses a text that is too long or nested too deeply.
pub(crate) fn check(text: &str) -> Result<(), Error> {
    let bytes = text.as_bytes();
    let fail = |offset, message| Err(Error { offset, message });
    if text.trim().is_empty() {
        return fail(0, "the expression is empty");
    }
    if bytes.len() > TEXT_BYTES_MAX {
        return fail(0, "the expression is longer than 10000 bytes");
    }
    let mut levels = vec![Level::default()];
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let start = at;
        let next = bytes.get(at + 1).copied();
        at += 1;
        let depth = levels.len();
        let Some(level) = levels.last_mut() else { break };
        match byte {
            b' ' | b'\t' | b'\r' | b'\n' | 0x0c => {}
            b'"' | b'\'' => at = string(bytes, start, false)?,
            b'/' if next == Some(b'/') => {
                at = bytes[at..].iter().position(|b| *b == b'\n').map_or(bytes.len(), |end| at + end)
            }
            b'a'..=b'z' | b'A'..=b'Z' | b'_' => {
                at = word_end(bytes, at);
                let word = &bytes[start..at];
                if matches!(bytes.get(at), Some(b'"' | b'\'')) {
                    at = match word {
                        b"b" | b"B" | b"in" => string(bytes, at, false)?,
                        b"r" | b"R" | b"br" | b"bR" | b"Br" | b"BR" => string(bytes, at, true)?,
                        _ => return fail(at, "unexpected quote"),
                    };
                }
                if word == b"in" {
                    level.operators += 1;
                }
            }
            b'0'..=b'9' => {
                at = word_end(bytes, at);
                if matches!(bytes.get(at), Some(b'"' | b'\'')) {
                    return fail(at, "unexpected quote");
                }
            }
            b'(' | b'[' | b'{' => {
                if depth > BRACKETS_MAX {
                    return fail(start, "too many brackets within brackets");
                }
                level.operators += u32::from(byte != b'{');
                levels.push(Level { open: byte, ..Level::default() });
            }
            b')' | b']' | b'}' => {
                let closed = match byte {
                    b')' => b'(',
                    b']' => b'[',
                    _ => b'{',
                };
                if level.open != closed {
                    return fail(start, "this bracket closes nothing");
                }
                let height = level.height();
                levels.pop();
                if let Some(outer) = levels.last_mut() {
                    outer.inner = outer.inner.max(height);
                }
            }
            b',' => {
                level.end_part();
                level.choices = 0;
            }
            b':' => level.end_part(),
            b'?' => {
                level.end_part();
                level.choices += 1;
            }
            b'&' | b'|' if next == Some(byte) => {
                at += 1;
                level.end_part();
            }
            b'=' | b'!' | b'<' | b'>' if next == Some(b'=') => {
                at += 1;
                level.operators += 1;
            }
            b'+' | b'-' | b'*' | b'/' | b'%' | b'.' | b'!' | b'<' | b'>' => level.operators += 1,
            _ => return fail(start, "unexpected character"),
        }
        if levels.last().is_some_and(|level| level.height() > HEIGHT_MAX) {
            return fail(start, "the expression is nested too deeply, or has too many operators in a row");
        }
    }
    if levels.len() > 1 {
        return fail(bytes.len(), "a bracket is not closed");
    }
    Ok(())
}

/// Cuts a text that has passed [`check`] into words, strings, `&&`, `||` and single signs. Blanks and comments between two of
/// these become one `" "`.
pub(crate) fn tokens(text: &str) -> Vec<&str> {
    let (bytes, mut tokens, mut at) = (text.as_bytes(), Vec::<&str>::new(), 0);
    while let Some(rest) = text.get(at..).filter(|rest| !rest.is_empty()) {
        let is_raw = tokens.last().is_some_and(|last| matches!(&*last.to_ascii_lowercase(), "r" | "br"));
        let (end, is_blank) = match rest.as_bytes() {
            [b'/', b'/', ..] => (at + rest.find('\n').unwrap_or(rest.len()), true),
            [b'"' | b'\'', ..] => (string(bytes, at, is_raw).unwrap_or(bytes.len()), false),
            [b'&', b'&', ..] | [b'|', b'|', ..] => (at + 2, false),
            _ => (word_end(bytes, at).max(text.ceil_char_boundary(at + 1)), bytes[at].is_ascii_whitespace()),
        };
        match is_blank {
            true if tokens.last() == Some(&" ") => {}
            true => tokens.push(" "),
            false => tokens.extend(text.get(at..end)),
        }
        at = end;
    }
    tokens
}

fn word_end(bytes: &[u8], mut at: usize) -> usize {
    while bytes.get(at).is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_') {
        at += 1;
    }
    at
}

/// The index after the string whose first quote is at `start`.
fn string(bytes: &[u8], start: usize, raw: bool) -> Result<usize, Error> {
    const UNCLOSED: &str = "the string is not closed";
    let quote = bytes[start];
    let triple = bytes[start..].starts_with(&[quote; 3]);
    let mut at = start + if triple { 3 } else { 1 };
    loop {
        match bytes.get(at) {
            None => return Err(Error { offset: start, message: UNCLOSED }),
            Some(b'\n' | b'\r') if !triple => return Err(Error { offset: start, message: UNCLOSED }),
            Some(b'\\') if !raw => at = escape(bytes, at)?,
            Some(byte) if *byte == quote && !triple => return Ok(at + 1),
            Some(byte) if *byte == quote && bytes[at..].starts_with(&[quote; 3]) => return Ok(at + 3),
            Some(_) => at += 1,
        }
    }
}

/// The index after the escape sequence at `start`.
fn escape(bytes: &[u8], start: usize) -> Result<usize, Error> {
    let digits = |from: usize, count: usize, of: fn(&u8) -> bool| {
        bytes.get(from..from + count).is_some_and(|digits| digits.iter().all(of)).then_some(from + count)
    };
    let end = match bytes.get(start + 1) {
        Some(b'a' | b'b' | b'f' | b'n' | b'r' | b't' | b'v' | b'"' | b'\'' | b'\\' | b'?' | b'`') => Some(start + 2),
        Some(b'x' | b'X') => digits(start + 2, 2, u8::is_ascii_hexdigit),
        Some(b'u') => digits(start + 2, 4, u8::is_ascii_hexdigit),
        Some(b'U') => digits(start + 2, 8, u8::is_ascii_hexdigit),
        Some(b'0'..=b'3') => digits(start + 2, 2, |byte| (b'0'..=b'7').contains(byte)),
        _ => None,
    };
    end.ok_or(Error { offset: start, message: "unknown escape in a string" })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> &'static str {
        check(text).expect_err(text).message
    }

    #[test]
    fn ordinary_texts_pass() {
        for text in [
            "a.b.c(d)[1] == 'x' && !(y in [1, 2]) ? \"q\\\"\" : r'\\' // done",
            "{'a': 1.5e+3, 'b': b'\\xff'}.a < -1 || '''a'b\n''' == \"\"\"\"\"\"",
            "\"ü\" == R\"\"\"\\\"\"\" && x in'abc'",
        ] {
            assert_eq!(check(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn depth_is_refused_wherever_it_hides() {
        let deep = "nested too deeply, or has too many operators in a row";
        assert!(error(&format!("1{}", "+1".repeat(200))).ends_with(deep));
        assert!(error(&format!("a{}", ".b".repeat(200))).ends_with(deep));
        assert!(error(&format!("a{}", "[0]".repeat(200))).ends_with(deep));
        assert!(error(&format!("{}1", "a?b:".repeat(200))).ends_with(deep));
        assert!(error(&format!("({}){}", ["1"; 70].join("+"), "+1".repeat(70))).ends_with(deep));
        assert!(error(&format!("1{}", ".a.b".repeat(200))).ends_with(deep));
        assert!(error(&"(".repeat(70)).ends_with("within brackets"));
        assert_eq!(check(&["a + 1 > 2"; 500].join(" && ")), Ok(()));
    }

    #[test]
    fn nothing_hides_in_strings() {
        for text in ["'abc", "'a\nb'", "\"\\q\"", "0x1r\"\\\"", "1'a'", "'''a''", "\"\\u12\"", "a'b'"] {
            assert!(check(text).is_err(), "{text}");
        }
    }
}
