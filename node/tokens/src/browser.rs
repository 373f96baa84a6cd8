//! What a browser holds for the gateway: cookies, and the sealed messages that carry a log-in from the domain to a Service's host.

use aws_lc_rs::{digest, rand};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use cookie::{Cookie, SameSite, time::Duration};
use octelium_api::{core::session::Status, login::is_owed};
use serde::{Deserialize, Serialize};

use crate::sealer::Sealer;

/// The Session's cookie on a Service's host. The names of all others begin with it.
pub const HOST_COOKIE: &str = "__Host-octelium";
/// The Session's cookie on the domain.
pub const LOGIN_COOKIE: &str = "__Host-octelium-login";
/// A random value that ties the steps of a log-in to one browser.
pub const NONCE_COOKIE: &str = "__Host-octelium-nonce";
/// A return address that is too long for a URL.
pub const RETURN_COOKIE: &str = "__Host-octelium-return";

const TICKET_SECONDS: i64 = 60;

/// The value of a `Set-Cookie` header. Without `life_seconds`, it lasts until the browser closes.
pub fn set_cookie(name: &str, value: &str, life_seconds: Option<i64>) -> String {
    let mut cookie =
        Cookie::build((name, value)).path("/").secure(true).http_only(true).same_site(SameSite::Lax).build();
    cookie.set_max_age(life_seconds.map(Duration::seconds));
    cookie.to_string()
}

/// The names and values in a `Cookie` header, each with its whole pair.
#[inline]
pub fn cookies(header: &[u8]) -> impl Iterator<Item = (&[u8], &[u8], &[u8])> {
    let mut from = 0;
    memchr::memchr_iter(b';', header).chain([header.len()]).map(move |to| {
        let pair = &header[std::mem::replace(&mut from, to + 1)..to];
        let (name, value) = pair.split_at(memchr::memchr(b'=', pair).unwrap_or(pair.len()));
        (name.trim_ascii(), value.get(1..).unwrap_or_default().trim_ascii(), pair)
    })
}

/// The first cookie of this name that has a value.
#[inline]
pub fn find_cookie<'h>(headers: impl Iterator<Item = &'h [u8]>, name: &str) -> Option<&'h [u8]> {
    let found = headers.flat_map(cookies).find(|(is, value, _)| *is == name.as_bytes() && !value.is_empty());
    found.map(|(_, value, _)| value)
}

/// 256 random bits, in 43 characters.
pub fn random() -> String {
    let mut bytes = [0; 32];
    rand::fill(&mut bytes).expect("aws-lc ends the process if it has no random numbers");
    URL_SAFE_NO_PAD.encode(bytes)
}

/// A value that follows from `secret`, and reveals neither it nor the values for other purposes.
pub fn derive(purpose: &str, secret: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(digest::digest(&digest::SHA256, &[purpose.as_bytes(), b"\0", secret].concat()))
}

/// What stands for the nonce cookie in sealed messages and Sessions.
pub fn browser_id(nonce: &[u8]) -> String {
    derive("browser", nonce)
}

/// What a Session's cookie says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionCookie {
    /// The Session's uid.
    pub session: u128,
    /// A node whose views are older than this log index must catch up before it refuses the cookie.
    pub index: u64,
    /// The Session's `stepUps` when the cookie was made.
    #[serde(default)]
    pub step_ups: u32,
    /// Its AAL then; 0 if it owed a factor.
    #[serde(default)]
    pub level: u8,
}

fn level(status: &Status) -> u8 {
    let proof = status.proof.as_ref().filter(|_| !is_owed(status.authenticator_action()));
    proof.and_then(|proof| proof.aal.try_into().ok()).unwrap_or_default()
}

impl SessionCookie {
    pub fn new(session: u128, index: u64, status: Option<&Status>) -> Self {
        Self { session, index, step_ups: status.map_or(0, |status| status.step_ups), level: status.map_or(0, level) }
    }

