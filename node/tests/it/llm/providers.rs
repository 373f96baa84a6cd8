//! The manifests of `docs/src/providers.md`.

use octelium_api::control::WaitForIndexRequest;

use crate::support::{
    llm::{Gateway, ask::Format},
    manifest::secret,
    provider::{Provider, Vendor},
};

const PAGE: &str = include_str!("../../../../docs/src/providers.md");

/// Each provider's name, its mock, and the path and the header with the key that a chat arrives with.
const PROVIDERS: [(&str, Vendor, &str, &str); 8] = [
    ("openai", Vendor::OpenAi, "/v1/chat/completions", "authorization"),
    ("anthropic", Vendor::Anthropic, "/v1/messages", "x-api-key"),
    ("gemini", Vendor::Gemini, "/v1beta/models/ok:generateContent", "x-goog-api-key"),
    ("azure", Vendor::Own, "/openai/v1/chat/completions", "api-key"),
    ("vertex", Vendor::Gemini, "/v1/projects/p/locations/global/publishers/google/models/ok:generateContent", "host"),
    ("bedrock", Vendor::Bedrock, "/model/ok/converse", "authorization"),
    ("ollama", Vendor::Own, "/v1/chat/completions", "host"),
    ("vllm", Vendor::Own, "/v1/chat/completions", "authorization"),
];

/// `text` with `url` in place of each scheme and host.
fn redirected(text: &str, url: &str) -> String {
    let mut parts = text.split("\"http");
    let start = parts.next().unwrap().to_owned();
    parts.fold(start, |text, part| {
        let rest = part.split_once("://").unwrap().1;
        format!("{text}\"{url}{}", &rest[rest.find(['/', '"']).unwrap()..])
    })
}

#[tokio::test]
async fn each_manifest_of_the_manual_reaches_its_provider() {
    let gateway = Gateway::start().await;
    gateway.apply(&["azure-key", "google-key", "vllm-key"].map(|name| secret(name, "key"))).await;
    let blocks: Vec<_> = PAGE.split("```yaml\n").skip(1).map(|block| block.split("```").next().unwrap()).collect();
    assert_eq!(blocks.len(), PROVIDERS.len());
    let head = blocks[0].split_once("    - name: openai").unwrap().0;
    for (block, (name, vendor, path, header)) in blocks.iter().zip(PROVIDERS) {
        let entry: String = block.lines().map(|line| format!("    {line}\n")).collect();
        let manifest = if name == "openai" { (*block).to_owned() } else { format!("{head}{entry}") };
        let manifest = manifest.replace("config: openai, model: gpt-5-mini", &format!("config: {name}, model: ok"));
        gateway.api.apply_text(&manifest).await;

        let mock = Provider::start(vendor).await;
        let manifest = redirected(&manifest, &mock.url()).replace("my-project", "p");
        // Google's token server has tests of its own.
        let key = "custom: {header: x-goog-api-key, value: {fromSecret: gemini-key}}";
        let manifest = manifest.replace("googleServiceAccount: {fromSecret: google-key}", key);
        let manifest = manifest.replace(&format!(", {{url: \"{}\"}}", mock.url()), "");
        let index = gateway.api.apply_text(&manifest).await.index;
        let wait = WaitForIndexRequest { index, timeout_milliseconds: 20_000 };
        assert!(gateway.api.control().wait_for_index(wait).await.unwrap().into_inner().reached);
        for format in [Format::Chat, Format::Messages] {
            let answer = gateway.ask(&format.ask("fast")).await;
            let seen = mock.last();
            assert!(seen.target == path && seen.header(header).is_some(), "{name}: {}", seen.target);
            assert_eq!(answer.status, 200, "{name}: {}", answer.text());
        }
    }
}
