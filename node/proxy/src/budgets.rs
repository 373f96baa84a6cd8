//! What calls to models and metered requests have in common: their limits, and what callers are told of them.

use std::{rc::Rc, sync::Arc, time::Duration};

use http::HeaderName;
use octelium_actors::{
    budgets::{Budget, Every, Hold, Period, Refused, Unit},
    router::models::{
        TokenLimit,
        budget::{Selected, Spender, task_name},
    },
    sessions::SessionEntry,
};
use octelium_http::{Detail, Headers};
use octelium_llm::price;
use octelium_plugins::rate_limit::whole_seconds;

use crate::{
    Proxy,
    respond::{Code, Rejection},
};

/// After so many seconds a request that reservations have blocked may come again. They vary, so that such requests spread out.
const RETRY_SECONDS: [u64; 4] = [2, 3, 4, 5];
const RATELIMIT: HeaderName = HeaderName::from_static("ratelimit");
const RATELIMIT_POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");

/// Limits, each with the key of its account.
pub(crate) type Limits = Vec<(Arc<TokenLimit>, Rc<str>)>;

/// The real limits and the shadows that a caller has from its tasks and from these Budgets.
pub(crate) fn limits_of(
    budgets: &[Selected<'_>],
    spender: Spender<'_>,
    end_user: &str,
    unix_nanos: i64,
) -> Result<(Limits, Limits), Rejection> {
    let mut real = Limits::new();
    let mut shadows = Limits::new();
    // These come first, or a Budget that is spent too would promise a renewal.
    for task in spender.session.into_iter().flat_map(|session| session.tasks()).rev() {
        real.extend(task.limit.as_ref().map(|limit| (limit.clone(), Rc::from(&*task.id))));
    }
    for &Selected { budget, portion } in budgets {
        let limits = if budget.is_shadow { &mut shadows } else { &mut real };
        match &*budget.amounts() {
            Some(amounts) => {
                amounts.select(portion, spender, end_user, unix_nanos, |it, key| limits.push((it.clone(), key.into())))
            }
            None if budget.is_shadow => {}
            None => {
                let cause = format!("Budget `{}` is invalid on this node, whose log says why", budget.name);
                return Err(Rejection::new(Code::ConfigInvalid, cause));
            }
        }
    }
    Ok((real, shadows))
}

/// Waits while this node's clock is in doubt, since a charge needs its date.
pub(crate) async fn await_date(proxy: &Proxy) -> Result<(), Rejection> {
    proxy.views.clock.known_soon().await.map(drop).map_err(|doubt| {
        let advice = format!("The call can't be charged: {doubt}. Try again once a second node runs.");
        Rejection::new(Code::ControlUnavailable, doubt.to_string()).with_detail(Detail::Advice(advice))
    })
}

/// The refusal of a request under a ceiling that a crash could make the node forget.
pub(crate) fn needs_journal(ceiling: &Budget) -> Rejection {
    let cause =
        format!("the budget `{}` needs the node's journal, which can't be written; check its disk", ceiling.plugin);
    Rejection::new(Code::RateLimitUnavailable, cause)
}

/// What a caller is told is left of a budget, and for how long.
#[derive(Clone, Copy)]
pub(crate) struct Standing {
    pub left: u64,
    pub reset: Duration,
}

impl Standing {
    pub fn beside(hold: &Hold) -> Self {
        Self { left: hold.remaining(), reset: hold.reset() }
    }
}

/// IETF draft-ietf-httpapi-ratelimit-headers.
pub(crate) fn add_headers(limit: &TokenLimit, standing: Standing, headers: &mut Headers) {
    let window = length(&limit.budget.period).map(whole_seconds);
    headers.append_with(&RATELIMIT_POLICY, |value| {
        write_name(value, limit);
        write_parameter(value, b'q', limit.budget.limit);
        value.extend_from_slice(match limit.budget.unit {
            Unit::MicroDollars => br#";qu="microdollars""#,
            Unit::Tokens => br#";qu="tokens""#,
            Unit::Requests => b"",
        });
        if let Some(window) = window {
            write_parameter(value, b'w', window);
        }
    });
    headers.append_with(&RATELIMIT, |value| {
        write_name(value, limit);
        write_parameter(value, b'r', standing.left);
        if window.is_some() {
            write_parameter(value, b't', whole_seconds(standing.reset));
        }
    });
}

/// The length of a window or period; `None` if it never renews.
fn length(period: &Period) -> Option<Duration> {
    let days = match period {
        Period::Window(window) => return Some(*window),
        Period::Lifetime | Period::Task => return None,
        Period::Calendar { every: Every::Day, .. } => 1,
        Period::Calendar { every: Every::Week, .. } => 7,
        Period::Calendar { every: Every::Month, .. } => 30,
    };
    Some(Duration::from_secs(days * 86_400))
}

fn write_name(value: &mut Vec<u8>, limit: &TokenLimit) {
    value.push(b'"');
    value.extend_from_slice(limit.budget.plugin.as_bytes());
    if !limit.part.is_empty() {
        value.push(b'/');
        value.extend_from_slice(limit.part.as_bytes());
    }
    value.push(b'"');
}

fn write_parameter(value: &mut Vec<u8>, key: u8, number: u64) {
    value.extend_from_slice(&[b';', key, b'=']);
    // Structured fields have integers of at most 15 digits (RFC 9651 §3.3.1).
    value.extend_from_slice(itoa::Buffer::new().format(number.min(999_999_999_999_999)).as_bytes());
}

/// What a request has asked of one budget.
pub(crate) struct Demand<'a> {
    pub limit: &'a TokenLimit,
    pub needed: u64,
    /// See [`TokenLimit::is_hidden`].
    pub is_hidden: bool,
    pub unix_nanos: i64,
}

