//! Ends what stolen keys have vouched for. Their tokens are dead since the switch; streams and tunnels end with their Sessions.

use std::sync::Arc;

use octelium_api::{Kind, Object, core::Credential};
use octelium_consensus::{State, Stored};
use tonic::Code;

use super::{cluster, failed, keys, record::Record};
use crate::{Inner, login, rejection::Rejection, rescue};

/// Resources in one change.
const AT_ONCE_MAX: usize = 500;

/// Creates the Credential whose token the administrator has stored. No old key is left that could sign a token for it.
pub async fn admit_root(inner: &Inner, record: &Record) -> Result<(), Rejection> {
    let (store, actor) = (&inner.store, cluster());
    if store.state().get(Kind::Credential, &record.root_credential).is_some() {
        return Ok(());
    }
    let stored = keys::staged(&store.state(), &store.sealing, keys::ROOT_CREDENTIAL)?;
    let Ok(Object::Credential(credential)) = Kind::Credential.decode(&stored) else {
        return Err(failed("root's new Credential can't be read"));
    };
    let admitting = store.change(&actor, |plan| match plan.state().get(Kind::Credential, &record.root_credential) {
        Some(_) => Ok(()),
        None => rescue::admit(plan, credential.clone()),
    });
    match admitting.await {
        Err(rejection)
            if !matches!(rejection.code(), Code::Unavailable | Code::OutOfRange | Code::ResourceExhausted) =>
        {
            // The rest matters more, and there is another way in.
            tracing::error!(%rejection, "root's new token won't work: use `octelium-node rescue`");
            Ok(())
        }
        done => done.map(drop),
    }
}

pub fn has_token(credential: &Credential) -> bool {
    credential.status.as_ref().is_some_and(|status| !status.token_id.is_empty())
}

fn is_left(stored: &Stored, record: &Record) -> bool {
    stored.created_index <= record.revoked_until
        && match &stored.object {
            Object::Credential(credential) => has_token(credential) && stored.object.uid() != record.root_credential,
            session => !session.owners().any(|uid| uid == record.root_credential),
        }
}

/// The Sessions that have yet to end, and the Credentials that still have a token.
pub fn left<'s>(state: &'s State, record: &'s Record) -> impl Iterator<Item = &'s Arc<Stored>> {
    state.list(Kind::Session).chain(state.list(Kind::Credential)).filter(move |stored| is_left(stored, record))
}

pub async fn run(inner: &Inner, record: &Record) -> Result<(), Rejection> {
    let (store, actor) = (&inner.store, cluster());
    let all: Vec<_> = left(&store.state(), record).cloned().collect();
    for batch in all.chunks(AT_ONCE_MAX) {
        let revoking = store.change(&actor, |plan| {
            let state = plan.state().clone();
            let present = batch.iter().filter_map(|stored| state.get(stored.object.kind(), stored.object.uid()));
            for stored in present.filter(|stored| is_left(stored, record)) {
                match stored.object.clone() {
                    Object::Credential(mut credential) => {
                        credential.status.get_or_insert_default().token_id.clear();
                        plan.edit(stored, credential);
                    }
                    _ => plan.drop(stored),
                }
            }
            Ok::<_, Rejection>(())
        });
        revoking.await?;
    }
    // The providers' tokens of the log-ins that have ended.
    login::sweep(inner).await
}
