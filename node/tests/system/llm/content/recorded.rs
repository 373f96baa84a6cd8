//! The readers of content, on exchanges with real providers (`node/tests/recorded/recordings.py`).

use std::{env, fs, io::Read, path::Path};

use base64::{Engine, prelude::BASE64_STANDARD};
use flate2::read::MultiGzDecoder;
use octelium_api::control::{ContentPart, content_part::Kind};
use octelium_llm::Framing;
use octelium_proxy::llm::content::{Answer, read_request};
use serde_json::Value;

use crate::support::skip::skip_without_data;

/// The members whose strings a person must find in the content.
const TEXTS: [&str; 6] = ["text", "content", "thinking", "reasoning_content", "delta", "partial_json"];
/// Below these are schemas, sources, and what repeats a text or the request.
const OTHERS: &str = "tools functions toolConfig generationConfig response_format annotations citations citation logprobs \
                      groundingMetadata executed_tools reasoning_details prompt provider_metadata";

/// The texts of a body or an event, found without knowing its API.
fn texts<'a>(name: &str, value: &'a Value, found: &mut Vec<&'a str>) {
    match value {
        _ if OTHERS.split(' ').any(|other| other == name) => {}
        Value::String(text) if TEXTS.contains(&name) => found.push(text),
        Value::Array(items) => items.iter().for_each(|item| texts("", item, found)),
        Value::Object(members) => members.iter().for_each(|(name, member)| texts(name, member, found)),
        _ => {}
    }
}

/// The first text of `values` that no part has, as it is or within JSON.
fn missing<'a>(values: &[Value], parts: impl Iterator<Item = &'a ContentPart>) -> Option<String> {
    let (all, mut found) = (parts.map(|part| &*part.text).collect::<String>(), Vec::new());
    values.iter().for_each(|value| texts("", value, &mut found));
    let is_shown = |text: &str| all.contains(text) || all.contains(Value::from(text).to_string().trim_matches('"'));
    found.into_iter().find(|text| !is_shown(text)).map(|text| text.chars().take(80).collect())
}

fn check(exchange: &Value) -> Result<(), String> {
    let text = |name: &str| exchange[name].as_str().unwrap_or_default();
    let request = read_request(text("request").as_bytes());
    let sent: Vec<Value> = serde_json::from_str(text("request")).into_iter().collect();
    if let Some(text) = missing(&sent, request.messages.iter().flat_map(|message| &message.parts)) {
        return Err(format!("the request lacks {text:?}"));
    }
    let body = exchange["responseBase64"]
        .as_str()
        .map_or_else(|| text("response").into(), |body| BASE64_STANDARD.decode(body).unwrap());
    let (headers, is_error) = (exchange["responseHeaders"].to_string(), exchange["status"].as_u64() >= Some(300));
    let framing = [("text/event-stream", Framing::Sse), ("amazon.eventstream", Framing::EventStream)];
    let answer = match framing.into_iter().find(|(name, _)| headers.contains(name)) {
        _ if is_error => Answer::error().whole(&body),
        Some((_, framing)) => {
            let mut answer = Answer::stream(framing);
            body.chunks(997).for_each(|piece| answer.push(piece));
            answer.finish()
        }
        None if text("path").contains("streamGenerate") => Answer::stream(Framing::Array).whole(&body),
        None => Answer::document().whole(&body),
    };
    let events = text("response").lines().filter_map(|line| line.strip_prefix("data:"));
    let got: Vec<Value> = events.chain([text("response")]).flat_map(serde_json::from_str).collect();
    match missing(&got, answer.iter()) {
        _ if is_error && answer.iter().all(|part| part.kind() != Kind::Error) => Err("no error".to_owned()),
        Some(text) if !is_error => Err(format!("the answer lacks {text:?}")),
        _ if answer.is_empty() && text("responseBase64").len() > 1000 => Err("no answer".to_owned()),
        _ => Ok(()),
    }
}

#[test]
fn the_texts_of_real_exchanges_are_all_shown() {
    let Some(folder) = env::var_os("OCTELIUM_RECORDED") else {
        return skip_without_data("OCTELIUM_RECORDED names no folder of recordings; see docs/src/developing.md");
    };
    let mut lines = String::new();
    for path in fs::read_dir(Path::new(&folder)).unwrap().map(|entry| entry.unwrap().path()) {
        if path.extension() == Some("gz".as_ref()) {
            MultiGzDecoder::new(fs::File::open(path).unwrap()).read_to_string(&mut lines).unwrap();
        }
    }
    let all = lines.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let results: Vec<_> = all
        .filter(|exchange| exchange["api"] != "other")
        .map(|exchange| check(&exchange).map_err(|fault| format!("{}: {fault}", exchange["id"])))
        .collect();
    let faults: Vec<_> = results.iter().filter_map(|result| result.clone().err()).collect();
    assert!(!results.is_empty() && faults.is_empty(), "{} of {}:\n{}", faults.len(), results.len(), faults.join("\n"));
}
