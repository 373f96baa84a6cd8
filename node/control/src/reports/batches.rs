//! The batches at providers that aren't charged yet, and what they hold of budgets.

use octelium_actors::stored::{self, Pending};
use octelium_api::control::{
    ListBatchesRequest, ListBatchesResponse, PendingBatch, ReleaseBatchRequest, ReleaseBatchResponse,
};
use octelium_consensus::state::{budgets::Unit, keyspace::PENDING_BATCHES};
use prost_types::Timestamp;
use tonic::Code;

use super::{scope::Scope, usage::sight::Sight};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection, revision::Subject},
};

const LIST_MAX: usize = 1_000;

pub(crate) async fn list(
    inner: &Inner,
    scope: &Scope,
    request: &ListBatchesRequest,
) -> Result<ListBatchesResponse, Rejection> {
    inner.store.catch_up().await?;
    let state = inner.store.state();
    let all = state.key_names(PENDING_BATCHES).filter_map(|name| stored::open(&state, &inner.store.sealing, name));
    let mut batches: Vec<_> = all
        .filter_map(|pending: Pending| Some(within(Sight::of(&pending.labels, scope, &state)?, shown(pending))))
        .filter(|batch| request.user.is_empty() || batch.user == request.user)
        .collect();
    batches.sort_by_key(|batch| batch.created_at.map(|at| at.seconds));
    let total = batches.len() as u64;
    batches.truncate(LIST_MAX);
    Ok(ListBatchesResponse { batches, total })
}

/// At a Service of others, a team sees the batches that it pays for without their provider.
fn within(sight: Sight, batch: PendingBatch) -> PendingBatch {
    if sight == Sight::Whole {
        return batch;
    }
    let (provider, provider_id, problem) = Default::default();
    PendingBatch { provider, provider_id, problem, ..batch }
}

/// Frees a batch's reservation. Its record stays, so that it is still charged if it ends.
pub(crate) async fn release(
    inner: &Inner,
    actor: &Actor,
    ReleaseBatchRequest { id }: &ReleaseBatchRequest,
) -> Result<ReleaseBatchResponse, Rejection> {
    let (sealing, suffix) = (&inner.store.sealing, format!("/{id}"));
    let done = inner.store.change(actor, |plan| {
        let name = plan.state().key_names(PENDING_BATCHES).find(|name| name.ends_with(&suffix));
        let pending: Pending = name.and_then(|name| stored::open(plan.state(), sealing, name)).ok_or_else(|| {
            Rejection::new(Code::NotFound, "no pending batch has this ID; `octeliumctl get batches` shows them")
        })?;
        if !pending.is_released {
            let write = Pending { is_released: true, ..pending.clone() }.write(plan.state(), sealing);
            plan.key(write);
            plan.key(pending.settlement(&[]));
            plan.record(Subject::RateLimit.act(&[&pending.origin.service, "batch", id], "released"));
        }
        Ok::<_, Rejection>(shown(pending))
    });
    Ok(ReleaseBatchResponse { batch: Some(done.await?.value) })
}

fn shown(pending: Pending) -> PendingBatch {
    let held = |unit: Unit| {
        let postings = pending.claims.iter().map(|claim| &claim.posting).filter(|_| !pending.is_released);
        postings.filter(|posting| posting.name.unit() == unit).map(|posting| posting.amount).max().unwrap_or(0)
    };
    PendingBatch {
        id: format!("{:016x}", pending.number),
        held_micro_dollars: held(Unit::MicroDollars),
        held_tokens: held(Unit::Tokens),
        requests: pending.requests(),
        created_at: Some(Timestamp { seconds: pending.created_unix_nanos / 1_000_000_000, nanos: 0 }),
        user: pending.labels.user,
        service: pending.origin.service,
        provider: pending.origin.config,
        provider_id: pending.id,
        problem: pending.problem,
    }
}
