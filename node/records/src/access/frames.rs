//! A file of records is a series of zstd frames (RFC 8878). Each has whole lines and a checksum.

use std::io;

use zstd::{
    bulk::{Compressor, Decompressor},
    zstd_safe::{find_frame_compressed_size, get_frame_content_size},
};

use super::index::{Builder, Contents};

/// The lines of a full frame. Larger frames compress better, and a search reads at least one.
pub const FULL_BYTES: usize = 1 << 20;
/// Frames with less are joined when their file is closed.
pub const SMALL_BYTES: usize = FULL_BYTES / 2;
/// No frame has more, even with the longest record that the queue takes.
pub const BYTES_MAX: usize = 20 << 20;
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
/// The longest header of a frame, with that of its first block.
const HEADER_BYTES_MAX: usize = 21;
/// The bit of a frame's fifth byte that announces a checksum.
const HAS_CHECKSUM: u8 = 0b100;
/// Level 6 saves only 8 % of varied records, and takes several times as long.
pub const LEVEL: i32 = 1;

pub fn compressor() -> io::Result<Compressor<'static>> {
    let mut compressor = Compressor::new(LEVEL)?;
    compressor.include_checksum(true)?;
    Ok(compressor)
}

#[derive(Default)]
pub struct Reader {
    decompressor: Decompressor<'static>,
    lines: Vec<u8>,
}

impl Reader {
    /// The lines of a frame; `None` if it is damaged.
    pub fn lines(&mut self, frame: &[u8]) -> Option<&[u8]> {
        let bytes = get_frame_content_size(frame).ok()?.unwrap_or(BYTES_MAX as u64);
        self.lines.clear();
        self.lines.reserve_exact(bytes.min(BYTES_MAX as u64) as usize);
        self.decompressor.decompress_to_buffer(frame, &mut self.lines).ok()?;
        self.lines.ends_with(b"\n").then_some(&self.lines[..])
    }

    /// The frame with which `data` begins, and its lines.
    pub fn first_frame<'d>(&mut self, data: &'d [u8]) -> Option<(&'d [u8], &[u8])> {
        let frame = data.get(..find_frame_compressed_size(data).ok()?)?;
        Some((frame, self.lines(frame)?))
    }

    /// Whether a crash can have left this at the end of a file: the start of a frame, and zeros where nothing was written.
    fn is_torn(&mut self, tail: &[u8]) -> bool {
        let written = &tail[..tail.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)];
        if !written.starts_with(&MAGIC) {
            return MAGIC.starts_with(written);
        }

        // A flipped bit in a length makes a whole frame look like the start of a longer one. Flipped back, its checksum matches.
        let mut restored = tail.to_vec();
        for bit in 8 * MAGIC.len()..8 * tail.len().min(HEADER_BYTES_MAX) {
            restored[bit / 8] ^= 1 << (bit % 8);
            if restored[MAGIC.len()] & HAS_CHECKSUM != 0 && self.first_frame(&restored).is_some() {
                return false;
            }
            restored[bit / 8] = tail[bit / 8];
        }
        true
    }
}

/// Whether a file has nothing but whole frames.
pub fn are_readable(mut data: &[u8]) -> bool {
    let mut reader = Reader::default();
    while let Some((frame, _)) = reader.first_frame(data) {
        data = &data[frame.len()..];
    }
    data.is_empty()
}

/// The index of a file as it is; `None` if more than its last frame is unreadable.
pub fn index(mut data: &[u8]) -> Option<Builder> {
    let mut reader = Reader::default();
    let mut index = Builder::default();
    while let Some((frame, lines)) = reader.first_frame(data) {
        index.add(frame, &Contents::read(lines, &|_| true, drop));
        data = &data[frame.len()..];
    }
    memchr::memmem::rfind(data, &MAGIC).is_none_or(|at| at == 0).then_some(index)
}

/// A file without its unreadable parts, and with its small frames joined.
#[derive(Default)]
pub struct Rewritten {
    pub data: Vec<u8>,
    pub index: Builder,
    pub skipped_bytes: usize,
    /// Whether more was skipped than an incomplete last frame, which any crash may leave.
    pub is_damaged: bool,
}

impl Rewritten {
    pub fn of(mut data: &[u8]) -> io::Result<Self> {
        let (mut out, mut reader, mut joined) = (Self::default(), Reader::default(), Vec::new());
        let mut compressor = compressor()?;
        while !data.is_empty() {
            let frame = find_frame_compressed_size(data).ok().and_then(|bytes| data.get(..bytes));
            let Some((frame, lines)) = frame.and_then(|frame| Some((frame, reader.lines(frame)?))) else {
                let next = memchr::memmem::find(&data[1..], &MAGIC).map(|at| at + 1);
                let skipped = next.unwrap_or(data.len());
                out.is_damaged |= frame.is_some() || next.is_some() || !reader.is_torn(data);
                out.skipped_bytes += skipped;
                data = &data[skipped..];
                continue;
            };
            data = &data[frame.len()..];
            if lines.len() >= SMALL_BYTES || joined.len() >= FULL_BYTES {
                out.compress(&mut compressor, &mut joined)?;
            }
            match lines.len() >= SMALL_BYTES {
                true => out.add(frame, lines),
                false => joined.extend_from_slice(lines),
            }
        }
        out.compress(&mut compressor, &mut joined)?;
        Ok(out)
    }

    pub fn compress(&mut self, compressor: &mut Compressor<'_>, lines: &mut Vec<u8>) -> io::Result<()> {
        if !lines.is_empty() {
            self.add(&compressor.compress(lines)?, lines);
            lines.clear();
        }
        Ok(())
    }

    pub fn add(&mut self, frame: &[u8], lines: &[u8]) {
        self.index.add(frame, &Contents::read(lines, &|_| true, drop));
        self.data.extend_from_slice(frame);
    }
}
