//! What was acknowledged works on every node until it is ended, and then on none: a log-in, a token, a Secret's value, an MCP session.

/// Something that the cluster has acknowledged. Times are in nanoseconds.
#[derive(Debug, Clone, Default)]
pub struct Claim {
    pub what: String,
    pub acknowledged: u64,
    /// Whether a node that lags may refuse it. Otherwise that node has to catch up, or say that it can't.
    pub may_lag: bool,
    /// When its end was asked for.
    pub ending: Option<u64>,
    /// When that was acknowledged.
    pub ended: Option<u64>,
    pub probes: Vec<Probe>,
}

/// A node's answer to whether it works. That a node can't tell is no answer.
#[derive(Debug, Clone)]
pub struct Probe {
    pub node: usize,
    pub sent: u64,
    pub answered: u64,
    /// Whether all nodes had the same state, so that none could lag.
    pub is_settled: bool,
    pub refusal: Option<String>,
}

impl Claim {
    /// Whether a node must know of its end by now. `lag_max`: for how long a node may answer from an old state.
    pub fn is_over(&self, probe: &Probe, lag_max: u64) -> bool {
        self.ended.is_some_and(|ended| probe.is_settled || probe.sent > ended + lag_max)
    }

    fn is_in_force(&self, probe: &Probe, lag_max: u64) -> bool {
        let is_known = !self.may_lag || probe.is_settled || probe.sent > self.acknowledged + lag_max;
        is_known && self.ending.is_none_or(|ending| probe.answered < ending)
    }
}

/// What was broken.
pub fn broken(claims: &[Claim], lag_max: u64) -> Vec<String> {
    let wrong = |claim: &Claim| {
        claim.probes.iter().find_map(|probe| {
            let (what, node, at) = (&claim.what, probe.node, probe.sent / 1_000_000);
            match &probe.refusal {
                Some(why) if claim.is_in_force(probe, lag_max) => {
                    Some(format!("kept: node {node} refused {what} at {at} ms: {why}"))
                }
                None if claim.is_over(probe, lag_max) => {
                    Some(format!("kept: node {node} took {what} at {at} ms, after its end"))
                }
                _ => None,
            }
        })
    };
    claims.iter().filter_map(wrong).take(5).collect()
}
