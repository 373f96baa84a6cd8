//! `Forwarded` and its relatives for upstreams that want them (RFC 7239), whether or not they may know who calls.

use std::{
    hash::{BuildHasher, RandomState},
    rc::Rc,
    sync::LazyLock,
};

use http::{HeaderName, HeaderValue};
use octelium_actors::router::HeaderRules;
use octelium_api::origin;
use octelium_http::Headers;

use crate::{exchange::Request, hex};

/// The address that stands for every caller.
const PLACEHOLDER_ADDRESS: &str = "10.0.0.1";

/// The longest name in DNS.
const HOST_BYTES_MAX: usize = 253;

const FORWARDED: HeaderName = http::header::FORWARDED;
const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_FORWARDED_PREFIX: HeaderName = HeaderName::from_static("x-forwarded-prefix");
const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Whether a header of this name (lower case, with hyphens) tells where a request came from.
pub fn is_forwarded(name: &[u8]) -> bool {
    matches!(name.first(), Some(b'x' | b'f'))
        && matches!(
            name,
            b"forwarded"
                | b"x-real-ip"
                | b"x-forwarded-for"
                | b"x-forwarded-host"
                | b"x-forwarded-proto"
                | b"x-forwarded-port"
                | b"x-forwarded-server"
                | b"x-forwarded-prefix"
                | b"x-forwarded-uri"
                | b"x-forwarded-scheme"
        )
}

/// A proxy's `X-Forwarded-Host` and `X-Forwarded-Port`.
pub(crate) struct ForwardedHost {
    host: String,
    port: Option<u16>,
}

impl ForwardedHost {
    /// Reads what the last proxy has written. The request's own host and `port` stand in for what is missing or invalid.
    #[inline(never)]
    pub(crate) fn read(request: &octelium_http::Request, port: Option<u16>) -> Option<Rc<Self>> {
        let last = |name: &'static str| {
            let line = str::from_utf8(request.headers.get_all(name).last()?).ok()?;
            line.rsplit(',').next().map(str::trim)
        };
        let authority = last("x-forwarded-host").and_then(origin::split_port);
        let authority = authority.filter(|(host, _)| host.len() <= HOST_BYTES_MAX && origin::is_host(host));
        let number = last("x-forwarded-port").and_then(|text| text.parse::<u16>().ok()).filter(|number| *number > 0);

        // Callers don't write a default port.
        let written = number.filter(|number| !matches!(number, 80 | 443));
        let (host, port) = match authority {
            Some((host, own)) => (host, own.or(written)),
            None if number.is_some() && written != port => (request.host.as_str(), written),
            None => return None,
        };
        Some(Rc::new(Self { host: host.to_ascii_lowercase(), port }))
    }
}

/// The host and port in the caller's URL.
#[derive(Clone, Copy)]
pub(crate) struct PublicHost<'a> {
    pub host: &'a str,
    pub port: Option<u16>,
}

impl<'a> PublicHost<'a> {
    #[inline]
    pub(crate) fn of(request: &'a Request, rules: Option<&HeaderRules>) -> Self {
        Self::forwarded(request, rules).unwrap_or(Self { host: &request.host, port: request.port })
    }

    /// That of `egress`, or a trusted proxy's if the rules ask for that.
    /// Many load balancers pass on what the caller has written in these headers.
    #[inline]
    pub(crate) fn forwarded(request: &'a Request, rules: Option<&HeaderRules>) -> Option<Self> {
        if let Some(host) = &request.egress {
            return Some(Self { host, port: None });
        }
        let ForwardedHost { host, port } = request.forwarded_host.as_deref()?;
        rules?.uses_forwarded_host.then_some(Self { host, port: *port })
    }
}

