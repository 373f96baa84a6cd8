//! Finds the Session of an access token, a JWT, a cookie, a certificate or a tunnel. Each worker verifies a token once and keeps it in a bounded
//! cache. Whether it is still valid is looked up in the view of Sessions on every request.

use std::{
    borrow::Cow,
    cell::RefCell,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_actors::{
    router::{Access, Routes},
    sessions::{ConnectionId, SessionEntry, Sessions, entry::LiveToken, gate},
};
use octelium_api::imported_key;
use octelium_consensus::SealingKey;
use octelium_http::{
    Detail, Headers,
    occupancy::{Occupancy, WhenFull},
    printable_length,
};
use octelium_policy::BoundedMap;
use octelium_tokens::{
    TOKEN_CHARS, Token, TokenError, TokenKeys, TokenKind,
    browser::{HOST_COOKIE, SessionCookie, find_cookie},
    imported::Peppers,
    owned::OwnerKeys,
    sealer::Sealer,
};

use super::{
    bearer::{self, BearerTokens},
    browser, certificate, ended_key,
    view_age::ViewAge,
};
use crate::{
    decision::newer_routes,
    exchange::{Caller, Exchange, Outcome, Request},
    respond::{Code, Rejection},
    share,
};

/// The header that carries an access token, before cookie and `Authorization`.
pub(crate) const HEADER: &str = "x-octelium-auth";
const COOKIE: &str = "octelium_auth";
/// Where AWS tools put their session token.
pub(crate) const AWS_TOKEN: &str = "x-amz-security-token";

/// The most tokens that a worker keeps, and the most cookies.
const TOKENS_MAX: usize = 16_384;
/// A cookie doesn't say when it ends. After this long it makes way for a new one, and is opened again if it returns.
const COOKIES_LAST: Duration = Duration::from_secs(10 * 60);
const AWAITED_MAX: usize = 8192;
/// No token of the gateway is longer. Longer texts are refused unread.
const TOKEN_BYTES_MAX: usize = 512;
/// Why a genuine token is refused that has ended, or that is newer than the view.
const SESSION_UNKNOWN: &str = "the token's Session is gone";
const TOKEN_UNKNOWN: &str = "the token was replaced or has expired";

/// Verifies access tokens for one worker, and remembers those that are genuine.
pub struct TokenVerifier {
    sealing: Arc<SealingKey>,
    /// Without them, it knows no imported key.
    sessions: Option<Arc<Sessions>>,
    inner: RefCell<Inner>,
    pub(crate) bearer: BearerTokens,
    certificates: BearerTokens,
}

/// Token keys by name, sealed, as in the view of routes.
type SealedKeys = Arc<[(String, Arc<[u8]>)]>;

#[derive(Default)]
struct Inner {
    sealed: Option<SealedKeys>,
    keys: Option<TokenKeys>,
    peppers: Arc<Peppers>,
    sealer: Option<Rc<Sealer>>,
    owner_keys: Option<Arc<OwnerKeys>>,
    tokens: BoundedMap<Box<str>, Token, TOKENS_MAX>,
    cookies: BoundedMap<Box<[u8]>, OpenedCookie, TOKENS_MAX>,
    /// The keys of tokens that stayed unknown after the node had tried to catch up.
    awaited: BoundedMap<u64, (), AWAITED_MAX>,
}

/// A cookie, with the [realm](Request::cookie_realm) and the host for which it has opened.
struct OpenedCookie {
    cookie: SessionCookie,
    realm: Arc<str>,
    host: Box<str>,
    opened: Instant,
}

/// What a request shows.
#[derive(Debug, PartialEq, Eq)]
enum Shown<'a> {
    Token(Cow<'a, str>),
    /// That of a browser's Session.
    Cookie(&'a [u8]),
}

/// The sources that only some clusters and Services have.
#[derive(Clone, Copy, Default)]
struct Sources<'a> {
    offers_login: bool,
    /// A browser sends its host's cookie also where only a token counts.
    lacks_login: bool,
    allows_basic: bool,
    key_header: Option<&'a http::HeaderName>,
}

impl<'a> Sources<'a> {
    #[inline]
    fn of(request: &'a Request, routes: &Routes) -> Self {
        let block = request.route.as_ref().and_then(|route| route.authentication.as_deref());
        Self {
            offers_login: routes.offers_login,
            lacks_login: request.lacks_login() || request.is_at_anonymous_route(),
            allows_basic: block.is_some_and(|block| block.allows_basic),
            key_header: block.and_then(|block| block.key_header.as_ref()),
        }
    }
}

impl TokenVerifier {
    /// With an empty cache.
    pub fn new(sealing: Arc<SealingKey>) -> Self {
        Self {
            sealing,
            sessions: None,
            inner: RefCell::default(),
            bearer: BearerTokens::default(),
            certificates: BearerTokens::default(),
        }
    }

    /// Lets it recognize the keys that were imported into the state of this view.
    #[must_use]
    pub fn with_imported_keys(self, sessions: Arc<Sessions>) -> Self {
        Self { sessions: Some(sessions), ..self }
    }

    /// Whether the cluster has ever imported a key.
    #[inline]
    pub(crate) fn has_imports(&self, routes: &Routes) -> bool {
        let inner = &mut *self.inner.borrow_mut();
        self.refresh(inner, routes).is_ok() && !inner.peppers.is_empty()
    }

    /// A test for any thread of whether a text is an imported key, valid or not. `None` if the cluster has never imported one.
    pub(crate) fn imported_keys(&self, routes: &Routes) -> Option<impl Fn(&str) -> bool + Send + Sync + use<>> {
        let sessions = self.sessions.as_ref().filter(|_| self.has_imports(routes))?.clone();
        let peppers = self.inner.borrow().peppers.clone();
        Some(move |text: &str| sessions.with_state(|state| peppers.token(state, text)).is_some())
    }

    fn imported(&self, inner: &Inner, text: &str) -> Option<Token> {
        let sessions = self.sessions.as_ref().filter(|_| !inner.peppers.is_empty())?;
        sessions.with_state(|state| inner.peppers.token(state, text))
    }

    /// Whether `text` is for a Service's `bearerProviders`. An imported key may have dots too.
    fn is_jwt(&self, text: &str, routes: &Routes) -> bool {
        bearer::is_jwt(text) && !(imported_key::has_form(text.as_bytes()) && self.is_ours(text, routes))
    }

    /// Whether `text` is a token of this cluster or an imported key, of any kind, valid or not.
    pub fn is_ours(&self, text: &str, routes: &Routes) -> bool {
        let mut inner = self.inner.borrow_mut();
        if self.refresh(&mut inner, routes).is_err() || inner.tokens.get(text).is_some() {
            return true;
        }
        let Some(keys) = &inner.keys else { return true };
        let verified = keys.verify(text, TokenKind::Access, 0);
        // Forged tokens count too: a text that names one of our keys is meant for nobody else.
        !matches!(verified, Err(TokenError::Malformed | TokenError::UnknownKey))
            || self.imported(&inner, text).is_some()
    }

    /// The keys for state that callers hold. Without token keys, they open nothing.
    pub fn sealer(&self, routes: &Routes) -> Rc<Sealer> {
        let inner = &mut *self.inner.borrow_mut();
        self.refresh(inner, routes).ok();
        inner.sealer.get_or_insert_with(|| Rc::new(inner.keys.as_ref().map(Sealer::new).unwrap_or_default())).clone()
    }

    /// The keys of owned IDs, once the cluster has one.
    pub(crate) fn owner_keys(&self, routes: &Routes) -> Option<Arc<OwnerKeys>> {
        let inner = &mut *self.inner.borrow_mut();
        self.refresh(inner, routes).ok()?;
        if inner.owner_keys.is_none() {
            inner.owner_keys = OwnerKeys::new(&routes.keys, &self.sealing).map(Arc::new);
        }
        inner.owner_keys.clone()
    }

    /// Signs an identity token; `None` without token keys.
    pub(crate) fn sign_identity(&self, routes: &Routes, claims: &serde_json::Value, now_unix: i64) -> Option<String> {
        let inner = &mut *self.inner.borrow_mut();
        self.refresh(inner, routes).ok()?;
        inner.keys.as_ref()?.sign_identity(claims, now_unix)
    }

    /// What a Session's cookie says, if it was made for the host and the realm of this request.
    pub(crate) fn cookie(&self, text: &[u8], request: &Request, routes: &Routes) -> Option<SessionCookie> {
        let (realm, host) = (request.cookie_realm()?, request.service_host());
        {
            let inner = &mut *self.inner.borrow_mut();
            self.refresh(inner, routes).ok()?;
            if let Some(known) = inner.cookies.get(text).filter(|known| known.realm == *realm && *known.host == *host) {
                return Some(known.cookie);
            }
        }
        let text = Some(text).filter(|text| text.len() <= TOKEN_BYTES_MAX)?;
        let cookie = SessionCookie::open(&self.sealer(routes), realm, host, text)?;
        let (cookies, opened) = (&mut self.inner.borrow_mut().cookies, Instant::now());
        cookies.sweep_before_growth(|known| opened - known.opened < COOKIES_LAST);
        cookies.insert(text.into(), OpenedCookie { cookie, realm: realm.clone(), host: host.into(), opened });
        Some(cookie)
    }

    #[inline]
    fn refresh(&self, inner: &mut Inner, routes: &Routes) -> Result<(), String> {
        let is_current = inner.sealed.as_ref().is_some_and(|sealed| Arc::ptr_eq(sealed, &routes.keys));
        if is_current { Ok(()) } else { self.open_keys(inner, routes) }
    }

    #[cold]
    fn open_keys(&self, inner: &mut Inner, routes: &Routes) -> Result<(), String> {
        // Tokens of a removed key must not stay in the cache.
        *inner = Inner::default();
        let keys = TokenKeys::open(&routes.keys, &self.sealing).map_err(|error| error.to_string())?;
        inner.keys = Some(keys);
        let sealed = routes.keys.iter().map(|(name, key)| (name.as_str(), key));
        inner.peppers = Arc::new(Peppers::open(sealed, &self.sealing));
        inner.sealed = Some(routes.keys.clone());
        Ok(())
    }

    /// The token in `text`, if its signature is ours or it was imported; its expiry is checked each time.
    fn verify(&self, text: &str, routes: &Routes, now_unix: i64) -> Result<Token, String> {
        let mut inner = self.inner.borrow_mut();
        let inner = &mut *inner;
        self.refresh(inner, routes)?;
        if let Some(&token) = inner.tokens.get(text) {
            return if now_unix < token.expires_unix { Ok(token) } else { Err("the token is expired".into()) };
        }
        if text.starts_with("eyJ") && bearer::is_jwt(text) {
            return Err("the token is a JWT, and the Service has no `bearerProviders`".into());
        }
        if text.len() > TOKEN_BYTES_MAX {
            return Err("the token is too long".into());
        }
        let keys = inner.keys.as_ref().ok_or("no token key is known yet")?;
        let verified = match keys.verify(text, TokenKind::Access, now_unix) {
            Err(error @ (TokenError::Malformed | TokenError::UnknownKey)) => self.imported(inner, text).ok_or(error),
            verified => verified,
        };
        let token = verified.map_err(|error| error.to_string())?;
        inner.tokens.sweep_before_growth(|known| now_unix < known.expires_unix);
        inner.tokens.insert(text.into(), token);
        Ok(token)
    }

    /// Notes that a token of [`unknown_token`] isn't worth another wait.
    pub(crate) fn note_awaited(&self, key: u64) {
        self.inner.borrow_mut().awaited.insert(key, ());
    }

    fn forget(&self, text: &str) {
        self.inner.borrow_mut().tokens.remove(text);
    }

    pub(crate) fn occupancy(&self) -> [Occupancy; 4] {
        let inner = self.inner.borrow();
        [
            Occupancy::new("verified_tokens", WhenFull::Evict, inner.tokens.count(), TOKENS_MAX),
            Occupancy::new("verified_cookies", WhenFull::Evict, inner.cookies.count(), TOKENS_MAX),
            self.bearer.occupancy("verified_jwts"),
            self.certificates.occupancy("verified_certificates"),
        ]
    }
}

/// Finds the caller's Session, where the Service asks for one or an anonymous route is shown a token.
///
/// # Errors
/// `UNAUTHENTICATED`, with the reason for the log only; `VIEW_TOO_OLD` if the view of Sessions is too old to tell.
pub fn identify(
    exchange: &mut Exchange,
    access: Access,
    routes: &Routes,
    sessions: &Sessions,
    verifier: &TokenVerifier,
    view_age: &ViewAge,
    now_unix: i64,
) -> Result<(), Rejection> {
    if access != Access::Session && optional_token(&exchange.request, routes, verifier).is_none() {
        return Ok(());
    }
    view_age.check()?;
    let request = &exchange.request;
    // At an anonymous route, the token is the caller. With the connection's Session, a task would lose its duties.
    let heeds_connection = !request.is_at_anonymous_route();
    if heeds_connection
        && let Some(providers) = certificate::providers(request)
        && let Some(session) = of_certificate(request, providers, routes, sessions, verifier, now_unix)?
    {
        // A browser sends it unasked, as it does a cookie.
        accept(exchange, with_its_token(session), true, sessions, now_unix)?;
        return certificate::check_site(&exchange.request);
    }
    let mut is_cookie = false;
    let mut is_in_authorization = false;
    let found = match request.peer.tunnel.as_ref().filter(|_| heeds_connection) {
        Some(tunnel) => of_tunnel(tunnel.connection, sessions, now_unix).map_err(str::to_owned),
        None => shown(&request.headers, Sources::of(request, routes)).and_then(|shown| match shown {
            Shown::Token(text) => match bearer_providers(request).filter(|_| verifier.is_jwt(&text, routes)) {
                Some(providers) => {
                    let session = verifier.bearer.get(&text, providers, &sessions.issuers(), now_unix);
                    session.map(with_its_token).ok_or_else(String::new)
                }
                None => {
                    let header = request.headers.get("authorization");
                    is_in_authorization =
                        header.and_then(|value| value.strip_prefix(b"Bearer ")) == Some(text.as_bytes());
                    of_token(&text, routes, sessions, verifier, now_unix, &mut exchange.outcome)
                }
            },
            Shown::Cookie(text) => {
                is_cookie = true;
                of_cookie(text, request, routes, sessions, verifier, now_unix).map_err(str::to_owned)
            }
        }),
    };
    let found = found.map_err(|cause| refusal(cause, &exchange.request, routes, sessions, verifier, now_unix))?;
    accept(exchange, found, is_cookie, sessions, now_unix)?;
    // The search for credentials would have to look the token up again.
    if is_in_authorization {
        exchange.request.headers.remove("authorization");
    }
    Ok(())
}

/// `UNAUTHENTICATED` for this cause, with advice if the request has shown a key that has ended.
#[cold]
fn refusal(
    cause: String,
    request: &Request,
    routes: &Routes,
    sessions: &Sessions,
    verifier: &TokenVerifier,
    now_unix: i64,
) -> Rejection {
    let rejection = Rejection::new(Code::Unauthenticated, cause);
    // Only a genuine token gets as far as these, so a forged one isn't verified twice.
    if ![SESSION_UNKNOWN, gate::End::Expired.reason(), gate::End::CredentialExpired.reason()]
        .contains(&&*rejection.cause)
    {
        return rejection;
    }
    let Ok(Shown::Token(text)) = shown(&request.headers, Sources::of(request, routes)) else { return rejection };
    let Ok(token) = verifier.verify(&text, routes, now_unix) else { return rejection };
    verifier.forget(&text);

    match ended_key::advice(&token, sessions.get(token.subject).as_deref(), now_unix) {
        Some(advice) => rejection.with_detail(Detail::Advice(advice)),
        None => rejection,
    }
}

/// The gateway's token that a request shows at an anonymous route. An invalid one counts too, or a task would lose its duties by
/// outliving its token. Any other credential may be meant for the upstream.
#[inline]
pub(crate) fn optional_token<'r>(
    request: &'r Request,
    routes: &Routes,
    verifier: &TokenVerifier,
) -> Option<Cow<'r, str>> {
    if !request.is_at_anonymous_route() {
        return None;
    }

    // This spares a request without any credential the text of an error.
    let headers = &request.headers;
    let sources = Sources::of(request, routes);
    let has_key_header = sources.key_header.is_some_and(|name| headers.contains_key(name));
    if !(has_key_header || headers.contains_key("authorization") || has_token(headers)) {
        return None;
    }

    let Shown::Token(text) = shown(headers, sources).ok()? else { return None };
    // Once its signing key is gone, only its place tells whose a token is.
    let is_in_own_header = headers.get(HEADER) == Some(text.as_bytes()) && !bearer::is_jwt(&text);
    (is_in_own_header || verifier.is_ours(&text, routes)).then_some(text)
}

