//! WAV and AIFF, whose bytes have a constant rate.

use super::{big_endian, frames, little_endian, nanos, take};

/// The format tags of MPEG audio.
const MPEG: [u64; 2] = [0x50, 0x55];

/// The chunks of the format and of the samples, by their IDs.
fn chunks<'a>(
    file: &'a [u8],
    [format_id, samples_id]: [&[u8]; 2],
    number: fn(&[u8], usize, usize) -> Option<u64>,
) -> Option<[&'a [u8]; 2]> {
    let (mut rest, mut format) = (file.get(12..)?, None);
    loop {
        let head = take(&mut rest, 8);
        let all = rest;
        let content = take(&mut rest, number(head, 4, 4)?.next_multiple_of(2));
        if head.starts_with(samples_id) {
            // The size is believed only where tags follow.
            let has_tags = [b"LIST", b"id3 ", b"ID3 "].iter().any(|id| rest.starts_with(*id));
            return Some([format?, if has_tags && !content.is_empty() { content } else { all }]);
        }
        format = format.or(head.starts_with(format_id).then_some(content));
    }
}

pub(super) fn wav(file: &[u8]) -> Option<u64> {
    let [format, samples] = chunks(file, [b"fmt ", b"data"], little_endian)?;
    let field = |at, length| little_endian(format, at, length);
    if MPEG.contains(&field(0, 2)?) {
        return frames::mpeg(samples);
    }
    // Decoders ignore the stated bytes a second. Only codecs without a size of samples need them here.
    let (channels, rate, bits) = (field(2, 2)?, field(4, 4)?, field(14, 2)?);
    let bit_rate = if bits > 0 { channels * rate * bits } else { 8 * field(8, 4)? };
    nanos(8 * samples.len() as u64, bit_rate)
}

pub(super) fn aiff(file: &[u8]) -> Option<u64> {
    let [format, samples] = chunks(file, [b"COMM", b"SSND"], big_endian)?;
    let field = |at, length| big_endian(format, at, length);
    // The rate is a float of 80 bits, of which this reads the exponent and 32 bits of the mantissa.
    let rate = field(10, 4)?.checked_shr((16_383_u64 + 31).checked_sub(field(8, 2)?)? as u32)?;
    nanos(8 * samples.get(8..)?.len() as u64, field(0, 2)? * rate * field(6, 2)?)
}
