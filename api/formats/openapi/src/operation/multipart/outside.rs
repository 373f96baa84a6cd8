//! The preamble and the epilogue of a form (RFC 2046 §5.1.1), such as "This is a multi-part message in MIME format."
//!
//! Some servers read them as parts, so only plain sentences pass: those hold no boundary, header, field or JSON object.

/// What the last byte outside the parts was.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outside {
    LineStart,
    Word,
    Punctuation,
    /// Text on its line would make it a part of the last field.
    LastBoundary,
}

impl Outside {
    /// `None` if this byte may not follow.
    pub fn after(self, byte: u8) -> Option<Self> {
        match byte {
            b'\r' => Some(self),
            b'\n' => Some(Self::LineStart),
            _ if self == Self::LastBoundary => None,
            b'-' if self == Self::Word => Some(Self::Punctuation),
            b' ' | b'.' | b',' | b'\'' | b'(' | b')' => Some(Self::Punctuation),
            _ => byte.is_ascii_alphanumeric().then_some(Self::Word),
        }
    }
}