/// Sets the headers without telling who calls: protocol, host and port are those that callers use, addresses are
/// placeholders. `number` differs for each request. The caller's own headers were removed before.
pub fn obfuscate(headers: &mut Headers, host: &str, port: Option<u16>, is_https: bool, number: u64) {
    headers.append_with(&FORWARDED, |value| {
        value.extend_from_slice(b"for=_octelium-");
        value.extend_from_slice(&hex::digits(number)[..8]);
        value.extend_from_slice(by(is_https).as_bytes());
        forwarded_host(value, host, port);
    });
    headers.append_with(&X_FORWARDED_HOST, |value| authority(value, host, port));
    if let Some(port) = port {
        headers.append_with(&X_FORWARDED_PORT, |value| decimal(value, port));
    }
    headers.extend(if is_https { &FIXED_HEADERS.https } else { &FIXED_HEADERS.http });
}

/// What an upstream is told that may know who calls.
pub struct Caller<'a> {
    /// Its address.
    pub ip: &'a str,
    /// Whether it uses https.
    pub is_https: bool,
    /// The host that it asked.
    pub host: &'a str,
    /// The port that it wrote behind that.
    pub port: Option<u16>,
    /// The prefix of the path that the upstream doesn't get.
    pub prefix: &'a str,
}

/// Sets the headers to the real values. The caller's own headers were removed before.
pub fn set(headers: &mut Headers, caller: &Caller<'_>) {
    let Caller { ip, is_https, host, port, prefix } = *caller;
    let proto = if is_https { "https" } else { "http" };
    headers.append_with(&FORWARDED, |value| {
        // An IPv6 address needs quotes and brackets (RFC 7239 §6).
        let (open, close) = if ip.contains(':') { ("\"[", "]\"") } else { ("", "") };
        for part in ["for=", open, ip, close, ";proto=", proto, ";host="] {
            value.extend_from_slice(part.as_bytes());
        }
        forwarded_host(value, host, port);
    });
    for name in [&X_FORWARDED_FOR, &X_REAL_IP] {
        headers.append_with(name, |value| value.extend_from_slice(ip.as_bytes()));
    }
    headers.append(&X_FORWARDED_PROTO, &HeaderValue::from_static(proto));
    headers.append_with(&X_FORWARDED_HOST, |value| authority(value, host, port));
    let port = port.unwrap_or(if is_https { 443 } else { 80 });
    headers.append_with(&X_FORWARDED_PORT, |value| decimal(value, port));
    if !prefix.is_empty() {
        headers.append_with(&X_FORWARDED_PREFIX, |value| value.extend_from_slice(prefix.as_bytes()));
    }
}

/// Host and port as they stand in `Host`.
#[inline]
pub fn authority(value: &mut Vec<u8>, host: &str, port: Option<u16>) {
    value.extend_from_slice(host.as_bytes());
    if let Some(port) = port {
        value.push(b':');
        decimal(value, port);
    }
}

fn decimal(value: &mut Vec<u8>, number: u16) {
    value.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Writes the host in `Forwarded`. With a colon it isn't a token, and needs quotes.
fn forwarded_host(value: &mut Vec<u8>, host: &str, port: Option<u16>) {
    if port.is_none() && !host.as_bytes().contains(&b':') {
        return value.extend_from_slice(host.as_bytes());
    }
    value.push(b'"');
    authority(value, host, port);
    value.push(b'"');
}

/// What is the same for all callers.
struct FixedHeaders {
    http: Headers,
    https: Headers,
}

static FIXED_HEADERS: LazyLock<FixedHeaders> = LazyLock::new(|| {
    let lines = |proto: &'static str| {
        let address = HeaderValue::from_static(PLACEHOLDER_ADDRESS);
        let proto = HeaderValue::from_static(proto);
        [(&X_FORWARDED_PROTO, &proto), (&X_FORWARDED_FOR, &address), (&X_REAL_IP, &address)].into_iter().collect()
    };
    FixedHeaders { http: lines("http"), https: lines("https") }
});

/// The part of `Forwarded` from `by`, an obfuscated name of this process, up to the host.
fn by(is_https: bool) -> &'static str {
    static BY: LazyLock<[String; 2]> = LazyLock::new(|| {
        let id = RandomState::new().hash_one("by") & 0xff_ffff;
        ["http", "https"].map(|proto| format!(";by=_octelium-{id:06x};proto={proto};host="))
    });
    &BY[usize::from(is_https)]
}
