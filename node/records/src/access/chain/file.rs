//! The file of a chain. A link is a length (4 bytes, little-endian), a payload, and an HMAC-SHA256 of the tag before it and that
//! payload. The first link stands for all that came before the file was last rewritten.

use std::{
    fs,
    io::{self, Read},
    os::unix::fs::FileExt,
    path::PathBuf,
};

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac};

use crate::versioned;

/// Stands for the tag before the first link, and so names the format.
const START: &[u8] = b"OCTRECCH 1";
const TAG_BYTES: usize = 32;
/// It is enough for a million files.
const BYTES_MAX: u64 = 512 << 20;
/// So much may be appended to a small chain before it is rewritten.
const SLACK_BYTES: u64 = 64 << 10;

pub struct File {
    pub path: PathBuf,
    key: hmac::Key,
    /// The tag of the last link, which depends on all links.
    pub head: Vec<u8>,
    /// Where the last link ends; 0 while there is none.
    bytes: u64,
    first_link_bytes: u64,
}

impl File {
    pub fn new(path: PathBuf, key: &[u8]) -> Self {
        Self { path, key: hmac::Key::new(hmac::HMAC_SHA256, key), head: START.to_vec(), bytes: 0, first_link_bytes: 0 }
    }

    /// Calls `visit` with each payload, up to the first link that isn't authentic. Returns whether it has read a whole chain.
    pub fn read(&mut self, visit: &mut dyn FnMut(&[u8])) -> bool {
        let mut data = Vec::new();
        let is_read = fs::File::open(&self.path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut data)).is_ok();

        let mut rest = &data[..];
        while let Some((length, after_length)) = rest.split_first_chunk()
            && let Some((payload, after_payload)) = after_length.split_at_checked(u32::from_le_bytes(*length) as usize)
            && let Some((tag, after_tag)) = after_payload.split_at_checked(TAG_BYTES)
            && verify_slices_are_equal(tag, &self.tag(&self.head, payload)).is_ok()
        {
            visit(payload);
            self.advance(tag.to_vec(), rest.len() - after_tag.len());
            rest = after_tag;
        }
        is_read && rest.is_empty() && self.bytes > 0
    }

    /// Whether the file has the size that this process has given it.
    pub fn is_appendable(&self) -> bool {
        self.bytes > 0 && fs::metadata(&self.path).is_ok_and(|found| found.len() == self.bytes)
    }

    pub fn is_long(&self) -> bool {
        self.bytes > 2 * self.first_link_bytes + SLACK_BYTES
    }

    /// Appends a link durably, or nothing.
    pub fn append(&mut self, payload: &[u8]) -> io::Result<()> {
        let tag = self.tag(&self.head, payload);
        let link = link(payload, &tag);

        let file = fs::File::options().write(true).open(&self.path)?;
        if let Err(error) = file.write_all_at(&link, self.bytes).and_then(|()| file.sync_data()) {
            file.set_len(self.bytes).ok(); // else it is no longer appendable
            return Err(error);
        }
        self.advance(tag, link.len());
        Ok(())
    }

    /// Replaces all links with one.
    pub fn rewrite(&mut self, payload: &[u8]) -> io::Result<()> {
        let tag = self.tag(START, payload);
        let link = link(payload, &tag);

        versioned::replace_with(&self.path, versioned::PRIVATE, &mut |file| file.write_all_at(&link, 0))?;
        self.bytes = 0;
        self.advance(tag, link.len());
        Ok(())
    }

    fn advance(&mut self, tag: Vec<u8>, link_bytes: usize) {
        if self.bytes == 0 {
            self.first_link_bytes = link_bytes as u64;
        }
        self.head = tag;
        self.bytes += link_bytes as u64;
    }

    fn tag(&self, before: &[u8], payload: &[u8]) -> Vec<u8> {
        let mut context = hmac::Context::with_key(&self.key);
        context.update(before);
        context.update(payload);
        context.sign().as_ref().to_vec()
    }
}

fn link(payload: &[u8], tag: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_le_bytes()[..], payload, tag].concat()
}
