//! WebM and Matroska (RFC 9559). Browsers write no sizes for segments and clusters, so elements are read as one flat list.

use memchr::memmem;

use super::{
    big_endian, take,
    track::{Codec, TRACKS_MAX, Track},
};

const CLUSTER: u32 = 0x1f43_b675;
/// Segment, Info, Tracks, Cluster and BlockGroup.
const PARENTS: [u32; 5] = [0x1853_8067, 0x1549_a966, 0x1654_ae6b, CLUSTER, 0xa0];
const TIMESTAMP_SCALE: u32 = 0x002a_d7b1;
const TIMESTAMP: u32 = 0xe7;
const TRACK_ENTRY: u32 = 0xae;
const TRACK_NUMBER: u32 = 0xd7;
const CODEC_ID: u32 = 0x86;
const CODEC_PRIVATE: u32 = 0x63a2;
const BLOCK: u32 = 0xa1;
const SIMPLE_BLOCK: u32 = 0xa3;
const LACING: u8 = 6;

/// Takes an integer of variable length, with the bit that marks its length.
fn marked(rest: &mut &[u8]) -> Option<u64> {
    let length = rest.first().filter(|first| **first > 0)?.leading_zeros() + 1;
    big_endian(take(rest, length.into()), 0, length as usize)
}

fn unmarked(rest: &mut &[u8]) -> Option<u64> {
    marked(rest).map(|number| number ^ (1 << number.ilog2()))
}

/// Takes an element's ID and content. The content of [`PARENTS`] stays.
fn element<'a>(rest: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let id = marked(rest)?.try_into().ok()?;
    let size = unmarked(rest)?;
    let size = if PARENTS.contains(&id) { 0 } else { size };
    (size <= rest.len() as u64).then(|| (id, take(rest, size)))
}

fn number(content: &[u8]) -> u64 {
    big_endian(content, 0, content.len()).unwrap_or(0)
}

fn audio_track(entry: &[u8]) -> Option<Track> {
    let child = |wanted| {
        let mut rest = entry;
        std::iter::from_fn(|| element(&mut rest)).find(|(id, _)| *id == wanted).map(|(_, content)| content)
    };
    let private = child(CODEC_PRIVATE).unwrap_or_default();
    let codec = match child(CODEC_ID)?.strip_prefix(b"A_")? {
        name if name.starts_with(b"OPUS") => Some(Codec::Opus),
        name if name.starts_with(b"AAC") => Codec::aac(private),
        _ => memmem::find(private, b"\x01vorbis").and_then(|at| Codec::vorbis(&private[at..])),
    };
    Some(Track { id: number(child(TRACK_NUMBER)?), codec: codec.unwrap_or_default(), ..Track::default() })
}

pub(super) fn duration(mut rest: &[u8]) -> Option<u64> {
    let (mut tracks, mut scale, mut cluster_time) = (Vec::<Track>::new(), 1_000_000, 0_u64);
    while let [_, later @ ..] = rest {
        match element(&mut rest) {
            Some((TIMESTAMP_SCALE, content)) => scale = number(content),
            Some((TIMESTAMP, content)) => cluster_time = number(content),
            Some((TRACK_ENTRY, entry)) if tracks.len() < TRACKS_MAX => tracks.extend(audio_track(entry)),
            Some((BLOCK | SIMPLE_BLOCK, mut block)) => {
                let track = unmarked(&mut block).and_then(|id| tracks.iter_mut().find(|track| track.id == id));
                let (Some(track), &[high, low, flags, laced, ..]) = (track, block) else { continue };
                let time = cluster_time.saturating_add_signed(i16::from_be_bytes([high, low]).into());
                track.stated = time.saturating_mul(scale).max(track.stated);
                if flags & LACING == 0 { track.add(&block[3..]) } else { track.add_unread(u64::from(laced) + 1) }
            }
            Some(_) => {}
            // After damage, players go on with the next cluster.
            None => rest = &later[memmem::find(later, &CLUSTER.to_be_bytes()).unwrap_or(later.len())..],
        }
    }
    tracks.iter().map(Track::duration).max()
}
