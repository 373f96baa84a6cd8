//! What an explanation says of the caller's key.

use octelium_api::{
    control::{
        Explanation,
        explanation::{Cause, Verdict},
    },
    manifest,
    source::Source,
};
use serde_json::Value;

use super::{Case, explanation::items, recorded::text, rights::Censor};

impl Case {
    /// Sentences about what narrows the key.
    pub(super) fn notes_on_key(&self, all: &Explanation, sources: &[Source], censor: &mut Censor<'_>) -> Vec<String> {
        let session = self.session.as_ref().filter(|_| !all.key.is_empty());
        let scope = match (&self.record, session.and_then(|session| session.credential.scope.as_deref())) {
            (Some(record), _) => scope_in_words("was", record.at("/key/scope")),
            (None, Some(scope)) if censor.shows_named("Credential", &all.key) => {
                scope_in_words("is", &manifest::message_to_json(scope))
            }
            (None, _) => None,
        };

        let mut notes = Vec::from_iter(scope);
        let is_denied_by_rules = all.verdict() == Verdict::Denied && all.cause() == Cause::Policy;
        let is_unadmitted = all.reason == "NO_POLICY_MATCH"
            || all.rules.iter().zip(sources).any(|(rule, source)| rule.is_deciding && source.is_allow());
        if is_denied_by_rules && is_unadmitted && session.is_some_and(|session| session.credential.only_narrows) {
            notes.push(
                "The key has no more than its User. Its scope, grants and ALLOW rules admit it nowhere.".to_owned(),
            );
        }
        notes
    }
}

/// `None` if its lists are empty.
fn scope_in_words(verb: &str, scope: &Value) -> Option<String> {
    let mut lists = Vec::new();
    for (member, noun) in [("services", "Services"), ("models", "models"), ("tools", "tools")] {
        let names: Vec<_> = items(&scope[member]).map(text).collect();
        lists.extend((!names.is_empty()).then(|| format!("the {noun} `{}`", names.join("`, `"))));
    }
    let rest = scope["namesLeftOut"].as_u64().map(|count| format!(" The record leaves out {count} more names."));
    (!lists.is_empty())
        .then(|| format!("The key {verb} limited to {}.{}", lists.join(" and "), rest.unwrap_or_default()))
}
