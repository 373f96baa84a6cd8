//! Purges the response caches of all nodes, and adds up their figures.

use std::collections::BTreeMap;

use octelium_actors::{Views, cache::may_cache};
use octelium_api::{
    Kind, Object,
    control::{CacheStats, GetCacheStatsRequest, GetCacheStatsResponse, PurgeCacheRequest, PurgeCacheResponse},
    core::service::status::cache_purges::Purge,
    team::Role,
};
use octelium_consensus::question::Question;
use prost::Message;

use super::scope::{self, Scope};
use crate::{
    Inner,
    change::{list, plan::Actor, rejection::Rejection},
};

/// The purges that a Service's status remembers. A node that has missed more drops all its entries of the Service.
const PURGES_MAX: usize = 64;
/// The longest path, tag and key of a purge.
const SELECTOR_BYTES_MAX: usize = 1024;
/// The most Services that a node tells of, so that its answer fits into a message between nodes.
const SERVICES_MAX: usize = 5_000;

/// Adds a purge to the Service's status, where each node finds it.
///
/// # Errors
/// If there is no such Service, it has no cache, or the change can't be committed.
pub(crate) async fn purge(
    inner: &Inner,
    actor: &Actor,
    request: &PurgeCacheRequest,
) -> Result<PurgeCacheResponse, Rejection> {
    let (purge, scope) = (checked(request)?, scope::of(actor, Role::Owner));
    let done = inner.store.change(actor, |plan| {
        scope::find(plan.state(), &scope, Kind::Service, &request.service, "service")?;
        let stored = list::find(plan.state(), Kind::Service, "", &request.service, "service")?.clone();
        let mut object = stored.object.clone();
        let purges = match &mut object {
            Object::Service(service) if may_cache(service) => {
                service.status.get_or_insert_default().cache_purges.get_or_insert_default()
            }
            _ => return Err(Rejection::at("service", format!("`{}` has no cache plugin", stored.object.name()))),
        };
        if purge == Purge::default() {
            purges.latest.clear();
        }
        purges.count += 1;
        purges.latest.push(purge.clone());
        purges.latest.drain(..purges.latest.len().saturating_sub(PURGES_MAX));
        plan.edit(&stored, object);
        Ok(())
    });
    Ok(PurgeCacheResponse { index: done.await?.index })
}

fn checked(PurgeCacheRequest { path, tag, key, .. }: &PurgeCacheRequest) -> Result<Purge, Rejection> {
    for (name, text) in [("path", path), ("tag", tag), ("key", key)] {
        if text.len() > SELECTOR_BYTES_MAX {
            return Err(Rejection::at(name, format!("has {} bytes; at most {SELECTOR_BYTES_MAX}", text.len())));
        }
    }
    if !path.is_empty() && (!path.starts_with('/') || path.contains('?') || path.trim_end_matches('*').contains('*')) {
        return Err(Rejection::at("path", "write a path without a query, like `/a/b`, or a prefix, like `/a/*`"));
    }
    if tag.contains([',', ' ', '\t']) {
        return Err(Rejection::at("tag", "write one tag, without commas and spaces"));
    }
    Ok(Purge { path: path.clone(), tag: tag.clone(), key: key.clone() })
}

/// This node's figures of one Service, or of all if `uid` is empty, with uids for names.
pub(crate) fn answer(views: &Views, uid: &[u8]) -> Vec<u8> {
    let mut services = views.cache.stats();
    services.retain(|stats| uid.is_empty() || stats.service.as_bytes() == uid);
    services.sort_by_key(|stats| std::cmp::Reverse(stats.bytes));
    services.truncate(SERVICES_MAX);
    let bytes_max = views.cache.bytes_max() as u64;
    GetCacheStatsResponse { services, bytes_max, nodes: 1, silent_nodes: 0 }.encode_to_vec()
}

/// The figures of all nodes that answer.
///
/// # Errors
/// If there is no such Service.
pub(crate) async fn stats(
    inner: &Inner,
    scope: &Scope,
    request: &GetCacheStatsRequest,
) -> Result<GetCacheStatsResponse, Rejection> {
    let state = inner.store.state();
    let uid = match request.service.as_str() {
        "" => "",
        name => scope::find(&state, scope, Kind::Service, name, "service")?.uid(),
    };
    let outcomes = inner.store.replica.ask_all(&Question::CacheStatistics.with(uid.as_bytes())).await;
    let mut all = GetCacheStatsResponse::default();
    let mut by_name = BTreeMap::<&str, CacheStats>::new();
    for (_, outcome) in outcomes {
        let Ok(Ok(node)) = outcome.map(GetCacheStatsResponse::decode) else {
            all.silent_nodes += 1;
            continue;
        };
        all.nodes += node.nodes;
        all.bytes_max += node.bytes_max;
        for stats in node.services {
            let Some(stored) = state.get(Kind::Service, &stats.service).filter(|it| scope.has(it.object.name())) else {
                continue;
            };
            let sum = by_name.entry(stored.object.name()).or_default();
            sum.entries += stats.entries;
            sum.bytes += stats.bytes;
            sum.hits += stats.hits;
            sum.revalidations += stats.revalidations;
            sum.misses += stats.misses;
            sum.bypasses += stats.bypasses;
        }
    }
    all.services = by_name.into_iter().map(|(name, sum)| CacheStats { service: name.to_owned(), ..sum }).collect();
    Ok(all)
}
