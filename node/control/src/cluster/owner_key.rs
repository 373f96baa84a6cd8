//! Makes the key of owned IDs when the first request needs it, so that clusters without such requests keep their level.

use std::time::Duration;

use octelium_api::level::Level;
use octelium_consensus::{
    Write,
    state::keyspace::{OWNER_KEYS, TOKEN_KEYS},
};
use octelium_tokens::{generate_key, seal};
use tonic::Code;

use crate::{
    Control, Error,
    change::{plan::Actor, rejection::Rejection},
};

impl Control {
    /// Makes the key as soon as that raises no level, since the first request may come while there is no quorum.
    pub async fn prepare_owner_key(self) {
        let (replica, mut feed) = (&self.inner.store.replica, self.watch());
        while feed.wait_for(|state| state.level() >= Level::OWNERS).await.is_ok() {
            let is_made = replica.state().key_names(OWNER_KEYS).next().is_some();
            if is_made || replica.is_leader() && Box::pin(self.ensure_owner_key()).await.is_ok() {
                return;
            }
            // The wait above now returns at once, so this paces a follower's checks and the leader's retries.
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// Waits until this node's views have the key. Returns `false` at once while a member is too old for it.
    ///
    /// # Errors
    /// If it can't be committed now.
    pub async fn ensure_owner_key(&self) -> Result<bool, Error> {
        let store = &self.inner.store;
        let failed = |rejection: Rejection| Error::Rejected(rejection.to_string());
        let mut is_known = store.replica.try_require(Level::OWNERS).await;
        if is_known.is_err() {
            // That check doesn't wait for an election.
            store.catch_up().await.map_err(failed)?;
            is_known = store.replica.try_require(Level::OWNERS).await;
        }
        if !is_known.map_err(|error| Error::Rejected(error.to_string()))? {
            return Ok(false);
        }
        let actor = Actor { operation: "keepKeys".to_owned(), ..Actor::default() };
        let done = store.change(&actor, |plan| {
            if plan.state().key_names(OWNER_KEYS).next().is_none() {
                let (_, key) = generate_key(0).map_err(|error| Rejection::new(Code::Internal, error.to_string()))?;
                // Nodes that race choose the same name, and a younger cluster chooses one that sorts later.
                let name =
                    plan.state().key_names(TOKEN_KEYS).next().unwrap_or(TOKEN_KEYS).replace(TOKEN_KEYS, OWNER_KEYS);
                let sealed = seal::seal_key(&store.sealing, &name, &key);
                plan.key(Write::PutKeyIf { name, was: None, sealed });
            }
            Ok::<_, Rejection>(())
        });
        done.await.map_err(failed)?;
        store.catch_up_views().await.map_err(failed)?;
        Ok(true)
    }
}
