//! Reads the events every few seconds, has each Notifier's messages planned, and commits them with what they have told.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use octelium_api::{
    Kind, Object,
    core::{Event, event::Type},
    level::{self, Level},
    name,
};
use octelium_consensus::{Write, spawn::spawn_blocking, state::keyspace::NOTIFIERS};
use tokio::time::{Instant, sleep};

use super::{
    actor, count_if_panic, delivery, page,
    plan::{Changes, Input, Planner},
    records::{self, Head, OPEN, OUT, Records, Told},
};
use crate::{
    Inner,
    change::rejection::Rejection,
    events::{self, Outcome, Reading},
};

const PAUSE_MIN: Duration = Duration::from_secs(2);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// The most keys of deleted Notifiers that one round removes.
const ORPHANS_MAX: usize = 5_000;

/// A leader without one of these levels would report the types that came with it as resolved, so they wait until all nodes have it.
const LEVELS_OF_TYPES: [Level; 2] = [Level::MEMBERS, Level::ESTIMATES];

/// By the uids of their Notifiers.
type Planners = HashMap<String, Planner>;

/// The changes for one Notifier, and the head that they were planned from.
struct Planned {
    uid: String,
    head: Head,
    changes: Changes,
}

/// Runs until it is dropped.
pub async fn run(inner: &Arc<Inner>) {
    let mut planners = Planners::new();
    loop {
        let began = Instant::now();
        if let Err(error) = round(inner, &mut planners).await {
            tracing::warn!(%error, "the messages of Notifiers can't be stored now");
        }
        // With very many events, the rounds take about a tenth of a core.
        sleep((10 * began.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

async fn round(inner: &Arc<Inner>, planners: &mut Planners) -> Result<(), Rejection> {
    inner.store.catch_up().await?;
    Box::pin(remove_orphans(inner)).await?;
    if inner.store.state().count(Kind::Notifier) == 0 {
        return Ok(());
    }
    let (reading, own, mut taken) = (Box::pin(events::read(inner)).await, inner.clone(), std::mem::take(planners));
    let withheld = Box::pin(withheld_types(inner, &reading)).await;
    let planning = spawn_blocking(move || (plan_all(&own, &reading, &withheld, &mut taken), taken));
    let planned = planning.await;
    count_if_panic(inner, &planned);
    let Ok((all, taken)) = planned else { return Ok(()) };
    for planned in &all {
        Box::pin(commit(inner, planned)).await?;
    }
    // They count their messages as made, so they start afresh unless those are stored.
    *planners = taken;
    Ok(())
}

/// The types of open events that a member may not know.
async fn withheld_types(inner: &Inner, reading: &Reading) -> Vec<Type> {
    let replica = &inner.store.replica;
    let open: BTreeSet<_> = reading.events().map(Event::r#type).collect();
    let level_of =
        |kind: Type| level::SCHEMA.get(&format!("octelium.api.main.core.v1.Event.Type.{}", kind.as_str_name()));

    let mut withheld = Vec::new();
    for level in LEVELS_OF_TYPES {
        let types: Vec<_> = open.iter().copied().filter(|kind| level_of(*kind) == Some(level)).collect();
        if !types.is_empty() && !replica.knows_level(level) && replica.check_level(level).await.is_err() {
            withheld.extend(types);
        }
    }
    withheld
}

fn plan_all(inner: &Inner, reading: &Reading, withheld: &[Type], planners: &mut Planners) -> Vec<Planned> {
    let (state, now, unix) = (inner.store.state(), (inner.hooks.clock.monotonic)(), inner.store.now().unix());
    planners.retain(|uid, _| state.get(Kind::Notifier, uid).is_some());
    // The only voter's stalled disk is announced as an outage. An outbox would repeat that once the disk is well.
    let replica = &inner.store.replica;
    let outage = (replica.group_status().voters == 1).then(|| format!("node/{:016x}/stall", replica.node_id()));
    let is_withheld = |event: &Event| withheld.contains(&event.r#type()) || outage.as_ref() == Some(&event.key);
    let events = || reading.events().filter(|event| !is_withheld(event));
    // The cluster's own Notifiers, which have no team, get all events.
    let mut by_team = HashMap::<Option<&str>, Vec<&Event>>::from([(None, events().collect())]);
    for event in events().filter(|event| !event.team.is_empty()) {
        by_team.entry(Some(event.team.as_str())).or_default().push(event);
    }
    let routes = inner.store.views.routes.load_full();
    let outcome = |told: &Told| match told.event.r#type() {
        kind if withheld.contains(&kind) => Outcome::Unknown,
        Type::PriceUnknown if events::is_still_unpriced(&routes, &told.event.key, unix - told.opened_unix) => {
            Outcome::Unknown
        }
        kind => reading.outcome(kind, &told.event.key, told.opened_unix),
    };
    let (mut all, page) = (Vec::new(), page(inner));
    for stored in state.list(Kind::Notifier) {
        let Object::Notifier(resource) = &stored.object else { continue };
        let (uid, team) = (stored.object.uid(), name::suffix(stored.object.name()));
        if delivery::is_disabled(inner, &state, uid) {
            planners.remove(uid);
            continue;
        }
        let records = Records { state: &state, sealing: &inner.store.sealing, uid };
        let head = records.head();
        let changes = planners.entry(uid.to_owned()).or_default().plan(&Input {
            uid,
            is_of_team: team.is_some(),
            types: resource.spec.as_ref().map(|spec| spec.events.as_slice()).unwrap_or_default(),
            events: by_team.get(&team).map(Vec::as_slice).unwrap_or_default(),
            outcome: &outcome,
            head: &head,
            told: &records.told(),
            waiting: records::waiting(&state, uid),
            page: &page,
            now,
            unix,
        });
        if !changes.messages.is_empty() || !changes.shrunk.is_empty() || changes.is_overflowing != head.is_overflowing {
            all.push(Planned { uid: uid.to_owned(), head, changes });
        }
    }
    all
}

async fn commit(inner: &Inner, Planned { uid, head, changes }: &Planned) -> Result<(), Rejection> {
    let (store, actor) = (&inner.store, actor());
    let changing = store.change(&actor, |plan| {
        let state = plan.state().clone();
        let records = Records { state: &state, sealing: &store.sealing, uid };
        let present = records.head();
        // Another leader has planned a round meanwhile, perhaps with the same events.
        if present.planned_index != head.planned_index {
            return Ok(());
        }
        plan.key(records.put_head(&Head {
            planned_index: state.index(),
            is_overflowing: changes.is_overflowing,
            skipped: present.skipped.saturating_sub(changes.skipped_told),
            ..present
        }));
        for (name, told) in changes.shrunk.iter().cloned() {
            plan.key(if told.fingerprints.is_empty() {
                Write::DeleteKey { name }
            } else {
                records.put_told(name, told)
            });
        }
        for (position, told) in changes.opened.iter().enumerate() {
            plan.key(records.put_told(records.new_key(OPEN, position), told.clone()));
        }
        for (position, message) in changes.messages.iter().enumerate() {
            plan.key(records.put(records.new_key(OUT, position), message));
        }
        Ok::<_, Rejection>(())
    });
    changing.await.map(drop)
}

async fn remove_orphans(inner: &Inner) -> Result<(), Rejection> {
    let (state, actor) = (inner.store.state(), actor());
    let orphans = state.key_names(NOTIFIERS).filter(|key| state.get(Kind::Notifier, records::owner(key)).is_none());
    let orphans: Vec<_> = orphans.take(ORPHANS_MAX).map(str::to_owned).collect();
    if orphans.is_empty() {
        return Ok(());
    }
    let deleting = inner.store.change(&actor, |plan| {
        orphans.iter().for_each(|name| plan.key(Write::DeleteKey { name: name.clone() }));
        Ok::<_, Rejection>(())
    });
    deleting.await.map(drop)
}
