//! A call that needs a slot ends with its response or with a refusal that names the queue, and doesn't wait much longer than
//! the queue's timeout. One that found the queue full or too slow wasn't sent.

use super::answered::Excuse;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum End {
    Answered,
    /// `QUEUE_FULL` or `QUEUE_TIMEOUT`.
    Refused,
    /// `QUEUE_UNAVAILABLE`, which also ends calls that have a slot.
    Unavailable,
    Failed(String),
}

/// Times are in nanoseconds.
#[derive(Debug, Clone, Default)]
pub struct QueuedCall {
    pub node: usize,
    pub sent: u64,
    /// At the model's server.
    pub arrivals: Vec<u64>,
    /// `None` if the run ended first.
    pub end: Option<(u64, End)>,
}

/// What was broken. `wait_max`: for how long a call may wait at a node that nothing is wrong with.
pub fn broken(calls: &[QueuedCall], excuses: &[Excuse], wait_max: u64) -> Vec<String> {
    let wrong = |call: &QueuedCall| {
        let (ended, end) = call.end.as_ref()?;
        let waited = call.arrivals.first().unwrap_or(ended) - call.sent;
        let what = match end {
            _ if call.arrivals.len() > 1 => "was sent more than once",
            End::Refused if !call.arrivals.is_empty() => "was refused, and sent all the same",
            _ if excuses.iter().any(|(node, from, to)| *node == call.node && from <= ended && call.sent <= *to) => {
                return None;
            }
            End::Failed(_) => "got neither its response nor a refusal of the queue",
            _ if waited > wait_max => "waited too long",
            _ => return None,
        };
        Some(format!("queue: a call {what}: {call:?}"))
    };
    calls.iter().filter_map(wrong).take(3).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_that_hangs_fails_or_is_sent_after_its_refusal_is_seen() {
        let counts = |arrivals: &[u64], ended, end: End| {
            let calls = [QueuedCall { node: 1, sent: 10, arrivals: arrivals.to_vec(), end: Some((ended, end)) }];
            // Only the second excuse is of its node and time.
            [(0, 0, 99), (1, 11, 12)].map(|excuse| broken(&calls, &[excuse], 5).len())
        };
        let good =
            [counts(&[15], 90, End::Answered), counts(&[], 15, End::Refused), counts(&[11], 90, End::Unavailable)];
        assert_eq!(good, [[0, 0]; 3]);
        let failed = End::Failed("502".to_owned());
        let excusable = [counts(&[16], 90, End::Answered), counts(&[], 16, End::Refused), counts(&[], 12, failed)];
        assert_eq!(excusable, [[1, 0]; 3]);
        assert_eq!([counts(&[11], 15, End::Refused), counts(&[11, 12], 15, End::Answered)], [[1, 1]; 2]);
    }
}
