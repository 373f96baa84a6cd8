//! Responses that the gateway stores under a key of its own making, as for models. They share the store, its fair shares,
//! its figures and its purges with those of the plugin.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use http::StatusCode;
use octelium_http::Headers;

use super::{
    Scope, Store,
    capture::Buffer,
    entry::{Entry, Provenance},
    fields::CacheControl,
    freshness::{Freshness, Reuse, Terms},
    key::{Digest, Hasher, Variant},
};

/// Where one request's response is stored.
pub struct Place {
    store: Arc<Store>,
    scope: Arc<Scope>,
    key: Digest,
}

/// A response on its way into a [`Place`].
pub struct Filling {
    place: Place,
    provenance: Provenance,
    buffer: Buffer,
}

impl Place {
    /// The place of the request that these texts tell from all others of its Service.
    pub fn new<'t>(store: &Arc<Store>, scope: &Arc<Scope>, texts: impl IntoIterator<Item = &'t [u8]>) -> Self {
        let mut hasher = Hasher::new();
        // The plugin's keys begin with a digest.
        hasher.add("").add(scope.digest);
        for text in texts {
            hasher.add(text);
        }
        Self { store: store.clone(), scope: scope.clone(), key: hasher.finish() }
    }

    /// The headers, body and age of what is stored, if the request's directives allow it.
    pub fn get(&self, request: &CacheControl) -> Option<(Headers, Bytes, Duration)> {
        let (slot, now) = (self.store.get(&self.key)?, Instant::now());
        let is_usable =
            |entry: &&Arc<Entry>| self.scope.is_valid(entry) && entry.freshness.reuse(request, now) == Reuse::Serve;
        let entry = slot.entries.first().filter(is_usable)?;
        Some((entry.headers.clone(), entry.body.clone(), entry.freshness.age(now)))
    }

    /// Counts a lookup.
    pub fn count(&self, is_hit: bool) {
        let counters = self.store.counters(&self.scope);
        if is_hit { &counters.hits } else { &counters.misses }.add(1);
    }

    /// Begins a response to `path`, in the share of `sharer`. Call it before the upstream is asked, so that a purge covers it.
    pub fn fill(self, path: &str, sharer: &str, bytes_max: usize) -> Option<Filling> {
        let holder = self.store.holder(&self.scope, sharer);
        let provenance = Provenance {
            path: path.into(),
            custom_key: Arc::default(),
            purges_passed: AtomicU64::new(self.scope.purges.count),
            generation: self.store.generations.current(self.key),
            sent: Instant::now(),
            holder,
        };
        let buffer = Buffer::new(None, bytes_max, &self.store.body_bytes, holder)?;
        Some(Filling { place: self, provenance, buffer })
    }
}

impl Filling {
    /// Adds to the body. Returns false if there is no room, and it must be given up.
    pub fn push(&mut self, piece: &[u8]) -> bool {
        self.buffer.push(piece)
    }

    /// Stores the response for `ttl`.
    pub fn keep(self, mut headers: Headers, ttl: Duration) {
        let Self { place: Place { store, scope, key }, provenance, buffer } = self;
        let now = Instant::now();
        // Without a date among the headers, this one is compared only with itself.
        let terms = Terms { ttl, has_authorization: false, sent: now, sent_date: SystemTime::UNIX_EPOCH };
        let Some(mut freshness) = Freshness::of(StatusCode::OK, &Headers::new(), &terms, now) else { return };
        freshness.evicted = now + ttl;
        headers.shrink_to_fit();
        let entry = Entry::new(StatusCode::OK, headers, buffer.freeze(), (freshness, Variant::default()), provenance);
        store.insert(key, &scope, Arc::new(entry));
    }
}
