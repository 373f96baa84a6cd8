//! The answers of an external processor are cut into the same messages however their bytes arrive, and no byte is lost.
//!
//! The first byte is the size of the pieces, the rest the body of a gRPC response.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use octelium_plugins::ext_proc::Deframer;

fuzz_target!(|data: &[u8]| {
    let Some((size, body)) = data.split_first() else { return };
    let (messages, end) = deframe(body, usize::from(*size) + 1);
    assert_eq!((messages.clone(), end), deframe(body, usize::MAX));
    let framed =
        messages.iter().flat_map(|message| [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat());
    let rest =
        body.strip_prefix(framed.collect::<Vec<u8>>().as_slice()).expect("the messages are those that were sent");
    let announced = rest.first_chunk().map(|&[flag, a, b, c, d]| (flag, u32::from_be_bytes([a, b, c, d]) as usize));
    assert_eq!(end.is_err(), announced.is_some_and(|(flag, length)| flag != 0 || length > 33 << 20));
    if let Ok(pending) = end {
        assert_eq!(pending, rest.len());
        assert!(announced.is_none_or(|(_, length)| rest.len() < 5 + length), "a whole message is held back");
    }
});

/// The messages, and how many bytes are left over.
fn deframe(body: &[u8], size: usize) -> (Vec<Bytes>, Result<usize, &'static str>) {
    let (mut deframer, mut messages) = (Deframer::default(), Vec::new());
    for mut piece in body.chunks(size).map(Bytes::copy_from_slice) {
        while let Some(next) = deframer.next(&mut piece).transpose() {
            match next {
                Ok(message) => messages.push(message),
                Err(error) => return (messages, Err(error)),
            }
        }
    }
    (messages, Ok(deframer.pending_bytes()))
}
