//! Reads Markdown that nobody vouches for, such as a model's answer, while it arrives.
//!
//! The result isn't HTML, but texts within a few kinds of elements, none of which runs or loads anything. Raw HTML stays text, an
//! image becomes its description, and a link must begin with `http://` or `https://`.

mod blocks;
#[cfg(test)]
mod tests;

pub use blocks::{Block, DEPTH_MAX, Element, STEPS_MAX, Step};

/// The most of a text that is formatted.
pub const TEXT_BYTES_MAX: usize = 32 << 10;
/// A later line can change an earlier one, so the whole text is read again, but only once it has grown by one part in so many.
/// All readings together then take about so many times as long as the last.
const GROWTH_ONE_IN: usize = 32;

/// A text that grows. Its reader shows each piece at once as it is, and then applies the update, if there is one.
#[derive(Default)]
pub struct Document {
    text: String,
    /// The length of the text at the last update.
    read_bytes: usize,
    blocks: Vec<Block>,
    /// Whether it has passed a bound, so that no update follows.
    is_too_large: bool,
}

/// Replaces all that the reader shows, apart from its first blocks.
#[derive(Debug, PartialEq)]
pub struct Update<'a> {
    /// How many blocks stay.
    pub kept: usize,
    /// Those that follow them.
    pub blocks: &'a [Block],
    /// The end of the text, which the blocks don't cover.
    pub rest: &'a str,
}

impl Document {
    /// Appends a piece. Beyond [`TEXT_BYTES_MAX`] or [`STEPS_MAX`], the remaining text stays as it is.
    pub fn push(&mut self, piece: &str) -> Option<Update<'_>> {
        if self.is_too_large {
            return None;
        }
        self.text.push_str(piece);
        let is_due = self.text.len() - self.read_bytes > self.read_bytes / GROWTH_ONE_IN;
        if is_due || self.text.len() > TEXT_BYTES_MAX { self.flush() } else { None }
    }

    /// Formats what no update has covered yet, as the end of the text needs it.
    pub fn flush(&mut self) -> Option<Update<'_>> {
        if self.is_too_large || self.read_bytes == self.text.len() {
            return None;
        }
        // The parser would drop a final space, which separates the last word from the next piece.
        let read = self.text[..self.text.floor_char_boundary(TEXT_BYTES_MAX)].trim_end();
        let blocks = blocks::read(read);
        self.is_too_large = blocks.is_none() || self.text.len() > TEXT_BYTES_MAX;
        self.read_bytes = self.text.len();

        let blocks = blocks?;
        let kept = self.blocks.iter().zip(&blocks).take_while(|(old, new)| old == new).count();
        self.blocks = blocks;
        Some(Update { kept, blocks: &self.blocks[kept..], rest: &self.text[read.len()..] })
    }
}