/// The Session of the connection's certificate; `None` if the request's own credential decides. A key that isn't meant for the
/// gateway doesn't: SDKs for models insist on sending one.
fn of_certificate(
    request: &Request,
    providers: &Arc<[String]>,
    routes: &Routes,
    sessions: &Sessions,
    verifier: &TokenVerifier,
    now_unix: i64,
) -> Result<Option<Arc<SessionEntry>>, Rejection> {
    let is_jwt = |text: &str| bearer_providers(request).is_some() && bearer::is_jwt(text);
    let missing = match shown(&request.headers, Sources::of(request, routes)) {
        Ok(Shown::Token(text)) if !is_jwt(&text) && !verifier.is_ours(&text, routes) => None,
        Ok(_) => return Ok(None),
        Err(cause) => Some(cause),
    };
    let session = certificate::identify(request, providers, (&verifier.certificates, &sessions.issuers()), now_unix)?;
    let Some(cause) = missing.filter(|_| session.is_none()) else { return Ok(session) };
    let lack = match request.peer.certificate.get() {
        Some(_) => "no client certificate",
        None => "a client certificate needs TLS to the node itself, from an address outside `trustedHops`",
    };
    Err(Rejection::new(Code::Unauthenticated, format!("{cause}, and {lack}")))
}

