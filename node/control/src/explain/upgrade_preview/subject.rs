//! What the predicates of changes can ask about a resource.

mod apis;
mod rules;

use std::{borrow::Cow, collections::HashSet, sync::Arc};

use octelium_actors::{router::Route, sessions::makers::Maker};
use octelium_api::{Kind, Object, budget, core, name, scope};
use octelium_consensus::{State, Stored, state::Term};
use serde_json::{Map, Value};

pub(super) use self::rules::Rule;
use super::Release;

/// The fields whose keys and values an administrator chooses freely.
const FREE_FORM: [&str; 2] = ["attrs", "defaults"];

pub(super) struct Subject<'a> {
    pub stored: &'a Arc<Stored>,
    /// Fields that have their default are absent.
    pub manifest: Value,
    pub state: &'a State,
    /// The release that the cluster runs.
    pub release: Release,
    /// Set for a Service.
    pub route: Option<&'a Route>,
    /// Compiles a Service that this one names.
    pub compile: &'a dyn Fn(&str) -> Option<Route>,
    pub is_accidental_administrator: bool,
    /// The names of the Services that serve models. For a Service, only those up to itself.
    pub model_services: &'a HashSet<String>,
}

impl Subject<'_> {
    pub fn is(&self, kind: Kind) -> bool {
        self.stored.object.kind() == kind
    }

    pub fn objects(&self) -> impl Iterator<Item = &Map<String, Value>> {
        descendants(&self.manifest["spec"]).filter_map(Value::as_object)
    }

    /// The values of a field, at any depth.
    pub fn values(&self, field: &str) -> impl Iterator<Item = &Value> {
        self.objects().filter_map(move |object| object.get(field))
    }

    /// Whether it sets any of these fields, at any depth.
    pub fn has(&self, fields: &[&str]) -> bool {
        fields.iter().any(|field| self.values(field).next().is_some())
    }

    /// Whether a field has or lists this value.
    pub fn has_value(&self, field: &str, wanted: &str) -> bool {
        let lists = |value: &Value| value.as_array().is_some_and(|items| items.iter().any(|item| item == wanted));
        self.values(field).any(|value| value == wanted || lists(value))
    }

    pub fn mentions(&self, words: &[&str]) -> bool {
        mentions(&self.manifest["spec"], words)
    }

    pub fn serves_models(&self) -> bool {
        self.route.is_some_and(|route| route.llm.is_some())
    }

    pub fn is_of_team(&self) -> bool {
        self.state.team_of(&self.stored.object).is_some()
    }

    pub fn has_maker_who_left(&self) -> bool {
        Maker::all_of(self.state, &self.stored.object).is_some_and(|makers| makers.iter().any(Maker::has_left))
    }

    /// Whether it is a key whose scope is written as rules.
    pub fn has_generated_scope(&self) -> bool {
        let Object::Credential(core::Credential { spec: Some(spec), .. }) = &self.stored.object else { return false };
        matches!(scope::as_data(spec), Cow::Owned(_))
    }

    /// Whether it is a Budget, or has a `tokenRateLimit`, that says nothing about a lost quorum.
    pub fn has_default_budget(&self) -> bool {
        let own = self.is(Kind::Budget).then(|| &self.manifest["spec"]);
        own.into_iter().chain(self.values("tokenRateLimit")).any(|limit| {
            let is_silent =
                ["onUnavailable", "isCeiling", "isShadow", "mode"].iter().all(|field| limit[field].is_null());
            is_silent && limit["estimate"] != "BOUND"
        })
    }

    /// Whether it is a Group's Budget with a `total`, and one of that Group is in a team whose Budget replaces that.
    pub fn is_replaced_by_team(&self) -> bool {
        let Some(budget::Subject::Group(group)) = with_total(&self.stored.object) else { return false };
        let has_total = |team: &Arc<Stored>| {
            let mut budgets =
                self.state.with_term(Kind::Budget, Term::BudgetOf(budget::Subject::Team(team.object.name())));
            budgets.any(|it| name::suffix(it.object.name()).is_none() && with_total(&it.object).is_some())
        };

        self.state.rows_with_term(Kind::User, Term::Names(Kind::Group, group)).map(|row| row.read()).any(|user| {
            let Object::User(core::User { spec: Some(spec), .. }) = &user.object else { return false };
            spec.groups.iter().any(|own| own == group)
                && self.state.memberships(user.object.name(), &spec.groups).into_iter().any(has_total)
        })
    }
}

/// A value, and everything within it.
fn descendants(value: &Value) -> impl Iterator<Item = &Value> {
    let mut pending = vec![value];
    std::iter::from_fn(move || {
        let value = pending.pop()?;
        let members = value.as_object().into_iter().flatten();
        pending.extend(members.filter(|(key, _)| !FREE_FORM.contains(&key.as_str())).map(|(_, member)| member));
        pending.extend(value.as_array().into_iter().flatten());
        Some(value)
    })
}

/// Whether an expression, script or other text contains any of these, in any letter case. `a["b"]` and `a.?b` count as `a.b`.
fn mentions(value: &Value, words: &[&str]) -> bool {
    descendants(value).filter_map(Value::as_str).any(|text| {
        let text = text.to_ascii_lowercase().replace('[', ".").replace(['"', '\'', ']', '?'], "");
        words.iter().any(|word| text.contains(&word.to_ascii_lowercase()))
    })
}

/// Whom a Budget is for, if it enforces a `total`.
fn with_total(object: &Object) -> Option<budget::Subject<'_>> {
    let Object::Budget(core::Budget { spec: Some(spec), .. }) = object else { return None };
    (!spec.total.is_empty() && !spec.is_shadow).then(|| budget::Subject::of(spec))
}
