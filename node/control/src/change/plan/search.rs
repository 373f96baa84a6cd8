//! Finds the resources that a change bears on, by the state's indexes. They are read one at a time, and none stays decoded.

use std::{collections::HashSet, ops::Deref, sync::Arc};

use memchr::memmem::Finder;
use octelium_api::{Kind, Object, budget::Subject, name};
use octelium_consensus::{
    State, Stored,
    state::{Row, Term, is_compressed},
};

use super::{Id, Plan, Step};

/// Stored forms are searched for at most this many names.
const NAMES_SEARCHED_MAX: usize = 16;

/// A resource as it will be.
pub(super) enum Version<'p> {
    Planned(&'p Object),
    Stored(Arc<Stored>),
}

impl Deref for Version<'_> {
    type Target = Object;

    fn deref(&self) -> &Object {
        match self {
            Self::Planned(object) => object,
            Self::Stored(stored) => &stored.object,
        }
    }
}

impl Plan {
    /// What becomes of a stored resource. `None` if it is deleted.
    pub(super) fn after(&self, stored: Arc<Stored>) -> Option<Version<'_>> {
        match self.steps.get(&(stored.object.kind(), stored.object.uid().to_owned())) {
            Some(Step::Put(put)) => Some(Version::Planned(&put.object)),
            Some(Step::Delete(_)) => None,
            None => Some(Version::Stored(stored)),
        }
    }

    /// As [`Self::by_name`].
    pub(super) fn read(&self, kind: Kind, name: &str) -> Option<Version<'_>> {
        match self.names.get(&(kind, name.to_owned())) {
            Some(uid) => self.get(kind, uid).map(Version::Planned),
            None => self.after(self.state.row_by_name(kind, name)?.read()),
        }
    }

    /// These rows, and all that the plan puts of their kind, since no index has that yet. They are in the order of creation.
    pub(super) fn among(&self, kind: Kind, mut rows: Vec<Row>) -> impl Iterator<Item = Version<'_>> {
        let mut new = Vec::new();
        for id in self.order.iter().filter(|(of, _)| *of == kind) {
            match self.steps.get(id) {
                Some(Step::Put(put)) if put.before.is_none() => new.push(Version::Planned(&put.object)),
                Some(Step::Put(_)) => rows.extend(self.state.row(kind, &id.1)),
                _ => {}
            }
        }
        in_order(rows).into_iter().filter_map(|row| self.after(row.read())).chain(new)
    }

    /// Those that will have one of these terms, and perhaps more.
    pub(super) fn with_any<'p>(
        &'p self,
        kind: Kind,
        terms: &[Term<'_>],
    ) -> impl Iterator<Item = Version<'p>> + use<'p> {
        self.among(kind, self.state.rows_with_any(kind, terms))
    }

    /// Those that will name what is searched for, and perhaps more.
    pub(super) fn naming<'p>(
        &'p self,
        kind: Kind,
        search: &ReferrerSearch,
    ) -> impl Iterator<Item = Version<'p>> + use<'p> {
        self.among(kind, search.rows(&self.state, kind))
    }
}

/// Whether the number of such resources grows with that of people. The state has terms for what they name.
pub(super) fn is_indexed(kind: Kind) -> bool {
    is_compressed(kind) || matches!(kind, Kind::Namespace | Kind::Group | Kind::Authenticator)
}

/// Those in which rules are written, and perhaps more.
pub fn rows_with_rules(state: &State, kind: Kind) -> Vec<Row> {
    if is_indexed(kind) {
        state.rows_with_term(kind, Term::InlinePolicies).collect()
    } else {
        state.rows(kind).collect()
    }
}

/// Each once, in the order of creation.
pub(super) fn in_order(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by_key(Row::order);
    rows.dedup_by_key(|row| row.order());
    rows
}

/// Finds the resources that may name some others. A payer and a key's scope don't count, since they give a namesake nothing.
pub(super) struct ReferrerSearch {
    ids: Vec<Id>,
    kinds: HashSet<Kind>,
    /// `None`: too many to search for.
    names: Option<Vec<Finder<'static>>>,
    has_rules: bool,
}