/// The Service's `bearerProviders`, if it has any.
#[inline]
pub(crate) fn bearer_providers(request: &Request) -> Option<&Arc<[String]>> {
    Some(&request.route.as_ref()?.authentication.as_deref()?.bearer_providers).filter(|all| !all.is_empty())
}

/// The JWT of a request, with the providers that may vouch for it. [`identify`] refuses one that it doesn't know yet.
pub(crate) fn shown_jwt(request: &Request, routes: &Routes) -> Option<(Arc<[String]>, String)> {
    let providers = bearer_providers(request).filter(|_| request.peer.tunnel.is_none())?;
    let Shown::Token(text) = shown(&request.headers, Sources::of(request, routes)).ok()? else { return None };
    bearer::is_jwt(&text).then(|| (providers.clone(), text.into_owned()))
}

/// Whether [`identify`] has refused a genuine token only because the view doesn't have it.
#[inline]
pub(crate) fn is_unknown(rejection: &Rejection) -> bool {
    [SESSION_UNKNOWN, TOKEN_UNKNOWN].contains(&rejection.cause.as_str())
}

/// The key of the request's token, unless the worker has already waited for that in vain.
pub(crate) fn unknown_token(request: &Request, routes: &Routes, verifier: &TokenVerifier) -> Option<u64> {
    let Shown::Token(text) = shown(&request.headers, Sources::of(request, routes)).ok()? else { return None };
    let key = share::key(&*text);
    let is_awaited = verifier.inner.borrow().awaited.get(&key).is_some();
    let is_the_caller = request.peer.tunnel.is_none() || request.is_at_anonymous_route();
    (!is_awaited && is_the_caller).then_some(key)
}

