//! Ogg (RFC 3533) with Opus, Vorbis, FLAC or Speex.

use memchr::memmem::Finder;

use super::{
    frames, little_endian, nanos, take,
    track::{Codec, TRACKS_MAX, Track},
};

const CONTINUES_PACKET: u8 = 1;
const BEGINS_STREAM: u8 = 2;

struct Stream {
    track: Track,
    /// Granule positions a second.
    rate: u64,
    /// The packets that are still to come before the audio.
    headers: u8,
}

impl Stream {
    fn new(id: u64, header: &[u8]) -> Option<Self> {
        let (codec, rate, headers) = match header.first_chunk::<7>()? {
            b"OpusHea" => (Codec::Opus, 48_000, 2),
            b"\x01vorbis" => (Codec::vorbis(header)?, little_endian(header, 12, 4)?, 3),
            b"Speex  " => (Codec::Unknown, little_endian(header, 36, 4)?, 2),
            _ => return None,
        };
        Some(Self { track: Track { id, codec, ..Track::default() }, rate, headers })
    }

    fn add_page(&mut self, head: &[u8], sizes: &[u8], mut content: &[u8]) {
        let mut begins_packet = head[5] & CONTINUES_PACKET == 0;
        for size in sizes {
            let segment = take(&mut content, (*size).into());
            if begins_packet && self.headers > 0 {
                self.headers -= 1;
            } else if begins_packet && !segment.is_empty() {
                self.track.add(segment);
            }
            begins_packet = *size < 255;
        }
        // A page on which no packet ends has the position -1.
        let position = little_endian(head, 6, 8).filter(|position| *position != u64::MAX);
        self.track.stated = position.and_then(|it| nanos(it, self.rate)).unwrap_or(0).max(self.track.stated);
    }
}

/// Streams add up, as files that were joined are played one after another.
pub(super) fn duration(file: &[u8]) -> Option<u64> {
    if let Some([0x7f, b'F', b'L', b'A', b'C', _, _, _, _, native @ ..]) = file.get(28..) {
        return frames::flac(native);
    }
    let (mut rest, mut streams, mut ended) = (file, Vec::<Stream>::new(), 0_u64);
    let pages = Finder::new(b"OggS");
    while let Some((head, after)) = pages.find(rest).and_then(|at| rest[at..].split_at_checked(27)) {
        rest = after;
        let id = little_endian(head, 14, 4)?;
        let sizes = take(&mut rest, head[26].into());
        let content = take(&mut rest, sizes.iter().copied().map(u64::from).sum());
        if head[5] & BEGINS_STREAM != 0 {
            streams.extend(Stream::new(id, content));
        }
        if streams.len() > TRACKS_MAX {
            ended = ended.saturating_add(streams.remove(0).track.duration());
        }
        if let Some(stream) = streams.iter_mut().rfind(|stream| stream.track.id == id) {
            stream.add_page(head, sizes, content);
        }
    }
    Some(streams.iter().map(|stream| stream.track.duration()).fold(ended, u64::saturating_add))
}
