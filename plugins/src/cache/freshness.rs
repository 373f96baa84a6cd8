//! Decides whether a response may be stored, and for how long it may be reused (RFC 9111 §3, §4.2).

use std::time::{Duration, Instant, SystemTime};

use http::{HeaderValue, StatusCode, header};
use http_cache_semantics::{CacheOptions, CachePolicy};
use octelium_http::Headers;

use super::fields::{self, CacheControl, SECONDS_MAX};

/// The most header lines of a stored response.
const HEADERS_MAX: usize = 256;
/// The most bytes of its header names and values.
const HEADER_BYTES_MAX: usize = 64 << 10;
/// The longest that `stale-while-revalidate` and `stale-if-error` count for.
const STALE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// What storing a response depends on, apart from the response.
#[derive(Debug, Clone, Copy)]
pub struct Terms {
    /// The plugin's `ttl`.
    pub ttl: Duration,
    /// Whether the request had an `Authorization` for the upstream.
    pub has_authorization: bool,
    /// When the request was sent.
    pub sent: Instant,
    /// The same by the system's clock, which only `Date` is compared with.
    pub sent_date: SystemTime,
}

impl Terms {
    /// The system's time at a later instant.
    pub(super) fn date_at(&self, now: Instant) -> SystemTime {
        self.sent_date + now.saturating_duration_since(self.sent)
    }
}

/// The times of a stored response.
#[derive(Debug, Clone, Copy)]
pub struct Freshness {
    received: Instant,
    initial_age: Duration,
    /// The age at which it becomes stale.
    lifetime: Duration,
    /// Whether a directive forbids serving it stale at the caller's request.
    must_revalidate: bool,
    stale_while_revalidate: Duration,
    stale_if_error: Duration,
    /// When it leaves the store.
    pub(super) evicted: Instant,
}

/// What a stored response is good for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reuse {
    /// It is served.
    Serve,
    /// It is served, and revalidated in the background.
    ServeAndRevalidate,
    /// It is stale: the upstream is asked.
    Stale,
    /// The request wants a newer one.
    Declined,
}

impl Freshness {
    /// The times of a response that arrived at `received`; `None` if it isn't stored.
    pub fn of(status: StatusCode, headers: &Headers, terms: &Terms, received: Instant) -> Option<Self> {
        if is_excluded(status, headers) {
            return None;
        }
        let control = CacheControl::of(headers);
        let delay = received.saturating_duration_since(terms.sent);
        let now = terms.date_at(received);
        let date = fields::date(headers, "date").unwrap_or(now);
        let policy = policy(status, headers, &control, terms, date);
        if !policy.is_storable() {
            return None;
        }
        // An invalid or repeated `Age` counts as the highest.
        let age = if headers.contains_key("age") { headers.get_one("age").and_then(fields::number) } else { Some(0) };
        let age = Duration::from_secs(age.unwrap_or(SECONDS_MAX).min(SECONDS_MAX));
        let apparent_age = Duration::from_secs(now.duration_since(date).unwrap_or_default().as_secs());
        let initial_age = apparent_age.max(age + delay);
        let is_explicit = control.max_age.or(control.s_maxage).is_some() || headers.contains_key("expires");
        let lifetime = match status.as_u16() {
            _ if is_explicit || control.no_cache => policy.time_to_live(date).min(initial_age + terms.ttl),
            200 | 203 | 204 => initial_age + terms.ttl,
            _ => return None,
        };
        let is_never_stale = control.no_cache || control.must_revalidate || control.proxy_revalidate;
        // `s-maxage` only implies `proxy-revalidate` (RFC 9111 §5.2.2.10): what the response allows explicitly wins.
        let must_revalidate = is_never_stale || control.s_maxage.is_some();
        let [stale_while_revalidate, stale_if_error] = [control.stale_while_revalidate, control.stale_if_error]
            .map(|seconds| Duration::from_secs(seconds.filter(|_| !is_never_stale).unwrap_or(0)).min(STALE_MAX));
        let usable = (lifetime + stale_while_revalidate.max(stale_if_error)).saturating_sub(initial_age);
        (fields::has_validator(headers) || !usable.is_zero()).then(|| Self {
            received,
            initial_age,
            lifetime,
            must_revalidate,
            stale_while_revalidate,
            stale_if_error,
            evicted: received + usable + terms.ttl,
        })
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        self.initial_age + now.saturating_duration_since(self.received)
    }

