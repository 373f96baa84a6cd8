//! A person approves the log-in of a command line on the same machine, which gets a Credential for one use.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    auth::{ClientLoginRequest, ClientLoginResponse},
    core::{Credential, credential, session},
    meta::Metadata,
};
use prost::Message;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Holder, Logins, Reason, Refusal};
use crate::{change::random, identity::auth::generate};

const REQUEST_BYTES_MAX: usize = 512;
const CHALLENGE_BYTES: usize = 32;
const CREDENTIAL_LIFE: Duration = Duration::from_secs(60);

/// Where a command line listens on the browser's machine.
#[derive(Clone, Serialize, Deserialize)]
pub struct Callback {
    pub port: u16,
    suffix: String,
}

impl Callback {
    pub(super) fn new(port: u32, suffix: &str) -> Option<Self> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
        let port = u16::try_from(port).ok().filter(|port| *port >= 10_000)?;
        ((4..=8).contains(&suffix.len()) && suffix.bytes().all(is_plain))
            .then(|| Self { port, suffix: suffix.to_owned() })
    }

    /// Reads the parameter `octelium_req`. Also returns its PKCE challenge, without which any program could catch the Credential.
    pub fn parse(text: &str) -> Result<(Self, Vec<u8>), Refusal> {
        let bytes = Some(text)
            .filter(|text| text.len() <= REQUEST_BYTES_MAX)
            .and_then(|text| URL_SAFE_NO_PAD.decode(text).ok());
        let request = bytes.and_then(|bytes| ClientLoginRequest::decode(bytes.as_slice()).ok());
        let request = request.filter(|request| request.code_challenge.len() == CHALLENGE_BYTES);
        let read = request.and_then(|request| {
            Some((Self::new(request.callback_port, &request.callback_suffix)?, request.code_challenge))
        });
        read.ok_or_else(|| {
            Reason::Invalid.because("`octelium_req` is malformed or has no PKCE challenge; upgrade the client")
        })
    }

    /// The URL that tells a command line not to wait: its response has no token.
    pub fn denial(request: &str) -> Result<String, Refusal> {
        let (callback, code_challenge) = Self::parse(request)?;
        Ok(callback.url("octelium_response", &ClientLoginResponse { code_challenge, ..Default::default() }))
    }

    /// The URL that hands a message to the command line.
    pub fn url(&self, parameter: &str, message: &impl Message) -> String {
        let value = URL_SAFE_NO_PAD.encode(message.encode_to_vec());
        format!("http://localhost:{}/callback/success/{}?{parameter}={value}", self.port, self.suffix)
    }
}

impl Logins {
    /// Returns where the browser goes.
    pub async fn approve_client(&self, session: &SessionEntry, request: &str) -> Result<String, Refusal> {
        let (callback, code_challenge) = Callback::parse(request)?;
        let done = self.change(|plan| {
            let holder = Holder::complete(plan, session)?;
            let mut status = credential::Status {
                pkce: Some(credential::status::Pkce { code_challenge: code_challenge.clone() }),
                proof: holder.session.status.and_then(|status| status.proof),
                ..credential::Status::default()
            };
            generate::renew(&mut status, plan);
            let (name, uid) = (format!("auth-token-{}", random::alphanumeric(8)), Uuid::new_v4().to_string());
            let mut credential = Credential {
                metadata: Some(Metadata { name, uid, is_system: true, is_system_hidden: true, ..Metadata::default() }),
                spec: Some(credential::Spec {
                    r#type: credential::spec::Type::AuthToken.into(),
                    user: session.user.reference.name.clone(),
                    session_type: session::status::Type::Client.into(),
                    max_authentications: 1,
                    auto_delete: true,
                    expires_at: Some(plan.now().later(CREDENTIAL_LIFE)),
                    ..credential::Spec::default()
                }),
                status: Some(status),
                ..Credential::default()
            };
            plan.derive_credential(&mut credential);
            plan.make(credential.clone());
            Ok(credential)
        });
        let token = generate::mint(&done.await?.value, &self.0.token_keys());
        let authentication_token = token.ok_or_else(|| Reason::Unavailable.because("there is no key for tokens"))?;
        Ok(callback.url("octelium_response", &ClientLoginResponse { authentication_token, code_challenge }))
    }
}
