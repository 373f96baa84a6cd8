//! The journal of budgets, a forward proxy's handshake, and the responses of AWS STS.

use std::{
    io::Cursor,
    pin::pin,
    task::{Context, Poll, Waker},
};

#[path = "../../../../actors/src/accounting/journal/frames.rs"]
mod frames;
#[path = "../../../../api/tunnel/src/proxy/handshake.rs"]
mod handshake;
#[path = "../../../../node/proxy/src/upstream/tokens/aws/xml.rs"]
mod xml;

/// Only what was written is read: a frame has one spelling, and no part of it is a frame.
pub fn journal(bytes: &[u8]) {
    if let Some((payload, rest)) = frames::unframe(bytes) {
        assert_eq!([&frames::frame(payload).expect("it is short"), rest].concat(), bytes);
    }
    let frame = frames::frame(bytes).expect("it is short");
    assert_eq!(frames::unframe(&[&frame, bytes].concat()), Some((bytes, bytes)));
    assert_eq!(frames::unframe(&frame[..frame.len() - 1]), None);
}

/// Whatever follows an accepted answer is left for the server, and nothing of the answer is repeated in an error.
pub fn proxy(answer: &[u8]) {
    let credentials = [b"user".to_vec(), b"password".to_vec()];
    let run = |answer: &[u8], way: u8| {
        let mut stream = tokio::io::join(Cursor::new(answer), tokio::io::sink());
        let opening = async {
            match way {
                0 => handshake::connect(&mut stream, "server", 443, None).await,
                _ => handshake::socks5(&mut stream, "server", 443, (way == 2).then_some(&credentials)).await,
            }
        };
        let Poll::Ready(opened) = pin!(opening).poll(&mut Context::from_waker(Waker::noop())) else {
            panic!("it waits although the answer has ended")
        };
        opened.map(|()| stream.reader().position() as usize)
    };
    for way in 0..3 {
        match run(answer, way) {
            Ok(read) => {
                assert_eq!(run(&[&answer[..read], b"\r\n\r\n"].concat(), way).ok(), Some(read));
                assert!(run(&answer[..read - 1], way).is_err());
            }
            Err(error) => assert!(error.to_string().bytes().all(|byte| matches!(byte, b' '..=b'~')), "{error}"),
        }
    }
}

/// A key is taken from `Credentials` alone, and an error's code from the response.
pub fn sts(response: &str) {
    assert!(xml::error_code(response).is_none_or(|code| response.contains(code)));
    let before = "<AccessKeyId>a</AccessKeyId><SecretAccessKey>b</SecretAccessKey><SessionToken>c</SessionToken>";
    assert_eq!(xml::credentials(&[before, response].concat()), xml::credentials(response));
}