/// The Session of a JWT has no other token.
pub(crate) fn with_its_token(session: Arc<SessionEntry>) -> (Arc<SessionEntry>, LiveToken) {
    let token = session.tokens.first().copied().unwrap_or(LiveToken { id: 0, until_unix: 0 });
    (session, token)
}

/// Makes a valid Session the caller, and checks what the Service asks of one.
#[inline]
pub(crate) fn accept(
    exchange: &mut Exchange,
    (session, token): (Arc<SessionEntry>, LiveToken),
    is_cookie: bool,
    sessions: &Sessions,
    now_unix: i64,
) -> Result<(), Rejection> {
    let request = &exchange.request;
    super::oauth::check_audience(request.route.as_deref(), &session)
        .map_err(|cause| Rejection::new(Code::Unauthenticated, cause))?;
    if let Some(last) = &session.root().last_use {
        sessions.key_uses.report_session(session.root_uid(), last, now_unix);
    }
    if session.index > request.routes_index {
        newer_routes::keep_head(exchange);
    }

    let request = &exchange.request;
    let session = &exchange.caller.insert(Caller { session, token }).session;
    if is_cookie {
        browser::check(request, session)?;
    }
    request.route.as_ref().map_or(Ok(()), |route| route.check_assurance(session, now_unix))
}

