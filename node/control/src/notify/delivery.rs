//! Empties the outboxes. Each has a task of its own, which sends one message after another, and removes it once it is accepted.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use http::StatusCode;
use octelium_api::{Kind, backoff::Backoff, validate};
use octelium_consensus::{State, Write, spawn::boxed};
use tokio::{
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep},
};

use super::{
    TICK, actor, count_if_panic,
    receiver::{Failure, Receiver},
    records::{self, Head, Records},
};
use crate::{Inner, change::rejection::Rejection};

const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(180);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Slack takes one message a second.
const SLACK_PAUSE: Duration = Duration::from_secs(1);
/// A message whose content is refused for so long is given up, or it would hold up all later ones for good.
const REFUSED_MAX: Duration = Duration::from_secs(3600);
const COMMIT_PAUSE: Duration = Duration::from_secs(5);
const DISABLED: &str = "; the Notifier is disabled until you change it or `octeliumctl check notifier` succeeds";

/// Runs until it is dropped, which ends all deliveries.
pub async fn run(inner: &Arc<Inner>) {
    let (mut tasks, mut running) = (JoinSet::new(), HashMap::<String, AbortHandle>::new());
    loop {
        while let Some(ended) = tasks.try_join_next() {
            count_if_panic(inner, &ended);
        }
        running.retain(|_, task| !task.is_finished());
        let state = inner.store.state();
        for uid in state.list(Kind::Notifier).map(|stored| stored.object.uid()) {
            if !running.contains_key(uid) && records::waiting(&state, uid) > 0 && !is_disabled(inner, &state, uid) {
                running.insert(uid.to_owned(), tasks.spawn(boxed(drain(inner.clone(), uid.to_owned()))));
            }
        }
        drop(state);
        sleep(TICK).await;
    }
}

async fn drain(inner: Arc<Inner>, uid: String) {
    // A leader that was replaced unawares must not send what its successor has sent.
    while inner.store.catch_up().await.is_ok() && Box::pin(deliver_first(&inner, &uid)).await.is_some() {}
}

/// `None` if the outbox is empty, or this node can't go on.
async fn deliver_first(inner: &Inner, uid: &str) -> Option<()> {
    let store = &inner.store;
    let (key, message) = Records { state: &store.state(), sealing: &store.sealing, uid }.first()?;
    let mut backoff = backoff();
    let (mut last_cause, mut refused_since) = (None, None);
    // One without an ID is damaged.
    while !message.id.is_empty() {
        let state = store.state();
        state.key(&key).filter(|_| store.replica.is_leader() && !is_disabled(inner, &state, uid))?;
        let (notifier, settings) = (state.get(Kind::Notifier, uid)?.clone(), versions(&state, uid));
        let receiver = Receiver::of(inner, &state, &notifier.object);
        drop(state);
        let sent = match receiver {
            Ok(receiver) => receiver.send(inner, &message).await.map(|_| receiver.is_slack),
            Err(failure) => Err(failure),
        };
        let failure = match sent {
            Ok(is_slack) => {
                inner.notify.counts.sent.fetch_add(1, Ordering::Relaxed);
                let delivered_unix = Some(store.now().unix());
                let delivered = |head| Head { delivered_unix, ..working(head) };
                remove(inner, uid, &key, delivered).await;
                sleep(if is_slack { SLACK_PAUSE } else { Duration::ZERO }).await;
                return Some(());
            }
            Err(failure) => failure,
        };
        inner.notify.counts.failed.fetch_add(1, Ordering::Relaxed);
        let disabled_versions = if failure.is_gone() { settings.clone() } else { Vec::new() };
        let remark = if failure.is_gone() { DISABLED } else { "" };
        let Failure { text, status, retry_after } = failure;
        let text = text + remark;
        // The same failure again isn't worth an entry in the log.
        let cause = Some((status, settings.clone()));
        if last_cause != cause {
            tracing::warn!(notifier = notifier.object.name(), error = text, "a message can't be delivered now");
            let now = Some(store.now().unix());
            let failing = |head: Head| Head {
                error: text.clone(),
                failing_since_unix: head.failing_since_unix.or(now),
                disabled_versions: disabled_versions.clone(),
                ..head
            };
            last_cause = update(inner, uid, None, failing).await.ok().and(cause);
        }
        if is_disabled(inner, &store.state(), uid) {
            return None;
        }
        refused_since = status.is_some_and(refuses_content).then(|| refused_since.unwrap_or_else(Instant::now));
        if refused_since.is_some_and(|since| since.elapsed() >= REFUSED_MAX) {
            break;
        }
        pause(inner, uid, &settings, &mut backoff, retry_after).await;
        store.catch_up().await.ok()?;
    }
    tracing::warn!(id = message.id, "a message is dropped, because its receiver refuses the content");
    remove(inner, uid, &key, |head| Head { skipped: head.skipped + 1, ..head }).await;
    Some(())
}

