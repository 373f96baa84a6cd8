//! A model's identity is its provider, and the name that the provider is asked for. Many names that callers ask for can lead to it.
//! Budgets, `allow`s and scopes all resolve names here, with the lookup that routes a call.

use std::{borrow::Cow, sync::Arc};

use octelium_policy::Value;

use super::{ModelName, ModelRoute, Models, Target};
use crate::router::Route;

/// A provider's model, as a name has led to it.
pub struct Resolved<'a> {
    /// The configuration's models.
    pub models: &'a Models,
    /// The entry for the name.
    pub entry: &'a ModelRoute,
    /// One of that entry's targets.
    pub target: &'a Target,
    /// What the provider is asked for.
    pub sent: Cow<'a, str>,
}

/// All that a target can ask its provider for.
#[derive(Clone, Copy)]
pub(super) enum Pattern<'a> {
    Name(&'a str),
    /// What a wildcard has matched, between these.
    Between(&'a str, &'a str),
}

impl<'a> Pattern<'a> {
    pub fn of(entry: &'a ModelRoute, target: &'a Target) -> Self {
        match (&target.model, entry.prefix()) {
            (ModelName::Fixed(name), _) => Self::Name(name),
            (ModelName::Matched { around: [before, after], .. }, _) => Self::Between(before, after),
            (ModelName::Asked | ModelName::Eval(_), Some(prefix)) => Self::Between(prefix, ""),
            (ModelName::Asked | ModelName::Eval(_), None) => Self::Name(&entry.name),
        }
    }

    /// What a wildcard's `*` must match to stay within `narrower`. `None` if that isn't a part of it.
    pub fn within<'n>(self, narrower: Pattern<'n>) -> Option<Pattern<'n>> {
        let Self::Between(before, after) = self else { return None };
        Some(match narrower {
            Pattern::Name(name) => Pattern::Name(strip_suffix(strip_prefix(name, before)?, after)?),
            Pattern::Between(start, _) => Pattern::Between(strip_prefix(start, before)?, ""),
        })
    }

    /// Whether a provider would take `sent` for one of these models. They ignore case, and accept a qualifier such as `models/` or
    /// `eu.` before a name, and a date or a tag after it.
    pub fn has(self, sent: &str) -> bool {
        let qualified = sent.match_indices(['/', '.']).map(|(at, _)| &sent[at + 1..]);
        [sent].into_iter().chain(qualified).any(|rest| match self {
            Self::Name(name) => strip_prefix(rest, name).is_some_and(is_version),
            Self::Between(start, _) => strip_prefix(rest, start).is_some(),
        })
    }
}

impl PartialEq for Pattern<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Name(own), Self::Name(other)) => own.eq_ignore_ascii_case(other),
            (Self::Between(start, end), Self::Between(before, after)) => {
                start.eq_ignore_ascii_case(before) && end.eq_ignore_ascii_case(after)
            }
            _ => false,
        }
    }
}

/// Equal for targets that ask one provider for the same models.
pub(super) fn key(entry: &ModelRoute, target: &Target) -> String {
    let pattern = match Pattern::of(entry, target) {
        Pattern::Name(name) => name.to_owned(),
        Pattern::Between(before, after) => [before, "*", after].concat(),
    };
    [&target.provider, "/", &pattern.to_ascii_lowercase()].concat()
}

fn strip_prefix<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

fn strip_suffix<'t>(text: &'t str, suffix: &str) -> Option<&'t str> {
    let (rest, end) = text.split_at_checked(text.len().checked_sub(suffix.len())?)?;
    end.eq_ignore_ascii_case(suffix).then_some(rest)
}

/// Whether it is empty, or like `-latest`, `-001`, `-2026-01-01` or `:free`.
fn is_version(suffix: &str) -> bool {
    let untagged = suffix.split([':', '@']).next().unwrap_or_default();
    let is_date = |digits: &str| {
        digits.bytes().take_while(u8::is_ascii_digit).count() >= 3
            && digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-')
    };
    untagged.is_empty() || untagged.eq_ignore_ascii_case("-latest") || untagged.strip_prefix('-').is_some_and(is_date)
}

/// A name without its path and its version.
fn bare(name: &str) -> &str {
    let name = name.rsplit('/').next().unwrap_or_default();
    name.match_indices(['-', ':', '@']).find(|(at, _)| is_version(&name[*at..])).map_or(name, |(at, _)| &name[..at])
}

/// Whether a provider may serve the model `named` when it is asked for `sent`. A name without a date stands for the newest one, but
/// a tag such as `:70b` may tell two models apart.
fn is_same(named: &str, sent: &str) -> bool {
    let named = strip_suffix(named, ":latest").or_else(|| strip_suffix(named, "-latest")).unwrap_or(named);
    let undated = strip_suffix(sent, "-latest").unwrap_or(sent);
    Pattern::Name(named).has(sent) || !named.contains(':') && Pattern::Name(undated).has(named)
}

impl Models {
    /// The providers' models behind a name, in the order of their targets.
    pub fn resolve<'a>(&'a self, asked: &'a str) -> impl Iterator<Item = Resolved<'a>> + Clone {
        self.find(asked).into_iter().flat_map(move |entry| {
            entry.targets.iter().map(move |target| Resolved {
                models: self,
                entry,
                target,
                sent: target.model_for(asked),
            })
        })
    }

