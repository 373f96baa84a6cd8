//! A node among shells, logrotate, Docker, collectors and upstreams.

use std::{fs, os::unix::fs::PermissionsExt, process::Stdio};

use serde_json::{Value, json};
use tempfile::tempdir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UnixListener},
    process::Command,
};

use crate::support::{
    cluster::Cluster,
    http::get,
    manifest::{secret, service},
    process::{Process, command},
    shell::shell,
    soon, until,
};

/// Answers every call of the Engine API with an empty list, and that for the version with these components.
fn engine(listener: UnixListener, components: Value) {
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") && stream.read_buf(&mut head).await.is_ok_and(|read| read > 0) {}
            let body = if head.starts_with(b"GET /version") { json!({ "Components": components }) } else { json!([]) };
            let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.to_string().len());
            stream.write_all(response.as_bytes()).await.ok();
        }
    });
}

#[tokio::test]
async fn a_node_warns_of_old_docker_and_idle_variables_and_minds_pipes_and_logrotate() {
    let directory = tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    engine(UnixListener::bind(path("engine")).unwrap(), json!([{ "Name": "Engine", "Version": "27.5.1" }]));
    let variables =
        [("OTEL_PROPAGATORS", "b3"), ("OTEL_SERVICE_NAME", "edge"), ("OTEL_AGENT_SERVICE_HOST", "10.0.0.1")];
    let node = Process::start(directory.path(), &["--container-socket", &path("engine")], &variables).await.unwrap();
    let logs = async |text: &str| {
        until(text, async || fs::read_to_string(path("errors")).ok().filter(|log| log.contains(text))).await
    };
    let log = logs("before Docker 28").await;
    assert!(log.contains("OTEL_PROPAGATORS has no effect") && log.matches("OTEL_").count() == 1, "{log}");

    for question in [&["status"][..], &["status", "-o", "json"], &["ca"], &["rescue"]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut asking = command(&[question, &["--data-dir", &path("data")]].concat());
        let ended = asking.stdout(writer.try_clone().unwrap()).stderr(writer).status();
        assert_eq!(soon("its end", ended).await.unwrap().code(), Some(0), "{question:?}");
    }

    // On a machine where systemd doesn't run the node.
    fs::write(path("systemctl"), "#!/bin/sh\nexit 3\n").unwrap();
    fs::set_permissions(path("systemctl"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::rename(path("access.log"), path("access.log.1")).unwrap();
    let file = crate::fixtures::documents::read("packaging/files/logrotate");
    let script = file.split_once("postrotate").unwrap().1.split_once("endscript").unwrap().0;
    let mut logrotate = Command::new("/bin/sh");
    logrotate.args(["-c", script, "logrotate_script", &path("access.log")]).stdin(Stdio::null());
    assert!(logrotate.env("PATH", format!("{}:/usr/bin:/bin", path(""))).status().await.unwrap().success());
    until("the new file", async || fs::metadata(path("access.log")).ok()).await;
    assert_eq!(node.signal("TERM").await.code, Some(0));
}

#[tokio::test]
async fn a_secret_loses_its_blank_lines_and_stays_out_of_the_hpack_table() {
    let (cluster, listener) = (Cluster::start().await, TcpListener::bind("127.0.0.1:0").await.unwrap());
    let auth = json!({ "custom": { "header": "X-Key", "value": { "fromSecret": "key" } } });
    let url = format!("h2c://{}", listener.local_addr().unwrap());
    let spec = json!({ "config": { "http": { "auth": auth } } });
    cluster.api.apply(&[secret("key", "s3cret\r\n \n\n"), service("svc", &url, spec)]).await;
    let mut caller = cluster.connect().await;
    caller.send(get("svc", "/").token(&cluster.api.caller("alice").await).bytes()).await;
    let (mut upstream, _) = soon("a connection", listener.accept()).await.unwrap();
    // An empty SETTINGS frame.
    upstream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    let (mut seen, field) = (Vec::new(), b"\x05x-key\x06s3cret");
    let at = loop {
        assert!(soon("the request", upstream.read_buf(&mut seen)).await.unwrap() > 0);
        if let Some(at) = seen.windows(field.len()).position(|bytes| bytes == field) {
            break at;
        }
    };
    assert_eq!(seen[at - 1], 0x10, "a literal that is never indexed (RFC 7541 §6.2.3)");
}

#[tokio::test]
async fn documents_escape_what_steers_a_terminal_and_utf_16_needs_no_mark() {
    let cluster = Cluster::start().await;
    let Some(shell) = shell(&cluster).await else { return };
    let text = "a\u{9b}b\u{202e}c";
    let manifest = r#"{"kind": "Group", "metadata": {"name": "odd"}, "spec": {"attrs": {"note": "a\u009bb\u202ec"}}}"#;
    fs::write(shell.path("odd.yaml"), manifest.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>()).unwrap();
    shell.run(&["apply", &shell.path("odd.yaml")]).await.ok();
    for format in ["json", "yaml"] {
        let out = shell.run(&["get", "groups", "-o", format]).await.ok();
        assert!(out.is_ascii(), "{out:?}");
        assert_eq!(serde_saphyr::from_str::<Value>(&out).unwrap()["items"][0]["spec"]["attrs"]["note"], text);
    }
}
