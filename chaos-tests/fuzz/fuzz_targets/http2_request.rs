//! Frames of a caller, in pieces, for this engine and for the crate `h2`: no panic, no hang, what is written is well-formed, and a
//! request that both deliver is the same one.

#![no_main]

use libfuzzer_sys::fuzz_target;

#[path = "shared/http2.rs"]
mod http2;

fuzz_target!(|input: &[u8]| {
    let [size, input @ ..] = input else { return };
    let frames = http2::frames(input);
    let ours = http2::run(http2::our_server(http2::cut(&frames, *size)));
    ours.written.check(&frames);
    ours.messages.values().for_each(http2::Message::check_length);
    let theirs = http2::run(http2::their_server(http2::whole(&frames)));
    http2::compare(&ours, &theirs, &frames);
});
