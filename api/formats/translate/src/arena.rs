//! Keeps the texts that a reader makes, so that the inner form can borrow them as it borrows from the caller's body.

use std::cell::{Cell, OnceCell};

type Chunk = Box<[OnceCell<Vec<u8>>]>;

#[derive(Default)]
pub struct Arena {
    /// Each is twice as long as the one before, and never moves.
    chunks: [OnceCell<Chunk>; 32],
    count: Cell<usize>,
}

impl Arena {
    pub fn keep(&self, bytes: Vec<u8>) -> &[u8] {
        let number = self.count.get() + 1;
        self.count.set(number);
        let level = number.ilog2() as usize;
        let chunk = self.chunks[level].get_or_init(|| vec![OnceCell::new(); 1 << level].into());
        chunk[number - chunk.len()].get_or_init(|| bytes)
    }
}