pub fn backoff() -> Backoff {
    Backoff::jittered(PAUSE_FIRST, PAUSE_MAX)
}

/// Waits for the next attempt. Whoever corrects the Notifier, whose [`versions`] were `settings`, needn't wait.
pub async fn pause(
    inner: &Inner,
    uid: &str,
    settings: &[String],
    backoff: &mut Backoff,
    retry_after: Option<Duration>,
) {
    let until = Instant::now() + backoff.pause().max(retry_after.unwrap_or_default().min(RETRY_AFTER_MAX));
    while Instant::now() < until && versions(&inner.store.state(), uid) == settings {
        sleep(TICK).await;
    }
}

/// Whether its receiver has answered 410, and nothing was changed since.
pub fn is_disabled(inner: &Inner, state: &State, uid: &str) -> bool {
    let disabled = Records { state, sealing: &inner.store.sealing, uid }.head().disabled_versions;
    !disabled.is_empty() && disabled == versions(state, uid)
}

pub async fn enable(inner: &Inner, uid: &str) -> Result<(), Rejection> {
    update(inner, uid, None, working).await
}

fn working(head: Head) -> Head {
    Head { error: String::new(), failing_since_unix: None, disabled_versions: Vec::new(), ..head }
}

fn refuses_content(status: StatusCode) -> bool {
    matches!(status, StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE | StatusCode::UNPROCESSABLE_ENTITY)
}

/// The versions of the Notifier, its Secrets and its team's Namespace.
pub fn versions(state: &State, uid: &str) -> Vec<String> {
    let Some(notifier) = state.get(Kind::Notifier, uid) else { return Vec::new() };
    let references = validate::references(&notifier.object);
    let named = references.iter().filter_map(|reference| state.by_name(reference.kind, &reference.name));
    named.chain([notifier]).map(|stored| stored.object.resource_version().to_owned()).collect()
}

/// Tries until it succeeds, since the message would be sent again otherwise.
async fn remove(inner: &Inner, uid: &str, key: &str, edit: impl Fn(Head) -> Head + Sync) {
    while update(inner, uid, Some(key), &edit).await.is_err() {
        sleep(COMMIT_PAUSE).await;
    }
}

/// Changes the head, and deletes the message with the key `done`.
async fn update(
    inner: &Inner,
    uid: &str,
    done: Option<&str>,
    edit: impl Fn(Head) -> Head + Sync,
) -> Result<(), Rejection> {
    let (store, actor) = (&inner.store, actor());
    let changing = store.change(&actor, |plan| {
        let state = plan.state().clone();
        let records = Records { state: &state, sealing: &store.sealing, uid };
        let (old, new) = (records.head(), edit(records.head()));
        if done.map_or(new != old, |key| state.key(key).is_some()) {
            plan.key(records.put_head(&new));
            done.into_iter().for_each(|key| plan.key(Write::DeleteKey { name: key.to_owned() }));
        }
        Ok::<_, Rejection>(())
    });
    Box::pin(changing).await.map(drop)
}
