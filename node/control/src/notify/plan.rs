//! Compares the open events with what one Notifier was told, and decides on its messages.
//!
//! What was told is replicated. A [`Planner`] has only timers, so a new leader may send a message later, but never again.

mod pace;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
    time::Duration,
};

use aws_lc_rs::digest;
use octelium_api::core::{
    Event,
    event::{Severity, Type},
};

use self::pace::{Pace, SINGLY_AT_ONCE_MAX};
use super::{
    message::Message,
    records::{Head, Told},
};
use crate::events::{Outcome, settle_time};

/// The most messages in an outbox. In those of the cluster's Notifiers, teams' events leave the last quarter free.
pub const WAITING_MAX: usize = 200;
/// What a Notifier was told in one [`Lane`], and the same for a team's Notifier.
const LANE_BYTES_MAX: usize = 4 << 20;
const TEAM_LANE_BYTES_MAX: usize = 512 << 10;
/// What a record costs besides its content.
const RECORD_BYTES: usize = 128;
/// So many events of a summary are kept with their titles. The others are kept as fingerprints, so many in a record.
const NAMED_MAX: usize = 20;
const FINGERPRINTS_MAX: usize = 1024;
/// An event that returns within [`RECURRENCE`] of its end is over only after it has been gone for [`RECURRING_HOLD`].
const RECURRENCE: Duration = Duration::from_secs(3600);
const RECURRING_HOLD: Duration = Duration::from_secs(600);
const ENDED_MAX: usize = 65_536;

/// A type of event, and whether the events are teams'. Each has its own bounds and pace, so none crowds out another.
type Lane = (i32, bool);

/// One Notifier at one moment.
pub struct Input<'a> {
    pub uid: &'a str,
    pub is_of_team: bool,
    /// The types that it wants; empty: all.
    pub types: &'a [i32],
    /// All open events that it may know of.
    pub events: &'a [&'a Event],
    /// What the reading says of a record's events, if they are missing.
    pub outcome: &'a dyn Fn(&Told) -> Outcome,
    pub head: &'a Head,
    pub told: &'a BTreeMap<String, Told>,
    pub waiting: usize,
    /// The link of messages that aren't about one event.
    pub page: &'a str,
    /// By the monotonic clock.
    pub now: Duration,
    pub unix: i64,
}

impl Input<'_> {
    fn wants(&self, event: &Event) -> bool {
        self.types.is_empty() || self.types.contains(&event.r#type)
    }
}

/// What is to be stored, all or nothing.
#[derive(Default)]
pub struct Changes {
    pub messages: Vec<Message>,
    pub opened: Vec<Told>,
    /// Records that lose fingerprints, by their keys.
    pub shrunk: Vec<(String, Told)>,
    pub is_overflowing: bool,
    /// How many of [`Head::skipped`] a message tells of.
    pub skipped_told: u64,
}

/// An event whose beginning or end is to be told.
struct Due<'a> {
    event: &'a Event,
    fingerprint: u64,
    waited: Duration,
}

#[derive(Default)]
pub struct Planner {
    /// Since when each event has been open though not told, or gone though told.
    differs_since: HashMap<u64, Duration>,
    ended_at: HashMap<u64, Duration>,
    /// By the lane, and whether it is about ends.
    paces: HashMap<(Lane, bool), Pace>,
}

/// 48 bits for the problem, 15 for its stage, and one that says whether it is critical. The uid keeps whoever chooses names from
/// colliding with another's event on purpose.
fn fingerprint(uid: &str, event: &Event) -> u64 {
    let hash = |text: &str| {
        let digest = digest::digest(&digest::SHA256, [uid, text].concat().as_bytes());
        digest.as_ref()[..8].iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
    };
    let (name, stage) = event.key.split_once('#').unwrap_or((event.key.as_str(), ""));
    (hash(name) << 16) | (hash(stage) & 0xfffe) | u64::from(event.severity() == Severity::Critical)
}

fn problem(fingerprint: u64) -> u64 {
    fingerprint >> 16
}

