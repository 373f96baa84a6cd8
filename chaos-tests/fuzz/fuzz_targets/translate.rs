//! Translation between the APIs of models: each input is read by every reader, and written by every writer.
#![no_main]

use libfuzzer_sys::fuzz_target;
use memchr::memmem;
use octelium_llm::{
    Prompt, edit,
    json::{Json, check},
};
use octelium_translate::{Target, Unsupported, caching, request};

#[path = "shared/translate.rs"]
mod properties;

use self::properties::{CHAT, GEMINI, RESPONSES, known, route};

/// Providers refuse a request with more.
const MARKS_MAX: usize = 4;

fuzz_target!(|bytes: &[u8]| {
    properties::all(bytes);
    cache_marks(bytes);
});

/// The gateway adds no more cache marks than a provider takes, and the request stays JSON.
fn cache_marks(bytes: &[u8]) {
    let Some(members) = bytes.strip_prefix(b"{") else { return };
    // A short request gets none.
    let body = [&b"{"[..], &[b' '; 1024], members].concat();

    for route in [CHAT, RESPONSES, GEMINI].map(route).iter().filter(|route| Prompt::read(route, &body).is_ok()) {
        for name in [
            "anthropic/claude-haiku-4-5",
            "bedrock/us.anthropic.claude-sonnet-5",
            "bedrock/us.amazon.nova-pro-v1:0",
            "openrouter/anthropic/claude-sonnet-5",
            "vercel/anthropic/claude-sonnet-5",
        ] {
            let target = Target { unsupported: Unsupported::Drop, ..known(name) };
            let marks = |adds_cache_marks| {
                let sent = request(route, &body, &Target { adds_cache_marks, ..target }).ok()?.body;
                assert_eq!(check(&sent), Ok(()));
                Some(["cache_control", "cachePoint"].iter().flat_map(|it| memmem::find_iter(&sent, it)).count())
            };
            assert!(marks(true) <= marks(false).map(|own| own + MARKS_MAX));

            if let Some(changes) = caching::router_switch(route.endpoint, target.provider, &body) {
                assert_eq!(check(&edit::apply(Json::new(&body), &changes)), Ok(()));
            }
        }
    }
}
