//! Embeddings, images and sound, and requests that are fitted within their protocol.

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_llm::{
    Cause,
    Protocol::{Anthropic, Bedrock, Gemini, OpenAi},
    Reading, Rewrite,
};
use octelium_translate::{Refused, Target, Translated, Unsupported, fit_parameters, request};
use serde_json::{Value, json};

use crate::support::*;

const IMAGES: &str = "/v1/images/generations";
const SPEECH: &str = "/v1/audio/speech";
const PAINTER: &str = "gemini-2.5-flash-image";

fn ask(caller_path: &str, model: &'static str, body: impl AsRef<[u8]>) -> Result<Translated, Refused> {
    let protocol = if model.starts_with("gemini") || model.starts_with("imagen") { Gemini } else { Bedrock };
    request(&route(caller_path), body.as_ref(), &Target { caller_path, ..named(protocol, model) })
}

#[test]
fn parameters_are_dropped_but_content_arrives_or_is_refused() {
    let with = |part: &Value, target: Target<'_>| {
        let asked =
            json!({ "n": 2, "messages": [{ "role": "user", "content": [{ "type": "text", "text": "What?" }, part] }] });
        translate(CHAT, asked, &Target { unsupported: Unsupported::DropParameters, ..target })
    };
    let sound = json!({ "type": "input_audio", "input_audio": { "format": "wav", "data": "AAAA" } });
    let sent = with(&sound, target(Gemini)).unwrap();
    assert_eq!(
        parse(&sent.body)["contents"][0]["parts"][1],
        json!({ "inlineData": { "mimeType": "audio/wav", "data": "AAAA" } })
    );
    assert_eq!(sent.dropped, ["n"]);
    let sent = parse(&with(&sound, named(Bedrock, "mistral.voxtral-mini")).unwrap().body);
    assert_eq!(
        sent["messages"][0]["content"][1],
        json!({ "audio": { "format": "wav", "source": { "bytes": "AAAA" } } })
    );
    assert_eq!(with(&sound, target(Anthropic)).unwrap_err().param, "input_audio");
    for (kind, value) in [
        ("image_url", json!({ "url": "http://127.0.0.1/a" })),
        ("image_url", json!("data:video/mp4;base64,AAAA")),
        ("file", json!({ "file_id": "a" })),
        ("new", json!(1)),
    ] {
        assert_eq!(with(&json!({ "type": kind, kind: value }), target(Gemini)).unwrap_err().param, kind);
    }
    let asked = br#"{"contents":{"parts":{"inlineData":{"mimeType":"audio/wav","data":"AAAA"}}}}"#;
    let sent = request(&route(GEMINI), asked, &named(OpenAi, "gpt-audio")).unwrap();
    assert_eq!(parse(&sent.body)["messages"][0]["content"][0], sound);
}

