//! Bounds what a team can store and run. A team above its quota can still shrink.
//!
//! Closed routes are counted apart, against the same numbers: a route above the quota must be stored closed, or its requests would
//! fall to another.

use std::collections::BTreeMap;

use octelium_api::{
    Kind, Object, container, route,
    team::{self, Team},
};
use tonic::Code;

use super::{Plan, Put, Step};
use crate::change::rejection::Violation;

/// The reason in `google.rpc.ErrorInfo`.
const REASON: &str = "QUOTA_EXCEEDED";
const RESOURCES_DEFAULT: u32 = 1_000;
const MEGABYTES_DEFAULT: u32 = 16;
const REPLICAS_DEFAULT: u32 = 10;

/// Resources, bytes and replicas.
type Size = [i64; 3];

/// What a change adds to one team, and for each measure the last document that adds to it.
#[derive(Default)]
struct Growth<'p> {
    size: Size,
    by: [Option<&'p Put>; 3],
}

impl Plan {
    pub(super) fn check_quotas(&self, found: &mut Vec<Violation>) {
        // By the team's name, and whether it is about closed routes.
        let mut teams: BTreeMap<(&str, bool), (Team<'_>, Growth<'_>)> = BTreeMap::new();
        for step in self.order.iter().filter(|_| !self.is_restore).filter_map(|id| self.steps.get(id)) {
            let (object, before, put) = match step {
                Step::Put(put) => (&put.object, put.before.as_ref(), Some(&**put)),
                Step::Delete(delete) => (&delete.before.object, Some(&delete.before), None),
            };
            let Some(team) = self.team_of(object) else { continue };
            let kept_data = before.map_or(0, |stored| stored.bytes() - stored.object.encoded_len());
            let mut old = before.map(|stored| size(&stored.object, kept_data)).unwrap_or_default();
            let new = put
                .map(|put| size(object, put.secret.as_ref().map_or(kept_data, |data| data.len())))
                .unwrap_or_default();
            let (was_closed, is_closed) =
                (before.is_some_and(|stored| route::is_closed(&stored.object)), route::is_closed(object));
            if was_closed != is_closed {
                let (_, left) = teams.entry((team.name, was_closed)).or_insert((team, Growth::default()));
                left.size.iter_mut().zip(std::mem::take(&mut old)).for_each(|(size, old)| *size -= old);
            }
            let (_, growth) = teams.entry((team.name, is_closed)).or_insert((team, Growth::default()));
            for measure in 0..old.len() {
                growth.size[measure] += new[measure] - old[measure];
                // What the cluster notes in a status is never refused.
                if let Some(put) = put.filter(|put| new[measure] > old[measure] && (put.by_hand || before.is_none())) {
                    growth.by[measure] = Some(put);
                }
            }
        }
        for ((_, is_closed), (team, growth)) in teams {
            let quota = team.spec.quota.unwrap_or_default();
            let measures = [
                ("resources", quota.resources.unwrap_or(RESOURCES_DEFAULT), 1),
                ("megabytes", quota.megabytes.unwrap_or(MEGABYTES_DEFAULT), 1 << 20),
                ("replicas", quota.replicas.unwrap_or(REPLICAS_DEFAULT), 1),
            ];
            for (measure, (field, limit, unit)) in measures.into_iter().enumerate() {
                let Some(put) = growth.by[measure].filter(|_| growth.size[measure] > 0) else { continue };
                let (all, room) = (self.stored_size(team, measure), i64::from(limit) * unit - growth.size[measure]);
                let counted = || {
                    let closed = self.closed_size(team, measure);
                    if is_closed { closed } else { all - closed }
                };
                if all > room && counted() > room {
                    let message = format!(
                        "team `{}` would have more than {limit} {field}; delete something, or have an administrator raise its `spec.team.quota.{field}`",
                        team.name
                    );
                    let path = if put.by_hand { format!("{}metadata.name", put.path) } else { String::new() };
                    found
                        .push(Violation { reason: REASON, ..Violation::coded(Code::ResourceExhausted, path, message) });
                }
            }
        }
    }

    fn closed_size(&self, team: Team<'_>, measure: usize) -> i64 {
        let services = self.state.in_namespace(Kind::Service, team.name).map(|stored| &stored.object);
        services.filter(|service| route::is_closed(service)).map(|service| size(service, 0)[measure]).sum()
    }

    fn stored_size(&self, team: Team<'_>, measure: usize) -> i64 {
        let of = |kind| self.state.size_of_namespace(kind, team.name);
        match measure {
            0 => team::KINDS.into_iter().map(|kind| of(kind).0 as i64).sum(),
            1 => team::KINDS.into_iter().chain(team::KINDS_OF_USERS).map(|kind| of(kind).1 as i64).sum(),
            _ => self.state.in_namespace(Kind::Service, team.name).map(|stored| replicas(&stored.object)).sum(),
        }
    }
}

fn size(object: &Object, data_bytes: usize) -> Size {
    [team::KINDS.contains(&object.kind()).into(), (object.encoded_len() + data_bytes) as i64, replicas(object)]
}

/// A replica that may take more than the default counts as several.
fn replicas(object: &Object) -> i64 {
    let Object::Service(service) = object else { return 0 };
    let of = |managed: container::Managed| {
        let limit = managed.container.resource_limit.unwrap_or_default();
        let request = managed.container.resource_request.unwrap_or_default();
        let cores = [limit.cpu, request.cpu]
            .map(|cpu| cpu.map_or(0, |cpu| cpu.millicores.div_ceil(container::DEFAULT_MILLICORES)));
        let memory = [limit.memory, request.memory]
            .map(|it| it.map_or(0, |it| it.megabytes.div_ceil(container::DEFAULT_MEGABYTES)));
        i64::from(managed.container.replicas.max(1)) * i64::from(cores.into_iter().chain(memory).fold(1, u32::max))
    };
    service.spec.iter().flat_map(container::all).map(of).sum()
}
