//! The manifest of the AI gateway, written for its user to read and change.

use super::{AGENT, local::Local, providers::Provider};
use crate::quickstart::demo_model;

/// The name of the demo model.
pub const DEMO: &str = "demo";

/// The manifest for these providers. It has no Secret.
pub fn text(providers: &[&Provider], local: Option<&Local>) -> String {
    let mut models = format!(
        "      # It repeats what you say. Its price, in US dollars for a million tokens, is made up.\n{}",
        model_of_both(DEMO, DEMO, r#"{input: "1.23", output: "4.56"}"#)
    );
    let mut configs = configs_of_both(DEMO, &format!("http://{}", demo_model::HOST));
    for provider in providers {
        let Provider { name, host, protocol, .. } = provider;
        for model in provider.models {
            models += &format!("      - {{name: \"{model}\", targets: [{{config: {name}}}]}}\n");
        }
        let secret = format!("{{fromSecret: {}}}", provider.secret());
        let auth = match provider.header {
            None => format!("bearer: {secret}"),
            Some(header) => format!("custom: {{header: {header}, value: {secret}}}"),
        };
        configs += &format!(
            r#"    - name: {name}
      upstream: {{url: "https://{host}"}}
      llm:
        auth: {{{auth}}}
        translation: {{upstreamProtocol: {protocol}}}
"#
        );
    }
    if let Some(local) = local {
        // A prompt for a local model must not go to a provider whose wildcard matches, as `gpt-*` does `gpt-oss`.
        let has_gpt = providers.iter().any(|provider| provider.models.contains(&"gpt-*"));
        let wildcards = has_gpt.then_some("gpt-oss*").into_iter().chain(["*"]);
        for name in local.models.iter().map(String::as_str).chain(wildcards) {
            models += &model_of_both(name, "local", r#"{input: "0", output: "0"}"#);
        }
        configs += &configs_of_both("local", &local.url);
    }
    format!(
        r#"# The AI gateway of the quickstart. After a change, run: octeliumctl apply FILE
kind: Group
metadata: {{name: ai-users}}
spec: {{}}
---
kind: User
metadata: {{name: {AGENT}}}
spec: {{type: WORKLOAD, groups: [ai-users]}}
---
kind: Policy
metadata: {{name: ai-users}}
spec:
  rules:
  - {{name: all-models, effect: ALLOW, condition: {{match: '"ai-users" in ctx.user.spec.groups'}}}}
---
kind: Service
metadata: {{name: ai}}
spec:
  mode: LLM
  isPublic: true
  authorization: {{policies: [ai-users]}}
  config:
    llm:
      # The names that callers use. The longest match wins.
      models:
{models}      plugins:
      - name: daily-budget
        condition: {{matchAny: true}}
        tokenRateLimit: {{budget: "5", calendar: {{every: DAY}}, key: {{eval: '"everybody"'}}}}
  dynamicConfig:
    # The providers. A request is translated for one that doesn't speak the caller's protocol.
    configs:
{configs}"#
    )
}

fn model_of_both(name: &str, config: &str, price: &str) -> String {
    format!(
        r#"      - name: "{name}"
        targets:
        - {{config: {config}, price: {price}}}
        - {{config: {config}-anthropic, price: {price}}}
"#
    )
}

/// One server with the APIs of OpenAI and of Anthropic.
fn configs_of_both(name: &str, url: &str) -> String {
    format!(
        r#"    - name: {name}
      upstream: {{url: "{url}"}}
    - name: {name}-anthropic
      upstream: {{url: "{url}"}}
      llm: {{translation: {{upstreamProtocol: ANTHROPIC}}}}
"#
    )
}
