//! The id of a request (`X-Request-Id`), and its place in a trace (W3C Trace Context, levels 1 and 2).

use http::{HeaderName, HeaderValue};
use octelium_http::Headers;
use octelium_telemetry::{Sampler, otlp::SpanContext};

use crate::{exchange::Id, hex, random::Random};

/// The header with the request's id, which a trusted proxy or the gateway gives.
pub const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// The header with the id of the request's record, which neither a proxy nor an upstream can set.
const OWN_ID: HeaderName = HeaderName::from_static("x-octelium-request-id");
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The longest request id.
const REQUEST_ID_BYTES_MAX: usize = 128;
/// W3C Trace Context §3.3.1.1.
const STATE_MEMBERS_MAX: usize = 32;
const SAMPLED: u8 = 0x01;
/// Level 2: the trace's id is random.
const RANDOM: u8 = 0x02;

/// The ids of one request.
#[derive(Debug, Clone)]
pub struct Trace {
    /// Given by a trusted proxy. Without it, the exchange's own id is used.
    request_id: Option<Box<[u8]>>,
    /// The id of the whole trace.
    pub trace_id: u128,
    /// The id of the gateway's span.
    pub span_id: u64,
    /// The id of the caller's span, if it sent one.
    pub parent_id: Option<u64>,
    flags: u8,
    state: Option<Box<HeaderValue>>,
}

impl Trace {
    /// Continues the caller's trace, or starts one. `is_trusted`: whether the peer may set the request's id.
    pub fn of(headers: &Headers, is_trusted: bool, random: &Random) -> Self {
        let named = || headers.get_one(REQUEST_ID.as_str()).filter(|id| is_request_id(id));
        let request_id = if is_trusted { named().map(Box::from) } else { None };
        let span_id = random.next();
        match headers.get_one(TRACEPARENT.as_str()).and_then(Parent::parse) {
            Some(parent) => Self {
                request_id,
                trace_id: parent.trace_id,
                span_id,
                parent_id: Some(parent.span_id),
                flags: parent.flags,
                state: state(headers).map(Box::new),
            },
            // Sampled unless a sampler says otherwise. Without the flag, tracers behind us would record nothing.
            None => Self {
                request_id,
                trace_id: u128::from(random.next()) << 64 | u128::from(random.next()),
                span_id,
                parent_id: None,
                flags: SAMPLED | RANDOM,
                state: None,
            },
        }
    }

    /// The same trace with the flag that `sampler` gives it.
    pub fn sampled_by(mut self, sampler: Sampler) -> Self {
        let is_sampled = sampler.samples(self.trace_id, self.parent_id.map(|_| self.is_sampled()));
        self.flags = if is_sampled { self.flags | SAMPLED } else { self.flags & !SAMPLED };
        self
    }

    /// Whether the upstream is told to record the trace.
    pub fn is_sampled(&self) -> bool {
        self.flags & SAMPLED != 0
    }

    /// The gateway's server span.
    pub fn context(&self) -> SpanContext {
        SpanContext { trace_id: self.trace_id, span_id: self.span_id, flags: self.flags }
    }

    /// The `tracestate`, or an empty text.
    pub fn state(&self) -> &str {
        self.state.as_ref().and_then(|state| state.to_str().ok()).unwrap_or_default()
    }

    /// The id of the span for the step at `index` of the timeline. It is as random as that of the server span.
    pub fn child_id(&self, index: usize) -> u64 {
        const ODD_STRIDE: u64 = 0x9e37_79b9_7f4a_7c15;
        self.span_id.wrapping_add(ODD_STRIDE.wrapping_mul(index as u64 + 1)).max(1)
    }

    /// Makes the span of another attempt the upstream's parent, unless a header rule has removed or replaced the trace.
    pub fn set_parent(&self, step: usize, headers: &mut Headers) {
        let parent = self.parent(self.child_id(step));
        if headers.get_one(TRACEPARENT.as_str()).is_some_and(|sent| sent.starts_with(&parent[..36])) {
            headers.remove(TRACEPARENT);
            headers.append_own(&TRACEPARENT, parent);
        }
    }

