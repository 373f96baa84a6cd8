//! `log`: a level, or a filter of levels by part of the program.

use anyhow::{Result, anyhow, bail};

const LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// Checks a filter and writes it as `tracing` needs it. `tracing` itself takes a misspelled level for the name of a
/// part of the program, and would log nothing else.
///
/// # Errors
/// If it can't be read, or names no level.
pub fn parse_filter(text: &str) -> Result<String> {
    let text = text.trim();
    if text.is_empty() {
        return Ok("info".to_owned());
    }
    // Directives with fields of spans have commas of their own. They are passed on unchecked.
    let filter = if text.contains(['[', '{']) {
        text.to_owned()
    } else {
        let directives: Vec<String> = text.split(',').map(|directive| directive_of(directive.trim())).collect();
        let of_all = |directive: &String| is_level(directive);
        let is_part = |directive: &String| directive.contains('=') || directive.starts_with("octelium");
        let wrong = directives.iter().find(|one| !one.is_empty() && !of_all(one) && !is_part(one));
        if let Some(wrong) = wrong.filter(|_| !directives.iter().any(of_all)) {
            bail!(
                "log: `{wrong}` isn't a log level: choose {}, or a filter like `info,octelium_node=debug`",
                LEVELS.join(", ")
            );
        }
        // Of two for the same part the last counts: that is the one that is written.
        let implied = directives.iter().flat_map(|directive| implied(directive).chain(with_layer(directive)));
        implied.chain(directives.iter().cloned()).collect::<Vec<_>>().join(",")
    };
    tracing_subscriber::EnvFilter::try_new(&filter)
        .map_err(|error| anyhow!("log: `{text}` is not a filter: {error}"))?;
    Ok(filter)
}

/// Names that filters use, and the crates and modules that write their lines today.
const CRATES: &[(&str, &[&str])] = &[
    ("octelium_node", &["octelium_proxy", "octelium_plugins"]),
    ("octelium_node::proxy", &["octelium_proxy", "octelium_plugins"]),
    ("octelium_control", &["octelium_tokens"]),
    ("octelium_control::clock", &["octelium_control::cluster::clocks"]),
    ("octelium_control::clock::skew", &["octelium_control::cluster::clocks"]),
    ("octelium_node::admin_socket", &["octelium_node::admin"]),
    ("octelium_node::cluster", &["octelium_node::node::quorum"]),
    ("octelium_node::docker", &["octelium_node::operator::docker"]),
    ("octelium_node::identity", &["octelium_node::certificates"]),
    ("octelium_node::listener", &["octelium_node::endpoints", "octelium_node::system::descriptors"]),
    ("octelium_node::memory", &["octelium_node::system::memory"]),
    ("octelium_node::time_zones", &["octelium_node::system::time_zones"]),
    ("octelium_proxy::upstream_tokens", &["octelium_proxy::upstream::tokens"]),
];

/// Modules that filters may name without their layer or group.
const LAYERS: [(&str, &str, &[&str]); 7] = [
    ("octelium_control", "change", &["plan", "store"]),
    ("octelium_control", "reports", &["rate_limits"]),
    ("octelium_control", "identity", &["auth", "connect", "login", "oauth2", "user_tokens"]),
    ("octelium_control", "cluster", &["key_rotation", "nodes", "rescue", "sweep"]),
    ("octelium_proxy", "decision", &["configure"]),
    ("octelium_proxy", "observe", &["access_log"]),
    ("octelium_proxy", "upstream", &["forward", "mirrors"]),
];

fn with_layer(directive: &str) -> Option<String> {
    let (name, rest) = directive.split_once("::")?;
    let module = rest.split([':', '=']).next()?;
    let (_, layer, _) = LAYERS.iter().find(|(of, _, modules)| *of == name && modules.contains(&module))?;
    Some(format!("{name}::{layer}::{rest}"))
}

/// The same directive for the crates that its part stands for.
fn implied(directive: &str) -> impl Iterator<Item = String> {
    let (part, level) = directive.split_once('=').map_or((directive, None), |(part, level)| (part, Some(level)));
    let crates = CRATES.iter().filter(move |(of, _)| *of == part).flat_map(|(_, crates)| *crates);
    crates.map(move |part| level.map_or_else(|| (*part).to_owned(), |level| format!("{part}={level}")))
}

/// A directive, with its level in the spelling of `tracing`.
fn directive_of(directive: &str) -> String {
    let (part, level) = directive.rsplit_once('=').map_or((None, directive), |(part, level)| (Some(part), level));
    let lower = level.trim().to_ascii_lowercase();
    let level = match lower.as_str() {
        "warning" => "warn",
        "err" => "error",
        known if is_level(known) => known,
        _ => level,
    };
    part.map_or_else(|| level.to_owned(), |part| format!("{part}={level}"))
}

fn is_level(text: &str) -> bool {
    LEVELS.contains(&text) || matches!(text.as_bytes(), [b'0'..=b'5'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_known_however_they_are_spelled() {
        for (text, expected) in [
            ("warning", "warn"),
            ("Warning", "warn"),
            ("WARN", "warn"),
            ("Off", "off"),
            ("", "info"),
            ("info,octelium_node=debug", "octelium_proxy=debug,octelium_plugins=debug,info,octelium_node=debug"),
            ("INFO, octelium_node=WARNING", "octelium_proxy=warn,octelium_plugins=warn,info,octelium_node=warn"),
            ("octelium_node", "octelium_proxy,octelium_plugins,octelium_node"),
            ("octelium_control=off", "octelium_tokens=off,octelium_control=off"),
            (
                "octelium_control::login::recheck=off",
                "octelium_control::identity::login::recheck=off,octelium_control::login::recheck=off",
            ),
            ("octelium_proxy::forward=off", "octelium_proxy::upstream::forward=off,octelium_proxy::forward=off"),
            ("info,h2", "info,h2"),
            ("octelium_node[request{id=1}]=trace", "octelium_node[request{id=1}]=trace"),
        ] {
            assert_eq!(parse_filter(text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_word_that_is_no_level_is_refused_with_those_that_are() {
        for text in ["verbose", "true", "verbose,h2=error"] {
            let error = parse_filter(text).unwrap_err().to_string();
            assert!(
                error.contains("isn't a log level: choose off, error, warn, info, debug, trace"),
                "{text}: {error}"
            );
        }
        assert!(parse_filter("octelium_node=verbose").unwrap_err().to_string().contains("is not a filter"));
    }
}
