//! Loads the ClusterConfig's `spec.prices.url`: daily at the leader, and at any node when an administrator asks.

use std::{sync::Arc, time::Duration};

use http::header;
use octelium_api::{
    Kind,
    control::{PriceChanges, revision::Source},
    level::SYSTEM_USER,
    name, prices, text,
};
use octelium_consensus::{State, Write, tick};
use tokio::time::sleep;
use tonic::Code;
use url::Url;

use super::{
    Act, commit, download,
    review::{self, Checks, Offer, Reviewed},
    stored::{self, ATTEMPT, Attempt, Previous},
    with_present,
};
use crate::{
    Control, Inner,
    change::{
        plan::{Actor, Author},
        rejection::Rejection,
        store::Store,
    },
};

/// How often the setting, the leadership and the time are looked at.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const PERIOD: Duration = Duration::from_secs(86_400);
/// The pause after a failure, which doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(6 * 3600);
const ERROR_BYTES_MAX: usize = 500;
const ETAG_BYTES_MAX: usize = 256;

/// Who wants the URL loaded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trigger {
    /// It skips the file that is loaded, and one whose load was undone.
    Schedule,
    Administrator,
}

/// What the server had.
struct Download {
    /// `None` if the file is skipped.
    reviewed: Option<Reviewed>,
    etag: Vec<u8>,
    digest: Vec<u8>,
}

pub fn url(state: &State) -> Option<Url> {
    let config = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG)?;
    prices::url(prices::url_of(&config.object)?).ok()
}

impl Control {
    /// Loads the table of prices daily whenever this node leads. Goes on until it is dropped.
    pub async fn refresh_prices(self) {
        let inner = &self.inner;
        let store = &inner.store;
        let author = Author::new(Source::Api, SYSTEM_USER);
        let actor = Actor { operation: "LoadPrices".to_owned(), author, ..Actor::default() };
        let checks = Checks { refuses_older: true, holds_jumps: true };
        loop {
            tick::sleep(CHECK_EVERY).await;
            // A new leader may not have applied the last attempt yet.
            if due(store).is_none() || store.catch_up().await.is_err() {
                continue;
            }
            let Some(url) = due(store) else { continue };

            let withdrawn = async {
                while store.replica.is_leader() && self::url(&store.state()).as_ref() == Some(&url) {
                    tick::sleep(CHECK_EVERY).await;
                }
            };
            let loading = async {
                if let Err(error) = Box::pin(load(inner, &actor, &url, Trigger::Schedule, checks)).await {
                    tracing::warn!(
                        host = url.authority(),
                        error = reason(&error),
                        "the daily load of prices has failed"
                    );
                }
                // Without the record of this attempt, the next one would follow at once.
                if due(store).is_some() {
                    sleep(PAUSE_FIRST).await;
                }
            };
            tokio::select! {
                () = withdrawn => {}
                () = loading => {}
            }
        }
    }
}

/// The URL, if this node should load it now. A clock that jumps either way causes one more load.
fn due(store: &Store) -> Option<Url> {
    let url = url(&store.state()).filter(|_| store.replica.is_leader())?;
    let is_due = |last: Attempt| store.now().unix().abs_diff(last.unix) >= pause_after(last.failures).as_secs();
    Attempt::at(store, &url).is_none_or(is_due).then_some(url)
}

fn pause_after(failures: u32) -> Duration {
    match failures {
        0 => PERIOD,
        _ => PAUSE_FIRST.saturating_mul(2_u32.saturating_pow(failures - 1)).min(PAUSE_MAX),
    }
}

pub async fn on_request(
    inner: &Arc<Inner>,
    actor: &Actor,
    checks: Checks,
    is_dry_run: bool,
) -> Result<PriceChanges, Rejection> {
    let Some(url) = url(&inner.store.state()) else {
        let message = format!(
            "name a file or a URL, such as {}; the ClusterConfig has no `spec.prices.url`",
            prices::LITELLM_URL
        );
        return Err(Rejection::new(Code::FailedPrecondition, message));
    };
    if is_dry_run {
        let download = fetch(inner, &url, Trigger::Administrator, checks).await?;
        return Ok(download.reviewed.map(|reviewed| reviewed.changes).unwrap_or_default());
    }
    load(inner, actor, &url, Trigger::Administrator, checks).await
}