fn of_cookie(
    text: &[u8],
    request: &Request,
    routes: &Routes,
    sessions: &Sessions,
    verifier: &TokenVerifier,
    now_unix: i64,
) -> Result<(Arc<SessionEntry>, LiveToken), &'static str> {
    let cookie = verifier.cookie(text, request, routes);
    let cookie = cookie.ok_or("the cookie is damaged, or is for another host or Service")?;
    let entry = sessions.get(cookie.session).ok_or("the cookie's Session is gone")?;
    let token = entry.tokens.first().ok_or("the cookie's Session was revoked")?.id;
    let block = request.route.as_ref().and_then(|route| route.authentication.as_deref());
    let counts_age = block.is_some_and(|block| block.assurance.age_max.is_some());
    if entry.status().is_some_and(|status| cookie.is_outdated(status, counts_age)) {
        return Err("the cookie is older than the Session's last step-up");
    }
    check(entry, token, now_unix)
}

/// The Session of an access token, and that token. The error is for the log.
fn of_token(
    text: &str,
    routes: &Routes,
    sessions: &Sessions,
    verifier: &TokenVerifier,
    now_unix: i64,
    outcome: &mut Outcome,
) -> Result<(Arc<SessionEntry>, LiveToken), String> {
    let token = verifier.verify(text, routes, now_unix)?;
    let entry = sessions.get(token.subject);
    let checked = entry.ok_or(SESSION_UNKNOWN).and_then(|entry| check(entry, token.id, now_unix));
    match checked.as_ref().map(|(entry, _)| &entry.root().key) {
        Ok(None) => {}
        Ok(Some(key)) => sessions.key_uses.report(key, now_unix),
        Err(_) => {
            outcome.refused_session = sessions.get(token.subject);
            verifier.forget(text);
        }
    }
    checked.map_err(str::to_owned)
}

