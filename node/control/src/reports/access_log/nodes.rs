//! Asks the nodes about their records. Callers take turns for each page, so a long search delays others by one page.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::join_all;
use octelium_api::control::AccessLogFilter;
use octelium_consensus::{
    Member,
    question::{Outcome, Question, Request, Unanswered},
    spawn::spawn_blocking,
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::{sleep, timeout},
};
use tonic::Code;

use super::{NO_RECORDS, Reader, SKIP_SILENT};
use crate::{
    Inner,
    change::rejection::Rejection,
    reports::scope::{self, Scope},
};

/// The answer of a node that has no room for another scan. It is no valid message.
pub const BUSY: &[u8] = b"\0busy";
/// A body without a valid message, which a node of any version answers at once.
pub const PROBE: &[u8] = b"\0";
/// Gives a busy node time to finish a search before it is asked again.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The questions that a node asks at once, and the scans that it runs at once for all nodes.
const SEARCHES_MAX: usize = 4;
const TURN_WITHIN: Duration = Duration::from_secs(10);
const ANSWER_WITHIN: Duration = Duration::from_secs(8);

/// The searches that are under way at a node.
#[derive(Default)]
pub struct Searches {
    /// Each team or other caller that is asking has one turn.
    callers: Mutex<HashMap<String, Weak<Semaphore>>>,
    questions: Pool,
    scans: Pool,
}

/// Half of it is kept for those who may read all records.
struct Pool {
    all: Semaphore,
    limited: Semaphore,
}

impl Default for Pool {
    fn default() -> Self {
        Self { all: Semaphore::new(SEARCHES_MAX), limited: Semaphore::new(SEARCHES_MAX / 2) }
    }
}

impl Pool {
    fn needed(&self, is_limited: bool) -> Vec<&Semaphore> {
        if is_limited { vec![&self.limited, &self.all] } else { vec![&self.all] }
    }
}

impl Searches {
    /// The thread that scans holds these, so the limit stands if a caller leaves or a disk hangs.
    pub(super) fn try_scan(&self, is_limited: bool) -> Option<Vec<SemaphorePermit<'_>>> {
        self.scans.needed(is_limited).into_iter().map(|pool| pool.try_acquire().ok()).collect()
    }

    fn turn_of(&self, reader: &Reader) -> Arc<Semaphore> {
        let caller = match &reader.scope {
            Scope::Teams(teams) => teams.0.values().next().unwrap_or(&reader.user_uid),
            Scope::All => &reader.user_uid,
        };
        let mut callers = self.callers.lock();
        callers.retain(|_, turn| turn.strong_count() > 0);
        let turn = callers.get(caller).and_then(Weak::upgrade).unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        callers.insert(caller.clone(), Arc::downgrade(&turn));
        turn
    }

    pub fn occupancy(&self) -> Occupancy {
        Occupancy::from_free("record_searches", WhenFull::Wait, self.scans.all.available_permits(), SEARCHES_MAX)
    }
}

#[derive(Default)]
pub struct Answers {
    pub by_node: Vec<(u64, Bytes)>,
    /// About the nodes that are left out.
    pub warnings: Vec<String>,
    pub has_missing_node: bool,
}

/// Appended to an answer, to confirm the parts of its question that older releases ignore.
#[derive(Message)]
pub struct Applied {
    /// The filter's key, which 0.5.0 ignores.
    #[prost(bool, tag = "110")]
    pub key: bool,
    /// [`Start::own`](super::scan::Start::own), which 0.6.0 ignores.
    #[prost(bool, tag = "119")]
    pub own: bool,
    /// The filter's team, which 0.6.0 ignores.
    #[prost(bool, tag = "129")]
    pub team: bool,
}

impl Answers {
    /// Leaves out the nodes that have ignored the filter's key or team.
    pub fn filtered_by(mut self, filter: &AccessLogFilter, reader: &Reader) -> Self {
        let fault = |answer: &[u8]| {
            let applied = Applied::decode(answer).unwrap_or_default();
            match () {
                () if !filter.key.is_empty() && !applied.key => Some("names no keys"),
                () if !filter.team.is_empty() && !applied.team => Some("can't select by team"),
                () => None,
            }
        };
        self.by_node.retain(|(node, answer)| {
            let Some(fault) = fault(answer) else { return true };
            let name = reader.name_of(*node);
            self.warnings.push(format!("{name} runs an older version, which {fault}: its records are missing"));
            self.has_missing_node = true;
            false
        });
        Self { warnings: distinct(self.warnings), ..self }
    }
}

