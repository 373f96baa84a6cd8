//! The call of a tool from an API. Its MCP Service decides the call, and then the API's Service the request that it becomes.

use octelium_api::control::{Explanation, explanation::Verdict};
use octelium_policy::{McpField, Request, Value};

use super::{Case, Decided, Rights, rules::RULES_MAX};

/// Of two verdicts, the one that weighs more is that of both.
fn weight(verdict: Verdict) -> u8 {
    match verdict {
        Verdict::Allowed => 0,
        Verdict::NeedsApproval => 1,
        Verdict::Unknown => 2,
        Verdict::Denied | Verdict::Refused | Verdict::Failed => 3,
    }
}

fn is_final(verdict: Verdict) -> bool {
    weight(verdict) > weight(Verdict::Unknown)
}

impl Case {
    /// What gates and rules decide, at each Service that the request gets to.
    pub fn decide(&self) -> Decided {
        let first = self.decide_here();
        let second = match (&self.next, &self.seen.obstacle) {
            _ if is_final(first.verdict) => return first,
            (Some(next), _) => next.decide_here(),
            // The call makes no request, so the API's rules weren't asked. That must not pass for their consent.
            (None, Some(obstacle)) if self.is_for_api() => {
                return Decided::plain(Verdict::Refused, obstacle.code.text());
            }
            (None, _) => return first,
        };
        let (mut both, other) = match weight(second.verdict) >= weight(first.verdict) {
            true => (second, first),
            false => (first, second),
        };
        if both.verdict == other.verdict {
            both.other_rules.extend(other.rules().cloned());
            add_new(&mut both.unknown, other.unknown);
        }
        both
    }

    fn is_for_api(&self) -> bool {
        let Ok(Value::String(name)) = self.seen.request.mcp(McpField::Server) else { return false };
        let config = self.seen.config.as_ref().or_else(|| self.route.as_ref()?.config.as_ref());
        let server = config.and_then(|config| config.servers.as_ref()?.named(name.as_bytes()));
        server.is_some_and(|server| server.service.is_some())
    }

    /// Explains it to a caller with these rights. Whoever gets that of a record must be allowed to read records.
    pub fn explain(&self, rights: &Rights) -> Explanation {
        let first = self.explain_here(rights);
        match self.next.as_ref().filter(|_| !is_final(first.verdict())) {
            Some(next) => {
                Explanation { present: self.decide().verdict.into(), ..join(first, next.explain_here(rights)) }
            }
            None => first,
        }
    }
}

/// The request and the caller of the first, the way of the second, and the rules of both.
fn join(mut all: Explanation, mut second: Explanation) -> Explanation {
    // Only those who may read the Service are told its operation.
    if !second.operation.is_empty() {
        all.notes.push(format!("The tool sends `{} {}` to Service `{}`.", second.method, second.path, second.service));
    }
    (all.summary, second.summary) = (placed(&all), placed(&second));
    if weight(second.verdict()) >= weight(all.verdict()) {
        std::mem::swap(&mut all.summary, &mut second.summary);
        (all.verdict, all.cause, all.advice) = (second.verdict, second.cause, second.advice);
        (all.reason, all.code, all.detail, all.status) = (second.reason, second.code, second.detail, second.status);
    }
    all.notes.push(second.summary);
    (all.operation, all.config, all.upstreams) = (second.operation, second.config, second.upstreams);
    all.rules.extend(second.rules);
    all.rules.drain(..all.rules.len().saturating_sub(RULES_MAX));
    add_new(&mut all.notes, second.notes);
    add_new(&mut all.unknown, second.unknown);
    add_new(&mut all.withheld, second.withheld);
    all
}

/// Its summary, with its Service.
fn placed(Explanation { service, summary, .. }: &Explanation) -> String {
    let (initial, rest) = summary.split_at_checked(1).unwrap_or_default();
    format!("At Service `{service}`, {}{rest}", initial.to_ascii_lowercase())
}

pub(super) fn add_new<T: PartialEq>(all: &mut Vec<T>, more: Vec<T>) {
    for one in more {
        if !all.contains(&one) {
            all.push(one);
        }
    }
}