impl ReferrerSearch {
    /// `ids` are kinds and names.
    pub fn new<'a>(ids: impl Iterator<Item = &'a Id>) -> Self {
        let ids: Vec<_> = ids.cloned().collect();
        let kinds: HashSet<_> = ids.iter().map(|(kind, _)| *kind).collect();
        // A Service may be named without its Namespace.
        let written =
            ids.iter().map(|(kind, name)| if *kind == Kind::Service { name::split_service(name).0 } else { name });
        let names = (ids.len() <= NAMES_SEARCHED_MAX).then(|| written.map(|it| Finder::new(it).into_owned()).collect());
        // A rule can ask a Group for approval, and stand for a key's grant.
        let has_rules = kinds.contains(&Kind::Group) || kinds.contains(&Kind::Service);
        Self { ids, kinds, names, has_rules }
    }

    /// Also finds the names in the texts of rules.
    pub fn with_rules(self) -> Self {
        Self { has_rules: true, ..self }
    }

    /// The stored ones of a kind, and perhaps more, in the order of creation.
    pub fn rows(&self, state: &State, kind: Kind) -> Vec<Row> {
        if !is_indexed(kind) {
            return state.rows(kind).collect();
        }

        let mut rows = if self.has_rules { self.rows_with_rules(state, kind) } else { Vec::new() };
        for (named, name) in &self.ids {
            let special = match (kind, named) {
                (Kind::Namespace, Kind::IdentityProvider | Kind::Secret) => {
                    return state.rows(kind).collect();
                }
                (Kind::Credential, Kind::User) => {
                    let user = state.row_by_name(Kind::User, name).map(|user| user.read());
                    rows.extend(user.iter().flat_map(|user| state.rows_owned_by(kind, user.object.uid())));
                    None
                }
                (Kind::User, Kind::IdentityProvider) => Some(Term::IdentityAt(name)),
                (Kind::Budget, Kind::User) => Some(Term::BudgetOf(Subject::User(name))),
                (Kind::Budget, Kind::Group) => Some(Term::BudgetOf(Subject::Group(name))),
                (Kind::Budget, Kind::Credential) => Some(Term::BudgetOf(Subject::Key(name))),
                (Kind::Budget, Kind::Namespace) => Some(Term::BudgetOf(Subject::Team(name))),
                (Kind::Namespace, Kind::User) => Some(Term::TeamUser(name)),
                (Kind::Namespace, Kind::Group) => Some(Term::TeamGroup(name)),
                _ => None,
            };
            let by_own_name = (*named == Kind::Namespace).then_some(Term::Namespace(name));
            for term in [Some(Term::Names(*named, name)), special, by_own_name].into_iter().flatten() {
                rows.extend(state.rows_with_term(kind, term));
            }
        }
        in_order(rows)
    }

    /// The same for the names in rules alone.
    pub fn rows_with_rules(&self, state: &State, kind: Kind) -> Vec<Row> {
        let mut rows = rows_with_rules(state, kind);
        rows.retain(|row| !is_compressed(kind) || self.is_in(&|| row.encode()));
        rows
    }

    /// Whether resources of this kind can refer to what is deleted.
    pub fn is_among_referrers(&self, kind: Kind) -> bool {
        let wants = |kind: Kind| self.kinds.contains(&kind);
        match kind {
            Kind::Service | Kind::IdentityProvider | Kind::ClusterConfig => true,
            // Any policy can ask a Group for approval.
            _ if wants(Kind::Group) => true,
            Kind::User => wants(Kind::Policy) || wants(Kind::IdentityProvider),
            Kind::Credential => wants(Kind::User) || wants(Kind::Policy),
            Kind::Budget => wants(Kind::Namespace),
            Kind::Notifier => wants(Kind::Namespace) || wants(Kind::Secret),
            Kind::Namespace => wants(Kind::Policy) || wants(Kind::Secret),
            _ => wants(Kind::Policy),
        }
    }

    /// `false` is certain, `true` isn't.
    pub fn may_refer(&self, object: &Object) -> bool {
        if self.kinds.iter().eq([&Kind::Service]) {
            let spec = if let Object::Service(service) = object { service.spec.as_ref() } else { None };
            return spec.is_some_and(octelium_api::mcp::is_served);
        }
        let by_policy_alone = matches!(object.kind(), Kind::Session | Kind::Device | Kind::Group);
        if by_policy_alone && object.attached_policies().is_empty() && object.inline_policies().is_empty() {
            return false;
        }
        self.may_contain(object)
    }

    /// The same for a name in any field.
    pub fn may_contain(&self, object: &Object) -> bool {
        self.is_in(&|| object.encode())
    }

    fn is_in(&self, encode: &dyn Fn() -> Vec<u8>) -> bool {
        self.names.as_ref().is_none_or(|names| {
            let bytes = encode();
            names.iter().any(|name| name.find(&bytes).is_some())
        })
    }
}

