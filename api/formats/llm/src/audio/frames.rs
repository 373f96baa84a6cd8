//! MPEG audio, AAC in ADTS, and FLAC, whose frames each say how long they are.

use super::{assumed_millis, big_endian, nanos, track::AAC_RATES};

/// In kbit/s: layers III and II of MPEG-1, and both of the later versions.
const BIT_RATES: [[u64; 14]; 3] = [
    [32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320],
    [32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384],
    [8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
];
const FLAC_RATES: [u64; 11] = [88_200, 176_400, 192_000, 8000, 16_000, 22_050, 24_000, 32_000, 44_100, 48_000, 96_000];

struct Frame {
    bytes: usize,
    nanos: u64,
}

/// The frame that `rest` begins with.
fn mpeg_frame(rest: &[u8]) -> Option<Frame> {
    let &[0xff, second @ 0xe0..=0xff, third, ..] = rest else { return None };
    let (version, layer) = ((second >> 3) & 3, (second >> 1) & 3);
    let (bit_rates, samples) = match (version, layer) {
        (2 | 3, 0) => {
            let bytes = (big_endian(rest, 3, 3)? as usize >> 5) & 0x1fff;
            let blocks = u64::from(rest.get(6)? & 3) + 1;
            let nanos = nanos(1024 * blocks, *AAC_RATES.get(usize::from((third >> 2) & 15))?)?;
            return (bytes >= 7).then_some(Frame { bytes, nanos });
        }
        (3, 1) => (&BIT_RATES[0], 1152),
        (3, 2) => (&BIT_RATES[1], 1152),
        (0 | 2, 1) => (&BIT_RATES[2], 576),
        (0 | 2, 2) => (&BIT_RATES[2], 1152),
        _ => return None,
    };
    let rate = [44_100_u64, 48_000, 32_000].get(usize::from((third >> 2) & 3))? / u64::from(4 - version);
    let kilobits = bit_rates.get(usize::from(third >> 4).checked_sub(1)?)?;
    let padding = usize::from((third >> 1) & 1);
    Some(Frame { bytes: (125 * samples * kilobits / rate) as usize + padding, nanos: nanos(samples, rate)? })
}

/// Like a decoder, it skips whatever stands between frames.
pub(super) fn mpeg(file: &[u8]) -> Option<u64> {
    let (mut rest, mut sum, mut covered, mut is_in_step) = (file, 0_u64, 0, false);
    while let Some(skipped) = memchr::memchr(0xff, rest) {
        rest = &rest[skipped..];
        // Other data can look like one header, but rarely like two in a row.
        let is_followed = |frame: &Frame| rest.get(frame.bytes..).is_some_and(|next| next.starts_with(&rest[..2]));
        let frame = mpeg_frame(rest).filter(|frame| is_in_step && skipped == 0 || is_followed(frame));
        is_in_step = frame.is_some();
        rest = rest.get(frame.as_ref().map_or(1, |frame| frame.bytes)..).unwrap_or_default();
        if let Some(frame) = frame {
            sum = sum.saturating_add(frame.nanos);
            covered += frame.bytes;
        }
    }
    // A few frames must not stand for a file of another format.
    (covered > file.len() / 2 || sum / 1_000_000 > assumed_millis(file.len())).then_some(sum)
}

/// `file` begins with `fLaC`. Frames have no size, so their headers are found by their checksums (RFC 9639 §9.1).
pub(super) fn flac(file: &[u8]) -> Option<u64> {
    let stream_rate = big_endian(file, 18, 3)? >> 4;
    let (mut sum, mut seen) = (0_u64, [[false; 16]; 16]);
    for header in memchr::memchr_iter(0xff, file).map(|at| &file[at..]) {
        let Some(nanos) = flac_frame(header, stream_rate) else { continue };
        // What has the right checksum by chance hardly has an earlier frame's codes for rate and depth too.
        let is_seen = &mut seen[usize::from(header[2] & 15)][usize::from(header[3] & 15)];
        if std::mem::replace(is_seen, true) || sum == 0 {
            sum = sum.saturating_add(nanos);
        }
    }
    Some(sum)
}

fn flac_frame(header: &[u8], stream_rate: u64) -> Option<u64> {
    let &[_, 0xf8 | 0xf9, codes, _, number, ..] = header else { return None };
    let mut end = 4 + number.leading_ones().max(1) as usize;
    let mut next = |length| {
        end += length;
        big_endian(header, end - length, length)
    };
    let samples = match codes >> 4 {
        0 => return None,
        1 => 192,
        code @ 2..=5 => 144 << code,
        6 => next(1)? + 1,
        7 => next(2)? + 1,
        code => 1 << code,
    };
    let rate = match codes & 15 {
        0 => stream_rate,
        12 => 1000 * next(1)?,
        13 => next(2)?,
        14 => 10 * next(2)?,
        code => *FLAC_RATES.get(usize::from(code) - 1)?,
    };
    let step = |crc: u8, _| (crc << 1) ^ ((crc >> 7) * 7);
    let crc = header.get(..=end)?.iter().fold(0, |crc, byte| (0..8).fold(crc ^ byte, step));
    if crc == 0 { nanos(samples, rate) } else { None }
}
