//! The environment of a sandbox, which starts empty.

use std::{env, ffi::OsString, process::Command};

use crate::{
    UsageError,
    commands::run::{
        endpoints::Endpoints,
        environment::{ACCESS_TOKEN, has_token},
        relay::{PLACEHOLDER, PROXY_PORT},
    },
};

/// By whole names, since people also pass secrets through SSH as `LC_*`.
const INHERITED: [&[&str]; 4] = [
    &["PATH", "SHELL", "USER", "LOGNAME"],
    &["TERM", "COLORTERM", "TERM_PROGRAM", "TERM_PROGRAM_VERSION", "NO_COLOR"],
    &["TZ", "LANG", "LANGUAGE", "LC_ALL", "LC_COLLATE", "LC_CTYPE", "LC_MESSAGES", "LC_NUMERIC", "LC_TIME"],
    &["GIT_AUTHOR_NAME", "GIT_AUTHOR_EMAIL", "GIT_COMMITTER_NAME", "GIT_COMMITTER_EMAIL"],
];
/// Without a value, their programs ask for a log-in and send nothing.
const TOKENS: [&str; 5] = [ACCESS_TOKEN, "GH_TOKEN", "GH_ENTERPRISE_TOKEN", "CARGO_REGISTRY_TOKEN", "TWINE_PASSWORD"];

/// Replaces the command's environment.
pub fn set(command: &mut Command, endpoints: &Endpoints) {
    command.env_clear();
    command.envs(INHERITED.concat().into_iter().filter_map(|name| Some((name, env::var_os(name)?))));
    // The home is another inside, where rustup wouldn't find the toolchains that `--read` shows.
    let usual_toolchains = env::home_dir().map(|home| home.join(".rustup")).filter(|path| path.is_dir());
    if let Some(toolchains) = env::var_os("RUSTUP_HOME").or(usual_toolchains.map(OsString::from)) {
        command.env("RUSTUP_HOME", toolchains);
    }

    let proxy = format!("http://127.0.0.1:{PROXY_PORT}");
    command.envs(["HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"].map(|name| (name, &proxy)));
    command.envs(["NO_PROXY", "no_proxy"].map(|name| (name, "localhost,127.0.0.1,::1")));
    command.env("NODE_USE_ENV_PROXY", "1");

    command.envs(TOKENS.map(|name| (name, PLACEHOLDER)));
    // Its telemetry and updates would be among the refused hosts of every summary.
    command.env("CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC", "1");
    command.env("CLAUDE_CODE_DISABLE_OFFICIAL_MARKETPLACE_AUTOINSTALL", "1");
    // Its cache and the project are separate mounts, so it would warn that it can't link.
    command.env("UV_LINK_MODE", "copy");

    for (service, origin) in endpoints.origins() {
        let name = service.to_ascii_uppercase().replace('-', "_").replace('.', "__");
        command.env(format!("GW_SERVICE_{name}"), origin);
    }
}

/// The names and values of `--env`. An error never shows a value, as one from clap would.
pub fn requested(flags: &[String]) -> Result<Vec<(&str, OsString)>, UsageError> {
    let mut variables = Vec::new();
    for flag in flags {
        let (name, given) = flag.split_once('=').map_or((flag.as_str(), None), |(name, value)| (name, Some(value)));
        if name.is_empty() || has_token(name) {
            return Err(UsageError("--env: expected NAME or NAME=VALUE".into()));
        }

        let refusal = |reason| UsageError(format!("--env {name}: {reason}"));
        let value = given.map(OsString::from).or_else(|| env::var_os(name));
        let value = value.ok_or_else(|| refusal("it isn't set; export it, or give NAME=VALUE"))?;
        if name == "HOME" {
            return Err(refusal("a sandbox has its own home; add files with --read or --write"));
        }
        if has_token(&value.to_string_lossy()) {
            return Err(refusal("it holds a key of the gateway; a sandbox needs none, so give it any other value"));
        }
        variables.push((name, value));
    }
    Ok(variables)
}