    /// Whether it is only a fallback of this entry, and the first choice of another.
    fn is_borrowed(&self, entry: &ModelRoute, target: &Arc<Target>) -> bool {
        let is_first = entry.targets.first().is_some_and(|first| Arc::ptr_eq(first, target));
        !is_first && self.first_choices.contains(&key(entry, target))
    }
}

impl Resolved<'_> {
    /// Its names at its provider and in the catalog.
    fn names(&self) -> impl Iterator<Item = &str> {
        [&*self.sent].into_iter().chain(self.target.base_model.as_deref())
    }

    /// Whether a limit on `listed`, which may end with `*`, is a limit on this model.
    pub fn is_behind(&self, listed: &str) -> bool {
        let start = listed.strip_suffix('*');
        let found = self.models.find(listed);
        let is_alias = found
            .is_some_and(|entry| entry.targets.iter().all(|it| it.has_one_model && it.model_for(listed) != listed));
        let is_own_name = |name: &str| match start {
            Some(start) => Pattern::Between(start, "").has(name),
            // The prefix of `openai/gpt-5` chooses a provider, so that name isn't another one's `gpt-5`.
            None if found.is_some() && listed.contains('/') => Pattern::Name(listed).has(name),
            None => is_same(listed, name),
        };
        if !is_alias && self.names().any(is_own_name) {
            return true;
        }

        let narrower =
            start.into_iter().flat_map(|start| self.models.routes.iter().filter(move |it| it.name.starts_with(start)));
        let mut entries =
            found.map(|entry| (entry, listed)).into_iter().chain(narrower.map(|entry| (entry, &*entry.name)));
        entries.any(|(entry, name)| {
            entry.targets.iter().any(|it| self.is_served_by(it, name) && !self.models.is_borrowed(entry, it))
        })
    }

    fn is_served_by(&self, target: &Target, listed: &str) -> bool {
        if target.provider != self.target.provider && target.account != self.target.account {
            return false;
        }
        let named = target.model_for(listed);
        match named.split_once('*') {
            Some((start, _)) => Pattern::Between(start, "").has(&self.sent),
            None => is_same(&named, &self.sent),
        }
    }

    /// Whether `listed` spells out exactly this model. An alias doesn't: it may have limits and guards that the model's own name lacks.
    pub fn is_spelled_by(&self, listed: &str) -> bool {
        self.models.resolve(listed).next().is_some_and(|other| {
            let is_covered =
                other.sent.strip_suffix('*').map_or(other.sent == self.sent, |start| self.sent.starts_with(start));
            let is_spelled = listed.strip_suffix(&*other.sent).is_some_and(|it| it.is_empty() || it.ends_with('/'));
            is_covered && is_spelled && other.target.provider == self.target.provider
        })
    }
}

impl<'a> Resolved<'a> {
    /// The names by which callers ask this model's provider for `model`, each with what it resolves to. An alias that only falls back
    /// to it is none of them.
    pub fn names_beside(&self, model: &'a str) -> Vec<(String, Self)> {
        let mut names = Vec::new();
        for entry in &self.models.routes {
            let targets = entry.targets.iter().enumerate();
            for (place, target) in targets.filter(|(_, target)| target.provider == self.target.provider) {
                let name = target.asked_for(entry, model).unwrap_or_else(|| entry.name.to_string());
                let is_reached = self.models.find(&name).is_some_and(|found| Arc::ptr_eq(found, entry));
                let sent = target.model_for(&name);
                if is_reached && is_same(&sent, model) && (place == 0 || name.ends_with(&*sent)) {
                    names.push((name, Resolved { models: self.models, entry, target, sent: model.into() }));
                }
            }
        }
        names
    }
}

impl Route {
    /// The providers' models behind a name in any configuration, since rules are asked before one is chosen.
    pub fn resolve<'a>(&'a self, asked: &'a str) -> impl Iterator<Item = Resolved<'a>> {
        self.models().flat_map(move |models| models.resolve(asked))
    }

    /// `ctx.request.llm.providerModels`.
    pub fn provider_models(&self, asked: &str) -> Value {
        let mut names = Vec::new();
        for model in self.resolve(asked).filter(|_| !asked.is_empty()) {
            names.extend(model.names().flat_map(|name| [name, bare(name)]).map(str::to_ascii_lowercase));
        }
        names.sort_unstable();
        names.dedup();
        Value::list(names.iter().map(Value::string).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_one_model_are_the_same_and_its_siblings_are_not() {
        for (named, same, others) in [
            (
                "gpt-5",
                "GPT-5 models/gpt-5 eu.gpt-5 gpt-5-2026-01-01 gpt-5:free gpt-5@1",
                "gpt-5-mini gpt-5.1 gpt-5-1 xgpt-5 gpt-ä",
            ),
            ("claude-4-20260101", "claude-4 claude-4-latest", "claude claude-4-20250101"),
            ("llama3:70b", "LLAMA3:70b", "llama3 llama3:8b"),
            ("llama3:latest", "llama3", "llama"),
        ] {
            same.split(' ').for_each(|sent| assert!(is_same(named, sent), "{named} {sent}"));
            others.split(' ').for_each(|sent| assert!(!is_same(named, sent), "{named} {sent}"));
        }
        assert_eq!(["models/gpt-4.1-2026-01-01:free", "gpt-5-mini"].map(bare), ["gpt-4.1", "gpt-5-mini"]);
    }
}
