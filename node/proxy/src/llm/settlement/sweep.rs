//! The leader drops the records that have expired, and deletes at the provider what deleted Users have left there.

use std::{
    collections::{HashMap, hash_map::Entry},
    rc::Rc,
    time::Duration,
};

use http::{Method, StatusCode};
use octelium_actors::stored::{self, Origin, Pending, Record, RecordKind};
use octelium_api::Kind;
use octelium_consensus::{State, Write, state::keyspace::STORED};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{
    DAY_SECONDS, KEPT_SECONDS,
    provider::{Error, Provider},
};
use crate::Proxy;

/// The pause between sweeps. After a failure it is the first, and then doubles.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(900));
/// How long a record is kept whose provider is gone, doesn't delete it, or refuses to describe it.
const ORPHAN_SECONDS: i64 = 7 * DAY_SECONDS;

pub(super) fn is_deleted(state: &State, owner: &str) -> bool {
    !owner.is_empty() && state.row(Kind::User, owner).is_none()
}

pub(super) async fn run(proxy: Rc<Proxy>, wake: Rc<Notify>) {
    let (mut retry, mut resumes) = (PAUSE.0, HashMap::new());
    loop {
        resumes.retain(|_, at: &mut Instant| *at > Instant::now());
        let sweep = Sweep { proxy: &proxy, providers: HashMap::new(), resumes: &mut resumes, is_complete: true };
        let is_done = !proxy.records.replica.is_leader() || Box::pin(sweep.run()).await.unwrap_or(false);
        sleep(PAUSE.0).await;
        timeout(if is_done { PAUSE.1 } else { retry }, wake.notified()).await.ok();
        retry = if is_done { PAUSE.0 } else { PAUSE.1.min(2 * retry) };
    }
}

struct Sweep<'a> {
    proxy: &'a Proxy,
    providers: HashMap<Origin, Option<Provider>>,
    /// The accounts that have failed to respond or want a pause. No sweep that begins before this time asks them.
    resumes: &'a mut HashMap<Origin, Instant>,
    is_complete: bool,
}

impl Sweep<'_> {
    /// Returns whether no request has failed.
    async fn run(mut self) -> Result<bool, stored::Error> {
        let records = &self.proxy.records;
        let state = records.replica.state();
        // Older routes may lack a provider, which would count as gone until the next sweep.
        self.proxy.views.routes.reached(state.index()).await;

        for name in state.key_names(STORED) {
            tokio::task::coop::consume_budget().await;
            if let Some(write) = self.visit(&State::clone(&state), name).await {
                records.commit(vec![write]).await?;
            }
        }
        Ok(self.is_complete)
    }

    async fn visit(&mut self, state: &State, name: &str) -> Option<Write> {
        let (proxy, (kind, owner, id)) = (self.proxy, RecordKind::parse(name)?);
        let (record, now) = (proxy.records.open::<Record>(state, name)?, (proxy.records.confirmed_unix)());
        let forget = || Some(Write::DeleteKey { name: name.to_owned() });
        if stored::tables::is_table(name) {
            return forget().filter(|_| is_deleted(state, owner));
        }
        if state.key(&Pending::key_of(owner, record.pending)).is_some() {
            return None;
        }
        if record.is_expired(now) && !record.is_output() {
            return forget();
        }
        let mut account = Origin { owner: String::new(), ..record.origin.clone() };
        let known = self.providers.entry(account.clone());
        let provider = known.or_insert_with_key(|origin| Provider::of(&proxy.routes(), origin));
        let has_no_owner = is_deleted(state, owner);
        // OpenAI can't delete a batch, whose content is all in its files.
        if has_no_owner && kind == RecordKind::Batch && (record.is_presumed || !record.origin.is_anthropic) {
            return forget();
        }
        // Results need not expire at their provider, and nobody could delete them without their record.
        let is_due = has_no_owner || record.is_expired(now);
        if let Some(provider) = provider.as_mut().filter(|_| is_due) {
            let mut is_refused = false;
            if provider.needs_session() {
                provider.session = provider.assumed_session(state, owner);
                account = record.origin.clone();
            }
            if let Entry::Vacant(resumes) = self.resumes.entry(account) {
                let method = if has_no_owner { Method::DELETE } else { Method::GET };
                match provider.fetch(proxy, method, kind, &format!("/{id}")).await {
                    Ok(_) if !has_no_owner => {
                        let kept = Record { expires_unix: now + KEPT_SECONDS, orphaned_unix: 0, ..record };
                        return Some(proxy.records.write(state, kind, &kept));
                    }
                    Ok(_) | Err(Error::Status(StatusCode::NOT_FOUND | StatusCode::GONE)) => return forget(),
                    Err(Error::Status(status)) if !matches!(status.as_u16(), 429 | 503 | 529) => {
                        is_refused = !matches!(status.as_u16(), 401 | 408 | 500..);
                    }
                    Err(_) => _ = resumes.insert(Instant::now() + provider.asked_pause.take()),
                }
            }
            self.is_complete = false;

            // Neither an outage nor an expired credential takes results from their owner.
            if !has_no_owner && !is_refused {
                return None;
            }
        }
        let orphaned_unix = match (is_due || provider.is_none(), record.orphaned_unix) {
            (true, 0) => (proxy.records.counted_unix)(),
            (true, since) if now - since > ORPHAN_SECONDS => {
                let Origin { service, config, .. } = &record.origin;
                tracing::warn!(id, service, config, "a file or batch is left at its provider; delete it there");
                return forget();
            }
            (false, 1..) => 0,
            _ => return None,
        };
        Some(proxy.records.write(state, kind, &Record { orphaned_unix, ..record }))
    }
}
