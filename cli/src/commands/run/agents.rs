//! The arguments that give Claude Code and Codex the task's models and tools. They name the token's variable, because
//! every user of the machine can read arguments.
//!
//! An agent's saved MCP servers are turned off: any of them may lead to the gateway with a key of its own.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs,
    io::ErrorKind,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, ensure};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{Arguments, endpoints::Endpoints, environment::ACCESS_TOKEN, subscription};
use crate::output;

const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// The directory of a company's settings for Claude Code.
pub const CLAUDE_MANAGED: &str = if cfg!(windows) {
    r"C:\Program Files\ClaudeCode"
} else if cfg!(target_os = "macos") {
    "/Library/Application Support/ClaudeCode"
} else {
    "/etc/claude-code"
};
const CLAUDE_ALIASES: [&str; 4] = ["HAIKU", "SONNET", "OPUS", "FABLE"];
/// In a sandbox, these would be among the refused hosts of every summary.
const CODEX_OFFLINE: [&str; 3] =
    ["check_for_update_on_startup=false", "analytics.enabled=false", "features.plugins=false"];

/// Adds what a known agent needs, and then the command's own arguments.
pub(super) async fn add_arguments(
    command: &mut Command,
    arguments: &Arguments,
    endpoints: &Endpoints,
    directory: &Path,
    token: &str,
) -> anyhow::Result<()> {
    let mut words = arguments.words[1..].to_vec();
    match arguments.program_name() {
        "claude" => {
            claude_code(command, endpoints, arguments.limits.only_model(), directory, token)?;
            if arguments.subscription {
                subscription::keep_claude_login(command, token)?;
            }
        }
        "codex" => {
            codex(command, endpoints, arguments).await?;
            words = with_settings_first(words);
        }
        _ => {}
    }
    command.args(words);
    Ok(())
}

/// `model`: the only one that the task may call.
fn claude_code(
    command: &mut Command,
    endpoints: &Endpoints,
    model: Option<&str>,
    directory: &Path,
    token: &str,
) -> anyhow::Result<()> {
    if endpoints.models("anthropic").is_some() {
        // It would ask its user to confirm each new API key.
        command.env_remove("ANTHROPIC_API_KEY").env("ANTHROPIC_AUTH_TOKEN", token);
    }
    if let Some(model) = model {
        command.env("ANTHROPIC_MODEL", model);
        command.envs(CLAUDE_ALIASES.map(|alias| (format!("ANTHROPIC_DEFAULT_{alias}_MODEL"), model)));
    }

    // With this file, it loads no other servers, and exits at either flag.
    let managed = Path::new(CLAUDE_MANAGED).join("managed-mcp.json");
    if managed.exists() {
        output::note(&format!(
            "Claude Code takes its MCP servers only from {}; one with the URL `${{GW_MCP_URL}}` and the bearer token `${{GW_KEY}}` uses the task",
            managed.display()
        ));
        return Ok(());
    }

    let headers = json!({ "Authorization": format!("Bearer ${{{ACCESS_TOKEN}}}") });
    let servers: Value = endpoints
        .mcp_servers()
        .map(|(name, url)| (name, json!({ "type": "http", "url": url, "headers": headers })))
        .collect();
    let file = directory.join("mcp.json");
    fs::write(&file, json!({ "mcpServers": servers }).to_string())?;
    // In the other order, a prompt would be taken for a second file.
    command.arg("--mcp-config").arg(file).arg("--strict-mcp-config");
    Ok(())
}

/// An item of `codex mcp list --json`.
#[derive(Deserialize)]
struct SavedServer {
    name: String,
    transport: Map<String, Value>,
}

/// Values are TOML, whose strings are like JSON's.
async fn codex(command: &mut Command, endpoints: &Endpoints, arguments: &Arguments) -> anyhow::Result<()> {
    // A sandbox has no saved keys, and its program must never run outside.
    let saved = if arguments.confinement.sandbox {
        command.args(CODEX_OFFLINE.into_iter().flat_map(|setting| ["-c", setting]));
        Vec::new()
    } else {
        saved_servers(command).await.context("cannot read Codex's MCP servers with `codex mcp list --json`")?
    };

    let mut servers: BTreeMap<_, _> = saved.iter().map(|server| (server.name.clone(), server.disabled())).collect();
    for (mut name, url) in endpoints.mcp_servers() {
        // Codex would merge the two, with the saved one's headers.
        while servers.contains_key(&name) {
            name += "_task";
        }
        servers.insert(name, format!(r#"url={},bearer_token_env_var="{ACCESS_TOKEN}""#, json!(url)));
    }
    let servers: Vec<_> = servers.iter().map(|(name, fields)| format!("{}={{{fields}}}", json!(name))).collect();
    let mut settings = vec![format!("mcp_servers={{{}}}", servers.join(","))];
    if let Some(origin) = endpoints.models("openai") {
        let url = json!(format!("{origin}/v1"));
        let credential = match arguments.subscription {
            true => format!(r#"requires_openai_auth=true,env_http_headers={{X-Octelium-Auth="{ACCESS_TOKEN}"}}"#),
            false => format!(r#"env_key="{ACCESS_TOKEN}""#),
        };
        settings.push(format!(r#"model_providers.octelium-task={{name="Octelium",base_url={url},{credential}}}"#));
        settings.push("model_provider=octelium-task".to_owned());
    }
    settings.extend(arguments.limits.only_model().map(|model| format!("model={}", json!(model))));
    command.args(settings.iter().flat_map(|setting| ["-c", setting.as_str()]));
    Ok(())
}

/// Moves each `-c` before the subcommand. At one after it, Codex 0.151 drops all earlier ones, and with them the task.
fn with_settings_first(words: Vec<OsString>) -> Vec<OsString> {
    // These call no model, and a `-c` may be another program's, as in `codex sandbox sh -c ls`.
    if words.first().is_some_and(|word| word == "sandbox" || word == "mcp") {
        return words;
    }

    let mut settings = Vec::new();
    let mut others = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        let text = word.to_string_lossy().into_owned();
        if text == "--" {
            others.push(word);
            break;
        }

        if text == "-c" || text == "--config" {
            settings.push(word);
            settings.extend(words.next());
        } else if text.starts_with("--config=") || text.starts_with("-c") && text.contains('=') {
            settings.push(word);
        } else {
            others.push(word);
        }
    }
    settings.into_iter().chain(others).chain(words).collect()
}

impl SavedServer {
    /// One from a plugin isn't in Codex's configuration, where an entry without a transport is an error. The real URL may
    /// have a key in it.
    fn disabled(&self) -> String {
        match self.transport.get("command") {
            Some(program) => format!("enabled=false,command={program}"),
            None => r#"enabled=false,url="https://disabled.invalid""#.to_owned(),
        }
    }
}

async fn saved_servers(codex: &Command) -> anyhow::Result<Vec<SavedServer>> {
    let mut list = tokio::process::Command::new(codex.get_program());
    list.args(["mcp", "list", "--json"]).stdin(Stdio::null()).kill_on_drop(true);
    for (name, value) in codex.get_envs() {
        match value {
            Some(value) => list.env(name, value),
            None => list.env_remove(name),
        };
    }
    let output = match tokio::time::timeout(LIST_TIMEOUT, list.output()).await? {
        // Starting the command reports it.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            return Ok(Vec::new());
        }
        output => output?,
    };
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(serde_json::from_slice(&output.stdout)?)
}