/// The Session whose tunnel this is, and its newest access token. The client has to renew that as any caller does.
fn of_tunnel(
    id: ConnectionId,
    sessions: &Sessions,
    now_unix: i64,
) -> Result<(Arc<SessionEntry>, LiveToken), &'static str> {
    let entry = sessions.get(id.session).ok_or("the tunnel's Session is gone")?;
    if entry.connection.as_ref().is_none_or(|connection| connection.id != id) {
        return Err("the tunnel is closed");
    }
    let token = entry.tokens.iter().find(|token| now_unix < token.until_unix);
    let token =
        token.ok_or("the access token of the tunnel's Session is expired, and the client hasn't renewed it")?.id;
    check(entry, token, now_unix)
}

/// Whether this token of a Session is still valid, and no gate is closed for the Session. One that owes a factor was
/// admitted only where it may be.
pub fn is_valid(sessions: &Sessions, session: u128, token: u128, now_unix: i64) -> bool {
    let entry = sessions.get(session).and_then(|entry| check(entry, token, now_unix).ok());
    entry.is_some_and(|(entry, _)| gate::closed_beside_factors(&entry).is_none())
}

pub(crate) fn check(
    entry: Arc<SessionEntry>,
    token: u128,
    now_unix: i64,
) -> Result<(Arc<SessionEntry>, LiveToken), &'static str> {
    if let Some(end) = gate::ended(&entry, now_unix) {
        return Err(end.reason());
    }
    let token = entry.live(token, now_unix).ok_or(TOKEN_UNKNOWN)?;
    Ok((entry, token))
}

/// What the first source that is present has. If that is invalid, the next source isn't tried.
#[inline]
fn shown<'h>(headers: &'h Headers, sources: Sources<'_>) -> Result<Shown<'h>, String> {
    let text = |value| std::str::from_utf8(value).ok().filter(|text| is_ascii(text));
    let token = |text| Ok(Shown::Token(Cow::Borrowed(text)));
    let name = sources.key_header.filter(|_| !headers.contains_key(HEADER)).map_or(HEADER, http::HeaderName::as_str);
    let mut ours = headers.get_all(name);
    if let Some(value) = ours.next().filter(|value| !value.is_empty()) {
        return match ours.next() {
            None => text(value).map_or_else(|| Err("the token is not text".to_owned()), token),
            Some(_) => Err(format!("several {} headers", if name == HEADER { "X-Octelium-Auth" } else { name })),
        };
    }
    if headers.contains_key("cookie") {
        let counts = sources.offers_login && !sources.lacks_login;
        if let Some(value) = counts.then(|| find_cookie(headers.get_all("cookie"), HOST_COOKIE)).flatten() {
            return Ok(Shown::Cookie(value));
        }
        // Any subdomain's script can plant this one in a browser.
        let is_ignored =
            || sources.offers_login && ["sec-fetch-site", "origin"].iter().any(|name| headers.contains_key(name));
        if let Some(value) = cookie(headers).filter(|_| !is_ignored()) {
            return token(value);
        }
    }
    let mut authorizations = headers.get_all("authorization");
    let Some(value) = authorizations.next() else { return Err("no credential".to_owned()) };
    if authorizations.next().is_some() {
        return Err("several Authorization headers".to_owned());
    }
    let value = text(value).ok_or_else(|| "the Authorization header is not text".to_owned())?;
    // The usual form needs no search.
    if let Some(value) = value.strip_prefix("Bearer ").filter(|value| !value.is_empty()) {
        return token(value);
    }
    let found = match value.split_once(' ') {
        Some((scheme, value)) if is_token_scheme(scheme.as_bytes()) && !value.is_empty() => return token(value),
        // A page could send a browser to a URL with somebody else's token in it.
        Some((scheme, pair)) if sources.allows_basic && scheme.eq_ignore_ascii_case("basic") => {
            basic_token(pair).filter(|_| !headers.contains_key("sec-fetch-site")).map(Cow::Owned)
        }
        Some((scheme, _)) if scheme.starts_with("AWS4-") => {
            headers.get_one(AWS_TOKEN).and_then(text).map(Cow::Borrowed)
        }
        _ => None,
    };
    found.map(Shown::Token).ok_or_else(|| "the Authorization header has no bearer token".to_owned())
}

