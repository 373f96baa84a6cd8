//! A path that is accepted has one reading: made canonical again it stays, and no dot segment is left in it. One that needs no
//! log-in stays within its route however it is read.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_actors::router::anonymous::OpenPaths;
use octelium_api::{
    core::service::{Spec, spec::PathRoute},
    long_form::routes,
};
use octelium_proxy::inbound::{canonicalize, readings};

fuzz_target!(|bytes: &[u8]| {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) || text.contains(['?', '#']) || text == "*" {
        return; // the engine refuses these before
    }
    let Ok(canonical) = canonicalize::path(text, false) else { return };
    if text.is_empty() {
        return;
    }
    assert!(canonical.path.starts_with('/'));
    assert!(canonical.path.bytes().all(|byte| byte >= 0x20 && byte != 0x7f));
    assert!(canonical.path.split('/').all(|segment| segment != "." && segment != ".."), "{canonical:?}");
    let decoded = percent_encoding::percent_decode_str(&canonical.escaped).decode_utf8_lossy();
    assert_eq!(decoded, canonical.path, "policy and upstream see one path");
    let again = canonicalize::path(&canonical.escaped, false).expect("what was accepted is accepted again");
    assert_eq!((&again.path, &again.escaped), (&canonical.path, &canonical.escaped), "once is enough");

    let route = |path: &str, is_anonymous| PathRoute { path: path.to_owned(), is_anonymous, ..Default::default() };
    let spec = Spec { routes: vec![route("/a", true), route("/a/b", false)], ..Spec::default() };
    if OpenPaths::of(&spec).contains(&canonical.escaped) {
        let others = readings::others(&canonical.path, &canonical.escaped.to_string().into());
        for path in others.iter().map(|other| &*other.path).chain([&*canonical.path]) {
            assert!(routes::serving(&spec, &path.to_lowercase()).is_some_and(|route| route.is_anonymous), "{path}");
        }
    }
});