fn lane(event: &Event) -> Lane {
    (event.r#type, !event.team.is_empty())
}

/// How long an event must be gone to be over.
fn hold(kind: Type) -> Duration {
    Duration::from_secs(match kind {
        Type::ProviderFailing | Type::UpstreamFailing | Type::NodeUnhealthy | Type::ExportFailing => 60,
        _ => 3,
    })
}

impl Planner {
    pub fn plan(&mut self, input: &Input<'_>) -> Changes {
        let open: HashMap<_, _> = input.events.iter().map(|event| (fingerprint(input.uid, event), *event)).collect();
        let told: HashSet<_> = input.told.values().flat_map(|told| &told.fingerprints).copied().collect();
        self.ended_at.retain(|it, at| told.contains(it) || input.now.saturating_sub(*at) < RECURRENCE);
        let earlier = std::mem::take(&mut self.differs_since);
        let mut round = Round { input, planner: self, earlier, changes: Changes::default(), is_held_back: false };
        round.end(&open);
        round.begin(&open, &told);
        round.finish()
    }
}

struct Round<'a> {
    input: &'a Input<'a>,
    planner: &'a mut Planner,
    /// The last round's [`Planner::differs_since`].
    earlier: HashMap<u64, Duration>,
    changes: Changes,
    is_held_back: bool,
}

