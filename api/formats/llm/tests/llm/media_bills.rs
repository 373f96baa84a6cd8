//! How long audio is, and what media costs.

use std::fs;

use octelium_llm::{
    Endpoint, Prompt, Reading, audio,
    catalog::Provider,
    model::{Site, Tables},
    price::Quote,
};
use proptest::{collection::vec, prelude::*, sample::Index};
use serde_json::{Value, json};

use crate::{
    properties,
    support::{read, route, seeded},
};

const TRANSCRIPTIONS: &str = "/v1/audio/transcriptions";
const FORMATS: [&str; 9] = ["wav", "aiff", "mp3", "adts", "flac", "ogg", "webm", "ipod", "mp4"];

/// A second of silence, as FFmpeg encodes it.
fn second(format: &str) -> Vec<u8> {
    fs::read(format!("{}/../../../chaos-tests/fuzz/seeds/llm/audio-{format}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Its header says that it has one second.
fn wav(seconds: usize) -> Vec<u8> {
    [second("wav"), vec![0; 500 * (seconds - 1)]].concat()
}

fn upload(file: &[u8]) -> Prompt {
    let head = b"--edge\r\nContent-Disposition: form-data; name=model\r\n\r\nm\r\n\
        --edge\r\nContent-Disposition: form-data; name=file; filename=a\r\n\r\n";
    Prompt::read(&route(TRANSCRIPTIONS), &[head, file, b"\r\n--edge--"].concat()).unwrap()
}

/// What is reserved, and what is charged.
fn costs(name: &str, prompt: &Prompt, reading: &Reading) -> [u64; 2] {
    let (provider, model) = name.split_once('/').unwrap();
    let provider = Provider::named(provider);
    let known = Tables::default().describe(&Site::new(provider, "", ""), model);
    let quote = Quote { prompt, provider, model, price: known.price.as_ref().map(|it| &*it.0), facts: &known.facts };
    let usage = reading.usage.or(quote.media_usage(reading)).unwrap();
    [quote.media_cost(), quote.cost(&usage, reading, prompt.options, 0, |_, _| None).amount].map(Option::unwrap)
}

fn reading(endpoint: Endpoint, response: &Value) -> Reading {
    Reading::of_whole(endpoint, response.to_string().as_bytes())
}

#[test]
fn a_false_header_shortens_no_recording() {
    let edits: [(&str, &[u8], usize, &[u8]); 7] = [
        ("wav", b"data", 4, &[0; 4]),
        ("wav", b"fmt ", 16, &[0x7f; 4]),
        ("mp3", b"Info", 8, &[0; 4]),
        ("flac", b"fLaC", 22, &[0, 0, 0, 1]),
        ("ogg", b"OggS\0\x04", 6, &[0x7f; 8]),
        ("ipod", b"mdhd", 16, &[0x7f; 4]),
        ("ipod", b"stts", 16, &[0; 4]),
    ];
    let edited = edits.map(|(format, mark, distance, value)| {
        let mut file = second(format);
        let at = file.windows(mark.len()).position(|bytes| bytes == mark).unwrap() + distance;
        file[at..][..value.len()].copy_from_slice(value);
        (format, file)
    });
    for (format, file) in FORMATS.map(|format| (format, second(format))).into_iter().chain(edited) {
        let millis = audio::millis(&file);
        // Encoders add a few frames.
        assert!(matches!(millis, Some(1000..1300)), "{format}: {millis:?}");
    }
}

#[test]
fn a_transcription_costs_its_seconds() {
    let (none, long) = (json!({}), json!({ "text": "x".repeat(9000) }));
    let tokens = json!({ "usage": { "input_tokens": 100, "output_tokens": 10 } });
    let remote = read(TRANSCRIPTIONS, json!({ "url": "https://a.test/a.mp3", "input": "a" })).unwrap();
    for (model, prompt, response, expected) in [
        ("openai/gpt-4o-transcribe", upload(&wav(600)), &none, [60_000; 2]),
        ("openai/gpt-4o-transcribe", upload(&wav(5)), &tokens, [500, 700]),
        ("azure/gpt-4o-mini-transcribe", upload(&wav(60)), &none, [3000 + 1125; 2]),
        ("groq/whisper-large-v3-turbo", upload(&wav(1)), &none, [112; 2]),
        ("openai/whisper-1", upload(&wav(5)), &json!({ "usage": { "seconds": 6 } }), [500, 600]),
        ("openai/whisper-1", upload(&wav(5)), &json!({ "duration": 0, "usage": { "seconds": -1 } }), [500; 2]),
        ("openai/whisper-1", upload(&wav(5)), &long, [500, 7500]),
        ("openai/whisper-1", upload(b""), &none, [100; 2]),
        ("openai/whisper-1", upload(&vec![7; 80_000]), &none, [1000; 2]),
        ("openai/whisper-1", remote, &long, [6000, 60_000]),
    ] {
        assert_eq!(costs(model, &prompt, &reading(Endpoint::Audio, response)), expected, "{model}");
    }
}

#[test]
fn speech_costs_its_characters_or_the_seconds_that_come_back() {
    let prompt = read("/v1/audio/speech", json!({ "input": "x".repeat(900) })).unwrap();
    let (file, mut spoken) = (wav(200), Reading::default());
    file.chunks(7000).for_each(|piece| spoken.add_speech(piece));
    spoken.output_bytes = file.len() as u64;
    spoken.add_tail(Endpoint::Audio, b"");
    assert_eq!(costs("openai/tts-1", &prompt, &spoken), [13_500; 2]);
    assert_eq!(costs("openai/gpt-4o-mini-tts", &prompt, &spoken), [15_000, 50_000]);
}

#[test]
fn images_cost_their_number_whatever_protocol_answers() {
    let prompt = read("/v1/images/generations", json!({ "n": 2, "quality": "low", "size": "1024x1536" })).unwrap();
    let one = reading(Endpoint::Images, &json!({ "data": [{}] }));
    assert_eq!(costs("openai/gpt-image-1", &prompt, &one), [2 * 408 * 40, 408 * 40]);
    let mut drawn = json!({ "candidates": [{ "content": { "parts": [{ "inlineData": {} }] } }] });
    let of_gemini =
        |drawn: &Value| costs("gemini/gemini-2.5-flash-image", &prompt, &reading(Endpoint::GenerateContent, drawn));
    assert_eq!(of_gemini(&drawn), [78_000, 39_000]);
    drawn["usageMetadata"] = json!({ "promptTokenCount": 10, "candidatesTokenCount": 1290 });
    assert_eq!(of_gemini(&drawn), [78_000, 38_703]);
    let refused =
        json!({ "candidates": [{ "finishReason": "NO_IMAGE" }], "usageMetadata": { "promptTokenCount": 10 } });
    let by_image = "bedrock/amazon.titan-image-generator-v1";
    assert_eq!(costs(by_image, &prompt, &reading(Endpoint::GenerateContent, &refused)), [16_000, 0]);
}

proptest! {
    #![proptest_config(seeded(2000))]

    #[test]
    fn no_damage_to_a_recording_makes_a_panic(format: Index, end: Index, edits in vec(any::<(Index, u8)>(), 0..12)) {
        let mut file = second(FORMATS[format.index(FORMATS.len())]);
        for (at, byte) in edits {
            *at.get_mut(&mut file) = [0, 0xff, byte][usize::from(byte % 3)];
        }
        properties::audio(&file);
        properties::audio(&file[..end.index(file.len())]);
    }
}
