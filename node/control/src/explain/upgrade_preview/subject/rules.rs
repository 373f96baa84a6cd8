//! Questions about the rules, requirements and plugins within a resource.

use octelium_api::Kind;
use octelium_consensus::{Row, state::Term};
use serde_json::Value;

use super::{FREE_FORM, Subject, mentions};

/// The fields that decide which requests an object applies to, or what it does with them.
const DECIDING: [&str; 5] = ["condition", "when", "eval", "opa", "lua"];
/// The plugins whose view of a request no text of the manifest shows.
const OPAQUE: [&str; 3] = ["extProc", "externalAuthorization", "jsonSchema"];
/// Parts of the names of the routes that generate text.
const GENERATING_ROUTES: [&str; 6] = ["chat", "completions", "messages", "responses", "generate_content", "converse"];

/// A part of a resource that looks at requests, such as a rule, a requirement or a plugin.
pub struct Rule<'a> {
    /// As in a manifest: `spec.rules[0]`.
    pub path: String,
    value: &'a Value,
}

impl Rule<'_> {
    /// Whether it tells the routes that generate text apart, unless it clearly denies `COMPLETIONS`.
    pub fn selects_generating_routes(&self) -> bool {
        mentions(self.value, &[".route"]) && mentions(self.value, &GENERATING_ROUTES) && !self.denies("COMPLETIONS")
    }

    /// Whether it is a DENY rule that has this word, and no negation.
    fn denies(&self, word: &str) -> bool {
        let text = self.value["condition"].to_string();
        let words: Vec<_> = text.split(|sign: char| !sign.is_ascii_alphanumeric() && sign != '_').collect();
        let has_negation = text.contains('!') || words.iter().any(|word| matches!(*word, "not" | "none" | "false"));
        self.value["effect"] == "DENY" && words.contains(&word) && !has_negation
    }

    /// Whether it may depend on a request's path, or on the format of its body.
    pub fn reads_path_or_body(&self) -> bool {
        mentions(self.value, &[".path", ".uri", ".body", "RequestBody"])
            || OPAQUE.iter().any(|plugin| self.value.get(plugin).is_some())
    }
}

impl Subject<'_> {
    /// The rules that may apply to a request for a model.
    pub fn rules_for_models(&self) -> Vec<Rule<'_>> {
        let mut found = Vec::new();
        if self.may_cover_models() {
            collect(&self.manifest["spec"], "spec".to_owned(), &mut found);
        }
        found
    }

    fn may_cover_models(&self) -> bool {
        match self.stored.object.kind() {
            Kind::Service => self.serves_models(),
            // Their conditions see log-ins and events.
            Kind::IdentityProvider | Kind::Notifier => false,
            Kind::Policy if self.is_only_for_other_services() => false,
            _ => !self.model_services.is_empty(),
        }
    }

    /// Whether it is a Policy that is attached only to Services without models.
    fn is_only_for_other_services(&self) -> bool {
        let term = Term::Names(Kind::Policy, self.stored.object.name());
        let mut holders = Kind::WRITTEN.into_iter().flat_map(|kind| self.state.rows_with_term(kind, term)).peekable();
        let is_other_service =
            |holder: Row| holder.kind() == Kind::Service && !self.model_services.contains(holder.read().object.name());
        holders.peek().is_some() && holders.all(is_other_service)
    }
}

fn collect<'a>(value: &'a Value, path: String, found: &mut Vec<Rule<'a>>) {
    match value {
        Value::Object(members) if DECIDING.iter().chain(&OPAQUE).any(|field| members.contains_key(*field)) => {
            found.push(Rule { path, value });
        }
        Value::Object(members) => {
            for (key, member) in members.iter().filter(|(key, _)| !FREE_FORM.contains(&key.as_str())) {
                collect(member, format!("{path}.{key}"), found);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect(item, format!("{path}[{index}]"), found);
            }
        }
        _ => {}
    }
}
