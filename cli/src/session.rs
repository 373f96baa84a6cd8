//! Authenticated calls to the API. The first call authenticates, and a later one does again if the Session's tokens have expired.

mod assertion;
mod person;

use std::{
    cell::Cell,
    time::{Duration, SystemTime},
};

use anyhow::{Context, bail};
use futures_util::future::LocalBoxFuture;
use octelium_api::{
    auth::{
        AuthenticateWithAuthenticationTokenRequest, AuthenticateWithRefreshTokenRequest, LogoutRequest, SessionToken,
    },
    clients::octelium::{
        api::main::{
            auth::v1::main_service_client::MainServiceClient as AuthClient,
            core::v1::main_service_client::MainServiceClient as CoreClient,
            user::v1::main_service_client::MainServiceClient as UserClient,
        },
        control::v1::control_service_client::ControlServiceClient,
    },
    duration, status,
    user::GetStatusRequest,
};
use tonic::{
    Code, Request, Response, Status,
    metadata::{Ascii, MetadataMap, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::Channel,
};

pub use self::assertion::Assertion;
use crate::{
    UsageError, access,
    channel::{self, LONG_TIMEOUT, REQUEST_TIMEOUT},
    config::{self, Settings},
    exit::{self, Exit},
    lockout::{self, Forced},
    output,
    rpc::{self, is_repeated, not_connected, repeated},
    signal_logout::SignalLogout,
    state::{self, Domain, LockedState, TokenAge},
    trace, writer,
};

/// The resource API.
pub type Core = CoreClient<Authenticated>;
/// The control API, which makes several changes as one.
pub type Control = ControlServiceClient<Authenticated>;
/// The API for the caller's own User.
pub type User = UserClient<Authenticated>;
/// The API of the Session itself, its Device and Authenticators.
pub type Auth = AuthClient<Authenticated>;
/// A channel whose requests carry the caller's token.
pub type Authenticated = InterceptedService<Channel, Caller>;
/// A call that keeps its response to itself, so that the code that repeats it isn't compiled again for each caller.
type DynCall<'a> = dyn Fn(Authenticated) -> LocalBoxFuture<'a, Result<(), Status>> + 'a;

/// The metadata for the refresh token, in calls about the Session itself.
const REFRESH_TOKEN: &str = "x-octelium-refresh-token";
/// The metadata of a refusal that may be due to the node's clock.
const CLOCK_SKEW: &str = "x-octelium-clock-skew";
/// Pauses between attempts at an unavailable server.
const PAUSES: [Duration; 5] = [
    Duration::from_millis(200),
    Duration::from_millis(400),
    Duration::from_millis(800),
    Duration::from_millis(1_600),
    Duration::from_millis(3_200),
];
/// No attempt begins later than this after the first.
const RETRY_WINDOW: Duration = Duration::from_secs(10);
/// How long logging out may take.
pub const LOGOUT_TIMEOUT: Duration = Duration::from_secs(3);
/// The lifetime of a temporary Session, in case it can't be ended.
const UNKEPT_LIFE: Duration = Duration::from_secs(60 * 60);
/// The largest answer, in bytes: a page of large resources.
const ANSWER_BYTES_MAX: usize = 256 << 20;

/// A client for one cluster.
pub struct Cluster {
    settings: Settings,
    channel: Channel,
    /// The current access token; `None` before the first call.
    access: Option<Access>,
    /// The temporary Session, if there is no directory to store one in.
    memory: Option<Domain>,
    /// Ends the temporary Session if a signal ends the process.
    signal_logout: Option<SignalLogout>,
    /// Whether `--force` allows changes that lock the caller out.
    forced: Option<Forced>,
    /// Whether such a change was confirmed.
    allows_lockout: bool,
    /// How long a temporary Session lasts; `None`: as long as any other.
    temporary_life: Option<Duration>,
    /// An authentication token that the command line gives.
    given_token: Option<String>,
    /// An assertion that the command line gives.
    given_assertion: Option<Assertion>,
}

/// The token to call with.
#[derive(Clone)]
struct Access {
    /// `None` if a local proxy adds it.
    token: Option<String>,
    /// Whether it can be renewed.
    renewable: bool,
}

impl Cluster {
    /// The cluster of these settings; connects with the first call.
    ///
    /// # Errors
    /// If the trusted certificates can't be read.
    pub fn new(settings: Settings) -> anyhow::Result<Self> {
        let channel = channel::open(&settings, REQUEST_TIMEOUT)?;
        Ok(Self {
            settings,
            channel,
            access: None,
            memory: None,
            signal_logout: None,
            forced: None,
            allows_lockout: false,
            temporary_life: Some(UNKEPT_LIFE),
            given_token: None,
            given_assertion: None,
        })
    }

    /// Prepares for a command that runs until it is stopped, and logs in with `token` whenever there is no Session.
    pub fn stay(&mut self, token: Option<String>) {
        (self.temporary_life, self.given_token) = (None, token);
    }

    /// The API for the caller's own User, on a new connection that later calls use too. Its calls aren't repeated.
    /// `was_refused`: the server hasn't accepted the last access token.
    ///
    /// # Errors
    /// If nobody can be authenticated.
    pub async fn reconnect(&mut self, was_refused: bool) -> anyhow::Result<User> {
        self.reopen()?;
        let refused = self.access.take().filter(|_| was_refused).and_then(|access| access.token);
        let token = self.access(refused.as_deref()).await?.token;
        let caller = token.as_deref().map(Caller::by_access_token).transpose().map_err(rpc::Error::from)?;
        Ok(User::new(InterceptedService::new(self.channel.clone(), caller.unwrap_or_default())))
    }

    /// Renews the access token if half of its life is over.
    ///
    /// # Errors
    /// If nobody can be authenticated.
    pub async fn renew(&mut self) -> anyhow::Result<()> {
        self.access = None;
        self.authenticated().await
    }

    /// Makes a temporary Session end with this process, even by a signal. See [`SignalLogout::watch`].
    ///
    /// # Errors
    /// If the system has no more threads.
    pub fn end_with_process(&mut self, handles_interrupts: bool) -> std::io::Result<()> {
        if self.settings.home == config::Home::Memory && self.settings.proxy_socket.is_none() {
            self.signal_logout = Some(SignalLogout::watch(&self.settings, handles_interrupts)?);
        }
        Ok(())
    }

    /// Ends the temporary Session, if there is one. If that fails, the Session expires soon.
    pub async fn end_temporary_session(&mut self) {
        if self.settings.home == config::Home::Memory
            && let Some(entry) = self.memory.take()
        {
            end(self.channel.clone(), entry.refresh_token()).await.ok();
        }
    }

    /// Allows changes that lock the caller out, as `forced` says.
    pub fn force(&mut self, forced: Option<Forced>) {
        self.forced = forced;
    }

    /// An access token for another program. It is valid now, and for at least half of its lifetime.
    ///
    /// # Errors
    /// If there is none, nobody can be authenticated, or the server can't be asked.
    pub async fn token(&mut self) -> anyhow::Result<String> {
        self.needs_own_session()?;
        // Only the server knows whether the Session still exists. "Permission denied" is fine: scopes and Policies may forbid
        // this call.
        let asked = self.user(async |user| user.get_status(GetStatusRequest {}).await).await;
        if let Err(error) = asked
            && exit::of(&error) != Exit::Denied
        {
            return Err(error);
        }
        let token = self.access.as_ref().and_then(|access| access.token.clone());
        token.context("there is no access token")
    }

    /// Trusts what this file has now, from the next call on.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn trust(&mut self, ca_file: std::path::PathBuf) -> anyhow::Result<()> {
        self.settings.ca_file = Some(ca_file);
        self.reopen()
    }

    /// Uses a new connection from the next call on. One that was idle for hours may be dead without a sign of it.
    ///
    /// # Errors
    /// If the trusted certificates can't be read.
    pub fn reopen(&mut self) -> anyhow::Result<()> {
        self.channel = channel::open(&self.settings, REQUEST_TIMEOUT)?;
        Ok(())
    }

    /// A client that calls with this access token.
    ///
    /// # Errors
    /// If the trusted certificates can't be read.
    pub fn with_token(&self, token: &str) -> anyhow::Result<Self> {
        let access = Some(Access { token: Some(token.to_owned()), renewable: false });
        Ok(Self { access, ..Self::new(self.settings.clone())? })
    }

    /// How the cluster is reached.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The cluster's domain.
    pub fn domain(&self) -> &str {
        &self.settings.domain
    }

    /// Authenticates now, so that its errors aren't taken for those of the next call.
    ///
    /// # Errors
    /// If nobody can be authenticated.
    pub async fn authenticated(&mut self) -> anyhow::Result<()> {
        self.access(None).await.map(|_| ())
    }

    /// Calls the resource API.
    ///
    /// # Errors
    /// If nobody can be authenticated, or an [`rpc::Error`].
    pub async fn core<T>(&mut self, call: impl AsyncFn(&mut Core) -> Result<Response<T>, Status>) -> anyhow::Result<T> {
        self.call(async |channel| call(&mut Core::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)).await).await
    }

    /// Calls the control API.
    ///
    /// # Errors
    /// See [`Self::core`].
    pub async fn control<T>(
        &mut self,
        call: impl AsyncFn(&mut Control) -> Result<Response<T>, Status>,
    ) -> anyhow::Result<T> {
        self.call(async |channel| call(&mut Control::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX)).await)
            .await
    }

    /// As [`Self::control`], with a long timeout, for calls that carry or check a whole configuration.
    ///
    /// # Errors
    /// See [`Self::core`].
    pub async fn control_patiently<T>(
        &mut self,
        call: impl AsyncFn(&mut Control) -> Result<Response<T>, Status>,
    ) -> anyhow::Result<T> {
        let channel = channel::open(&self.settings, LONG_TIMEOUT)?;
        self.call_by(channel, async |channel| call(&mut Control::new(channel)).await).await
    }

    /// Calls the API of the Session itself, which knows its caller by the refresh token.
    ///
    /// # Errors
    /// If this process has no Session of its own, nobody can be authenticated, or an [`rpc::Error`].
    pub async fn auth<T>(&mut self, call: impl AsyncFn(&mut Auth) -> Result<Response<T>, Status>) -> anyhow::Result<T> {
        self.needs_kept_session()?;
        self.authenticated().await?;
        let locked = state::lock(&self.settings.home).await?;
        let token = self.stored(&locked).map(|entry| entry.refresh_token().to_owned()).unwrap_or_default();
        drop(locked);
        let caller = Caller::by_refresh_token(&token).map_err(rpc::Error::from)?;
        let channel = self.channel.clone();
        let answer =
            retrying(async || call(&mut Auth::new(InterceptedService::new(channel.clone(), caller.clone()))).await);
        Ok(answer.await.map_err(rpc::Error::from)?.into_inner())
    }

    /// Replaces the Session's tokens.
    ///
    /// # Errors
    /// If there are none, or they can't be kept.
    pub async fn take(&mut self, token: SessionToken) -> anyhow::Result<()> {
        let mut locked = state::lock(&self.settings.home).await?;
        let token = self.keep(&mut locked, token)?;
        self.access = Some(Access { token: Some(token), renewable: true });
        Ok(())
    }

    /// Checks that this process has a Session of its own.
    ///
    /// # Errors
    /// If a local proxy authenticates the calls: the Session belongs to the proxy.
    pub fn needs_own_session(&self) -> Result<(), UsageError> {
        match &self.settings.proxy_socket {
            Some(path) => Err(UsageError(format!(
                "OCTELIUM_AUTH_PROXY_SOCKET: the Session belongs to the process that listens at {}; this command can't change it",
                path.display()
            ))),
            None => Ok(()),
        }
    }

    /// Checks that calls use a Session that is kept here, and so can be changed or ended.
    ///
    /// # Errors
    /// If a local proxy authenticates the calls, or they use a given access token.
    pub fn needs_kept_session(&self) -> Result<(), UsageError> {
        self.needs_own_session()?;
        match config::variable("OCTELIUM_ACCESS_TOKEN") {
            Some(_) => Err(UsageError(
                "with OCTELIUM_ACCESS_TOKEN there is no Session here that could be changed or ended".into(),
            )),
            None => Ok(()),
        }
    }

    /// Uses only an access token that is already there and still valid: nothing is renewed, and no Session is started. Returns
    /// false if there is none.
    ///
    /// # Errors
    /// If the state can't be read.
    pub fn settle_for_what_is_here(&mut self) -> anyhow::Result<bool> {
        let token = match config::variable("OCTELIUM_ACCESS_TOKEN") {
            _ if self.settings.proxy_socket.is_some() => None,
            Some(token) => Some(token),
            None => {
                let entry = state::peek(&self.settings.home)?.domain_map.remove(&self.settings.domain);
                let usable = |entry: &Domain| matches!(entry.age(SystemTime::now()), TokenAge::Fresh | TokenAge::Stale);
                match entry.filter(usable) {
                    Some(entry) => Some(entry.access_token().to_owned()),
                    None => return Ok(false),
                }
            }
        };
        self.access = Some(Access { token, renewable: false });
        Ok(true)
    }

    /// Calls the API for the caller's own User.
    ///
    /// # Errors
    /// See [`Self::core`].
    pub async fn user<T>(&mut self, call: impl AsyncFn(&mut User) -> Result<Response<T>, Status>) -> anyhow::Result<T> {
        self.call(async |channel| call(&mut User::new(channel)).await).await
    }

    /// Makes a call for which no generated client fits.
    ///
    /// # Errors
    /// See [`Self::core`].
    pub async fn call<T>(
        &mut self,
        call: impl AsyncFn(Authenticated) -> Result<Response<T>, Status>,
    ) -> anyhow::Result<T> {
        self.call_by(self.channel.clone(), call).await
    }

    async fn call_by<T>(
        &mut self,
        channel: Channel,
        call: impl AsyncFn(Authenticated) -> Result<Response<T>, Status>,
    ) -> anyhow::Result<T> {
        let response = Cell::new(None);
        let keep = async |channel| {
            let (metadata, message, _) = call(channel).await?.into_parts();
            print_warnings(&metadata);
            access::keep_from(&metadata);
            response.set(Some(message));
            Ok(())
        };
        self.call_dyn(&channel, &|channel| Box::pin(keep(channel))).await?;
        Ok(response.take().expect("a call that succeeded has a response"))
    }

    async fn call_dyn(&mut self, channel: &Channel, call: &DynCall<'_>) -> anyhow::Result<()> {
        match self.call_once(channel, call).await {
            Err(error) if !self.allows_lockout && lockout::is_intended(&error, self.forced)? => {
                self.allows_lockout = true;
                self.call_once(channel, call).await
            }
            answer => answer,
        }
    }

    async fn call_once(&mut self, channel: &Channel, call: &DynCall<'_>) -> anyhow::Result<()> {
        let allows_lockout = self.allows_lockout;
        let access = self.access(None).await?;
        match attempt(channel, &access, allows_lockout, call).await {
            // The Session may have ended, or another process may have renewed it meanwhile. One retry is enough: right after
            // authentication a second refusal is final.
            Err(status) if status.code() == Code::Unauthenticated && access.renewable => {
                let access = self.access(access.token.as_deref()).await?;
                let again = attempt(channel, &access, allows_lockout, call).await;
                let again = if is_repeated(&status) { again.map_err(repeated) } else { again };
                Ok(again.map_err(rpc::Error::from)?)
            }
            other => Ok(other.map_err(rpc::Error::from)?),
        }
    }

    /// The access token to call with. `rejected`: a token that the server no longer accepts.
    async fn access(&mut self, rejected: Option<&str>) -> anyhow::Result<Access> {
        if let (Some(access), None) = (&self.access, rejected) {
            return Ok(access.clone());
        }
        let access = match config::variable("OCTELIUM_ACCESS_TOKEN") {
            _ if self.settings.proxy_socket.is_some() => Access { token: None, renewable: false },
            Some(token) => Access { token: Some(token), renewable: false },
            None => {
                // Locked until the new tokens are stored: two processes that renew at once would invalidate each other's tokens.
                let mut locked = state::lock(&self.settings.home).await?;
                let token = self.authenticate(&mut locked, rejected).await?;
                Access { token: Some(token), renewable: true }
            }
        };
        self.access = Some(access.clone());
        Ok(access)
    }

    /// Returns the stored access token, a renewed one, or that of a new Session.
    async fn authenticate(&mut self, locked: &mut LockedState, rejected: Option<&str>) -> anyhow::Result<String> {
        if let Some(entry) = self.stored(locked) {
            let age = match entry.age(SystemTime::now()) {
                // The server rejected it before its time.
                TokenAge::Fresh | TokenAge::Stale if rejected == Some(entry.access_token()) => TokenAge::Expired,
                age => age,
            };
            if age == TokenAge::Fresh {
                return Ok(entry.access_token().to_owned());
            }
            if age != TokenAge::Over && !entry.refresh_token().is_empty() {
                match self.refresh(entry.refresh_token()).await {
                    Ok(token) => return self.keep(locked, token),
                    // It may be too early to renew, or the server is busy. The old token is still valid.
                    Err(_) if age == TokenAge::Stale => return Ok(entry.access_token().to_owned()),
                    // The Session works again when the node's clock is corrected, so only a new one replaces it.
                    Err(status) if status.metadata().contains_key(CLOCK_SKEW) => {
                        if self.configured_assertion()?.is_none() && self.configured_token()?.is_none() {
                            return Err(exit::Error::new(Exit::Unauthenticated, output::plain(status.message())).into());
                        }
                    }
                    Err(status) if status.code() == Code::Unauthenticated => self.store(locked, None)?,
                    Err(status) => return Err(rpc::Error::from(status)).context("cannot renew the Session"),
                }
            } else if age == TokenAge::Stale {
                return Ok(entry.access_token().to_owned());
            }
        }
        if let Some(assertion) = self.configured_assertion()? {
            return Box::pin(self.start_by(locked, &assertion, Vec::new())).await;
        }
        let Some(token) = self.configured_token()? else {
            let text = format!(
                "not logged in to {}: run `{} login`, or set OCTELIUM_AUTH_TOKEN or authTokenFile in config.yaml",
                self.settings.domain,
                crate::program()
            );
            return Err(exit::Error::new(Exit::Unauthenticated, text).into());
        };
        self.start(locked, token, Vec::new(), Vec::new()).await
    }

    /// An authentication token from the environment or the file that the configuration names.
    ///
    /// # Errors
    /// If the file can't be used.
    pub fn configured_token(&self) -> anyhow::Result<Option<String>> {
        match (
            self.given_token.clone().or_else(|| config::variable("OCTELIUM_AUTH_TOKEN")),
            &self.settings.auth_token_file,
        ) {
            (Some(token), _) => Ok(Some(token.trim().to_owned())),
            (None, Some(path)) => config::read_token(path).map(Some),
            (None, None) => Ok(None),
        }
    }

    /// Starts a Session with an authentication token, and ends the one before. `verifier`: that of PKCE, or empty.
    ///
    /// # Errors
    /// If the token isn't accepted, or the Session can't be kept.
    pub async fn login(&mut self, token: String, verifier: Vec<u8>, scopes: Vec<String>) -> anyhow::Result<()> {
        self.needs_own_session()?;
        let mut locked = state::lock(&self.settings.home).await?;
        let former = self.stored(&locked);
        let token = self.start(&mut locked, token, verifier, scopes).await?;
        self.replace(token, former).await;
        Ok(())
    }

    /// Calls with the access token of a new Session from now on, and ends the `former` one.
    async fn replace(&mut self, token: String, former: Option<Domain>) {
        self.access = Some(Access { token: Some(token), renewable: true });
        if let Some(former) = former.filter(|former| !former.refresh_token().is_empty()) {
            // If this fails, the old Session expires later. Until then it counts towards the User's limit of Sessions.
            end(self.channel.clone(), former.refresh_token()).await.ok();
        }
    }

    /// Ends the stored Session. It is removed from the state even if the server fails. Returns false if there was none.
    ///
    /// # Errors
    /// If the server didn't confirm; the Session then may live until it expires.
    pub async fn logout(&mut self) -> anyhow::Result<bool> {
        self.needs_kept_session()?;
        let mut locked = state::lock(&self.settings.home).await?;
        let Some(entry) = self.stored(&locked) else { return Ok(false) };
        self.access = None;
        self.store(&mut locked, None)?;
        if entry.refresh_token().is_empty() {
            return Ok(true);
        }
        match end(self.channel.clone(), entry.refresh_token()).await {
            Ok(()) => Ok(true),
            // It is over already.
            Err(status) if status.code() == Code::Unauthenticated => Ok(true),
            Err(status) => Err(rpc::Error::from(status))
                .context("the Session is forgotten here, but the server did not confirm that it ended"),
        }
    }

    async fn start(
        &mut self,
        locked: &mut LockedState,
        token: String,
        code_verifier: Vec<u8>,
        scopes: Vec<String>,
    ) -> anyhow::Result<String> {
        let request = AuthenticateWithAuthenticationTokenRequest {
            authentication_token: token,
            code_verifier,
            scopes,
            session_duration: self
                .temporary_life
                .filter(|_| self.settings.home == config::Home::Memory)
                .map(duration::from_std),
        };
        let channel = self.channel.clone();
        let tokens = retrying(async || {
            AuthClient::with_interceptor(channel.clone(), Caller::default())
                .authenticate_with_authentication_token(request.clone())
                .await
        })
        .await
        .map_err(refused_login)?;
        self.keep(locked, tokens.into_inner())
    }

    async fn refresh(&self, token: &str) -> Result<SessionToken, Status> {
        retrying(async || {
            let request = with_refresh_token(AuthenticateWithRefreshTokenRequest {}, token)?;
            AuthClient::with_interceptor(self.channel.clone(), Caller::default())
                .authenticate_with_refresh_token(request)
                .await
        })
        .await
        .map(Response::into_inner)
    }

    fn keep(&mut self, locked: &mut LockedState, token: SessionToken) -> anyhow::Result<String> {
        if token.access_token.is_empty() {
            bail!("the server answered without an access token");
        }
        let access = token.access_token.clone();
        self.store(locked, Some(Domain::new(token, SystemTime::now())))?;
        Ok(access)
    }

    fn stored(&self, locked: &LockedState) -> Option<Domain> {
        match self.settings.home {
            config::Home::Memory => self.memory.clone(),
            config::Home::Directory(_) => locked.get(&self.settings.domain).cloned(),
        }
    }

    fn store(&mut self, locked: &mut LockedState, entry: Option<Domain>) -> anyhow::Result<()> {
        if let Some(signal_logout) = &self.signal_logout {
            signal_logout.set_refresh_token(entry.as_ref().map(Domain::refresh_token));
        }
        self.memory = entry.clone();
        locked.set(&self.settings.domain, entry)
    }
}

