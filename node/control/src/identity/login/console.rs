//! Links that lend an access token's Session to a browser, for the console alone.
//!
//! No Session is made. So the browser has exactly the rights and the second factor of the link's maker, and loses them
//! when the maker does. It can't use the portal, where it could add a passkey or make a key.

use std::{sync::Arc, time::Duration};

use octelium_actors::sessions::{SessionEntry, entry::LiveToken};
use octelium_api::{Kind, Object, control::ConsoleLink, level::Level};
use octelium_tokens::sealer::Sealer;
use tonic::Code;

use super::{Logins, Once, Reason, Refusal};
use crate::{ClientInfo, change::rejection::Rejection, identity::auth::access_token};

const LINK: &[u8] = b"console link";
const COOKIE: &[u8] = b"console cookie";
const LINK_LIFE: Duration = Duration::from_secs(5 * 60);
/// An API key lives for years.
const COOKIE_SECONDS_MAX: i64 = 12 * 60 * 60;

/// The access token of a call, among its extensions.
#[derive(Clone, Copy)]
pub struct CallingToken {
    pub session: u128,
    pub id: u128,
}

/// A Session, and the access token by which a browser acts as it.
pub struct Borrowed {
    pub session: Arc<SessionEntry>,
    pub token: LiveToken,
}

/// What a link or its cookie says.
struct Pass {
    token: CallingToken,
    until_unix: i64,
    /// Tells apart those of one token and second.
    serial: u64,
}

impl Pass {
    fn new(token: CallingToken, until_unix: i64) -> Self {
        Self { token, until_unix, serial: uuid::Uuid::new_v4().as_u64_pair().1 }
    }

    fn seal(&self, sealer: &Sealer, binding: &[u8], now_unix: i64) -> String {
        let [session, id] = [self.token.session, self.token.id].map(u128::to_be_bytes);
        let state = [&session[..], &id, &self.until_unix.to_be_bytes(), &self.serial.to_be_bytes()].concat();
        sealer.seal(binding, &state, now_unix)
    }

    fn open(sealer: &Sealer, binding: &[u8], text: &[u8]) -> Option<Self> {
        let state = sealer.open(binding, text)?;
        let (session, rest) = state.split_first_chunk()?;
        let (id, rest) = rest.split_first_chunk()?;
        let (until, serial) = rest.split_first_chunk()?;
        Some(Self {
            token: CallingToken { session: u128::from_be_bytes(*session), id: u128::from_be_bytes(*id) },
            until_unix: i64::from_be_bytes(*until),
            serial: u64::from_be_bytes(*serial.first_chunk()?),
        })
    }

    fn name(&self) -> String {
        format!("console {:x} {:x}", self.token.id, self.serial)
    }
}

impl Logins {
    pub(crate) async fn get_console_link(&self, token: Option<&CallingToken>) -> Result<ConsoleLink, Rejection> {
        let refused = |message: String| Rejection::new(Code::FailedPrecondition, message);
        if !self.routes().offers_login {
            crate::change::upgrade::require(&self.0.store.replica, Level::ACCOUNTING, "the console").await?;
        }
        let url = token.ok_or("the call has no access token").and_then(|token| self.link(*token, LINK_LIFE));
        Ok(ConsoleLink { url: url.map_err(|message| refused(message.to_owned()))? })
    }

    /// A link that can be opened within `life`, for a program that runs the node itself.
    pub fn console_link(&self, access_token: &str, life: Duration) -> Option<String> {
        let token = access_token::verify(&self.0, access_token, self.now_unix()).ok()?;
        self.link(CallingToken { session: token.subject, id: token.id }, life).ok()
    }

    fn link(&self, token: CallingToken, life: Duration) -> Result<String, &'static str> {
        let (routes, now) = (self.routes(), self.now_unix());
        if !routes.offers_login && routes.route(&routes.domain).is_some() {
            return Err("a Service has the cluster's domain, where the console would be; give it another name");
        }
        self.lender(token)
            .ok_or("the console needs an access token of the gateway: log in with `octeliumctl login`")?;
        let pass = Pass::new(token, now + life.as_secs().cast_signed());
        Ok(format!("{}/console/open#{}", self.origin(), pass.seal(&self.sealer(), LINK, now)))
    }

    fn lender(&self, token: CallingToken) -> Option<Borrowed> {
        let session = self.peek(token.session)?;
        Some(Borrowed { token: session.live(token.id, self.now_unix())?, session })
    }

    /// Spends a link's fragment. Returns the cookie and its life in seconds.
    pub async fn open_console(&self, client: &ClientInfo, fragment: &str) -> Result<(String, i64), Refusal> {
        let opening = async {
            let pass = Pass::open(&self.sealer(), LINK, fragment.as_bytes());
            let pass = pass.ok_or_else(|| Reason::Invalid.because("the console's link is damaged"))?;
            self.0.store.catch_up_views().await?;
            let ended = || Reason::Expired.because("the token that made the console's link has ended");
            let Borrowed { session, token } = self.lender(pass.token).ok_or_else(ended)?;
            let spending = self.change(|plan| {
                Once { secret: &pass.name(), expires_unix: pass.until_unix }.spend(&self.0, plan)?;
                // Of two uses at once, the second then conflicts.
                let stored = plan.state().get(Kind::Session, &session.reference.uid).cloned().ok_or_else(ended)?;
                let mut object = stored.object.clone();
                if let Object::Session(session) = &mut object {
                    let count = &mut session.status.get_or_insert_default().total_authentications;
                    *count = count.wrapping_add(1);
                }
                plan.edit(&stored, object);
                Ok(())
            });
            spending.await?;
            let now = self.now_unix();
            let cookie = Pass::new(pass.token, token.until_unix.min(now + COOKIE_SECONDS_MAX));
            Ok((cookie.seal(&self.sealer(), COOKIE, now), cookie.until_unix - now))
        };
        self.throttled(client, opening).await
    }

    /// The Session of the cookie that a link has made. Looking at it doesn't count as a use.
    pub async fn borrowed_session(&self, cookie: &[u8]) -> Result<Option<Borrowed>, Refusal> {
        let Some(pass) = Pass::open(&self.sealer(), COOKIE, cookie) else { return Ok(None) };
        self.0.store.catch_up_views().await?;
        let is_open =
            Once { secret: &pass.name(), expires_unix: pass.until_unix }.check(&self.0.store.state(), self.now_unix());
        Ok(is_open.ok().and_then(|()| self.lender(pass.token)))
    }

    /// Whether this is the first use of a form's ID, which is remembered until it expires.
    pub async fn spend_form(&self, id: &str, expires_unix: i64) -> Result<bool, Refusal> {
        match self.change(|plan| Once { secret: id, expires_unix }.spend(&self.0, plan)).await {
            Err(refusal) if refusal.reason == Reason::Expired => Ok(false),
            done => done.map(|_| true),
        }
    }

    /// Ends that cookie, and leaves the Session to its owner.
    pub async fn close_console(&self, cookie: &[u8]) -> Result<(), Refusal> {
        let Some(pass) = Pass::open(&self.sealer(), COOKIE, cookie) else { return Ok(()) };
        let name = pass.name();
        self.change(|plan| Once { secret: &name, expires_unix: pass.until_unix }.spend(&self.0, plan)).await.map(drop)
    }
}
