//! The two ways in which a person approves a log-in: in a browser on this machine, or by a code on any device.

use std::time::Duration;

use anyhow::{Context, anyhow};
use aws_lc_rs::{digest, rand};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_api::{
    auth::{ClientLoginRequest, ClientLoginResponse, SessionToken, client_login_request::ApiVersion},
    control::{BeginDeviceLoginRequest, DeviceLogin, PollDeviceLoginRequest, poll_device_login_response::State},
};
use prost::Message;
use tokio::time::{sleep, timeout};
use tonic::Code;

use crate::{
    browser::{self, Callback},
    exit::{self, Exit},
    output,
    session::Cluster,
};

/// What `slow_down` adds to the interval (RFC 8628 §3.5).
const SLOWER: Duration = Duration::from_secs(5);
const DENIED: &str = "the log-in was denied in the browser";
const EXPIRED: &str = "the code has expired; try again";

/// Whoever logs in again may need a newer or stronger proof, and the Session only inherits the browser's.
fn recent(cluster: &Cluster, separator: char) -> String {
    if cluster.has_stored_session() { format!("{separator}recent=1") } else { String::new() }
}

/// Logs in through the browser. Only this process can redeem the token that comes back (PKCE).
pub(crate) async fn by_browser(cluster: &mut Cluster, portal: &str, scopes: Vec<String>) -> anyhow::Result<()> {
    let mut verifier = vec![0; 32];
    rand::fill(&mut verifier).map_err(|_| anyhow!("the system's random number generator failed"))?;
    let callback = Callback::listen().await?;
    let request = ClientLoginRequest {
        api_version: ApiVersion::V1.into(),
        callback_port: callback.port.into(),
        callback_suffix: callback.suffix.clone(),
        code_challenge: digest::digest(&digest::SHA256, &verifier).as_ref().to_vec(),
    };
    let recent = recent(cluster, '&');
    browser::open(&format!("{portal}/login?octelium_req={}{recent}", URL_SAFE_NO_PAD.encode(request.encode_to_vec())))?;
    let is_ours = |response: &ClientLoginResponse| response.code_challenge == request.code_challenge;
    let response = callback.receive("octelium_response", Some(portal), is_ours).await?;
    if response.authentication_token.is_empty() {
        return Err(refused(DENIED));
    }
    cluster.login(response.authentication_token, verifier, scopes).await
}

/// Logs in by a device code.
pub(crate) async fn by_code(cluster: &mut Cluster, scopes: Vec<String>) -> anyhow::Result<()> {
    let request = BeginDeviceLoginRequest { scopes };
    let begun = cluster.logins(async |logins| logins.begin_device_login(request.clone()).await).await;
    let begun = begun.context("cannot log in")?;
    let DeviceLogin { verification_url, user_code, .. } = &begun;
    let recent = recent(cluster, '?');
    output::diagnostic(&format!(
        "On any device, open {verification_url}{recent} and enter this code:\n\n  {user_code}\n"
    ));
    let life = Duration::from_secs(begun.expires_in_seconds.into());
    let tokens = timeout(life, poll(cluster, &begun)).await.map_err(|_| refused(EXPIRED))??;
    cluster.adopt(tokens).await
}

async fn poll(cluster: &Cluster, begun: &DeviceLogin) -> anyhow::Result<SessionToken> {
    let request = PollDeviceLoginRequest { device_code: begun.device_code.clone() };
    let mut interval = Duration::from_secs(begun.interval_seconds.max(1).into());
    loop {
        sleep(interval).await;
        match cluster.logins(async |logins| logins.poll_device_login(request.clone()).await).await {
            Ok(polled) => match polled.state() {
                State::Pending => {}
                State::SlowDown => interval += SLOWER,
                State::Denied => return Err(refused(DENIED)),
                State::Approved => return Ok(polled.token.unwrap_or_default()),
            },
            Err(error) => match error.code() {
                Code::Unauthenticated => return Err(refused(EXPIRED)),
                // The person may be halfway through, and the code outlasts an election.
                Code::Unavailable | Code::ResourceExhausted => interval += SLOWER,
                _ => return Err(error).context("cannot log in"),
            },
        }
    }
}

fn refused(text: &str) -> anyhow::Error {
    exit::Error::new(Exit::Unauthenticated, text).into()
}
