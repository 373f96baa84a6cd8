//! Log-ins: `octelium.api.main.auth.v1.MainService`.
//!
//! Errors tell a caller nothing about Users and Credentials before it has proven who it is.

pub mod credential;
mod device;
mod factors;
pub mod generate;
pub mod last_use;
pub mod refresh;
pub mod scope;
pub mod session;
pub mod throttle;
pub mod token_end;

use std::sync::Arc;

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    auth::{
        AuthenticateAuthenticatorBeginRequest, AuthenticateAuthenticatorBeginResponse,
        AuthenticateWithAssertionRequest, AuthenticateWithAuthenticationTokenRequest,
        AuthenticateWithAuthenticatorRequest, AuthenticateWithPasskeyBeginRequest,
        AuthenticateWithPasskeyBeginResponse, AuthenticateWithPasskeyRequest, AuthenticateWithRefreshTokenRequest,
        Authenticator, AuthenticatorList, CreateAuthenticatorRequest, GetAvailableAuthenticatorRequest,
        GetAvailableAuthenticatorResponse, ListAuthenticatorOptions, LogoutRequest, LogoutResponse,
        RegisterAuthenticatorBeginRequest, RegisterAuthenticatorBeginResponse, RegisterAuthenticatorFinishRequest,
        RegisterAuthenticatorFinishResponse, RegisterDeviceBeginRequest, RegisterDeviceBeginResponse,
        RegisterDeviceFinishRequest, RegisterDeviceFinishResponse, RunDeviceProbeBeginRequest,
        RunDeviceProbeBeginResponse, RunDeviceProbeFinishRequest, RunDeviceProbeFinishResponse, SessionToken,
        main_service_server::MainService,
    },
    core::credential::spec::Type,
    duration,
    meta::{DeleteOptions, GetOptions, OperationResult},
};
use tonic::{Request, Response, Status, metadata::MetadataMap};

use crate::{
    ClientInfo, Inner,
    change::{plan::Actor, rejection::Rejection},
    identity::login::Logins,
    rpc::serve::serve,
};

const SERVICE: &str = "octelium.api.main.auth.v1.MainService";
const REFRESH_HEADER: &str = "x-octelium-refresh-token";
/// Marks a refusal after which a client should keep its tokens.
const CLOCK_SKEW_HEADER: &str = "x-octelium-clock-skew";
const REFRESH_COOKIE: &str = "octelium_rt";

/// Why a log-in failed, in words for the access log.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The token or secret is wrong, or isn't valid any more.
    #[error("{0}")]
    InvalidCredentials(String),
    /// The refresh token, its Session or its Credential has expired by the wall clock alone.
    #[error(
        "the Session has expired by the node's clock, which may be wrong: check that clock and try again, or log in again"
    )]
    ClockInDoubt,
    /// The User is gone.
    #[error("the User is gone")]
    UserNotFound,
    /// The User is disabled or locked, or of the wrong type.
    #[error("the User is disabled or locked, or of the wrong type")]
    UserDisabled,
    /// The Session is locked or rejected.
    #[error("the Session is locked or rejected")]
    SessionBlocked,
    /// The User has as many Sessions as it may have. Callers are told so, as they have proven to be this User.
    #[error("the User `{user}` has {max} Sessions, as many as it may have")]
    TooManySessions {
        /// Its name.
        user: String,
        /// How many those are.
        max: u32,
    },
    /// This kind of Session isn't renewed with a refresh token.
    #[error("this kind of Session goes on in another way")]
    WrongFlow,
    /// Too many authentications in a short time.
    #[error("too many authentications in a short time")]
    TooFrequent,
    /// The change that the log-in needs can't be made now. It says nothing about the caller.
    #[error("{0}")]
    Rejected(Rejection),
}

impl LoginError {
    fn invalid_credentials(cause: impl ToString) -> Self {
        Self::InvalidCredentials(cause.to_string())
    }
}

/// Why a log-in was refused, for the access log alone. It goes with the answer, as the source of its [`Status`] or
/// among its extensions, but callers never see it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct PrivateCause(pub String);

