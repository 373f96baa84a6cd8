//! Looks a request up: answers it from the store, has it wait for another request, or lets it go on.

use std::{
    borrow::Cow,
    sync::Arc,
    time::{Duration, Instant},
};

use http::{Method, StatusCode, header};
use octelium_http::{Headers, Rejection, Response};

use super::{
    Environment, Options, Revalidation,
    entry::Entry,
    fetch::Fetch,
    fields::CacheControl,
    flight::Follower,
    freshness::Reuse,
    key::{Digest, Hasher, Selectors},
    status::CacheStatus,
};
use crate::{Call, Effects, Host, Plugin, Verdict, step::Step};

/// How long a request waits for others before it asks the upstream itself.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// How often it waits. The first response may turn out to be another variant, or its caller may go away.
const WAITS_MAX: u8 = 2;

/// A request that may be answered from the store.
pub(super) struct Lookup {
    pub key: Digest,
    pub custom_key: Option<Arc<str>>,
    pub control: CacheControl,
    pub options: Options,
    pub has_plugins_behind: bool,
    /// How often it has waited.
    pub waits: u8,
}

/// What the store has for a request.
struct Found {
    entry: Option<Arc<Entry>>,
    /// The request's variant, if the key has entries that tell what varies.
    variant: Digest,
    /// Whether the last response could be given to others.
    is_worth_waiting: bool,
}

/// The headers that a request is answered by. `Range` is ignored if a plugin before the cache may read the response:
/// a caller could otherwise fetch in pieces what that plugin takes out of the whole.
pub(super) fn request_headers<'c, H: Host>(call: &'c Call<'_, H>, environment: &Environment<'_>) -> Cow<'c, Headers> {
    let may_read = |plugin: &Plugin| {
        plugin.settings.rank < call.settings.rank
            && !matches!(
                plugin.step,
                Step::Path(_) | Step::RateLimit(_) | Step::JsonSchema(_) | Step::Direct(_) | Step::Cache(_)
            )
    };
    let mut headers = call.edited_headers();
    if headers.contains_key("range") && environment.plugins.into_iter().flatten().any(may_read) {
        headers.to_mut().remove("range");
    }
    headers
}

impl Lookup {
    /// The verdict, or the request to wait for.
    pub fn attempt<H: Host>(&self, call: &mut Call<'_, H>) -> Result<Result<Verdict, Follower>, Rejection> {
        let Some(environment) = call.host.cache() else { return Ok(Ok(Verdict::Pass)) };
        let (headers, now) = (request_headers(call, &environment), Instant::now());
        let found = self.find(&headers, &environment);
        let reuse = found.entry.as_ref().map(|entry| entry.freshness.reuse(&self.control, now));
        // The copy of a request for the background has no body, and the response to HEAD isn't stored.
        let revalidates = reuse == Some(Reuse::ServeAndRevalidate) && call.method() == Method::GET;
        let counters = environment.store.counters(environment.scope);
        if let Some(entry) = found.entry.as_ref().filter(|_| reuse == Some(Reuse::Serve) || revalidates) {
            counters.hits.add(1);
            let mut response = entry.response(call.method(), &headers, now);
            let mut status = CacheStatus { ttl: Some(entry.freshness.ttl(now)), ..CacheStatus::default() };
            if self.waits > 0 {
                (status.forward, status.is_collapsed) = (Some("miss"), true);
            }
            status.write(&mut response.headers, self.options.uses_x_cache);
            if revalidates && let Some(revalidation) = self.revalidation(found, call, environment) {
                call.host.revalidate(revalidation);
            }
            return Ok(Ok(Verdict::Respond(response)));
        }
        if self.control.only_if_cached {
            counters.misses.add(1);
            let mut response = Response::new(StatusCode::GATEWAY_TIMEOUT);
            let status = CacheStatus { detail: Some("only-if-cached"), ..CacheStatus::default() };
            status.write(&mut response.headers, self.options.uses_x_cache);
            return Ok(Ok(Verdict::Respond(response)));
        }
        let wants_own = self.control.no_cache || self.control.max_age == Some(0);
        let collapses = found.is_worth_waiting && !wants_own && self.waits < WAITS_MAX;
        let leader = match collapses.then(|| environment.store.flights.join(self.flight(&found))).transpose() {
            Ok(leader) => leader,
            Err(follower) => return Ok(Err(follower)),
        };
        // Another worker may have stored the response and ended its flight since the lookup.
        if leader.is_some()
            && self
                .find(&headers, &environment)
                .entry
                .is_some_and(|entry| entry.freshness.reuse(&self.control, Instant::now()) == Reuse::Serve)
        {
            drop((leader, headers));
            return self.attempt(call);
        }
        let reason = match reuse {
            Some(Reuse::Declined) => "request",
            Some(_) => "stale",
            None if found.variant == Digest::default() => "uri-miss",
            None => "vary-miss",
        };
        let fetch = Fetch::new(self, reason, found.entry, leader, call, environment);
        fetch.add_validators(call.edits())?;
        call.on_response(fetch);
        Ok(Ok(Verdict::Pass))
    }

