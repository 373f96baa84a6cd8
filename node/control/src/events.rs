//! What needs attention now. The console lists these events, and Notifiers send them.
//!
//! Nothing is stored. `administrators`, `budgets`, `deletions`, `keys`, `makers`, `approvals`, `prices`, `retirements`, `selectors` and `certificates` read the state, `nodes` asks how the members are, and `serving`
//! asks what each of them has noticed while it serves. `list` shows a caller what other methods would show too.

mod administrators;
mod alarms;
mod approvals;
mod archive;
mod budgets;
pub(crate) mod capacity;
mod certificates;
mod deletions;
mod found;
mod keys;
mod list;
mod makers;
mod nodes;
mod prices;
mod retirements;
mod selectors;
mod serving;
mod unknowns;
mod words;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_api::{
    Kind,
    core::{
        Event,
        event::{Severity, Type},
    },
};
use octelium_consensus::{RETURN_WITHIN, State, spawn::spawn_blocking};

pub use self::alarms::Alarm;
use self::found::Found;
pub(crate) use self::{
    alarms::{Alarms, DEPENDENCY_PREFIX},
    list::list,
    nodes::{no_commit, no_disk, no_quorum},
    serving::answer,
    unknowns::is_still_unpriced,
    words::plain,
};
use crate::{Control, Inner};

/// For so long, all who ask get the same reading.
const SHARED_FOR: Duration = Duration::from_secs(1);
/// A source whose inputs haven't changed is read again after this time, since time alone opens and ends events.
const UNCHANGED_FOR: Duration = Duration::from_secs(10);
/// A source that decodes more resources pauses for each further one, so that it takes a few percent of a core at most.
const DECODED_FEW: usize = 2_000;
const PAUSE_PER_DECODED: Duration = Duration::from_millis(1);

/// What has become of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Open,
    Over,
    /// It is gone without being solved, for example because a later stage of the same problem is open.
    Superseded,
    /// A node that could know doesn't answer, or has restarted since.
    Unknown,
}

/// All events at one time.
pub struct Reading {
    parts: Vec<Arc<Found>>,
    /// When a node has started, if that was so lately that it may not have noticed an older problem again.
    restarted_unix: Option<i64>,
    /// When a Namespace had last changed. Events name their team, so a later team of that name must not get this reading.
    namespaces_index: u64,
}

impl Reading {
    /// Each has a key of its own.
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.parts.iter().flat_map(|part| part.events())
    }

    /// What has become of an event that was first seen at `opened_unix`.
    pub fn outcome(&self, kind: Type, key: &str, opened_unix: i64) -> Outcome {
        let is_forgotten = serving::TYPES.contains(&kind) && self.restarted_unix.is_some_and(|at| opened_unix < at);
        let is_in_doubt = is_forgotten || self.is_incomplete(kind);
        match self.parts.iter().find_map(|part| part.outcome(key)) {
            None | Some(Outcome::Over) if is_in_doubt => Outcome::Unknown,
            known => known.unwrap_or(Outcome::Over),
        }
    }

    fn is_incomplete(&self, kind: Type) -> bool {
        self.parts.iter().any(|part| part.incomplete.contains(&kind))
    }
}

/// How long an event should have been open before people are told, since a restart or an election causes it for a moment.
pub fn settle_time(event: &Event) -> Duration {
    match event.r#type() {
        Type::NodeUnhealthy if let Some(time) = nodes::settle_time(event) => time,
        // It was stopped on purpose. That turns critical sooner, unless the leader doesn't know since when it is away.
        Type::NodeLost if event.severity() == Severity::Warning => 2 * RETURN_WITHIN,
        Type::NodeLost | Type::NodeUnhealthy | Type::ExportFailing | Type::ArchiveFailing | Type::UpstreamFailing => {
            Duration::from_secs(30)
        }
        // The load is tried again within minutes.
        Type::PricesOutdated if event.key == prices::REFRESH_KEY => Duration::from_secs(600),
        _ => Duration::ZERO,
    }
}

/// Held by the one who reads. The others then take its reading.
#[derive(Default)]
pub(crate) struct Memory(tokio::sync::Mutex<Known>);

#[derive(Default)]
struct Known {
    last: Option<(Instant, Arc<Reading>)>,
    /// One for each of [`SOURCES`], with its version and when it was read.
    of_state: [Option<(u64, Instant, Arc<Found>)>; SOURCES.len()],
    /// The members that don't answer, and since when.
    missing: HashMap<String, Instant>,
}

