//! Tips for a mistyped command line. A tip is a guess, so it never names anything that deletes, ends or overwrites.

use clap::{
    Error,
    builder::StyledStr,
    error::{ContextKind, ContextValue},
};

/// The commands and flags that are never suggested.
const DESTRUCTIVE: &[&str] = &[
    "approve",
    "del",
    "delete",
    "delete-cluster",
    "disconnect",
    "drain",
    "lock",
    "logout",
    "purge",
    "reject",
    "remove",
    "reset",
    "restore",
    "revoke",
    "rm",
    "--all",
    "--end-sessions",
    "--force",
    "--logout",
    "--prune",
    "--reject",
    "--reset",
    "--rotate",
    "--take-over",
    "--unlink",
    "--yes",
];

/// Commands of other tools, and what does their job here.
const EQUIVALENTS: &[(&[&str], &str)] = &[
    (&["list", "ls", "show"], "`octeliumctl get KIND` lists resources"),
    (&["annotate", "label", "patch", "scale", "set"], "`octeliumctl edit KIND NAME` changes a resource"),
    (&["expose", "policy", "replace", "run", "service", "svc"], "write a manifest and run `octeliumctl apply -f FILE`"),
    (&["cluster-info", "nodes"], "`octeliumctl cluster status` lists the nodes"),
    (&["port-forward", "proxy"], "`octelium connect --publish SERVICE:PORT` forwards a local port to a Service"),
    (&["get-contexts"], "`octeliumctl config get-clusters` lists the clusters"),
    (&["use-context"], "`octeliumctl config use-cluster NAME` selects a cluster"),
    (&["current-context"], "`octeliumctl config current` prints the current cluster"),
];

/// `error` without destructive suggestions, and with the equivalent of a command from another tool.
pub fn revise(mut error: Error) -> Error {
    let is_safe = |text: &str| !text.split([' ', '\'']).any(|word| DESTRUCTIVE.contains(&word));
    if let Some(ContextValue::Strings(mut commands)) = error.remove(ContextKind::SuggestedSubcommand) {
        commands.retain(|command| is_safe(command));
        if !commands.is_empty() {
            error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(commands));
        }
    }
    if error.get(ContextKind::SuggestedArg).is_some_and(|flag| !is_safe(&flag.to_string())) {
        error.remove(ContextKind::SuggestedArg);
        // The usage line contains the suggested flag too.
        error.remove(ContextKind::Usage);
    }
    let mut tips = match error.remove(ContextKind::Suggested) {
        Some(ContextValue::StyledStrs(tips)) => tips,
        _ => Vec::new(),
    };
    tips.retain(|tip| is_safe(&tip.to_string()));
    if let Some(tip) = equivalent(&error) {
        error.remove(ContextKind::SuggestedSubcommand);
        tips = vec![StyledStr::from(tip)];
    }
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}

fn equivalent(error: &Error) -> Option<&'static str> {
    let is_in_create = error.get(ContextKind::Usage).is_some_and(|usage| usage.to_string().contains(" create "));
    if is_in_create && error.get(ContextKind::InvalidArg).is_some_and(|flag| flag.to_string() == "-f") {
        return Some("`octeliumctl apply -f FILE` creates resources from manifests");
    }
    let typed = error.get(ContextKind::InvalidSubcommand)?.to_string();
    EQUIVALENTS.iter().find(|(commands, _)| commands.contains(&typed.as_str())).map(|(_, tip)| *tip)
}
