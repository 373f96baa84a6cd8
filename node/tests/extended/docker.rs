//! The part of `system/docker.rs` that needs a program that only `.ci/run full` installs.

use std::{env, fs, path::Path};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    process::Command,
};

use crate::{
    fixtures::{
        containers::{eventually, managed},
        docker::shows,
    },
    support::{
        api::deletion,
        http::{Connection, get},
        manifest::{merge, secret},
        process::Process,
        skip,
        upstream::{Authority, Upstream, answer},
    },
};

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/extended/docker");
/// Set for the test that runs in namespaces of its own: its directory.
const INSIDE: &str = "OCTELIUM_TEST_ENGINE_DIRECTORY";

/// A registry that has the image `web:1` for the user `org` with the password `pw`.
async fn registry(directory: &Path) -> Upstream {
    let script = "cc -std=c23 -static -O1 -s -o server \"$0/server.c\" && tar cf layer server && gzip -k layer";
    assert!(Command::new("sh").args(["-c", script, FILES]).current_dir(directory).status().await.unwrap().success());
    let digest = |bytes: &[u8]| {
        let hash = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes);
        hash.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
    };
    let config = json!({
        "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        "os": "linux",
        "config": { "Entrypoint": ["/server"] },
        "rootfs": { "type": "layers", "diff_ids": [digest(&fs::read(directory.join("layer")).unwrap())] },
    });
    let (config, layer) = (config.to_string().into_bytes(), fs::read(directory.join("layer.gz")).unwrap());
    let kind = |name: &str| format!("application/vnd.oci.image.{name}");
    let entry = |name, blob: &[u8]| json!({ "mediaType": kind(name), "digest": digest(blob), "size": blob.len() });
    let manifest = json!({
        "schemaVersion": 2,
        "config": entry("config.v1+json", &config),
        "layers": [entry("layer.v1.tar+gzip", &layer)],
    });
    let blobs = [manifest.to_string().into_bytes(), config, layer];
    Upstream::tls(&Authority::new(), &["localhost"], move |seen| {
        let refusal = |status, code, message| {
            let headers = [("content-type", "application/json"), ("www-authenticate", "Basic realm=\"test\"")];
            answer(status, &headers, json!({ "errors": [{ "code": code, "message": message }] }).to_string())
        };
        if seen.header("authorization") != Some("Basic b3JnOnB3") {
            return refusal("401 Unauthorized", "UNAUTHORIZED", "wrong password");
        }
        match blobs.iter().find(|blob| seen.target.ends_with("/manifests/1") || seen.target.ends_with(&digest(blob))) {
            Some(blob) => answer("200 OK", &[("content-type", &kind("manifest.v1+json"))], blob),
            None => refusal("404 Not Found", "MANIFEST_UNKNOWN", "manifest unknown"),
        }
    })
    .await
}

/// Waits until the engine has so many containers, and returns their ids.
async fn containers(socket: &Path, count: usize) -> Vec<String> {
    eventually(&format!("{count} containers"), async || {
        let (mut stream, mut text) = (UnixStream::connect(socket).await.ok()?, String::new());
        stream.write_all(b"GET /containers/json?all=true HTTP/1.0\r\n\r\n").await.ok()?;
        stream.read_to_string(&mut text).await.ok()?;
        let all: Vec<Value> = serde_json::from_str(text.split_once("\r\n\r\n")?.1).ok()?;
        let mut ids: Vec<_> = all.iter().map(|container| container["Id"].to_string()).collect();
        ids.sort();
        (ids.len() == count).then_some(ids)
    })
    .await
}

