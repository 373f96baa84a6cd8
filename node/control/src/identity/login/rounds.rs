//! When log-ins are rechecked: by the leader, in rounds of one provider each, once a second or when one is [`urgent`]. With many
//! log-ins, full rounds follow each other faster.
//!
//! Providers may punish a refresh token that is sent twice. So a round first puts a claim into the log, and removes it in the
//! entry that stores the new tokens. A node that loses the lead finishes its round, and the next leader waits for that.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use octelium_actors::login::offered;
use octelium_api::{Kind, Object};
use octelium_consensus::{
    State, Write,
    spawn::{boxed, spawn_blocking},
    state::keyspace,
    tick,
};
use octelium_login::jwt::SKEW_SECONDS;
use octelium_tokens::{browser::random, seal};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, Interval, MissedTickBehavior, sleep, timeout},
};

use super::{
    Logins, Refusal,
    recheck::{self, Asked, Rechecked},
    record::{self, Record},
    urgent,
};
use crate::{change::plan::Plan, identity::auth::session};

const CLAIM_PREFIX: &str = keyspace::RECHECKS;
const TICK: Duration = Duration::from_secs(1);
/// Half of the requests that a provider's client runs at once. The others are left to people who log in.
const ROUND_MAX: usize = 32;
/// How long a node tries to store its round, and how long the next leader waits for that.
const CLAIM_LIFE: Duration = Duration::from_secs(60);
/// When a recheck that has decided nothing is repeated, and how often all log-ins are read. A shorter interval replaces it.
const AGAIN_AFTER: Duration = Duration::from_secs(60);
/// Many log-ins are read less often, but once in each interval. None that is new is due before that.
const READ_AFTER_EACH: Duration = Duration::from_millis(10);
/// The pause after all of a full round has failed. A shorter interval replaces it.
const PAUSE: Duration = Duration::from_secs(10);
/// How long a node that stops waits for its rounds.
const FINISH_WITHIN: Duration = Duration::from_secs(15);

/// The rechecks of one provider.
struct Rounds {
    logins: Logins,
    provider_uid: String,
    /// The name of this task's claims.
    claim: String,
    /// When each log-in is due, with its name, the earliest first.
    queue: BTreeSet<(i64, String)>,
    /// When the queue was made, and for which interval.
    queued: Option<(Instant, Duration)>,
    /// How many log-ins it had then.
    count: u32,
    /// Since when the claims of others are known.
    waits: HashMap<String, Instant>,
    last_urgent: String,
}

