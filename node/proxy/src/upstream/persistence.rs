//! `upstream.affinity`: the caller holds its endpoints in a sealed cookie or header, so no node stores anything.
//!
//! The text has a pin for each upstream, the newest first. Paths with different upstreams can therefore share a cookie's name.

use std::{rc::Rc, sync::Arc};

use http::header;
use octelium_actors::router::{
    Delivery, Route,
    affinity::{Affinity, Carrier, SameSite},
    share,
};
use octelium_http::Headers;
use octelium_tokens::{browser, sealer::Sealer};
use smallvec::SmallVec;

use crate::{Now, RouteContext, exchange::Request};

const BINDING: &[u8] = b"affinity";
const PINS_MAX: usize = 8;
const PIN_BYTES: usize = 40;
/// A browser sends a cookie of the name for each of its paths and domains.
const TEXTS_MAX: usize = 4;
/// How often a busy caller gets a new text within `idleTimeout`.
const RENEWALS: u64 = 10;

/// Where a caller's requests to one upstream go.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Pin {
    upstream: u64,
    /// Orders the endpoints, so that all nodes and concurrent requests agree on the next one.
    key: u64,
    /// Comes before that order, unless it is 0.
    endpoint: u64,
    began_unix: u64,
    used_unix: u64,
}

impl Pin {
    fn read(bytes: &[u8; PIN_BYTES]) -> Self {
        let [upstream, key, endpoint, began_unix, used_unix] =
            std::array::from_fn(|at| u64::from_be_bytes(bytes.as_chunks::<8>().0[at]));
        Self { upstream, key, endpoint, began_unix, used_unix }
    }

    fn bytes(self) -> impl Iterator<Item = u8> {
        [self.upstream, self.key, self.endpoint, self.began_unix, self.used_unix].into_iter().flat_map(u64::to_be_bytes)
    }

    fn is_live(self, affinity: &Affinity, now_unix: u64) -> bool {
        // The last use may be later than the noted one.
        let idle = affinity.idle_seconds.map(|idle| idle + idle / RENEWALS);
        affinity.timeout_seconds.is_none_or(|timeout| now_unix <= self.began_unix + timeout)
            && idle.is_none_or(|idle| now_unix <= self.used_unix + idle)
    }
}

/// The pins that a request brings.
struct Held {
    pins: Vec<Pin>,
    /// That of the configuration.
    upstream: u64,
    /// Whether the key that has sealed the first text is being replaced.
    is_stale: bool,
    now_unix: u64,
}

impl Held {
    fn read(request: &Request, route: &Route, affinity: &Affinity, sealer: &Sealer) -> Self {
        let texts: SmallVec<&[u8], TEXTS_MAX> = match &affinity.carrier {
            Carrier::Header(name) => request.headers.get(name).into_iter().collect(),
            Carrier::Cookie(cookie) => {
                let all = request.headers.get_all("cookie").flat_map(browser::cookies);
                all.filter(|(name, ..)| *name == cookie.name.as_bytes())
                    .map(|(_, text, _)| text)
                    .take(TEXTS_MAX)
                    .collect()
            }
        };
        let now = Now::at(request.started).unix;
        let (mut pins, mut is_stale) = (Vec::<Pin>::new(), false);
        for text in texts {
            let Some(state) = sealer.open(BINDING, text) else { continue };
            is_stale |= pins.is_empty() && sealer.seal(BINDING, &state, now).as_bytes() != text;
            for pin in state.as_chunks::<PIN_BYTES>().0.iter().map(Pin::read) {
                if pins.iter().all(|known| known.upstream != pin.upstream) {
                    pins.push(pin);
                }
            }
        }
        // The rules of one owner move between Services, and keep their callers.
        let owner = route.routing.as_ref().map_or(&route.uid, |routing| &routing.owner);
        Self { pins, upstream: affinity.upstream ^ share::key(owner), is_stale, now_unix: now.unsigned_abs() }
    }

    fn position(&self, affinity: &Affinity) -> Option<usize> {
        self.pins.iter().position(|pin| pin.upstream == self.upstream && pin.is_live(affinity, self.now_unix))
    }
}

/// The place of the caller's pin for this upstream among all of its pins, if it has one.
pub(crate) fn position(request: &Request, route: &Route, affinity: &Affinity, sealer: &Sealer) -> Option<usize> {
    Held::read(request, route, affinity, sealer).position(affinity)
}

/// How the endpoint that has responded was chosen.
#[derive(Clone, Copy)]
pub(crate) struct Served {
    pub endpoint: u64,
    /// The one that the pin leads to while all are well.
    pub preferred: u64,
}

