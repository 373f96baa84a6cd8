//! The caller's own token for an upstream. One that is valid comes from the view. All else is up to the control plane.

use std::{cell::RefCell, pin::Pin, sync::Arc};

use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use octelium_actors::router::{
    Route, Routes,
    user_token::{UserClient, Wanted},
};
use octelium_consensus::SealingKey;
use octelium_http::{
    Body, Response, challenge,
    occupancy::{Occupancy, WhenFull},
};
use octelium_policy::BoundedMap;
use octelium_tokens::connection::{self, Access};
use url::form_urlencoded::byte_serialize;

use super::token_exchange::{Ask, ExchangedTokens};
use crate::{
    Now,
    decision::in_flight,
    exchange::Exchange,
    respond::{Code, ErrorFormat, Rejection},
};

/// Has the link at which the caller connects their account.
pub const CONNECT: HeaderName = HeaderName::from_static("x-octelium-connect");
/// The most tokens that a worker keeps opened.
const OPENED_MAX: usize = 4096;
/// The scopes of a step-up travel in the OAuth `state`, which providers limit.
const STEP_UP_BYTES_MAX: usize = 1024;

/// Asks the control plane for a token. `None`: the person has to connect their account.
pub type Renew = Box<dyn Fn(Wanted) -> Pin<Box<dyn Future<Output = Result<Option<String>, String>>>>>;

/// One worker's access to the connections.
pub struct UserTokens {
    sealing: Arc<SealingKey>,
    public_url: Box<str>,
    renew: Renew,
    pub(crate) exchanged: ExchangedTokens,
    /// By the key's name, which has its version: the header, and when it is due.
    opened: RefCell<BoundedMap<Arc<str>, (HeaderValue, i64), OPENED_MAX>>,
}

