//! The requests and responses of language models: each input is read as every kind of body and stream.
#![no_main]

use std::sync::LazyLock;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use octelium_llm::{
    Endpoint, Framing, Prompt, Protocol, Reading, Recognized, Stream,
    catalog::Provider,
    digest::Digests,
    edit,
    json::{Json, check},
    model::{Site, Source, Table, Tables, built_in, stated_date},
    price::Purpose,
};

#[path = "shared/llm.rs"]
mod properties;

fuzz_target!(|bytes: &[u8]| {
    properties::all(bytes);
    passed_route(bytes);
    digests(bytes);
    loaded_table(bytes);
});

/// The usage of a route that the gateway doesn't know is the same wherever its stream is cut.
fn passed_route(bytes: &[u8]) {
    let route =
        Recognized { protocol: Protocol::OpenAi, endpoint: Endpoint::Other, segment: "".into(), is_stream: false };
    Prompt::read(&route, bytes).ok();
    Reading::of_whole(route.endpoint, bytes);

    let read = |size: usize| {
        let mut stream = Stream::new(&route, &Prompt::default(), Framing::Sse);
        bytes.chunks(size).for_each(|piece| _ = stream.push(&Bytes::copy_from_slice(piece), usize::MAX));
        _ = stream.end();
        format!("{:?}", stream.reading)
    };
    assert_eq!(read(7), read(usize::MAX));
}

/// A cache mark is no change of a prompt. The first and the last line are compared as two turns.
fn digests(bytes: &[u8]) {
    let mut lines = bytes.split(|byte| *byte == b'\n').filter(|line| check(line).is_ok());
    let Some(first) = lines.next() else { return };
    let last = lines.next_back().unwrap_or(first);

    for endpoint in [Endpoint::ChatCompletions, Endpoint::Responses, Endpoint::Messages, Endpoint::GenerateContent] {
        let Some(earlier) = Digests::of(endpoint, first) else { continue };
        assert!(earlier.earlier_bytes < earlier.bytes);
        let marked = edit::with(Json::new(first), &[("cache_control", br#"{"ttl":"1h"}"#)]);
        let marked = Digests::of(endpoint, &marked).expect("it has the same messages");
        assert_eq!(marked.first_change(&earlier), None);

        if let Some(later) = Digests::of(endpoint, last) {
            assert!(later.earlier_anchors().count() > 0);
            later.relation_to(&earlier, true);
            assert!(later.first_change(&earlier).is_some() || later.extends(&earlier));
        }
    }
}

/// No downloaded table passes a new beta without an administrator, and any name in it can be looked up and estimated.
fn loaded_table(file: &[u8]) {
    static OLD: LazyLock<Table> = LazyLock::new(|| Table::over_built_in(&b"{}"[..]));
    // Loading copies the built-in table, which is too slow for every input.
    if memchr::memmem::find(file, b"_cost").is_none() {
        return;
    }
    stated_date(file);
    let Ok((table, _)) = Table::load(file) else { return };

    let loaded = Tables { config: None, cluster: &table };
    for entry in table.iter().filter(|entry| entry.source == Source::Loaded) {
        let name = entry.name_at(entry.provider);
        loaded.describe(&Site::new(entry.provider, "", ""), name);
        let site = Site::new(Provider::named("openai"), "", "");
        Tables { config: None, cluster: built_in() }.estimate(&site, name, Purpose::Chat);
    }

    let Ok(holding) = table.hold_jumps(&OLD, file) else { return };
    let betas = &holding.as_ref().map_or(&table, |holding| &holding.table).rules().betas;
    assert_eq!((&betas.bedrock, &betas.vertex), (&OLD.rules().betas.bedrock, &OLD.rules().betas.vertex));
}
