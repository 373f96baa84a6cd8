//! Carries a log-in from the domain to a Service's host: a request goes there, and a ticket comes back.
//!
//! A ticket counts only in the browser that has the request's nonce cookie. So nobody can log another person in as themselves.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_actors::{
    router::{Access, Route, Routes},
    sessions::gate,
};
use octelium_api::name;
use octelium_http::Response;
use octelium_tokens::browser::{
    AtRoute, HOST_COOKIE, Handshake, NONCE_COOKIE, RETURN_COOKIE, Target, Ticket, browser_id, derive, find_cookie,
    origin_of, random, set_cookie,
};
use url::form_urlencoded;

use super::{LoginStep, origin, portal, reach, redirect};
use crate::{
    Now, Proxy,
    exchange::{Caller, Exchange, Request},
    respond::{Code, Rejection},
};

pub const COOKIES_BLOCKED: &str = "COOKIES_BLOCKED";
/// How often a handshake starts over. Tabs that open at once overwrite each other's nonce.
const RESTARTS_MAX: u8 = 2;
/// A longer address would make the provider's URL too long.
const TARGET_BYTES_MAX: usize = 1000;
/// Browsers keep 4,096 bytes of a cookie's name and value.
const RETURN_BYTES_MAX: usize = 3050;
const RETURN_SECONDS: i64 = 60 * 60;

fn cookie<'r>(request: &'r Request, name: &str) -> Option<&'r [u8]> {
    find_cookie(request.headers.get_all("cookie"), name)
}

fn parameter(request: &Request, name: &str) -> String {
    let mut pairs = form_urlencoded::parse(request.query().unwrap_or_default().as_bytes());
    pairs.find(|(is, _)| is == name).map(|(_, value)| value.into_owned()).unwrap_or_default()
}

fn note(exchange: &mut Exchange, step: &'static str, cookies: Vec<String>) {
    exchange.outcome.login = Some(Box::new(LoginStep { step, cookies, ..LoginStep::default() }));
}

fn fail(exchange: &mut Exchange, reason: &'static str, cause: &str) -> Rejection {
    exchange.outcome.login = Some(Box::new(LoginStep { step: "handshake", reason, ..LoginStep::default() }));
    Rejection::new(Code::LoginFailed, format!("{reason}: {cause}"))
}

fn at_route(request: &Request) -> Option<AtRoute> {
    let (local_port, route) = request.peer.local_port.zip(request.route.as_ref())?;
    Some(AtRoute { local_port, owner: request.cookie_realm()?.to_string(), service: route.reference.name.clone() })
}

/// Whether it was made for the host of this request, and at a route for the same port and owner.
fn is_for(handshake: &Handshake, request: &Request) -> bool {
    let place = |at: &AtRoute| (at.local_port, at.owner.clone());
    handshake.host == request.host && handshake.route.as_ref().map(place) == at_route(request).as_ref().map(place)
}

/// Sends the browser to the domain, for the page that it has asked for.
pub fn begin(proxy: &Proxy, exchange: &mut Exchange, routes: &Routes) -> Response {
    let request = &exchange.request;
    let fitting =
        [request.target.as_str(), request.escaped_path()].into_iter().find(|text| text.len() <= RETURN_BYTES_MAX);
    let mut cookies = Vec::new();
    let target = match fitting.filter(|text| text.starts_with('/')) {
        None => Target::Root,
        Some(text) if text.len() <= TARGET_BYTES_MAX => Target::Is(text.to_owned()),
        Some(text) => {
            cookies.push(set_cookie(RETURN_COOKIE, &URL_SAFE_NO_PAD.encode(text), Some(RETURN_SECONDS)));
            Target::InCookie(derive("return", text.as_bytes()))
        }
    };
    let handshake = Handshake { host: request.host.clone(), route: at_route(request), target, ..Handshake::default() };
    ask(proxy, exchange, routes, handshake, cookies)
}

fn ask(
    proxy: &Proxy,
    exchange: &mut Exchange,
    routes: &Routes,
    mut handshake: Handshake,
    mut cookies: Vec<String>,
) -> Response {
    handshake.browser = cookie(&exchange.request, NONCE_COOKIE).map(browser_id).unwrap_or_else(|| {
        let nonce = random();
        cookies.push(set_cookie(NONCE_COOKIE, &nonce, None));
        browser_id(nonce.as_bytes())
    });
    note(exchange, "redirect", cookies);
    let sealed = handshake.seal(&proxy.token_verifier.sealer(routes), Now::at(exchange.request.started).unix);
    redirect(&format!("{}/login?request={sealed}", portal(proxy, routes)))
}

