//! What people's browsers need at a Service's host: checks of their cookie, redirects to the log-in, and `/.octelium/`.

mod handshake;

use std::sync::Arc;

use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use octelium_actors::{
    access::{ANONYMOUS, AccessDecision, Reason},
    router::{Access, Route, Routes},
    sessions::{SessionEntry, gate},
};
use octelium_api::login;
use octelium_http::{Body, Headers, Response};
use octelium_tokens::browser::{HOST_COOKIE, find_cookie, origin_at, origin_of};
use url::form_urlencoded::byte_serialize;

use super::oauth;
use crate::{
    Now, Proxy,
    built_in::Notice,
    decision::authorize,
    entrance::Entrance,
    exchange::{Exchange, Request},
    inbound::{cors, readings},
    respond::{self, Code, Rejection},
    upstream::identity_token,
};

const RESERVED: &str = "/.octelium/";
/// A longer address of a form's page would make the provider's URL too long.
const REFERER_BYTES_MAX: usize = 1000;
const LOGIN_HEADER: HeaderName = HeaderName::from_static("x-octelium-login");

/// A step of a person's log-in: what its record says, and the headers that only the gateway may set.
#[derive(Default)]
pub struct LoginStep {
    pub step: &'static str,
    /// Its name, if one takes part.
    pub provider: String,
    /// Why it failed, if it did.
    pub reason: &'static str,
    /// Values of `Set-Cookie`.
    pub cookies: Vec<String>,
    /// Where a script can send the person to log in.
    pub page: Option<String>,
}

impl LoginStep {
    pub(crate) fn set_headers(&self, request: &Request, headers: &mut Headers) {
        self.cookies.iter().for_each(|cookie| _ = headers.try_append(&header::SET_COOKIE, cookie.as_bytes()));
        if let Some(page) = &self.page {
            headers.try_append(&LOGIN_HEADER, page.as_bytes());
            if request.cors.as_ref().is_some_and(|cors| cors.is_allowed()) {
                let exposed = match request.route.as_ref().and_then(|route| route.oauth_scope()) {
                    Some(_) => "X-Octelium-Login, WWW-Authenticate",
                    None => "X-Octelium-Login",
                };
                cors::expose(headers, exposed);
            }
        }
    }
}

/// Whether a browser seems to have sent it.
pub(crate) fn is_browser(headers: &Headers) -> bool {
    headers.contains_key("sec-fetch-site")
        || headers.get("user-agent").is_some_and(|agent| agent.starts_with(b"Mozilla/"))
}

/// Whether a person opens a page. Only then is a redirect to the log-in of any use.
fn is_navigation(request: &Request) -> bool {
    request.method == Method::GET && is_shown(request)
}

/// Whether the browser shows the response to the person, as it also does after a form.
fn is_shown(request: &Request) -> bool {
    let headers = &request.headers;
    let accepts_html = || headers.get_all("accept").any(|accept| memchr::memmem::find(accept, b"text/html").is_some());
    !request.wants_upgrade
        && headers
            .get("sec-fetch-mode")
            .map_or_else(|| is_browser(headers) && accepts_html(), |mode| mode == b"navigate")
}

/// Whether people can log in at the host of this request.
pub(crate) fn takes_cookies(request: &Request, route: &Route) -> bool {
    let is_web = request.peer.is_https && request.peer.fixed_host().is_none();
    route.access == Access::Session && route.is_public && is_web && !request.lacks_login()
}

/// The origin of a host at the port of this request.
fn origin(proxy: &Proxy, request: &Request, host: &str) -> String {
    request.listener_port().map_or_else(|| origin_of(host, &proxy.public_url), |port| origin_at(host, port))
}

/// Refuses a request with a Session's cookie that another site's page has made, or whose Session owes a second factor.
///
/// All Services in the domain are one site to a browser, so `SameSite` doesn't keep them apart.
#[inline]
pub(crate) fn check(request: &Request, session: &SessionEntry) -> Result<(), Rejection> {
    if request.wants_upgrade || !matches!(request.method, Method::GET | Method::HEAD | Method::OPTIONS) {
        let site = request.headers.get("sec-fetch-site");
        let is_trusted = match request.headers.get("origin") {
            None => site.is_none_or(|site| site == b"same-origin"),
            Some(b"null") => site == Some(b"same-origin"),
            Some(_) => request.cors.as_ref().is_some_and(|cors| cors.may_act()),
        };
        if !is_trusted {
            let cause = "a page of another origin has sent the browser's cookie or certificate, and `cors` doesn't allow it with credentials";
            return Err(Rejection::new(Code::OriginDenied, cause));
        }
    }
    match login::is_owed(session.authenticator_action) {
        true => Err(Rejection::new(Code::StepUpRequired, "the Session still needs a second factor")),
        false => Ok(()),
    }
}

