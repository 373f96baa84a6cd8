//! An account with a clock, whose responses can get lost.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::json;

use super::{
    super::upstream::{Reply, Seen, Upstream, answer},
    Account, State,
};

/// Of the requests whose `METHOD /path` begins and ends so, the account does the work, and then replies so.
#[derive(Clone, Default)]
pub struct Fault(Arc<Mutex<Option<Rule>>>);

type Rule = ([&'static str; 2], fn() -> Reply);

impl Fault {
    pub fn set(&self, start: &'static str, end: &'static str, reply: fn() -> Reply) {
        *self.0.lock() = Some(([start, end], reply));
    }

    pub fn clear(&self) {
        *self.0.lock() = None;
    }

    fn reply(&self, seen: &Seen) -> Option<Reply> {
        let (([start, end], reply), line) = ((*self.0.lock())?, format!("{} {}", seen.method, seen.target));
        (line.starts_with(start) && line.ends_with(end)).then(reply)
    }
}

impl Account {
    /// It [holds](Self::hold) its batches, also beyond their completion `window`.
    pub async fn with_faults(window: Duration) -> (Self, Fault) {
        let (state, fault) = (Arc::new(Mutex::new(State { is_holding: true, ..State::default() })), Fault::default());
        let shared = (state.clone(), fault.clone());
        let upstream = Upstream::start(move |seen| {
            let mut state = shared.0.lock();
            let (started, response) = (state.started, state.respond(seen));
            let reply = match response {
                Ok((media_type, body)) => {
                    let body = if state.started > started { state.date_last(window) } else { body };
                    answer("200 OK", &[("Content-Type", media_type)], body)
                }
                Err((status, _)) => answer(&format!("{status} Error"), &[], "{}"),
            };
            shared.1.reply(seen).unwrap_or(reply)
        });
        (Self { upstream: upstream.await, state }, fault)
    }
}

impl State {
    fn date_last(&mut self, window: Duration) -> Vec<u8> {
        let (batch, now) = (self.objects.last_mut().unwrap(), chrono::Utc::now());
        for (name, time) in [("created_at", now), ("expires_at", now + window)] {
            batch.json[name] = if batch.is_anthropic { json!(time.to_rfc3339()) } else { json!(time.timestamp()) };
        }
        batch.json.to_string().into()
    }
}
