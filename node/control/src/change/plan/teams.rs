//! Keeps the line between teams and the cluster, whoever makes the change.

use std::collections::{BTreeSet, HashMap};

use octelium_actors::teams::Confinement;
use octelium_api::{
    Kind, Object,
    core::service::spec::config::llm::plugin,
    llm, name,
    team::{self, Team},
    validate::Reference,
};
use octelium_consensus::state::Term;

use super::{Id, Plan, Put, Step};
use crate::change::rejection::Violation;

/// A warning names at most this many Services that stop.
const STOPPED_SHOWN: usize = 20;
/// Of one team. Each has an outbox, and a request under way.
const NOTIFIERS_MAX: usize = 8;

impl Plan {
    /// The team of a Namespace, as it will be.
    pub(super) fn team(&self, namespace: &str) -> Option<Team<'_>> {
        Team::of(self.by_name(Kind::Namespace, namespace)?)
    }

    pub(super) fn team_of(&self, object: &Object) -> Option<Team<'_>> {
        self.team(team::namespace_of(object)?)
    }

    /// The stored resources of a Namespace that stay, as they will be.
    fn kept_in<'p>(&'p self, namespace: &'p str) -> impl Iterator<Item = &'p Object> {
        let kinds = team::KINDS.into_iter().chain(team::KINDS_OF_USERS);
        kinds.flat_map(move |kind| self.kept_of(kind, namespace))
    }

    /// Those of one kind.
    pub(super) fn kept_of<'p>(&'p self, kind: Kind, namespace: &'p str) -> impl Iterator<Item = &'p Object> {
        self.state.in_namespace(kind, namespace).filter_map(move |it| self.get(kind, it.object.uid()))
    }

    /// The Services that this change can concern, as they will be: only a team's, if it is all about that team.
    pub(super) fn services_concerned(&self) -> Vec<&Object> {
        let Some([team]) = self.changed_teams().and_then(|teams| <[_; 1]>::try_from(Vec::from_iter(teams)).ok()) else {
            return self.list(Kind::Service).collect();
        };
        let new = self.puts().filter(|put| put.before.is_none()).map(|put| &put.object);
        self.kept_of(Kind::Service, team).chain(new).filter(|object| object.kind() == Kind::Service).collect()
    }

    /// The teams whose resources change; `None` if one of the cluster does.
    pub(super) fn changed_teams(&self) -> Option<BTreeSet<&str>> {
        let changed = self.steps.values().filter_map(|step| match step {
            Step::Put(put) => put.is_change().then_some(&put.object),
            Step::Delete(delete) => Some(&delete.before.object),
        });
        changed.map(|object| self.team_of(object).map(|team| team.name)).collect()
    }

    /// The documents that change something.
    pub(super) fn changed_documents(&self) -> impl Iterator<Item = &Put> {
        self.puts().filter(|put| put.is_change())
    }

    /// What a team's resources may not have, and what can't be done to a team's Namespace.
    pub(super) fn check_teams(&self) -> Vec<Violation> {
        let (mut found, mut confinements) = (Vec::new(), HashMap::new());
        for Put { path, before, object, .. } in self.changed_documents() {
            let mut add = |field: &str, message| found.push(Violation::at(format!("{path}{field}"), message));
            match self.team_of(object) {
                // A Service of a backup may have lost a permission. It comes back as it was, and isn't served.
                Some(_) if self.is_restore => {}
                Some(team) => {
                    let known =
                        confinements.entry(team.name).or_insert_with(|| Confinement::new(team, &self.domain, &[]));
                    let violations = known.iter().flat_map(|confinement| confinement.violations(object));
                    violations.for_each(|violation| add(&violation.path, violation.message));
                    let notifiers = || self.list(Kind::Notifier).filter(|it| team.owns(it.name())).count();
                    if object.kind() == Kind::Notifier && before.is_none() && notifiers() > NOTIFIERS_MAX {
                        add("metadata.name", format!("a team has at most {NOTIFIERS_MAX} Notifiers; delete one first"));
                    }
                }
                None => self.check_outside_teams(object, &mut add),
            }
            if object.kind() == Kind::Namespace {
                self.check_namespace(before.as_ref().map(|stored| &stored.object), object, &mut add);
            }
        }
        for step in self.order.iter().filter(|(kind, _)| *kind == Kind::Namespace).filter_map(|id| self.steps.get(id)) {
            if let Step::Delete(delete) = step
                && let Some(left) = Team::of(&delete.before.object).and_then(|team| self.kept_in(team.name).next())
            {
                let message =
                    format!("its team still has {} `{}`; delete the team's resources first", left.kind(), left.name());
                found.push(Violation::at(&delete.path, message));
            }
        }
        found
    }

    fn check_outside_teams(&self, object: &Object, add: &mut impl FnMut(&str, String)) {
        if let Some(namespace) = team::namespace_by_name(object.kind(), object.name())
            && !matches!(object.kind(), Kind::Service | Kind::Policy)
            && namespace != name::ROUTES_NAMESPACE
            && self.by_name(Kind::Namespace, namespace).is_some()
        {
            add(
                "metadata.name",
                format!("only a team's {} has a dot, and Namespace `{namespace}` has no `spec.team`", object.kind()),
            );
        }
        if let Some(team) = team::limited_by(object).filter(|team| self.team(team).is_none() && !self.is_restore) {
            add("spec.for", format!("there is no team `{team}`: no Namespace of that name has `spec.team`"));
        }
        let Object::Service(service) = object else { return };
        for (path, block) in service.spec.iter().flat_map(llm::written_blocks) {
            for (index, plugin) in block.plugins.iter().enumerate() {
                if matches!(&plugin.r#type, Some(plugin::Type::TokenRateLimit(limit)) if limit.shared_as.contains('.'))
                {
                    let message = "a name with a dot is that of a team's counter".to_owned();
                    add(&format!("{path}.plugins[{index}].tokenRateLimit.sharedAs"), message);
                }
            }
        }
    }

    /// Why a resource of the cluster can't have this reference. A team could change what it stands for.
    pub(super) fn crosses_into_team(&self, object: &Object, reference: &Reference) -> Option<String> {
        let team = self.team(team::namespace_by_name(reference.kind, &reference.name)?)?;
        // A provider may vouch for a team's workload, so that it needs no stored secret.
        (self.team_of(object).is_none() && (object.kind(), reference.kind) != (Kind::IdentityProvider, Kind::User))
            .then(|| {
                format!(
                    "{} `{}` belongs to team `{}`, and only its resources can use it",
                    reference.kind, reference.name, team.name
                )
            })
    }

    fn check_namespace(&self, before: Option<&Object>, namespace: &Object, add: &mut impl FnMut(&str, String)) {
        let name = namespace.name();
        match (before.and_then(Team::of), Team::of(namespace)) {
            // In a real restore, its Policies come with it.
            (None, Some(_)) if !self.actor.rehearses_restore => {
                if let Some(child) = self.kept_of(Kind::Policy, name).next() {
                    add("spec.team", format!("Policy `{}` would become the team's; rename it first", child.name()));
                }
            }
            // What the team has written must not gain the cluster's rights unseen.
            (Some(_), None) => {
                let is_applied = |service: &Object| self.steps.contains_key(&(Kind::Service, service.uid().to_owned()));
                if let Some(left) = self.kept_in(name).find(|object| !is_applied(object)) {
                    let (kind, left) = (left.kind(), left.name());
                    add(
                        "spec.team",
                        format!(
                            "the team still has {kind} `{left}`; delete its resources, or only remove its `owners`"
                        ),
                    );
                }
            }
            _ => {}
        }
        let Some(team) = Team::of(namespace) else { return };
        for (index, claimed) in team.spec.kubernetes_namespaces.iter().enumerate() {
            let stored = self.state.teams_with(Term::TeamKubernetes(claimed)).filter_map(|other| self.team(other.name));
            let mut others = stored.chain(self.new_teams()).filter(|other| other.name != name);
            if let Some(other) = others.find(|other| other.spec.kubernetes_namespaces.contains(claimed)) {
                add(
                    &format!("spec.team.kubernetesNamespaces[{index}]"),
                    format!("team `{}` has it already", other.name),
                );
            }
        }
    }

    fn new_teams(&self) -> impl Iterator<Item = Team<'_>> {
        let namespaces = self.order.iter().filter(|(kind, _)| *kind == Kind::Namespace);
        namespaces.filter_map(|(kind, uid)| Team::of(self.get(*kind, uid)?))
    }

    /// For each Namespace that changes, its Services that lack a permission afterwards.
    pub(super) fn team_warnings(&self) -> impl Iterator<Item = (Id, Vec<String>)> {
        self.changed_documents().filter_map(|put| {
            let team = Team::of(&put.object)?;
            let confinement = Confinement::new(team, &self.domain, &[]).ok()?;
            let stopped = self.kept_of(Kind::Service, team.name).filter_map(|service| {
                let violation = confinement.violations(service).into_iter().next()?;
                Some(format!("spec.team: Service `{}` refuses all requests now: {violation}", service.name()))
            });
            let unknown = team.spec.shared_services.iter().enumerate().filter_map(|(index, shared)| {
                let is_missing = self.by_name(Kind::Service, &name::canonical_service(&shared.name)).is_none();
                is_missing
                    .then(|| format!("spec.team.sharedServices[{index}]: there is no Service `{}` yet", shared.name))
            });
            Some(((Kind::Namespace, put.object.uid().to_owned()), stopped.take(STOPPED_SHOWN).chain(unknown).collect()))
        })
    }
}