/// Looks for a cookie's Session once more. Another node may have made the cookie from a newer state than this one has.
pub(crate) async fn identify_again(
    proxy: &Proxy,
    exchange: &mut Exchange,
    route: &Route,
    routes: &Routes,
    rejection: Rejection,
) -> Result<(), Rejection> {
    let request = &exchange.request;
    let text = find_cookie(request.headers.get_all("cookie"), HOST_COOKIE);
    let cookie = text.and_then(|text| proxy.token_verifier.cookie(text, request, routes));
    let cookie = cookie.filter(|_| matches!(rejection.code, Code::Unauthenticated | Code::StepUpRequired));
    reach(proxy, cookie.ok_or(rejection)?.index).await?;
    authorize::identify(proxy, exchange, route.access, routes, &proxy.view_age, Now::read())
}

/// Waits until this node knows what a cookie or ticket with this index speaks of. It asks the leader instead of waiting
/// for the index, which a cluster that was restored from a backup may never reach.
async fn reach(proxy: &Proxy, index: u64) -> Result<(), Rejection> {
    match proxy.views.sessions.index() >= index || proxy.built_in.catch_up().await {
        true => Ok(()),
        false => Err(Rejection::new(Code::ViewTooOld, "this node can't catch up with the cookie's Session")),
    }
}

#[inline]
pub(crate) fn is_reserved(request: &Request, route: &Route) -> bool {
    route.access == Access::Session
        && (request.path().starts_with(RESERVED) || request.has_readings && reserved_name(request).is_some())
}

/// What follows `/.octelium/` in the path, as any upstream might read it.
pub(crate) fn reserved_name(request: &Request) -> Option<String> {
    let path = Some(request.path()).filter(|path| path.contains(".octelium") || path.contains('%'))?;
    let name = |path: &str| path.strip_prefix(RESERVED).map(str::to_owned);
    name(path).or_else(|| readings::others(path, &request.target).iter().rev().find_map(|reading| name(&reading.path)))
}

/// What the gateway serves below `/.octelium/`.
#[derive(PartialEq)]
enum Endpoint {
    Whoami,
    Start,
    Finish,
    Authorize,
    Logout,
}

/// Answers a request for a path below `/.octelium/`.
pub(crate) async fn serve(
    entrance: Entrance<'_>,
    exchange: &mut Exchange,
    route: &Arc<Route>,
    routes: &Routes,
    now: Now,
) -> Result<Response, Rejection> {
    exchange.charge()?;
    let request = &exchange.request;
    let name = reserved_name(request).filter(|_| request.method == Method::GET);
    let endpoint = match (name.as_deref(), takes_cookies(request, route)) {
        (Some("whoami"), _) => Endpoint::Whoami,
        (Some("start"), true) => Endpoint::Start,
        (Some("finish"), true) => Endpoint::Finish,
        (Some("authorize"), true) if request.routed.is_none() => Endpoint::Authorize,
        (Some("logout"), true) => Endpoint::Logout,
        _ => return Err(Rejection::new(Code::NotFound, "the gateway keeps /.octelium/ for itself")),
    };
    let proxy = if endpoint == Endpoint::Whoami { None } else { entrance.for_effect("the log-in") };
    let response = match (endpoint, proxy) {
        (Endpoint::Whoami, _) => whoami(entrance, exchange, route, routes, now).await?,
        (Endpoint::Start, Some(proxy)) => handshake::start(proxy, exchange, routes)?,
        (Endpoint::Finish, Some(proxy)) => handshake::finish(proxy, exchange, route, routes, now).await?,
        (Endpoint::Authorize, Some(proxy)) => redirect(&oauth::authorization_url(proxy, request)),
        (Endpoint::Logout, Some(proxy)) => redirect(&format!("{}/logout", portal(proxy, routes))),
        (_, None) => Response::new(StatusCode::SEE_OTHER),
    };
    exchange.outcome.decision = Some(ANONYMOUS);
    Ok(response)
}