/// For the length of a token, the first test is several times as fast.
#[inline]
fn is_ascii(text: &str) -> bool {
    printable_length(text.as_bytes()) == text.len() || text.is_ascii()
}

/// The clients of Gitea, GitHub and Django REST framework write `token` for `Bearer`.
#[inline]
fn is_token_scheme(scheme: &[u8]) -> bool {
    scheme.eq_ignore_ascii_case(b"bearer") || scheme.eq_ignore_ascii_case(b"token")
}

/// The password of HTTP Basic, or the user name if that is the token, as in `https://TOKEN@host`.
pub fn basic_token(encoded: &str) -> Option<String> {
    let pair = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    // `docker login --password-stdin` and files leave a line break.
    let password = password.trim_ascii();
    let is_ours = password.len() != TOKEN_CHARS && user.len() == TOKEN_CHARS;
    let may_be_imported = password.len() < *imported_key::CHARS.start() && imported_key::has_form(user.as_bytes());
    Some(if is_ours || may_be_imported { user } else { password }.to_owned())
}

/// Whether a request shows a token, valid or not.
pub(crate) fn has_token(headers: &Headers) -> bool {
    let is_bearer = |value: &[u8]| memchr::memchr(b' ', value).is_some_and(|end| is_token_scheme(&value[..end]));
    headers.get_all(HEADER).any(|value| !value.is_empty())
        || cookie(headers).is_some()
        || headers.get_all("authorization").any(is_bearer)
}

fn cookie(headers: &Headers) -> Option<&str> {
    let values = headers.get_all("cookie").filter_map(|value| std::str::from_utf8(value).ok());
    let mut pairs = values.flat_map(|value| value.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, value)| *name == COOKIE && !value.is_empty()).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn the_first_source_that_is_present_decides() {
        for (lines, expected) in [
            (vec![], Err("no credential")),
            (vec![("x-octelium-auth", "a"), ("cookie", "octelium_auth=b"), ("authorization", "Bearer c")], Ok("a")),
            (vec![("x-octelium-auth", ""), ("cookie", "k=v; octelium_auth=b"), ("authorization", "Bearer c")], Ok("b")),
            (vec![("cookie", "k=v"), ("authorization", "Bearer c")], Ok("c")),
            (vec![("authorization", "bearer c")], Ok("c")),
            (vec![("authorization", "Basic c")], Err("the Authorization header has no bearer token")),
            (vec![("authorization", "Bearer ")], Err("the Authorization header has no bearer token")),
            (vec![("x-octelium-auth", "a"), ("x-octelium-auth", "b")], Err("several X-Octelium-Auth headers")),
            (vec![("authorization", "Bearer a"), ("authorization", "Bearer b")], Err("several Authorization headers")),
        ] {
            let mut headers = Headers::new();
            for (name, value) in &lines {
                headers.append(HeaderName::from_static(name), &HeaderValue::from_static(value));
            }
            let expected = expected.map(|token| Shown::Token(token.into()));
            assert_eq!(
                shown(&headers, Sources::default()).map_err(|error| error.leak() as &str),
                expected,
                "{lines:?}"
            );
        }
    }
}