    /// Seconds until it is stale; negative after that.
    pub fn ttl(&self, now: Instant) -> i64 {
        self.lifetime.as_secs().cast_signed() - self.age(now).as_secs().cast_signed()
    }

    /// Whether it could be served without validation when it arrived.
    pub(super) fn was_reusable(&self) -> bool {
        self.initial_age < self.lifetime + self.stale_while_revalidate
    }

    pub(super) fn reuse(&self, request: &CacheControl, now: Instant) -> Reuse {
        let age = self.age(now);
        let is_declined = request.no_cache
            || request.max_age.is_some_and(|most| age >= Duration::from_secs(most))
            || request.min_fresh.is_some_and(|least| age + Duration::from_secs(least) > self.lifetime);
        let Some(staleness) = age.checked_sub(self.lifetime) else {
            return if is_declined { Reuse::Declined } else { Reuse::Serve };
        };
        if is_declined {
            Reuse::Stale
        } else if staleness < self.stale_while_revalidate {
            Reuse::ServeAndRevalidate
        } else if !self.must_revalidate && request.max_stale.is_some_and(|most| staleness < Duration::from_secs(most)) {
            Reuse::Serve
        } else {
            Reuse::Stale
        }
    }

    /// Whether it may be served in place of an error (RFC 5861 §4).
    pub(super) fn covers_error(&self, now: Instant) -> bool {
        !self.stale_if_error.is_zero() && self.age(now) < self.lifetime + self.stale_if_error
    }
}

/// Whether a response is never stored, whatever its `Cache-Control` allows.
fn is_excluded(status: StatusCode, headers: &Headers) -> bool {
    status.as_u16() >= 206 && status.is_success()
        || status.is_server_error()
        || ["set-cookie", "set-cookie2", "content-range"].iter().any(|name| headers.contains_key(name))
        || fields::names_stream(headers, "content-type")
        || headers.len() > HEADERS_MAX
        || headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > HEADER_BYTES_MAX
}

/// The rules of a shared cache for a response of this `date`. The library gets the headers in their normal form: it
/// would overlook `Private`, and doesn't know the older forms of dates.
fn policy(
    status: StatusCode,
    headers: &Headers,
    control: &CacheControl,
    terms: &Terms,
    date: SystemTime,
) -> CachePolicy {
    let mut request = http::Request::new(());
    if terms.has_authorization {
        request.headers_mut().insert(header::AUTHORIZATION, HeaderValue::from_static(""));
    }
    let mut response = http::Response::new(());
    // The library doesn't know 201, 202 and 205.
    *response.status_mut() = if status.is_success() { StatusCode::OK } else { status };
    let flags = [
        (control.no_store, "no-store"),
        (control.no_cache, "no-cache"),
        (control.private, "private"),
        (control.public, "public"),
        (control.must_revalidate, "must-revalidate"),
    ];
    let flags = flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, name)| name.to_owned());
    let ages = [(control.max_age, "max-age"), (control.s_maxage, "s-maxage")];
    let ages = ages.into_iter().filter_map(|(seconds, name)| Some(format!("{name}={}", seconds?)));
    let expires = headers.contains_key("expires").then(|| {
        let expires = fields::date(headers, "expires").unwrap_or(SystemTime::UNIX_EPOCH);
        (header::EXPIRES, httpdate::fmt_http_date(expires))
    });
    for (name, value) in flags.chain(ages).map(|directive| (header::CACHE_CONTROL, directive)).chain(expires) {
        response.headers_mut().append(name, value.try_into().expect("directives and dates are printable ASCII"));
    }
    CachePolicy::new_options(&request, &response, date, CacheOptions::default())
}
