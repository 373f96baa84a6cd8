//! Splits a JSON text into its values. The text has passed [`super::check`], so nothing here reports an error.

use std::borrow::Cow;

use octelium_api::json::{ESCAPE_BYTES, lone_surrogates, well_formed};

/// A position in a text.
pub struct Reader<'t> {
    text: &'t [u8],
    offset: usize,
}

impl<'t> Reader<'t> {
    pub fn new(text: &'t [u8], offset: usize) -> Self {
        Self { text, offset }
    }

    pub fn offset(&self) -> usize {
        self.offset
    }

    /// Skips white space and returns the next byte.
    pub fn peek(&mut self) -> u8 {
        while self.text[self.offset] <= b' ' {
            self.offset += 1;
        }
        self.text[self.offset]
    }

    /// As [`Self::peek`], and moves past the byte.
    pub fn take(&mut self) -> u8 {
        let byte = self.peek();
        self.offset += 1;
        byte
    }

    /// Moves to the next member of an object or array, if there is one.
    pub fn has_member(&mut self) -> bool {
        let byte = self.peek();
        self.offset += usize::from(byte == b',');
        !matches!(byte, b'}' | b']')
    }

    /// Reads a key and its colon.
    pub fn key(&mut self) -> Quoted<'t> {
        let key = self.string();
        self.take();
        key
    }

    /// Reads a string.
    pub fn string(&mut self) -> Quoted<'t> {
        self.take();
        self.rest_of_string()
    }

    /// Reads a number, `true`, `false` or `null`.
    pub fn literal(&mut self) -> &'t str {
        let rest = &self.text[self.offset..];
        let length = rest.iter().position(|byte| matches!(byte, 0..=b' ' | b',' | b'}' | b']')).unwrap_or(rest.len());
        self.offset += length;
        std::str::from_utf8(&rest[..length]).expect("literals are ASCII")
    }

    /// Moves past any value.
    pub fn skip(&mut self) {
        match self.peek() {
            b'{' | b'[' => self.walk(&mut (), |(), _| {}, |_, ()| {}),
            b'"' => _ = self.string(),
            _ => _ = self.literal(),
        }
    }

    /// Copies an object or array, without white space and needless escapes.
    pub fn copy_container(&mut self, out: &mut Vec<u8>) {
        self.walk(out, Vec::push, Quoted::copy);
    }

    fn walk<T>(&mut self, out: &mut T, on_byte: impl Fn(&mut T, u8), on_string: impl Fn(Quoted<'t>, &mut T)) {
        let mut depth = 0_usize;
        loop {
            let byte = self.take();
            if byte == b'"' {
                on_string(self.rest_of_string(), out);
                continue;
            }
            on_byte(out, byte);
            match byte {
                b'{' | b'[' => depth += 1,
                b'}' | b']' if depth == 1 => return,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
        }
    }

    /// The string whose opening quote was just taken.
    fn rest_of_string(&mut self) -> Quoted<'t> {
        let (start, mut end, mut has_escapes) = (self.offset - 1, self.offset, false);
        while self.text[end] != b'"' {
            if self.text[end] == b'\\' {
                has_escapes = true;
                end += 1;
            }
            end += 1;
        }
        self.offset = end + 1;
        Quoted { text: &self.text[start..=end], has_escapes }
    }
}

/// A string as it is written.
#[derive(Clone, Copy)]
pub struct Quoted<'t> {
    /// With both quotes.
    pub text: &'t [u8],
    has_escapes: bool,
}

impl<'t> Quoted<'t> {
    pub fn value(self) -> Cow<'t, [u8]> {
        if self.has_escapes {
            unescape(self.text).into_bytes().into()
        } else {
            self.text[1..self.text.len() - 1].into()
        }
    }

    /// Whether [`Self::value`] loses a part of it.
    pub fn has_lone_surrogate(self) -> bool {
        self.has_escapes && lone_surrogates(self.text).next().is_some()
    }

    /// Copies it without needless escapes, which could hide a word from a script that searches the encoded text.
    pub fn copy(self, out: &mut Vec<u8>) {
        if !self.has_escapes {
            return out.extend_from_slice(self.text);
        }
        let mut start = 1;
        out.push(b'"');
        // Each piece ends at a lone surrogate or at the closing quote. Both are copied as they are.
        for end in lone_surrogates(self.text).chain([self.text.len() - 1]) {
            let piece = unescape(&[b"\"", &self.text[start..end], b"\""].concat());
            let piece = serde_json::to_vec(&piece).expect("a string has a JSON form");
            out.extend_from_slice(&piece[1..piece.len() - 1]);
            start = self.text.len().min(end + ESCAPE_BYTES);
            out.extend_from_slice(&self.text[end..start]);
        }
    }
}

fn unescape(quoted: &[u8]) -> String {
    serde_json::from_slice(&well_formed(quoted)).expect("the text was checked")
}