    /// Whether it would gain from a later step-up, although it may have been stolen before that. One that only renewed the
    /// level matters only where the proof's age counts, so pages that are open elsewhere keep working.
    #[inline]
    pub fn is_outdated(self, status: &Status, counts_age: bool) -> bool {
        self.step_ups < status.step_ups && (counts_age || self.level != level(status))
    }

    /// Seals it for one host of one Service; `service_uid` is empty for the domain. The key is that of the Session's start,
    /// which is kept as long as the Session.
    pub fn seal(self, sealer: &Sealer, service_uid: &str, host: &str, began_unix: i64) -> String {
        let state =
            [&self.session.to_be_bytes()[..], &self.index.to_be_bytes(), &self.step_ups.to_be_bytes(), &[self.level]]
                .concat();
        sealer.seal(&Self::binding(service_uid, host), &state, began_unix)
    }

    pub fn open(sealer: &Sealer, service_uid: &str, host: &str, text: &[u8]) -> Option<Self> {
        let state = sealer.open(&Self::binding(service_uid, host), text)?;
        let (session, rest) = state.split_first_chunk()?;
        let (index, rest) = rest.split_first_chunk()?;
        // Older cookies end here.
        let [step_ups @ .., level] = <[u8; 5]>::try_from(rest).unwrap_or_default();
        let (session, index) = (u128::from_be_bytes(*session), u64::from_be_bytes(*index));
        Some(Self { session, index, step_ups: u32::from_be_bytes(step_ups), level })
    }

    fn binding(service_uid: &str, host: &str) -> Vec<u8> {
        ["cookie", service_uid, host].join(" ").into_bytes()
    }
}

/// A host's request for the Session of the browser that brings it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handshake {
    /// The host that asks.
    pub host: String,
    /// Set if it is the host of a route.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub route: Option<AtRoute>,
    /// The [`browser_id`] at that host.
    pub browser: String,
    /// How often it has started over.
    pub tries: u8,
    /// The host of the page that the person opened, unless it is `host`.
    pub home: Option<String>,
    pub target: Target,
    /// The hosts of `alsoLogInTo` that come after `host`.
    pub rest: Vec<String>,
}

/// The route that asks. Other Gateways and other owners may have the same host name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AtRoute {
    /// The number of its Gateway's port on the nodes.
    pub local_port: u16,
    /// Its team or Kubernetes namespace, for which the cookie is sealed in place of a Service.
    pub owner: String,
    /// The name of its Service, which says how strong the log-in must be.
    pub service: String,
}

/// The path and query of the page that the person opened.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    #[default]
    Root,
    Is(String),
    /// It waits in [`RETURN_COOKIE`]. With this digest, a tab can't get another tab's address.
    InCookie(String),
}

impl Handshake {
    pub fn seal(&self, sealer: &Sealer, now_unix: i64) -> String {
        sealer.pack("handshake", self, now_unix)
    }

    /// It doesn't expire: it grants nothing, and a log-in page may stay open for days.
    pub fn open(sealer: &Sealer, text: &str) -> Option<Self> {
        sealer.unpack("handshake", text)
    }
}

/// The domain's response to a [`Handshake`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    pub handshake: Handshake,
    pub cookie: SessionCookie,
    /// That of the page's URL, without `#`.
    pub fragment: String,
    pub made_unix: i64,
}

impl Ticket {
    pub fn seal(&self, sealer: &Sealer) -> String {
        sealer.pack("ticket", self, self.made_unix)
    }

    pub fn open(sealer: &Sealer, text: &str) -> Option<Self> {
        sealer.unpack("ticket", text)
    }

    pub fn is_expired(&self, now_unix: i64) -> bool {
        now_unix > self.made_unix.saturating_add(TICKET_SECONDS)
    }
}

/// The origin of one of the cluster's hosts: it has the port of `public_url`.
pub fn origin_of(host: &str, public_url: &str) -> String {
    let port = octelium_api::origin::Origin::parse(public_url).and_then(|origin| origin.port);
    origin_at(host, port.unwrap_or(443))
}

/// The origin of a host at a port with TLS.
pub fn origin_at(host: &str, port: u16) -> String {
    if port == 443 { format!("https://{host}") } else { format!("https://{host}:{port}") }
}