/// Sends each node the question with the body for its ID, if there is one.
pub async fn ask(
    inner: &Inner,
    reader: &Reader,
    question: Question,
    body_for: &(dyn Fn(u64) -> Option<Vec<u8>> + Sync),
) -> Result<Answers, Rejection> {
    let own = inner.searches.turn_of(reader);
    let waiting = async {
        let mut turns = vec![own.acquire().await];
        for pool in inner.searches.questions.needed(reader.is_limited()) {
            turns.push(pool.acquire().await);
        }
        turns
    };
    let full = |_| Rejection::new(Code::ResourceExhausted, "too many searches of records are under way; try again");
    let _turns = timeout(TURN_WITHIN, waiting).await.map_err(full)?;
    let mut asking = Vec::new();
    for member in inner.store.replica.known_members() {
        let Some(body) = body_for(member.id) else { continue };
        asking.push(async move {
            let request = reader.request(question, &body);
            (member.id, ask_one(inner, &member, &request).await)
        });
    }
    let mut all = Answers::default();
    for (node, outcome) in join_all(asking).await {
        all.has_missing_node |= outcome.is_err();
        match outcome {
            Ok(answer) if answer.is_empty() => all.warnings.push(NO_RECORDS.to_owned()),
            Ok(answer) => all.by_node.push((node, answer)),
            Err(_) if reader.is_limited() => all.warnings.push(scope::NODE_MISSING.to_owned()),
            Err(why) => all.warnings.push(format!("node {node:016x} {why}: its records are missing")),
        }
    }
    let lacks_own = |(_, answer): &(u64, Bytes)| !Applied::decode(&**answer).is_ok_and(|it| it.own);
    if reader.needs_newer_nodes(question) && all.by_node.iter().any(lacks_own) {
        all.warnings.push("a node runs an older version, so some of your own calls may be missing".to_owned());
        all.has_missing_node = true;
    }
    if all.by_node.is_empty() && !all.has_missing_node {
        return Err(Rejection::new(Code::FailedPrecondition, NO_RECORDS));
    }
    all.warnings = distinct(all.warnings);
    Ok(all)
}

async fn ask_one(inner: &Inner, member: &Member, request: &Request<'_>) -> Outcome {
    {
        let mut silent = inner.silent_nodes.lock().await;
        silent.retain(|_, since| since.elapsed() < SKIP_SILENT);
        if silent.contains_key(&member.id) {
            return Err(Unanswered::Silent("it was silent before".to_owned()));
        }
    }
    let asking = async {
        let mut has_failed = false;
        loop {
            match inner.store.replica.ask(member, request).await {
                Ok(answer) if answer == BUSY => sleep(RETRY_AFTER).await,
                // A cold disk or one caller's slow scan must not keep a node out of all searches that follow.
                Err(Unanswered::Silent(_)) if !has_failed => {
                    has_failed = true;
                    sleep(RETRY_AFTER).await;
                    let probed = inner.store.replica.ask(member, &Question::ReadRecords.with(PROBE)).await;
                    if matches!(probed, Err(Unanswered::Silent(_))) {
                        inner.silent_nodes.lock().await.insert(member.id, Instant::now());
                        return probed;
                    }
                }
                outcome => return outcome,
            }
        }
    };
    timeout(ANSWER_WITHIN, asking).await.map_err(|error| Unanswered::Silent(error.to_string()))?
}

/// Works on the answers on a thread that may block.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Rejection> {
    spawn_blocking(work).await.map_err(|_| Rejection::new(Code::Unavailable, "the node stops"))
}

pub fn distinct(mut warnings: Vec<String>) -> Vec<String> {
    warnings.sort();
    warnings.dedup();
    warnings
}

#[cfg(test)]
mod tests {
    use octelium_api::control::AccessLogPage;

    use super::*;

    #[test]
    fn a_node_that_ignores_the_key_is_left_out_with_a_warning() {
        let older = AccessLogPage { ring: 1, ..Default::default() }.encode_to_vec();
        let newer = [older.clone(), Applied { key: true, ..Applied::default() }.encode_to_vec()].concat();
        let answers = Answers { by_node: vec![(1, older.into()), (2, newer.into())], ..Answers::default() };
        let reader = Reader::of_caller(&Default::default(), None);

        let answers = answers.filtered_by(&AccessLogFilter::default(), &reader);
        assert_eq!((answers.by_node.len(), answers.warnings.len()), (2, 0));
        let answers = answers.filtered_by(&AccessLogFilter { key: "ci".to_owned(), ..Default::default() }, &reader);
        assert!(matches!(answers.by_node[..], [(2, _)]) && answers.has_missing_node && answers.warnings.len() == 1);
    }
}
