//! Carries the [`Keeper`]'s decisions to the log, and the permit to its file.

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use octelium_api::{Kind, level::Level};
use octelium_consensus::{
    Command, Freshness, Outcome, Replica, SealingKey, State, Write, drained_key,
    seal::{
        bound::{open_key, seal_key},
        head,
    },
    spawn::spawn_blocking,
    state::{Term, keyspace::SLOT_PARTS},
    tick,
};
use prost::Message;
use tokio::time::{sleep, timeout};

use super::{
    IDLE_TICK, PART_ABOVE, Slots, TICK, limits, now,
    part::{Change, Keeper, Record, Records},
};
use crate::Views;

const RELEASE_WITHIN: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl Slots {
    /// Gives up the part of a node that stops. Without a quorum it is kept, for the next process.
    pub async fn release(&self, replica: &Replica, freshness: &Freshness) {
        let name = name(replica.node_id());
        if replica.state().key(&name).is_none() {
            return;
        }
        let released = async {
            while Box::pin(freshness.ask(replica)).await.is_err() {
                sleep(TICK).await;
            }
            self.is_stopping.store(true, Ordering::Relaxed);
            replica.watch().wait_for(|state| state.key(&name).is_none()).await.is_ok()
        };
        if freshness.is_quorum_lost() || timeout(RELEASE_WITHIN, released).await != Ok(true) {
            tracing::warn!("this node's part of the slots stays reserved until it is back, or for viewAgeMax");
        }
    }

    pub(super) async fn keep_records(self: &Arc<Self>, replica: &Replica, views: &Views, file: &Path) {
        let Some(sealing) = views.sealing.as_deref() else { return };
        let (mut keeper, mut usage) = (Keeper::new(replica.node_id(), views.age_max), Usage::default());
        loop {
            let members = self.divided_among(replica, views, &mut usage).await;
            let state = replica.state();
            let records = self.records(&state, Some(sealing));
            let change = {
                let mut local = self.local.lock();
                let before = local.permit;
                keeper.observe(&records, &mut local, now());
                let change = match views.freshness.is_quorum_lost() {
                    true => None,
                    false => keeper.plan(&records, members.as_deref(), &mut local, now()),
                };
                if local.permit != before {
                    self.unsaved.notify_one();
                }
                change
            };
            let command = change.map(|change| command(change, &state, sealing));
            drop(state);
            let Some(command) = command else {
                tick::sleep(if views.age_max > PART_ABOVE { TICK } else { 4 * IDLE_TICK }).await;
                continue;
            };
            if self.save(file).await
                && let Ok(Outcome::Applied { index }) = replica.propose(command).await
            {
                timeout(RETRY_AFTER, replica.watch().wait_for(|state| state.index() >= index)).await.ok();
            } else {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    /// The members, if this node wants a part.
    async fn divided_among(&self, replica: &Replica, views: &Views, usage: &mut Usage) -> Option<Vec<u64>> {
        if views.age_max <= PART_ABOVE || self.is_stopping.load(Ordering::Relaxed) {
            return None;
        }
        let members: Vec<_> = replica.known_members().iter().map(|member| member.id).collect();
        // After its removal, a drained node could no longer give its part up.
        let is_drained = replica.state().key(&drained_key(replica.node_id())).is_some();
        // Only its calls reveal the limit of a generated configuration.
        let has_limits = usage.has_limits(&replica.state()) || self.local.lock().has_had_calls();
        if members.len() < 2 || is_drained || !has_limits {
            return None;
        }
        Box::pin(replica.try_require(Level::MEMBERS)).await.ok()?.then_some(members)
    }

    pub(super) async fn keep_file(self: &Arc<Self>, file: &Path) {
        loop {
            self.unsaved.notified().await;
            while !self.save(file).await {
                sleep(RETRY_AFTER).await;
            }
        }
    }

    async fn save(self: &Arc<Self>, file: &Path) -> bool {
        let (slots, file) = (self.clone(), file.to_owned());
        let saving = spawn_blocking(move || {
            let mut has_failed = slots.has_save_failed.lock();
            let (permit, loan) = slots.local.lock().to_save();
            let saved = permit.save(&file);
            match &saved {
                Ok(()) => slots.local.lock().saved(loan),
                Err(_) if *has_failed => {}
                Err(error) => {
                    tracing::warn!(%error, file = %file.display(), "this node can't renew or lend its part of the slots")
                }
            }
            *has_failed = saved.is_err();
            slots.changed.send_replace(());
            saved.is_ok()
        });
        saving.await.unwrap_or(false)
    }

    pub(super) fn records(&self, state: &State, sealing: Option<&SealingKey>) -> Records {
        let (index, records) = &mut *self.opened.lock();
        if *index != state.index() {
            let opened = state.keys_with(SLOT_PARTS).filter_map(|(name, sealed)| {
                let node = u64::from_str_radix(name.strip_prefix(SLOT_PARTS)?, 16).ok()?;
                Some((node, Record::decode(open_key(sealing?, name, sealed)?.as_slice()).ok()?))
            });
            *records = opened.collect();
            *index = state.index();
        }
        records.clone()
    }
}

/// Whether any Service has `maxConcurrent`, as of the last change of one.
#[derive(Default)]
struct Usage {
    index: Option<u64>,
    has_limits: bool,
}

impl Usage {
    fn has_limits(&mut self, state: &State) -> bool {
        let index = state.changed_index(Kind::Service);
        if self.index.replace(index) != Some(index) {
            let mut services = state.with_term(Kind::Service, Term::Models);
            self.has_limits = services.any(|stored| limits::smallest(&stored.object).is_some());
        }
        self.has_limits
    }
}

fn command(Change { node, record }: Change, state: &State, sealing: &SealingKey) -> Command {
    let name = name(node);
    let was = state.key(&name).map(|sealed| head(sealed).to_vec());
    let sealed = seal_key(sealing, &name, &record.unwrap_or_default().encode_to_vec());
    // The first write makes a deletion conditional too.
    let mut writes = vec![Write::PutKeyIf { name: name.clone(), was, sealed }];
    writes.extend(record.is_none().then_some(Write::DeleteKey { name }));
    Command::new(0, writes)
}

fn name(node: u64) -> String {
    format!("{SLOT_PARTS}{node:016x}")
}
