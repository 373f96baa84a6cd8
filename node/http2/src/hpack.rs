//! Header compression (RFC 7541).
//!
//! Both ends keep a table of recent fields, so one block that is misread would give later messages the wrong fields. Every
//! decoding error therefore ends the connection.

mod decoder;
mod encoder;
mod huffman;
mod table;

pub(crate) use decoder::{Decoder, Field};
pub(crate) use encoder::{BlockWriter, Encoder};
pub(crate) use table::FIELD_OVERHEAD;

/// A value without the spaces and tabs at its ends.
#[inline]
pub(crate) fn trim_blanks(value: &[u8]) -> &[u8] {
    if matches!(value, [..=b' ', ..] | [.., ..=b' ']) { value.trim_ascii() } else { value }
}