    /// The request's id, if a trusted proxy gave one.
    pub fn given_request_id(&self) -> Option<&str> {
        self.request_id.as_ref().and_then(|id| std::str::from_utf8(id).ok())
    }

    /// Forgets those of the caller's values that must not travel on.
    #[inline]
    pub(crate) fn forget(&mut self, is_secret: impl Fn(&[u8]) -> bool) {
        self.request_id.take_if(|id| is_secret(id));
        self.state.take_if(|state| is_secret(state.as_bytes()));
    }

    /// Sets the headers that the upstream gets, in place of the caller's. Its parent is the span of `step`, or the
    /// server span if steps have no spans.
    pub fn set_request_headers(&self, id: Id, step: Option<usize>, headers: &mut Headers) {
        headers.remove(REQUEST_ID.as_str());
        headers.remove(TRACEPARENT.as_str());
        headers.remove(TRACESTATE.as_str());
        self.append_request_id(id, headers);
        let parent = self.parent_for(step);
        headers.append_own(&TRACEPARENT, parent);
        if let Some(state) = &self.state {
            headers.append(&TRACESTATE, state);
        }
    }

    /// Sets the ids that the caller gets. Upstreams' and plugins' `X-Octelium-*` headers have been removed by now.
    pub fn set_response_headers(&self, id: Id, headers: &mut Headers) {
        let digits = id.digits();
        if !headers.contains_key(REQUEST_ID.as_str()) {
            headers.append_own(&REQUEST_ID, self.request_id.as_deref().unwrap_or(digits.as_flattened()));
        }
        headers.append_own(&OWN_ID, digits.as_flattened());
    }

    /// The id that an upstream has given the request, from its response. One that repeats the id or the `credential` that
    /// it was sent doesn't count.
    #[inline]
    pub(crate) fn upstream_id(&self, id: Id, headers: &Headers, credential: Option<&HeaderValue>) -> Option<Box<str>> {
        let is_new = |value: &&[u8]| {
            let secret = credential.and_then(|sent| sent.as_bytes().rsplit(|byte| *byte == b' ').next());
            let has_secret = secret.is_some_and(|it| it.len() > 3 && memchr::memmem::find(value, it).is_some());
            let is_echo = *value == self.request_id.as_deref().unwrap_or(id.digits().as_flattened());
            is_request_id(value) && !is_echo && !has_secret
        };
        // With literal names, a header that is missing costs the test of one bit.
        let values = [
            headers.get("x-request-id"),
            headers.get("request-id"),
            headers.get("x-amzn-requestid"),
            headers.get("apim-request-id"),
            headers.get("x-octelium-request-id"),
        ];
        std::str::from_utf8(values.into_iter().flatten().find(is_new)?).ok().map(Box::from)
    }

    /// Adds `X-Request-Id`, unless there is one.
    pub(crate) fn add_request_id(&self, id: Id, headers: &mut Headers) {
        if !headers.contains_key(REQUEST_ID.as_str()) {
            self.append_request_id(id, headers);
        }
    }

    fn append_request_id(&self, id: Id, headers: &mut Headers) {
        headers.append_with(&REQUEST_ID, |value| match &self.request_id {
            Some(given) => value.extend_from_slice(given),
            None => value.extend_from_slice(id.digits().as_flattened()),
        });
    }

    /// The trace's id in two halves, the higher one first.
    #[allow(clippy::cast_possible_truncation, reason = "the lower half is what is wanted")]
    pub fn trace_halves(&self) -> (u64, u64) {
        ((self.trace_id >> 64) as u64, self.trace_id as u64)
    }

