//! What `quickstart --ai` prints, with a model call that it really makes.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, ensure};
use http::{HeaderValue, Method, header};
use octelium_http::{
    Headers,
    client::{Fetch, HttpClient, Limits},
};
use serde_json::Value;

use super::{AGENT, exports, local::Local, manifest::DEMO, providers::Account};

const PROMPT: &str = "Hello, gateway";
const CALL_WITHIN: Duration = Duration::from_secs(10);
const MODELS_SHOWN_MAX: usize = 3;
const SANDBOXED_RUN: &str = r#"
  # in a sandbox, a command holds no key, and reaches only this directory and the gateway; it needs bubblewrap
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
    pub manifest_file: PathBuf,
    pub notes: Vec<String>,
    /// Names and where they lead; `None` if the user has changed them.
    pub models: Option<Vec<(String, String)>>,
    pub call: Option<Result<String>>,
    /// `None` if the user has replaced or deleted it.
    pub key: Option<&'a str>,
}

impl Screen {
    pub fn new(facts: &Facts<'_>) -> Self {
        let Facts { has_first_budget, base, tools_url, manifest_file, notes, models, call, key } = facts;
        let mut summary: String = notes.iter().flat_map(|note| [note, "\n"]).collect();
        summary += &format!("\nThe AI gateway listens on {base}");
        if let Some(models) = models {
            summary += if *has_first_budget { ", with a budget of $5 a day" } else { "" };
            summary += ". Its models:\n\n";
            let width = models.iter().map(|(names, _)| names.len()).max().unwrap_or_default();
            summary.extend(models.iter().map(|(names, target)| format!("  {names:width$}   {target}\n")));
        } else {
            summary += ".\n";
        }
        match call {
            Some(Ok(call)) => summary += &format!("\nA first call through it, to the model {DEMO}:\n\n{call}"),
            Some(Err(error)) => summary += &format!("\nA call to the model {DEMO} failed: {error:#}\n"),
            None => {}
        }
        if let Some(url) = tools_url {
            let key = key.unwrap_or("$KEY");
            summary += &format!(
                r#"
The MCP gateway listens on {url}, with a demo server. Give a client that URL and the header, as for Claude Code:

  claude mcp add --transport http tools {url} --header "Authorization: Bearer {key}"
"#
            );
        }

        let mut lines =
            vec![String::new(), "# the SDKs now call the gateway, with its key instead of a provider's".into()];
        if key.is_none() {
            lines.push(format!("# the key {AGENT} was replaced or deleted, so this makes another"));
            lines.push(format!("KEY=$(octeliumctl create key my-key --user {AGENT} --expire-in 90d)"));
        }
        lines.extend(exports::lines(base, key.unwrap_or("$KEY")));
        let mut commands: String = lines.iter().map(|line| format!("  {line}").trim_end().to_owned() + "\n").collect();
        commands += &format!(
            r#"
  # the header X-Octelium-Cost has the cost in US dollars
  curl -i $OPENAI_BASE_URL/chat/completions -H "Authorization: Bearer $OPENAI_API_KEY" \
    -H 'Content-Type: application/json' -d '{body}'

  # a task has its own token and budget, and ends with its command; try `-- claude` or `-- codex` too
  octeliumctl run --name hello --budget 0.50 --model {DEMO} -- sh -c 'curl -sS $OPENAI_BASE_URL/chat/completions \
    -H "Authorization: Bearer $OPENAI_API_KEY" -H "Content-Type: application/json" -d "$0"' \
    '{body}'

  # who spent what
  octeliumctl get usage --by group,model

  # {manifest} shows how it was set up; without --dry-run, this raises the budget
  octeliumctl set budget daily-budget spec.total=20 --dry-run
"#,
            body = request(),
            manifest = manifest_file.display(),
        );
        if cfg!(target_os = "linux") {
            commands += SANDBOXED_RUN;
        }
        if tools_url.is_some() {
            commands += &format!("\n  # the tools that the key may use\n  octeliumctl get tools tools --as {AGENT}\n");
        }
        Self { summary, commands }
    }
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
    let (input, output) = (&answer["usage"]["prompt_tokens"], &answer["usage"]["completion_tokens"]);
    Ok(format!("  > {PROMPT}\n  < {text}\n  {input} tokens in, {output} out, ${}\n", String::from_utf8_lossy(cost)))
}
