//! Measures the duration of audio without decoding it.
//!
//! Recorders that stream leave the duration out of a file's header, and a caller can write any. So frames are counted, and a
//! stated duration is believed only as far as the frames allow it. Time is linear in a file's size, and memory is constant.

mod frames;
mod matroska;
mod mp4;
mod ogg;
mod pcm;
mod track;

/// A day. No provider takes more.
const MILLIS_MAX: u64 = 86_400_000;
/// 64 kbit/s.
const ASSUMED_BYTES_PER_MILLI: u64 = 8;

/// The duration of a WAV, AIFF, MP3, AAC, FLAC, Ogg, WebM or MP4 file, which may be cut off; `None` if it shows none.
pub fn millis(file: &[u8]) -> Option<u64> {
    let file = without_tags(file);
    let nanos = match file.first_chunk::<4>()? {
        b"RIFF" | b"RF64" => pcm::wav(file),
        b"FORM" => pcm::aiff(file),
        b"fLaC" => frames::flac(file),
        b"OggS" => ogg::duration(file),
        b"\x1a\x45\xdf\xa3" => matroska::duration(file),
        _ if matches!(file.get(4..8)?, b"ftyp" | b"moov" | b"mdat" | b"free" | b"wide") => mp4::duration(file),
        _ => frames::mpeg(file),
    };
    nanos.filter(|nanos| *nanos > 0).map(|nanos| nanos.div_ceil(1_000_000).min(MILLIS_MAX))
}

/// The duration of a file of `length` bytes that begins with `start`.
pub fn extrapolated_millis(start: &[u8], length: u64) -> Option<u64> {
    let known = millis(start)?;
    // The first half has the headers, and often silence.
    let (first, second) = start.split_at(start.len() / 2);
    let of_second = known.saturating_sub(millis(first).unwrap_or(0));
    let rest = length.saturating_sub(start.len() as u64).saturating_mul(of_second) / second.len() as u64;
    Some(known.saturating_add(rest).min(MILLIS_MAX))
}

/// The duration of audio of which only the size is known.
pub(crate) fn assumed_millis(bytes: usize) -> u64 {
    bytes as u64 / ASSUMED_BYTES_PER_MILLI
}

/// Skips ID3v2 tags, which may hold large pictures.
fn without_tags(mut file: &[u8]) -> &[u8] {
    while let Some(([b'I', b'D', b'3', _, _, _, size @ ..], rest)) = file.split_first_chunk::<10>()
        && let Some(rest) = rest.get(size.iter().fold(0, |sum, byte| (sum << 7) | usize::from(byte & 0x7f))..)
    {
        file = rest;
    }
    file
}

/// The nanoseconds that `count` things take at `rate` a second; `None` for a rate of 0.
fn nanos(count: u64, rate: u64) -> Option<u64> {
    Some((u128::from(count) * 1_000_000_000).checked_div(rate.into())?.try_into().unwrap_or(u64::MAX))
}

fn big_endian(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..)?.get(..length)?.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte)))
}

fn little_endian(bytes: &[u8], at: usize, length: usize) -> Option<u64> {
    Some(bytes.get(at..)?.get(..length)?.iter().rfold(0, |sum, byte| (sum << 8) | u64::from(*byte)))
}

/// Takes `length` bytes off the front, or all if there are fewer.
fn take<'a>(bytes: &mut &'a [u8], length: u64) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(length.min(bytes.len() as u64) as usize);
    *bytes = rest;
    taken
}
