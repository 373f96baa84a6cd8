//! Whether callers should be sent to this node, as `/readyz`, gossip and `octelium-node status` tell it.

use std::time::Duration;

use super::Sources;

/// A node that is cut off leaves its callers to the others after this time, even if `viewAgeMax` lets it serve them.
const CUT_OFF_AFTER: Duration = Duration::from_secs(15);

/// What a node that hears no leader assumes of the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Majority {
    /// It can't tell, and is ready for as long as it serves Sessions.
    #[default]
    Unknown,
    /// They serve without it.
    Elsewhere,
    /// They are no better off. It stays ready, for anonymous Services and routes.
    Lost {
        /// How to get the majority back, if the cause is known.
        advice: Option<String>,
    },
}

/// How far a node is on its way to a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Leaving {
    No,
    /// It was told to stop, but stays ready while it waits for its work, since no other node could take its callers.
    AfterItsWork,
    /// Callers should go elsewhere.
    Now,
}

impl Sources {
    /// Whether the node was told to stop.
    pub fn is_leaving(&self) -> bool {
        *self.leaving.borrow() != Leaving::No
    }

    /// Why callers should be sent to other nodes; `None`: this one serves.
    pub fn unready(&self) -> Option<&'static str> {
        self.out_of_service().or_else(|| self.out_of_date())
    }

    /// The same for `/readyz` with this query. Callers of anonymous Services need no quorum.
    pub fn probe(&self, query: Option<&str>) -> Option<&'static str> {
        let excludes_quorum = query.unwrap_or_default().split('&').any(|pair| pair == "exclude=quorum");
        if excludes_quorum { self.out_of_service() } else { self.unready() }
    }

    fn out_of_service(&self) -> Option<&'static str> {
        if *self.leaving.borrow() == Leaving::Now {
            return Some("stopping");
        }
        if self.replica.state().key(&octelium_consensus::drained_key(self.replica.node_id())).is_some() {
            return Some("drained: `octeliumctl drain node` took this node out of service");
        }
        if matches!(*self.majority.lock(), Majority::Lost { .. }) {
            return None;
        }
        if self.replica.is_held_by_disk() {
            return Some("disk full: this node can't store changes, so it misses revocations; free some space");
        }
        self.replica
            .are_budgets_held_by_disk()
            .then_some("disk full: this node can't store spending, so budgets are unavailable; free some space")
    }

    fn out_of_date(&self) -> Option<&'static str> {
        let freshness = &self.view_age.freshness;
        match *self.majority.lock() {
            Majority::Lost { .. } => None,
            Majority::Elsewhere if !freshness.has_caught_up() => {
                Some("starting: it serves what it stored, but hasn't caught up with its cluster")
            }
            _ if self.view_age.is_too_old() => {
                Some("view too old: no leader was heard within viewAgeMax; requests with a Session are refused")
            }
            Majority::Elsewhere if freshness.age() > CUT_OFF_AFTER => {
                Some("cut off: this pod hears no leader, and the others may have one; check its network")
            }
            Majority::Elsewhere | Majority::Unknown => None,
        }
    }
}
