//! What one node has seen without a price. Nodes exchange this message: never change or reuse a tag.

use std::collections::{HashMap, HashSet};

use octelium_actors::router::{Routes, models::Sighting};
use octelium_api::name;
use octelium_llm::price::Unknown;
use prost::Message;

/// The most of one node, so that they fit into a message between nodes beside its other findings.
const SIGHTINGS_MAX: usize = 256;

/// A [`Sighting`] at a Service.
#[derive(Clone, PartialEq, Message)]
pub struct Reported {
    #[prost(string, tag = "1")]
    pub service: String,
    /// As [`kind`] spells it.
    #[prost(string, tag = "2")]
    kind: String,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    provider: String,
    #[prost(string, tag = "5")]
    asked: String,
    #[prost(string, repeated, tag = "6")]
    callers: Vec<String>,
    #[prost(bool, tag = "7")]
    is_estimated: bool,
    #[prost(bool, tag = "8")]
    lacks_setting: bool,
    #[prost(bool, tag = "9")]
    is_unbounded: bool,
}

/// Its word in a key.
pub fn kind(unknown: &Unknown) -> &'static str {
    match unknown {
        Unknown::Model(_) => "model",
        Unknown::Tier(_) => "tier",
        Unknown::Tool(_) => "tool",
        Unknown::Usage(_) => "usage",
    }
}

impl Reported {
    fn new(service: &str, sighting: Sighting) -> Self {
        Self {
            service: service.to_owned(),
            kind: kind(&sighting.unknown).to_owned(),
            name: sighting.name().to_owned(),
            provider: sighting.provider,
            asked: sighting.asked,
            callers: sighting.callers,
            is_estimated: sighting.is_estimated,
            lacks_setting: sighting.lacks_setting,
            is_unbounded: sighting.is_unbounded,
        }
    }

    /// `None` for a kind that only a newer node knows.
    pub fn sighting(&self) -> Option<Sighting> {
        let Self { kind: word, name, provider, asked, callers, is_estimated, lacks_setting, is_unbounded, .. } =
            self.clone();
        let all = [Unknown::Model, Unknown::Tier, Unknown::Tool, Unknown::Usage].map(|new| new(name.clone()));
        let unknown = all.into_iter().find(|unknown| kind(unknown) == word)?;
        Some(Sighting { unknown, provider, asked, callers, is_estimated, lacks_setting, is_unbounded })
    }
}

/// Those of this node. If they are too many, Namespaces take turns, and so do the callers within each.
pub fn own(routes: &Routes) -> Vec<Reported> {
    let mut seen = HashSet::new();
    let services = routes.all().filter(|route| route.llm.is_some() && seen.insert(&route.uid));
    let mut all: Vec<_> = services
        .flat_map(|route| route.unknowns().into_iter().map(|sighting| Reported::new(&route.reference.name, sighting)))
        .collect();

    if all.len() > SIGHTINGS_MAX {
        all.sort_by(|one, other| one.service.cmp(&other.service));
        take_turns(&mut all, |one| one.callers.first().map_or("", String::as_str));
        take_turns(&mut all, |one| name::suffix(&one.service).unwrap_or_default());
        all.truncate(SIGHTINGS_MAX);
    }
    all
}

/// Puts the first of each owner before the second of any.
fn take_turns(all: &mut Vec<Reported>, owner: fn(&Reported) -> &str) {
    let mut counts = HashMap::<String, usize>::new();
    let mut ranked = Vec::new();
    for one in all.drain(..) {
        let count = counts.entry(owner(&one).to_owned()).or_default();
        *count += 1;
        ranked.push((*count, one));
    }
    ranked.sort_by_key(|(turn, _)| *turn);
    all.extend(ranked.into_iter().map(|(_, one)| one));
}
