//! Makes a directory's changes, so that those at several nodes lose nothing.
//!
//! Two changes of one User conflict by its version. Other things have none: that a name is free, or who is in a group. A
//! change that relies on such a thing takes its *turn*, a key that it replaces. Of two that take the same, one is planned again.
//! This works beside members of 0.3.0. New features use `Write::PutKeyIf` instead.

use std::{collections::BTreeSet, time::Duration};

use aws_lc_rs::digest;
use octelium_api::control::revision::Source;
use octelium_consensus::{Write, state::keyspace};
use octelium_tokens::seal;
use uuid::Uuid;

use super::{Directory, Fault, fault::OVERTAKEN};
use crate::{
    Inner,
    change::{
        operation,
        plan::{Actor, Author, Plan},
    },
};

const TURN_PREFIX: &str = keyspace::SCIM_TURNS;
/// All subjects share this many turns.
const TURNS: u8 = 32;
const PAUSE_MILLISECONDS_MAX: u64 = 32;

impl Directory {
    /// Tries for as long as other changes come first; the call's deadline ends that.
    pub(super) async fn change<T: Send>(
        &self,
        mut build: impl FnMut(&mut Plan) -> Result<T, Fault> + Send,
    ) -> Result<T, Fault> {
        let (store, author) = (&self.inner.store, Author::new(Source::Scim, self.name()));
        let actor = Actor { operation: operation::LOGIN.to_owned(), author, ..Actor::default() };
        if store.state().key_names(TURN_PREFIX).next().is_none() {
            // If several nodes do this, a turn has several keys until it is next taken.
            let first = store.change(&actor, |plan| {
                if plan.state().key_names(TURN_PREFIX).next().is_none() {
                    (0..TURNS).for_each(|turn| offer(&self.inner, plan, turn));
                }
                Ok::<_, Fault>(())
            });
            first.await?;
        }
        loop {
            match store.change(&actor, &mut build).await {
                Err(fault) if fault.kind == OVERTAKEN => {}
                done => return done.map(|done| done.value),
            }
            tokio::time::sleep(Duration::from_millis(Uuid::new_v4().as_u64_pair().1 % PAUSE_MILLISECONDS_MAX)).await;
        }
    }

    pub(super) fn put_key(&self, plan: &mut Plan, name: String, value: &[u8]) {
        plan.key(Write::PutKey { sealed: seal::seal_key(&self.inner.store.sealing, &name, value), name });
    }
}

/// Takes the turns of these names or IDs, in any case. A plan can do that once. There are none before the first call of SCIM.
pub fn take_turns<'s>(inner: &Inner, plan: &mut Plan, subjects: impl IntoIterator<Item = &'s str>) {
    if plan.state().key_names(TURN_PREFIX).next().is_none() {
        return;
    }
    let turn = |subject: &str| digest::digest(&digest::SHA256, subject.to_ascii_lowercase().as_bytes()).as_ref()[0];
    for turn in subjects.into_iter().map(|subject| turn(subject) % TURNS).collect::<BTreeSet<_>>() {
        let prefix = format!("{TURN_PREFIX}{turn}/");
        let names: Vec<String> = plan.state().key_names(&prefix).map(str::to_owned).collect();
        names.into_iter().for_each(|name| plan.key(Write::TakeKey { name }));
        offer(inner, plan, turn);
    }
}

fn offer(inner: &Inner, plan: &mut Plan, turn: u8) {
    let name = format!("{TURN_PREFIX}{turn}/{}", Uuid::new_v4());
    plan.key(Write::PutKey { sealed: seal::seal_key(&inner.store.sealing, &name, &[]), name });
}
