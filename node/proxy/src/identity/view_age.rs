//! Limits the age of the views. A node that hears no leader doesn't learn which Sessions were revoked.

use std::time::Duration;

use octelium_consensus::Freshness;

use crate::respond::{Code, Rejection};

/// The age of this node's views, and its bound.
#[derive(Clone)]
pub struct ViewAge {
    /// When a leader was last heard.
    pub freshness: Freshness,
    /// `viewAgeMax`.
    pub max: Duration,
}

impl ViewAge {
    /// The same without a limit, for what may be answered from an old view.
    pub fn unbounded(&self) -> Self {
        Self { max: Duration::MAX, ..self.clone() }
    }

    /// Whether the views are too old to tell which Sessions are valid.
    pub fn is_too_old(&self) -> bool {
        self.freshness.age() > self.max
    }

    /// Refuses a request if the views are too old.
    ///
    /// # Errors
    /// `VIEW_TOO_OLD`.
    pub fn check(&self) -> Result<(), Rejection> {
        if self.is_too_old() {
            return Err(Rejection::new(Code::ViewTooOld, "no leader was heard within viewAgeMax"));
        }
        Ok(())
    }
}
