//! The variables that give a command the task's token, and no other.

use std::{env, fs, path::Path, process::Command};

use octelium_api::{imported_key, llm::variables};

use super::endpoints::Endpoints;
use crate::{
    config::{self, ClusterEntry, Document, Settings},
    session::Cluster,
};

/// The variable of the manual's and the portal's settings.
const KEY: &str = "GW_KEY";
pub const ACCESS_TOKEN: &str = "OCTELIUM_ACCESS_TOKEN";
const CREDENTIALS: [&str; 4] =
    ["OCTELIUM_AUTH_TOKEN", "OCTELIUM_AUTH_ASSERTION", "OCTELIUM_AUTH_PROXY_SOCKET", "OCTELIUM_BACKUP_PASSPHRASE"];
/// Claude Code's further headers, one a line.
pub const CUSTOM_HEADERS: &str = "ANTHROPIC_CUSTOM_HEADERS";
pub const MANAGED_BY_HOST: &str = "CLAUDE_CODE_PROVIDER_MANAGED_BY_HOST";
/// With `CLAUDE_CODE_USE_` before one of these, Claude Code calls a cloud instead of the URL.
pub const CLOUDS: [&str; 6] = ["BEDROCK", "VERTEX", "FOUNDRY", "MANTLE", "ANTHROPIC_AWS", "ANTHROPIC_GOOGLE_CLOUD"];
/// The form of the gateway's tokens and keys.
const TOKEN_START: &str = "AQ";
const TOKEN_CHARS: usize = 110;

/// Removes the variables with which the command could act as someone else at the gateway.
pub fn withhold_credentials(command: &mut Command, cluster: &Cluster, endpoints: &Endpoints) {
    // It may be a JWT.
    let parent = config::variable(ACCESS_TOKEN);
    let imported = imported_keys(endpoints);
    for (name, value) in env::vars_os() {
        let value = value.to_string_lossy();
        if has_token(&value) || parent.iter().chain(&imported).any(|token| value.contains(token.as_str())) {
            command.env_remove(name);
        }
    }
    let assertion = cluster.assertion_variable();
    for name in CREDENTIALS.into_iter().chain(assertion.as_deref()) {
        command.env_remove(name);
    }
}

/// The keys that may have been imported into the gateway. They have no form, so only the places where they stand tell.
fn imported_keys(endpoints: &Endpoints) -> Vec<String> {
    let mut names = vec![KEY];
    let mut keys = Vec::new();
    if endpoints.models("openai").is_some() {
        let redirected =
            variables::ALL.iter().filter(|api| api.urls().any(|(name, _)| config::variable(name).is_some()));
        names.extend(redirected.map(|api| api.key));
        names.extend(["ANTHROPIC_AUTH_TOKEN", "LITELLM_API_KEY", "LITELLM_PROXY_API_KEY"]);

        let headers = config::variable(CUSTOM_HEADERS).unwrap_or_default();
        for (name, value) in headers.lines().filter_map(|line| line.split_once(':')) {
            if ["x-octelium-auth", "x-litellm-api-key"].iter().any(|own| own.eq_ignore_ascii_case(name.trim())) {
                keys.extend(value.split_whitespace().map(str::to_owned));
            }
        }
    }
    keys.extend(names.into_iter().filter_map(config::variable));
    keys.retain(|key| imported_key::has_form(key.as_bytes()));
    keys
}

/// Whether a token or key of the gateway is in it.
pub fn has_token(text: &str) -> bool {
    let mut words = text.split(|sign: char| !sign.is_ascii_alphanumeric() && !matches!(sign, '-' | '_'));
    words.any(|word| word.len() == TOKEN_CHARS && word.starts_with(TOKEN_START))
}

/// Makes `octeliumctl` act as the task. Its home has no log-in to fall back on where an agent hides tokens from its shell.
pub fn for_octeliumctl(command: &mut Command, settings: &Settings, home: &Path, token: &str) -> anyhow::Result<()> {
    let (host, port) = &settings.address;
    let entry = ClusterEntry {
        domain: settings.domain.clone(),
        address: Some(if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }),
        ca_file: settings.ca_file.as_ref().map(std::path::absolute).transpose()?,
        service_urls: settings.service_urls.clone(),
        ..ClusterEntry::default()
    };
    fs::write(
        home.join("config.yaml"),
        serde_json::to_vec_pretty(&Document { current_domain: None, clusters: vec![entry] })?,
    )?;
    for name in ["OCTELIUM_DOMAIN", "OCTELIUM_ADDRESS", "OCTELIUM_CA_FILE", "OCTELIUM_LOGOUT"] {
        command.env_remove(name);
    }
    command.env("OCTELIUM_HOME", home).env(ACCESS_TOKEN, token);
    Ok(())
}

/// Points the SDKs at the task's models. Without any, they keep their providers.
pub fn for_sdks(command: &mut Command, endpoints: &Endpoints, token: &str) {
    command.env(KEY, token).env_remove("GW_MCP_URL");
    command.envs(endpoints.mcp_servers().next().map(|(_, url)| ("GW_MCP_URL", url)));
    let Some(origin) = endpoints.models("openai") else { return };
    for api in &variables::ALL {
        let origin = endpoints.models(api.provider).unwrap_or(origin);
        command.env(api.key, token).envs(api.urls().map(|(name, path)| (name, format!("{origin}{path}"))));
    }
    for cloud in CLOUDS {
        command.env_remove(format!("CLAUDE_CODE_USE_{cloud}"));
    }
    for name in variables::UNSET {
        command.env_remove(name);
    }
    // Some frameworks read only this one.
    if config::variable("GOOGLE_API_KEY").is_some_and(|key| has_token(&key) || imported_keys(endpoints).contains(&key))
    {
        command.env("GOOGLE_API_KEY", token);
    }
    // Otherwise, the keys and URLs in Claude Code's settings would override the environment.
    command.env(MANAGED_BY_HOST, "1");
    command.env("GW_URL", origin).env(variables::NO_TRACING, "1");
}