/// A source that needs no other node.
struct Source {
    types: &'static [Type],
    /// It changes whenever the source's inputs do.
    version: fn(&Inner, &State) -> u64,
    read: fn(&Arc<Inner>, &State, &mut Found),
}

const SOURCES: [Source; 10] = [
    Source {
        types: &[Type::DependencyFailing, Type::NodeUnhealthy],
        version: |_, state| state.index(),
        read: deletions::read,
    },
    Source {
        types: &[Type::BudgetWarning, Type::BudgetSpent],
        // The limits come from a view, which follows the state.
        version: |inner, state| state.index() + inner.store.views.routes.index(),
        read: budgets::read,
    },
    Source { types: &[Type::KeyExpiring], version: |_, state| state.changed_index(Kind::Credential), read: keys::read },
    Source {
        types: &[Type::KeyMakerLeft],
        version: |_, state| state.changed_index(Kind::User) + state.changed_index(Kind::Credential),
        read: makers::read,
    },
    Source { types: &[Type::AccidentalAdministrator], version: administrators::version, read: administrators::read },
    Source { types: &[Type::SelectorUnmatched], version: selectors::version, read: selectors::read },
    Source { types: &[Type::PricesOutdated, Type::PricesHeld], version: prices::version, read: prices::read },
    Source { types: &[Type::ModelRetiring], version: retirements::version, read: retirements::read },
    Source { types: &[Type::ApprovalPending], version: |_, state| approvals::version(state), read: approvals::read },
    Source {
        types: &[Type::CertificateExpiring],
        version: |_, state| state.changed_index(Kind::Secret),
        read: certificates::read,
    },
];

impl Control {
    /// What needs attention now. It may take some seconds if a node doesn't answer.
    pub async fn events(&self) -> Arc<Reading> {
        read(&self.inner).await
    }
}

/// See [`Control::events`].
pub(crate) async fn read(inner: &Arc<Inner>) -> Arc<Reading> {
    let mut known = inner.events.0.lock().await;
    let Known { last, of_state, missing } = &mut *known;
    let namespaces_index = inner.store.state().changed_index(Kind::Namespace);
    if last.take_if(|(_, reading)| reading.namespaces_index != namespaces_index).is_some() {
        *of_state = Default::default();
    }
    if let Some((_, reading)) = last.as_ref().filter(|(at, _)| at.elapsed() < SHARED_FOR) {
        return reading.clone();
    }
    let (mut parts, of_nodes, (of_serving, restarted_unix)) = tokio::join!(
        read_state(inner, of_state),
        Box::pin(nodes::read(inner)),
        Box::pin(serving::read(inner, missing))
    );
    parts.extend([of_nodes, of_serving].map(Found::finish));
    let reading = Arc::new(Reading { parts, restarted_unix, namespaces_index });
    *last = Some((Instant::now(), reading.clone()));
    reading
}

/// How long a source isn't read again.
fn kept_for(found: &Found, is_unchanged: bool) -> Duration {
    let many = u32::try_from(found.decoded.saturating_sub(DECODED_FEW)).unwrap_or(u32::MAX);
    let pause = PAUSE_PER_DECODED.saturating_mul(many);
    if is_unchanged { UNCHANGED_FOR.max(10 * pause) } else { pause }
}

/// Reads the sources that have changed, away from the threads that run Raft.
async fn read_state(inner: &Arc<Inner>, known: &mut [Option<(u64, Instant, Arc<Found>)>]) -> Vec<Arc<Found>> {
    let mut parts = Vec::new();
    for (Source { types, version, read }, known) in SOURCES.into_iter().zip(known) {
        let (own, last) = (inner.clone(), known.clone());
        let reading = spawn_blocking(move || {
            let state = own.store.state();
            let version = version(&own, &state);
            last.filter(|(of, at, found)| at.elapsed() < kept_for(found, *of == version)).unwrap_or_else(|| {
                let mut found = Found::new(&own);
                read(&own, &state, &mut found);
                (version, Instant::now(), found.finish())
            })
        });
        *known = reading.await.ok();
        parts.push(known.as_ref().map_or_else(|| Found::failed(types), |(.., found)| found.clone()));
    }
    parts
}
