//! A2A's requests, responses, events, cards and contexts. The input is read as each of them. Every ID that a model on `serde_json`
//! finds is exchanged and nothing else changes, a stream may be cut anywhere, and a card names only the gateway.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use octelium_a2a::{
    IdKind, Ids, Request,
    card::{self, Gateway},
    context, repeatable,
    response::{self, Events, Summary},
};
use serde_json::Value;

const GATEWAY: Gateway<'_> = Gateway { url: "https://travel.example.com/", needs_token: true };
const LISTED: &str = "mine";

/// Its IDs have a quote, which must be escaped.
#[derive(Default)]
struct Marker(String);

impl Ids for Marker {
    fn open(&mut self, kind: IdKind, shown: &str) -> Option<&str> {
        Some(self.seal(kind, shown))
    }

    fn seal(&mut self, kind: IdKind, raw: &str) -> &str {
        self.0 = format!("{kind:?}\"{raw}");
        &self.0
    }
}

fuzz_target!(|input: &[u8]| {
    check_request(input);
    check_response(input, None);
    check_response(input, Some(LISTED));
    check_card(input);
    assert_eq!(events(input, usize::MAX), events(input, 1));

    if let Ok(text) = str::from_utf8(input) {
        let raw = context::prefixed(&[0; 9], text);
        assert_eq!(context::invented(&[0; 9], &raw).unwrap_or_default(), text);
        assert_eq!(context::invented(&[1; 9], &raw), None);
        context::invented(&[0; 9], text);
    }
});

fn parse(bytes: &[u8]) -> Option<Value> {
    serde_json::from_slice(bytes).ok()
}

fn check_request(input: &[u8]) {
    let opened = Request::read(Bytes::copy_from_slice(input)).and_then(|request| request.open(&mut Marker::default()));
    let opened = match opened {
        Ok(opened) => opened,
        Err(fault) => return assert!(repeatable(&fault.response(Request::id_in(input), "REASON")).is_some()),
    };
    let Some(mut model) = parse(input) else { return };

    mark(&mut model, "params id|taskId|task_id", IdKind::Task);
    mark(&mut model, "params contextId|context_id", IdKind::Context);
    mark(&mut model, "params pageToken|page_token", IdKind::Page);
    mark_message(&mut model, "params message");
    assert_eq!(parse(&opened), Some(model));
    assert!(repeatable(input).and_then(|body| parse(&body)).is_some_and(|body| body.get("id").is_none()));
}

fn check_response(input: &[u8], listed: Option<&str>) {
    let Ok(sealed) = response::seal(input, listed, &mut Marker::default(), &mut Summary::default()) else { return };
    let Some(mut model) = parse(input) else { return };

    if let Some(Value::Array(tasks)) = model.pointer_mut("/result/tasks") {
        let before = tasks.len();
        tasks.retain(|task| {
            let ids = [&task["contextId"], &task["context_id"]];
            ids.iter().any(|id| **id == LISTED) && ids.iter().all(|id| **id == LISTED || id.is_null())
        });
        let kept = tasks.len();
        if kept < before {
            visit(&mut model, "result totalSize|total_size", &|total| *total = kept.into());
        }
    }

    if listed.is_some() {
        mark(&mut model, "result nextPageToken|next_page_token", IdKind::Page);
    }

    let update = "result statusUpdate|status_update|artifactUpdate|artifact_update";
    for task in ["result", "result task", "result tasks *"] {
        mark(&mut model, &format!("{task} id"), IdKind::Task);
        mark_message(&mut model, &format!("{task} history *"));
        mark_message(&mut model, &format!("{task} status message"));
    }
    for object in ["result task", "result tasks *", update] {
        mark(&mut model, &format!("{object} contextId|context_id"), IdKind::Context);
    }
    mark(&mut model, &format!("{update} taskId|task_id"), IdKind::Task);
    for message in ["result", "result message", &format!("{update} status message")] {
        mark_message(&mut model, message);
    }
    assert_eq!(parse(&sealed), Some(model));
}

fn mark_message(model: &mut Value, path: &str) {
    mark(model, &format!("{path} taskId|task_id"), IdKind::Task);
    mark(model, &format!("{path} contextId|context_id"), IdKind::Context);
    mark(model, &format!("{path} referenceTaskIds|reference_task_ids *"), IdKind::Task);
}

fn mark(model: &mut Value, path: &str, kind: IdKind) {
    visit(model, path, &|id| match id {
        Value::String(text) if !text.is_empty() => *text = Marker::default().seal(kind, text).to_owned(),
        Value::String(_) | Value::Null => {}
        _ => panic!("an ID that is no string has passed"),
    });
}

/// Blanks separate the steps of `path`. A step is `*` for the items of a list, or names with `|` between them.
fn visit(value: &mut Value, path: &str, change: &dyn Fn(&mut Value)) {
    match path.split_once(' ').unwrap_or((path, "")) {
        ("", _) => change(value),
        ("*", rest) => value.as_array_mut().into_iter().flatten().for_each(|item| visit(item, rest, change)),
        (names, rest) => {
            for name in names.split('|') {
                if let Some(member) = value.get_mut(name) {
                    visit(member, rest, change);
                }
            }
        }
    }
}

fn check_card(input: &[u8]) {
    if let Ok(response) = card::rewrite_response(input, &GATEWAY) {
        assert!(repeatable(&response).is_some());
    }
    let Ok(card) = card::rewrite(input, &GATEWAY) else { return };

    let mut card = parse(&card).expect("a card is JSON");
    for path in ["url", "supportedInterfaces|supported_interfaces * url"] {
        visit(&mut card, path, &|url| assert_eq!(*url, GATEWAY.url));
    }
    visit(&mut card, "signatures|additionalInterfaces|additional_interfaces", &|kept| panic!("it has kept {kept}"));
}

/// The lines of the sealed events, and whether all were valid.
fn events(stream: &[u8], piece_bytes: usize) -> (Vec<Vec<u8>>, bool) {
    let mut events = Events::default();
    let mut out = Vec::new();
    let is_valid = stream
        .chunks(piece_bytes)
        .all(|piece| events.push(piece, &mut Marker::default(), &mut Summary::default(), &mut out).is_ok());

    let lines = out.split(|byte| *byte == b'\n').filter(|line| !matches!(line, [] | [b':', ..]));
    (lines.map(<[u8]>::to_vec).collect(), is_valid)
}
