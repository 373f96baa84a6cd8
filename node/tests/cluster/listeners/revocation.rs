//! An administrator can lock out whoever has filled a node.

use http::Request;
use octelium_api::user::GetStatusRequest;
use octelium_node::config::Settings;
use rustls::pki_types::ServerName;
use serde_json::json;
use tokio::net::TcpStream;
use tonic::Code;

use super::{hanging, hold};
use crate::support::{
    api::{Api, deletion},
    cluster::{Cluster, DOMAIN},
    http::{Connection, full, get, tls_client},
    manifest::service,
    shell::shell,
};

type Limit = fn(&mut Settings) -> &mut Option<usize>;

/// A node of which the User `hog` holds both places of a limit, from the administrator's own address.
async fn full_node(limit: Limit) -> (Cluster, String, [Connection; 2]) {
    let mut settings = Settings::default();
    *limit(&mut settings) = Some(2);
    let (cluster, upstream) = (Cluster::with(settings).await, hanging().await);
    cluster.api.apply(&[service("svc", &upstream.url(), json!({}))]).await;
    let token = cluster.api.caller("hog").await;
    let call = get("svc", "/hang").token(&token);
    let held =
        [hold(cluster.connect().await, &upstream, &call).await, hold(cluster.connect().await, &upstream, &call).await];
    (cluster, token, held)
}

const LIMITS: [Limit; 4] = [
    |settings| &mut settings.requests_max,
    |settings| &mut settings.requests_per_address_max,
    |settings| &mut settings.connections_max,
    |settings| &mut settings.connections_per_address_max,
];

fn new_connection(cluster: &Cluster) -> Api {
    Api::anonymous(cluster.https, &cluster.node.ca_file, &full("octelium-api"))
}

#[tokio::test]
async fn octeliumctl_logs_in_and_revokes_on_a_full_node() {
    for limit in LIMITS {
        let (cluster, _, mut held) = full_node(limit).await;
        let Some(shell) = shell(&cluster).await else { return };
        shell.run(&["delete", "credential", "hog-key"]).await.ok();
        assert_eq!(held[0].answer().await.code(), "SESSION_REVOKED");
    }
}

#[tokio::test]
async fn users_and_strangers_can_not_use_up_what_is_kept_for_administrators() {
    for limit in [LIMITS[0], LIMITS[3]] {
        let (cluster, hog, mut held) = full_node(limit).await;
        let refused = new_connection(&cluster).with(&hog).user().get_status(GetStatusRequest {}).await.unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted, "{refused:?}");

        // More of each than there are spare places: connections that say nothing, and log-ins that never end.
        let connector = tls_client(&cluster.node.ca_file, b"h2");
        let method = "octelium.api.main.auth.v1.MainService/AuthenticateWithAuthenticationToken";
        let mut kept = Vec::new();
        for _ in 0..140 {
            let silent = TcpStream::connect(cluster.https).await.unwrap();
            let stream = TcpStream::connect(cluster.https).await.unwrap();
            let stream = connector.connect(ServerName::try_from(full("octelium-api")).unwrap(), stream).await.unwrap();
            let (mut client, connection) = h2::client::handshake(stream).await.unwrap();
            tokio::spawn(async move { connection.await.ok() });
            let call = Request::post(format!("https://octelium-api.{DOMAIN}/{method}"));
            let call = call.header("content-type", "application/grpc").body(()).unwrap();
            kept.push((silent, client.send_request(call, false).unwrap(), client));
        }

        let admin = new_connection(&cluster);
        let session = admin.try_log_in(cluster.node.root_token.as_deref().unwrap(), &[]).await.unwrap();
        let session = admin.refresh(&session.refresh_token).await.unwrap();
        admin.with(&session.access_token).core().delete_credential(deletion("hog-key")).await.unwrap();
        assert_eq!(held[0].answer().await.code(), "SESSION_REVOKED");
    }
}
