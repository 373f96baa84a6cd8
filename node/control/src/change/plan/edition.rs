//! The edition that a change ends with, and the rules that it refuses.

use std::collections::HashSet;

use octelium_actors::login;
use octelium_api::{
    Kind, Object,
    edition::{self, Edition},
    name,
};
use tonic::Code;

use super::Plan;
use crate::change::{
    draft::{Draft, unguarded},
    rejection::Violation,
};

impl Plan {
    /// The edition as it will be.
    pub fn edition(&self) -> Edition {
        self.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG).and_then(Edition::of_config).unwrap_or_default()
    }

    /// Going back widens access, so only a ClusterConfig that somebody writes now, with the older number, does it.
    pub(super) fn keep_edition(&mut self, object: &mut Object, path: &str) {
        let (Some(wanted), Some(number)) = (Edition::of_config(object), edition::field_mut(object)) else { return };
        let goes_back = login::edition(&self.state).follows(wanted);
        if *number == 0 || goes_back && self.is_restore {
            *number = login::settings(&self.state).map_or(0, |settings| settings.edition);
        }

        if goes_back && !self.revision.rollback_of.is_empty() {
            let message = format!(
                "a rollback doesn't go back to edition {wanted}; run `octeliumctl set clusterconfig spec.edition={wanted}`"
            );
            self.violations.push(Violation::coded(Code::FailedPrecondition, format!("{path}spec.edition"), message));
        }
    }

    /// A stored rule never holds up another edit. Neither does one that a backup or a Kubernetes route brings.
    pub(super) fn note_unguarded(&mut self, draft: &Draft, before: Option<&Object>) {
        if draft.unguarded.is_empty() || self.is_restore || self.actor.writes_routes {
            return;
        }
        let stored = before.map(unguarded::of).unwrap_or_default();
        let stored: HashSet<_> = stored.iter().map(|rule| rule.identity()).collect();

        for rule in draft.unguarded.iter().filter(|rule| !stored.contains(&rule.identity())) {
            let message = format!("a missing value could grant access: {}", rule.message);
            self.unguarded.push(Violation::at(draft.path_of(&rule.path), message));
        }
    }

    pub(super) fn check_unguarded(&mut self) {
        if !self.unguarded.is_empty() && self.edition().refuses_unguarded_rules() {
            self.violations.append(&mut self.unguarded);
        }
    }
}
