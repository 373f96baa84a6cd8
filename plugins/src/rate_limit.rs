//! Rate limits: whose requests are counted together, whether this one may go on, and what its caller is told.

mod of_key;

use std::{borrow::Cow, collections::HashMap, future::poll_fn, net::IpAddr, sync::Arc, task::Poll, time::Duration};

use http::{HeaderName, HeaderValue, StatusCode};
use octelium_api::{
    core::service::spec::config::http::{
        Plugin as Block,
        plugin::{self, Type, rate_limit},
    },
    duration,
    validate::Violation,
};
use octelium_http::{Code, FixedResponse, Rejection};
use octelium_policy::{EvalError, Expression, Reads, Value};
use uuid::Uuid;

pub use self::of_key::KeyLimit;
use crate::{
    Answer, Call, Caller, Effects, Host, Plugin, RequestView, Responding, ResponseStep, Settings, Source, Spent,
    Verdict,
    compile::{fixed_response, violations},
    shadow::{self, Shadow},
    step::{InDoubt, PluginType, Step},
};

/// IETF draft-ietf-httpapi-ratelimit-headers.
const POLICY: HeaderName = HeaderName::from_static("ratelimit-policy");
/// See [`POLICY`].
const LIMIT: HeaderName = HeaderName::from_static("ratelimit");

/// The longest time in which a burst comes back. Sums of such times fit into 64 bits of nanoseconds.
const REFILL_MAX: Duration = Duration::from_secs(100 * 365 * 86_400);

/// A rate limit.
pub struct RateLimit {
    /// The plugin.
    name: Arc<str>,
    /// What its counters are named after: the plugin, or what tells a generated one from others.
    pub counter: Arc<str>,
    /// Admissions in each window.
    pub limit: u64,
    /// The length of a window.
    pub window: Duration,
    /// How requests are counted.
    pub mode: Mode,
    /// What is counted together.
    pub(crate) key: Key,
    /// Whether it only records what it would do.
    pub is_shadow: bool,
    /// Whether it is an API key's, which has one count for all Services.
    pub is_of_key: bool,
    /// Whether requests go on while nobody can say if the limit is reached.
    pub allows_unavailable: bool,
    /// Whether each node then enforces its own part of the limit.
    pub has_parts: bool,
    /// Its item of `RateLimit-Policy`.
    policy: HeaderValue,
    /// Why a request is refused, for its record.
    cause: String,
    /// The response to those who are refused.
    refusal: Arc<FixedResponse>,
}

/// How requests are counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// In a sliding window, by all nodes together.
    Strict,
    /// In a sliding window, by each node alone.
    Local,
    /// At a steady rate, by each node alone.
    Smooth(Pace),
    /// While they are under way, by each node alone.
    Concurrent,
}

/// A request counts toward a [concurrent](Mode::Concurrent) limit for as long as it has a clone of its counter's slot.
pub type Slot = Arc<()>;

/// What admitted a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Token {
    /// A lease.
    Leased {
        /// Its id.
        lease: u64,
        /// The log time of its grant.
        given_at: u64,
        /// How many of its tokens had been reported as spent.
        reported: u32,
    },
    /// This node's part of a strict limit.
    Part {
        /// When.
        at: u64,
    },
    /// A limit of `mode: LOCAL`.
    Local {
        /// When.
        at: u64,
    },
    /// A limit of `mode: SMOOTH`.
    Smooth {
        /// Until when the request is in the backlog.
        until: u64,
        /// What it has added to it.
        period: u64,
    },
}

/// What a refund needs to know of an admission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    /// The id of the counter.
    pub counter: [u8; 16],
    /// What was taken of it.
    pub token: Token,
}

/// One of several limits that a request takes together.
pub struct Claim<'a> {
    /// Its place among the plugins of the phase.
    pub(crate) index: usize,
    /// The limit.
    pub limit: &'a RateLimit,
    /// What the request is counted by.
    pub key: String,
    /// Whether the request goes on while nobody can say if the limit is reached.
    pub allows_unavailable: bool,
    /// `None` until the limit is asked.
    pub spent: Option<Spent>,
}

/// A steady rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    /// The time between two requests; not zero.
    pub period: Duration,
    /// How many more may come at once.
    pub burst: u32,
}

