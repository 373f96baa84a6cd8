//! The events of a disk that fills or fails, and of lost data.

use std::{
    collections::BTreeMap,
    path::PathBuf,
    time::{Duration, Instant},
};

use octelium_api::core::event::Type;
use octelium_control::events::Alarm;
use octelium_records::{
    gaps::{Cause, Data, Gap, Gaps},
    reserve::{Reserve, Space},
};

use super::nanos;

/// How long an event stays open after its last loss. Losses that go on are one event.
pub const OPEN_FOR: Duration = Duration::from_secs(24 * 3600);
/// A busy machine holds up the writer of records for less than this.
const FAILING_FOR: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    Low,
    /// Nothing but the cluster's state is written.
    Full,
}

pub struct Shortage {
    pub stage: Stage,
    directory: PathBuf,
    free_bytes: u64,
    kept_bytes: u64,
}

impl Shortage {
    /// A stage ends somewhat above its start, or its event would come and go.
    pub fn of(reserve: Reserve, space: Space, directory: PathBuf, before: Option<Stage>) -> Option<Self> {
        let kept_bytes = reserve.kept_bytes(space);
        let stages = [(Stage::Full, kept_bytes), (Stage::Low, reserve.warning_bytes(space))];
        let (stage, _) = stages.into_iter().find(|(stage, bytes)| {
            let margin = if before >= Some(*stage) { bytes / 16 } else { 0 };
            space.free < bytes.saturating_add(margin)
        })?;
        Some(Self { stage, directory, free_bytes: space.free, kept_bytes })
    }

    fn alarm(&self, node: &str) -> Alarm {
        let (stage, state, effect) = match self.stage {
            Stage::Low => {
                ("1-low", "is running out of disk space", "will stop writing records, conversations and content")
            }
            Stage::Full => (
                "2-full",
                "has a nearly full disk",
                "stores no conversations or content, and new records wait in memory until their queue overflows",
            ),
        };
        Alarm {
            kind: Type::NodeUnhealthy.into(),
            key: format!("disk/{node}#{stage}"),
            is_critical: self.stage == Stage::Full,
            subject: node.to_owned(),
            title: format!("Node {node} {state}"),
            detail: format!(
                "{} MiB are free at {}. Below {} MiB, the node {effect}. Free some space, or enlarge the disk.",
                self.free_bytes >> 20,
                self.directory.display(),
                self.kept_bytes.div_ceil(1 << 20)
            ),
        }
    }
}

/// What was last seen. Its lock is never held during I/O.
#[derive(Default)]
pub struct Health {
    pub shortage: Option<Shortage>,
    /// The counted time, in nanoseconds.
    now: i64,
    /// Since when no records are written, although the disk seems to have room.
    failing_since: Option<Instant>,
}

impl Health {
    pub fn update(&mut self, now: i64, failure: Option<Cause>) {
        let is_full = self.shortage.as_ref().is_some_and(|shortage| shortage.stage == Stage::Full);
        self.failing_since = (failure.is_some() && !is_full).then(|| self.failing_since.unwrap_or_else(Instant::now));
        self.now = now;
    }

    pub fn alarms(&self, node: &str, gaps: &Gaps) -> Vec<Alarm> {
        let mut losses = BTreeMap::<_, Gap>::new();
        for gap in gaps.list(&|gap| gap.noted.abs_diff(self.now) < nanos(OPEN_FOR).unsigned_abs()) {
            losses.entry((gap.data, gap.cause)).and_modify(|known| known.join(&gap)).or_insert(gap);
        }

        let shortage = self.shortage.iter().map(|shortage| shortage.alarm(node));
        let failure = self.failing_since.filter(|since| since.elapsed() >= FAILING_FOR).map(|_| of_failure(node));
        shortage.chain(failure).chain(losses.values().map(|gap| of_loss(node, gap))).collect()
    }
}

fn of_failure(node: &str) -> Alarm {
    Alarm {
        kind: Type::NodeUnhealthy.into(),
        key: format!("records/{node}"),
        is_critical: true,
        subject: node.to_owned(),
        title: format!("Node {node} can't write its records"),
        detail: "They wait in memory until their queue overflows. Check the node's log and its disk.".to_owned(),
    }
}

fn of_loss(node: &str, gap: &Gap) -> Alarm {
    let (data, noun) = gap.data().words();
    let (cause, _) = gap.cause().words();
    // Any caller can reach a limit, and mustn't wake people with that.
    let is_by_load = matches!(gap.cause(), Cause::Limit | Cause::SmallDisk | Cause::Slow);
    let (title, subject) = match gap.cause() {
        Cause::Removal => (format!("A removed node has taken {noun} with it"), format!("Node {node}")),
        Cause::Tampering => (format!("The {noun} of node {node} show tampering"), "It".to_owned()),
        _ => (format!("Node {node} has lost {noun}"), "It".to_owned()),
    };
    Alarm {
        kind: Type::DataLost.into(),
        key: format!("lost/{node}/{data}/{cause}"),
        is_critical: gap.data() == Data::UnarchivedRecords || gap.data() == Data::Records && !is_by_load,
        subject: node.to_owned(),
        title,
        detail: format!("{subject} {gap}. {}", remedy(gap)),
    }
}

fn remedy(gap: &Gap) -> &'static str {
    match (gap.cause(), gap.data()) {
        (Cause::FullDisk | Cause::RaftLog | Cause::SmallDisk, _) => "Free some space, or enlarge the disk.",
        (Cause::Limit | Cause::TooLarge, Data::Content) => "Raise `keptContentBytesMax`.",
        (Cause::Limit | Cause::TooLarge, Data::Conversations) => "Raise `conversationBytesMax`.",
        (Cause::Limit, Data::UnarchivedRecords) => "Check the archive, and raise `recordsBytesMax`.",
        (Cause::Limit | Cause::TooLarge, _) => "Raise `recordsBytesMax`, or lower `recordsKeep`.",
        (Cause::Slow, Data::AccessLog) => "Check the output that `accessLog` names.",
        (Cause::Slow, Data::Content) => "Raise `recordedContentBytesMax`.",
        (Cause::Slow | Cause::FailingDisk | Cause::Damage, _) => "Check the node's log and its disk.",
        (Cause::Removal, Data::Content) => "Kept content stays at the node that has served its call.",
        (Cause::Removal, _) => "Remove nodes while they run, and leave room on the others' disks.",
        (Cause::Tampering, _) => "Run `octeliumctl check records`, and find out who could write to its disk.",
        (Cause::Key, Data::Conversations) => "Check the file `conversations/key` in its data directory.",
        (Cause::Key, _) => "Check the file `content/key` in its data directory.",
    }
}
