//! Sends the portal's requests to a Service, as the person who is logged in there (`docs/src/portal.md`). Each takes the whole
//! pipeline, and has a record of its own.
//!
//! The gateway writes the path and the body: [`chat`] for models, and [`tools`] for MCP. Nothing of a response reaches the
//! browser as it is. [`report`] turns it into lines of JSON.

mod chat;
mod report;
mod tools;

use std::{
    cell::{OnceCell, RefCell},
    rc::Rc,
    sync::Arc,
};

use bytes::Bytes;
use http::{HeaderName, Method, header};
use octelium_actors::router::{Access, EffectiveConfig, Route};
use octelium_http::{
    Body, CollectError, Detail, Headers, Response,
    occupancy::{Occupancy, WhenFull},
};
use serde_json::Value;

pub use self::{chat::Chat, report::Problem};
use crate::{
    Now, Proxy, boxed,
    decision::authorize,
    exchange::{Caller, Exchange, Id, Peer, Request},
    identity::authenticate,
    inbound::body,
    observe::{telemetry::timeline::Timeline, trace::Trace},
    protocol::Protocol,
    respond::{Code, Rejection},
    share,
    upstream::user_token,
};

/// The most of a response that is read.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// The most requests of one worker, and of one team and one User at it.
const PLACES_MAX: usize = 64;
const PLACES_OF_TEAM_MAX: usize = 32;
const PLACES_OF_USER_MAX: usize = 6;
/// The beginnings of the names of headers that are about the request for the page. The others go along, because a proxy in
/// front may have set some for rules to read.
const OF_PAGE: [&str; 18] = [
    "accept",
    "authorization",
    "connection",
    "content-",
    "cookie",
    "expect",
    "host",
    "if-",
    "mcp-",
    "origin",
    "priority",
    "range",
    "referer",
    "sec-",
    "traceparent",
    "transfer-encoding",
    "upgrade",
    "x-octelium-",
];

thread_local! {
    /// The keys of the User and the team at each place.
    static PLACES: RefCell<Vec<(u64, Option<u64>)>> = RefCell::default();
}

/// Counts against its User until it is dropped. Responses are held in memory, so this bounds that too.
struct Place(u64, Option<u64>);

impl Place {
    fn take(user: u64, team: Option<u64>) -> Option<Self> {
        PLACES.with_borrow_mut(|places| {
            let own = places.iter().filter(|(taken, _)| *taken == user).count();
            let of_team = places.iter().filter(|(_, taken)| team.is_some() && *taken == team).count();
            (own < PLACES_OF_USER_MAX && of_team < PLACES_OF_TEAM_MAX && places.len() < PLACES_MAX).then(|| {
                places.push((user, team));
                Self(user, team)
            })
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // A worker that ends may have dropped the list first.
        let _ = PLACES.try_with(|places| {
            let mut places = places.borrow_mut();
            if let Some(at) = places.iter().position(|taken| *taken == (self.0, self.1)) {
                places.swap_remove(at);
            }
        });
    }
}

/// A person at one Service.
pub struct Visitor<'a> {
    proxy: &'a Rc<Proxy>,
    /// The browser's request.
    page: &'a Request,
    caller: Caller,
    route: Arc<Route>,
    place: Place,
}

/// What became of a request, beside its response.
pub(crate) struct Ending {
    pub id: Id,
    pub protocol: Protocol,
    pub config: Option<Arc<EffectiveConfig>>,
    /// Why the gateway has refused it before any response.
    pub rejection: Option<Rejection>,
}

impl Ending {
    /// Also knows of a failure within the response, once that has ended.
    fn failure(&self) -> Option<Rejection> {
        self.rejection.clone().or_else(|| match &self.protocol {
            Protocol::Llm(call) => call.report.borrow().failure.clone(),
            Protocol::Mcp(call) => call.report.borrow().failure.clone(),
            Protocol::Http | Protocol::Grpc(_) | Protocol::A2a(_) => None,
        })
    }

    /// `message` is what the response says.
    fn problem(&self, message: &str) -> Problem {
        let Some(failure) = self.failure() else { return Problem { id: self.id.to_string(), ..Problem::new(message) } };
        let link = match failure.detail.as_deref() {
            Some(Detail::Link(url)) => Some(&**url),
            _ => user_token::link(&failure),
        };
        let message = match failure.code {
            Code::ApprovalRequired if link.is_some() => {
                "A person must approve this call. Then send it again, unchanged."
            }
            Code::ConnectionRequired => "This needs your account at the provider. Connect it, and try again.",
            code if crate::decision::approval::is_told(code) => &failure.cause,
            code if message.is_empty() => code.sentence(),
            _ => message,
        };
        Problem {
            id: self.id.to_string(),
            code: failure.code.text(),
            link: link.unwrap_or_default().to_owned(),
            ..Problem::new(message)
        }
    }
}

impl<'a> Visitor<'a> {
    /// # Errors
    /// If too many such requests are under way.
    pub fn new(proxy: &'a Rc<Proxy>, page: &'a Request, caller: Caller, route: Arc<Route>) -> Result<Self, Problem> {
        let busy = || Problem::new("Too many calls from the portal are under way. Try again in a moment.");
        let team = share::caller_team(Some(&route), Some(&caller.session)).map(share::key);
        let place = Place::take(share::key(&caller.session.user.reference.uid), team).ok_or_else(busy)?;
        Ok(Self { proxy, page, caller, route, place })
    }

