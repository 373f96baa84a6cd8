//! Real git, pip and boto3 run the commands of `docs/src/tools.md`, and boto3 and curl repeat approved requests.

use std::{fs, net::SocketAddr, path::Path, process};

use base64::{Engine, engine::general_purpose::STANDARD};
use octelium_api::user::{
    DecideApprovalRequest, GetApprovalRequest, ListApprovalRequest, decide_approval_request::Decision,
};
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
    process::Command,
};

use crate::support::{
    cluster::{Cluster, DOMAIN},
    http::{Call, full, get},
    llm::{person, with},
    manifest::{only, resource, secret, service},
    process::client_program,
    shell::{Run, Shell, shell},
    skip, tool,
    upstream::{Upstream, answer},
};

const PAGE: &str = include_str!("../../../../docs/src/tools.md");

/// The first code block below a heading of the page.
fn block(heading: &str) -> String {
    let section = PAGE.split_once(&format!("\n## {heading}\n")).unwrap().1;
    section.split("```").nth(1).unwrap().split_once('\n').unwrap().1.replace("example.com", DOMAIN)
}

/// Applies the page's manifest under another name.
async fn publish(cluster: &Cluster, name: &str, upstream: &Upstream) {
    let manifest = block("Publish the server").replace("name: git", &format!("name: {name}"));
    cluster.api.apply_text(&manifest.replace("http://127.0.0.1:3000", &upstream.url())).await;
}

/// A forward proxy that leads every name and port to the node, so the page's URLs need neither DNS nor port 443.
async fn proxy_to(node: SocketAddr) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut stream, mut head) = (BufReader::new(stream), String::new());
                while !head.ends_with("\r\n\r\n") {
                    stream.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
                }
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.ok()?;
                copy_bidirectional(&mut stream, &mut TcpStream::connect(node).await.ok()?).await.ok()
            });
        }
    });
    url
}

/// The terminal of `alice`, who is in the Group `staff` and has logged in.
struct Terminal<'a> {
    shell: Shell<'a>,
    token: String,
    environment: Vec<(&'static str, String)>,
}

impl<'a> Terminal<'a> {
    async fn open(cluster: &'a Cluster) -> Option<Self> {
        let (octeliumctl, python) = (client_program("octeliumctl")?, tool("llm/current/bin")?);
        let shell = shell(cluster).await?;
        let login = cluster.api.login("alice", json!({}), &[]).await;
        let alice = resource("User", "alice", json!({ "type": "WORKLOAD", "groups": ["staff"] }));
        cluster.api.apply(&[resource("Group", "staff", json!({})), alice]).await;
        let home = shell.path("alice");
        let own = [("OCTELIUM_HOME", home.as_str())];
        shell.run_with(&["login", "--auth-token", "-"], &own, &login.shown).await.ok();
        let token = shell.run_with(&["token"], &own, "").await.ok().trim().to_owned();

        let mut environment = vec![
            ("PATH", format!("{}:{}:/usr/bin:/bin", octeliumctl.parent()?.display(), python.display())),
            ("HOME", shell.path("")),
            ("OCTELIUM_HOME", home),
            ("OCTELIUM_DOMAIN", DOMAIN.to_owned()),
            ("OCTELIUM_ADDRESS", cluster.https.to_string()),
            ("https_proxy", proxy_to(cluster.https).await),
            ("GIT_CONFIG_NOSYSTEM", "1".to_owned()),
            ("GIT_TERMINAL_PROMPT", "0".to_owned()),
            ("PIP_CONFIG_FILE", "/dev/null".to_owned()),
            ("PIP_DISABLE_PIP_VERSION_CHECK", "1".to_owned()),
            ("PIP_NO_INPUT", "1".to_owned()),
            ("PIP_TARGET", shell.path("installed")),
            ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
        ];
        let trusts = ["OCTELIUM_CA_FILE", "GIT_SSL_CAINFO", "PIP_CERT", "AWS_CA_BUNDLE"];
        environment.extend(trusts.map(|name| (name, cluster.node.ca_file.display().to_string())));
        Some(Self { shell, token, environment })
    }

    async fn run(&self, script: &str) -> Run {
        let mut command = Command::new("timeout");
        command.args(["120", "bash", "-euc", script]).current_dir(self.shell.path("")).stdin(process::Stdio::null());
        let output = command.env_clear().envs(self.environment.clone()).output().await.unwrap();
        let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        Run { code: output.status.code().unwrap(), out, errors }
    }

    fn assert_hidden_from(&self, upstream: &Upstream) {
        assert!(!upstream.seen().is_empty());
        for seen in upstream.seen() {
            assert_eq!(seen.header("authorization"), None, "{}", seen.target);
            assert!(!format!("{} {:?}", seen.target, seen.headers).contains(&self.token), "{}", seen.target);
        }
    }
}