/// Ends the Session of a refresh token.
///
/// # Errors
/// If the server doesn't confirm in time.
pub(crate) async fn end(channel: Channel, refresh_token: &str) -> Result<(), Status> {
    let mut request = with_refresh_token(LogoutRequest {}, refresh_token)?;
    request.set_timeout(LOGOUT_TIMEOUT);
    match tokio::time::timeout(LOGOUT_TIMEOUT, AuthClient::with_interceptor(channel, Caller::default()).logout(request))
        .await
    {
        Ok(answer) => answer.map(|_| ()),
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    }
}

/// The error of a log-in. The server doesn't tell an unknown caller what is wrong with a token, so a hint is added.
fn refused_login(status: Status) -> anyhow::Error {
    if status.code() == Code::Unauthenticated && status.message().is_empty() {
        let text = "cannot log in: the authentication token isn't accepted; it may be expired or replaced, and the node's access log \
                    says which";
        return exit::Error::new(Exit::Unauthenticated, text).into();
    }
    anyhow::Error::from(rpc::Error::from(status)).context("cannot log in")
}

/// Makes a call with this access token.
async fn attempt(channel: &Channel, access: &Access, allows_lockout: bool, call: &DynCall<'_>) -> Result<(), Status> {
    let caller = match &access.token {
        Some(token) => Caller::by_access_token(token)?,
        None => Caller::default(),
    };
    let caller = Caller { allows_lockout, ..caller };
    retrying(async || call(InterceptedService::new(channel.clone(), caller.clone())).await).await
}

