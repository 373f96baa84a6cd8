//! Checks the resources of one team's sets, or of the cluster's, each on its own.

use std::{sync::Arc, time::SystemTime};

use octelium_actors::teams::Confinement;
use octelium_api::{
    Kind, Object,
    name::{self, CERTIFICATE_PREFIX, ROUTES_NAMESPACE},
    route,
};
use octelium_consensus::State;

use crate::{
    change::{
        draft::Draft,
        rejection::Violation,
        rights::{Action, FORBIDDEN, Rights, Verb},
        store::Store,
    },
    resources::owned::{Refusal, path},
};

pub(super) struct Checker {
    now: SystemTime,
    confinement: Option<Confinement>,
    rights: Option<Rights>,
    state: Arc<State>,
}

impl Checker {
    /// Fails if the team is gone: the objects are then about to be translated for another Namespace.
    pub(super) fn new(store: &Store, state: &Arc<State>, team: Option<&str>) -> Result<Self, Refusal> {
        let confine = |name: &str| {
            let team = state.team(name).ok_or_else(|| Refusal::Unavailable(format!("there is no team `{name}`")))?;
            // Its routes stay as they are, and the change is tried again.
            if team.is_locked {
                return Err(Refusal::Unavailable(format!("team `{name}` is suspended")));
            }
            Confinement::new(team, &store.domain, &[]).map_err(|violation| Refusal::Unavailable(violation.to_string()))
        };
        let rights = team.map(|team| Rights::of_team(store, team));
        Ok(Self {
            rights,
            state: state.clone(),
            now: store.now().system_time(),
            confinement: team.map(confine).transpose()?,
        })
    }

    pub(super) fn draft(&self, object: Object) -> Draft {
        Draft::new(path(object.kind(), object.name()), object, self.now)
    }

    /// A plan checks permissions too, but only for a document that changes, and a withdrawn one closes a route that doesn't.
    pub(super) fn faults(&self, draft: &Draft) -> Vec<Violation> {
        if let Some(message) = self.misplaced(&draft.object) {
            return vec![Violation::at(draft.path_of("metadata.name"), message)];
        }
        let invalid = draft.violations(false);
        match self.confinement.as_ref().filter(|_| invalid.is_empty() && draft.object.kind() == Kind::Service) {
            Some(confinement) => (confinement.violations(&draft.object).into_iter())
                .map(|it| Violation { reason: FORBIDDEN, ..Violation::at(draft.path_of(&it.path), it.message) })
                .chain(self.denial(draft))
                .collect(),
            None => invalid,
        }
    }

    /// The rule on `ctx.api` that denies this Service to the team's owners. None keeps a route from being closed.
    fn denial(&self, draft: &Draft) -> Option<Violation> {
        let (rights, new) = (self.rights.as_ref()?, &draft.object);
        let old = self.state.by_name(Kind::Service, new.name()).map(|stored| &stored.object);
        let is_unchanged =
            matches!((old, new), (Some(Object::Service(old)), Object::Service(new)) if old.spec == new.spec);
        if is_unchanged || route::is_closed(new) {
            return None;
        }
        // A route whose creation was denied is stored too, closed.
        let creation = old.is_some_and(route::is_closed).then(|| Action::reading(Verb::Create, new));
        let rule =
            Action::changing(old, Some(new)).into_iter().chain(creation).find_map(|it| rights.denial_to_owners(it))?;
        Some(Violation {
            reason: FORBIDDEN,
            ..Violation::at(draft.path_of("metadata.name"), format!("{rule} denies it"))
        })
    }

    /// Why no set can have this resource.
    fn misplaced(&self, object: &Object) -> Option<String> {
        let namespace = match object.kind() {
            // Also a team's: it may use a granted key, but not read it.
            Kind::Secret if !object.name().starts_with(CERTIFICATE_PREFIX) => ROUTES_NAMESPACE,
            Kind::Secret => return Some(format!("`{CERTIFICATE_PREFIX}` begins the node's own certificates")),
            _ if route::is_service(object) => self.confinement.as_ref().map_or(ROUTES_NAMESPACE, |it| it.team().name),
            _ => return Some("is neither a Secret nor a Service with `route` or `listeners`".to_owned()),
        };
        (name::suffix(object.name()) != Some(namespace)).then(|| format!("must end with `.{namespace}`"))
    }
}