    /// Waits for other requests, within the bounds.
    pub async fn follow<H: Host>(
        &mut self,
        mut follower: Follower,
        call: &mut Call<'_, H>,
    ) -> Result<Verdict, Rejection> {
        let deadline = tokio::time::Instant::now() + WAIT_MAX;
        loop {
            let is_late = tokio::time::timeout_at(deadline, follower.wait()).await.is_err();
            self.waits = if is_late { WAITS_MAX } else { self.waits + 1 };
            match self.attempt(call)? {
                Ok(verdict) => return Ok(verdict),
                Err(next) => follower = next,
            }
        }
    }

    fn find(&self, headers: &Headers, environment: &Environment<'_>) -> Found {
        let slot = environment.store.get(&self.key);
        let entries = slot.as_ref().map_or(&[][..], |slot| &slot.entries);
        let Some(newest) = entries.first() else {
            return Found { entry: None, variant: Digest::default(), is_worth_waiting: slot.is_none() };
        };
        let Environment { evaluated, forwarded_for, scope, .. } = environment;
        let variant = newest.variant.values_in(Selectors { headers, evaluated, forwarded_for: *forwarded_for });
        let entry = entries.iter().find(|entry| entry.variant.values == variant && scope.is_valid(entry));
        Found { entry: entry.cloned(), variant, is_worth_waiting: newest.freshness.was_reusable() }
    }

    fn flight(&self, found: &Found) -> Digest {
        Hasher::new().add(self.key).add(found.variant).finish()
    }

    /// The request that renews a stale entry; `None` if one is under way, or the node has too many.
    fn revalidation<H: Host>(
        &self,
        found: Found,
        call: &Call<'_, H>,
        environment: Environment<'_>,
    ) -> Option<Revalidation> {
        let permit = environment.store.background.clone().try_acquire_owned().ok()?;
        let leader = environment.store.flights.join(self.flight(&found)).ok()?;
        let mut effects = Effects { edits: call.effects.edits.clone(), has_cache: true, ..Effects::default() };
        for name in [header::RANGE, header::IF_RANGE, header::IF_NONE_MATCH, header::IF_MODIFIED_SINCE] {
            effects.edits.remove(name).ok()?;
        }
        let mut fetch = Fetch::new(self, "stale", found.entry, Some(leader), call, environment);
        effects.steps.degraded().set(fetch.degraded.get());
        fetch.degraded = effects.steps.degraded().clone();
        fetch.add_validators(&mut effects.edits).ok()?;
        effects.steps.add(call.settings, Box::new(fetch));
        Some(Revalidation { effects, rank: call.settings.rank, body_bytes_max: self.options.body_bytes_max, permit })
    }
}
