//! What `quickstart --ai` prints, with a model call that it really makes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use http::{HeaderValue, Method, header};
use octelium_http::{
    Headers,
    client::{Fetch, HttpClient, Limits},
};
use serde_json::Value;

use super::{AGENT, EXPORTS, exports, local::Local, manifest::DEMO, providers::Account};

const PROMPT: &str = "Hello, gateway";
const CALL_WITHIN: Duration = Duration::from_secs(10);
const MODELS_SHOWN_MAX: usize = 3;
const SANDBOXED_RUN: &str = r#"  # in a sandbox, a command holds no key, and reaches only this directory and the gateway; it needs bubblewrap
  octeliumctl run --sandbox --name confined --budget 0.50 -- sh -c 'curl -sS $GW_URL/v1/responses \
    -H "Content-Type: application/json" -d "$0"' '{"model": "demo", "input": "Hello, sandbox"}'
"#;

/// The parts of the first screen that are about models. Each ends with a line break.
pub struct Screen {
    /// What runs.
    pub summary: String,
    /// What to paste.
    pub commands: String,
}

/// What a start has found and done.
pub struct Facts<'a> {
    /// Whether the budget is as the quickstart made it.
    pub has_first_budget: bool,
    /// The gateway's URL.
    pub base: String,
    /// The MCP gateway's endpoint; `None` if the user has deleted its Service.
    pub tools_url: Option<String>,
    pub notes: Vec<String>,
    /// Names and where they lead; `None` if the user has changed them.
    pub models: Option<Vec<(String, String)>>,
    pub call: Option<Result<String>>,
    /// `None` if the user has replaced or deleted it.
    pub key: Option<&'a str>,
}

impl Screen {
    pub fn new(facts: &Facts<'_>) -> Self {
        Self { summary: summary(facts), commands: commands(facts) }
    }
}

fn summary(facts: &Facts<'_>) -> String {
    let Facts { has_first_budget, base, tools_url, notes, models, call, key } = facts;
    let mut summary: String = notes.iter().flat_map(|note| [note, "\n"]).collect();

    summary += &format!("The AI gateway listens on {base}");
    if let Some(models) = models {
        summary += if *has_first_budget { ", with a budget of $5 a day" } else { "" };
        summary += ". Its models:\n";
        let width = models.iter().map(|(names, _)| names.len()).max().unwrap_or_default();
        summary.extend(models.iter().map(|(names, target)| format!("  {names:width$}   {target}\n")));
    } else {
        summary += ".\n";
    }

    match call {
        Some(Ok(call)) => summary += &format!("A first call to the model {DEMO} {call}.\n"),
        Some(Err(error)) => summary += &format!("A call to the model {DEMO} failed: {error:#}\n"),
        None => {}
    }

    if let Some(url) = tools_url {
        let key = key.unwrap_or("$KEY");
        summary += &format!(
            r#"The MCP gateway listens on {url}, with a demo server. To add it to Claude Code:
  claude mcp add --transport http tools {url} --header "Authorization: Bearer {key}"
"#
        );
    }
    summary
}

fn commands(facts: &Facts<'_>) -> String {
    let mut lines = Vec::new();
    if let Some(key) = facts.key {
        // The file has this line too, but scripts take the key from the screen.
        lines.extend(exports::lines(&facts.base, key).into_iter().take(1));
        lines.push(format!(r#"source "$OCTELIUM_HOME/{EXPORTS}""#));
    } else {
        lines.push(format!("# the key {AGENT} was replaced or deleted, so this makes another"));
        lines.push(format!("KEY=$(octeliumctl create key my-key --user {AGENT} --expire-in 90d)"));
        lines.extend(exports::lines(&facts.base, "$KEY"));
    }

    let mut commands: String = lines.iter().flat_map(|line| ["  ", line.as_str(), "\n"]).collect();
    commands += &format!(
        r#"  curl -i $OPENAI_BASE_URL/chat/completions -H "Authorization: Bearer $OPENAI_API_KEY" \
    -H 'Content-Type: application/json' -d '{}'
"#,
        request(),
    );
    if cfg!(target_os = "linux") {
        commands += SANDBOXED_RUN;
    }
    commands
}

/// The names of models, and where they lead.
pub fn models(accounts: &[Account], local: Option<&Local>) -> Vec<(String, String)> {
    let mut rows = vec![(DEMO.to_owned(), "built in: repeats what you say, at a made-up price".to_owned())];
    rows.extend(accounts.iter().map(|account| {
        let short: String = account.short_names().iter().flat_map(|name| [name, ", "]).collect();
        (format!("{short}{}/*", account.provider.name), account.host().to_owned())
    }));
    rows.extend(local.map(|local| {
        let names = local.models.iter().take(MODELS_SHOWN_MAX).map(String::as_str).chain(["any other name"]);
        (names.collect::<Vec<_>>().join(", "), format!("{}, at price 0", local.url))
    }));
    rows
}

fn request() -> String {
    format!(r#"{{"model": "{DEMO}", "messages": [{{"role": "user", "content": "{PROMPT}"}}]}}"#)
}

/// Calls the demo model through the gateway, and tells the answer and its cost.
pub(crate) async fn call_demo(client: &dyn HttpClient, base: &str, key: &str) -> Result<String> {
    let mut headers = Headers::new();
    headers.insert(&header::AUTHORIZATION, &HeaderValue::try_from(format!("Bearer {key}"))?);
    headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
    let url = format!("{base}/v1/chat/completions").parse()?;
    let limits = Limits { timeout: CALL_WITHIN, body_bytes_max: 64 << 10, redirects_max: 0, destinations: None };
    let fetched = client.fetch(Fetch { method: Method::POST, url, headers, body: request().into() }, limits).await?;
    ensure!(fetched.status.is_success(), "{}: {}", fetched.status, String::from_utf8_lossy(&fetched.body).trim());
    let answer: Value = serde_json::from_slice(&fetched.body)?;
    let text = answer["choices"][0]["message"]["content"].as_str().unwrap_or_default();
    let cost = fetched.headers.get("x-octelium-cost").context("the response has no cost")?;
    Ok(format!(r#"returned "{text}" and cost ${}"#, String::from_utf8_lossy(cost)))
}
