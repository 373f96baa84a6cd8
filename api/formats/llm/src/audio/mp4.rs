//! MP4, M4A and QuickTime, whole or in fragments (ISO/IEC 14496-12).

use memchr::memmem;

use super::{
    big_endian, nanos, take,
    track::{Codec, Track},
};

/// Each takes a pass over the fragments.
const TRACKS_MAX: usize = 8;

/// The contents of the boxes of one type.
fn boxes<'a>(mut rest: &'a [u8], kind: &'static [u8; 4]) -> impl Iterator<Item = &'a [u8]> {
    let all = std::iter::from_fn(move || {
        let head = take(&mut rest, 8);
        let size = match word(head, 0)? {
            0 => u64::MAX,
            1 => big_endian(take(&mut rest, 8), 0, 8)?.checked_sub(16)?,
            size => size.checked_sub(8)?,
        };
        Some((head, take(&mut rest, size)))
    });
    all.filter(move |(head, _)| head.ends_with(kind)).map(|(_, content)| content)
}

fn find<'a>(parent: &'a [u8], path: &[&'static [u8; 4]]) -> Option<&'a [u8]> {
    path.iter().try_fold(parent, |parent, kind| boxes(parent, kind).next())
}

fn word(content: &[u8], index: usize) -> Option<u64> {
    big_endian(content, 4 * index, 4)
}

/// The word after a header's two dates, whose size depends on its version.
fn after_dates(header: &[u8]) -> Option<u64> {
    word(header, if *header.first()? == 1 { 5 } else { 3 })
}

/// What follows the tag and the size of a descriptor (ISO/IEC 14496-1).
fn descriptor(bytes: &[u8], tag: u8) -> Option<&[u8]> {
    let rest = bytes.strip_prefix(&[tag])?;
    rest.get(rest.iter().position(|byte| *byte < 0x80)? + 1..)
}

fn codec(descriptions: &[u8]) -> Option<Codec> {
    if descriptions.get(12..16)? == b"Opus" {
        return Some(Codec::Opus);
    }
    let stream = descriptor(descriptions.get(memmem::find(descriptions, b"esds")? + 8..)?, 3)?;
    let decoder = descriptor(stream.get(3..)?, 4)?;
    Codec::aac(descriptor(decoder.get(13..)?, 5)?)
}

/// The ticks of a `trun`. Its flags say which fields it and each sample have.
fn run_ticks(run: &[u8], default: u64) -> Option<u64> {
    let (flags, count) = (word(run, 0)?, word(run, 1)?);
    if flags & 0x100 == 0 {
        return Some(count * default);
    }
    let [skipped, each] = [0x5, 0xf00].map(|fields: u64| 4 * (flags & fields).count_ones() as usize);
    Some(run.get(8 + skipped..)?.chunks(each).filter_map(|sample| word(sample, 0)).sum())
}

fn track_duration(file: &[u8], movie: &[u8], trak: &[u8]) -> Option<u64> {
    let (id, table) = (after_dates(find(trak, &[b"tkhd"])?)?, find(trak, &[b"mdia", b"minf", b"stbl"])?);
    let [descriptions, sizes, times] = [b"stsd", b"stsz", b"stts"].map(|kind| find(table, &[kind]).unwrap_or_default());
    let mut track = Track { codec: codec(descriptions).unwrap_or_default(), ..Track::default() };
    // PCM has no packets, and lists each sample.
    let is_pcm = matches!((track.codec, word(sizes, 1)), (Codec::Unknown, Some(1..=32)));
    track.add_unread(word(sizes, 2).filter(|_| !is_pcm).unwrap_or(0));
    let listed = times.chunks(8).skip(1).filter_map(|entry| Some(word(entry, 0)? * word(entry, 1)?));
    let mut ticks = listed.fold(0, u64::saturating_add);

    let is_own = |header: &&[u8]| word(header, 1) == Some(id);
    let defaults = boxes(movie, b"mvex").flat_map(|it| boxes(it, b"trex")).find(is_own).unwrap_or_default();
    for fragment in boxes(file, b"moof").flat_map(|it| boxes(it, b"traf")) {
        let Some(header) = find(fragment, &[b"tfhd"]).filter(is_own) else { continue };
        // An offset of two words and an index of one may stand before the duration of a sample.
        let [has_offset, has_index, has_duration] = [1, 2, 8].map(|flag: u8| header[3] & flag != 0);
        let own = word(header, 2 + 2 * usize::from(has_offset) + usize::from(has_index)).filter(|_| has_duration);
        for run in boxes(fragment, b"trun") {
            track.add_unread(word(run, 1).unwrap_or(0));
            ticks = ticks.saturating_add(run_ticks(run, own.or(word(defaults, 3)).unwrap_or(0)).unwrap_or(0));
        }
    }
    track.stated = nanos(ticks, after_dates(find(trak, &[b"mdia", b"mdhd"])?)?).unwrap_or(0);
    Some(track.duration())
}

pub(super) fn duration(file: &[u8]) -> Option<u64> {
    let movie = find(file, &[b"moov"])?;
    let is_audio = |trak: &&[u8]| find(trak, &[b"mdia", b"hdlr"]).and_then(|it| it.get(8..12)) == Some(&b"soun"[..]);
    boxes(movie, b"trak").filter(is_audio).take(TRACKS_MAX).filter_map(|trak| track_duration(file, movie, trak)).max()
}
