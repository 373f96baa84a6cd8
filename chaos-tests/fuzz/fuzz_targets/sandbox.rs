//! The proxy of a sandbox: a host has one spelling, and no path passes that the gateway reads as its own or as that of a token.
//!
//! The input is read as a host and as a path.

#![no_main]

#[path = "../../../cli/src/commands/run/relay/address.rs"]
mod address;

use libfuzzer_sys::fuzz_target;
use octelium_proxy::inbound::canonicalize;

use self::address::Host;

fuzz_target!(|input: &[u8]| {
    let Ok(text) = str::from_utf8(input) else { return };
    if let Some(host) = Host::parse(text) {
        assert!(host.as_str().bytes().all(|byte| byte.is_ascii_graphic() && !b"/@\\%?#".contains(&byte)));
        assert!(text.to_ascii_lowercase().starts_with(host.without_port()));
        assert_eq!(Host::parse(&text.to_ascii_uppercase()), Some(host));
    }

    let is_reserved = address::is_reserved(text);
    let is_for_secret = address::is_for_secret(text);
    for canonical in [canonicalize::path(text, false), canonicalize::path(text, true)].into_iter().flatten() {
        assert!(is_reserved || canonical.path.split('/').nth(1) != Some(".octelium"), "{canonical:?}");
        assert!(is_for_secret || !canonical.path.ends_with("/realtime/client_secrets"), "{canonical:?}");
    }
});