    /// `own` are the headers that its protocol needs.
    async fn send(&self, method: Method, target: &str, own: &Headers, json: Option<&Value>) -> (Response, Ending) {
        let (proxy, page) = (self.proxy, self.page);
        let mut headers = page.headers.clone();
        headers.retain(|name, _| !OF_PAGE.iter().any(|start| name.starts_with(start.as_bytes())));
        headers.try_append(&header::HOST, page.authority_of(&self.route.fqdn).as_bytes());
        headers.try_append(&HeaderName::from_static("traceparent"), &page.trace.parent_for(None));
        headers.extend(own);
        let mut body = match json {
            Some(json) => {
                headers.append_own(&header::CONTENT_TYPE, "application/json");
                Body::full(json.to_string())
            }
            None => Body::empty(),
        };
        let peer = Peer {
            ip: page.peer.ip.clone(),
            tls_name: OnceCell::new(),
            certificate: OnceCell::new(),
            tunnel: None,
            service_host: None,
            ..*page.peer
        };
        let length = body.length();
        let observed =
            (Trace::of(&headers, false, &proxy.random), Timeline::new(&proxy.access_log.options(), &mut body));
        let host = self.route.fqdn.to_string();
        let request = octelium_http::Request { host, headers, body, ..octelium_http::Request::new(method, target) };
        let (begun, epoch) = ((proxy.next_id(), Now::read().time), proxy.in_flight.epoch());
        let mut exchange = Exchange::new(request, begun, (Rc::new(peer), page.port, length), observed, epoch);
        exchange.request.portal_caller = Some(Box::new(self.caller.clone()));
        boxed::serve_for_portal(proxy, &proxy.routes(), exchange).await
    }

    /// All of a body.
    async fn collect(&self, body: Body, ending: &Ending) -> Result<Bytes, Problem> {
        body.collect(RESPONSE_BYTES_MAX).await.map_err(|error| match error {
            CollectError::TooLarge => ending.problem(report::TOO_LARGE),
            CollectError::Body(_) => ending.problem(report::BROKEN_OFF),
        })
    }

    /// `null` for what isn't JSON.
    async fn parse(&self, bytes: &Bytes) -> Result<Value, Problem> {
        let parsing =
            body::offload(self.page.owner(), bytes, |bytes| serde_json::from_slice(bytes).unwrap_or_default());
        parsing.await.map_err(|rejection| Problem::new(rejection.code.sentence()))
    }

    /// The JSON of a successful response that is no stream.
    async fn read(&self, response: Response, ending: &Ending) -> Result<Value, Problem> {
        let bytes = self.collect(response.body, ending).await?;
        let json = self.parse(&bytes).await?;
        if response.status.is_success() && !json.is_null() {
            return Ok(json);
        }
        let text = String::from_utf8_lossy(&bytes[..bytes.len().min(4096)]);
        let text = report::error_in(&json).unwrap_or(text.trim());
        Err(match ending.rejection {
            Some(_) => ending.problem(text),
            None => ending
                .problem(&format!("The Service's upstream answered with status {}. {text}", response.status.as_u16())),
        })
    }
}

/// Stands in for authentication: checks the portal's caller as if the browser had sent that Session's cookie to the Service.
pub(crate) fn identify(
    proxy: &Proxy,
    exchange: &mut Exchange,
    route: &Route,
    caller: &Caller,
    now: Now,
) -> Result<(), Rejection> {
    if route.access == Access::Session {
        proxy.view_age.check()?;
        let sessions = &proxy.views.sessions;
        let entry = sessions.get(caller.session.uid).ok_or("the Session is gone");
        let found = entry.and_then(|entry| authenticate::check(entry, caller.token.id, now.unix));
        let found = found.map_err(|cause| Rejection::new(Code::Unauthenticated, cause))?;
        authenticate::accept(exchange, found, true, sessions, now.unix)?;
    }
    authorize::hide_credentials(&mut exchange.request, &proxy.token_verifier, &proxy.routes());
    Ok(())
}

pub(crate) fn occupancy() -> Occupancy {
    Occupancy::new("playground_calls", WhenFull::Refuse, PLACES.with_borrow(Vec::len), PLACES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_takes_only_a_few_places() {
        let mut taken: Vec<_> = (0..PLACES_OF_USER_MAX).map(|_| Place::take(0, None).unwrap()).collect();
        assert!(Place::take(0, None).is_none() && Place::take(1, None).is_some());
        taken.extend((taken.len()..PLACES_MAX).map(|user| Place::take(user as u64, None).unwrap()));
        assert!(Place::take(1, None).is_none());
        taken.clear();
        assert!(Place::take(0, None).is_some());
    }
}
