//! Guards of models and MCP servers. Regular expressions and the names of secrets' forms are read where they are compiled.

use std::{collections::HashSet, time::Duration};

use super::{Report, access};
use crate::{
    config::{self, all as configs},
    core::service::{
        Spec,
        spec::{
            Config, Mode,
            config::{
                http::plugin::Phase,
                llm::plugin::guardrail::{
                    External, Leg, Pattern,
                    external::Format,
                    pattern::{Action, Match, replace},
                },
            },
        },
    },
    duration,
    guard::{Guard, of_models, of_tools},
};

const GUARDS_MAX: usize = 32;
const PATTERNS_MAX: usize = 64;
const CHUNK_MAX: u32 = 100_000;

/// Whether a guard names this configuration as its moderation service.
pub(super) fn is_service(spec: &Spec, name: &str) -> bool {
    let mut guards = configs(spec).flat_map(|(_, config)| of_models(config).chain(of_tools(config)));
    guards.any(|guard| guard.external.is_some_and(|external| external.config == name))
}

/// Checks a Service in the [long form](crate::long_form).
pub(super) fn check(spec: &Spec, report: &mut Report) {
    for (path, config) in configs(spec) {
        if let Some(guard) = of_models(config).chain(of_tools(config)).nth(GUARDS_MAX) {
            report.add(&format!("{path}.{}", guard.path), format!("a configuration has at most {GUARDS_MAX} guards"));
            continue;
        }
        for guard in of_models(config) {
            check_guard(&format!("{path}.{}", guard.path), &guard, spec, report);
        }
        let mut seen = HashSet::new();
        for guard in of_tools(config) {
            let path = format!("{path}.{}", guard.path);
            // In mode MCP, what all plugins have is checked with `http.plugins`.
            if spec.mode() != Mode::Mcp {
                report.plain_name(&format!("{path}.name"), guard.name);
                access::condition(&format!("{path}.condition"), guard.condition, report);
                if !seen.insert(guard.name) {
                    report.add(&format!("{path}.name"), "is given twice");
                }
            }
            if guard.external.is_some_and(|external| external.chunk > 0) {
                report.add(&format!("{path}.guardrail.external.chunk"), "is for models; a message is judged whole");
            }
            if guard.external.is_some_and(|external| external.parallel) {
                report
                    .add(&format!("{path}.guardrail.external.parallel"), "is for models; a tool call can't be undone");
            }
            if is_idle(&guard) {
                report.add(
                    &format!("{path}.guardrail.leg"),
                    "has none of these `scopes`; only arguments are in a REQUEST",
                );
            }
            check_guard(&path, &guard, spec, report);
        }
    }
}

/// Whether a guard of MCP would never see a text.
fn is_idle(guard: &Guard<'_>) -> bool {
    let is_on_other_leg = |scope: &&str| match guard.leg {
        _ if matches!(*scope, "SCOPE_UNSET" | "ALL") => false,
        Leg::Unset | Leg::Request => *scope != "TOOL_ARGUMENTS",
        Leg::Response => *scope == "TOOL_ARGUMENTS",
        Leg::Both => false,
    };
    !guard.scopes.is_empty() && guard.scopes.iter().all(is_on_other_leg)
}

fn check_guard(path: &str, guard: &Guard<'_>, spec: &Spec, report: &mut Report) {
    if guard.phase == Phase::PreAuth {
        report.add(&format!("{path}.phase"), "a guard needs the body, which is read after authentication");
    }
    let path = format!("{path}.guardrail");
    if guard.patterns.is_empty() && guard.external.is_none() {
        report.add(&path, "needs `patterns` or `external`");
    }
    report.count(&format!("{path}.scopes"), guard.scopes.len(), 8);
    report.length(&format!("{path}.denyMessage"), guard.deny_message, 1024);
    if report.count(&format!("{path}.patterns"), guard.patterns.len(), PATTERNS_MAX) {
        for (index, one) in guard.patterns.iter().enumerate() {
            pattern(&format!("{path}.patterns[{index}]"), one, report);
        }
    }
    if let Some(block) = guard.external {
        external(&format!("{path}.external"), block, spec, report);
    }
}

fn pattern(path: &str, pattern: &Pattern, report: &mut Report) {
    match &pattern.r#match {
        None => report.add(path, "needs `regex`, `type` or `secrets`"),
        Some(Match::Regex(text)) if text.is_empty() => report.add(&format!("{path}.regex"), "is empty"),
        Some(Match::Regex(text)) => report.length(&format!("{path}.regex"), text, 1024),
        Some(Match::Type(0)) => report.add(&format!("{path}.type"), "missing: EMAIL, CREDIT_CARD, IBAN or US_SSN"),
        Some(Match::Type(_)) => {}
        Some(Match::Secrets(secrets)) => {
            report.count(&format!("{path}.secrets.excludeRules"), secrets.exclude_rules.len(), 64);
        }
    }
    let at = format!("{path}.replace");
    match (pattern.action() == Action::Replace, pattern.replace.as_ref().map(|replace| &replace.r#type)) {
        (false, None) => {}
        (false, Some(_)) => report.add(&at, "needs `action: REPLACE`"),
        (true, None | Some(None)) => report.add(&at, "needs `value`, `eval` or `opa`"),
        (true, Some(Some(replace::Type::Value(text)))) => report.length(&format!("{at}.value"), text, 256),
        (true, Some(Some(replace::Type::Eval(text)))) => {
            access::expression(&format!("{at}.eval"), text, access::EXPRESSION_BYTES_MAX, report);
        }
        (true, Some(Some(replace::Type::Opa(text)))) => {
            access::expression(&format!("{at}.opa"), text, access::OPA_BYTES_MAX, report);
        }
    }
}

fn external(path: &str, external: &External, spec: &Spec, report: &mut Report) {
    let (at, name) = (format!("{path}.config"), &external.config);
    report.plain_name(&at, name);
    let has_upstream = |config: &Config| config.upstream.is_some();
    if crate::name::is_plain(name) && !config::effective(spec, name).as_ref().is_some_and(has_upstream) {
        report.add(&at, format!("there is no configuration `{name}` with an `upstream`"));
    }
    if external.format() == Format::Unset {
        report.add(&format!("{path}.format"), "missing: OPENAI_MODERATION or WEBHOOK");
    }
    let timeout = external.timeout.as_ref().map(duration::to_std);
    if timeout.is_some_and(|time| time.is_none_or(|time| time.is_zero() || time > Duration::from_secs(60))) {
        report.add(&format!("{path}.timeout"), "must be from 1 millisecond to 1 minute");
    }
    if external.chunk > CHUNK_MAX {
        report.add(&format!("{path}.chunk"), format!("is {}; at most {CHUNK_MAX}", external.chunk));
    }
}
