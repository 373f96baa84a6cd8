//! Warns where a name outlives its resource, or is there before it, so that a namesake gets what was meant for another.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use octelium_api::{
    Kind, Object,
    control::revision::Source,
    grants::{self, Grant},
    validate::{self, OnDelete, Reference},
};
use octelium_consensus::{
    Stored,
    state::{Row, Term},
};

use super::{
    Id, Plan, Step, Warnings, key, rule_texts,
    search::{ReferrerSearch, Version, is_indexed},
};

/// The kinds with rules about callers.
const RULE_HOLDERS: [Kind; 5] = [Kind::Policy, Kind::Service, Kind::Namespace, Kind::Group, Kind::ClusterConfig];
/// There are many of these, and their rules are only about what they may call.
const CALLERS: [Kind; 2] = [Kind::User, Kind::Credential];

impl Plan {
    /// The resources that this change deletes, by their kinds and names.
    pub(super) fn deleted_names(&self) -> HashMap<(Kind, String), Id> {
        let deleted = self.steps.iter().filter_map(|(id, step)| match step {
            Step::Delete(delete) => Some(((id.0, delete.before.object.name().to_owned()), id.clone())),
            Step::Put(_) => None,
        });
        deleted.collect()
    }

    pub(super) fn may_show(&self, object: &Object) -> bool {
        self.limited_rights().is_none_or(|rights| rights.may_get(object))
    }

    /// A resource in a sentence for the actor.
    pub(super) fn mention(&self, object: &Object) -> String {
        match self.may_show(object) {
            true => format!("{} `{}`", object.kind(), object.name()),
            false => format!("a {} that you can't read", object.kind()),
        }
    }

    /// For the resources that a caller creates, changes or deletes. It comes after [`Self::end_grants`].
    pub(super) fn warn_of_namesakes(&self, warnings: &mut Warnings) {
        // Nobody reads those of a directory or a log-in, and each new User would cost a search of all rules.
        if self.is_restore || matches!(self.revision.source(), Source::Scim | Source::SelfService) {
            return;
        }
        let mut warn = |object: &Object, warning: String| {
            warnings.entry((object.kind(), object.uid().to_owned())).or_default().push(warning);
        };
        let created: Vec<_> = self.puts().filter(|put| put.before.is_none()).map(|put| &put.object).collect();
        let deleted = self.steps.values().filter_map(|step| match step {
            Step::Delete(delete) if !delete.cascaded => Some(&delete.before.object),
            _ => None,
        });
        let deleted: Vec<_> = deleted.collect();
        self.warn_of_missing_users(&mut warn);
        self.warn_of_waiting_grants(&created, &mut warn);
        self.warn_of_kept_names(&deleted, &mut warn);
        self.warn_of_rules(&[created, deleted].concat(), &mut warn);
    }

    /// Those of the rows of a kind that the actor may be told of, and perhaps more. Other teams cost an owner little.
    fn stored_in_sight(&self, kind: Kind, rows: &dyn Fn() -> Vec<Row>) -> impl Iterator<Item = Arc<Stored>> + use<> {
        let rows = match self.limited_rights().filter(|rights| !is_indexed(kind) && rights.lists_by_role(kind)) {
            Some(rights) => {
                rights.teams().flat_map(|team| self.state.rows_with_term(kind, Term::Namespace(team))).collect()
            }
            None => rows(),
        };
        rows.into_iter().map(|row| row.read())
    }