    /// The `traceparent` that names the span of `step`, or the server span if steps have no spans.
    pub(crate) fn parent_for(&self, step: Option<usize>) -> [u8; 55] {
        self.parent(step.map_or(self.span_id, |step| self.child_id(step)))
    }

    fn parent(&self, span_id: u64) -> [u8; 55] {
        let mut text = *b"00-00000000000000000000000000000000-0000000000000000-00";
        let (high, low) = self.trace_halves();
        text[3..19].copy_from_slice(&hex::digits(high));
        text[19..35].copy_from_slice(&hex::digits(low));
        text[36..52].copy_from_slice(&hex::digits(span_id));
        text[54] += self.flags & (SAMPLED | RANDOM);
        text
    }
}

fn is_request_id(bytes: &[u8]) -> bool {
    (1..=REQUEST_ID_BYTES_MAX).contains(&bytes.len())
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:/+=@~".contains(byte))
}

#[derive(Debug, PartialEq, Eq)]
struct Parent {
    trace_id: u128,
    span_id: u64,
    flags: u8,
}

impl Parent {
    /// `version-trace_id-span_id-flags` in lower-case hexadecimal; later versions may have more after it.
    fn parse(text: &[u8]) -> Option<Self> {
        let (head, rest) = text.split_at_checked(55)?;
        let dashes = [2, 35, 52].iter().all(|at| head[*at] == b'-');
        let version = number(&head[..2])?;
        let is_whole = if version == 0 { rest.is_empty() } else { rest.is_empty() || rest[0] == b'-' };
        let (trace_id, span_id) = (number(&head[3..35])?, u64::try_from(number(&head[36..52])?).ok()?);
        let flags = u8::try_from(number(&head[53..])?).ok()?;
        if !dashes || version == 0xff || !is_whole || trace_id == 0 || span_id == 0 {
            return None;
        }
        // What the other flags mean isn't known, so they aren't passed on.
        Some(Self { trace_id, span_id, flags: flags & (SAMPLED | RANDOM) })
    }
}

fn number(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number, digit| {
        let digit = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return None,
        };
        Some(number << 4 | u128::from(digit))
    })
}

/// All `tracestate` headers as one; `None` if one member is wrong, as nobody could tell what was meant.
fn state(headers: &Headers) -> Option<HeaderValue> {
    let mut joined = String::new();
    for value in headers.get_all(TRACESTATE.as_str()) {
        if !joined.is_empty() {
            joined.push(',');
        }
        joined.push_str(std::str::from_utf8(value).ok()?);
    }
    if is_state(&joined) { HeaderValue::from_str(&joined).ok() } else { None }
}

fn is_state(text: &str) -> bool {
    let members = text.split(',').map(|member| member.trim_matches([' ', '\t'])).filter(|member| !member.is_empty());
    let mut keys: Vec<&str> = Vec::new();
    for member in members {
        let Some((key, value)) = member.split_once('=') else { return false };
        if !is_key(key) || !is_value(value) || keys.contains(&key) || keys.len() == STATE_MEMBERS_MAX {
            return false;
        }
        keys.push(key);
    }
    !keys.is_empty()
}

fn is_key(key: &str) -> bool {
    let is_first = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    key.len() <= 256
        && key.bytes().next().is_some_and(is_first)
        && key.bytes().all(|byte| is_first(byte) || b"_-*/@".contains(&byte))
}