impl Round<'_> {
    /// Notes that the event differs from what was told. Returns how long it has done so beyond `patience`.
    fn overdue(&mut self, fingerprint: u64, patience: Duration) -> Option<Duration> {
        let since = self.earlier.get(&fingerprint).copied().unwrap_or(self.input.now);
        self.planner.differs_since.insert(fingerprint, since);
        self.input.now.saturating_sub(since).checked_sub(patience)
    }

    fn end(&mut self, open: &HashMap<u64, &Event>) {
        let input = self.input;
        // A problem isn't over while it has a stage that this Notifier will hear of, or a critical one. If it won't hear of
        // that, the record of the earlier stage stays, so that the end is told.
        let (mut lasting, mut untold) = (HashSet::new(), HashSet::new());
        for (fingerprint, event) in open {
            if input.wants(event) {
                lasting.insert(problem(*fingerprint));
            } else if event.severity() == Severity::Critical {
                untold.insert(problem(*fingerprint));
            }
        }
        let mut stages = HashMap::<u64, usize>::new();
        for fingerprint in input.told.values().flat_map(|told| &told.fingerprints) {
            *stages.entry(problem(*fingerprint)).or_default() += 1;
        }
        let (mut gone, mut lanes) = (HashSet::new(), BTreeMap::<Lane, Vec<Due<'_>>>::new());
        for told in input.told.values() {
            let (event, outcome) = (&told.event, (input.outcome)(told));
            for &fingerprint in &told.fingerprints {
                if input.wants(event) {
                    // What was critical lasts while it is still a warning.
                    let is_open = open.contains_key(&fingerprint) || open.contains_key(&(fingerprint & !1));
                    if is_open || untold.contains(&problem(fingerprint)) || outcome == Outcome::Unknown {
                        continue;
                    }
                    let is_recurring = self.planner.ended_at.contains_key(&fingerprint);
                    let patience = if is_recurring { RECURRING_HOLD } else { hold(event.r#type()) };
                    let Some(waited) = self.overdue(fingerprint, patience) else { continue };
                    // Of several stages, only the last to go is told.
                    let left = stages.entry(problem(fingerprint)).or_insert(1);
                    *left -= 1;
                    if *left == 0 && outcome != Outcome::Superseded && !lasting.contains(&problem(fingerprint)) {
                        lanes.entry(lane(event)).or_default().push(Due { event, fingerprint, waited });
                        continue;
                    }
                }
                gone.insert(fingerprint);
            }
        }
        for (lane, due) in lanes {
            if self.tell(lane, &due, true) {
                gone.extend(due.iter().map(|due| due.fingerprint));
            }
        }
        for (key, told) in input.told {
            if told.fingerprints.is_empty() || told.fingerprints.iter().any(|it| gone.contains(it)) {
                let mut rest = told.clone();
                rest.fingerprints.retain(|it| !gone.contains(it));
                self.changes.shrunk.push((key.clone(), rest));
            }
        }
        let room = ENDED_MAX.saturating_sub(self.planner.ended_at.len());
        self.planner.ended_at.extend(gone.iter().take(room).map(|it| (*it, input.now)));
        self.planner.differs_since.retain(|it, _| !gone.contains(it));
    }

    fn begin(&mut self, open: &HashMap<u64, &Event>, told: &HashSet<u64>) {
        let (input, mut lanes) = (self.input, BTreeMap::<Lane, Vec<Due<'_>>>::new());
        for (&fingerprint, &event) in open {
            let is_new = input.wants(event) && !told.contains(&fingerprint) && !told.contains(&(fingerprint | 1));
            if is_new && let Some(waited) = self.overdue(fingerprint, settle_time(event)) {
                lanes.entry(lane(event)).or_default().push(Due { event, fingerprint, waited });
            }
        }
        for (own, mut due) in lanes {
            let kept = input.told.values().filter(|told| lane(&told.event) == own);
            let bytes: usize = kept.map(|told| prost::Message::encoded_len(told) + RECORD_BYTES).sum();
            let bytes_max = if input.is_of_team { TEAM_LANE_BYTES_MAX } else { LANE_BYTES_MAX };
            let room = bytes_max.saturating_sub(bytes) / size_of::<u64>();
            self.is_held_back |= due.len() > room;
            due.sort_by_key(|&Due { event, .. }| (Reverse(event.severity), &event.key));
            due.truncate(room);
            if due.is_empty() || !self.tell(own, &due, false) {
                continue;
            }
            let (named, counted) = due.split_at(due.len().min(NAMED_MAX));
            for part in named.chunks(1).chain(counted.chunks(FINGERPRINTS_MAX)) {
                let first = part[0].event;
                let event = match part.len() {
                    1 => Event { detail: String::new(), ..first.clone() },
                    _ => Event {
                        r#type: first.r#type,
                        severity: first.severity,
                        team: first.team.clone(),
                        ..Event::default()
                    },
                };
                let fingerprints = part.iter().map(|due| due.fingerprint).collect();
                self.changes.opened.push(Told { event, opened_unix: input.unix, fingerprints });
            }
            for told in &due {
                self.planner.differs_since.remove(&told.fingerprint);
            }
        }
    }

    /// Adds the messages about these events, unless they must wait.
    fn tell(&mut self, lane: Lane, due: &[Due<'_>], is_resolved: bool) -> bool {
        let Input { is_of_team, waiting, page, now, unix, .. } = *self.input;
        let limit = if lane.1 && !is_of_team { WAITING_MAX / 4 * 3 } else { WAITING_MAX };
        // The last two places are for the messages that say so.
        if waiting + self.changes.messages.len() + due.len().min(SINGLY_AT_ONCE_MAX) + 2 > limit {
            self.is_held_back = true;
            return false;
        }
        let waited: Vec<_> = due.iter().map(|due| due.waited).collect();
        let pace = self.planner.paces.entry((lane, is_resolved)).or_default();
        let is_urgent = lane.0 == i32::from(Type::ApprovalPending) && !is_resolved;
        let Some(size) = pace.take(&waited, now, is_urgent) else { return false };
        let events: Vec<_> = due.iter().map(|due| due.event).collect();
        let messages = events.chunks(size).map(|part| Message::about(part, is_resolved, page, unix));
        self.changes.messages.extend(messages);
        true
    }

    fn finish(self) -> Changes {
        let (mut changes, Input { head, waiting, page, unix, .. }) = (self.changes, self.input);
        changes.is_overflowing = self.is_held_back || head.is_overflowing && *waiting > 0;
        if changes.is_overflowing && !head.is_overflowing {
            let detail = "Too many messages were waiting, or too many events were open. Further events are reported \
                          when there is room, if they are still open then.";
            changes.messages.push(Message::overflow(detail.to_owned(), page, *unix));
        }
        // Only once the receiver accepts messages again, or this one would be given up too.
        if head.skipped > 0 && head.error.is_empty() && *waiting == 0 {
            let detail = format!("Messages that were dropped because the receiver refused them: {}.", head.skipped);
            changes.messages.push(Message::overflow(detail, page, *unix));
            changes.skipped_told = head.skipped;
        }
        changes
    }
}