impl Demand<'_> {
    /// The refusal, and what is left if that is known. `exceeded` says why so much is too little.
    pub fn refuse(
        &self,
        proxy: &Proxy,
        refused: Refused,
        exceeded: impl FnOnce(u64) -> String,
    ) -> (Rejection, Option<Standing>) {
        let limit = self.limit;
        let (code, cause, left, pause) = match refused {
            Refused::Unavailable => return (unavailable(limit, proxy.views.budgets.awaits_upgrade()), None),
            Refused::PartSpent => return (part_spent(limit), None),
            Refused::Exceeded { retry_after, left } => {
                (Code::BudgetExceeded, exceeded(left), left, may_fit_later(limit, self.needed).then_some(retry_after))
            }
            Refused::Held { left, is_stranded: true } => (Code::BudgetHeld, stranded(limit, left), 0, None),
            Refused::Held { left, is_stranded: false } => {
                let seconds = RETRY_SECONDS[proxy.random.next() as usize % RETRY_SECONDS.len()];
                (Code::BudgetHeld, blocked(limit, left), 0, Some(Duration::from_secs(seconds)))
            }
        };

        let mut cause = if self.is_hidden { without_amounts(limit, code) } else { cause };
        if code == Code::BudgetExceeded && limit.is_of_task() {
            cause.push_str(". It never renews, so only a new task can spend more");
        }
        let reset = pause.unwrap_or_else(|| limit.budget.period.reset_after(self.unix_nanos));
        (Rejection::new(code, cause).with_response(limit.refusal.clone(), pause), Some(Standing { left, reset }))
    }
}

/// Lets the caller read a refusal's cause, and whom to ask for more if the budget is used up. The record keeps the cause alone.
pub(crate) fn with_advice(rejection: Rejection, limit: &TokenLimit, session: Option<&SessionEntry>) -> Rejection {
    let advice = session.filter(|_| rejection.code == Code::BudgetExceeded).and_then(|session| limit.advice(session));
    let told = match advice {
        Some(advice) => format!("{}. {advice}", rejection.cause),
        None => rejection.cause.clone(),
    };
    rejection.with_detail(Detail::Advice(told))
}

/// No wait helps a request that is larger than the whole budget, or whose budget never renews.
pub(crate) fn may_fit_later(limit: &TokenLimit, needed: u64) -> bool {
    needed <= limit.budget.limit && !matches!(limit.budget.period, Period::Lifetime | Period::Task)
}

pub(crate) fn name(TokenLimit { part, budget, .. }: &TokenLimit) -> String {
    if let Some(task) = task_name(&budget.plugin) {
        return format!("the budget of task `{task}`");
    }
    format!("the {part}{}budget `{}`", if part.is_empty() { "" } else { " " }, budget.plugin)
}

pub(crate) fn amount(limit: &TokenLimit, amount: u64) -> String {
    match limit.budget.unit {
        Unit::MicroDollars => format!("${}", price::dollars(amount)),
        Unit::Tokens => format!("{amount} tokens"),
        Unit::Requests => format!("{amount} request{}", if amount == 1 { "" } else { "s" }),
    }
}

/// Why a [hidden](TokenLimit::is_hidden) budget refuses.
pub(crate) fn without_amounts(limit: &TokenLimit, code: Code) -> String {
    match code {
        Code::BudgetHeld => format!("other requests have reserved too much of {}; try again later", name(limit)),
        _ if !limit.deny_message.is_empty() => limit.deny_message.to_string(),
        _ => format!("{} is used up, or has too little left for this request", name(limit)),
    }
}

fn unavailable(limit: &TokenLimit, awaits_upgrade: bool) -> Rejection {
    let when = if awaits_upgrade { "until all nodes are upgraded" } else { "now; try again later" };
    Rejection::new(Code::RateLimitUnavailable, format!("what is left of {} can't be known {when}", name(limit)))
}

fn part_spent(limit: &TokenLimit) -> Rejection {
    let cause =
        format!("this node has no quorum, and has too little left of its part of {}; try again later", name(limit));
    Rejection::new(Code::RateLimitUnavailable, cause)
}

fn stranded(limit: &TokenLimit, left: u64) -> String {
    let name = name(limit);
    let left = amount(limit, left);
    format!(
        "{name} has {left} left, but a node that crashed or is cut off holds too much of that; an administrator can free it \
         with `octeliumctl release ratelimits`"
    )
}

fn blocked(limit: &TokenLimit, left: u64) -> String {
    let name = name(limit);
    let left = amount(limit, left);
    format!("{name} has {left} left, but other requests have reserved too much of that; try again in a few seconds")
}