impl From<Rejection> for LoginError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<LoginError> for Status {
    fn from(error: LoginError) -> Self {
        let cause = PrivateCause(error.to_string());
        let mut status = match error {
            LoginError::InvalidCredentials(_) | LoginError::UserNotFound | LoginError::SessionBlocked => {
                Self::unauthenticated("")
            }
            LoginError::ClockInDoubt => {
                let mut status = Self::unauthenticated(error.to_string());
                status.metadata_mut().insert(CLOCK_SKEW_HEADER, 1.into());
                status
            }
            LoginError::TooManySessions { ref user, .. } => Self::permission_denied(format!(
                "{error}: end some of those that `octeliumctl get session --user {user}` lists, by `octeliumctl delete session NAME`, or \
                 raise the User's spec.session.maxPerUser. Where each run logs in anew, as in CI, set OCTELIUM_HOME=mem: then it logs out too"
            )),
            LoginError::UserDisabled | LoginError::WrongFlow => Self::permission_denied(""),
            LoginError::TooFrequent => Self::already_exists(""),
            LoginError::Rejected(rejection) => return rejection.into(),
        };
        status.set_source(Arc::new(cause));
        status
    }
}

/// Serves `octelium.api.main.auth.v1.MainService`.
pub struct AuthApi(pub Arc<Inner>);

impl AuthApi {
    /// The Session of the call's refresh token, and its message.
    async fn holder<T>(&self, request: Request<T>) -> Result<(Logins, Arc<SessionEntry>, T), Status> {
        let client = client(&request);
        let (metadata, _, message) = request.into_parts();
        let token =
            refresh_token(&metadata).ok_or_else(|| LoginError::invalid_credentials("there is no refresh token"))?;
        let session = self.throttled(refresh::holder(&self.0, token).await, &client).await?;
        Ok((Logins(self.0.clone()), session, message))
    }

    /// Delays the answer to a failed log-in if its address has failed too often.
    async fn throttled<T>(&self, done: Result<T, LoginError>, client: &ClientInfo) -> Result<T, LoginError> {
        if let Err(LoginError::InvalidCredentials(_) | LoginError::UserNotFound) = &done
            && self.0.throttle.failed(client, self.0.store.now().unix())
        {
            self.0.throttle.pause().await;
        }
        done
    }
}

fn actor(method: &str) -> Actor {
    Actor { operation: format!("{SERVICE}/{method}"), ..Actor::default() }
}

pub fn client<T>(request: &Request<T>) -> ClientInfo {
    let mut client = request.extensions().get::<ClientInfo>().cloned().unwrap_or_default();
    if client.user_agent.is_empty()
        && let Some(agent) = request.metadata().get("user-agent").and_then(|agent| agent.to_str().ok())
    {
        agent.clone_into(&mut client.user_agent);
    }
    client
}

/// The refresh token of a call: the header, else the cookie.
fn refresh_token(metadata: &MetadataMap) -> Option<&str> {
    if let Some(header) = metadata.get(REFRESH_HEADER) {
        return header.to_str().ok();
    }
    let cookies = metadata.get_all("cookie").into_iter().filter_map(|cookies| cookies.to_str().ok());
    cookies.flat_map(|line| line.split(';')).find_map(|cookie| {
        let (name, value) = cookie.trim().split_once('=')?;
        (name == REFRESH_COOKIE).then_some(value)
    })
}

pub fn answer(tokens: Option<session::Tokens>) -> Result<Response<SessionToken>, Status> {
    let tokens = tokens.ok_or_else(|| Status::unavailable("the tokens can't be made now"))?;
    Ok(Response::new(SessionToken {
        access_token: tokens.access,
        refresh_token: tokens.refresh,
        expires_in: tokens.access_life,
        refresh_token_expires_in: tokens.refresh_life,
    }))
}

