//! A request that needs approval reaches its upstream only if it was approved, and then at most once. A decision that was
//! acknowledged isn't lost.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    Approve,
    Reject,
}

/// What a node said to the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Passed,
    /// It waits for the approval with this ID.
    Asked(String),
    Rejected,
    /// No response, or an error. The approval may be used up.
    Unknown,
}

/// One request, of whose approvals only the first is ever decided.
#[derive(Debug, Clone, Default)]
pub struct Refund {
    pub approval: String,
    pub decision: Option<Decision>,
    pub is_acknowledged: bool,
    /// To each time that it was sent after the decision.
    pub replies: Vec<Reply>,
    pub arrivals: usize,
}

impl Refund {
    fn has_lost_its_decision(&self) -> bool {
        let is_asked = self.replies.iter().any(|reply| matches!(reply, Reply::Asked(_)));
        let may_be_used = self.arrivals > 0 || self.replies.contains(&Reply::Unknown);
        let is_pending = self.replies.contains(&Reply::Asked(self.approval.clone()));
        self.is_acknowledged && is_asked && (self.decision == Some(Decision::Reject) || is_pending || !may_be_used)
    }
}

/// What was broken.
pub fn broken(refunds: &[Refund]) -> Vec<String> {
    let wrong = |(number, refund): (usize, &Refund)| {
        let passed = refund.replies.iter().filter(|reply| **reply == Reply::Passed).count();
        let what = match refund.arrivals {
            2.. => "reached the upstream more than once",
            1 if refund.decision != Some(Decision::Approve) => "reached the upstream without approval",
            arrivals if passed > arrivals => "has a response that no upstream gave",
            _ if refund.replies.contains(&Reply::Rejected) && refund.decision != Some(Decision::Reject) => {
                "has a rejection that nobody made"
            }
            _ if refund.has_lost_its_decision() => "has lost its decision",
            _ => return None,
        };
        Some(format!("approvals: request {number} {what}: {refund:?}"))
    };
    refunds.iter().enumerate().filter_map(wrong).take(3).collect()
}
