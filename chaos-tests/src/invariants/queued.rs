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