    /// A stored resource as it will be, if it stays and the actor may read it.
    fn shown_after(&self, stored: &Arc<Stored>) -> Option<Version<'_>> {
        self.after(stored.clone()).filter(|_| self.may_show(&stored.object))
    }

    fn warn_of_missing_users(&self, warn: &mut impl FnMut(&Object, String)) {
        for put in self.changed_documents().filter(|put| put.object.kind() == Kind::Namespace) {
            for Grant { list, grantee: (kind, name) } in grants::of(&put.object) {
                if kind == Kind::User && self.by_name(kind, &name).is_none() {
                    warn(
                        &put.object,
                        format!("{list}: there is no User `{name}` yet; whoever gets that name gets this too"),
                    );
                }
            }
        }
    }

    fn warn_of_waiting_grants(&self, created: &[&Object], warn: &mut impl FnMut(&Object, String)) {
        let created = by_name(created, &[Kind::User, Kind::Group, Kind::Namespace, Kind::Service]);
        let has_callers = created.keys().any(|(kind, _)| *kind != Kind::Service);
        let of_callers = [Kind::Budget, Kind::Service].into_iter().filter(|_| has_callers);
        let has_services = created.keys().any(|(kind, _)| *kind == Kind::Service);
        let kinds = [Kind::Namespace].into_iter().chain(of_callers).chain(has_services.then_some(Kind::Credential));
        // A key that has its grant as a rule is named with the other rules.
        let may_wait = |holder: &Arc<Stored>| key::spec(&holder.object).is_none_or(|spec| !spec.grants.is_empty());

        let search = ReferrerSearch::new(created.keys());
        for stored in
            kinds.flat_map(|kind| self.stored_in_sight(kind, &|| search.rows(&self.state, kind))).filter(may_wait)
        {
            let holder = &stored.object;
            let mut waiting = grants::of(holder);
            waiting.retain(|grant| created.contains_key(&grant.grantee));
            let Some(after) = waiting.first().and_then(|_| self.shown_after(&stored)) else { continue };
            for Grant { list, grantee } in grants::of(&after).iter().filter(|grant| waiting.contains(grant)) {
                let (kind, name) = (holder.kind(), holder.name());
                warn(
                    created[grantee],
                    format!("{kind} `{name}` already has this name in `{list}`, which now applies to it"),
                );
            }
        }
    }

    fn warn_of_kept_names(&self, deleted: &[&Object], warn: &mut impl FnMut(&Object, String)) {
        let deleted = by_name(deleted, &[Kind::User, Kind::Group, Kind::Service, Kind::Policy]);
        let search = ReferrerSearch::new(deleted.keys());
        let kinds = [Kind::Budget, Kind::Service].into_iter().filter(|_| !deleted.is_empty());
        let kinds = kinds.chain(deleted.keys().any(|(kind, _)| *kind == Kind::Service).then_some(Kind::Credential));
        let holders = kinds.flat_map(|kind| self.stored_in_sight(kind, &|| search.rows(&self.state, kind)));
        for holder in holders.filter(|it| search.may_contain(&it.object)).filter_map(|it| self.shown_after(&it)) {
            let holder = &*holder;
            let names = match holder.kind() {
                // A scope gives a namesake nothing.
                Kind::Credential => validate::names(holder, |on_delete| on_delete == OnDelete::Revoke),
                _ => validate::names(holder, |_| true),
            };
            for Reference { path, kind, name } in names {
                let Some(object) = deleted.get(&(kind, name)) else { continue };
                let holder = format!("{} `{}`", holder.kind(), holder.name());
                warn(
                    object,
                    format!("{holder} still names it in `{path}`, which will apply to a new one of that name"),
                );
            }
        }
    }

    /// A rule that is written together with a new resource is meant for it.
    fn warn_of_rules(&self, objects: &[&Object], warn: &mut impl FnMut(&Object, String)) {
        let mut named: HashMap<Id, &Object> = HashMap::new();
        for object in objects.iter().filter(|object| rule_texts::can_name(object.kind())) {
            named.extend(rule_texts::spellings(object).map(|text| ((object.kind(), text.to_owned()), *object)));
        }
        let is_called = named.keys().any(|(kind, _)| matches!(kind, Kind::Service | Kind::Namespace));
        let kinds = RULE_HOLDERS.into_iter().chain(CALLERS.into_iter().filter(|_| is_called));
        let found_in = |holder: &Object| -> BTreeSet<_> {
            let all = rule_texts::names(holder).into_iter().map(|(kind, text)| (kind, text.to_owned()));
            all.filter(|name| named.contains_key(name)).collect()
        };

        let search = ReferrerSearch::new(named.keys());
        let are_all_services = named.keys().all(|(kind, _)| *kind == Kind::Service);
        let rows = |kind| match kind {
            Kind::Service if are_all_services => self.state.rows_with_term(kind, Term::ServiceNameSign).collect(),
            _ => search.rows_with_rules(&self.state, kind),
        };
        let with_rules = |kind| self.stored_in_sight(kind, &|| rows(kind));
        for stored in kinds.filter(|_| !named.is_empty()).flat_map(with_rules) {
            let holder = &stored.object;
            let before = found_in(holder);
            let Some(after) = before.first().and_then(|_| self.shown_after(&stored)) else { continue };
            for key @ (kind, text) in before.intersection(&found_in(&after)) {
                let (object, rule) = (named[key], format!("a rule of {} `{}`", holder.kind(), holder.name()));
                let warning = match self.get(*kind, object.uid()) {
                    Some(_) => format!("{rule} already names `{text}`, and now applies to this {kind}"),
                    None => {
                        format!("{rule} still names `{text}`, and will apply to a new one of that name; edit that rule")
                    }
                };
                warn(object, warning);
            }
        }
    }
}

fn by_name<'a>(objects: &[&'a Object], kinds: &[Kind]) -> HashMap<(Kind, String), &'a Object> {
    let wanted = objects.iter().filter(|object| kinds.contains(&object.kind()));
    wanted.map(|object| ((object.kind(), object.name().to_owned()), *object)).collect()
}