#[tokio::test]
async fn git_clones_and_pushes_with_a_token_as_its_password() {
    if !Path::new("/usr/bin/git").exists() {
        return skip("there is no git; .ci/tools/git installs it");
    }
    let cluster = Cluster::start().await;
    let Some(terminal) = Terminal::open(&cluster).await else { return };
    let root = terminal.shell.path("served");
    let upstream = Upstream::start(move |seen| crate::fixtures::git::serve(root.as_ref(), seen)).await;
    publish(&cluster, "git", &upstream).await;
    terminal.run("git init --bare --initial-branch main served/app.git").await.ok();

    let refused = terminal.run(&format!("git clone https://token:wrong@git.{DOMAIN}/app.git")).await;
    assert!(refused.errors.contains("Authentication failed"), "{refused:?}");
    assert!(upstream.seen().is_empty());

    terminal.run(&format!("git config --global credential.helper store\n{}", block("git"))).await.ok();
    // Above 1 MiB, git first probes the server, and then sends a body of unknown length.
    let push = format!(
        "cd app && head -c 1500000 /dev/urandom > data && git add data
         git -c user.name=Alice -c user.email=alice@example.com commit -m data
         git push origin HEAD:main
         git clone https://git.{DOMAIN}/app.git ../again
         cmp data ../again/data
         test ! -s ~/.git-credentials"
    );
    terminal.run(&push).await.ok();
    terminal.assert_hidden_from(&upstream);
}