/// The affinity of one request.
pub(crate) struct Persistence {
    affinity: Arc<Affinity>,
    sealer: Rc<Sealer>,
    held: Held,
    pin: Pin,
    /// Whether the request came with `pin`.
    pub is_known: bool,
    /// Those of the cookie's attributes that depend on the request.
    attributes: [&'static str; 2],
    pub served: Option<Served>,
}

impl Persistence {
    #[inline(never)]
    pub fn begin(cx: RouteContext<'_>, request: &Request, affinity: &Arc<Affinity>) -> Box<Self> {
        let sealer = cx.proxy.token_verifier.sealer(cx.routes);
        let held = Held::read(request, cx.route, affinity, &sealer);
        let known = held.position(affinity).map(|at| held.pins[at]);
        let pin = known.unwrap_or_else(|| {
            // Another configuration may have the same endpoints.
            let has_expired = held.pins.iter().any(|pin| pin.upstream == held.upstream);
            let other = held.pins.first().filter(|_| !has_expired);
            let (key, endpoint) = other.map_or_else(|| (cx.proxy.random.next(), 0), |pin| (pin.key, pin.endpoint));
            Pin { upstream: held.upstream, key, endpoint, began_unix: held.now_unix, used_unix: held.now_unix }
        });
        let attributes = match &affinity.carrier {
            Carrier::Header(_) => [""; 2],
            Carrier::Cookie(cookie) => {
                let secure = if cookie.is_secure || request.peer.is_https { "; Secure" } else { "" };
                [secure, same_site(cookie.same_site, &request.headers)]
            }
        };
        Box::new(Self {
            affinity: affinity.clone(),
            sealer,
            held,
            pin,
            is_known: known.is_some(),
            attributes,
            served: None,
        })
    }

    pub fn is_for(&self, delivery: &Delivery) -> bool {
        delivery.affinity.as_ref().is_some_and(|affinity| Arc::ptr_eq(affinity, &self.affinity))
    }

    pub fn key(&self) -> u64 {
        self.pin.key
    }

    pub fn endpoint(&self) -> u64 {
        self.pin.endpoint
    }

    /// The pin after this request.
    fn next(&self, Served { endpoint, preferred }: Served) -> Pin {
        let (mut pin, affinity) = (self.pin, &self.affinity);
        let is_gone = pin.endpoint != 0 && pin.endpoint != preferred;
        let is_away = endpoint != preferred;
        let will_return = is_away && affinity.returns && self.is_known && !is_gone;
        if !will_return && (is_away || !affinity.rebalances) {
            pin.endpoint = endpoint;
        } else if is_gone {
            pin.endpoint = 0;
        }
        if affinity.idle_seconds.is_some_and(|idle| self.held.now_unix > pin.used_unix + idle / RENEWALS) {
            pin.used_unix = self.held.now_unix;
        }
        pin
    }

    /// Gives the caller a new text, unless its own is still right.
    pub fn set_headers(&self, headers: &mut Headers) {
        let Some(pin) = self.served.map(|served| self.next(served)) else { return };
        if self.is_known && pin == self.pin && !self.held.is_stale {
            return;
        }
        let others = self.held.pins.iter().copied().filter(|other| other.upstream != pin.upstream);
        let state: Vec<u8> = std::iter::once(pin).chain(others).take(PINS_MAX).flat_map(Pin::bytes).collect();
        let text = self.sealer.seal(BINDING, &state, self.held.now_unix.cast_signed());
        match &self.affinity.carrier {
            Carrier::Header(name) => {
                headers.remove(name);
                headers.try_append(name, text.as_bytes());
            }
            Carrier::Cookie(cookie) => {
                let line = format!("{}={text}{}{}", cookie.name, cookie.attributes, self.attributes.concat());
                headers.try_append(&header::SET_COOKIE, line.as_bytes());
            }
        }
    }
}

fn same_site(wanted: SameSite, headers: &Headers) -> &'static str {
    match wanted {
        SameSite::Unset => "",
        SameSite::Lax => "; SameSite=Lax",
        SameSite::Strict => "; SameSite=Strict",
        SameSite::NoneIfSupported if headers.get("user-agent").is_some_and(mishandles_none) => "",
        SameSite::None | SameSite::NoneIfSupported => "; SameSite=None",
    }
}

/// Old versions of Chrome and Safari drop such a cookie, or take it for `Strict`.
fn mishandles_none(agent: &[u8]) -> bool {
    let agent = String::from_utf8_lossy(agent);
    match agent.split_once("Chrome/").and_then(|(_, rest)| rest.split('.').next()?.parse::<u32>().ok()) {
        Some(version) => version < 70,
        None => agent.contains(" OS 12_") || agent.contains("Mac OS X 10_14") && agent.contains("Safari"),
    }
}
