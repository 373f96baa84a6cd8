//! Splits a JSON text into its values. The text has passed [`super::check`], so nothing here reports an error.

use std::borrow::Cow;

use octelium_api::json::well_formed;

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
    pub fn key(&mut self) -> Cow<'t, [u8]> {
        let key = self.string();
        self.take();
        key
    }

    /// Reads a string.
    pub fn string(&mut self) -> Cow<'t, [u8]> {
        self.take();
        match self.rest_of_string() {
            (quoted, true) => unescape(quoted).into_bytes().into(),
            (quoted, false) => quoted[1..quoted.len() - 1].into(),
        }
    }

    /// Reads a number, `true`, `false` or `null`.
    pub fn literal(&mut self) -> &'t str {
        let rest = &self.text[self.offset..];
        let length = rest.iter().position(|byte| matches!(byte, 0..=b' ' | b',' | b'}' | b']')).unwrap_or(rest.len());
        self.offset += length;
        std::str::from_utf8(&rest[..length]).expect("literals are ASCII")
    }

    /// Moves past an object or array.
    pub fn skip_container(&mut self) {
        self.walk(&mut (), |(), _| {}, |(), _, _| {});
    }

    /// Copies an object or array, without white space and needless escapes.
    pub fn copy_container(&mut self, out: &mut Vec<u8>) {
        self.walk(out, Vec::push, |out, quoted, has_escapes| match has_escapes {
            true => serde_json::to_writer(out, &unescape(quoted)).expect("a vector takes all bytes"),
            false => out.extend_from_slice(quoted),
        });
    }

    fn walk<T>(&mut self, out: &mut T, on_byte: impl Fn(&mut T, u8), on_string: impl Fn(&mut T, &[u8], bool)) {
        let mut depth = 0_usize;
        loop {
            let byte = self.take();
            if byte == b'"' {
                let (quoted, has_escapes) = self.rest_of_string();
                on_string(out, quoted, has_escapes);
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

    /// The string whose opening quote was just taken, with both quotes, and whether it has escapes.
    fn rest_of_string(&mut self) -> (&'t [u8], bool) {
        let (start, mut end, mut has_escapes) = (self.offset - 1, self.offset, false);
        while self.text[end] != b'"' {
            if self.text[end] == b'\\' {
                has_escapes = true;
                end += 1;
            }
            end += 1;
        }
        self.offset = end + 1;
        (&self.text[start..=end], has_escapes)
    }
}

fn unescape(quoted: &[u8]) -> String {
    serde_json::from_slice(&well_formed(quoted)).expect("the text was checked")
}
