//! Routes, the paths that providers get, and lists of models.

use octelium_llm::{Alias, Endpoint as E, Prompt, Protocol as P, Recognized, Rewrite, list, upstream_path};

use crate::support::{CHAT, route};

#[test]
fn routes_are_recognized() {
    for (path, protocol, endpoint, model, is_stream) in [
        (CHAT, P::OpenAi, E::ChatCompletions, "", false),
        ("/v1/embeddings", P::OpenAi, E::Embeddings, "", false),
        ("/v1/messages/count_tokens", P::Anthropic, E::CountTokens, "", false),
        ("/v1/models/a:b:streamGenerateContent", P::Gemini, E::GenerateContent, "a:b", true),
        ("/v1beta/models/m:batchEmbedContents", P::Gemini, E::EmbedContent, "m", false),
        ("/model/a%3A0%2Fb/converse-stream", P::Bedrock, E::Converse, "a:0/b", true),
        ("/model/m/count-tokens", P::Bedrock, E::CountTokens, "m", false),
        ("/v1beta/models/a/b/c:predict", P::Gemini, E::EmbedContent, "a/b/c", false),
        ("/model/m/invoke-with-response-stream", P::Bedrock, E::InvokeModel, "m", true),
    ] {
        let found = route(path);
        assert_eq!(
            (found.protocol, found.endpoint, &*found.model(), found.is_stream),
            (protocol, endpoint, model, is_stream)
        );
    }
}

#[test]
fn other_paths_are_no_routes() {
    for (method, path) in [
        ("GET", CHAT),
        ("POST", "/v1/responses/resp_1"),
        ("GET", "/v1/responses/resp_1/cancel"),
        ("DELETE", "/v1/models/m"),
        ("POST", "/v1/chat/completions/"),
        ("POST", "/v1beta/models/m:batchGenerateContent"),
        ("POST", "/model/converse"),
        ("POST", ""),
    ] {
        assert_eq!(Recognized::of(method, path, P::OpenAi), None, "{method} {path}");
    }
}

#[test]
fn headers_decide_whose_list_is_meant() {
    let lister = |path, hint| Recognized::of("GET", path, hint).unwrap().protocol;
    assert_eq!(lister("/v1/models", P::Anthropic), P::Anthropic);
    assert_eq!(lister("/v1/models/m", P::Bedrock), P::OpenAi);
    assert_eq!(lister("/v1beta/models", P::OpenAi), P::Gemini);
}

#[test]
fn a_base_replaces_the_version_and_a_model_stays_one_segment() {
    for (path, base, model, expected) in [
        (CHAT, "", "x", CHAT),
        (CHAT, "/api/v1", "x", "/api/v1/chat/completions"),
        ("/v1beta/models/m:countTokens", "/g", "../x?y", "/g/models/..%2Fx%3Fy:countTokens"),
        ("/model/a%3A0/converse", "", "arn:a/b", "/model/arn%3Aa%2Fb/converse"),
    ] {
        assert_eq!(upstream_path(&route(path), path, base, model).unwrap(), expected);
    }
    assert_eq!(upstream_path(&route("/model/m/converse"), "/model/other/converse", "", "x"), None);
}

#[test]
fn lists_read_back() {
    for protocol in [P::OpenAi, P::Anthropic, P::Gemini] {
        let page = list::page(protocol, &["a", "b/c"].map(|name| list::entry(protocol, name))).to_string();
        assert!(list::read(protocol, page.as_bytes()).map(|(name, _)| name).eq(["a", "b/c"]));
    }
}

