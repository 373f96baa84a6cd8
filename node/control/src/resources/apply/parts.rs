//! Makes a change that is larger than a log entry as several. Each of them takes effect as a whole, in an order in
//! which nothing refers to what doesn't exist yet.

use std::collections::HashSet;

use octelium_api::{
    Kind,
    control::{ApplyResponse, Result as ChangeResult},
};
use tonic::{Code, Status};

use super::{CHANGE_BYTES_MAX, Prepared, PreparedChange, enter, results};
use crate::{
    Inner,
    change::{
        plan::{self, Actor},
        rejection::Rejection,
    },
};

/// What a resource takes in the log entry beside what was sent: metadata that the server sets, and framing.
const STAMP_BYTES: usize = 1_024;
/// What a deletion counts as, with all that it takes along: 2 000 of them fill a change.
const DELETED_BYTES: usize = CHANGE_BYTES_MAX / 2_000;

/// Whether the change may be larger than a log entry.
pub fn is_large(prepared: &[PreparedChange]) -> bool {
    prepared.iter().map(size).sum::<usize>() > CHANGE_BYTES_MAX
}

fn size(one: &PreparedChange) -> usize {
    match one {
        Ok(Prepared::Put(draft, _)) => {
            draft.object.encoded_len() + draft.secret.as_ref().map_or(0, |secret| secret.len()) + STAMP_BYTES
        }
        Ok(Prepared::Delete { .. }) => DELETED_BYTES,
        Err(_) => 0,
    }
}

/// The order of changes: first deletions that may free a host name or an address for a new resource, and to which
/// hardly anything refers; then everything that is put; last all other deletions.
fn rank(one: &PreparedChange, teams: &HashSet<String>) -> (u8, usize, usize) {
    let of = |kind: Kind| Kind::WRITTEN.iter().position(|written| *written == kind).unwrap_or(Kind::WRITTEN.len());
    match one {
        Ok(Prepared::Delete { kind, .. }) if matches!(kind, Kind::Credential | Kind::Service | Kind::User) => {
            (0, Kind::WRITTEN.len() - of(*kind), 0)
        }
        Ok(Prepared::Put(draft, _)) => {
            let (place, depth) = plan::place(&draft.object, teams);
            (1, place, depth)
        }
        // A Policy is deleted after its children.
        Ok(Prepared::Delete { kind, reference, .. }) => {
            (2, Kind::WRITTEN.len() - of(*kind), usize::MAX - reference.name.matches('.').count())
        }
        Err(_) => (3, 0, 0),
    }
}

/// Makes all changes, part by part. If a part fails, those before it stay.
pub async fn apply(
    inner: &Inner,
    actor: &Actor,
    prepared: &[PreparedChange],
    warnings: &[Vec<String>],
) -> Result<ApplyResponse, Status> {
    // The final state was checked for a lock-out. Between two parts a right may be missing for a moment.
    let actor = &Actor { allows_lockout: true, ..actor.clone() };
    let mut made = 0;
    let mut order: Vec<usize> = (0..prepared.len()).collect();
    let teams = plan::teams_among(prepared.iter().filter_map(|one| match one {
        Ok(Prepared::Put(draft, _)) => Some(&draft.object),
        _ => None,
    }));
    order.sort_by_key(|index| rank(&prepared[*index], &teams));
    let mut answer = ApplyResponse { results: vec![ChangeResult::default(); prepared.len()], index: 0, access: None };
    let mut rest = order.as_slice();
    while !rest.is_empty() {
        let mut bytes = 0;
        let fitting = rest.iter().take_while(|index| {
            bytes += size(&prepared[**index]);
            bytes <= CHANGE_BYTES_MAX
        });
        let (part, later) = rest.split_at(fitting.count().max(1));
        rest = later;
        let done = inner.store.change(actor, |plan| enter(plan, part.iter().map(|index| &prepared[*index]))).await;
        let done = done.map_err(|rejection: Rejection| match made {
            0 => rejection,
            _ => {
                let text = format!("{made} of {} resources are done, and the rest isn't: {rejection}", prepared.len());
                Rejection::new(Code::Aborted, text)
            }
        })?;
        made += part.len();
        let warnings: Vec<_> = part.iter().map(|index| warnings[*index].clone()).collect();
        for (index, result) in part.iter().zip(results(&done.value, &done.proposal, &warnings)) {
            answer.results[*index] = result;
        }
        answer.index = answer.index.max(done.index);
    }
    Ok(answer)
}