/// Runs the test again in namespaces of its own: the engine's bridge, rules, mounts and containers end with them.
async fn run_isolated(test: &str, engine: &str) {
    let isolated = || {
        let mut command = Command::new("unshare");
        command.args(["--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c"]).kill_on_drop(true);
        // The shell stays as process 1, and collects the engine's orphans.
        command.args(["ip link set lo up && mount -t tmpfs - /run && mount -t tmpfs - /dev/shm && \"$@\"; exit", "sh"]);
        command
    };
    if !isolated().args([engine, "--version"]).output().await.is_ok_and(|output| output.status.success()) {
        return skip(&format!("it needs root and {engine}; .ci/tools/podman installs Podman"));
    }
    let directory = tempfile::tempdir().unwrap();
    let mut again = isolated();
    again.arg(env::current_exe().unwrap()).args(["--exact", test]).env(INSIDE, directory.path());
    let output = again.output().await.unwrap();
    let [out, errors] = [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(out.contains("ok. 1 passed"), "{out}{errors}");
}

#[tokio::test]
async fn a_container_is_pulled_run_replaced_and_removed() {
    let engine = env::var("OCTELIUM_TEST_ENGINE").unwrap_or_else(|_| "podman".to_owned());
    let Ok(directory) = env::var(INSIDE) else {
        return run_isolated("docker::a_container_is_pulled_run_replaced_and_removed", &engine).await;
    };
    let registry = registry(directory.as_ref()).await;
    let arguments = [&format!("{FILES}/engine.sh"), &engine, &directory, &registry.address.to_string()];
    let _engine = Command::new("sh").args(arguments).kill_on_drop(true).spawn().unwrap();
    let socket = Path::new(&directory).join("engine.sock");
    let flags = ["--container-socket", socket.to_str().unwrap()];
    let start = async || Process::start(directory.as_ref(), &flags, &[]).await.unwrap();
    let call = async |node: &Process, path| Connection::plain(node.http).await.call(&get("api", path)).await;
    let service = |more: Value| {
        let mut container = json!({
            "image": format!("{}/web:1", registry.address),
            "port": 80,
            "replicas": 2,
            "credentials": { "usernamePassword": { "username": "org", "password": { "fromSecret": "login" } } },
            "env": [{ "name": "GREETING", "fromSecret": "greeting" }],
            "securityContext": { "readOnlyRootFilesystem": true },
            "volumes": [{ "name": "scratch", "emptyDir": {} }],
            "volumeMounts": [{ "name": "scratch", "mountPath": "/scratch" }],
            "livenessProbe": { "httpGet": { "port": 80 }, "periodSeconds": 1, "timeoutSeconds": 10 },
        });
        merge(&mut container, more);
        managed("api", container)
    };
    let node = start().await;
    let api = node.api().await;
    api.apply(&[secret("login", "wrong"), secret("greeting", "hello"), service(json!({}))]).await;
    shows(&api, "ImagePullBackOff", "wrong password").await;
    api.apply(&[secret("login", "pw")]).await;
    shows(&api, "2/2 ready", "").await;

    // A crash of the node, a missing image and a failing command all leave the replicas serving.
    let first = containers(&socket, 2).await;
    node.kill().await;
    let node = start().await;
    let api = node.api().await;
    api.apply(&[service(json!({ "image": format!("{}/web:2", registry.address) }))]).await;
    shows(&api, "ImagePullBackOff", "manifest unknown").await;
    assert_eq!(containers(&socket, 2).await, first);
    api.apply(&[service(json!({ "args": ["7"], "replicas": 1 }))]).await;
    shows(&api, "CrashLoopBackOff", "(7)").await;
    assert_eq!(call(&node, "/").await.text(), "65532 hello");

    let as_root_with_a_volume = json!({
        "replicas": 1,
        "securityContext": { "runAsImageUser": true },
        "volumes": [{ "name": "scratch", "persistentVolumeClaim": { "name": "kept" } }],
    });
    api.apply(&[secret("greeting", "again"), service(as_root_with_a_volume)]).await;
    let load = async {
        loop {
            assert_eq!(call(&node, "/").await.status, 200);
        }
    };
    tokio::select! { _ = containers(&socket, 1) => {}, () = load => {} }
    assert_eq!(call(&node, "/").await.text(), "0 again");
    assert_eq!(call(&node, "/fail").await.status, 500);
    eventually("a restart by the liveness probe", async || (call(&node, "/").await.status == 200).then_some(())).await;

    node.kill().await;
    let node = Process::start(directory.as_ref(), &[], &[]).await.unwrap();
    let api = node.api().await;
    shows(&api, "NoRuntime", "containerSocket").await;
    api.core().delete_service(deletion("api")).await.unwrap();
    node.kill().await;
    let _node = start().await;
    containers(&socket, 0).await;
}