fn ticks() -> Interval {
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// The time between full rounds, so that all log-ins take half of the interval.
fn pace(count: u32, interval: Duration) -> Duration {
    TICK.min(interval / 2 / count.div_ceil(ROUND_MAX as u32).max(1))
}

/// Removes the claims that a crash has left for providers which were then deleted.
pub(super) fn sweep(plan: &mut Plan) {
    let state = plan.state().clone();
    for name in state.key_names(CLAIM_PREFIX) {
        if state.get(Kind::IdentityProvider, name[CLAIM_PREFIX.len()..].split('/').next().unwrap_or_default()).is_none()
        {
            plan.key(Write::DeleteKey { name: name.to_owned() });
        }
    }
}

impl Logins {
    /// Rechecks log-ins whenever this node leads. Goes on until it is dropped.
    pub async fn run_rechecks(self) {
        let mut tasks = JoinSet::new();
        let mut running: HashMap<String, AbortHandle> = HashMap::new();
        loop {
            tick::sleep(TICK).await;
            while tasks.try_join_next().is_some() {}
            running.retain(|_, task| !task.is_finished());
            if !self.0.store.replica.is_leader() {
                continue;
            }
            for stored in self.0.store.state().list(Kind::IdentityProvider).filter(|it| offered(it).is_some()) {
                let uid = stored.object.uid();
                running
                    .entry(uid.to_owned())
                    .or_insert_with(|| tasks.spawn(boxed(Rounds::new(self.clone(), uid).run())));
            }
        }
    }

    /// When a log-in is due, and its record; `None` if it is never due.
    fn recheck_due(&self, state: &State, provider_uid: &str, name: &str, interval: Duration) -> Option<(i64, Record)> {
        let now = self.0.store.now();
        let record = Record::read(&self.0, state, name).filter(Record::can_be_rechecked)?;
        let provider = offered(state.get(Kind::IdentityProvider, provider_uid)?)?;
        provider.spec.as_ref().filter(|spec| octelium_api::login::issuer(spec) == record.issuer)?;
        let wait = if record.has_failed { interval.min(AGAIN_AFTER) } else { interval };
        let is_misdated = record.asked_unix > now.unix() + SKEW_SECONDS;
        Some((if is_misdated { 0 } else { record.asked_unix + wait.as_secs().cast_signed() }, record))
    }

    fn has_live_session(&self, state: &State, name: &str) -> bool {
        let now = self.0.store.now();
        record::holders(state, Kind::Session, name)
            .any(|stored| matches!(&stored.object, Object::Session(it) if session::is_live(it, now)))
    }

    /// Reads all of a provider's log-ins.
    fn recheck_queue(&self, provider_uid: &str, interval: Duration) -> BTreeSet<(i64, String)> {
        let state = self.0.store.state();
        let now = self.now_unix();
        let prefix = octelium_actors::login::login_key(provider_uid, "");
        let due = |name: &str| Some((self.recheck_due(&state, provider_uid, name, interval)?.0, name.to_owned()));
        // Those that have expired stay due for ever, and must not hold up the others.
        let all = state.key_names(&prefix).filter_map(due);
        all.filter(|(due, name)| *due > now || self.has_live_session(&state, name)).collect()
    }

    /// Waits for the rounds that are under way, and begins no more.
    pub async fn finish_rechecks(self) {
        if let Ok(mut has_stopped) = timeout(FINISH_WITHIN, self.0.login.has_stopped_rechecks.write()).await {
            *has_stopped = true;
        }
    }
}

impl Rounds {
    fn new(logins: Logins, provider_uid: &str) -> Self {
        let (claim, provider_uid) = (format!("{CLAIM_PREFIX}{provider_uid}/{}", random()), provider_uid.to_owned());
        Self {
            logins,
            provider_uid,
            claim,
            queue: BTreeSet::new(),
            queued: None,
            count: 0,
            waits: HashMap::new(),
            last_urgent: String::new(),
        }
    }

    /// Ends, between two rounds, when this node loses the lead or the provider is off.
    async fn run(mut self) {
        let (mut ticks, mut feed) = (ticks(), self.logins.0.store.replica.watch());
        loop {
            let is_tick = tokio::select! {
                biased;
                _ = ticks.tick() => true,
                Ok(()) = urgent::requested(&mut feed, &self.provider_uid) => false,
            };
            let store = &self.logins.0.store;
            let stored = store.state().get(Kind::IdentityProvider, &self.provider_uid).cloned();
            let Some(stored) = stored.filter(|_| store.replica.is_leader()) else { return };
            let Some(spec) = offered(&stored).and_then(|it| it.spec.as_ref()) else { return };
            let interval = recheck::interval(spec);
            if self.must_wait() {
                continue;
            }
            // Neither kind can keep the other waiting.
            let mut names = self.take_urgent();
            if is_tick {
                self.renew_queue(interval).await;
                names.extend(self.take_due(ROUND_MAX - names.len()));
                if names.len() == ROUND_MAX {
                    ticks.reset_after(pace(self.count, interval));
                }
                names.sort_unstable();
                names.dedup();
            }
            if names.is_empty() {
                continue;
            }
            let provider = self.logins.provider(&stored);
            let asked = Arc::new(Asked { name: stored.object.name().to_owned(), spec: spec.clone(), provider });
            if let Err(refusal) = self.round(&asked, &names).await {
                tracing::warn!(provider = stored.object.name(), %refusal, "log-ins can't be rechecked now");
                sleep(PAUSE.min(interval)).await;
            }
            self.queue_again(&names, interval);
        }
    }

    fn others(&self, state: &State) -> Vec<String> {
        let prefix = format!("{CLAIM_PREFIX}{}/", self.provider_uid);
        state.key_names(&prefix).filter(|name| **name != *self.claim).map(str::to_owned).collect()
    }

    /// Whether an earlier leader may still store its round.
    fn must_wait(&mut self) -> bool {
        let since = |name: String| {
            let since = self.waits.get(&name).copied().unwrap_or_else(Instant::now);
            (name, since)
        };
        self.waits = self.others(&self.logins.0.store.state()).into_iter().map(since).collect();
        self.waits.values().any(|since| since.elapsed() < CLAIM_LIFE)
    }

    async fn renew_queue(&mut self, interval: Duration) {
        let life = interval.min(AGAIN_AFTER.max(READ_AFTER_EACH * self.count));
        if self.queued.is_some_and(|(at, of)| of == interval && at.elapsed() + TICK / 2 < life) {
            return;
        }

        let logins = self.logins.clone();
        let provider_uid = self.provider_uid.clone();
        if let Ok(queue) = spawn_blocking(move || logins.recheck_queue(&provider_uid, interval)).await {
            self.count = queue.len().try_into().unwrap_or(u32::MAX);
            self.queue = queue;
            self.queued = Some((Instant::now(), interval));
        }
    }

    /// Queues a round's log-ins again, since one that has failed can be due before all are read.
    fn queue_again(&mut self, names: &[String], interval: Duration) {
        let state = self.logins.0.store.state();
        let now = self.logins.now_unix();
        for name in names.iter().flat_map(|name| [record::active_name(name), record::suspended_name(name)]) {
            if let Some((due, _)) = self.logins.recheck_due(&state, &self.provider_uid, &name, interval)
                && self.logins.has_live_session(&state, &name)
            {
                let later = if due > now { due } else { now + AGAIN_AFTER.as_secs().cast_signed() };
                self.queue.insert((later, name));
            }
        }
    }

    /// The names for the next round.
    fn take_due(&mut self, count_max: usize) -> Vec<String> {
        let now = self.logins.now_unix();
        let count = self.queue.iter().take(count_max).take_while(|(due, _)| *due <= now).count();
        (0..count).filter_map(|_| self.queue.pop_first()).map(|(_, name)| name).collect()
    }

    /// The urgent log-ins for half a round, going on from where the last one stopped.
    fn take_urgent(&mut self) -> Vec<String> {
        let mut all = urgent::logins(&self.logins.0.store.state(), &self.provider_uid);
        let passed = all.partition_point(|name| *name <= self.last_urgent);
        all.rotate_left(passed);
        all.truncate(ROUND_MAX / 2);
        if let Some(last) = all.last() {
            self.last_urgent.clone_from(last);
        }
        all
    }

    /// An error means that the next round would hardly fare better.
    async fn round(&self, asked: &Arc<Asked>, names: &[String]) -> Result<(), Refusal> {
        let has_stopped = self.logins.0.login.has_stopped_rechecks.read().await;
        if *has_stopped {
            return Ok(());
        }
        let claimed = self.put_claim().await;
        let state = self.logins.0.store.state();
        // Of two nodes that both believe that they lead, the later one sees the other's claim, or its new tokens.
        let is_alone = claimed.is_ok() && state.key(&self.claim).is_some() && self.others(&state).is_empty();
        let mut all = if is_alone { self.ask(asked, &state, names).await } else { Vec::new() };
        let served: Vec<_> =
            names.iter().map(|name| urgent::key(name)).filter(|key| is_alone && state.key(key).is_some()).collect();
        let failures = self.store(asked, &mut all, &served).await?;
        match failures.first() {
            Some(first) if failures.len() == ROUND_MAX => return Err(first.clone()),
            Some(first) => {
                let (provider, count) = (asked.name.as_str(), failures.len());
                tracing::warn!(provider, count, %first, "rechecks have failed, and will be repeated");
            }
            None => {}
        }
        claimed
    }

    async fn put_claim(&self) -> Result<(), Refusal> {
        let claiming = self.logins.change(|plan| {
            self.waits.keys().for_each(|name| plan.key(Write::DeleteKey { name: name.clone() }));
            let sealed = seal::seal_key(&self.logins.0.store.sealing, &self.claim, &[]);
            plan.key(Write::PutKey { name: self.claim.clone(), sealed });
            Ok(())
        });
        claiming.await.map(drop)
    }

    async fn ask(&self, asked: &Arc<Asked>, state: &State, names: &[String]) -> Vec<Rechecked> {
        let (mut asking, now) = (JoinSet::new(), self.logins.now_unix());
        for name in names {
            let due = self.logins.recheck_due(state, &self.provider_uid, name, recheck::interval(&asked.spec));
            let due = due.filter(|_| self.logins.has_live_session(state, name));
            let is_urgent = state.key(&urgent::key(name)).is_some();
            let due = due.filter(|(due, record)| {
                (is_urgent || *due <= now) && record.issuer == octelium_api::login::issuer(&asked.spec)
            });
            if let Some(((_, mut record), sealed)) = due.zip(state.key(name).cloned()) {
                let is_needed = is_urgent || self.logins.routes().exchanges_tokens;
                record.subject_tokens = is_needed.then(|| record.subject_tokens.take().unwrap_or_default());
                let (asked, name) = (asked.clone(), name.clone());
                asking.spawn(async move { Rechecked::ask(&asked, name, sealed, record, now).await });
            }
        }
        asking.join_all().await
    }

    /// Stores a round and removes its claim and the urgent requests that it has `served`, through whichever node leads by then.
    /// Returns why rechecks have decided nothing.
    async fn store(&self, asked: &Asked, all: &mut [Rechecked], served: &[String]) -> Result<Vec<Refusal>, Refusal> {
        let began = Instant::now();
        loop {
            let storing = self.logins.change(|plan| {
                plan.key(Write::DeleteKey { name: self.claim.clone() });
                served.iter().for_each(|name| plan.key(Write::DeleteKey { name: name.clone() }));
                Ok(all.iter_mut().filter_map(|one| one.plan(&self.logins.0, plan, asked).err()).collect::<Vec<_>>())
            });
            match storing.await {
                Err(_) if began.elapsed() < CLAIM_LIFE => sleep(TICK).await,
                done => return done.map(|done| done.value),
            }
        }
    }
}
