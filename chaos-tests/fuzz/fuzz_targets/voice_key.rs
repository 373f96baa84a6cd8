//! A browser's key leaves the offered subprotocols, all others stay, and it never joins a token that the request already has.
//!
//! Each line is a header's value, after one byte that chooses its name.

#![no_main]

/// A private module of the proxy, with the constants that it expects.
#[path = "../../../node/proxy/src/llm"]
mod llm {
    pub mod admit {
        pub const OUR_HEADER: http::HeaderName = http::HeaderName::from_static("x-octelium-auth");
    }

    mod voice {
        pub mod subprotocol;
        mod secret {
            pub const PREFIX: &str = "ek_";
        }
    }

    pub fn take_key(headers: &mut octelium_http::Headers) {
        voice::subprotocol::take_key(headers);
    }
}

use http::header::{AUTHORIZATION, SEC_WEBSOCKET_PROTOCOL};
use libfuzzer_sys::fuzz_target;
use octelium_http::Headers;

fuzz_target!(|input: &[u8]| {
    let names = [SEC_WEBSOCKET_PROTOCOL, AUTHORIZATION, llm::admit::OUR_HEADER];
    let mut before = Headers::new();
    for (choice, value) in input.split(|byte| *byte == b'\n').filter_map(<[u8]>::split_first) {
        before.try_append(&names[usize::from(*choice) % names.len()], value.trim_ascii());
    }
    let mut after = before.clone();
    llm::take_key(&mut after);

    let (keys, others): (Vec<_>, Vec<_>) = offer(&before).partition(|one| one.starts_with(b"openai-insecure-api-key."));
    assert_eq!(Vec::from_iter(offer(&after)), others);
    assert_eq!(after.get_all("authorization").count(), before.get_all("authorization").count());

    let given = Vec::from_iter(before.get_all("x-octelium-auth"));
    let tokens = Vec::from_iter(after.get_all("x-octelium-auth"));
    if given.is_empty() {
        assert_eq!(tokens.len(), keys.len().min(2));
        assert!(keys.iter().zip(tokens).all(|(key, token)| key.ends_with(token)));
    } else {
        assert_eq!(tokens, given);
    }
});

fn offer(headers: &Headers) -> impl Iterator<Item = &[u8]> {
    let protocols = headers.get_all("sec-websocket-protocol").flat_map(|value| value.split(|byte| *byte == b','));
    protocols.map(<[u8]>::trim_ascii)
}
