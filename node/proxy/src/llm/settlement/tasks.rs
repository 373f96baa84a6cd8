//! Keeps a task for each pending batch, and wakes those that a change of the state concerns.

use std::{
    collections::{BTreeMap, HashMap},
    rc::Rc,
    time::Duration,
};

use futures_util::FutureExt;
use octelium_actors::stored::{Pending, RecordKind};
use octelium_api::{Kind, Object};
use octelium_consensus::{Change, State, state::keyspace::PENDING_BATCHES};
use tokio::{sync::Notify, task::JoinSet, time::sleep};

use super::{
    poller::{Poller, Slots},
    sweep,
};
use crate::Proxy;

/// The shortest time between two looks at the state.
const LOOK_EVERY: Duration = Duration::from_millis(50);

struct Tasks {
    proxy: Rc<Proxy>,
    running: JoinSet<()>,
    /// By the keys of their records.
    pollers: BTreeMap<String, Rc<Notify>>,
    sweeper: Rc<Notify>,
    /// By Service and configuration.
    slots: HashMap<(String, String), Rc<Slots>>,
}

/// Runs on one worker of each node, and never returns. Only the leader asks providers.
pub(crate) async fn run(proxy: Rc<Proxy>) {
    // The date tells how old a batch is.
    proxy.views.clock.known().await;
    loop {
        let (running, pollers, sweeper, slots) = Default::default();
        Tasks { proxy: proxy.clone(), running, pollers, sweeper, slots }.run().await;
        tracing::error!("a task that settles batches has failed, so all of them start again");
        // A failure that repeats must not fill the worker and the log.
        sleep(Duration::from_secs(5)).await;
    }
}

impl Tasks {
    /// Returns if a task panics.
    async fn run(mut self) {
        let replica = self.proxy.records.replica.clone();
        let (mut feed, mut was_leader) = (replica.watch(), false);
        let mut seen = feed.borrow_and_update().clone();
        self.running.spawn_local(sweep::run(self.proxy.clone(), self.sweeper.clone()).boxed_local());
        seen.key_names(PENDING_BATCHES).for_each(|key| self.start_or_wake(&seen, key));
        loop {
            tokio::select! {
                _ = feed.changed() => {}
                Some(ended) = self.running.join_next() => if ended.is_err() { return } else { continue },
            }
            let (state, is_leader) = (feed.borrow_and_update().clone(), replica.is_leader());
            seen.changes_of(&state, |_| false).for_each(|change| self.follow_key(&state, change));
            self.follow_owners(&seen, &state);
            if is_leader && !was_leader {
                self.pollers.values().chain([&self.sweeper]).for_each(|wake| wake.notify_one());
            }
            (seen, was_leader) = (state, is_leader);
            sleep(LOOK_EVERY).await;
        }
    }

    fn follow_key(&mut self, state: &State, change: Change<'_>) {
        let has_no_owner = |name| RecordKind::parse(name).is_some_and(|(_, owner, _)| sweep::is_deleted(state, owner));
        match change {
            Change::KeyPut { name, .. } if name.starts_with(PENDING_BATCHES) => self.start_or_wake(state, name),
            // A User that comes and goes between two looks is in neither state.
            Change::KeyPut { name, .. } if has_no_owner(name) => self.sweeper.notify_one(),
            Change::KeyDeleted { name } => {
                let Some(poller) = self.pollers.remove(name) else { return };
                poller.notify_one();
                if sweep::is_deleted(state, Pending::owner_in(name)) {
                    self.sweeper.notify_one();
                }
            }
            _ => {}
        }
    }

    /// It decodes resources on a worker, so only while a batch is pending.
    fn follow_owners(&mut self, seen: &State, state: &State) {
        for [old, new] in seen.changed_rows(state, Kind::User) {
            if new.is_none() {
                self.sweeper.notify_one();
            }
            if let Some(user) = old.filter(|_| !self.pollers.is_empty()) {
                let prefix = super::pending_prefix(user.read().object.uid());
                state.key_names(&prefix).for_each(|key| self.start_or_wake(state, key));
            }
        }

        if self.pollers.is_empty() {
            return;
        }
        for rows in seen.changed_rows(state, Kind::Session) {
            if let [Some(deleted), None] = rows {
                self.wake_those_of_task(state, &deleted.read().object);
            }
        }
    }

    fn wake_those_of_task(&mut self, state: &State, deleted: &Object) {
        let Object::Session(session) = deleted else { return };
        let status = session.status.as_ref().filter(|status| status.task.is_some());
        let Some(user) = status.and_then(|status| status.user_ref.as_ref()) else { return };

        for key in state.key_names(&super::pending_prefix(&user.uid)) {
            let pending = self.proxy.records.open::<Pending>(state, key);
            if pending.is_some_and(|pending| pending.tasks.iter().any(|task| task == deleted.uid())) {
                self.start_or_wake(state, key);
            }
        }
    }

    fn start_or_wake(&mut self, state: &State, key: &str) {
        if let Some(poller) = self.pollers.get(key) {
            return poller.notify_one();
        }
        let Some(Pending { origin, .. }) = self.proxy.records.open(state, key) else { return };
        self.slots.retain(|_, slots| Rc::strong_count(slots) > 1);
        let slots = self.slots.entry((origin.service, origin.config)).or_default().clone();
        let (poller, key) = (Poller::new(self.proxy.clone(), slots), key.to_owned());
        let wake = self.pollers.entry(key.clone()).or_default().clone();
        self.running.spawn_local(async move { poller.run(&key, &wake).await }.boxed_local());
    }
}
