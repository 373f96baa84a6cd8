//! Handles the response to a request that the store couldn't answer: stores it, renews an entry by a 304, or puts a
//! stale entry in place of an error. The requests that wait for it learn what became of it.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Instant,
};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use octelium_http::{Body, Code, Headers};

use super::{
    Environment, Options, Scope, Store,
    bypass::Invalidation,
    capture::{Buffer, capture},
    entry::{self, Entry, Provenance},
    failure::{Failure, Page},
    fields::{self, CacheControl},
    flight::{Leader, Outcome},
    freshness::{Freshness, Terms},
    key::{self, Digest, Selectors, Variant},
    lookup::{Lookup, holder, request_headers},
    status::CacheStatus,
};
use crate::{Answer, Call, EditError, Host, Origin, RequestEdits, Responding, ResponseStep, response::Degraded};

/// The largest body of an error that is passed on to the requests that wait.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// A request on its way to the upstream.
pub(super) struct PendingResponse {
    store: Arc<Store>,
    scope: Arc<Scope>,
    key: Digest,
    options: Options,
    /// Why it was sent, for `Cache-Status`.
    reason: &'static str,
    /// The entry that couldn't be served.
    stale: Option<Arc<Entry>>,
    /// Whether the upstream gets that entry's validators.
    is_conditional: bool,
    leader: Option<Leader>,
    method: Method,
    /// See [`Selectors`].
    headers: Headers,
    evaluated: Headers,
    forwarded_for: Option<Box<str>>,
    /// The number of edits that were made before the cache.
    earlier_edits: usize,
    pub degraded: Degraded,
    terms: Terms,
    provenance: Provenance,
    invalidation: Option<Invalidation>,
}

/// Whether the gateway refuses with this code because the upstream failed.
pub fn is_upstream_failure(code: Code) -> bool {
    matches!(
        code,
        Code::UpstreamNotReady
            | Code::CircuitOpen
            | Code::UpstreamDisconnected
            | Code::UpstreamUnreachable
            | Code::UpstreamClosed
            | Code::UpstreamMalformed
            | Code::UpstreamTimeout
    )
}

impl PendingResponse {
    pub fn new<H: Host>(
        lookup: &Lookup,
        reason: &'static str,
        stale: Option<Arc<Entry>>,
        leader: Option<Leader>,
        call: &Call<'_, H>,
        environment: Environment<'_>,
    ) -> Self {
        let invalidation = Invalidation::of(call, &environment);
        let (headers, holder) = (request_headers(call, &environment).into_owned(), holder(call, &environment));
        let Environment { store, scope, evaluated, forwarded_for, path, started, .. } = environment;
        let (sent, is_read) = (Instant::now(), key::is_read(call.method()));
        let has_authorization = headers.contains_key("authorization") || evaluated.contains_key("authorization");
        // Stored responses to unsafe methods don't invalidate each other.
        let url = if is_read { key::of_url(scope, call.host.received().target) } else { lookup.key };
        let has_validator = stale.as_ref().is_some_and(|stale| fields::has_validator(&stale.headers));
        Self {
            store: store.clone(),
            scope: scope.clone(),
            key: lookup.key,
            options: lookup.options,
            reason,
            stale,
            // A plugin behind the cache may need the body, which a 304 lacks.
            is_conditional: is_read && has_validator && !lookup.has_plugins_behind,
            leader,
            method: call.method().clone(),
            headers,
            evaluated,
            forwarded_for: forwarded_for.map(Box::from),
            earlier_edits: call.effects.edits.len(),
            degraded: call.effects.steps.degraded().clone(),
            terms: Terms { ttl: lookup.options.ttl, has_authorization, sent, sent_date: started },
            provenance: Provenance {
                path: path.into(),
                custom_key: lookup.custom_key.clone().unwrap_or_default(),
                purges_passed: AtomicU64::new(scope.purges.count),
                generation: store.generations.current(url),
                sent,
                holder,
            },
            invalidation,
        }
    }

