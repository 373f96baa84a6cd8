//! The gRPC clients that people use, in front of a grpcio server. `.ci/tools/grpc` installs them.

use std::{fs, path::PathBuf, process::Stdio, time::Duration};

use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    sync::mpsc,
    time::timeout,
};

use crate::support::{
    api::Login,
    browser::keep_addresses,
    cluster::Cluster,
    http::full,
    manifest::{only, rule, service},
    tool,
    upstream::{Upstream, answer},
};

/// A browser starts slowly on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);

fn python(script: &str) -> Option<Command> {
    let mut command = Command::new(tool("grpc/venv/bin/python")?);
    command.arg(PathBuf::from_iter([env!("CARGO_MANIFEST_DIR"), "tests/grpc", script]));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
    Some(command)
}

async fn first_line(child: &mut Child) -> String {
    let mut lines = BufReader::new(child.stdout.as_mut().unwrap()).lines();
    timeout(PATIENCE, lines.next_line()).await.unwrap().unwrap().expect("the program ended early")
}

/// A cluster whose Service `svc` leads to the server, and a caller.
async fn start() -> Option<(Cluster, Login, Child)> {
    let mut server = python("server.py")?.spawn().unwrap();
    let cluster = Cluster::start().await;
    let url = format!("grpc://127.0.0.1:{}", first_line(&mut server).await);
    let mut more = only(&[rule("ALLOW", "ctx.request.grpc.method != 'Denied'")]);
    more["mode"] = json!("GRPC");
    more["config"] = json!({ "http": { "cors": { "allowOriginStringMatch": ["*"] } } });
    cluster.api.apply(&[service("svc", &url, more)]).await;
    let login = cluster.api.login("alice", json!({}), &[]).await;
    Some((cluster, login, server))
}

#[tokio::test]
async fn grpcio_makes_every_kind_of_call() {
    let Some((cluster, login, _server)) = start().await else { return };
    let mut command = python("client.py").unwrap();
    command.args([cluster.https.to_string(), full("svc")]).arg(&cluster.node.ca_file).arg(&login.access);
    let mut client = command.spawn().unwrap();
    assert_eq!(first_line(&mut client).await, "log me out");
    cluster.api.log_out(&login.refresh).await.unwrap();
    assert!(timeout(PATIENCE, client.wait()).await.unwrap().unwrap().success());
}

#[tokio::test]
async fn grpcurl_finds_methods_by_reflection() {
    let Some(grpcurl) = tool("grpc/bin/grpcurl") else { return };
    let Some((cluster, login, _server)) = start().await else { return };
    for (token, data, verb, expected) in [
        (login.access.as_str(), "", "list", "grpc.health.v1.Health\ntest.v1.Echo\n"),
        (&login.access, "", "describe", "rpc Chat ( stream .google.protobuf.StringValue )"),
        (&login.access, r#""a" "b""#, "test.v1.Echo/Join", r#""a b""#),
        (&login.access, "", "grpc.health.v1.Health/Check", r#""SERVING""#),
        (&login.access, "", "test.v1.Echo/Denied", "Code: PermissionDenied\n  Message: DENIED: "),
        ("wrong", "", "list", "code = Unauthenticated desc = UNAUTHENTICATED: "),
    ] {
        let mut command = Command::new(&grpcurl);
        command.arg("-cacert").arg(&cluster.node.ca_file).args(["-authority", &full("svc"), "-d", data]);
        command.args(["-H", &format!("authorization: Bearer {token}"), &cluster.https.to_string(), verb]);
        let output = timeout(PATIENCE, command.kill_on_drop(true).output()).await.unwrap().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(printed.contains(expected), "{verb}: {printed}");
    }
}

#[tokio::test]
async fn a_page_of_another_origin_calls_with_grpc_web() {
    let Some(chromium) = tool("grpc/bin/chromium") else { return };
    let _steady = keep_addresses().await;
    let Some(library) = tool("grpc/node_modules/grpc-web/index.js") else { return };
    let Some((cluster, login, _server)) = start().await else { return };
    let (report, mut reports) = mpsc::channel(2);
    let site = Upstream::start(move |seen| match seen.target.as_str() {
        "/grpc-web.js" => answer("200 OK", &[("Content-Type", "text/javascript")], fs::read(&library).unwrap()),
        "/log-me-out" | "/results" => {
            report.try_send(String::from_utf8_lossy(&seen.body).into_owned()).unwrap();
            answer("200 OK", &[], "")
        }
        _ => answer("200 OK", &[("Content-Type", "text/html")], include_str!("../grpc/page.html")),
    })
    .await;

    let (host, profile) = (full("svc"), tempfile::tempdir().unwrap());
    let mut command = Command::new(chromium);
    command.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--no-proxy-server"]);
    command.args(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
    // The browser reaches nothing but this test's servers.
    command.arg(format!("--host-resolver-rules=MAP {host} 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"));
    command.arg("--ignore-certificate-errors").arg(format!("--user-data-dir={}", profile.path().display()));
    if rustix::process::geteuid().is_root() {
        command.arg("--no-sandbox");
    }
    // It speaks HTTP/2 with TLS, and HTTP/1.1 without.
    let gateways =
        format!("gateway=https://{host}:{}&gateway=http://{host}:{}", cluster.https.port(), cluster.http.port());
    command.arg(format!("{}/?token={}&{gateways}", site.url(), login.access));
    let _browser = command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();

    let mut next_report = async || timeout(PATIENCE, reports.recv()).await.unwrap().unwrap();
    assert_eq!(next_report().await, "", "the page asks to be logged out");
    cluster.api.log_out(&login.refresh).await.unwrap();
    let mut expected = ["a bc 0", "a bc 0", "3 a bc", "7 DENIED", "16 UNAUTHENTICATED"].repeat(4);
    expected.push("a 16 SESSION_REVOKED");
    assert_eq!(next_report().await, json!(expected).to_string());
}
