//! Renews a person's token at one node at a time: providers replace a refresh token with each use, and end the whole grant
//! when an old one comes again.
//!
//! A node marks the connection through the log, asks the provider, and stores what it gets before anybody uses it.

use std::{sync::Arc, time::Duration};

use octelium_actors::router::user_token::Wanted;
use octelium_consensus::{Write, spawn::boxed};
use octelium_login::{
    connect::{self, Issued},
    oauth::{Grant, ProviderError},
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    Memory, PATIENCE, Record, SERVICE_REQUESTS_MAX, client_secret, consent::reach_of, find, http_client, registration,
    replace, revoke_later,
};
use crate::{
    Control, Inner,
    change::{
        plan::{Actor, Plan},
        rejection::Rejection,
    },
};

/// After so long by its own monotonic clock, a node takes the one that has marked a connection for dead.
pub(super) const MARK_LASTS: Duration = Duration::from_secs(45);
/// The same by wall clocks, for a mark that the node sees for the first time.
pub(super) const MARK_SECONDS_MAX: i64 = 15 * 60;
/// How long a node tries to store new tokens. It has the only copy.
const STORE_WITHIN: Duration = Duration::from_secs(10 * 60);
/// The pause after a provider has failed.
pub(super) const PAUSE_SECONDS: i64 = 5;
/// A token that replaced a refused one isn't replaced again for so long. An upstream may refuse for other reasons.
const REFUSAL_SECONDS: i64 = 10;

/// The token; `None` if the person has to connect their account.
type Answer = Result<Option<String>, String>;

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Answer(Answer),
    Wait,
    Renew,
}

impl Record {
    /// Its token, as long as that is of use.
    fn usable(&self, refused: Option<&str>, now_unix: i64) -> Option<String> {
        (refused != Some(self.access.token.as_str()) && now_unix < self.expires_unix).then(|| self.access.token.clone())
    }

    /// `is_abandoned` is asked only about a marked connection.
    fn step(&self, refused: Option<&str>, now_unix: i64, is_abandoned: impl FnOnce(i64) -> bool) -> Step {
        let (usable, is_refused) = (self.usable(refused, now_unix), refused == Some(self.access.token.as_str()));
        let is_hopeless = is_refused && self.follows_refusal && now_unix < self.issued_unix + REFUSAL_SECONDS;
        if !is_refused && now_unix < self.access.renew_unix || self.refresh.is_empty() || is_hopeless {
            return Step::Answer(Ok(usable));
        }
        let is_paused = |until: &i64| (now_unix + 1..=now_unix + PAUSE_SECONDS).contains(until);
        if let Some((cause, _)) = self.failure.as_ref().filter(|(_, until)| is_paused(until)) {
            return Step::Answer(usable.map(Some).ok_or_else(|| cause.clone()));
        }
        match self.renewing_since_unix.is_none_or(is_abandoned) {
            true => Step::Renew,
            false => usable.map_or(Step::Wait, |token| Step::Answer(Ok(Some(token)))),
        }
    }
}

impl Memory {
    /// How long this node has known the mark in the key of this name.
    pub(super) fn awaited_for(&self, name: &str) -> Duration {
        let mut awaited = self.awaited.lock();
        if awaited.len() == awaited.capacity() {
            awaited.retain(|_, since| since.elapsed().as_secs().cast_signed() < MARK_SECONDS_MAX);
            let left = awaited.len();
            awaited.reserve(left);
        }
        awaited.entry(name.to_owned()).or_insert_with(Instant::now).elapsed()
    }
}

impl Control {
    /// A person's token for an upstream, renewed if need be; `None` if they have to connect their account.
    ///
    /// # Errors
    /// Why there is none now, in a sentence without any secret.
    pub async fn user_token(self, wanted: Wanted) -> Result<Option<String>, String> {
        let getting = timeout(PATIENCE, Box::pin(self.get_user_token(wanted))).await;
        getting.unwrap_or_else(|_| Err("the token is still being renewed".to_owned()))
    }

    async fn get_user_token(&self, wanted: Wanted) -> Answer {
        let (inner, memory) = (&self.inner, &self.inner.user_tokens);
        let turn = Arc::new(memory.turn(&wanted.prefix, 1).await?);
        let (mut feed, mut is_newest) = (self.watch(), false);
        loop {
            let (state, now) = (feed.borrow_and_update().clone(), inner.store.now().unix());
            let (name, record) = find(inner, &state, &wanted.prefix).unwrap_or_default();
            let is_abandoned = |since: i64| now - since > MARK_SECONDS_MAX || memory.awaited_for(&name) > MARK_LASTS;
            match record.step(wanted.refused.as_deref(), now, is_abandoned) {
                // The person may just have connected at another node.
                Step::Answer(Ok(None)) if !is_newest && !inner.store.is_quorum_lost() => {
                    inner.store.catch_up().await.map_err(|rejection| rejection.to_string())?;
                    is_newest = true;
                }
                Step::Answer(answer) => return answer,
                _ if inner.store.is_quorum_lost() => {
                    let usable = record.usable(wanted.refused.as_deref(), now);
                    return usable.map(Some).ok_or_else(|| "the token can't be renewed without a quorum".to_owned());
                }
                Step::Wait => drop(timeout(Duration::from_secs(1), feed.changed()).await),
                Step::Renew => {
                    let turns = (turn.clone(), memory.turn(&wanted.service, SERVICE_REQUESTS_MAX).await?);
                    let (inner, wanted) = (inner.clone(), wanted.clone());
                    #[allow(
                        clippy::disallowed_methods,
                        reason = "it must outlive its caller; `turns` bound how many run"
                    )]
                    let renewing = tokio::spawn(boxed(async move {
                        let _turns = turns;
                        Box::pin(renew(&inner, &wanted, &name)).await.transpose()
                    }));
                    match renewing.await.map_err(|error| error.to_string())? {
                        Some(Err(_)) if self.inner.store.is_quorum_lost() => {}
                        Some(answer) => return answer,
                        None => {}
                    }
                }
            }
        }
    }
}