/// What is counted together.
pub enum Key {
    /// The requests of a Session.
    Session,
    /// The requests of a User.
    User,
    /// Those for which an expression makes the same text.
    Eval(Box<Expression>),
}

impl Key {
    /// Compiles the `key` of the limit at `path`.
    ///
    /// # Errors
    /// Those of its expression.
    pub fn compile(block: Option<&rate_limit::Key>, path: &str) -> Result<Self, Vec<Violation>> {
        Ok(match block.and_then(|key| key.r#type.as_ref()) {
            None | Some(rate_limit::key::Type::PerSession(_)) => Self::Session,
            Some(rate_limit::key::Type::PerUser(_)) => Self::User,
            Some(rate_limit::key::Type::Eval(text)) => {
                let expression = Expression::compile_text(text, &format!("{path}.key.eval"));
                Self::Eval(Box::new(expression.map_err(violations)?))
            }
            Some(rate_limit::key::Type::Opa(text)) => {
                let expression = Expression::compile_rego(text, &format!("{path}.key.opa"));
                Self::Eval(Box::new(expression.map_err(violations)?))
            }
        })
    }

    /// What it reads of a request.
    pub fn reads(&self) -> Reads {
        match self {
            Self::Eval(expression) => expression.reads(),
            Self::Session | Self::User => Reads::default(),
        }
    }

    /// Whether [`Self::of`] could return this text.
    pub fn can_make(&self, key: &str) -> bool {
        match key.split_once(':').map(|(kind, _)| kind) {
            Some("user") => matches!(self, Self::User),
            Some("session") => !matches!(self, Self::User),
            Some("eval") => matches!(self, Self::Eval(_)),
            _ => true,
        }
    }

    /// What a request is counted by. Keys of different kinds never meet.
    ///
    /// # Errors
    /// If the expression fails.
    pub fn of(&self, plugin: &str, view: &mut RequestView<'_>) -> Result<String, Rejection> {
        let mut key = String::with_capacity(64);
        if let Self::Eval(expression) = self {
            let failed = |cause: &dyn std::fmt::Display| {
                let cause = format!("plugin `{plugin}`: its key can't be made: {cause}");
                Rejection::new(Code::RateLimitUnavailable, cause)
            };
            // However a path is written, it is counted as one.
            match expression.evaluate(&view.context.simplest(), None, &mut view.budget) {
                Ok(Value::String(text)) if text.is_empty() => {}
                // As an empty one: expressions aren't shown the gateway's credentials, nor what a caller left out.
                Err(EvalError::Missing) => {}
                Ok(Value::String(text)) => {
                    key.push_str("eval:");
                    key.push_str(&text);
                }
                Ok(_) => return Err(failed(&"it isn't text")),
                Err(error) => return Err(failed(&error)),
            }
        }
        if key.is_empty() {
            let mut digits = Uuid::encode_buffer();
            match (&view.caller, self) {
                (Some(caller), Self::User) => key.extend(["user:", caller.user]),
                (Some(caller), _) => {
                    key.push_str("session:");
                    key.push_str(Uuid::from_u128(caller.counted_session).simple().encode_lower(&mut digits));
                }
                (None, _) => {
                    key.push_str("address:");
                    key.push_str(&network(view.context.request.map_or("", |request| request.ip())));
                }
            }
        }
        Ok(key)
    }
}

impl PluginType for RateLimit {
    type Block = plugin::RateLimit;
    /// What the request is counted by.
    type Input = String;

    const IN_DOUBT: InDoubt = InDoubt::Run;