#[test]
fn each_model_gets_its_own_body() {
    // The route, the model, the request, and then the provider's body or the member that is refused.
    let cases = r#"
        embeddings amazon.titan-embed-text-v2:0 {"input":"a","dimensions":256} {"inputText":"a","dimensions":256}
        embeddings amazon.titan-embed-image-v1 {"input":"a","dimensions":256} {"inputText":"a","embeddingConfig":{"outputEmbeddingLength":256}}
        embeddings amazon.titan-embed-text-v1 {"input":"a","dimensions":1536} {"inputText":"a"}
        embeddings amazon.titan-embed-text-v1 {"input":"a","dimensions":256} "dimensions"
        embeddings cohere.embed-v4:0 {"input":["a","b"],"task_type":"RETRIEVAL_QUERY"} {"texts":["a","b"],"input_type":"search_query","truncate":"NONE"}
        embeddings gemini-e {"input":"a","input_type":"clustering"} {"requests":[{"model":"models/gemini-e","content":{"parts":[{"text":"a"}]},"taskType":"CLUSTERING"}]}
        embeddings amazon.nova-pro-v1:0 {"input":"a"} "model"
        images/generations stability.sd3-5-large-v1:0 {"prompt":"a","size":"1792x1024"} {"prompt":"a","aspect_ratio":"16:9","output_format":"png"}
        images/generations gemini-image {"prompt":"a","n":11} "n"
        images/generations gemini-image {"prompt":"a","size":"0x0"} "size"
        images/generations gemini-image {"prompt":"a","background":"transparent"} "background"
        images/edits gemini-image {"prompt":"a","mask":{"file_id":"b"}} "mask"
        images/edits gemini-image {"prompt":"a","images":[{"image_url":"http://127.0.0.1/a"}]} "image_url"
        images/edits imagen-4 {"prompt":"a","images":[{"image_url":"data:image/png;base64,AAAA"}]} "image"
        audio/speech gemini-tts {"input":"a","response_format":"mp3"} "response_format"
        audio/transcriptions gemini-3 {"response_format":"srt"} "response_format"
        audio/transcriptions gemini-3 {} "file"
        rerank cohere.rerank-v3-5:0 {"query":"a","documents":["b",{"text":"c"}]} {"query":"a","documents":["b","c"],"api_version":2}"#;
    for case in cases.trim().lines() {
        let [path, model, asked, expected] = case.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{case}") };
        let sent = ask(&format!("/v1/{path}"), model, asked)
            .map_or_else(|refused| refused.param.into(), |sent| parse(&sent.body));
        assert_eq!(sent, parse(expected.as_bytes()), "{case}");
    }
}

#[test]
fn an_image_reaches_each_caller_and_can_be_sent_back() {
    let target = named(Gemini, PAINTER);
    for path in CALLERS {
        let translated = greet(path, &target).unwrap();
        let events = String::from_utf8(relay(&translated, &framed(Gemini, &seed("gemini-image")), 5).0).unwrap();
        assert!(events.contains("/9j/AAAA") && !events.contains("ZHJhZnQ="), "{events}");
        let response = whole(&translated, &seed("gemini-image")).unwrap();
        let history = match path {
            CHAT => json!({ "messages": [response["choices"][0]["message"]], "modalities": ["image", "text"] }),
            RESPONSES => json!({ "input": response["output"], "tools": [{ "type": "image_generation" }] }),
            _ => json!({ "messages": [{ "role": "assistant", "content": response["content"] }] }),
        };
        let image =
            json!({ "role": "user", "parts": [{ "inlineData": { "mimeType": "image/jpeg", "data": "/9j/AAAA" } }] });
        assert_eq!(sent(path, history, &target).0["contents"].as_array().unwrap().last(), Some(&image), "{path}");
    }
}

#[test]
fn what_prices_and_records_miss_reaches_no_model() {
    let head = "--edge\r\nContent-Disposition: form-data; name=";
    let form = format!("{head}prompt\r\n\r\na\r\n{head}quality[]\r\n\r\nhd\r\n--edge--");
    let sent = ask(IMAGES, "amazon.nova-canvas", form).unwrap();
    assert_eq!(parse(&sent.body)["imageGenerationConfig"], json!({ "numberOfImages": 1 }));
    let asked = r#"{"messages":[{"role":"user","content":"a","images":"b"}]}"#;
    assert_eq!(ask(CHAT, PAINTER, asked).unwrap_err().param, "images");
}

#[test]
fn speech_is_wav_or_samples_whichever_the_model_sends() {
    let mut response = parse(&seed("gemini-speech"));
    let place = "/candidates/0/content/parts/0/inlineData";
    let wav = BASE64_STANDARD.decode(response.pointer(place).unwrap()["data"].as_str().unwrap()).unwrap();
    let mut hear = |format: &str, sound: &[u8]| {
        *response.pointer_mut(place).unwrap() =
            json!({ "mimeType": "audio/L16;rate=24000", "data": BASE64_STANDARD.encode(sound) });
        let sent = ask(SPEECH, "gemini-tts", json!({ "input": "a", "response_format": format }).to_string()).unwrap();
        let body = response.to_string().into_bytes();
        sent.back.unwrap().whole(&body, &Reading::of_whole(sent.route.endpoint, &body)).ok()
    };
    for sound in [&wav[..], &wav[44..]] {
        assert_eq!([hear("wav", sound).unwrap(), hear("pcm", sound).unwrap()], [&wav[..], &wav[44..]]);
    }
    assert!((4..=44).all(|length| hear("wav", &wav[..length]).is_none()));
}

