//! The header blocks of one connection, for this engine and for the crate `h2`: both decode the same blocks to the same fields.
//! docs/src/fuzzing.md lists where they differ on purpose.

#![no_main]

use http::uri::{Authority, PathAndQuery};
use libfuzzer_sys::fuzz_target;

#[path = "shared/http2.rs"]
mod http2;

use http2::{CONTINUATION, END_HEADERS, END_STREAM, Frame, HEADERS, Message};

const BLOCKS_MAX: usize = 32;
const COMPRESSION_ERROR: u32 = 9;
/// `GET https://a/`, without a change to the table.
const REQUEST: &[u8] = b"\x82\x87\x84\x01\x01a";

/// A block is a byte of options, its length and its bytes. The options' low bit puts [`REQUEST`] before it; the others are the size of
/// its frames, or 0 for a single one.
fn blocks(mut input: &[u8]) -> Vec<(Vec<u8>, usize)> {
    let mut blocks = Vec::new();
    while let [options, length, rest @ ..] = input
        && blocks.len() < BLOCKS_MAX
    {
        let (block, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        blocks.push(([if options & 1 == 1 { REQUEST } else { &[] }, block].concat(), usize::from(options >> 1)));
        input = rest;
    }
    blocks
}

/// The frames of a block, few enough to be no flood.
fn framed(stream: u32, mut block: &[u8], size: usize) -> Vec<Frame> {
    let mut frames = Vec::new();
    loop {
        let (payload, rest) =
            block.split_at(if size == 0 || frames.len() == 8 { block.len() } else { size.min(block.len()) });
        let (kind, flags) = if frames.is_empty() { (HEADERS, END_STREAM) } else { (CONTINUATION, 0) };
        let flags = if rest.is_empty() { flags | END_HEADERS } else { flags };
        frames.push(Frame { kind, flags, stream, payload: payload.to_vec() });
        if rest.is_empty() {
            return frames;
        }
        block = rest;
    }
}

/// How many size updates a block begins with.
fn size_updates(mut block: &[u8]) -> usize {
    let mut count = 0;
    while let [first @ 0x20..0x40, rest @ ..] = block {
        let more = if *first == 0x3f { rest.iter().take_while(|byte| **byte >= 0x80).count() + 1 } else { 0 };
        (block, count) = (rest.get(more..).unwrap_or_default(), count + 1);
    }
    count
}

/// Whether `h2` resets this request although HTTP allows it.
fn is_beyond_h2(request: &Message) -> bool {
    let has = |name: &str| request.fields.contains_key(name.as_bytes());
    let values = |name: &str| request.fields.get(name.as_bytes()).into_iter().flatten();
    request.line.split_once(' ').is_some_and(|(_, target)| target.parse::<PathAndQuery>().is_err())
        || values("host").any(|host| Authority::try_from(&host[..]).is_err())
        // `h2` takes these in one spelling only, and doesn't drop blanks around them.
        || has("te")
        || has("content-length")
}

fuzz_target!(|input: &[u8]| {
    let blocks = blocks(input);
    let streams = || (1_u32..).step_by(2).zip(&blocks);
    let pieces = streams().map(|(stream, (block, size))| http2::whole(&framed(stream, block, *size)).concat());
    let ours = http2::run(http2::our_server(pieces.collect()));
    ours.written.check(&[]);
    // `h2` decodes frame by frame and forgets some faults between them, so it gets each block in one.
    let frames: Vec<_> = streams().flat_map(|(stream, (block, _))| framed(stream, block, 0)).collect();
    let theirs = http2::run(http2::their_server(http2::whole(&frames)));
    http2::compare(&ours, &theirs, &frames);

    for (stream, (block, _)) in streams() {
        let is_reset = http2::has_reset(&theirs.written.0, stream);
        let is_decoded = is_reset || theirs.messages.contains_key(&stream) || theirs.written.goaway().is_none();
        if let Some(request) = ours.messages.get(&stream) {
            assert!(is_decoded, "h2 can't decode stream {stream}: {request:?}");
            assert!(!is_reset || is_beyond_h2(request), "h2 resets stream {stream}: {request:?}");
        }
        let is_answered = ours.written.0.iter().any(|frame| frame.stream == stream);
        if !is_answered && ours.written.goaway().is_some_and(|(_, code)| code == COMPRESSION_ERROR) {
            assert!(!is_decoded || size_updates(block) > 2, "only h2 can decode stream {stream}");
        }
        if !is_decoded || !is_answered {
            break;
        }
    }
});
