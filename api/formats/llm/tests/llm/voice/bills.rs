//! What conversations cost at the built-in prices, in millionths of a dollar.

use octelium_llm::{
    Protocol,
    catalog::Provider,
    model::{Site, Tables},
    price::Quote,
    voice::{self, Event, Tracker, Work},
};

use self::Cost::{Estimated, Reported};
use super::{BY_TIME, SPEECH, TOOLS, properties::converse};

#[derive(Debug, PartialEq, Eq)]
enum Cost {
    Reported(u64),
    Estimated(u64),
}

/// The charges for one kind of work, in the order of their ends.
fn costs(name: &str, work: Work, script: &str) -> Vec<Cost> {
    let (provider, model) = name.split_once('/').unwrap();
    let protocol = if provider == "gemini" { Protocol::Gemini } else { Protocol::OpenAi };
    let provider = Provider::named(provider);
    let known = Tables::default().describe(&Site::new(provider, "", ""), model);
    let price = known.price.unwrap().0;
    let is_response = work == Work::Response;
    let prompt = &if is_response { voice::prompt(model.into()) } else { voice::transcription_prompt(model.into()) };
    let quote = Quote { prompt, provider, model, price: Some(&price), facts: &known.facts };
    assert!(price.covers(prompt.media.as_ref()));

    let mut keys = Vec::new();
    let mut costs = Vec::new();
    for event in converse(protocol, is_response && price.is_by_unit(), script.as_bytes()) {
        match event {
            Event::Began(key, own) if own == work => keys.push(key),
            Event::Ended(key, reading) if keys.contains(&key) => {
                let cost =
                    quote.cost(&reading.usage.unwrap(), &reading, prompt.options, 0, |_, _| None).amount.unwrap();
                costs.push(if reading.is_usage_final { Reported(cost) } else { Estimated(cost) });
            }
            _ => {}
        }
    }
    costs
}

fn responses(script: &str) -> Vec<Cost> {
    costs("openai/gpt-realtime", Work::Response, script)
}

#[test]
fn each_kind_of_token_has_its_own_price_and_is_charged_once() {
    let cached = (10 * 4 + 20 * 4 + 30 * 5) / 10;
    let expected = 90 * 4 + 180 * 32 + 270 * 5 + cached + 10 * 16 + 20 * 64;
    let repeated = [SPEECH, &SPEECH[SPEECH.find(r#"{"type":"response.output_audio"#).unwrap()..]].concat();
    assert_eq!(responses(&repeated), [Reported(expected)]);
    assert_eq!(costs("openai/whisper-1", Work::Transcription, &repeated), [Reported(300)]);
}

#[test]
fn a_response_without_a_credible_usage_is_estimated_from_its_audio() {
    let second = "A".repeat(64_000);
    let delta = format!(r#"{{"type":"response.audio.delta","response_id":"r","delta":"{second}"}}"#);
    for usage in
        ["null", "{}", r#"{"input_tokens":0,"output_tokens":0}"#, r#"{"input_tokens":-1,"output_tokens":1e30}"#]
    {
        let done = format!(r#"{{"type":"response.done","response":{{"id":"r","usage":{usage}}}}}"#);
        assert_eq!(responses(&format!("{delta}\n{done}")), [Estimated(4 + 20 * 64)], "{usage}");
    }

    let telephone = r#"{"type":"session.updated","session":{"output_audio_format":"g711_ulaw"}}"#;
    assert_eq!(responses(&format!("{telephone}\n{delta}")), [Estimated(4 + 6 * 20 * 64)]);
}

#[test]
fn a_request_for_a_response_is_free_only_if_the_provider_says_so() {
    let after = |event: &str| responses(&[r#">{"type":"response.create"}"#, event].join("\n"));
    let cancelled =
        r#"{"type":"response.done","response":{"status":"cancelled","usage":{"input_tokens":0,"output_tokens":0}}}"#;
    assert_eq!(after("{}"), [Estimated(4 + 16)]);
    assert_eq!(after(r#"{"type":"error"}"#), []);
    assert_eq!(after(cancelled), [Reported(0)]);
}

#[test]
fn a_transcription_is_charged_whichever_unit_it_reports() {
    let seconds = r#"{"type":"duration","seconds":3}"#;
    let tokens = r#"{"type":"tokens","input_tokens":40,"output_tokens":10}"#;
    let with = |model, usage| costs(model, Work::Transcription, &SPEECH.replace(seconds, usage));
    assert_eq!(with("openai/whisper-1", "null"), [Estimated(200)]);
    assert_eq!(with("openai/whisper-1", tokens), [Reported(200)]);
    assert!(matches!(with("openai/gpt-4o-transcribe", "null")[..], [Estimated(100..400)]));
    assert!(matches!(with("openai/gpt-4o-transcribe", seconds)[..], [Reported(150..600)]));

    let failed = SPEECH.replace(seconds, "null").replace(".completed", ".failed");
    assert_eq!(costs("openai/gpt-4o-transcribe", Work::Transcription, &failed), [Reported(0)]);
}

#[test]
fn transcriptions_that_never_end_are_all_charged() {
    let mut lines = vec![SPEECH.lines().next().unwrap().to_owned()];
    lines.extend((0..20).map(|id| format!(r#"{{"type":"input_audio_buffer.committed","item_id":"{id}"}}"#)));
    assert_eq!(costs("openai/whisper-1", Work::Transcription, &lines.join("\n")), [const { Estimated(100) }; 20]);
}

#[test]
fn each_second_at_xai_is_charged_once_whether_it_is_reported_or_not() {
    let of = |seconds: u64| seconds * 50_000 / 60;
    let expected = [Reported(of(3) + 4000), Reported(of(6)), Estimated(of(111)), Reported(of(3)), Estimated(of(117))];
    assert_eq!(costs("xai/grok-voice-think-fast-1.0", Work::Response, BY_TIME), expected);
}

#[test]
fn gemini_adds_its_thoughts_and_may_report_late() {
    let of = |script| costs("gemini/gemini-2.5-flash-native-audio-latest", Work::Response, script);
    assert_eq!(of(TOOLS), [Reported(100 / 2 + 10 * 3 + 30 * 12 + (10 + 7) * 2), Reported(200 / 2 + 5 * 2)]);
    let unreported = TOOLS.replace("usageMetadata", "other");
    assert!(matches!(of(&unreported)[..], [Estimated(1..), Estimated(1..)]));
}

#[test]
fn at_most_sixteen_responses_are_under_way() {
    let mut tracker = Tracker::new(Protocol::OpenAi, false);
    for id in 0..20 {
        let created = format!(r#"{{"type":"response.created","response":{{"id":"{id}"}}}}"#);
        assert_eq!(tracker.received(created.as_bytes(), &mut Vec::new()).is_ok(), id < 16);
    }
    assert_eq!(tracker.cancellations().len(), 16);
}
