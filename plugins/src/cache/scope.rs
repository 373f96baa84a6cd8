//! A version of a Service as the cache sees it: which entries are its own, and which of them were purged.
//!
//! Purges stand in the Service's status. So they reach each node through the log, also one that was away.

use std::sync::{Arc, OnceLock, atomic::Ordering};

use octelium_api::core::{
    Service,
    service::{
        spec::{config, config::http::plugin, dynamic_config::rule},
        status::{CachePurges, cache_purges::Purge},
    },
};
use prost::Message;

use super::{
    entry::Entry,
    key::{Digest, Hasher},
    stats::Counters,
};

/// See the module.
pub struct Scope {
    /// The Service's uid.
    pub(super) uid: Arc<str>,
    /// Whose share of the store it uses: its own uid, or its team's.
    pub(super) holder: Arc<str>,
    /// Part of every key, so that a change of `spec` begins with an empty cache.
    pub(super) digest: Digest,
    /// The log index that it was made at.
    pub(super) revision: u64,
    pub(super) purges: CachePurges,
    /// Found in the store by the first request.
    pub(super) counters: OnceLock<Arc<Counters>>,
}

/// Whether a configuration of the Service has a cache plugin, or may be generated with one.
pub fn may_cache(service: &Service) -> bool {
    let Some(spec) = &service.spec else { return false };
    let is_cache = |plugin: &config::http::Plugin| matches!(plugin.r#type, Some(plugin::Type::Cache(_)));
    let mut configs = spec.config.iter().chain(spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs));
    let mut rules = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
    configs.any(|config| match &config.r#type {
        Some(config::Type::Http(http)) => {
            http.plugins.iter().any(is_cache) || http.llm.as_deref().is_some_and(octelium_api::llm::has_cache)
        }
        Some(config::Type::Llm(block)) => octelium_api::llm::has_cache(block),
        _ => false,
    }) || rules.any(|rule| !matches!(rule.r#type, Some(rule::Type::ConfigName(_))))
}

impl Scope {
    /// The scope of a Service at the log index `revision`; `None` if it has no cache. `created_index` tells it from an
    /// earlier Service of the same uid, which a backup brings back with fewer purges.
    pub fn of(service: &Service, created_index: u64, revision: u64) -> Option<Self> {
        let spec = service.spec.as_ref().filter(|_| may_cache(service))?;
        let uid = service.metadata.as_ref()?.uid.as_str();
        // During a rollout the old replicas fill the cache, so its end counts as a change too.
        let rollouts: String =
            octelium_api::container::statuses(service).iter().map(|status| status.ready_revision.as_str()).collect();
        Some(Self {
            uid: uid.into(),
            holder: uid.into(),
            digest: Hasher::new()
                .add(uid)
                .add(created_index.to_le_bytes())
                .add(spec.encode_to_vec())
                .add(rollouts)
                .finish(),
            revision,
            purges: service.status.as_ref().and_then(|status| status.cache_purges.clone()).unwrap_or_default(),
            counters: OnceLock::new(),
        })
    }

    /// The same within the share of the team with this uid.
    #[must_use]
    pub fn in_team(self, team: Option<&str>) -> Self {
        Self { holder: team.map_or(self.holder, Arc::from), ..self }
    }

    /// Whether an entry was neither purged nor invalidated. One that has missed more purges than the status remembers
    /// counts as purged.
    pub(super) fn is_valid(&self, entry: &Entry) -> bool {
        let CachePurges { count, latest } = &self.purges;
        let passed = &entry.provenance.purges_passed;
        let missed = usize::try_from(count.saturating_sub(passed.load(Ordering::Relaxed))).unwrap_or(usize::MAX);
        if missed > 0 {
            if missed > latest.len() || latest.iter().rev().take(missed).any(|purge| selects(purge, entry)) {
                return false;
            }
            passed.fetch_max(*count, Ordering::Relaxed);
        }
        entry.provenance.generation.is_current()
    }
}

fn selects(Purge { path, tag, key }: &Purge, entry: &Entry) -> bool {
    let own = &*entry.provenance.path;
    (path.is_empty() || path.strip_suffix('*').map_or(own == path, |prefix| own.starts_with(prefix)))
        && (tag.is_empty() || entry.has_tag(tag))
        && (key.is_empty() || **key == *entry.provenance.custom_key)
}
