//! The properties of the log-in's fuzz targets, on their seeds and on damaged copies of them.

#[path = "../../../../chaos-tests/fuzz/fuzz_targets/shared/browser.rs"]
mod browser;
#[cfg(feature = "passkeys")]
#[path = "../../../../chaos-tests/fuzz/fuzz_targets/shared/factors.rs"]
mod factors;
#[path = "../../../../chaos-tests/fuzz/fuzz_targets/shared/oauth_client.rs"]
mod oauth_client;
#[path = "../../../../chaos-tests/fuzz/fuzz_targets/shared/provider.rs"]
mod provider;
#[path = "../../../../chaos-tests/fuzz/fuzz_targets/shared/scim.rs"]
mod scim;
#[path = "../../../../chaos-tests/fuzz/fuzz_targets/shared/user_token.rs"]
mod user_token;

use std::fs;

use proptest::{
    collection::vec,
    prelude::any,
    sample::{Index, select},
    test_runner::{Config, RngSeed, TestRunner},
};

/// `PROPTEST_CASES` sets how many copies are tried.
fn check(target: &str, properties: fn(&[u8])) {
    let files = fs::read_dir(format!("{}/../chaos-tests/fuzz/seeds/{target}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let mut seeds: Vec<_> = files.map(|file| fs::read(file.unwrap().path()).unwrap()).collect();
    seeds.sort();
    seeds.iter().for_each(|seed| properties(seed));
    let config = Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() };
    let copies = (select(seeds), vec(any::<(Index, Index, u8)>(), 1..4));
    let tried = TestRunner::new(config).run(&copies, |(mut bytes, edits)| {
        for (at, from, byte) in edits {
            let (at, copy) = (at.index(bytes.len()), *from.get(&bytes));
            match byte % 5 {
                0 | 1 => bytes[at] = byte,
                2 => bytes.insert(at, copy),
                3 => bytes[at] = copy,
                _ => _ = bytes.remove(at),
            }
        }
        properties(&bytes);
        Ok(())
    });
    tried.unwrap();
}

#[test]
fn only_a_providers_valid_word_is_accepted() {
    check("provider", provider::all);
}

#[test]
fn an_oauth_client_is_what_the_consent_page_shows() {
    check("oauth_client", oauth_client::all);
}

#[test]
fn scim_reads_filters_and_paths_as_written_and_keeps_people_valid() {
    check("scim", scim::all);
}

#[test]
fn an_upstream_leads_only_to_providers_with_https() {
    check("user_token", user_token::all);
}

#[test]
fn no_cookie_or_redirect_goes_astray() {
    check("browser", browser::all);
}

#[cfg(feature = "passkeys")]
#[test]
fn only_right_passkeys_and_codes_count() {
    check("factors", factors::all);
}
