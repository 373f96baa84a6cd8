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

#[cfg(test)]
mod tests {
    use super::{Reply::*, *};

    #[test]
    fn a_second_use_a_use_without_approval_or_a_lost_decision_is_seen() {
        let count = |decision, is_acknowledged, replies: &[Reply], arrivals| {
            let (approval, replies) = ("first".to_owned(), replies.to_vec());
            broken(&[Refund { approval, decision, is_acknowledged, replies, arrivals }]).len()
        };
        let (yes, no) = (Some(Decision::Approve), Some(Decision::Reject));
        let (first, next) = (|| Asked("first".to_owned()), || Asked("next".to_owned()));
        let good = [
            count(yes, true, &[Passed, next()], 1),
            count(yes, true, &[Unknown, next()], 0),
            count(yes, false, &[first(), Passed], 1),
            count(no, true, &[Unknown, Rejected], 0),
            count(None, false, &[first()], 0),
        ];
        assert_eq!(good, [0; 5]);
        let bad = [
            count(yes, true, &[Passed, Unknown], 2),
            count(yes, true, &[Passed, Passed], 1),
            count(no, false, &[Unknown], 1),
            count(None, false, &[], 1),
            count(yes, true, &[Rejected], 0),
            count(yes, true, &[Unknown, first()], 0),
            count(yes, true, &[next()], 0),
            count(no, true, &[Unknown, next()], 0),
        ];
        assert_eq!(bad, [1; 8]);
    }
}
