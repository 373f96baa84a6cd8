//! What holds for the objects in a team's namespace, besides the rights of an owner.

use octelium_actors::teams::Confinement;
use octelium_api::{Object, kubernetes, team};
use octelium_consensus::State;

use super::{Key, Refusal};
use crate::change::{
    plan::Proposal,
    rejection::{Rejection, Violation},
};

/// A namespace of Kubernetes whose objects have the rights of a team.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct TeamNamespace {
    /// The name of the team.
    pub team: String,
    /// One of its `kubernetesNamespaces`.
    pub namespace: String,
}

/// The namespace of the Kubernetes object that owns the resource, if one does.
pub fn owner_namespace(resource: &Object) -> Option<&str> {
    Some(kubernetes::owner(resource)?.split_once('/')?.0)
}

impl TeamNamespace {
    /// The team, unless it has lost the namespace or is suspended.
    fn team<'s>(&self, state: &'s State) -> Result<team::Team<'s>, Refusal> {
        let team = state.team(&self.team).filter(|team| team.spec.kubernetes_namespaces.contains(&self.namespace));
        if team.is_some_and(|team| team.is_locked) {
            let message = format!("team `{}` is suspended, until an administrator unlocks its Namespace", self.team);
            return Err(Refusal::NotPermitted(message));
        }
        team.ok_or_else(|| Refusal::NotPermitted(format!("team `{}` no longer has this namespace", self.team)))
    }

    /// Comes before all other checks, since these could tell what exists outside the team.
    pub(super) fn check_name(&self, object: &Object) -> Result<(), Refusal> {
        let (team, kind, name) = (self.team.as_str(), object.kind(), object.name());
        let message = if !team::KINDS.contains(&kind) {
            format!("kind: team `{team}` may write no {kind}; an administrator can, in the gateway's namespace")
        } else if team::namespace_of(object) != Some(team) {
            format!("metadata.name: `{name}` isn't a name of team `{team}`: end it with `.{team}`, or use no dot")
        } else {
            return Ok(());
        };
        Err(Refusal::NotPermitted(message))
    }

    /// A plan checks this too, but only for a document that changes, and a withdrawn permission stops one that doesn't.
    pub(super) fn check_permissions(&self, state: &State, domain: &str, object: &Object) -> Result<(), Refusal> {
        let found = Confinement::new(self.team(state)?, domain, &[])
            .map_or_else(|violation| vec![violation], |confinement| confinement.violations(object));
        let found: Vec<_> = found.into_iter().map(|it| Violation::at(it.path, it.message)).collect();
        if found.is_empty() { Ok(()) } else { Err(Refusal::NotPermitted(Rejection::from(found).to_string())) }
    }

    /// Whether this namespace may put or delete the resource now.
    pub(super) fn check_owner(&self, state: &State, (kind, name): &Key) -> Result<(), Refusal> {
        self.team(state)?;
        match state.by_name(*kind, name).and_then(|stored| self.owned_elsewhere(&stored.object)) {
            Some(message) => Err(Refusal::Conflict(message)),
            None => Ok(()),
        }
    }

    /// The same for what goes with a deleted resource, such as a User's Credentials.
    pub(super) fn check_cascade(&self, proposal: &Proposal) -> Result<(), Rejection> {
        let mut deleted = proposal.touched.values().filter(|touched| touched.after.is_none());
        match deleted.find_map(|touched| self.owned_elsewhere(&touched.before.as_ref()?.object)) {
            Some(message) => Err(Rejection::at("", format!("{message}, and would be deleted too"))),
            None => Ok(()),
        }
    }

    fn owned_elsewhere(&self, resource: &Object) -> Option<String> {
        (owner_namespace(resource)? != self.namespace)
            .then(|| format!("{} `{}` is owned by an object in another namespace", resource.kind(), resource.name()))
    }
}
