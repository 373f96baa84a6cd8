//! Replays the newest records of all nodes against the present state and a planned one. Pages of records go to a blocking
//! thread one by one, so neither the control runtime nor memory has to hold them.

mod tally;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_api::{
    control::{
        AccessLogFilter, ReadAccessLogRequest, ReplayAccessLogRequest, ReplayAccessLogResponse, access_log_filter::View,
    },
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
        access_log::{self, Reader},
        scope::{self, Scope},
    },
};

/// The most that is read of all nodes' traffic with and without the start of a period, and of their calls of the control API.
const BYTES_MAX: usize = 256 << 20;
const DEFAULT_BYTES_MAX: usize = 32 << 20;
const API_BYTES_MAX: usize = 8 << 20;
/// The time for reading and deciding them.
const WITHIN: Duration = Duration::from_secs(30);
/// The same for a team's owner, and how long one waits for those of other teams.
const TEAM_WITHIN: Duration = Duration::from_secs(5);
const TEAM_TURN_WITHIN: Duration = Duration::from_secs(15);

/// Records of all nodes, the newest first.
struct Page {
    records: Vec<String>,
    /// Whether they were selected as the calls of the control API, which other pages have only if they were denied.
    is_of_api: bool,
}

pub(crate) async fn replay(
    inner: &Inner,
    mut actor: Actor,
    rights: Rights,
    mut scope: Scope,
    request: ReplayAccessLogRequest,
) -> Result<ReplayAccessLogResponse, Rejection> {
    let ReplayAccessLogRequest { changes, take_over, since_milliseconds, since, until, until_milliseconds } = request;
    let view = View::Traffic.into();
    let filter = AccessLogFilter { since_milliseconds, since, until, until_milliseconds, view, ..Default::default() };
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
    let reader = why::reader(inner)?;
    let (sender, mut pages) = mpsc::channel::<Page>(1);
    let (own, searcher) = (scope.clone(), Reader::new(&actor, &scope));
    let work = move |planned, present| {
        let _turn = team_turn;
        let mut tally = Tally::new(planned, &present, reader, rights, &own);
        let began = Instant::now();
        while let Some(Page { records, is_of_api }) = pages.blocking_recv() {
            for recorded in records.iter().rev().filter_map(|line| Recorded::parse(line.as_bytes())) {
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
    let work = trial::start(inner, Actor { overrides_owner: take_over, ..actor }, changes, 2, work).await?;
    let mut warnings = Vec::new();
    let read = Box::pin(read(inner, &searcher, scope == Scope::All, within, filter, sender, &mut warnings)).await;
    let (mut replay, is_whole) = trial::finish(work).await?;
    let (nodes, is_all_read) = read?;
    if scope != Scope::All {
        // A summary may name the cluster's rules and approvers.
        replay.impacts.iter_mut().flat_map(|impact| &mut impact.example).for_each(|example| example.summary.clear());
    }
    if !(is_whole && is_all_read) {
        let seconds = within.as_secs();
        warnings.push(format!(
            "the replay stopped after {seconds} seconds, before the oldest records: try a shorter period"
        ));
    }
    warnings.sort();
    warnings.dedup();
    Ok(ReplayAccessLogResponse { nodes, warnings, ..replay })
}

/// Sends the traffic, and then the calls of the control API, which would otherwise crowd it out. Returns the number of nodes that
/// have answered, and whether all was taken in time.
async fn read(
    inner: &Inner,
    reader: &Reader,
    reads_api: bool,
    within: Duration,
    mut filter: AccessLogFilter,
    sender: mpsc::Sender<Page>,
    warnings: &mut Vec<String>,
) -> Result<(u64, bool), Rejection> {
    let has_start = filter.since_milliseconds > 0 || filter.since.is_some();
    let mut parts = vec![("", "requests", if has_start { BYTES_MAX } else { DEFAULT_BYTES_MAX })];
    parts.extend(reads_api.then_some((API_SERVICE, "calls of the control API", API_BYTES_MAX)));
    let (mut nodes, mut began) = (0, None);
    for (service, what, bytes_max) in parts {
        service.clone_into(&mut filter.service);
        let (mut cursor, mut bytes) = (String::new(), 0);
        loop {
            let limit = access_log::RECORDS_MAX;
            let request = ReadAccessLogRequest { filter: Some(filter.clone()), limit, cursor, ..Default::default() };
            let page = access_log::search(inner, reader, request).await?;
            nodes = nodes.max(page.pages.len() as u64);
            bytes += page.records.iter().map(String::len).sum::<usize>();
            warnings.extend(page.warnings);
            // The time starts once the other thread takes pages, since planning may take long.
            if sender.send(Page { records: page.records, is_of_api: !service.is_empty() }).await.is_err()
                || sender.reserve().await.is_err()
                || began.get_or_insert_with(Instant::now).elapsed() > within
            {
                return Ok((nodes, false));
            }
            cursor = page.cursor;
            if cursor.is_empty() {
                break;
            }
            if bytes > bytes_max {
                let since = page.since.unwrap_or_default();
                warnings.push(format!("{what} before {since} weren't replayed, as there are too many: use `--until`"));
                // The reported period must not reach further back than the traffic does.
                filter.since = page.since;
                break;
            }
        }
    }
    Ok((nodes, true))
}
