//! Replays the recent records of all nodes against the present state and a planned one. Pages of records go to a blocking
//! thread one by one, so neither the control runtime nor memory has to hold them.

mod tally;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_api::{
    control::{AccessLogFilter, ReadAccessLogRequest, ReplayAccessLogRequest, ReplayAccessLogResponse},
    name::API_SERVICE,
    team::Role,
};
use tokio::sync::mpsc;

use self::tally::Tally;
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection},
    explain::{
        trial,
        why::{self, Recorded, Rights},
    },
    reports::{
        access_log,
        scope::{self, Scope},
    },
};

/// The most that is read of all nodes together. Each gives the newest of its records.
const BYTES_MAX: u64 = 128 << 20;
/// The time for reading and deciding them.
const WITHIN: Duration = Duration::from_secs(30);
/// The same for a team's owner, and how long one waits for those of other teams.
const TEAM_WITHIN: Duration = Duration::from_secs(5);
const TEAM_TURN_WITHIN: Duration = Duration::from_secs(15);

/// Records of one node.
struct Page {
    records: Vec<String>,
    /// Whether they were selected as the calls of the control API, which other pages have only if they were denied.
    is_of_api: bool,
}

/// The positions of the first record that isn't read yet, and after the last one, by ring.
type Unread = BTreeMap<u64, (u64, u64)>;

pub(crate) async fn replay(
    inner: &Inner,
    mut actor: Actor,
    rights: Rights,
    mut scope: Scope,
    request: ReplayAccessLogRequest,
) -> Result<ReplayAccessLogResponse, Rejection> {
    let ReplayAccessLogRequest { changes, take_over, since_milliseconds } = request;
    let purpose = "replaying requests against a change";
    let (within, team_turn) = match &mut scope {
        Scope::All => {
            trial::require(&rights, &["Apply", "ReadAccessLog"], purpose)?;
            (WITHIN, None)
        }
        Scope::Teams(teams) => {
            if let Scope::Teams(readable) = actor.rights().scope("ReadAccessLog", Role::Viewer) {
                teams.retain(|team| readable.contains(team));
            }
            if teams.is_empty() {
                return Err(scope::refusal("", format!("{purpose} needs the right to call ReadAccessLog")));
            }
            if take_over {
                return Err(scope::refusal("takeOver", "only an administrator may replay a change that takes over"));
            }
            // A rule that denies `Apply` must hold here too.
            actor.rights = Some(Arc::new(actor.rights().in_call_of(&inner.store, "Apply")));
            (TEAM_WITHIN, Some(trial::turn(&inner.team_trials, TEAM_TURN_WITHIN).await?))
        }
    };
    let (domain, reader) = (inner.store.domain.clone(), why::reader(inner)?);
    let (sender, mut pages) = mpsc::channel::<Page>(1);
    let own = scope.clone();
    let work = move |planned| {
        let _turn = team_turn;
        let (mut tally, began) = (Tally::new(planned, &domain, reader, rights), Instant::now());
        while let Some(Page { records, is_of_api }) = pages.blocking_recv() {
            for recorded in records.iter().filter_map(|line| Recorded::parse(line.as_bytes())) {
                if began.elapsed() > within {
                    return Ok((tally.finish(), false));
                }
                // A team also gets the records of its Users at other Services, whose rules aren't its business.
                if (recorded.service() == API_SERVICE) == is_of_api && own.has(recorded.service()) {
                    tally.add(&recorded);
                }
            }
        }
        Ok((tally.finish(), true))
    };
    let work = trial::start(inner, Actor { overrides_owner: take_over, ..actor }, changes, work).await?;
    let mut warnings = Vec::new();
    let read = read(inner, &scope, within, since_milliseconds, sender, &mut warnings).await;
    let (mut replay, is_whole) = trial::finish(work).await?;
    let (nodes, is_all_read) = read?;
    if scope != Scope::All {
        // A summary may name the cluster's rules and approvers.
        replay.impacts.iter_mut().flat_map(|impact| &mut impact.example).for_each(|example| example.summary.clear());
    }
    if !(is_whole && is_all_read) {
        let seconds = within.as_secs();
        warnings.push(format!(
            "the replay stopped after {seconds} seconds, before the newest records: try a shorter period"
        ));
    }
    warnings.sort();
    warnings.dedup();
    Ok(ReplayAccessLogResponse { nodes, warnings, ..replay })
}

/// Sends the records that the nodes have now. Returns the number of those nodes, and whether all was taken in time.
async fn read(
    inner: &Inner,
    scope: &Scope,
    within: Duration,
    since_milliseconds: u64,
    sender: mpsc::Sender<Page>,
    warnings: &mut Vec<String>,
) -> Result<(u64, bool), Rejection> {
    let ask = |service: &str, since_milliseconds, positions| {
        let filter = AccessLogFilter { service: service.to_owned(), since_milliseconds, ..AccessLogFilter::default() };
        access_log::read(inner, scope, ReadAccessLogRequest { filter: Some(filter), positions, ..Default::default() })
    };
    // This only learns where each ring ends. Records that come later aren't waited for.
    let rings = ask("", 1, BTreeMap::new()).await?;
    warnings.extend(rings.warnings);
    let nodes = rings.pages.len() as u64;
    let share = BYTES_MAX / nodes.max(1);
    let whole: Unread =
        rings.pages.iter().map(|page| (page.ring, (page.end.saturating_sub(share), page.end))).collect();
    let mut began = None;
    for service in [""].into_iter().chain((*scope == Scope::All).then_some(API_SERVICE)) {
        let mut unread = whole.clone();
        while !unread.is_empty() {
            // A ring that is left out would be read from its start.
            let position = |ring: &u64| (*ring, unread.get(ring).map_or(u64::MAX, |(next, _)| *next));
            let answer = ask(service, since_milliseconds, whole.keys().map(position).collect()).await?;
            warnings.extend(answer.warnings);
            let mut left = Unread::new();
            for page in answer.pages {
                let Some((next, end)) = unread.remove(&page.ring) else { continue };
                let is_first = whole.get(&page.ring) == Some(&(next, end));
                // With one node, the period that is reported says where its records begin.
                let has_gap = if is_first { nodes > 1 && (page.has_gap || next > 0) } else { page.has_gap };
                if has_gap {
                    warnings
                        .push("a node has dropped records, so some requests of this period may be missing".to_owned());
                }
                left.extend((next < page.next && page.next < end).then_some((page.ring, (page.next, end))));
                if sender.send(Page { records: page.records, is_of_api: !service.is_empty() }).await.is_err() {
                    return Ok((nodes, false));
                }
            }
            warnings.extend(
                (!unread.is_empty()).then(|| "a node has stopped answering: its records are cut short".to_owned()),
            );
            unread = left;
            // The time starts once the other thread takes pages, since planning may take long.
            if sender.reserve().await.is_err() || began.get_or_insert_with(Instant::now).elapsed() > within {
                return Ok((nodes, false));
            }
        }
    }
    Ok((nodes, true))
}