    /// Replaces the caller's validators by those of the stale entry, so that a 304 is about that entry.
    pub fn add_validators(&self, edits: &mut RequestEdits) -> Result<(), EditError> {
        let Some(stale) = self.stale.as_ref().filter(|_| self.is_conditional) else { return Ok(()) };
        for (condition, validator) in [(header::IF_NONE_MATCH, "etag"), (header::IF_MODIFIED_SINCE, "last-modified")] {
            match stale.headers.get(validator).and_then(|value| HeaderValue::from_bytes(value).ok()) {
                Some(value) => edits.set(condition, value)?,
                None => edits.remove(condition)?,
            }
        }
        Ok(())
    }

    fn finish(mut self, answer: &mut Answer<'_>) {
        let (status, now, uses_x_cache) = (answer.response.status, Instant::now(), self.options.uses_x_cache);
        let is_upstreams = answer.origin == Origin::Upstream;
        let has_failed = is_upstreams && matches!(status.as_u16(), 500 | 502 | 503 | 504)
            || matches!(answer.origin, Origin::Refusal(code) if is_upstream_failure(code));
        if let Some(invalidation) = self.invalidation.take() {
            invalidation.apply(answer);
        }
        if let Some(leader) = &mut self.leader {
            leader.outcome = match answer.origin {
                // Policies decide for each caller which Sessions may serve it, and a circuit may be open for one caller.
                Origin::Refusal(Code::UpstreamDisconnected | Code::CircuitOpen) => Outcome::Answered,
                Origin::Refusal(code) if has_failed => Outcome::Failed(Arc::new(Failure::Refusal(code))),
                _ if has_failed => Outcome::Failed(Arc::new(Failure::error(status, &answer.response.headers, None))),
                _ => Outcome::Answered,
            };
        }
        let counters = self.store.counters(&self.scope);
        let mut told = CacheStatus { forward: Some(self.reason), ..CacheStatus::default() };
        match self.stale.clone() {
            Some(stale) if is_upstreams && status == StatusCode::NOT_MODIFIED && self.is_conditional => {
                counters.revalidations.add(1);
                told.forward_status = Some(status);
                told.ttl = Some(self.renew(&stale, answer, now));
            }
            Some(stale) if has_failed && stale.freshness.covers_error(now) => {
                counters.hits.add(1);
                told.forward_status = is_upstreams.then_some(status);
                (told.detail, told.ttl) = (Some("stale-if-error"), Some(stale.freshness.ttl(now)));
                *answer.response = stale.response(&self.method, &self.headers, now);
                answer.origin = Origin::Plugin;
            }
            _ if has_failed && is_upstreams => {
                counters.misses.add(1);
                self.share_error(answer, now);
            }
            _ => {
                counters.misses.add(1);
                // The others say nothing about what a whole response would be.
                let is_whole = self.method != Method::HEAD && !matches!(status.as_u16(), 206 | 304 | 416 | 500..);
                told.is_stored = is_upstreams && is_whole && !self.degraded.get() && self.store_response(answer, now);
            }
        }
        told.write(&mut answer.response.headers, uses_x_cache);
    }

    /// The times and the variant of a response, if it may be stored.
    fn judge(
        &self,
        status: StatusCode,
        headers: &Headers,
        edits: &RequestEdits,
        now: Instant,
    ) -> Option<(Freshness, Variant)> {
        let (terms, variant) = self.terms_and_variant(headers, edits)?;
        Some((Freshness::of(status, headers, &terms, now)?, variant))
    }

    /// `None` if no other request can match a response with these headers.
    fn terms_and_variant(&self, headers: &Headers, edits: &RequestEdits) -> Option<(Terms, Variant)> {
        let forwarded_for = self.forwarded_for.as_deref();
        let request = Selectors { headers: &self.headers, evaluated: &self.evaluated, forwarded_for };
        let variant = Variant::of(headers, request)?;
        let mut terms = self.terms;
        for (name, value) in edits.of_headers(self.earlier_edits) {
            // A lookup can't know what a plugin behind the cache would send. The coding alone changes no content.
            if variant.depends_on(name) && name != header::ACCEPT_ENCODING {
                return None;
            }
            terms.has_authorization |= name == header::AUTHORIZATION && value.is_some();
        }
        Some((terms, variant))
    }

