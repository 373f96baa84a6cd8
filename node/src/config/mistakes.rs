//! Explains what is wrong with a file of settings, as for manifests: the place, the setting, and what to write instead.

use clap::{Arg, Args, Command};
use octelium_api::suggest::did_you_mean;

use super::Settings;

/// The parser's complaint about `text`, which comes from `source`, in our words where those help more.
pub fn explain(source: &str, text: &str, error: &serde_saphyr::Error) -> String {
    let error = error.without_snippet();
    let words = error.to_string();
    let Some(at) = error.location().filter(|at| at.line() > 0) else {
        return format!("{source}: {words}");
    };
    let place = format!("{source}:{}:{}", at.line(), at.column());
    let known: Vec<(String, Arg)> = Settings::augment_args(Command::new("settings"))
        .get_arguments()
        .map(|argument| (camel_case(argument.get_id().as_str()), argument.clone()))
        .collect();
    if let serde_saphyr::Error::SerdeUnknownField { field: key, .. } = error {
        let hint = did_you_mean(key, known.iter().map(|(name, _)| name.as_str()));
        return format!("{place}: {key}: unknown setting{hint}");
    }
    if let serde_saphyr::Error::DuplicateMappingKey { key: Some(key), .. } = error {
        let first = text.lines().position(|line| line.split_once(':').is_some_and(|(found, _)| found.trim() == key));
        let first = first.map(|line| format!(", first in line {}", line + 1)).unwrap_or_default();
        return format!("{place}: {key}: is given twice{first}");
    }
    if let serde_saphyr::Error::MultipleDocuments { .. } = error {
        return format!("{place}: a second document begins here: settings must be one document, without `---`");
    }
    // Settings stand at the margin, each with its value or above it.
    let line = usize::try_from(at.line()).unwrap_or(usize::MAX);
    let above = text.lines().take(line).filter(|line| !line.starts_with([' ', '\t', '-', '#']));
    let found = above.last().and_then(|line| line.split_once(':')).and_then(|(key, value)| {
        let setting = known.iter().find(|(name, _)| name == key.trim())?;
        Some((setting, value.split(" #").next().unwrap_or_default().trim()))
    });
    let reason = words.split(" at line ").next().unwrap_or_default();
    let reason = reason.replace("string scalar", "text").replace("sequence start", "a list");
    let reason = reason.replace("mapping start", "settings, like `domain: example.com`");
    let Some(((name, argument), value)) = found else { return format!("{place}: {reason}") };
    if value.is_empty() || value.starts_with(['[', '{']) {
        format!("{place}: {name}: {reason}")
    } else if argument.get_value_delimiter().is_some() {
        let value = match value.parse::<u16>() {
            Ok(port) if name == "listen" => format!("https://0.0.0.0:{port}"),
            _ => value.to_owned(),
        };
        format!("{place}: {name}: expected a list, like `[{value}]`")
    } else if argument.get_value_names().is_some_and(|names| names.iter().any(|name| name == "N")) {
        format!("{place}: {name}: expected a whole number, found `{value}`")
    } else if argument.get_value_names().is_some_and(|names| names.iter().any(|name| name == "BOOL")) {
        format!("{place}: {name}: expected `true` or `false`, found `{value}`")
    } else {
        format!("{place}: {name}: {reason}")
    }
}

fn camel_case(id: &str) -> String {
    let mut parts = id.split('_');
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (first, rest) = part.split_at(1);
        name.push_str(&first.to_uppercase());
        name.push_str(rest);
    }
    name
}
