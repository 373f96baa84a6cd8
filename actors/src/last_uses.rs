//! The rights that were just used at this node. A request looks its right up without a lock, and writes about once a second.
//! That often, the control plane moves them into its compact table of all uses.

use std::sync::{
    Arc,
    atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed},
};

use hashbrown::DefaultHashBuilder;
use octelium_api::{Object, core::Session, name};
use octelium_policy::{Origin, Policy};
use uuid::Uuid;

use crate::{
    access::{AccessDecision, Reason},
    router::Route,
    sessions::{SessionEntry, UserEntry},
};

/// The most rights that wait: outside teams, and of all teams together.
const RIGHTS_MAX: usize = 100_000;

/// A row of a review at one Service. Each part is a uid, or 0 for none.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Right {
    /// None at an anonymous Service.
    pub user: u128,
    /// None in the mark of [`Self::overflow`].
    pub service: u128,
    /// The Credential, Session, Device or Namespace whose rule or role has allowed it.
    pub through: u128,
    /// The team whose room it takes: the User's, or else the Service's.
    pub team: u128,
}

impl Right {
    /// That of the User itself.
    #[inline]
    pub fn of(user: Option<&UserEntry>, route: &Route) -> Self {
        let of_user = user.filter(|user| user.belongs_to_team).and_then(|user| user.teams.first());
        let of_service = || route.confinement.as_ref().map(|_| route.namespace.uid.as_str());
        Self {
            user: user.map_or(0, |user| user.uid_number),
            service: route.uid_number,
            through: 0,
            team: of_user.map(|team| team.object.uid()).or_else(of_service).map_or(0, uid),
        }
    }

    /// Stands for all rights of the same team that have found no room.
    #[must_use]
    pub fn overflow(self) -> Self {
        Self { team: self.team, ..Self::default() }
    }
}

impl From<[u128; 4]> for Right {
    fn from([user, service, through, team]: [u128; 4]) -> Self {
        Self { user, service, through, team }
    }
}

impl From<Right> for [u128; 4] {
    fn from(Right { user, service, through, team }: Right) -> Self {
        [user, service, through, team]
    }
}

/// A resource's uid as a number.
#[inline]
pub fn uid(text: &str) -> u128 {
    Uuid::try_parse(text).map_or(0, |uid| uid.as_u128())
}

/// [`Right::through`] for the policies of this resource. The Sessions of one Credential count as one.
pub fn through(object: &Object) -> u128 {
    match object {
        Object::Session(Session { status: Some(status), .. }) if let Some(made_by) = &status.credential_ref => {
            uid(&made_by.uid)
        }
        _ => uid(object.uid()),
    }
}

/// The same for the policy that has allowed a request.
fn through_policy(route: &Route, session: &SessionEntry, origin: &Arc<Origin>) -> u128 {
    let has = |policies: &[Arc<Policy>]| policies.iter().any(|policy| Arc::ptr_eq(policy.origin(), origin));
    match &**origin {
        Origin::Inline { owner, .. } if matches!(owner.kind.as_str(), "Namespace" | "Device") => uid(&owner.uid),
        _ if !has(&session.policies) || has(&session.user.policies) || has(&route.policies) => 0,
        Origin::Named(policy)
            if let Some(device) = &session.device
                && attaches(&device.device.stored().object, &policy.name) =>
        {
            through(&device.device.stored().object)
        }
        _ => through(&session.session.stored().object),
    }
}

fn attaches(object: &Object, policy: &str) -> bool {
    object.attached_policies().iter().any(|attached| {
        std::iter::successors(Some(attached.as_str()), |child| name::parent_policy(child)).any(|it| it == policy)
    })
}

/// See the module. Times are seconds of Unix time.
#[derive(Default)]
pub struct LastUses {
    times: papaya::HashMap<Right, AtomicI64, DefaultHashBuilder>,
    count_by_team: papaya::HashMap<u128, AtomicUsize, DefaultHashBuilder>,
    /// Outside teams, and of all teams.
    counts: [AtomicUsize; 2],
    earliest_unix: AtomicI64,
}