    fn compile(
        block: &plugin::RateLimit,
        Source { name, path, is_shadow, .. }: Source<'_>,
    ) -> Result<Self, Vec<Violation>> {
        let violation = |member: &str, message: String| vec![Violation { path: format!("{path}.{member}"), message }];
        let limit = u64::try_from(block.limit).ok().filter(|limit| *limit > 0);
        let limit = limit.ok_or_else(|| violation("limit", "must be 1 or more".to_owned()))?;
        let window = match &block.window {
            Some(window) => duration::checked(window).map_err(|error| violation("window", error.to_string()))?,
            None if block.mode() == rate_limit::Mode::Concurrent => Duration::ZERO,
            None => return Err(violation("window", "missing".to_owned())),
        };
        let key = Key::compile(block.key.as_ref(), path)?;
        let counter = shadow::counter_name(name, is_shadow);
        let (mode, counter) = match block.mode() {
            rate_limit::Mode::Unset | rate_limit::Mode::Strict => (Mode::Strict, counter),
            rate_limit::Mode::Local => (Mode::Local, counter),
            rate_limit::Mode::Concurrent => (Mode::Concurrent, counter),
            rate_limit::Mode::Smooth => {
                // Rounded up, so that the rate is never above the limit.
                let period = Duration::from_nanos_u128(window.as_nanos().div_ceil(limit.into()));
                if period.saturating_mul(block.burst.saturating_add(1)) > REFILL_MAX {
                    return Err(violation("burst", "would take more than 100 years to come back".to_owned()));
                }
                // A backlog is a time, which means nothing at another pace.
                (
                    Mode::Smooth(Pace { period, burst: block.burst }),
                    format!("{counter}\n{limit}+{}", block.burst).into(),
                )
            }
        };
        // Structured fields have integers of at most 15 digits (RFC 9651 §3.3.1).
        let shown = limit.min(999_999_999_999_999);
        let policy = format!("\"{name}\";q={shown};w={}", whole_seconds(window));
        Ok(Self {
            name: name.into(),
            counter,
            limit,
            window,
            mode,
            key,
            is_shadow,
            is_of_key: false,
            allows_unavailable: block.on_unavailable() == rate_limit::OnUnavailable::Allow,
            has_parts: block.on_unavailable() == rate_limit::OnUnavailable::Local,
            policy: HeaderValue::from_str(&policy)
                .map_err(|_| violation("limit", "isn't valid in a header".to_owned()))?,
            cause: match mode {
                Mode::Concurrent => format!("plugin `{name}`: {limit} at a time are reached"),
                _ => format!("plugin `{name}`: {limit} in {window:?} are reached"),
            },
            refusal: Arc::new(fixed_response!(block, rate_limit, StatusCode::TOO_MANY_REQUESTS, path)?),
        })
    }

    fn reads(&self) -> Reads {
        self.key.reads()
    }

    fn prepare(&self, view: &mut RequestView<'_>) -> Result<String, Rejection> {
        self.key.of(&self.name, view)
    }

    async fn request<H: Host>(&self, key: String, call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
        let spent = call.host.spend(self, &key).await;
        self.enforce(spent, call.effects, call.settings).map(|()| Verdict::Pass)
    }
}

impl RateLimit {
    /// Keeps what a request has got, or refuses it.
    #[inline]
    pub(crate) fn enforce(&self, spent: Spent, effects: &mut Effects, settings: Settings) -> Result<(), Rejection> {
        match spent {
            Spent::Admitted { remaining, reset, receipt } => {
                effects.steps.add(settings, self.headers(remaining, reset, receipt));
            }
            Spent::Held(slot) => effects.slots.push(slot),
            Spent::Exceeded { retry_after } if self.mode == Mode::Concurrent => return Err(self.refuse(retry_after)),
            Spent::Unavailable if self.allows_unavailable => {}
            Spent::Unavailable => return Err(self.unavailable()),
            Spent::Exceeded { retry_after } => {
                effects.steps.add(settings, self.headers(0, retry_after, None));
                return Err(self.refuse(retry_after));
            }
        }
        Ok(())
    }

    /// Whether different callers may have the same counter.
    pub fn may_be_shared(&self) -> bool {
        matches!(self.key, Key::Eval(_))
    }

    /// Why a request is refused once the limit is reached.
    pub fn exceeded(&self) -> Rejection {
        Rejection::new(Code::RateLimited, &self.cause)
    }

    /// The same with the configured response.
    pub fn refuse(&self, retry_after: Duration) -> Rejection {
        self.exceeded().with_response(self.refusal.clone(), Some(retry_after))
    }

    /// The most requests that it admits at one moment.
    pub fn capacity(&self) -> u64 {
        match self.mode {
            Mode::Strict | Mode::Local | Mode::Concurrent => self.limit,
            Mode::Smooth(pace) => u64::from(pace.burst) + 1,
        }
    }

    /// Why it is refused while that isn't known.
    pub fn unavailable(&self) -> Rejection {
        let cause = format!("plugin `{}`: it isn't known whether the limit is reached", self.name);
        Rejection::new(Code::RateLimitUnavailable, cause)
    }