macro_rules! service {
    (
        of_session { $($method:ident($taken:ty) -> $returned:ty: $work:path,)* }
        refused { $($unserved:ident($input:ty) -> $output:ty: $why:literal,)* }
    ) => {
        serve!(impl MainService for AuthApi {
            async fn authenticate_with_authentication_token(
                &self,
                request: Request<AuthenticateWithAuthenticationTokenRequest>,
            ) -> Result<Response<SessionToken>, Status> {
                let client = client(&request);
                let request = request.into_inner();
                let scopes = scope::parse_all(&request.scopes).map_err(|error| Status::from(Rejection::at("scopes", error)))?;
                let presented = credential::PresentedToken {
                    token: &request.authentication_token,
                    wanted: Type::AuthToken,
                    verifier: &request.code_verifier,
                    is_use: true,
                };
                let actor = actor("AuthenticateWithAuthenticationToken");
                let life_max = request.session_duration.as_ref().map(duration::checked).transpose();
                let life_max = life_max.map_err(|error| Status::from(Rejection::at("sessionDuration", error.to_string())))?;
                if life_max.is_some_and(|life| life < session::LIFE_MIN) {
                    let message = format!("must be at least {} s", session::LIFE_MIN.as_secs());
                    return Err(Rejection::at("sessionDuration", message).into());
                }
                let wanted = credential::SessionRequest { scopes, life_max };
                let done = credential::log_in(&self.0, &actor, &presented, wanted, &client).await;
                answer(self.throttled(done, &client).await?)
            }

            async fn authenticate_with_assertion(
                &self,
                request: Request<AuthenticateWithAssertionRequest>,
            ) -> Result<Response<SessionToken>, Status> {
                let client = client(&request);
                Logins(self.0.clone()).authenticate(request.into_inner(), &client).await
            }

            async fn authenticate_with_refresh_token(
                &self,
                request: Request<AuthenticateWithRefreshTokenRequest>,
            ) -> Result<Response<SessionToken>, Status> {
                let client = client(&request);
                let token = refresh_token(request.metadata()).ok_or_else(|| LoginError::invalid_credentials("there is no refresh token"))?;
                let done = refresh::refresh(&self.0, &actor("AuthenticateWithRefreshToken"), token, &client).await;
                answer(self.throttled(done, &client).await?)
            }

            async fn logout(&self, request: Request<LogoutRequest>) -> Result<Response<LogoutResponse>, Status> {
                let token = refresh_token(request.metadata()).ok_or_else(|| LoginError::invalid_credentials("there is no refresh token"))?;
                refresh::log_out(&self.0, &actor("Logout"), token).await?;
                Ok(Response::new(LogoutResponse {}))
            }

            $(async fn $method(&self, request: Request<$taken>) -> Result<Response<$returned>, Status> {
                let (logins, session, message) = self.holder(request).await?;
                $work(&logins, &session, message).await.map(Response::new)
            })*

            $(async fn $unserved(&self, _: Request<$input>) -> Result<Response<$output>, Status> {
                Err(Status::unimplemented($why))
            })*
        });
    };
}

service! {
    of_session {
        register_device_begin(RegisterDeviceBeginRequest) -> RegisterDeviceBeginResponse: device::begin,
        register_device_finish(RegisterDeviceFinishRequest) -> RegisterDeviceFinishResponse: device::finish,
        get_authenticator(GetOptions) -> Authenticator: factors::get,
        create_authenticator(CreateAuthenticatorRequest) -> Authenticator: factors::create,
        update_authenticator(Authenticator) -> Authenticator: factors::update,
        list_authenticator(ListAuthenticatorOptions) -> AuthenticatorList: factors::list,
        delete_authenticator(DeleteOptions) -> OperationResult: factors::delete,
        register_authenticator_begin(RegisterAuthenticatorBeginRequest) -> RegisterAuthenticatorBeginResponse: factors::begin_registration,
        register_authenticator_finish(RegisterAuthenticatorFinishRequest) -> RegisterAuthenticatorFinishResponse: factors::finish_registration,
        get_available_authenticator(GetAvailableAuthenticatorRequest) -> GetAvailableAuthenticatorResponse: factors::available,
        authenticate_authenticator_begin(AuthenticateAuthenticatorBeginRequest) -> AuthenticateAuthenticatorBeginResponse: factors::begin,
        authenticate_with_authenticator(AuthenticateWithAuthenticatorRequest) -> SessionToken: factors::authenticate,
    }
    refused {
        authenticate_with_passkey_begin(AuthenticateWithPasskeyBeginRequest) -> AuthenticateWithPasskeyBeginResponse: "passkeys work on the log-in page only",
        authenticate_with_passkey(AuthenticateWithPasskeyRequest) -> SessionToken: "passkeys work on the log-in page only",
        run_device_probe_begin(RunDeviceProbeBeginRequest) -> RunDeviceProbeBeginResponse: "this server runs no probes on Devices",
        run_device_probe_finish(RunDeviceProbeFinishRequest) -> RunDeviceProbeFinishResponse: "this server runs no probes on Devices",
    }
}
