//! One request to the portal: its cookies, its form, and who sends it.

use std::sync::Arc;

use http::{HeaderValue, Method, header};
use octelium_actors::sessions::{SessionEntry, gate};
use octelium_api::login;
use octelium_control::{
    OwnView,
    login::{Browser, LoggedIn, Logins, Reason, Refusal},
};
use octelium_tokens::browser::{LOGIN_COOKIE, NONCE_COOKIE, browser_id, derive, find_cookie, random, set_cookie};
use subtle::ConstantTimeEq;
use url::form_urlencoded;

use crate::{
    Answer, Outcome, Request, Response,
    console::entrance::{is_open_to, is_update},
    flow::Flow,
    gateway::Play,
    page,
};

/// The login cookie's value after a log-out. It keeps the log-in page from going on by itself.
const LOGGED_OUT: &str = "out";

pub struct Visit {
    pub logins: Logins,
    pub request: Request,
    pub browser: Browser,
    pub flow: Flow,
    pub step: &'static str,
    pub provider: String,
    pub refusal: Option<Refusal>,
    /// The token of its forms.
    pub csrf: String,
    /// Whether the tabs link to the console.
    pub has_console: bool,
    pub play: Option<Box<Play>>,
    /// Its place in its User's share of the node, until its page begins.
    pub own_view: Option<OwnView>,
    /// Whether the browser has sent no nonce cookie.
    is_new: bool,
    cookies: Vec<String>,
}

impl Visit {
    pub fn new(logins: Logins, request: Request) -> Self {
        let known = cookie(&request, NONCE_COOKIE).map(<[u8]>::to_vec);
        let (is_new, mut cookies) = (known.is_none(), Vec::new());
        let nonce = known.unwrap_or_else(|| {
            let nonce = random();
            cookies.push(set_cookie(NONCE_COOKIE, &nonce, None));
            nonce.into_bytes()
        });
        Self {
            browser: Browser { client: request.client.clone(), id: browser_id(&nonce), session: None, suspended: None },
            flow: Flow::parse(&request.query),
            csrf: derive("csrf", &nonce),
            step: "portal",
            provider: String::new(),
            refusal: None,
            has_console: false,
            play: None,
            own_view: None,
            logins,
            request,
            is_new,
            cookies,
        }
    }

    /// Refuses forged forms, and finds the Session.
    pub async fn admit(&mut self) -> Result<(), Refusal> {
        if !self.request.is_https {
            return Err(
                Reason::HttpsNeeded.because("the request came without TLS, and not from a trusted proxy with it")
            );
        }
        if self.request.method == Method::POST {
            // `SameSite` doesn't help: every Service in the domain is the same site.
            let origin = self.request.headers.get(header::ORIGIN).map(HeaderValue::as_bytes);
            if origin != Some(self.logins.origin().as_bytes()) {
                return Err(Reason::Forged.because("the form's `Origin` isn't `publicUrl`"));
            }
            if self.is_new {
                return Err(Reason::CookiesBlocked.because("the form came without the nonce cookie"));
            }
            if !bool::from(self.field("csrf").as_bytes().ct_eq(self.csrf.as_bytes())) {
                return Err(Reason::Forged.because("the form's token is wrong"));
            }
        }
        if let Some(cookie) = cookie(&self.request, LOGIN_COOKIE) {
            self.browser.session = match is_update(&self.request.method, &self.request.headers) {
                true => self.logins.idle_session(cookie).await?,
                false => self.logins.session(cookie).await?,
            };
            if self.browser.session.is_none() {
                self.browser.suspended = self.logins.suspended_session(cookie);
            }
        }
        // Logging in and out must work whatever the User's keys do, and documentation has a queue of its own.
        let is_own_view = matches!(self.step, "portal" | "key") && !self.request.path.starts_with("/apis/");
        if let Some(session) = self.browser.session.as_ref().filter(|_| is_own_view) {
            self.own_view = Some(self.logins.admit_page(session)?);
        }
        if let Some(session) = self.browser.session.as_ref().filter(|_| self.step == "portal") {
            self.has_console = is_open_to(&self.request.api, session).await;
        }
        Ok(())
    }

