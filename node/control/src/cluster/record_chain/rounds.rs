//! A node reads all its files in a round, and runs one round at a time. All checks that wait share the next one.

use std::{io, sync::Arc, time::Duration};

use octelium_api::{
    control::{
        RecordsCheck,
        records_check::{Files, Finding, State, finding::Type},
    },
    level::Level,
};
use octelium_records::access::{self, Fault, OpenFiles, Report, Tally};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until, timeout},
};
use uuid::Uuid;

use super::{Error, anchor, on_disk};
use crate::{Inner, reports::access_log::timestamp};

const REGULAR_EVERY: Duration = Duration::from_secs(24 * 3600);
const UNCHAINED_RETRY_AFTER: Duration = Duration::from_secs(30);
/// The pace of a round that nobody has asked for. It reads the largest store within a day.
const REGULAR_BYTES_PER_SECOND: f64 = 16.0 * 1024.0 * 1024.0;
const REGULAR_PAUSE_MIN: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Rounds {
    numbers: Mutex<Numbers>,
    requested: Notify,
}

/// The numbers of the rounds that checks have asked for.
struct Numbers {
    /// It is random, so that no number of an earlier process is taken for one of these.
    before_first: u64,
    wanted: u64,
    begun: u64,
    ended: u64,
    result: RecordsCheck,
}

impl Default for Numbers {
    fn default() -> Self {
        let start = Uuid::new_v4().as_u64_pair().0 >> 1;
        Self { before_first: start, wanted: start, begun: start, ended: start, result: RecordsCheck::default() }
    }
}

impl Rounds {
    /// Returns `awaited` if that is a round of this process, and otherwise the number of one that begins after this call.
    pub fn join(&self, awaited: u64) -> u64 {
        let mut numbers = self.numbers.lock();
        if (numbers.before_first + 1..=numbers.wanted).contains(&awaited) {
            return awaited;
        }
        numbers.wanted = numbers.begun + 1;
        self.requested.notify_one();
        numbers.wanted
    }

    /// The result of that round or a later one, once it has ended.
    pub fn result(&self, awaited: u64) -> Option<RecordsCheck> {
        let numbers = self.numbers.lock();
        (numbers.ended >= awaited).then(|| numbers.result.clone())
    }

    fn is_wanted(&self) -> bool {
        let numbers = self.numbers.lock();
        numbers.wanted > numbers.ended
    }

    async fn wanted(&self) {
        while !self.is_wanted() {
            self.requested.notified().await;
        }
    }

    fn begin(&self) {
        let mut numbers = self.numbers.lock();
        numbers.begun = numbers.wanted;
    }

    fn end(&self, result: RecordsCheck) {
        let mut numbers = self.numbers.lock();
        numbers.ended = numbers.begun;
        numbers.result = result;
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// It pauses after each file, and gives way to a check.
    Regular,
    Asked,
}

pub(super) async fn run(inner: &Arc<Inner>) {
    let rounds = &inner.record_chain.rounds;
    let mut due_at = Instant::now();
    loop {
        let is_due = async {
            sleep_until(due_at).await;
            // A start doesn't raise the level, so an older node can still join a cluster that was just founded.
            inner.store.replica.watch().wait_for(|state| state.level() >= Level::SELF_CHECKS).await.is_ok()
        };
        let mode = tokio::select! {
            biased;
            () = rounds.wanted() => Mode::Asked,
            true = is_due => Mode::Regular,
        };

        if mode == Mode::Asked {
            rounds.begin();
        }
        let outcome = round(inner, mode).await;
        let report = on_disk(inner, |files| Ok(files.chain_report())).await;
        due_at = Instant::now() + if matches!(report, Ok(None)) { UNCHAINED_RETRY_AFTER } else { REGULAR_EVERY };

        if mode == Mode::Asked {
            rounds.end(result(outcome, report));
        } else if let Err(Error::Disk(error)) = outcome {
            tracing::warn!(%error, "some files of records can't be compared with their digests");
        }
    }
}

/// Without a quorum, the files are still compared with the chain. A file that fails doesn't hold up the others.
async fn round(inner: &Arc<Inner>, mode: Mode) -> Result<(), Error> {
    let mut outcome = anchor(inner, OpenFiles::Growing).await;
    if matches!(outcome, Err(Error::WayBack(_) | Error::OlderMember)) {
        return outcome;
    }

    for file in on_disk(inner, |files| Ok(files.begin_verification())).await? {
        let name = file.clone();
        let bytes = match on_disk(inner, move |files| files.verify_file(&name)).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::TimedOut => return Err(error.into()),
            Err(error) => {
                outcome = outcome.and(Err(io::Error::new(error.kind(), format!("{file}: {error}")).into()));
                0
            }
        };

        let pause = REGULAR_PAUSE_MIN.max(Duration::from_secs_f64(bytes as f64 / REGULAR_BYTES_PER_SECOND));
        if mode == Mode::Regular && timeout(pause, inner.record_chain.rounds.wanted()).await.is_ok() {
            return outcome;
        }
    }
    outcome.and(anchor(inner, OpenFiles::Growing).await)
}

fn result(outcome: Result<(), Error>, report: io::Result<Option<Report>>) -> RecordsCheck {
    let (report, outcome) = match report {
        Ok(report) => (report.unwrap_or_default(), outcome),
        Err(error) => (Report::default(), outcome.and(Err(error.into()))),
    };
    let state = match outcome {
        _ if report.finding_count > 0 => State::Failed,
        Ok(()) => State::Passed,
        Err(Error::WayBack(_) | Error::OlderMember) => State::NotChained,
        Err(_) => State::Unchecked,
    };

    RecordsCheck {
        node: String::new(),
        state: state.into(),
        intact: files(report.intact).filter(|_| outcome.is_ok()),
        late: files(report.late).filter(|_| outcome.is_ok()),
        expired: files(report.expired),
        evicted: files(report.evicted),
        handed_over: files(report.handed_over),
        findings: report.findings.into_iter().map(finding).collect(),
        finding_count: report.finding_count,
        problem: outcome.err().map(|error| error.to_string()).unwrap_or_default(),
    }
}

fn files(Tally { count, first, last }: Tally) -> Option<Files> {
    (count > 0).then(|| Files { count, since: Some(timestamp(first)), until: Some(timestamp(last)) })
}

fn finding(access::Finding { fault, file, first, last }: access::Finding) -> Finding {
    let kind = match fault {
        Fault::Changed => Type::Changed,
        Fault::Damaged => Type::Damaged,
        Fault::Missing => Type::Missing,
        Fault::Added => Type::Added,
        Fault::BrokenChain => Type::BrokenChain,
    };
    Finding { r#type: kind.into(), file, since: (first > 0).then(|| timestamp(first)), until: Some(timestamp(last)) }
}
