//! A container's track of audio, whose packets limit the duration that it may state.

use super::{big_endian, little_endian, nanos};

/// A container has no more tracks at once.
pub(super) const TRACKS_MAX: usize = 32;
pub(super) const AAC_RATES: [u64; 13] =
    [96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8000, 7350];

#[derive(Clone, Copy, Default)]
pub(super) enum Codec {
    Opus,
    /// The nanoseconds of its shortest and its longest packets.
    Bounded([u64; 2]),
    #[default]
    Unknown,
}

impl Codec {
    /// From its identification header.
    pub fn vorbis(header: &[u8]) -> Option<Self> {
        let (rate, exponents) = (little_endian(header, 12, 4)?, *header.get(28)?);
        // Blocks overlap by half.
        let packet = |exponent: u8| nanos(1 << exponent, 2 * rate);
        Some(Self::Bounded([packet(exponents & 15)?, packet(exponents >> 4)?]))
    }

    /// From its `AudioSpecificConfig`.
    pub fn aac(config: &[u8]) -> Option<Self> {
        let bits = big_endian(config, 0, 2)? as usize;
        let packet = nanos(1024, *AAC_RATES.get((bits >> 7) & 15)?)?;
        // The types for low delay have other frames.
        matches!(bits >> 11, 1..=5 | 29).then_some(Self::Bounded([packet; 2]))
    }
}

/// Durations are in nanoseconds.
#[derive(Clone, Copy, Default)]
pub(super) struct Track {
    pub id: u64,
    pub codec: Codec,
    /// What the container's timestamps say.
    pub stated: u64,
    /// The least and the most that its packets can last.
    pub bounds: [u64; 2],
}

impl Track {
    /// Counts packets that haven't been read.
    pub fn add_unread(&mut self, count: u64) {
        let each = match self.codec {
            Codec::Opus | Codec::Unknown => [2_500_000, 120_000_000],
            Codec::Bounded(each) => each,
        };
        self.extend(each.map(|nanos| nanos.saturating_mul(count)));
    }

    /// Counts the packet that begins so. One of Opus states its frames (RFC 6716 §3.1).
    pub fn add(&mut self, packet: &[u8]) {
        let (Codec::Opus, [toc, rest @ ..]) = (self.codec, packet) else { return self.add_unread(1) };
        let micros: u64 = match usize::from(toc >> 3) {
            config @ 0..12 => [10_000, 20_000, 40_000, 60_000][config % 4],
            config @ 12..16 => 10_000 << (config % 2),
            config => 2500 << (config % 4),
        };
        let frames = match toc & 3 {
            0 => 1,
            3 => rest.first().map_or(0, |count| u64::from(count & 63)),
            _ => 2,
        };
        self.extend([1000 * micros * frames; 2]);
    }

    fn extend(&mut self, [least, most]: [u64; 2]) {
        self.bounds = [self.bounds[0].saturating_add(least), self.bounds[1].saturating_add(most)];
    }

    /// 0 if it can't be known.
    pub fn duration(&self) -> u64 {
        let [least, most] = self.bounds;
        match self.codec {
            // No codec has much shorter packets than Opus.
            Codec::Unknown if self.stated < least / 2 => 0,
            Codec::Unknown => self.stated,
            // Timestamps leave out the encoder's padding, so they may be a little short.
            _ if self.stated < least / 2 => most,
            _ => self.stated.max(least).min(most),
        }
    }
}