/// Adds the caller's token to the metadata of each request.
#[derive(Clone, Default)]
pub struct Caller {
    shows: Option<(&'static str, MetadataValue<Ascii>)>,
    allows_lockout: bool,
}

impl Caller {
    fn by_access_token(token: &str) -> Result<Self, Status> {
        Ok(Self { shows: Some(("x-octelium-auth", secret_value(token)?)), ..Self::default() })
    }

    fn by_refresh_token(token: &str) -> Result<Self, Status> {
        Ok(Self { shows: Some((REFRESH_TOKEN, secret_value(token)?)), ..Self::default() })
    }
}

impl Interceptor for Caller {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some((name, value)) = &self.shows {
            request.metadata_mut().insert(*name, value.clone());
        }
        trace::inject(request.metadata_mut());
        writer::inject(request.metadata_mut());
        if self.allows_lockout {
            request.metadata_mut().insert(lockout::ALLOWED, MetadataValue::from_static("true"));
        }
        Ok(request)
    }
}

fn with_refresh_token<T>(message: T, token: &str) -> Result<Request<T>, Status> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(REFRESH_TOKEN, secret_value(token)?);
    Ok(request)
}

/// A header value that is marked as sensitive: it isn't logged or kept in HTTP/2's header table.
fn secret_value(token: &str) -> Result<MetadataValue<Ascii>, Status> {
    let mut value =
        MetadataValue::try_from(token).map_err(|_| Status::unauthenticated("the token has invalid characters"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Repeats the call while the server is unavailable. The answer to a repeated call is marked, see [`repeated`].
async fn retrying<T>(call: impl AsyncFn() -> Result<T, Status>) -> Result<T, Status> {
    let begin = tokio::time::Instant::now();
    let mut pauses = PAUSES.into_iter();
    let mut answered = None;
    let mut was_sent = false;
    loop {
        let status = match call().await {
            Err(status) if status.code() == Code::Unavailable => status,
            Err(status) if was_sent => return Err(repeated(status)),
            other => return other,
        };
        let hopeless = not_connected(&status).is_some_and(|error| !error.is_passing());
        let sent = not_connected(&status).is_none();
        was_sent |= sent;
        // The last error is returned. But one after which the server may have acted is kept if later attempts have no connection.
        if sent || answered.is_none() {
            answered = Some(status);
        }
        let pause = match pauses.next() {
            Some(pause) if !hopeless && begin.elapsed() + pause <= RETRY_WINDOW => pause,
            _ => return Err(answered.expect("was set just before")),
        };
        if pause == PAUSES[1] {
            output::note("the server is unavailable; trying again for a few seconds");
        }
        tokio::time::sleep(pause).await;
    }
}

fn print_warnings(metadata: &MetadataMap) {
    metadata.get_all(status::WARNING).iter().filter_map(|value| value.to_str().ok()).for_each(output::warning);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_unavailability_is_tried_again() {
        for (code, calls) in
            [(Code::Unavailable, 6), (Code::Internal, 1), (Code::Unauthenticated, 1), (Code::Aborted, 1)]
        {
            let count = Cell::new(0);
            let answer: Result<(), _> = retrying(async || {
                count.set(count.get() + 1);
                Err(Status::new(code, "no"))
            })
            .await;
            assert_eq!(answer.unwrap_err().code(), code);
            assert_eq!(count.get(), calls, "{code}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_comes_back_answers() {
        let count = Cell::new(0);
        let answer = retrying(async || {
            count.set(count.get() + 1);
            if count.get() < 3 { Err(Status::unavailable("no leader")) } else { Ok(count.get()) }
        })
        .await;
        assert_eq!(answer.unwrap(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn what_may_have_been_done_is_not_called_unsent() {
        let unsent = || {
            let address = "127.0.0.1:1".to_owned();
            let mut status = Status::unavailable("no connection");
            let source = std::io::ErrorKind::ConnectionRefused.into();
            status.set_source(std::sync::Arc::new(channel::Error::Tcp { address, source }));
            status
        };
        for (sent_first, expected) in [(true, false), (false, true)] {
            let count = Cell::new(0);
            let answer: Result<(), _> = retrying(async || {
                count.set(count.get() + 1);
                if sent_first && count.get() == 1 { Err(Status::unavailable("lost")) } else { Err(unsent()) }
            })
            .await;
            assert_eq!(rpc::Error::from(answer.unwrap_err()).is_unsent(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_after_a_lost_one_says_so() {
        for lost in [0, 1] {
            let count = Cell::new(0);
            let answer: Result<(), _> = retrying(async || {
                count.set(count.get() + 1);
                if count.get() <= lost { Err(Status::unavailable("lost")) } else { Err(Status::already_exists("yes")) }
            })
            .await;
            assert_eq!(rpc::Error::from(answer.unwrap_err()).is_repeated(), lost > 0);
        }
    }

    #[test]
    fn tokens_are_sensitive_headers() {
        assert!(secret_value("token").unwrap().is_sensitive());
        assert!(secret_value("to\nken").is_err());
    }
}
