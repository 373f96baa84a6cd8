//! Real nginx as an endpoint that is stopped, frozen and restarted.

use std::{fs, path::PathBuf};

use octelium_api::control::{EndpointState, ListTargetsRequest};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    net::{TcpSocket, TcpStream},
    process::{Child, Command},
};

use crate::support::{cluster::Cluster, http::get, manifest::service, process::send, tool, until};

struct Nginx {
    program: PathBuf,
    directory: TempDir,
    /// Holds the port while nginx is stopped.
    socket: TcpSocket,
}

impl Nginx {
    fn new(name: &str) -> Option<Self> {
        let (socket, directory) = (TcpSocket::new_v4().unwrap(), tempfile::tempdir().unwrap());
        socket.set_reuseport(true).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let paths =
            ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(|kind| format!("{kind}_temp_path temp;")).concat();
        let server = format!("server {{ listen {} reuseport; return 200 {name}; }}", socket.local_addr().unwrap());
        let start = "daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {}";
        fs::write(directory.path().join("nginx.conf"), format!("{start} http {{ access_log off; {paths} {server} }}"))
            .unwrap();
        Some(Self { program: tool("transparency/usr/sbin/nginx")?, directory, socket })
    }

    async fn start(&self) -> Child {
        let mut command = Command::new(&self.program);
        command.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(self.directory.path());
        let child = command.kill_on_drop(true).spawn().unwrap();
        until("nginx", async || TcpStream::connect(self.socket.local_addr().unwrap()).await.ok()).await;
        child
    }

    fn url(&self) -> String {
        format!("http://{}", self.socket.local_addr().unwrap())
    }
}

/// `more` has members of its configuration.
async fn stop_freeze_and_restart(more: Value, is_checked: bool) {
    let (Some(steady), Some(shaky)) = (Nginx::new("steady"), Nginx::new("shaky")) else { return };
    let (cluster, _steady, mut process) = (Cluster::start().await, steady.start().await, shaky.start().await);
    let upstream =
        json!({ "url": null, "loadbalance": { "endpoints": [{ "url": steady.url() }, { "url": shaky.url() }] } });
    let mut service = service("svc", "", json!({ "port": 80, "config": { "upstream": upstream } }));
    crate::support::manifest::merge(&mut service["spec"]["config"], more);
    cluster.api.apply(&[service]).await;
    let call = get("svc", "/").token(&cluster.api.caller("alice").await);
    let state = async || -> EndpointState {
        let all = cluster.api.control().list_targets(ListTargetsRequest { service: "svc".to_owned() }).await.unwrap();
        all.into_inner().endpoints.into_iter().find(|endpoint| endpoint.origin == shaky.url()).unwrap()
    };
    // Returns how many requests have failed. A check needs none.
    let is_left = async |cause: &str| {
        let mut failed = 0;
        until(cause, async || {
            failed += usize::from(!is_checked && cluster.call(&call).await.status != 200);
            state().await.cause.starts_with(cause).then_some(())
        })
        .await;
        for _ in 0..20 {
            assert_eq!(cluster.call(&call).await.text(), "steady", "{cause}");
        }
        failed
    };
    let is_used =
        async || until("its return", async || (cluster.call(&call).await.text() == "shaky").then_some(())).await;

    is_used().await;
    send(&process, "STOP").await;
    assert_eq!(is_left("no response").await, if is_checked { 0 } else { 5 });
    send(&process, "CONT").await;
    is_used().await;

    send(&process, "TERM").await;
    process.wait().await.unwrap();
    assert_eq!(is_left("unreachable").await, 0);
    let _restarted = shaky.start().await;
    is_used().await;
    assert_eq!(state().await.recovering_nodes, 1);
}

#[tokio::test]
async fn requests_show_that_nginx_is_stopped_frozen_and_back() {
    stop_freeze_and_restart(json!({ "http": { "timeouts": { "responseHead": { "seconds": 1 } } } }), false).await;
}

#[tokio::test]
async fn a_check_shows_that_nginx_is_stopped_frozen_and_back() {
    let check = json!({ "path": "/health", "interval": { "milliseconds": 100 }, "timeout": { "seconds": 1 } });
    stop_freeze_and_restart(json!({ "upstream": { "healthCheck": check } }), true).await;
}
