//! Speech by Gemini, which makes samples of 16 bits on one channel.

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::{Endpoint, Protocol, Usage, json::Json};

use super::{Expected, Fields, Written, gemini_parts};
use crate::{
    Target,
    gemini::write_request::is_vertex,
    losses::Losses,
    out::{put, text, word},
};

/// OpenAI's `pcm` has this rate too.
const SAMPLES_PER_SECOND: u32 = 24_000;
const EVENT_BYTES_MAX: usize = 48 << 10;
/// Each of OpenAI's voices gets another of Gemini's, so that the speakers of a dialogue stay apart.
const VOICES: [(&str, &str); 13] = [
    ("alloy", "Kore"),
    ("ash", "Orus"),
    ("ballad", "Enceladus"),
    ("cedar", "Iapetus"),
    ("coral", "Aoede"),
    ("echo", "Puck"),
    ("fable", "Umbriel"),
    ("marin", "Despina"),
    ("nova", "Leda"),
    ("onyx", "Charon"),
    ("sage", "Sulafat"),
    ("shimmer", "Zephyr"),
    ("verse", "Fenrir"),
];

#[derive(Debug, Clone, Copy)]
pub struct Format {
    /// Samples without the header of WAV.
    pub is_raw: bool,
    pub is_stream: bool,
}

pub(super) fn write_request(fields: &Fields<'_>, target: &Target<'_>, losses: &mut Losses) -> Written {
    if target.provider.protocol != Protocol::Gemini {
        losses.invalid("model", "is on Bedrock, to which speech isn't translated; use another model");
    }
    let names = ["input", "instructions", "voice", "response_format", "stream_format", "speed", "model", "user"];
    let [input, style, voice, format, stream, speed, ..] = losses.settings(fields.json(), names);
    fields.files("", losses);
    match &*word(format) {
        "wav" | "pcm" => {}
        // The default is MP3.
        "" => losses.hint("response_format"),
        _ => losses.other_value("response_format", "wav or pcm"),
    }
    if speed.number() != Some(1.0) {
        losses.hint_if("speed", speed);
    }
    let (input, style, mut voice) =
        (losses.text("input", input), losses.text("instructions", style), losses.text("voice", voice));
    if let Some((_, own)) = VOICES.iter().find(|(name, _)| name.as_bytes() == voice || voice.is_empty()) {
        voice = own.as_bytes();
        losses.hint("voice");
    }
    let mut body = Vec::from(r#"{"contents":[{"role":"user","parts":["#);
    let reads_style_in_text =
        !is_vertex(target) && ["-2.5-", "-3.1-"].iter().any(|version| target.family().contains(version));
    match () {
        () if style.is_empty() => put!(&mut body, r#"{"text":"$"}"#, input),
        () if reads_style_in_text => put!(&mut body, r#"{"text":"$:\n$"}"#, style, input),
        () => put!(&mut body, r#"{"text":"$","speechMetadata":{"style":"$"}}"#, input, style),
    }
    put!(&mut body, r#"]}],"generationConfig":{"responseModalities":["AUDIO"],"#);
    put!(&mut body, r#""speechConfig":{"voiceConfig":{"prebuiltVoiceConfig":{"voiceName":"$"}}}}}"#, voice);
    let format = Format { is_raw: word(format) == "pcm", is_stream: word(stream) == "sse" };
    Written { endpoint: Endpoint::GenerateContent, body, repeats: 0, expected: Expected::Speech(format) }
}

pub fn millis(body: Json<'_>) -> u64 {
    let encoded: usize = gemini_parts(body).map(|part| text(part.get("inlineData").get("data")).len()).sum();
    let samples = encoded as u64 * 3 / 4 / 2;
    (samples * 1000).div_ceil(SAMPLES_PER_SECOND.into())
}

pub fn write_response(body: Json<'_>, format: Format, usage: &Usage) -> Option<Vec<u8>> {
    let (mut sound, mut rate) = (Vec::new(), SAMPLES_PER_SECOND);
    for file in gemini_parts(body).map(|part| part.get("inlineData")).filter(|file| file.is_set()) {
        let [media_type, data] = file.pick(["mimeType", "data"]).map(word);
        let bytes = BASE64_STANDARD.decode(&*data).ok()?;
        if bytes.starts_with(b"RIFF") {
            rate = u32::from_le_bytes(*wav_chunk(&bytes, b"fmt ")?.get(4..)?.first_chunk()?);
            sound.extend_from_slice(wav_chunk(&bytes, b"data")?);
        } else {
            rate =
                media_type.split(';').find_map(|item| item.trim().strip_prefix("rate=")?.parse().ok()).unwrap_or(rate);
            sound.extend(bytes);
        }
    }
    let length = u32::try_from(sound.len()).ok().filter(|length| *length > 0)?;
    if !format.is_raw {
        let [total, rate, bytes_per_second, length] =
            [length.checked_add(36)?, rate, rate.checked_mul(2)?, length].map(u32::to_le_bytes);
        let header: [&[u8]; 7] = [
            b"RIFF",
            &total,
            b"WAVEfmt \x10\0\0\0\x01\0\x01\0",
            &rate,
            &bytes_per_second,
            b"\x02\0\x10\0data",
            &length,
        ];
        sound.splice(..0, header.concat());
    }
    if !format.is_stream {
        return Some(sound);
    }
    let mut out = Vec::new();
    for piece in sound.chunks(EVENT_BYTES_MAX) {
        put!(&mut out, r#"data: {"type":"speech.audio.delta","audio":"$"}$"#, &*BASE64_STANDARD.encode(piece), "\n\n");
    }
    let done = r#"data: {"type":"speech.audio.done","usage":{"input_tokens":$,"output_tokens":$,"total_tokens":$}}$"#;
    put!(&mut out, done, usage.input, usage.output, usage.input + usage.output, "\n\n");
    Some(out)
}

fn wav_chunk<'a>(file: &'a [u8], name: &[u8; 4]) -> Option<&'a [u8]> {
    let mut rest = file.get(12..)?;
    loop {
        let (own, after) = rest.split_first_chunk::<4>()?;
        let (length, content) = after.split_first_chunk()?;
        let length = content.len().min(u32::from_le_bytes(*length) as usize);
        if own == name {
            return Some(&content[..length]);
        }
        rest = content.get(length.next_multiple_of(2)..)?;
    }
}
