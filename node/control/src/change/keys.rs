//! Reads and stores the cluster's sealed keys.

use octelium_consensus::{SealingKey, State, Write};
use octelium_tokens::seal;
use zeroize::Zeroizing;

use crate::{
    Control, Error,
    change::{plan::Actor, rejection::Rejection},
};

/// Opens a key of the cluster. `None` if it is missing or damaged.
pub fn open_key(state: &State, sealing: &SealingKey, name: &str) -> Option<Zeroizing<Vec<u8>>> {
    seal::open_key(sealing, name, state.key(name)?)
}

impl Control {
    /// Keeps keys of the cluster, sealed, unless the first of them is there.
    ///
    /// # Errors
    /// If the change can't be committed.
    pub async fn keep_keys(&self, keys: &[(&str, Zeroizing<Vec<u8>>)]) -> Result<(), Error> {
        let store = &self.inner.store;
        let actor = Actor { operation: "keepKeys".to_owned(), ..Actor::default() };
        let done = store.change(&actor, |plan| {
            let is_there = keys.first().is_none_or(|(first, _)| plan.state().key(first).is_some());
            for (name, key) in keys.iter().filter(|_| !is_there) {
                plan.key(Write::PutKey { name: (*name).to_owned(), sealed: seal::seal_key(&store.sealing, name, key) });
            }
            Ok::<_, Rejection>(())
        });
        done.await.map(drop).map_err(|rejection| Error::Rejected(rejection.to_string()))
    }
}