async fn change<T: Send>(inner: &Inner, mut build: impl FnMut(&mut Plan) -> T + Send) -> Result<T, String> {
    let actor = Actor { operation: "renew connection".to_owned(), ..Actor::default() };
    let done = inner.store.change(&actor, |plan| Ok::<_, Rejection>(build(plan))).await;
    done.map(|done| done.value).map_err(|rejection| format!("the connection can't be changed now: {rejection}"))
}

/// Renews the connection with the key `seen`. `None` if another node has changed that meanwhile.
async fn renew(inner: &Inner, wanted: &Wanted, seen: &str) -> Result<Option<Option<String>>, String> {
    let (http, prefix) = (http_client(inner)?, wanted.prefix.as_str());
    let secret = client_secret(inner, wanted.client.block.client_secret.as_ref().map_or("", |it| &it.from_secret))?;
    let began = Instant::now();
    let marking = change(inner, |plan| {
        let (_, record) = find(inner, plan.state(), prefix).filter(|(name, _)| name == seen)?;
        let secret = if record.is_registered { &record.secret } else { &secret }.clone();
        let reach = reach_of(&wanted.client);
        let record = Record { renewing_since_unix: Some(plan.now().unix()), failure: None, secret, reach, ..record };
        Some((replace(inner, plan, prefix, &record), record))
    });
    let Some((marked, mut record)) = marking.await? else { return Ok(None) };
    let (asked_unix, refresh) = (inner.store.now().unix(), record.refresh.clone());
    // Two requests, and the change that stores their result.
    let issued: Result<Issued, _> = match began.elapsed() + 3 * connect::TIMEOUT < MARK_LASTS {
        true => record.redeem(http, "", Grant::Refresh(&refresh)).await,
        false => Err(ProviderError::Refused("it wasn't asked, because the cluster was slow".to_owned())),
    };
    record.renewing_since_unix = None;
    let error = match issued {
        Ok(issued) => {
            record.follows_refusal = wanted.refused.as_ref() == Some(&record.access.token);
            record.renewals += 1;
            record.take(issued, asked_unix);
            return Ok(store(inner, prefix, &record).await?.then_some(Some(record.access.token)));
        }
        Err(error) => error,
    };
    tracing::warn!(upstream = record.upstream, %error, "a person's token can't be renewed");
    let is_over = matches!(error, ProviderError::Grant(_));
    record.failure = Some((format!("the token can't be renewed: {error}"), inner.store.now().unix() + PAUSE_SECONDS));
    let unmarking = change(inner, |plan| match plan.state().key(&marked).is_some() {
        true if record.has_lost_client(&error) && !error.is_bare_unauthorized() => {
            registration::forget(inner, plan, &record.server.issuer, &record.client_id);
            plan.key(Write::TakeKey { name: marked.clone() });
        }
        true if is_over => plan.key(Write::TakeKey { name: marked.clone() }),
        true => drop(replace(inner, plan, prefix, &record)),
        false => {}
    });
    unmarking.await.map(|()| None)
}

/// Stores renewed tokens. Returns `false` if their connection was ended, replaced or renewed again meanwhile.
async fn store(inner: &Inner, prefix: &str, record: &Record) -> Result<bool, String> {
    let began = Instant::now();
    loop {
        let storing = change(inner, |plan| match find(inner, plan.state(), prefix) {
            Some((_, present)) if present.id == record.id && present.renewals < record.renewals => {
                replace(inner, plan, prefix, record);
                true
            }
            Some(_) => false,
            None => {
                revoke_later(inner, plan, record, 0);
                false
            }
        });
        match storing.await {
            Err(_) if began.elapsed() < STORE_WITHIN => sleep(Duration::from_secs(1)).await,
            stored => return stored,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_abandoned_mark_lets_a_second_node_renew() {
        let mut record = Record { renewing_since_unix: Some(90), ..Record::default() };
        record.take(Issued { access: "a".to_owned(), refresh: "r".to_owned(), life_seconds: Some(100) }, 0);
        let token = || Step::Answer(Ok(Some("a".to_owned())));
        assert_eq!(record.step(None, 79, |_| true), token());
        assert_eq!(record.step(None, 99, |_| false), token());
        assert_eq!(record.step(Some("a"), 99, |_| false), Step::Wait);
        assert_eq!(record.step(None, 100, |_| false), Step::Wait);
        assert_eq!(record.step(None, 100, |since| since == 90), Step::Renew);
        assert_eq!(Record::default().step(None, 100, |_| true), Step::Answer(Ok(None)));
    }
}