#[tokio::test]
async fn pip_installs_with_a_token_as_its_password() {
    const WHEEL: &str = "acme-1.0-py3-none-any.whl";
    let cluster = Cluster::start().await;
    let Some(terminal) = Terminal::open(&cluster).await else { return };
    let build = format!(
        r"mkdir acme-1.0.dist-info && touch acme.py acme-1.0.dist-info/RECORD
          printf 'Metadata-Version: 2.1\nName: acme\nVersion: 1.0\n' > acme-1.0.dist-info/METADATA
          printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' > acme-1.0.dist-info/WHEEL
          python -m zipfile -c {WHEEL} acme.py acme-1.0.dist-info
          rm -r acme.py acme-1.0.dist-info"
    );
    terminal.run(&build).await.ok();
    let wheel = fs::read(terminal.shell.path(WHEEL)).unwrap();
    let index = format!(r#"<!doctype html><a href="/files/{WHEEL}">{WHEEL}</a>"#);
    let upstream = Upstream::start(move |seen| match seen.target.as_str() {
        "/simple/acme/" => answer("200 OK", &[("Content-Type", "text/html")], &index),
        _ => answer("200 OK", &[], &wheel),
    })
    .await;
    publish(&cluster, "pypi", &upstream).await;

    terminal.run(&block("pip")).await.ok();
    assert!(Path::new(&terminal.shell.path("installed/acme.py")).exists());
    terminal.assert_hidden_from(&upstream);
}

#[tokio::test]
async fn boto3_sends_a_token_as_its_session_token() {
    let cluster = Cluster::start().await;
    let Some(terminal) = Terminal::open(&cluster).await else { return };
    let upstream = Upstream::start(|_| answer("200 OK", &[], "")).await;
    let sigv4 = json!({
        "accessKeyID": "AKIDREAL", "secretAccessKey": { "fromSecret": "aws" }, "region": "us-east-1", "service": "s3",
    });
    let signed = json!({ "config": { "http": { "auth": { "sigv4": sigv4 } } } });
    cluster.api.apply(&[secret("aws", "real-secret"), service("s3", &upstream.url(), signed)]).await;

    let put = r#"python -c 'import boto3; boto3.client("s3").put_object(Bucket="reports", Key="a", Body=b"figures")'"#;
    terminal.run(&(block("AWS tools") + put)).await.ok();
    let seen = upstream.only();
    assert_eq!((seen.method.as_str(), seen.target.as_str()), ("PUT", "/reports/a"));
    assert!(seen.header("authorization").unwrap().contains("Credential=AKIDREAL/"), "{seen:?}");
    assert!(seen.text().contains("figures") && !seen.text().contains(&terminal.token), "{seen:?}");
    assert_eq!(seen.header("x-amz-security-token"), None);

    // Without a signature beside it, the header is no credential.
    let unsigned = get("s3", "/reports/a").header("X-Amz-Security-Token", &terminal.token);
    assert_eq!(cluster.call(&unsigned).await.short(), (401, "UNAUTHENTICATED"));
}

#[tokio::test]
async fn botocore_and_curls_forms_each_use_an_approval_once() {
    let cluster = Cluster::start().await;
    let Some(terminal) = Terminal::open(&cluster).await else { return };
    let upstream = Upstream::start(|_| answer("200 OK", &[], "")).await;
    let fay = cluster.api.with(&person(&cluster.api, "fay", &["finance"]).await);
    let asks =
        only(&[json!({ "effect": "ALLOW", "condition": { "matchAny": true }, "approval": { "group": "finance" } })]);
    let sigv4 = json!({
        "accessKeyID": "AKIDREAL", "secretAccessKey": { "fromSecret": "aws" }, "region": "us-east-1", "service": "s3",
    });
    let signed = with(asks.clone(), json!({ "config": { "http": { "auth": { "sigv4": sigv4 } } } }));
    let url = upstream.url();
    cluster
        .api
        .apply(&[secret("aws", "real-secret"), service("s3", &url, signed), service("orders", &url, asks)])
        .await;

    let put = r#"python -c 'import boto3; boto3.client("s3").put_object(Bucket="reports", Key="a", Body=b"figures")'"#;
    let form = format!(
        r#"echo figures > a.txt; curl -fsS --cacert "$OCTELIUM_CA_FILE" --oauth2-bearer {} -F amount=5 -F file=@a.txt https://orders.{DOMAIN}"#,
        terminal.token
    );
    for (script, changing) in [(block("AWS tools") + put, "amz-sdk-invocation-id"), (form, "content-type")] {
        let ask = async || {
            let run = terminal.run(&script).await;
            assert!(run.code != 0 && run.errors.contains("403") && upstream.seen().is_empty(), "{}", run.errors);
            fay.user().list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items.remove(0)
        };
        let id = ask().await.id;
        let shown =
            fay.user().get_approval(GetApprovalRequest { id: id.clone() }).await.unwrap().into_inner().call.unwrap();
        let decision =
            DecideApprovalRequest { id: id.clone(), decision: Decision::Approve.into(), reason: String::new() };
        fay.user().decide_approval(decision).await.unwrap();
        terminal.run(&script).await.ok();
        let seen = upstream.only();
        assert!(seen.body == shown.content && seen.text().contains("figures"), "{seen:?}");
        assert!(shown.headers.contains(&format!("{changing}: {}", seen.header(changing).unwrap())), "{seen:?}");
        let again = ask().await;
        assert!(again.id != id && again.last_used_at.is_some());
    }
}

#[tokio::test]
async fn basic_is_for_programs_at_services_that_allow_it() {
    const BASIC: &str = r#"Basic realm="octelium""#;
    const BEARER: &str = r#"Bearer realm="octelium""#;
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let passes = json!({ "http": { "header": { "authorizationMode": "PASS" } } });
    let allows = json!({ "authentication": { "allowBasic": true }, "config": passes });
    cluster.api.apply(&[service("git", &upstream.url(), allows), service("api", &upstream.url(), json!({}))]).await;
    let token = cluster.api.caller("alice").await;
    let basic = |host, pair: &str| get(host, "/").header("Authorization", &format!("Basic {}", STANDARD.encode(pair)));
    let call = async |call: &Call| cluster.connect_tls(&full("git")).await.call(call).await;

    for pair in [format!("anyone:{token}"), format!(":{token}\n"), format!("{token}:"), format!("{token}:x-oauth")] {
        assert_eq!(call(&basic("git", &pair)).await.short(), (200, ""), "{pair}");
        assert_eq!(upstream.only().header("authorization"), None, "even with PASS");
    }

    let password = format!("anyone:{token}");
    let refused = [
        (get("git", "/"), BASIC),
        (basic("git", "anyone:wrong"), BASIC),
        (get("git", "/").header("Authorization", "Basic !"), BASIC),
        (get("git", "/").header("User-Agent", "Mozilla/5.0"), BEARER),
        (get("git", "/").header("Sec-Fetch-Site", "same-origin").header("Sec-Fetch-Mode", "cors"), BEARER),
        (basic("git", &password).header("Sec-Fetch-Site", "cross-site").header("Sec-Fetch-Mode", "no-cors"), BEARER),
        (basic("api", &password), BEARER),
    ];
    let provider =
        json!({ "github": { "clientID": "a", "clientSecret": { "fromSecret": "sso" }, "url": "https://localhost" } });
    for offers_login in [false, true] {
        if offers_login {
            cluster.api.apply(&[secret("sso", "unused"), resource("IdentityProvider", "sso", provider.clone())]).await;
        }
        for (request, challenge) in &refused {
            let response = call(request).await;
            assert_eq!((response.status, response.header("www-authenticate")), (401, Some(*challenge)), "{request:?}");
        }
    }
    let opened = call(&get("git", "/").header("Sec-Fetch-Site", "none").header("Sec-Fetch-Mode", "navigate")).await;
    assert_eq!((opened.status, opened.header("www-authenticate")), (303, None));
    assert!(upstream.seen().is_empty());
}
