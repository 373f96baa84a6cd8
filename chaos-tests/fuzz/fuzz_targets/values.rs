//! The parsers that are too small for a target of their own.
//!
//! The input is a parser's name and two values for it, with a zero byte between each and the next.

#![no_main]

#[path = "values/access.rs"]
mod access;
#[path = "values/bucket.rs"]
mod bucket;
#[path = "values/formats.rs"]
mod formats;
#[path = "values/keys.rs"]
mod keys;
#[path = "values/messages.rs"]
mod messages;
#[path = "values/models.rs"]
mod models;
#[path = "values/settings.rs"]
mod settings;
#[path = "values/texts.rs"]
mod texts;

/// Private modules of the proxy, which expect to be at this path.
#[allow(dead_code, reason = "the proxy uses the rest")]
#[path = "../../../node/proxy/src/llm"]
mod llm {
    pub mod diagnosis {
        mod edits;
        mod error;
        mod redact;

        /// What records keep of a provider's error is short, fits on a line, and lacks the credential.
        pub fn check(response: &[u8], request: &[u8]) {
            const CREDENTIAL: &str = "opensesame";
            let redactor = redact::Redactor::new([CREDENTIAL.as_bytes()].into_iter(), vec!["gpt-5".into()]);
            let raw = error::RawError::of_response(&octelium_http::Headers::new(), response);
            let kept = raw.redacted(&redactor, Some(request).filter(|request| !request.is_empty()));
            for text in [&kept.kind, &kept.code, &kept.param, &kept.message, &kept.request_id] {
                assert!(
                    text.len() <= 512 && !text.contains(char::is_control) && !text.contains(CREDENTIAL),
                    "{kept:?}"
                );
            }
            for edit in edits::between(request, response, false) {
                assert!(edit.member.bytes().all(|byte| byte.is_ascii_graphic()), "{}", edit.member);
            }
        }
    }
}

use libfuzzer_sys::fuzz_target;

fuzz_target!(|input: &[u8]| {
    // A binary value has zero bytes of its own.
    let rest = input.splitn(2, |byte| *byte == 0).nth(1).unwrap_or_default();
    let mut parts = input.splitn(3, |byte| *byte == 0);
    let [name, first, second] = [(); 3].map(|()| parts.next().unwrap_or_default());
    let [one, other] = &[first, second].map(String::from_utf8_lossy);
    match name {
        b"amend" => models::amendments(one, second),
        b"amount" => texts::amount(one),
        b"approval" => access::approval(first, other),
        b"assignment" => texts::assignment(one, other),
        b"bucket" => bucket::error(rest),
        b"certificate" => access::certificate(rest),
        b"digest" => settings::digest(one),
        b"duration" => settings::duration(one),
        b"error" => llm::diagnosis::check(first, second),
        b"etag" => messages::entity_tags(one),
        b"hosts" => access::hosts(one, other),
        b"journal" => formats::journal(rest),
        b"key" => settings::key_rules(one),
        b"keys" => keys::table(one),
        b"list" => texts::list(one),
        b"models" => models::list(first),
        b"overrides" => models::overrides(one, second),
        b"owned" => access::owned_id(one, other),
        b"passed" => models::passed_route(one, other),
        b"path" => messages::path(one, other),
        b"pattern" => texts::pattern(one, other),
        b"proxy" => formats::proxy(rest),
        b"query" => messages::query(one, other),
        b"rate" => settings::rate(one),
        b"rego" => texts::rego(one, other),
        b"retry" => messages::retry_after(first),
        b"sniff" => messages::sniff(rest),
        b"sts" => formats::sts(one),
        b"urls" => messages::urls(one),
        b"variables" => settings::variables(one),
        _ => {}
    }
});