impl LastUses {
    /// Notes a request that was allowed, or may ask for approval. What clients send unasked, such as a handshake, is no use.
    #[inline]
    pub fn note(&self, route: &Route, session: Option<&SessionEntry>, decision: &AccessDecision, now_unix: i64) {
        let rule = match &decision.reason {
            Reason::PolicyMatch { rule, .. } if decision.is_allowed => Some(rule),
            Reason::Approval { rules } => rules.iter().find(|rule| !rule.is_requirement),
            Reason::Anonymous | Reason::ModelData => None,
            _ => return,
        };
        // All anonymous callers have one right, so one lookup a second is enough.
        if session.is_none() {
            if route.anonymous_use_unix.load(Relaxed) == now_unix {
                return;
            }
            route.anonymous_use_unix.store(now_unix, Relaxed);
        }
        let right = Right::of(session.map(|session| &*session.user), route);
        // No single rule has decided, so it may have been one of the key's.
        if let Some(session) = session.filter(|session| rule.is_none() && !session.policies.is_empty()) {
            self.note_right(Right { through: through(&session.session.stored().object), ..right }, now_unix);
        }
        let through = session.zip(rule).map_or(0, |(session, rule)| through_policy(route, session, &rule.origin));
        self.note_right(Right { through, ..right }, now_unix);
    }

    /// Notes that this right is being used.
    pub fn note_right(&self, right: Right, now_unix: i64) {
        let is_room = || {
            let all = self.counts[usize::from(right.team != 0)].load(Relaxed);
            // A team may have as many as are still free, so it always leaves room for others.
            all + self.count_by_team.pin().get(&right.team).map_or(0, |own| own.load(Relaxed)) < RIGHTS_MAX
        };
        let at_unix = now_unix.max(self.earliest_unix.load(Relaxed));
        if !self.advance(right, at_unix) {
            self.add(if is_room() { right } else { right.overflow() }, at_unix);
        }
    }

    /// Returns whether the right is known.
    fn advance(&self, right: Right, at_unix: i64) -> bool {
        let times = self.times.pin();
        let Some(last) = times.get(&right) else { return false };
        if last.load(Relaxed) < at_unix {
            last.fetch_max(at_unix, Relaxed);
        }
        true
    }

    fn add(&self, right: Right, at_unix: i64) {
        while !self.advance(right, at_unix) {
            if self.times.pin().try_insert(right, AtomicI64::new(at_unix)).is_ok() {
                self.count(right, 1);
            }
        }
    }

    fn count(&self, right: Right, change: isize) {
        let add =
            |count: &AtomicUsize| count.try_update(Relaxed, Relaxed, |count| count.checked_add_signed(change)).ok();
        add(&self.counts[usize::from(right.team != 0)]);
        if right.team != 0 {
            let teams = self.count_by_team.pin();
            add(teams.get_or_insert_with(right.team, AtomicUsize::default));
            teams.remove_if(&right.team, |_, count| count.load(Relaxed) == 0).ok();
        }
    }

    /// No new use gets an earlier time, so that a clock that was set back can't make a right look unused.
    pub fn set_earliest(&self, unix: i64) {
        self.earliest_unix.store(unix, Relaxed);
    }

    /// Whether no use waits.
    pub fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    /// Takes the uses that wait, in no order. One that comes meanwhile may count at the time of its right's last one.
    pub fn take(&self) -> Vec<(Right, i64)> {
        let times = self.times.pin();
        let rights: Vec<_> = times.keys().copied().collect();
        let take = |right| {
            let last = times.remove(&right)?;
            self.count(right, -1);
            Some((right, last.load(Relaxed)))
        };
        rights.into_iter().filter_map(take).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_team_that_is_full_is_marked_and_leaves_room_for_others() {
        let (uses, half) = (LastUses::default(), RIGHTS_MAX as u128 / 2);
        let right = |team, user| Right { user, service: 1, through: 0, team };
        (0..=half).for_each(|user| uses.note_right(right(7, user), 10));
        uses.set_earliest(20);
        [0, 7, 8].into_iter().for_each(|team| uses.note_right(right(team, 1), 5));

        let taken = uses.take();
        let time = |wanted: Right| taken.iter().find(|(right, _)| *right == wanted).map(|(_, at)| *at);
        assert_eq!([time(right(7, half)), time(right(7, half).overflow())], [None, Some(10)]);
        assert_eq!([0, 7, 8].map(|team| time(right(team, 1))), [Some(20); 3]);

        uses.note_right(right(7, half), 30);
        assert_eq!(uses.take(), [(right(7, half), 30)]);
    }
}
