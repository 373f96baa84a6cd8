//! Log-ins of command lines and SDKs: `octelium.api.main.auth.v1.MainService`.

mod device;
mod factors;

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
    identity::{
        auth::{LoginError, answer, credential, refresh, scope, session},
        login::Logins,
    },
    rpc::{call::client, serve::serve},
};

const SERVICE: &str = "octelium.api.main.auth.v1.MainService";
const REFRESH_HEADER: &str = "x-octelium-refresh-token";
const REFRESH_COOKIE: &str = "octelium_rt";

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
