//! The manifest of the AI gateway, written for its user to read and change.

use octelium_api::level::Level;

use super::{
    AGENT,
    local::Local,
    providers::{Account, secret_name},
};
use crate::quickstart::demo_model;

/// The name of the demo model.
pub const DEMO: &str = "demo";

const BUDGET: &str = "\
kind: Budget
metadata: {name: daily-budget}
spec: {every: DAY, total: 5, services: [ai]}
---
";

/// The same budget as 0.3.0 wrote it. A directory that has this form keeps it, because a Budget would start a new count.
const PLUGIN: &str = r#"      plugins:
      - name: daily-budget
        condition: {matchAny: true}
        tokenRateLimit: {budget: "5", calendar: {every: DAY}, key: {eval: '"everybody"'}}
"#;

/// The manifest for these providers, to follow the `earlier` one. It has no Secret, and no default above `level`.
pub fn text(accounts: &[Account], local: Option<&Local>, earlier: &str, level: Level) -> String {
    let (budget, plugin) = if earlier.contains(PLUGIN) { ("", PLUGIN) } else { (BUDGET, "") };
    let mut models = format!(
        "      # It repeats what you say. Its price, in US dollars for a million tokens, is made up.\n{}",
        model_of_both(DEMO, DEMO, r#"{input: "1.23", output: "4.56"}"#)
    );
    let mut configs = configs_of_both(DEMO, &format!("http://{}", demo_model::HOST));
    let mut providers = String::new();
    if !accounts.is_empty() {
        providers += "      # Each serves all its models, under names like openai/gpt-5.4-mini.\n      providers:\n";
    }
    for account @ Account { provider, url } in accounts {
        let url = url.as_ref().map(|url| format!(", url: {url:?}")).unwrap_or_default();
        let secret = secret_name(provider);
        // A provider that an earlier release has added keeps refusing models without a price.
        let estimates = level >= Level::ESTIMATES && !earlier.contains(&format!("fromSecret: {secret}}}"));
        let setting = if estimates { ", estimatePrices: true" } else { "" };
        providers += &format!("      - {{type: {}{url}, fromSecret: {secret}{setting}}}\n", provider.type_name());
        for model in account.short_names() {
            models += &format!("      - {{name: \"{model}\", targets: [{{config: {}}}]}}\n", provider.name);
        }
    }
    if let Some(local) = local {
        // A prompt for a local model must not go to a provider whose wildcard matches, as `gpt-*` does `gpt-oss`.
        let has_gpt = accounts.iter().any(|account| account.provider.name == "openai");
        let wildcards = ["gpt-oss*", "openai/gpt-oss*"].into_iter().filter(|_| has_gpt).chain(["*"]);
        for name in local.models.iter().map(String::as_str).chain(wildcards) {
            models += &model_of_both(name, "local", r#"{input: "0", output: "0"}"#);
        }
        providers += "      # Callers' own headers reach no provider.\n      forwardHeaders: []\n";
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
  - name: all-models
    effect: ALLOW
    condition: {{match: '"ai-users" in ctx.user.spec.groups && ctx.service.spec.mode in ["LLM", "MCP"]'}}
---
{budget}kind: Service
metadata: {{name: ai}}
spec:
  mode: LLM
  isPublic: true
  authorization: {{policies: [ai-users]}}
  config:
    llm:
{providers}      # The names that callers use. The longest match wins.
      models:
{models}{plugin}  dynamicConfig:
    # Servers that speak two protocols are listed twice, so that requests reach them untranslated.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_keeps_the_form_that_has_its_count() {
        for (earlier, absent) in [(BUDGET, PLUGIN), (PLUGIN, BUDGET)] {
            let text = text(&[], None, earlier, Level::CURRENT);
            assert!(text.contains(earlier) && !text.contains(absent));
            crate::quickstart::parse("ai.yaml", &text).unwrap();
        }
    }

    #[test]
    fn only_new_providers_estimate() {
        let account =
            |name| Account { provider: octelium_api::llm::catalog::Provider::named(name).unwrap(), url: None };
        let earlier = text(&[account("openai")], None, "", Level::METERING);
        let later = text(&[account("openai"), account("groq")], None, &earlier, Level::ESTIMATES);

        let estimating: Vec<_> = later.lines().filter(|line| line.contains("estimatePrices")).collect();
        assert!(matches!(estimating[..], [line] if line.contains("GROQ")), "{later}");
        assert_eq!(text(&[account("openai"), account("groq")], None, &later, Level::ESTIMATES), later);
    }
}