    /// Lets the followers have the headers and the body of an error too, unless these may be this caller's own.
    fn share_error(mut self, answer: &mut Answer<'_>, now: Instant) {
        let response = &mut *answer.response;
        let Some(mut leader) = self.leader.take().filter(Leader::has_followers) else { return };
        let Some((terms, variant)) = self.terms_and_variant(&response.headers, answer.edits) else { return };
        let control = CacheControl::of(&response.headers);
        // Only the default key keeps callers apart. Under another, `Vary` would have to, and errors often lack it.
        let is_for_all = self.provenance.custom_key.is_empty() || control.public;
        let has_cookie = ["set-cookie", "set-cookie2"].iter().any(|name| response.headers.contains_key(name));
        if control.private || control.no_store || !is_for_all || has_cookie || self.method == Method::HEAD {
            return;
        }
        let Some(buffer) = self.buffer(&response.body, ERROR_BYTES_MAX) else { return };
        let (status, headers) = (response.status, entry::stored_headers(&response.headers, terms.date_at(now)));
        response.body = capture(std::mem::take(&mut response.body), buffer, move |body| {
            let page =
                body.filter(|_| !self.degraded.get()).map(|body| Page { headers: headers.clone(), body, variant });
            leader.outcome = Outcome::Failed(Arc::new(Failure::error(status, &headers, page)));
            drop(leader);
        });
    }

    fn buffer(&self, body: &Body, bytes_max: usize) -> Option<Buffer> {
        Buffer::new(body.length(), bytes_max, &self.store.body_bytes, self.provenance.holder)
    }

    fn remove_stale(&self) {
        if let Some(stale) = &self.stale {
            self.store.remove(self.key, &self.scope, stale);
        }
    }

    /// Leaves a response unstored. It has superseded the stale entry all the same.
    fn give_up(&self) {
        self.remove_stale();
        if self.leader.as_ref().is_some_and(Leader::has_followers) {
            self.store.mark_uncacheable(self.key, &self.scope);
        }
    }

    /// Answers with the stale entry, which a 304 has confirmed. Returns its new `ttl`.
    fn renew(self, stale: &Entry, answer: &mut Answer<'_>, now: Instant) -> i64 {
        let headers = stale.updated_headers(&answer.response.headers);
        let judged = self.judge(stale.status, &headers, answer.edits, now);
        // With another `Vary` or `ETag`, the stored body may not be the one for others.
        let judged =
            judged.filter(|(_, variant)| *variant == stale.variant && stale.is_validated_by(&answer.response.headers));
        let is_storable = judged.is_some();
        if !is_storable {
            self.give_up();
        }
        let judged = judged.unwrap_or_else(|| (stale.freshness, Variant::default()));
        let headers = entry::stored_headers(&headers, self.terms.date_at(now));
        let entry = Arc::new(Entry::new(stale.status, headers, stale.body.clone(), judged, self.provenance));
        *answer.response = entry.response(&self.method, &self.headers, now);
        let ttl = entry.freshness.ttl(now);
        if is_storable {
            self.store.insert(self.key, &self.scope, entry);
        }
        ttl
    }

    /// Stores the response when its body has passed. Returns whether it may be stored.
    fn store_response(self, answer: &mut Answer<'_>, now: Instant) -> bool {
        let response = &mut *answer.response;
        let (status, declared) = (response.status, response.headers.get("content-length").and_then(fields::number));
        let buffer = || self.buffer(&response.body, self.options.body_bytes_max);
        let judged = self.judge(status, &response.headers, answer.edits, now);
        let Some((judged, buffer)) = judged.and_then(|judged| Some((judged, buffer()?))) else {
            self.give_up();
            return false;
        };
        let headers = entry::stored_headers(&response.headers, self.terms.date_at(now));
        response.body = capture(std::mem::take(&mut response.body), buffer, move |body: Option<Bytes>| {
            let body = body.filter(|_| !self.degraded.get());
            let Some(body) = body.filter(|body| declared.is_none_or(|length| length == body.len() as u64)) else {
                return self.give_up();
            };
            let entry = Entry::new(status, headers, body, judged, self.provenance);
            self.store.insert(self.key, &self.scope, Arc::new(entry));
            // The followers wake up only now that the entry is there.
            drop(self.leader);
        });
        true
    }
}

impl ResponseStep for PendingResponse {
    fn respond<'a>(self: Box<Self>, answer: &'a mut Answer<'_>) -> Responding<'a> {
        self.finish(answer);
        Box::pin(std::future::ready(Ok(())))
    }
}