    /// Tells the caller of the limit.
    fn headers(&self, remaining: u64, reset: Duration, receipt: Option<Receipt>) -> Box<RateLimitHeaders> {
        Box::new(RateLimitHeaders { policy: self.policy.clone(), remaining, reset, receipt })
    }
}

/// The headers that tell a caller of a limit.
struct RateLimitHeaders {
    policy: HeaderValue,
    remaining: u64,
    reset: Duration,
    /// It is kept here, so that a refund corrects the headers, and requests without a limit need no room for it.
    receipt: Option<Receipt>,
}

impl ResponseStep for RateLimitHeaders {
    fn take_receipt(&mut self) -> Option<Receipt> {
        self.remaining += u64::from(self.receipt.is_some());
        self.receipt.take()
    }

    fn respond<'a>(self: Box<Self>, answer: &'a mut Answer<'_>) -> Responding<'a> {
        let is_configured =
            |name| answer.fixed.is_some_and(|fixed| fixed.headers.iter().any(|(other, _)| *other == name));
        if !is_configured(POLICY) {
            answer.response.headers.append_own(&POLICY, &self.policy);
        }
        if !is_configured(LIMIT) {
            answer.response.headers.append_with(&LIMIT, |value| {
                // Both items begin with the plugin's name.
                value.extend_from_slice(self.policy.as_bytes().split(|byte| *byte == b';').next().unwrap_or_default());
                for (key, number) in [(b";r=", self.remaining), (b";t=", whole_seconds(self.reset))] {
                    value.extend_from_slice(key);
                    value.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
                }
            });
        }
        // It has no size, so nothing is allocated.
        Box::pin(poll_fn(|_| Poll::Ready(Ok(()))))
    }
}

/// Rounded up: whoever waits as long is not too early.
pub fn whole_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}

/// Whose share of a node's pools a request uses: its User's, or else that of its address.
pub fn sharer<'a>(caller: Option<Caller<'a>>, ip: &str) -> Cow<'a, str> {
    caller.map_or_else(|| network(ip).into_owned().into(), |caller| caller.user.into())
}

/// An IPv4 address, or the /64 of an IPv6 address, of which one subscriber has all.
fn network(ip: &str) -> Cow<'_, str> {
    match ip.contains(':').then(|| ip.parse()) {
        Some(Ok(IpAddr::V6(ip))) => {
            let [a, b, c, d, ..] = ip.segments();
            format!("{a:x}:{b:x}:{c:x}:{d:x}::/64").into()
        }
        _ => ip.into(),
    }
}

/// Gives limits of a generated configuration counters of their own: one that was made for a request may differ from one request to the next.
/// Limits that are also among the `written` blocks of the Service are what they are everywhere.
///
/// # Errors
/// A sentence, if one contradicts a written limit of its name and window.
pub fn separate_counters<'b>(
    plugins: &mut [Plugin],
    shadows: &mut [Arc<Shadow>],
    written: impl Iterator<Item = &'b Block>,
) -> Result<(), String> {
    let written: HashMap<_, _> = written
        .filter_map(|block| match &block.r#type {
            Some(Type::RateLimit(limit)) => {
                let window = limit.window.as_ref().and_then(duration::to_std)?;
                Some(((block.name.as_str(), window, block.is_shadow), limit.limit))
            }
            _ => None,
        })
        .collect();
    // Nobody else has them yet.
    let shadows = shadows.iter_mut().filter_map(Arc::get_mut).map(|shadow| &mut shadow.plugin);
    for Plugin { name, step, .. } in plugins.iter_mut().chain(shadows) {
        let Step::RateLimit(limit) = step else { continue };
        match written.get(&(&**name, limit.window, limit.is_shadow)) {
            Some(written) if u64::try_from(*written) == Ok(limit.limit) => {}
            Some(written) if !limit.is_shadow => {
                return Err(format!("its plugin `{name}` has another limit than the written one: {written}"));
            }
            _ => limit.counter = format!("{}\n{}", limit.counter, limit.limit).into(),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::network;

    #[test]
    fn one_subscriber_is_counted_once() {
        assert_eq!(network("192.0.2.7"), "192.0.2.7");
        assert_eq!(network("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::/64");
        assert_eq!(network("2001:db8:1:2::1"), network("2001:db8:1:2:ffff::"));
        assert_ne!(network("2001:db8:1:2::1"), network("2001:db8:1:3::1"));
    }
}