pub(super) fn bearer(token: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::try_from(["Bearer ", token].concat()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

impl UserTokens {
    pub fn new(sealing: Arc<SealingKey>, public_url: &str, renew: Renew, exchange: Ask) -> Self {
        Self {
            sealing,
            public_url: public_url.into(),
            renew,
            exchanged: ExchangedTokens::new(exchange),
            opened: RefCell::default(),
        }
    }

    /// The `Authorization` for the caller. `refused` is one that the upstream has answered with 401.
    ///
    /// # Errors
    /// If the caller has to connect their account, or their token can't be renewed now.
    pub(crate) async fn get(
        &self,
        client: &Arc<UserClient>,
        exchange: &mut Exchange,
        route: &Route,
        routes: &Routes,
        refused: Option<&[u8]>,
    ) -> Result<HeaderValue, Rejection> {
        let unavailable = |cause: String| Rejection::new(Code::TokenUnavailable, cause);
        if *exchange.outcome.effects.edits.method().unwrap_or(&exchange.request.method) == Method::TRACE {
            return Err(Rejection::new(Code::MethodNotAllowed, "the response to TRACE would show the token"));
        }
        let refused =
            refused.map(|line| String::from_utf8_lossy(line.strip_prefix(b"Bearer ").unwrap_or(line)).into_owned());
        if client.block.exchange.is_some() {
            return self.exchanged.get(client, exchange, route, refused).await;
        }
        let session = exchange.disclosed_session().ok_or_else(|| unavailable("userToken needs a User".to_owned()))?;
        let prefix = client.prefix(&session.user.reference.uid, &route.uid);
        if refused.is_none()
            && let Some(token) = self.valid(routes, &prefix)
        {
            return Ok(token);
        }
        let mut asking = (self.renew)(Wanted { service: route.uid.clone(), prefix, client: client.clone(), refused });
        match in_flight::or_revoked(exchange, Pin::new(&mut asking)).await?.map_err(unavailable)? {
            Some(token) => bearer(&token).ok_or_else(|| unavailable("the token isn't valid in a header".to_owned())),
            None => Err(self.missing(client, exchange, route)),
        }
    }

    fn valid(&self, routes: &Routes, prefix: &str) -> Option<HeaderValue> {
        let (name, sealed) = routes.connections_with(prefix).last()?;
        let mut opened = self.opened.borrow_mut();
        if opened.get(name).is_none() {
            let access = Access::open(&self.sealing, name, sealed)?;
            opened.insert(name.clone(), (bearer(&access.token)?, access.renew_unix));
        }
        opened.get(name).filter(|(_, due)| Now::read().unix < *due).map(|(token, _)| token.clone())
    }

    /// The refusal that asks the caller to connect. Its cause is for them to read, and ends with the [`link`].
    ///
    /// The link logs nobody in: whoever was sent such a one would give their account to its sender.
    pub(crate) fn missing(&self, client: &UserClient, exchange: &Exchange, route: &Route) -> Rejection {
        let user = exchange.disclosed_session().map_or("", |session| &session.user.reference.name);
        let (user, service) = (byte_serialize(user.as_bytes()).collect::<String>(), &route.reference.name);
        let which = if client.is_default { String::new() } else { format!("&upstream={}", client.binding) };
        let link = format!("{}/connect/{service}?user={user}{which}", self.public_url);
        Rejection::new(
            Code::ConnectionRequired,
            format!("Connect your account in a browser, and then try again: {link}"),
        )
    }

    /// The refusal that asks the caller to connect again, if the response demands scopes that they may add. Those that a
    /// Service names are a limit.
    pub(crate) fn step_up(
        &self,
        client: &UserClient,
        exchange: &Exchange,
        route: &Route,
        routes: &Routes,
        response: &Response,
    ) -> Option<Rejection> {
        let block = &client.block;
        let may_add = block.scopes.is_empty() && block.token_url.is_empty() && block.exchange.is_none();
        let demanded = demanded_scopes(response).filter(|_| may_add)?;

        let prefix = client.prefix(&exchange.disclosed_session()?.user.reference.uid, &route.uid);
        let (name, sealed) = routes.connections_with(&prefix).last()?;
        let asked = connection::asked_scopes(&self.sealing, name, sealed)?;
        // The provider has withheld them before, and the person would go round in circles.
        if demanded.split(' ').all(|scope| asked.iter().any(|one| one == scope)) {
            return None;
        }

        let missing = self.missing(client, exchange, route);
        let cause = format!(
            "This needs further permissions. Grant them in a browser, and then try again: {}&scopes={}",
            link(&missing)?,
            connection::seal_step_up(&self.sealing, &prefix, &demanded)
        );
        Some(Rejection::new(Code::ConnectionRequired, cause))
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new("user_tokens", WhenFull::Evict, self.opened.borrow().count(), OPENED_MAX)
    }
}

/// The scopes that a refusal with `insufficient_scope` names, with spaces between them (RFC 6750 §3.1).
pub(crate) fn demanded_scopes(response: &Response) -> Option<String> {
    if !matches!(response.status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
        return None;
    }
    let mut challenges = response.headers.get_all("www-authenticate");
    let found = challenges.find(|one| challenge::parameter(one, "error") == Some("insufficient_scope"))?;
    let scopes = challenge::scopes(found).collect::<Vec<_>>().join(" ");
    (1..=STEP_UP_BYTES_MAX).contains(&scopes.len()).then_some(scopes)
}

/// Where the caller connects their account, if that is what the refusal asks for.
pub(crate) fn link(rejection: &Rejection) -> Option<&str> {
    (rejection.code == Code::ConnectionRequired).then(|| rejection.cause.rsplit(' ').next())?
}

/// Writes the body of that refusal for a plain HTTP caller. A link has no character but `&` that must be escaped.
pub(crate) fn explain(rejection: &Rejection, link: &str, format: ErrorFormat, response: &mut Response) {
    let (name, cause) = (rejection.code.text(), &rejection.cause);
    let (media_type, text) = match format {
        ErrorFormat::Json => {
            ("application/json", format!("{}\n", serde_json::json!({ "error": name, "message": cause, "url": link })))
        }
        ErrorFormat::Html => {
            let link = link.replace('&', "&amp;");
            let page = format!(
                "<!doctype html><title>{name}</title><p><a href=\"{link}\">Connect your account</a>, and then try again.</p>\n"
            );
            ("text/html; charset=utf-8", page)
        }
        ErrorFormat::Text | ErrorFormat::Connect(_) => ("text/plain; charset=utf-8", format!("{name}: {cause}\n")),
    };
    response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static(media_type));
    response.body = Body::full(text);
}
