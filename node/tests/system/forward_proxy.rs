//! The setting `forwardProxy`, with Squid. Only Squid knows the servers' names, so nothing reaches them around it.

use std::{fs, net::SocketAddr, os::unix::fs::PermissionsExt, process::Stdio};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    net::TcpStream,
    process::{Child, Command},
};

use crate::{
    ports::free,
    support::{
        http::{get, post},
        llm::{Gateway, ask::chat},
        manifest::{resource, service},
        process::command,
        tool, until,
        upstream::{Authority, Upstream, answer},
    },
};

struct Squid {
    address: SocketAddr,
    _child: Child,
    directory: TempDir,
}

impl Squid {
    /// It wants a password, caches, and opens tunnels only to one port.
    async fn start(tunnel_port: u16) -> Option<Self> {
        let (program, address, directory) = (tool("squid/squid")?, free(), tempfile::tempdir().unwrap());
        // Started by root, it runs as another user.
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        let (hosts, file) = (directory.path().join("hosts"), directory.path().join("squid.conf"));
        fs::write(&hosts, "127.0.0.1 api.far.test\n").unwrap();
        let settings = format!(
            "http_port {address}\nhosts_file {}\ndns_nameservers 127.0.0.1\nvisible_hostname squid\npinger_enable off\n\
             pid_filename none\naccess_log none\ncache_log /dev/null\n\
             auth_param basic program /usr/lib/squid/basic_fake_auth\nacl known proxy_auth node\n\
             acl far dstdomain -n api.far.test\nacl tls port {tunnel_port}\n\
             http_access deny !far\nhttp_access deny CONNECT !tls\nhttp_access allow known\n",
            hosts.display()
        );
        fs::write(&file, settings).unwrap();
        let mut command = Command::new(program);
        // Its shared memory is named after the service, so of two that start at once under one name, one may exit.
        command.args(["-N", "-d", "0", "-n", &format!("test{}", address.port())]);
        let child = command.arg("-f").arg(file).stdin(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        until("Squid", async || TcpStream::connect(address).await.ok()).await;
        Some(Self { address, _child: child, directory })
    }
}

fn far(url: &str) -> String {
    url.replace("127.0.0.1", "api.far.test")
}

#[tokio::test]
async fn one_setting_serves_upstreams_models_identity_providers_and_acme() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let authority = Authority::new();
    let secure = Upstream::tls(&authority, &["api.far.test"], |seen| answer("200 OK", &[], &seen.body)).await;
    let named = Upstream::start(|seen| {
        answer("200 OK", &[("Cache-Control", "max-age=600")], seen.header("x-user").unwrap_or_default())
    })
    .await;
    let Some(squid) = Squid::start(secure.address.port()).await else { return };
    let (https, ca) = (far(&format!("https://{}", secure.address)), squid.directory.path().join("ca.pem"));
    fs::write(&ca, &authority.pem).unwrap();
    let (proxy, acme) = (format!("http://node:hidden@{}", squid.address), format!("{https}/directory"));
    let arguments = ["--forward-proxy", &proxy, "--acme-agree", "--acme-directory", &acme];
    let gateway = Gateway::with(&arguments, &[("SSL_CERT_FILE", ca.to_str().unwrap())]).await;

    let user = json!({ "header": { "addRequestHeaders": [{ "key": "X-User", "eval": "ctx.user.metadata.name" }] } });
    let providers = json!([
        { "type": "OPENAI", "name": "near", "url": gateway.openai.url(), "fromSecret": "openai-key" },
        { "type": "OPENAI", "name": "far", "url": far(&gateway.openai.url()), "fromSecret": "openai-key" },
    ]);
    let issuer = json!({ "issuer": https, "jwksURL": format!("{https}/jwks"), "audience": "api" });
    gateway
        .apply(&[
            resource("IdentityProvider", "ci", json!({ "oidcIdentityToken": issuer })),
            service("secure", &https, json!({ "authentication": { "bearerProviders": ["ci"] } })),
            service("named", &far(&named.url()), json!({ "config": { "http": user } })),
            service("barred", &far(&format!("https://{}", named.address)), json!({})),
            gateway.service("ai", json!({ "providers": providers })),
        ])
        .await;

    assert_eq!(gateway.call(post("secure", "/", "hello").token(&gateway.ann)).await.text(), "hello");
    assert_eq!(secure.seen().iter().filter(|seen| seen.header("proxy-authorization").is_some()).count(), 0);
    for (name, token) in [("ann", &gateway.ann), ("bob", &gateway.bob)] {
        assert_eq!(gateway.call(get("named", "/me").token(token)).await.text(), name, "Squid keeps no response");
    }
    let mut answers = Vec::new();
    for (model, is_proxied) in [("near/gpt-ok", false), ("far/gpt-ok", true)] {
        answers.push(gateway.ask(&chat(model).stream()).await.text());
        assert_eq!(gateway.openai.last().header("via").is_some(), is_proxied, "{answers:?}");
    }
    assert!(answers[0].contains("[DONE]") && answers[0] == answers[1], "{answers:?}");

    let claims = json!({ "iss": https, "aud": "api", "sub": "a", "exp": chrono::Utc::now().timestamp() + 600 });
    let parts = [json!({ "alg": "RS256", "kid": "a" }), claims, json!(0)];
    let jwt = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    gateway.call(get("secure", "/").token(&jwt)).await;
    for path in ["/jwks", "/directory"] {
        until(path, async || secure.seen().into_iter().find(|seen| seen.target == path)).await;
    }

    let barred = gateway.call(get("barred", "/").token(&gateway.ann)).await;
    let record = gateway.record(&barred).await.to_string();
    assert!(record.contains("of forwardProxy: the proxy answered 403") && !record.contains("hidden"), "{record}");
}

#[tokio::test]
async fn a_caller_is_not_asked_for_the_password_of_the_proxy() {
    let upstream = Upstream::ok().await;
    let Some(squid) = Squid::start(443).await else { return };
    let gateway = Gateway::with(&["--forward-proxy", &format!("http://{}", squid.address)], &[]).await;
    gateway.apply(&[service("api", &far(&upstream.url()), json!({}))]).await;
    let answer = gateway.call(get("api", "/").token(&gateway.ann)).await;
    assert_eq!(answer.code(), "UPSTREAM_UNREACHABLE");
    assert!(gateway.record(&answer).await.to_string().contains("407: put a valid user and password"));
}

#[tokio::test]
async fn the_variable_alone_only_warns_and_a_wrong_setting_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    for (arguments, is_valid, expected) in [
        (&[][..], true, "HTTPS_PROXY applies only to OTLP"),
        (&["--forward-proxy", "true"], false, "forwardProxy: expected a URL"),
        (&["--forward-proxy", "ftp://me:hidden@127.0.0.1"], false, "forwardProxy: expected a URL"),
        (&["--no-proxy", "example.test"], false, "noProxy: has no effect"),
    ] {
        let mut check = command(&["check", "--domain", "example.test", "--data-dir"]);
        check.arg(directory.path()).args(arguments).env("HTTPS_PROXY", "http://127.0.0.1:1");
        let output = check.output().await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success() == is_valid && text.contains(expected) && !text.contains("hidden"), "{text}");
    }
}