/// Loads the URL, and records how that went.
async fn load(
    inner: &Arc<Inner>,
    actor: &Actor,
    url: &Url,
    trigger: Trigger,
    checks: Checks,
) -> Result<PriceChanges, Rejection> {
    let store = &inner.store;
    let mut attempt = Attempt::at(store, url).unwrap_or_default();
    let loading = async {
        let Download { reviewed, etag, digest } = fetch(inner, url, trigger, checks).await?;
        if self::url(&store.state()).as_ref() != Some(url) {
            return Err(Rejection::new(Code::OutOfRange, "`spec.prices.url` was changed meanwhile"));
        }
        let changes = match reviewed {
            Some(reviewed) => commit(inner, actor, Act::Load, reviewed).await?,
            None => PriceChanges::default(),
        };
        Ok((changes, Attempt { etag, digest, ..Attempt::default() }))
    };
    let result = match loading.await {
        Ok((changes, succeeded)) => {
            attempt = succeeded;
            Ok(changes)
        }
        Err(error) => {
            attempt.failures = attempt.failures.saturating_add(1);
            attempt.error = reason(&error);
            Err(error)
        }
    };

    attempt.url_digest = stored::sha256(url.as_str().as_bytes());
    attempt.unix = store.now().unix();
    let cluster = Actor { operation: "refreshPrices".to_owned(), ..Actor::default() };
    let recording = store.change(&cluster, |plan| {
        plan.key(Write::PutKey { name: ATTEMPT.to_owned(), sealed: stored::seal(store, ATTEMPT, &attempt) });
        Ok::<_, Rejection>(())
    });
    if let Err(error) = recording.await {
        tracing::warn!(%error, "the load of prices can't be noted in the log");
    }
    result
}

/// An error may quote a key of the file.
fn reason(error: &Rejection) -> String {
    text::prefix(&error.to_string(), ERROR_BYTES_MAX).replace(char::is_control, " ")
}

async fn fetch(inner: &Arc<Inner>, url: &Url, trigger: Trigger, checks: Checks) -> Result<Download, Rejection> {
    let host = url.authority().to_owned();
    let failed = |cause: &str| Rejection::new(Code::FailedPrecondition, format!("{host} gives no table: {cause}"));
    let client = inner.hooks.prices_client.as_deref().ok_or_else(|| failed("this node has no HTTP client"))?;

    let last = Attempt::at(&inner.store, url).unwrap_or_default();
    let skipped = with_present(inner, move |inner, present| {
        let undone = Previous::before(&inner.store, &present).and_then(|previous| previous.undone);
        let digests = undone.into_iter().chain(present.record.map(|record| record.digest));
        Ok(digests.filter(|_| trigger == Trigger::Schedule).collect::<Vec<_>>())
    });
    let skipped = skipped.await?;
    let known_etag = if skipped.contains(&last.digest) { &last.etag[..] } else { &[] };
    let fetched = download::get(client, url, known_etag).await.map_err(|error| failed(&error.to_string()))?;
    let Some(fetched) = fetched else { return Ok(Download { reviewed: None, etag: last.etag, digest: last.digest }) };

    with_present(inner, move |inner, present| {
        let etag = fetched.headers.get(header::ETAG).filter(|etag| etag.len() <= ETAG_BYTES_MAX);
        let etag = etag.unwrap_or_default().to_vec();
        let digest = stored::sha256(&fetched.body);
        if skipped.contains(&digest) {
            return Ok(Download { reviewed: None, etag, digest });
        }

        let last_modified = String::from_utf8_lossy(fetched.headers.get(header::LAST_MODIFIED).unwrap_or_default());
        let offer = Offer { gzip: review::compress(&fetched.body)?, host, last_modified: last_modified.into_owned() };
        Ok(Download { reviewed: Some(review::offer(inner, present, offer, checks)?), etag, digest })
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_retried_ever_more_slowly() {
        let minutes = [0, 1, 2, 3, 10, u32::MAX].map(|failures| pause_after(failures).as_secs() / 60);
        assert_eq!(minutes, [1440, 1, 2, 4, 360, 360]);
    }
}