/// Goes on with a handshake that another host has passed here because of its `alsoLogInTo`.
pub fn start(proxy: &Proxy, exchange: &mut Exchange, routes: &Routes) -> Result<Response, Rejection> {
    let handshake = Handshake::open(&proxy.token_verifier.sealer(routes), &parameter(&exchange.request, "request"));
    match handshake.filter(|handshake| is_for(handshake, &exchange.request)) {
        Some(handshake) => Ok(ask(proxy, exchange, routes, handshake, Vec::new())),
        None => Err(fail(exchange, "INVALID", "the request is damaged, or is for another host")),
    }
}

/// Sets this host's cookie, and sends the browser on to the next host or to its page.
pub async fn finish(
    proxy: &Proxy,
    exchange: &mut Exchange,
    route: &Route,
    routes: &Routes,
    now: Now,
) -> Result<Response, Rejection> {
    proxy.view_age.check()?;
    let sealer = proxy.token_verifier.sealer(routes);
    let ticket = Ticket::open(&sealer, &parameter(&exchange.request, "ticket"));
    let Some(ticket) = ticket.filter(|ticket| is_for(&ticket.handshake, &exchange.request)) else {
        return Err(fail(exchange, "INVALID", "the ticket is damaged, or is for another host"));
    };
    let is_own = cookie(&exchange.request, NONCE_COOKIE).map(browser_id).as_ref() == Some(&ticket.handshake.browser);
    let is_valid = is_own && !ticket.is_expired(now.unix);
    if is_valid {
        reach(proxy, ticket.cookie.index).await?;
    }
    let session =
        proxy.views.sessions.get(ticket.cookie.session).filter(|it| is_valid && gate::ended(it, now.unix).is_none());
    let Ticket { mut handshake, cookie: content, fragment, .. } = ticket;
    let Some(session) = session else {
        handshake.tries += 1;
        return match (handshake.tries <= RESTARTS_MAX, is_own) {
            (true, _) => Ok(ask(proxy, exchange, routes, handshake, Vec::new())),
            (false, false) => Err(fail(exchange, COOKIES_BLOCKED, "the browser doesn't return the nonce cookie")),
            (false, true) => {
                Err(fail(exchange, "EXPIRED", "each ticket has expired, or its Session; compare the nodes' clocks"))
            }
        };
    };
    let realm = handshake.route.as_ref().map_or(&*route.uid, |at| at.owner.as_str());
    let value = content.seal(&sealer, realm, &handshake.host, session.began_unix());
    let mut cookies = vec![set_cookie(HOST_COOKIE, &value, Some(session.cookie_end_unix() - now.unix))];
    let mut target = match std::mem::take(&mut handshake.target) {
        Target::Root => None,
        Target::Is(target) => Some(target),
        Target::InCookie(digest) => {
            let kept = cookie(&exchange.request, RETURN_COOKIE).and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
            let kept =
                kept.filter(|bytes| derive("return", bytes) == digest).and_then(|bytes| String::from_utf8(bytes).ok());
            kept.inspect(|_| cookies.push(set_cookie(RETURN_COOKIE, "", Some(0))))
        }
    }
    .unwrap_or_else(|| "/".to_owned());
    if !fragment.is_empty() && !target.contains('#') {
        target = format!("{target}#{fragment}");
    }
    note(exchange, "handshake", cookies);
    exchange.caller = session.tokens.first().copied().map(|token| Caller { session, token });
    let (home, mut rest) = match handshake.home {
        Some(home) => (home, handshake.rest),
        None if handshake.route.is_some() => (handshake.host, Vec::new()),
        None => (handshake.host, also_log_in_to(route, routes)),
    };
    if rest.is_empty() {
        return Ok(redirect(&format!("{}{target}", origin(proxy, &exchange.request, &home))));
    }
    let next =
        Handshake { host: rest.remove(0), home: Some(home), target: Target::Is(target), rest, ..Handshake::default() };
    let origin = origin_of(&next.host, &proxy.public_url);
    Ok(redirect(&format!("{origin}/.octelium/start?request={}", next.seal(&sealer, now.unix))))
}

/// The hosts of `alsoLogInTo`, as far as people can log in there.
fn also_log_in_to(route: &Route, routes: &Routes) -> Vec<String> {
    let is_open = |host: &String| {
        routes.route(host).is_some_and(|other| {
            other.access == Access::Session && other.is_public && !other.is_disabled && other.broken.is_none()
        })
    };
    let host_of = |entry: &String| {
        [entry.to_ascii_lowercase(), name::hosts(entry, &routes.domain).public_fqdn].into_iter().find(is_open)
    };
    route.authentication.iter().flat_map(|block| &block.also_log_in_to).filter_map(host_of).collect()
}