#[cfg(test)]
mod tests {
    use octelium_api::{
        core::{User, credential},
        validate::{OnDelete, TextClass, text_class},
    };
    use octelium_consensus::{Command, Expected, Outcome, Write, state::apply};
    use prost::Message;
    use prost_reflect::{DynamicMessage, FieldDescriptor, Value};

    use super::*;

    /// The paths through the last field of `path` to each field that names a resource.
    fn paths_to_names(path: Vec<FieldDescriptor>) -> Vec<Vec<FieldDescriptor>> {
        let (last, above) = path.split_last().unwrap();
        match last.kind().as_message() {
            Some(_) if above.contains(last) => Vec::new(),
            Some(message) => {
                message.fields().flat_map(|field| paths_to_names([&path[..], &[field]].concat())).collect()
            }
            None => Vec::from_iter(matches!(text_class(last), Some(TextClass::Name(..))).then_some(path)),
        }
    }

    fn holder_of(kind: Kind, path: &[FieldDescriptor], name: &str) -> Object {
        let resource = path.iter().rfold(Value::String(name.to_owned()), |value, field| {
            let mut message = DynamicMessage::new(field.parent_message().clone());
            message.set_field(field, if field.is_list() { Value::List(vec![value]) } else { value });
            Value::Message(message)
        });
        kind.decode(&resource.as_message().unwrap().encode_to_vec()).unwrap()
    }

    fn store(state: &mut State, mut object: Object, name: &str) {
        name.clone_into(&mut object.metadata_mut().name);
        name.clone_into(&mut object.metadata_mut().uid);
        if let Object::Credential(key) = &mut object
            && let Some(user) = key.spec.as_ref().and_then(|spec| state.by_name(Kind::User, &spec.user))
        {
            key.status = Some(credential::Status { user_ref: Some(user.object.reference()), ..Default::default() });
        }

        let index = state.index() + 1;
        let write = Write::Put { object: object.into(), expected: Expected::Absent, sealed: None };
        assert_eq!(apply(state, index, &Command::new(1, vec![write])), Outcome::Applied { index });
    }

    #[test]
    fn an_indexed_resource_is_found_by_each_name_in_it() {
        let mut missed = Vec::new();
        for &kind in Kind::ALL.iter().filter(|kind| is_indexed(**kind)) {
            for path in paths_to_names(vec![kind.descriptor().get_field_by_name("spec").unwrap()]) {
                let Some(TextClass::Name(named, on_delete)) = path.last().and_then(text_class) else { unreachable!() };
                let name = if named == Kind::Service { "named.default" } else { "named" };
                let holder = holder_of(kind, &path, name);
                let mut state = State::default();
                store(&mut state, User::default().into(), "named");
                store(&mut state, holder.clone(), "holder");

                let search = ReferrerSearch::new([(named, name.to_owned())].iter());
                let is_found = search.rows(&state, kind).iter().any(|row| row.read().object.name() == "holder");
                let is_guarded = search.is_among_referrers(kind) && search.may_refer(&holder);
                if !is_found || on_delete == OnDelete::Restrict && !is_guarded {
                    missed.push(format!("{kind} {}", Vec::from_iter(path.iter().map(FieldDescriptor::name)).join(".")));
                }
            }
        }

        // Validation refuses `identityToken` in a Namespace's defaults.
        missed.retain(|field| !field.starts_with("Namespace spec.defaults.header.identityToken"));
        missed.sort();
        assert_eq!(
            missed,
            ["Credential spec.payer", "Credential spec.scope.services", "User spec.payer"],
            "a deletion would overlook a field: give it a term in consensus/src/state/terms.rs, and ask for that in `ReferrerSearch`"
        );
    }
}
