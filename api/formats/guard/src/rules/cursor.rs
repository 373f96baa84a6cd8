//! Reads a text that may go on. A rule is written as if it were whole; the cursor notes whether that has mattered.

pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    /// Where the rule's prefix begins.
    pub start: usize,
    pub at: usize,
    /// Whether more text could change what the rule has found.
    pub has_hit_end: bool,
}

impl<'a> Cursor<'a> {
    pub fn new(bytes: &'a [u8], at: usize) -> Self {
        Self { bytes, start: at, at, has_hit_end: false }
    }

    /// The text before the rule's prefix.
    pub fn before(&self) -> &'a [u8] {
        &self.bytes[..self.start]
    }

    /// The byte so far ahead; 0 beyond the end.
    pub fn peek(&mut self, ahead: usize) -> u8 {
        let byte = self.bytes.get(self.at + ahead);
        self.has_hit_end |= byte.is_none();
        byte.copied().unwrap_or(0)
    }

    /// Moves past `text`, if that comes next.
    pub fn take(&mut self, text: &str) -> bool {
        let is_next = text.bytes().enumerate().all(|(ahead, byte)| self.peek(ahead) == byte);
        self.at += if is_next { text.len() } else { 0 };
        is_next
    }

    /// Moves past at most `max` bytes of a class.
    #[inline]
    pub fn run(&mut self, max: usize, is_in_class: impl Fn(&u8) -> bool) -> &'a [u8] {
        let rest = &self.bytes[self.at..];
        let length = rest.iter().take(max).take_while(|byte| is_in_class(byte)).count();
        self.has_hit_end |= length == rest.len() && length < max;
        self.at += length;
        &rest[..length]
    }
}
