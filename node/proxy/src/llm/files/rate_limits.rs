//! Counts the requests of a batch against rate limits. They are spent when the batch is created, so that one with a bad line costs
//! nothing, and a file counts again for each batch that is made of it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use octelium_actors::router::{EffectiveConfig, Route};
use octelium_plugins::{Spent, rate_limit::RateLimit};

use super::Files;
use crate::{
    Now,
    decision::context::RequestContext,
    exchange::Exchange,
    plugins::{self, Receipts},
    respond::{Code, Rejection},
};

/// The memory for one batch's counters, and what each counts as beside its key.
const BYTES_MAX: usize = 1 << 20;
const COUNTER_BYTES: usize = 128;
/// After so many, the worker's other requests get a turn.
const SPENT_AT_ONCE_MAX: u64 = 1024;

#[derive(Default)]
pub(super) struct Tally {
    /// By the counter's name and window, and the key.
    counts: BTreeMap<(Arc<str>, Duration, String), Count>,
    bytes: usize,
    lines: u64,
}

struct Count {
    config: Arc<EffectiveConfig>,
    /// The limit's place among its plugins.
    index: usize,
    requests: u64,
}

impl Tally {
    /// Notes a line that has passed. Refuses one for which no amount of waiting would make room.
    pub fn add(
        &mut self,
        route: &Route,
        config: Option<&Arc<EffectiveConfig>>,
        line: &Exchange,
    ) -> Result<(), Rejection> {
        self.lines += 1;
        if let Some(of_key) = line.session().and_then(|session| session.credential.rate_limit.as_ref()) {
            check_capacity(&of_key.limit.counter, &of_key.limit, self.lines)?;
        }

        let Some(config) = config.filter(|config| !config.plugins.is_empty()) else { return Ok(()) };
        let (request, session) = (RequestContext::new(&line.request, None), line.session().map(AsRef::as_ref));
        let context = octelium_actors::context_of(route, session, Some(&request), Now::read().unix_nanos);
        let caller = session.map(plugins::caller);
        for (index, key) in octelium_plugins::rate_limits(&config.plugins, &route.reference.name, &context, caller)? {
            let plugin = &config.plugins[index];
            let Some(limit) = plugin.rate_limit() else { continue };
            let bytes = COUNTER_BYTES + key.len();
            let count = self.counts.entry((limit.counter.clone(), limit.window, key)).or_insert_with(|| {
                self.bytes += bytes;
                Count { config: config.clone(), index, requests: 0 }
            });
            count.requests += 1;
            check_capacity(&plugin.name, limit, count.requests)?;
            if self.bytes > BYTES_MAX {
                return Err(Rejection::new(
                    Code::LimitExceeded,
                    "rate limits count this batch by too many keys; split it",
                ));
            }
        }
        Ok(())
    }

    /// Notes each token in `taken`, for a refund.
    pub async fn spend(self, files: &Files, taken: &Receipts) -> Result<(), Rejection> {
        let Files { route, config, exchange, .. } = files;
        // Where the request that creates the batch was counted, it stands for the first line.
        let mut carrier = Self::default();
        carrier.add(route, config.as_ref(), exchange)?;

        if let Some(of_key) = exchange.session().and_then(|session| session.credential.rate_limit.as_ref()) {
            let requests = self.lines.saturating_sub(1);
            Demand { limit: &of_key.limit, key: &of_key.key, requests, allows_errors: false }
                .spend(files, taken)
                .await?;
        }
        for (counter, Count { config, index, requests }) in self.counts {
            let requests = requests - u64::from(carrier.counts.contains_key(&counter));
            let (.., key) = counter;
            let plugin = &config.plugins[index];
            let Some(limit) = plugin.rate_limit() else { continue };
            Demand { limit, key: &key, requests, allows_errors: plugin.allows_errors() }.spend(files, taken).await?;
        }
        Ok(())
    }
}

fn check_capacity(name: &str, limit: &RateLimit, requests: u64) -> Result<(), Rejection> {
    let most = limit.capacity();
    if requests <= most {
        return Ok(());
    }
    let cause = format!("the rate limit `{name}` admits at most {most} requests at once; send smaller batches");
    Err(Rejection::new(Code::RateLimited, cause))
}

/// What a batch needs of one counter.
struct Demand<'a> {
    limit: &'a RateLimit,
    key: &'a str,
    requests: u64,
    allows_errors: bool,
}

impl Demand<'_> {
    /// Others would miss the tokens until their refund, so it stops if the first line shows that the rest won't fit.
    async fn spend(self, Files { proxy, route, exchange, .. }: &Files, taken: &Receipts) -> Result<(), Rejection> {
        let Self { limit, key, requests, allows_errors } = self;
        for left in (0..requests).rev() {
            match plugins::spend(proxy, route, (&exchange.request, exchange.session()), limit, key).await {
                Spent::Admitted { remaining, reset, receipt } => {
                    taken.add(receipt);
                    if left + 1 == requests && remaining < left {
                        return Err(limit.refuse(reset));
                    }
                }
                Spent::Held(_) => {}
                Spent::Exceeded { retry_after } => return Err(limit.refuse(retry_after)),
                Spent::Unavailable if limit.allows_unavailable || allows_errors => break,
                Spent::Unavailable => return Err(limit.unavailable()),
            }
            if left.is_multiple_of(SPENT_AT_ONCE_MAX) {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}
