//! No path, header or body hides its record from a search. The record comes back byte for byte, and without the data keys it lacks
//! exactly its headers and bodies.
//!
//! The first line is a path and a header's name, and the rest is a body.

#![no_main]

#[path = "shared/sealing.rs"]
mod sealing;

use std::{ops::ControlFlow, sync::Arc};

use libfuzzer_sys::fuzz_target;
use octelium_consensus::SealingKey;
use octelium_records::{
    access::{Now, Query, Settings, Share, Store, Term},
    sealed,
};
use serde_json::Value;

const NOW: i64 = 1_728_000_000_000_000_000;
const ID: &str = "8ad7f04ccb9244e100000000000004b0";
const COMMON: &str = r#"{"endedAt":"2024-10-04T00:00:00.000000Z","status":"DENIED","userRef":{"name":"ann"}}"#;

fuzz_target!(|input: &[u8]| {
    let text = String::from_utf8_lossy(input);
    let Some((path, body)) = text.split_once('\n') else { return };
    let path = Value::from(path);
    let mut members = format!(r#","headers":{{"a":"b",{path}:"c"}},"body":{}"#, Value::from(body));
    if let Ok(map) = serde_json::from_str::<Value>(body) {
        members += &format!(r#","bodyMap":{map}"#);
    }
    let line = record(&path, &members);

    let directory = tempfile::tempdir().expect("a directory");
    let settings = Settings::new(directory.path().join("records"));
    let host = Arc::new(sealing::Node(SealingKey::generate()));
    let store = Store::new(settings.clone());
    store.set_keys(Arc::new(sealed::Store::new(sealing::options(&directory.path().join("keys")), host)));
    store.expect_bodies();
    store.push(Share::default(), format!("{line}\n").as_bytes());

    assert_eq!(search(&store), [line]);
    assert_eq!(search(&Store::new(settings)), [record(&path, "")]);
});

fn record(path: &Value, members: &str) -> String {
    let http = format!(r#"{{"request":{{"path":{path}{members}}},"response":{{"code":403{members}}}}}"#);
    let entry = format!(r#"{{"common":{COMMON},"info":{{"http":{http}}}}}"#);
    format!(r#"{{"recordVersion":"2","metadata":{{"id":"{ID}"}},"entry":{entry},"key":{{"name":"ci"}}}}"#)
}

fn search(store: &Store) -> Vec<String> {
    store.set_now(Now { wall: NOW, counted: NOW });
    store.close_now().expect("there is room");

    let terms = [Term::Id(ID), Term::User("ann"), Term::Key("ci"), Term::Denied, Term::Failed];
    let mut found = Vec::new();
    store.search(&Query { terms: terms.map(|term| vec![term]).into(), ..Query::default() }, &mut |_, line| {
        found.push(String::from_utf8_lossy(line).into_owned());
        ControlFlow::Continue(())
    });
    found
}
