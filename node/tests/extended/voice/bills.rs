//! What a recording should cost, from its messages and the catalog's files. It shares no code with the gateway.

use std::{fs, mem, sync::LazyLock, time::Duration};

use serde_json::Value;

use super::recordings::{Interaction, Recording};
use crate::support::{manifest::merge, voice::site::Charge};

static CATALOG: LazyLock<Value> = LazyLock::new(|| {
    let read = |name: &str| -> Value {
        serde_json::from_slice(&fs::read(format!("{}/../api/catalog/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap())
            .unwrap()
    };
    let mut catalog = read("models/models.json");
    // Those that change the rates of voice name their models in full.
    for correction in read("corrections/prices.json").as_array().unwrap() {
        for model in correction["models"].as_array().unwrap() {
            merge(&mut catalog[model.as_str().unwrap()], correction["set"].clone());
        }
    }
    catalog
});

/// Quantities, each after the name of its rate in the catalog.
type Items = Vec<(&'static str, f64)>;

/// Asserts that the gateway has charged each response and transcription as the recording says.
pub fn check(recording: &Recording, mut charges: Vec<Charge>, took: Duration) {
    // xAI bills time, and a slow replay outlasts the seconds of its last report.
    if recording.provider() == "xai" {
        let most = cost("xai", &recording.model(), vec![("input_cost_per_second", took.as_secs_f64())]);
        charges.pop_if(|last| matches!(*last, Charge::Estimated(cost) if cost <= most));
    }
    println!("{}: {charges:?}", recording.name);
    assert_eq!(charges, expected(recording), "{}", recording.name);
}

fn expected(recording: &Recording) -> Vec<Charge> {
    let provider = recording.provider();
    let model = recording.model();
    let reported = |model: &str, items| Charge::Reported(cost(provider, model, items));

    let mut charges = Vec::new();
    let mut transcriber = String::new();
    let mut speech_ms = 0.0..0.0;
    let mut billed_seconds = 0.0;
    let mut text_messages = 0.0;
    for message in recording.messages().map(Interaction::json) {
        let usage = &message["usage"];
        match message["type"].as_str().unwrap_or_default().trim_start_matches("conversation.item.") {
            "session.update" => {
                let places = ["/session/audio/input/transcription/model", "/session/input_audio_transcription/model"];
                let named = places.iter().find_map(|place| message.pointer(place)?.as_str());
                transcriber = named.map_or(transcriber, str::to_owned);
            }
            "create" if message["item"]["content"][0]["text"].is_string() => text_messages += 1.0,
            "input_audio_buffer.speech_started" => speech_ms.start = number(&message["audio_start_ms"]),
            "input_audio_buffer.speech_stopped" => speech_ms.end = number(&message["audio_end_ms"]),
            "response.done" if provider == "xai" => {
                let total = number(&usage["billable_audio_seconds"]);
                let time = ("input_cost_per_second", total - mem::replace(&mut billed_seconds, total));
                charges
                    .push(reported(&model, vec![time, ("input_cost_per_text_message", mem::take(&mut text_messages))]));
            }
            _ if provider == "xai" => {}
            "response.done" => charges.push(reported(&model, of_openai(&message["response"]["usage"]))),
            "input_audio_transcription.failed" => charges.push(Charge::Reported(0)),
            "input_audio_transcription.completed" => charges.push(match usage["type"].as_str() {
                Some("tokens") => reported(&transcriber, of_openai(usage)),
                Some(_) => reported(&transcriber, vec![("input_cost_per_second", number(&usage["seconds"]))]),
                None => {
                    let seconds = (speech_ms.end - speech_ms.start) / 1000.0;
                    Charge::Estimated(cost(provider, &transcriber, vec![("input_cost_per_second", seconds)]))
                }
            }),
            _ => charges.extend(message.get("usageMetadata").map(|usage| reported(&model, of_gemini(usage)))),
        }
    }
    charges
}

fn number(value: &Value) -> f64 {
    value.as_f64().unwrap_or(0.0)
}

fn of_openai(usage: &Value) -> Items {
    let input = &usage["input_token_details"];
    let cached = |kind: &str| number(&input["cached_tokens_details"][kind]);
    let fresh = |kind: &str| number(&input[kind]) - cached(kind);
    let spoken = number(&usage["output_token_details"]["audio_tokens"]);
    vec![
        ("input_cost_per_token", fresh("text_tokens")),
        ("input_cost_per_audio_token", fresh("audio_tokens")),
        ("input_cost_per_image_token", fresh("image_tokens")),
        ("cache_read_input_token_cost", cached("text_tokens")),
        ("cache_read_input_audio_token_cost", cached("audio_tokens")),
        ("cache_read_input_image_token_cost", cached("image_tokens")),
        ("output_cost_per_token", number(&usage["output_tokens"]) - spoken),
        ("output_cost_per_audio_token", spoken),
    ]
}

fn of_gemini(usage: &Value) -> Items {
    let count = |part: &str| number(&usage[format!("{part}TokenCount")]);
    let audio = |part: &str| {
        let details = usage[format!("{part}TokensDetails")].as_array().into_iter().flatten();
        details.filter(|it| it["modality"] == "AUDIO").map(|it| number(&it["tokenCount"])).sum::<f64>()
    };
    let spoken = audio("response") + audio("candidates");
    vec![
        ("input_cost_per_token", count("prompt") + count("toolUsePrompt") - audio("prompt")),
        ("input_cost_per_audio_token", audio("prompt")),
        ("output_cost_per_token", count("response") + count("candidates") + count("thoughts") - spoken),
        ("output_cost_per_audio_token", spoken),
    ]
}

/// In microdollars, rounded up.
fn cost(provider: &str, model: &str, items: Items) -> u64 {
    let name = match provider {
        "openai" => model.to_owned(),
        "vertex" => format!("vertex_ai/{model}"),
        _ => format!("{provider}/{model}"),
    };
    let entry = &CATALOG[CATALOG[&name]["alias_of"].as_str().unwrap_or(&name)];
    let rate = |rate: &str| entry[rate].as_f64().unwrap_or_else(|| panic!("{name} has no {rate}"));

    let used = items.into_iter().filter(|(_, quantity)| *quantity != 0.0);
    let dollars: f64 = used.map(|(name, quantity)| quantity * rate(name)).sum();
    // Rounding to nanodollars first removes the error of floating point.
    ((dollars * 1e9).round() as u64).div_ceil(1000)
}