fn is_value(value: &str) -> bool {
    (1..=256).contains(&value.len())
        && !value.ends_with(' ')
        && value.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b',' && byte != b'=')
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
    const SPAN: &str = "00f067aa0ba902b7";

    fn headers(lines: &[(&'static str, &str)]) -> Headers {
        let mut headers = Headers::new();
        for (name, value) in lines {
            headers.append(HeaderName::from_static(name), &HeaderValue::from_str(value).expect("a value"));
        }
        headers
    }

    fn text<'h>(headers: &'h Headers, name: &str) -> &'h str {
        std::str::from_utf8(headers.get_one(name).expect("one value")).expect("text")
    }

    #[test]
    fn a_parent_has_one_form() {
        let good = |version: &str, flags: &str, rest: &str| format!("{version}-{TRACE}-{SPAN}-{flags}{rest}");
        for (text, flags) in [
            (good("00", "01", ""), Some(1)),
            (good("00", "00", ""), Some(0)),
            (good("00", "03", ""), Some(3)),
            (good("00", "ff", ""), Some(3)),
            (good("01", "01", ""), Some(1)),
            (good("cc", "01", "-what-comes-later"), Some(1)),
            (good("cc", "01", "."), None),
            (good("00", "01", "-more"), None),
            (good("00", "01", " "), None),
            (good("ff", "01", ""), None),
            (good("0", "01", ""), None),
            (good("00", "1", ""), None),
            (good("00", "0x", ""), None),
            (good("00", "01", "").to_uppercase(), None),
            (good("00", "01", "").replace('-', "_"), None),
            (format!("00-{}-{SPAN}-01", "0".repeat(32)), None),
            (format!("00-{TRACE}-{}-01", "0".repeat(16)), None),
            (format!("00-{}-{SPAN}-01", &TRACE[1..]), None),
            (String::new(), None),
        ] {
            let parent = Parent::parse(text.as_bytes());
            assert_eq!(parent.as_ref().map(|parent| parent.flags), flags, "{text}");
            if let Some(parent) = parent {
                assert_eq!(format!("{:032x} {:016x}", parent.trace_id, parent.span_id), format!("{TRACE} {SPAN}"));
            }
        }
    }

    #[test]
    fn a_state_is_kept_whole_or_not_at_all() {
        let many = |count: usize| (0..count).map(|n| format!("k{n}=v")).collect::<Vec<_>>().join(",");
        for (text, is_kept) in [
            ("congo=t61rcWkgMzE".to_owned(), true),
            ("congo=t61rcWkgMzE,rojo=00f067aa0ba902b7".to_owned(), true),
            ("a=1 , , b=2".to_owned(), true),
            ("fw529a3039@dt=x".to_owned(), true),
            ("1a=x".to_owned(), true),
            (many(32), true),
            (many(33), false),
            ("a=1,a=2".to_owned(), false),
            ("A=1".to_owned(), false),
            ("a".to_owned(), false),
            ("a=".to_owned(), false),
            ("=1".to_owned(), false),
            ("a=b=c".to_owned(), false),
            ("a b=c".to_owned(), false),
            (format!("{}=1", "a".repeat(257)), false),
            (format!("a={}", "b".repeat(257)), false),
            (",".to_owned(), false),
        ] {
            assert_eq!(is_state(&text), is_kept, "{text}");
        }
        let several = headers(&[("tracestate", "a=1"), ("tracestate", "b=2")]);
        assert_eq!(state(&several).expect("a state"), "a=1,b=2");
        assert_eq!(state(&headers(&[("tracestate", "a=1"), ("tracestate", "a=2")])), None);
    }

    #[test]
    fn a_trace_is_continued_with_a_span_of_its_own() {
        let random = Random::default();
        let parent = format!("00-{TRACE}-{SPAN}-01");
        let received = headers(&[("traceparent", &parent), ("tracestate", "a=1"), ("x-request-id", "theirs")]);
        let trace = Trace::of(&received, false, &random);
        let mut sent = received.clone();
        trace.set_request_headers(Id(1, 2), None, &mut sent);
        assert_eq!(text(&sent, "traceparent"), format!("00-{TRACE}-{:016x}-01", trace.span_id));
        assert_eq!((text(&sent, "tracestate"), trace.parent_id), ("a=1", Some(0x00f0_67aa_0ba9_02b7)));
        assert_eq!(text(&sent, "x-request-id"), Id(1, 2).to_string());
        assert_eq!(Trace::of(&received, true, &random).given_request_id(), Some("theirs"));

        for received in [
            headers(&[("tracestate", "a=1")]),
            headers(&[("traceparent", &parent), ("traceparent", &parent), ("tracestate", "a=1")]),
        ] {
            let mut sent = received.clone();
            let trace = Trace::of(&received, true, &random);
            trace.set_request_headers(Id(1, 2), None, &mut sent);
            assert_eq!(text(&sent, "traceparent"), format!("00-{:032x}-{:016x}-03", trace.trace_id, trace.span_id));
            assert!(trace.trace_id != 0 && sent.get("tracestate").is_none());
        }
    }

    proptest::proptest! {
        /// The SDK's propagator finds the same parent in a header that may be damaged in one place, and reads ours.
        /// Unlike the specification and us, it also takes ids that are too short, so none is.
        #[test]
        fn the_sdk_agrees(trace_id: u128, span_id: u64, flags in 0..2_u8, at in 2..90_usize, wrong in "[0gA_-]") {
            use opentelemetry::{propagation::TextMapPropagator, trace::TraceContextExt};
            let of_sdk = |parent: &str| {
                let carrier = std::collections::HashMap::from([("traceparent".to_owned(), parent.to_owned())]);
                let context = opentelemetry_sdk::propagation::TraceContextPropagator::new().extract(&carrier);
                let found = context.span().span_context().clone();
                let ids = (u128::from_be_bytes(found.trace_id().to_bytes()), u64::from_be_bytes(found.span_id().to_bytes()));
                found.is_valid().then_some((ids, found.is_sampled()))
            };
            let mut parent = format!("00-{trace_id:032x}-{span_id:016x}-{flags:02x}");
            if at < parent.len() - 2 {
                parent.replace_range(at..=at, &wrong);
            }
            let mut sent = headers(&[("traceparent", &parent)]);
            let trace = Trace::of(&sent, false, &Random::default());
            proptest::prop_assert_eq!(trace.parent_id.map(|id| ((trace.trace_id, id), trace.is_sampled())), of_sdk(&parent));
            trace.set_request_headers(Id(1, 2), None, &mut sent);
            let expected = ((trace.trace_id, trace.span_id), trace.is_sampled());
            proptest::prop_assert_eq!(of_sdk(text(&sent, "traceparent")), Some(expected));
        }

        /// What is sent on can be read again, whatever was received.
        #[test]
        fn anything_is_survived(parent in "[0-9a-f-]{50,60}|.{0,80}", state in "[a-z=, ]{0,40}|.{0,80}", id in ".{0,140}") {
            let mut received = Headers::new();
            for (name, text) in [(TRACEPARENT, &parent), (TRACESTATE, &state), (REQUEST_ID, &id)] {
                if let Ok(value) = HeaderValue::from_bytes(text.as_bytes()) {
                    received.append(&name, &value);
                }
            }
            let trace = Trace::of(&received, true, &Random::default());
            trace.set_request_headers(Id(1, 2), None, &mut received);
            let again = Trace::of(&received, true, &Random::default());
            proptest::prop_assert_eq!((again.trace_id, again.parent_id), (trace.trace_id, Some(trace.span_id)));
            proptest::prop_assert_eq!(again.state, trace.state);
        }
    }

    #[test]
    fn a_request_id_is_short_and_plain() {
        for (text, is_taken) in [
            ("0af7651916cd43dd", true),
            ("a/b:c_d.e+f=@~-", true),
            ("", false),
            ("a b", false),
            ("a,b", false),
            ("\"a\"", false),
            (&"a".repeat(129), false),
        ] {
            let received = headers(&[("x-request-id", text)]);
            let trace = Trace::of(&received, true, &Random::default());
            assert_eq!(trace.given_request_id().is_some(), is_taken, "{text}");
        }
        let twice = headers(&[("x-request-id", "a"), ("x-request-id", "b")]);
        assert_eq!(Trace::of(&twice, true, &Random::default()).given_request_id(), None);
    }
}