/// The claims of the identity token, for a page's script.
async fn whoami(
    entrance: Entrance<'_>,
    exchange: &mut Exchange,
    route: &Route,
    routes: &Routes,
    now: Now,
) -> Result<Response, Rejection> {
    match entrance {
        Entrance::Connection(proxy) | Entrance::Tool(proxy) | Entrance::Portal(proxy) => {
            if let Err(rejection) = authorize::identify(proxy, exchange, route.access, routes, &proxy.view_age, now) {
                authorize::identify_again(proxy, exchange, route, routes, rejection).await?;
            }
        }
        Entrance::Rehearsal(rehearsal) => rehearsal.identify(exchange, route)?,
    }
    let session = exchange.session().cloned().ok_or_else(|| Rejection::new(Code::Unauthenticated, "no Session"))?;
    if let Some(gate) = gate::closed_for_request(&session, route.is_public, &route.reference.name, None) {
        authorize::enforce(exchange, AccessDecision { is_allowed: false, reason: Reason::Gate(gate) })?;
    }
    let block = route.config.as_ref().and_then(|config| config.headers.as_ref()?.identity_token.as_deref());
    let claims = identity_token::claims(&session, block, route, routes, entrance.means().public_url, now.unix);
    let mut response = Response::new(StatusCode::OK);
    response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
    response.headers.append(&header::CACHE_CONTROL, &HeaderValue::from_static("no-store"));
    response.headers.append(&header::X_CONTENT_TYPE_OPTIONS, &HeaderValue::from_static("nosniff"));
    response.body = Body::full(claims.to_string());
    Ok(response)
}

fn portal(proxy: &Proxy, routes: &Routes) -> String {
    origin_of(&routes.domain, &proxy.public_url)
}

fn redirect(url: &str) -> Response {
    let mut response = Response::new(StatusCode::SEE_OTHER);
    response.headers.try_append(&header::LOCATION, url.as_bytes());
    response.headers.append(&header::CACHE_CONTROL, &HeaderValue::from_static("no-store"));
    response
}

/// Gives a person a redirect or a page in place of a refusal, and tells scripts where the log-in is.
pub(crate) fn adapt_refusal(proxy: &Proxy, exchange: &mut Exchange, routes: &Routes, response: &mut Response) {
    let (request, outcome) = (&exchange.request, &exchange.outcome);
    let (Some(route), Some(rejection)) = (&request.route, &outcome.rejection) else { return };
    if !takes_cookies(request, route) {
        return;
    }
    let origin = origin(proxy, request, &request.host);
    let page = |notice| proxy.built_in.page(notice, &request.id.to_string());
    let is_person =
        || exchange.session().is_none_or(|session| session.status().is_some_and(|status| status.is_browser));
    let mut new = match rejection.code {
        Code::Unauthenticated | Code::StepUpRequired if is_navigation(request) && is_person() => {
            handshake::begin(proxy, exchange, routes)
        }
        Code::Unauthenticated | Code::StepUpRequired => {
            let (is_form, root) = (is_shown(request) && is_person(), format!("{origin}/"));
            let referer = request.headers.get("referer").filter(|url| is_form && url.len() <= REFERER_BYTES_MAX);
            let back = referer.filter(|url| url.starts_with(root.as_bytes())).unwrap_or(root.as_bytes());
            let login_url =
                format!("{}/login?redirect={}", portal(proxy, routes), byte_serialize(back).collect::<String>());
            let notice =
                is_form.then(|| page(Notice::FormNotSent { login_url: &login_url, code: rejection.code.text() }));
            exchange.outcome.login =
                Some(Box::new(LoginStep { step: "challenge", page: Some(login_url), ..LoginStep::default() }));
            let Some(mut notice) = notice else { return };
            notice.headers.copy(&header::WWW_AUTHENTICATE, &response.headers);
            notice
        }
        Code::Denied if is_shown(request) => {
            let Some(session) = exchange.session().filter(|_| is_person()) else { return };
            let is_blocked =
                outcome.decision.as_ref().is_some_and(|decision| matches!(decision.reason, Reason::Gate(_)));
            let url = format!("{origin}{}", request.target.as_str());
            page(Notice::Denied { session, url: &url, is_blocked })
        }
        Code::ConnectionRequired if is_navigation(request) && is_person() => {
            let back: String = byte_serialize(format!("{origin}{}", request.target.as_str()).as_bytes()).collect();
            redirect(&format!("{}&redirect={back}", crate::upstream::user_token::link(rejection).unwrap_or_default()))
        }
        Code::LoginFailed if outcome.login.as_ref().is_some_and(|login| login.reason == handshake::COOKIES_BLOCKED) => {
            page(Notice::CookiesBlocked)
        }
        Code::LoginFailed => page(Notice::InvalidLink),
        _ => return,
    };
    [respond::ERROR, respond::DECISION].iter().for_each(|name| new.headers.copy(name, &response.headers));
    *response = new;
}