    pub fn parameter(&self, name: &str) -> Option<String> {
        values(self.request.query.as_bytes(), name).next()
    }

    /// A field of the form; empty if it is missing.
    pub fn field(&self, name: &str) -> String {
        self.fields(name).next().unwrap_or_default()
    }

    pub fn fields(&self, name: &str) -> impl Iterator<Item = String> {
        values(&self.request.body, name)
    }

    pub fn cookie(&self, name: &str) -> Option<&[u8]> {
        cookie(&self.request, name)
    }

    /// Takes a value of `Set-Cookie`.
    pub fn set_cookie(&mut self, cookie: String) {
        self.cookies.push(cookie);
    }

    pub fn has_logged_out(&self) -> bool {
        cookie(&self.request, LOGIN_COOKIE) == Some(LOGGED_OUT.as_bytes())
    }

    pub fn log_in(&mut self, LoggedIn { session, cookie, life_seconds }: LoggedIn) {
        self.cookies.push(set_cookie(LOGIN_COOKIE, &cookie, Some(life_seconds)));
        self.browser.session = Some(session);
        self.flow.is_switch = false;
    }

    pub fn log_out(&mut self) {
        self.cookies.push(set_cookie(LOGIN_COOKIE, LOGGED_OUT, None));
    }

    /// For a caller that is no browser.
    pub fn set_no_cookies(&mut self) {
        self.cookies.clear();
    }

    /// The Session, even if it owes a factor; `None` if the person has to log in.
    pub fn session(&self) -> Result<Option<Arc<SessionEntry>>, Refusal> {
        match self.browser.session.as_deref().and_then(gate::closed_beside_factors) {
            Some(gate) => Err(Reason::Blocked.because(gate.name())),
            None => Ok(self.browser.session.clone()),
        }
    }

    /// The Session, if it owes nothing.
    pub fn member(&self) -> Result<Option<Arc<SessionEntry>>, Refusal> {
        Ok(self.session()?.filter(|session| !login::is_owed(session.authenticator_action)))
    }

    /// Whether the Session may change factors or make a key, and still may when a form that is shown now comes back.
    pub fn has_recent_proof(&self, session: &SessionEntry) -> bool {
        const TYPING_SECONDS: i64 = 120;
        let margin = if self.request.method == Method::GET { TYPING_SECONDS } else { 0 };
        let needed = self.logins.assurance_for_changes(session);
        session.status().is_some_and(|status| needed.is_met_or_vouched(status, self.logins.now_unix() + margin))
    }

    /// Sends the browser to the log-in, and then on with `flow`.
    pub fn continue_with(&self, flow: &Flow) -> Outcome {
        Ok(self.go_to(&flow.at("/login")))
    }

    /// A redirect. After a form it is a page that goes on, as `form-action` would block a redirect that leaves the portal.
    pub fn go_to(&self, url: &str) -> Response {
        if self.request.method == Method::POST { page::refresh(self, url) } else { page::redirect(url) }
    }

    pub fn finish(self, response: Response) -> Answer {
        let Self { mut cookies, step, provider, browser, refusal, play, .. } = self;
        // A request for an icon must not replace the nonce of the page beside it.
        if refusal.as_ref().is_some_and(|refusal| matches!(refusal.reason, Reason::NotFound | Reason::Forged)) {
            cookies.clear();
        }
        Answer { response, cookies, step, provider, session: browser.session, refusal, play }
    }
}

fn cookie<'r>(request: &'r Request, name: &str) -> Option<&'r [u8]> {
    find_cookie(request.headers.get_all(header::COOKIE).iter().map(HeaderValue::as_bytes), name)
}

fn values(form: &[u8], name: &str) -> impl Iterator<Item = String> {
    form_urlencoded::parse(form).filter(move |(is, _)| is == name).map(|(_, value)| value.into_owned())
}
