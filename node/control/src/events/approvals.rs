//! Requests that wait for a person. An event names the tool or operation, and never a path, a header or an argument.
//! Of a push, it has the summary.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use octelium_api::{Kind, approval::is_push, core::event::Type};
use octelium_consensus::{State, seal::head, state::keyspace};

use super::{
    found::{Found, Problem, team_of},
    words,
};
use crate::{
    Inner,
    identity::approvals::{self, Pending},
};

const SUMMARY_BYTES_MAX: usize = 256;

/// Each sealing has its own nonce, so this changes with every write of an approval.
pub(super) fn version(state: &State) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.keys_with(keyspace::APPROVALS).for_each(|(_, sealed)| head(sealed).hash(&mut hasher));
    hasher.finish()
}

pub(super) fn read(inner: &Arc<Inner>, state: &State, found: &mut Found) {
    for Pending { approval, action, teams } in approvals::pending(inner, state) {
        let (id, user) = (&approval.id, &approval.user);
        let service = approval.call.as_ref().map_or("", |call| call.service.as_str());
        let open = approval.steps.iter().filter(|step| step.approved_at.is_none());
        let asked: BTreeSet<_> = open
            .map(|step| if step.group.is_empty() { user.clone() } else { format!("a member of {}", step.group) })
            .collect();
        let (path, command) = match approval.url.is_empty() {
            true => ("/console/notifications".to_owned(), format!(" Run `octeliumctl approve {id}`.")),
            false => (format!("{}{id}", approvals::PATH), String::new()),
        };
        let end = words::moment(approval.expires_at.map_or(0, |at| at.seconds));
        let push = approval.call.as_ref().filter(|call| is_push(call));
        let push = push
            .map(|call| format!("It pushes `{}`. ", words::plain(&call.summary, SUMMARY_BYTES_MAX).replace('`', "'")))
            .unwrap_or_default();
        let of_rules = teams.iter().filter_map(|uid| Some(state.get(Kind::Namespace, uid)?.object.name()));
        let mut teams: BTreeSet<_> = of_rules.chain([team_of(state, service)]).collect();
        // The cluster's Notifiers get a team's event too.
        if teams.len() > 1 {
            teams.remove("");
        }
        for (position, team) in teams.into_iter().enumerate() {
            found.add(Problem {
                kind: Type::ApprovalPending,
                key: if position == 0 { format!("approval/{id}") } else { format!("approval/{id}/{team}") },
                is_critical: false,
                team,
                subject: service,
                title: format!("{user} needs approval for {} at {}", words::foreign(&action), words::service(service)),
                detail: format!("{push}It waits for {} until {end}.{command}", words::some(&asked)),
                path: &path,
            });
        }
    }
}