#[test]
fn a_refused_prompt_is_no_outage() {
    for (model, body, cause) in [
        (PAINTER, r#"{"candidates":[{"finishReason":"IMAGE_SAFETY"}]}"#, Cause::ContentFilter),
        (PAINTER, r#"{"candidates":[{"finishReason":"NO_IMAGE"}]}"#, Cause::Request),
        ("imagen-4", r#"{"predictions":[{"raiFilteredReason":"No."}]}"#, Cause::ContentFilter),
        ("stability.sd3", r#"{"finish_reasons":["Filter reason: prompt"]}"#, Cause::ContentFilter),
        ("stability.sd3", r#"{"other":1}"#, Cause::ServerError),
    ] {
        let sent = ask(IMAGES, model, r#"{"prompt":"a"}"#).unwrap();
        let reading = Reading::of_whole(sent.route.endpoint, body.as_bytes());
        assert_eq!(sent.back.unwrap().whole(body.as_bytes(), &reading).unwrap_err().cause, cause, "{body}");
    }
}

#[test]
fn only_what_the_model_refuses_changes_within_a_protocol() {
    let cases = r#"
        chat/completions openai/gpt-5-mini {"max_tokens":99,"temperature":0,"stop":"a","n":2} {"max_completion_tokens":99,"n":2}
        chat/completions openai/gpt-5-mini {"reasoning_effort":"none"} {"reasoning_effort":"minimal"}
        chat/completions openai/gpt-5.1 {"reasoning_effort":"none","temperature":0} null
        chat/completions openai/gpt-4o {"max_tokens":99,"temperature":0,"reasoning_effort":"low"} {"max_tokens":99,"temperature":0}
        chat/completions mistral/mistral-large-latest {"max_completion_tokens":99,"seed":1,"stream_options":{}} {"max_tokens":99,"random_seed":1}
        chat/completions mistral/mistral-large-latest {"store":false,"user":"u","prompt_cache_key":"k"} {"prompt_cache_key":"k"}
        chat/completions cerebras/m {"store":null,"user":"u","metadata":{}} {"user":"u"}
        chat/completions groq/m {"store":false,"prompt_cache_key":"k"} {"store":false}
        chat/completions openai/gpt-5.6 {"reasoning_effort":"max"} {"reasoning_effort":"xhigh"}
        responses openai/gpt-5.6 {"reasoning":{"effort":"max"},"temperature":0} {"reasoning":{"effort":"max"}}
        responses openai/gpt-5-mini {"top_p":0.5,"reasoning":{"effort":"max","summary":"auto"}} {"reasoning":{"effort":"high","summary":"auto"}}
        messages anthropic/claude-haiku-4-5 {"max_tokens":9000,"thinking":{"type":"adaptive"}} {"max_tokens":9000,"thinking":{"type":"enabled","budget_tokens":1024}}
        messages anthropic/claude-sonnet-5 {"top_k":1,"thinking":{"type":"enabled","budget_tokens":2048}} {"thinking":{"type":"adaptive"},"output_config":{"effort":"medium"}}
        models/m:generateContent gemini/gemini-2.5-pro {"generationConfig":{"thinkingConfig":{"thinking_level":"LOW"}}} {"generationConfig":{"thinkingConfig":{"thinkingBudget":1024}}}"#;
    for case in cases.trim().lines() {
        let [path, model, asked, expected] = case.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{case}") };
        let provider = known(model).provider;
        let target = Rewrite {
            model,
            known: provider.known,
            parameters: provider.facts.parameters,
            output_max: Some(99),
            ..Rewrite::default()
        };
        let fitted = fit_parameters(route(&format!("/v1/{path}")).endpoint, asked.as_bytes(), &target);
        assert_eq!(fitted.map_or(Value::Null, |fitted| parse(&fitted.body)), parse(expected.as_bytes()), "{case}");
    }
}
