//! A caller's handshake and messages.

use octelium_llm::{
    Prompt,
    Protocol::{Gemini, OpenAi},
    voice::{Address, ClientEvent, Edits, model_in_query},
};

use super::{SPEECH, TOOLS, properties::route};

/// A part of the refusal, and the message.
const REFUSED: &str = r#"
duplicate      {"type":"input_audio_buffer.append","audio":"AAAA","t\u0079pe":"response.create"}
spelled        {"type":"input_audio_buffer.append","Type":"response.create"}
belongs        {"type":"response.cancel","session":{"model":"m"}}
belongs        {"type":"response.create","session":{"model":"m"}}
`realtime`     {"type":"session.update","session":{"type":"transcription"}}
`prompt`       {"type":"session.update","session":{"prompt":{"id":"p"}}}
name           {"type":"session.update","session":{"model":["m"]}}
name           {"type":"session.update","session":{"input_audio_transcription":{}}}
only           {"type":"session.update","session":{"input_audio_transcription":{"model":"a","MODEL":"b"}}}
one            {"type":"session.update","session":{"input_audio_transcription":{"model":"a"},"audio":{"input":{"transcription":{"model":"b"}}}}}
only           {"type":"response.create","response":{"model":"m"}}
stored         {"type":"response.create","response":{"tools":[{"type":"file_search","vector_store_ids":["v"]}]}}
stored         {"type":"conversation.item.create","item":{"content":[{"file_id":"f"}]}}
`setup`        {"realtimeInput":{},"setup":{"model":"m"}}
`realtime_     {"realtimeInput":{"audio":{"mimeType":"audio/pcm"}},"realtime_input":[{"text":"t"}]}
two            {"realtimeInput":{"audio":{"mime_type":"image/png","mimeType":"audio/pcm"}}}
only           {"contextUpdate":{"tools":{"tools":[{"advisor":{"model":"m"}}]}}}
object         {"contextUpdate":{"tools":[{"googleSearch":{}}]}}
spelled        {"contextUpdate":{"Tools":{"tools":[{"googleSearch":{}}]}}}
stored         {"contextUpdate":{"systemInstruction":{"parts":[{"fileData":{"fileUri":"files/f"}}]}}}
name           {"setup":{}}
two            {"setup":{"model":"m","sessionResumption":{},"session_resumption":{"handle":"h"}}}
object         {"setup":{"model":"m","sessionResumption":[{"handle":"h"}]}}
stored         {"clientContent":{"turns":{"parts":[{"file_data":{"file_uri":"files/f"}}]}}}
"#;

#[test]
fn what_would_get_around_rules_is_refused() {
    for (expected, message) in REFUSED.lines().filter_map(|line| line.split_once(' ')) {
        let protocol = if message.contains("\"type\"") { OpenAi } else { Gemini };
        let error = ClientEvent::read(&route(protocol), message.as_bytes()).expect_err(message);
        assert!(error.to_string().contains(expected), "{message}: {error}");
    }
}

#[test]
fn an_unknown_message_is_named() {
    for (protocol, message, name) in [
        (OpenAi, r#"{"type":"session.new","session":{"model":"m"}}"#, "session.new"),
        (Gemini, r#"{"other":{}}"#, "other"),
        (Gemini, r#"{"clientContent":{},"other":1}"#, "other"),
        (Gemini, r#"{"realtimeInput":{"text":"t","other":1}}"#, "other"),
        (Gemini, r#"{"contextUpdate":{"generationConfig":{"maxOutputTokens":9}}}"#, "generationConfig"),
        (Gemini, r#"{"contextUpdate":{"tools":{"added":[{"googleSearch":{}}]}}}"#, "added"),
    ] {
        let event = ClientEvent::read(&route(protocol), message.as_bytes());
        assert!(matches!(&event, Ok(ClientEvent::Unknown(unknown)) if unknown.name == name), "{message}: {event:?}");
    }
}

#[test]
fn rules_see_all_models_tools_and_texts() {
    let seen = |protocol, script: &str| -> Vec<String> {
        let route = route(protocol);
        let describe = |message: &str| match ClientEvent::read(&route, message.as_bytes()).unwrap() {
            ClientEvent::Content(content) => {
                let Prompt { model, tools, images, .. } = content.prompt;
                let texts = Prompt::texts(&route, message.as_bytes()).join(" ");
                format!("{model}|{}|{}|{images}|{texts}", content.transcription.unwrap_or_default(), tools.join(" "))
            }
            other => format!("{other:?}"),
        };
        script.lines().filter_map(|line| line.strip_prefix('>')).map(describe).collect()
    };

    let update = r#">{"context_update":{"system_instruction":{"parts":[{"text":"Hush."}]},"tools":{"tools":[{"google_search":{}}]}}}"#;
    assert_eq!(seen(Gemini, update), ["||googleSearch|0|Hush."]);

    let audio = "Audio { bytes: 6 }";
    assert_eq!(seen(OpenAi, SPEECH), ["voice|ears|find|0|Be brief.", audio]);
    assert_eq!(
        seen(Gemini, TOOLS),
        ["voice||find googleSearch|0|Be brief.", audio, "|||1|Look", "|||0|Hello", r#"|||0|find {"model":"T"}"#]
    );
}

#[test]
fn a_maximum_is_lowered_and_never_raised() {
    let edits = Edits { output_max: Some(7), ..Edits::default() };
    let with = |max: &str| format!(r#"{{"session":{{"max_output_tokens":{max}}}}}"#).into_bytes();
    for asked in ["8", "0", "null", "\"inf\""] {
        assert_eq!(edits.apply(OpenAi, &with(asked)), Some(with("7")));
    }
    assert_eq!(edits.apply(OpenAi, &with("6")), None);
    assert_eq!(edits.apply(OpenAi, br#"{"session":{}}"#), None);
    assert_eq!(
        edits.apply(Gemini, br#"{"setup":{}}"#).unwrap(),
        br#"{"setup":{"generationConfig":{"maxOutputTokens":7}}}"#
    );
}

#[test]
fn a_query_names_one_model_and_nothing_else() {
    assert_eq!(model_in_query("api-version=1&deployment=a%2Fb"), Ok(Some("a/b".into())));
    for query in ["model=a&deployment=b", "model=", "model=%0A", "model=a&call_id=c", "conversation_id=c"] {
        assert!(model_in_query(query).is_err(), "{query}");
    }
}

#[test]
fn each_provider_has_its_address() {
    for (protocol, base, api_version, expected) in [
        (OpenAi, "", None, "/v1/realtime?model=a%26b"),
        (OpenAi, "/openai/v1", Some("1"), "/openai/realtime?api-version=1&deployment=a%26b"),
        (OpenAi, "/voice-live", Some("1"), "/voice-live/realtime?api-version=1&model=a%26b"),
        (Gemini, "/x/v1", None, "/x/ws/google.ai.generativelanguage.v1beta.GenerativeService.BidiGenerateContent"),
    ] {
        assert_eq!(Address { base, model: "a&b", api_version, is_vertex: false }.target(&route(protocol)), expected);
    }

    let base = "/v1beta1/projects/p/locations/l/publishers/google";
    let vertex = Address { base, model: "m", api_version: None, is_vertex: true };
    assert_eq!(vertex.target(&route(Gemini)), "/ws/google.cloud.aiplatform.v1beta1.LlmBidiService/BidiGenerateContent");
    assert_eq!(vertex.model_in_message(Gemini), "projects/p/locations/l/publishers/google/models/m");
}