#[test]
fn an_alias_leads_to_the_standard_path_and_one_model() {
    for (path, standard, model) in [
        ("/messages", "/v1/messages", "own"),
        ("/anthropic/v1/messages/count_tokens", "/v1/messages/count_tokens", "own"),
        ("/chat/completions", CHAT, "own"),
        ("/openai/v1/chat/completions", CHAT, "own"),
        ("/api/v1/chat/completions", CHAT, "own"),
        ("/v1beta/openai/chat/completions", CHAT, "own"),
        ("/v1/projects/p/locations/l/endpoints/openapi/chat/completions", CHAT, "own"),
        ("/openai/responses", "/v1/responses", "own"),
        ("/openai/deployments/a%2Fb/chat/completions", CHAT, "a/b"),
        ("/openai/deployments/a/b/completions", "/v1/completions", "a/b"),
        ("/openai/deployments/chat/completions", "/v1/completions", "chat"),
        ("/v1alpha/models/m:countTokens", "/v1beta/models/m:countTokens", "m"),
        ("/v1beta/openai/b:countTokens", "/v1beta/models/openai/b:countTokens", "openai/b"),
        ("/v1beta1/publishers/a/models/b/c:countTokens", "/v1beta/models/a/b/c:countTokens", "a/b/c"),
        ("/v1/projects/p/locations/l/publishers/google/models/m:predict", "/v1beta/models/m:predict", "m"),
        ("/projects/p/locations/l/publishers/anthropic/models/m@1:streamRawPredict", "/v1/messages", "m@1"),
        ("/v1/publishers/anthropic/models/count-tokens:rawPredict", "/v1/messages/count_tokens", "own"),
    ] {
        let (alias, body) = (Alias::of("POST", path).expect(path), br#"{"model":"own"}"#);
        assert_eq!(alias.target(Some("api-version=1")), standard);
        assert_eq!(alias.target(Some("a=1&api-version=1&b")), format!("{standard}?a=1&b"));
        let body = alias.body(body).unwrap().unwrap_or(body.to_vec());
        assert_eq!(&*Prompt::read(&route(standard), &body).unwrap().model, model, "{path}");
    }
    for (path, standard) in [("/models", "/v1/models"), ("/v1beta1/publishers/google/models", "/v1beta/models")] {
        assert_eq!(Alias::of("GET", path).unwrap().target(None), standard);
    }
    for path in
        ["", "/", "//messages", "/api/embeddings", "/openai/evals", "/v1/projects/p/locations/l/endpoints/1:predict"]
    {
        assert_eq!(Alias::of("POST", path), None, "{path}");
    }
}

#[test]
fn a_body_cannot_name_another_model_than_its_deployment() {
    let alias = Alias::of("POST", "/openai/deployments/m/audio/transcriptions").unwrap();
    let model = |body: &str| {
        let body = alias.body(body.as_bytes()).ok()?.unwrap_or(body.into());
        Some(Prompt::read(&route(&alias.target(None)), &body).ok()?.model)
    };
    for body in ["{}", r#"{"model":null}"#, "--b\r\nContent-Disposition: form-data; name=model\r\n\r\nx\r\n--b--"] {
        assert_eq!(model(body).as_deref(), Some("m"), "{body}");
    }
    for body in ["", "[]", "{", "--b", r#"{"model":"m","model":"x"}"#, r#"{"model":"m","Model":"x"}"#] {
        assert_eq!(model(body), None, "{body}");
    }
}

#[test]
fn predict_serves_only_text_embeddings() {
    let read = |body: &str| Prompt::read(&route("/v1/models/m:predict"), body.as_bytes());
    assert_eq!(read(r#"{"instances":[{"content":"a","task_type":"CLUSTERING"},{"content":"b"}]}"#).unwrap().items, 2);
    for instances in [r#"[{"prompt":"a"}]"#, r#"[{"content":"a","prompt":"a"}]"#, r#"{"prompt":"a"}"#] {
        assert!(read(&format!(r#"{{"instances":{instances}}}"#)).is_err(), "{instances}");
    }
}

#[test]
fn the_output_limit_of_each_family_on_bedrock_is_read_and_lowered() {
    let route = route("/model/m/invoke");
    for body in [
        r#"{"maxTokens":200}"#,
        r#"{"max_gen_len":200}"#,
        r#"{"max_tokens_to_sample":200}"#,
        r#"{"textGenerationConfig":{"maxTokenCount":200}}"#,
        r#"{"inferenceConfig":{"max_new_tokens":200}}"#,
    ] {
        let prompt = Prompt::read(&route, body.as_bytes()).unwrap();
        assert_eq!(prompt.output_max, Some(200), "{body}");
        let rewrite = Rewrite { model: "m", output_max: Some(50), ..Rewrite::default() };
        assert_eq!(rewrite.apply(&route, &prompt, body.as_bytes()), Some(body.replace("200", "50").into()));
    }
    assert!(Prompt::read(&route, br#"{"max_tokens":1,"maxTokens":200}"#).is_err());
}
