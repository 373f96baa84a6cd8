//! A table of prices that is old or can't be refreshed, and prices that wait for an administrator.

use std::sync::Arc;

use octelium_actors::router::Route;
use octelium_api::{Kind, control::PriceTable, core::event::Type};
use octelium_consensus::{State, seal::head, state::keyspace};
use octelium_llm::model::Source;
use prost::Message;

use super::found::{Found, Problem};
use crate::{
    Inner,
    reports::models::targets_of,
    resources::price_table::status::{self, Concern, Warning},
};

/// Whoever sets up a Service from an older release has a day to set up its prices too.
const NEW_SERVICE_SECONDS: i64 = 86_400;
pub(super) const REFRESH_KEY: &str = "prices/refresh";

pub(super) fn version(_: &Inner, state: &State) -> u64 {
    let records =
        state.key(keyspace::PRICES).into_iter().chain(state.keys_with(keyspace::PRICE_LOADS).map(|(_, it)| it));
    let heads: Vec<_> = records.flat_map(|sealed| head(sealed)).copied().collect();
    checksum(&heads).wrapping_add(state.changed_index(Kind::ClusterConfig))
}

pub(super) fn read(inner: &Arc<Inner>, state: &State, found: &mut Found) {
    let (table, warnings) = status::read(inner);
    for Warning { concern, title, detail } in warnings {
        let (kind, key) = match concern {
            Concern::Old if has_listed_prices(inner, state) => (Type::PricesOutdated, "prices/age".to_owned()),
            Concern::Superseded if has_listed_prices(inner, state) => {
                (Type::PricesOutdated, "prices/superseded".to_owned())
            }
            Concern::Old | Concern::Superseded | Concern::Overriding => continue,
            Concern::RefreshFailing => (Type::PricesOutdated, REFRESH_KEY.to_owned()),
            Concern::Held => (Type::PricesHeld, held_key(&table)),
        };
        let subject = &inner.store.domain;
        found.add(Problem { kind, key, is_critical: false, team: "", subject, title, detail, path: "/console/models" });
    }
}

/// Other held prices are a new stage, so that they are announced too.
fn held_key(table: &PriceTable) -> String {
    let held: Vec<_> = table.held.iter().flat_map(Message::encode_to_vec).collect();
    format!("prices/held#{:016x}", checksum(&held))
}

/// FNV-1a, which is the same on all nodes.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Whether a Service that isn't new charges by the cluster's table.
fn has_listed_prices(inner: &Inner, state: &State) -> bool {
    let made_until = inner.store.now().unix() - NEW_SERVICE_SECONDS;
    let is_established = |route: &Route| {
        let created = state.get(Kind::Service, &route.uid).and_then(|stored| stored.object.metadata()?.created_at);
        created.is_some_and(|at| at.seconds <= made_until)
    };
    let is_listed = |route: &Route| {
        let Some(service) = &route.llm else { return false };
        targets_of(route).any(|(model, target)| {
            match target.look_up(&target.model_for(&model.name), &service.prices).price {
                Some((_, source)) => !matches!(source, Source::Written | Source::Config | Source::SelfHosted),
                // This is a wildcard, or a model that a newer table may have.
                None => target.known.is_some_and(|provider| !provider.tables.is_empty()),
            }
        })
    };
    inner.store.views.routes.load_full().all().any(|route| is_listed(route) && is_established(route))
}
