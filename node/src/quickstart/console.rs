//! The quickstart's link to the console.

use std::{fs, path::Path, time::Duration};

use octelium_api::{
    auth::AuthenticateWithAuthenticationTokenRequest,
    clients::octelium::api::main::auth::v1::main_service_client::MainServiceClient, duration,
};

use crate::{data_dir::ROOT_TOKEN, node::Node};

/// Long enough to import the CA first.
const LINK_LIFE: Duration = Duration::from_secs(30 * 60);
const SESSION_LIFE: Duration = Duration::from_secs(4 * 60 * 60);

/// What to print, as comments, since people paste the lines around it.
pub(crate) async fn explain(node: &Node, data_dir: &Path) -> String {
    match link(node, data_dir).await {
        Some(link) => format!(
            "  # open the console; this link works once, for 30 minutes, and `octeliumctl console` prints another\n  \
             #   {link}\n"
        ),
        None => "  # `octeliumctl console` prints a link to the console\n".to_owned(),
    }
}

/// Logs in as `octeliumctl` does, so a user who has revoked that token gets no link.
async fn link(node: &Node, data_dir: &Path) -> Option<String> {
    let request = AuthenticateWithAuthenticationTokenRequest {
        authentication_token: fs::read_to_string(data_dir.join(ROOT_TOKEN)).ok()?.trim().to_owned(),
        session_duration: Some(duration::from_std(SESSION_LIFE)),
        ..Default::default()
    };
    let tokens =
        MainServiceClient::new(node.control.grpc()).authenticate_with_authentication_token(request).await.ok()?;
    node.control.catch_up().await;
    node.control.logins().console_link(&tokens.get_ref().access_token, LINK_LIFE)
}
