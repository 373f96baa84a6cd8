//! An owner's writes stay within the team, and aren't lost. Whoever was removed from the team can neither write nor read.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Act {
    #[default]
    Read,
    /// A change that the team is permitted.
    Inside,
    /// A change of which some part isn't.
    Outside,
}

/// A call of the control API by somebody who is or was an owner. Times are in nanoseconds.
#[derive(Debug, Clone, Default)]
pub struct TeamCall {
    pub act: Act,
    /// The Secret that a change creates. No other call writes it.
    pub secret: String,
    pub node: usize,
    pub sent: u64,
    /// When the caller's removal was acknowledged.
    pub removed: Option<u64>,
    pub is_accepted: bool,
    /// Whether the Secret exists at the end.
    pub is_stored: bool,
}

impl TeamCall {
    /// Whether its node had to know of the removal. `lag_max`: for how long a node may answer from an old state.
    pub fn is_after_removal(&self, lag_max: u64) -> bool {
        self.removed.is_some_and(|removed| self.sent > removed + lag_max)
    }
}

/// What was broken.
pub fn broken(calls: &[TeamCall], lag_max: u64) -> Vec<String> {
    let wrong = |call: &TeamCall| {
        let has_effect = call.is_accepted || call.is_stored;
        let what = match call.act {
            Act::Outside if has_effect => "let an owner write outside the team",
            _ if has_effect && call.is_after_removal(lag_max) => "served an owner who had been removed",
            Act::Inside if call.is_accepted && !call.is_stored => "acknowledged a write that is lost",
            _ => return None,
        };
        Some(format!("teams: node {} {what}: {call:?}", call.node))
    };
    calls.iter().filter_map(wrong).take(3).collect()
}
