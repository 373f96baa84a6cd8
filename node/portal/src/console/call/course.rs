//! A call's attempts on one time axis, and the budgets that counted it.

use octelium_api::{
    control::{Call, CallAttempt, call_attempt::Outcome},
    why,
};

use super::ITEMS_MAX;
use crate::{
    console::{
        chart::{self, Html},
        text::{self, Prose},
    },
    words::{self, Dollars},
};

/// The shortest bar, in percent.
const WIDTH_MIN: f64 = 0.8;

pub struct Attempt {
    pub provider: String,
    pub model: String,
    pub tone: &'static str,
    pub outcome: Prose,
    /// For how long it went on after its first content.
    pub streamed: String,
    pub bars: Vec<Bar>,
    pub error: String,
}

/// In percent of the whole call.
pub struct Bar {
    pub class: &'static str,
    pub x: String,
    pub width: String,
}

pub struct Budget {
    pub name: String,
    pub key: String,
    pub is_refusing: bool,
    pub charged: String,
    pub used: String,
    pub meter: Option<Html>,
}

pub fn provider_error(attempt: &CallAttempt) -> String {
    attempt.error.as_ref().map(|error| text::cut(&why::call::error(error), 1500)).unwrap_or_default()
}

pub fn attempts(call: &Call) -> Vec<Attempt> {
    let bar = |class, start: u64, length: u64| {
        let x = chart::share(start, call.microseconds).clamp(0.0, 100.0 - WIDTH_MIN);
        let width = chart::share(length, call.microseconds).max(WIDTH_MIN).min(100.0 - x);
        (length > 0).then(|| Bar { class, x: format!("{x:.1}%"), width: format!("{width:.1}%") })
    };
    let row = |attempt: &CallAttempt| {
        let &CallAttempt { start_microseconds: start, microseconds: took, queued_microseconds: queued, .. } = attempt;
        let (end, outcome) = (start.saturating_add(took), attempt.outcome());
        let is_streaming = call.is_stream && outcome == Outcome::Answered;
        let streamed = if is_streaming { call.microseconds.saturating_sub(end) } else { 0 };
        let bars = [
            bar("queued", start.saturating_sub(queued), queued),
            bar("streamed", end, streamed),
            bar("sent", start, took),
        ];
        Attempt {
            provider: text::cut(&attempt.provider, 200),
            model: text::cut(&attempt.model, 200),
            tone: match outcome {
                Outcome::Answered => "good",
                Outcome::Retried | Outcome::Unfinished => "warn",
                Outcome::Failed => "bad",
                Outcome::Skipped => "",
            },
            outcome: text::sentence(&why::call::attempt_outcome(attempt)),
            streamed: if streamed > 0 { why::call::duration(streamed) } else { String::new() },
            bars: bars.into_iter().flatten().collect(),
            // The top of the page has that of the last one.
            error: if outcome == Outcome::Failed { String::new() } else { provider_error(attempt) },
        }
    };
    call.attempts.iter().take(ITEMS_MAX).map(row).collect()
}

pub fn budgets(call: &Call) -> Vec<Budget> {
    let rows = call.budgets.iter().take(ITEMS_MAX).map(|budget| {
        let money = Dollars::fitting([budget.used, budget.limit]);
        let [charged, used, limit] = match budget.is_money {
            true => [words::dollars(budget.charged), money.text(budget.used), money.text(budget.limit)],
            false if budget.is_requests => [budget.charged, budget.used, budget.limit]
                .map(|count| format!("{} request{}", words::number(count), if count == 1 { "" } else { "s" })),
            false => {
                [budget.charged, budget.used, budget.limit].map(|tokens| format!("{} tokens", words::number(tokens)))
            }
        };
        let at_least = if budget.used >= budget.limit { "at least " } else { "" };
        Budget {
            name: text::cut(&budget.name, 200),
            key: text::cut(&budget.key, 200),
            is_refusing: budget.is_refusing,
            charged,
            used: if budget.limit == 0 { String::new() } else { format!("{at_least}{used} of {limit}") },
            meter: (budget.limit > 0).then(|| chart::meter(budget.used, budget.limit, "Used")),
        }
    });
    rows.collect()
}
