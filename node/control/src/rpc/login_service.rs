//! What a command line needs for a person's log-in: `octelium.control.v1.LoginService`.

use octelium_api::control::{
    BeginDeviceLoginRequest, DeviceLogin, GetLoginPageRequest, LoginPage, PollDeviceLoginRequest,
    PollDeviceLoginResponse, login_service_server::LoginService, poll_device_login_response::State,
};
use tonic::{Request, Response, Status};

use crate::{
    identity::{
        auth,
        login::{Logins, Polled},
    },
    rpc::{call::client, serve::serve},
};

serve!(impl LoginService for Logins {
    async fn get_login_page(&self, _: Request<GetLoginPageRequest>) -> Result<Response<LoginPage>, Status> {
        let (is_offered, has_passkeys) = (self.routes().offers_login, self.has_passkey_login());
        Ok(Response::new(LoginPage { public_url: self.origin(), is_offered, has_passkeys }))
    }

    async fn begin_device_login(&self, request: Request<BeginDeviceLoginRequest>) -> Result<Response<DeviceLogin>, Status> {
        let client = client(&request);
        Ok(Response::new(self.begin_device(&client, request.into_inner().scopes, true).await?))
    }

    async fn poll_device_login(
        &self,
        request: Request<PollDeviceLoginRequest>,
    ) -> Result<Response<PollDeviceLoginResponse>, Status> {
        let client = client(&request);
        let (state, token) = match self.poll_device(&client, &request.into_inner().device_code).await? {
            Polled::Pending => (State::Pending, None),
            Polled::SlowDown => (State::SlowDown, None),
            Polled::Denied => (State::Denied, None),
            Polled::Approved(tokens) => (State::Approved, Some(auth::answer(tokens)?.into_inner())),
        };
        Ok(Response::new(PollDeviceLoginResponse { state: state.into(), token }))
    }
});
