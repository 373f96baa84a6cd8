//! The commands of `why` and `check service`: each is run in a shell as it is printed, and the request must work afterwards.

use std::{path::Path, time::Duration};

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_api::control::{
    CheckServiceRequest, ExplainDecisionRequest, Explanation, UpstreamCheck, upstream_check::State,
};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    process::Command,
};
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support as console,
        http2,
        teams::{Teams, denied},
    },
    support::{
        api::Api,
        cluster::Cluster,
        http::{Answer, Call, full, get, post},
        llm::with,
        manifest::{resource, secret},
        shell::{Shell, shell},
        soon, until,
        upstream::{Authority, Reply, Seen, Upstream, answer},
    },
};

const SECRET: &str = "of-the-upstream";

/// An administrator, whose Service `app` admits the User of `key`.
struct Desk<'a> {
    cluster: &'a Cluster,
    shell: Shell<'a>,
    key: String,
}

impl<'a> Desk<'a> {
    async fn at(cluster: &'a Cluster) -> Option<Self> {
        Some(Self { cluster, shell: shell(cluster).await?, key: cluster.api.caller("bot").await })
    }

    async fn publish(&self, upstream: &str, more: Value) {
        let spec = with(json!({ "upstream": upstream, "allow": { "users": ["bot"] } }), more);
        self.cluster.api.apply(&[resource("Service", "app", spec)]).await;
    }

    fn get(&self, target: &str) -> Call {
        get("app", target).token(&self.key)
    }

    /// Runs a command. If that is a check, it also runs the first one that this prints.
    async fn follow(&self, command: &str) {
        // There is no terminal to type it at.
        let line = command.replace(" && ", &format!(" --value {SECRET} && "));
        let program = self.shell.command(&[], &[]);
        let program = program.as_std();
        let folder = Path::new(program.get_program()).parent().unwrap();

        let mut sh = Command::new("/bin/sh");
        sh.args(["-c", &line]).current_dir(self.shell.path("")).env_clear();
        sh.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let output =
            soon(command, sh.env("PATH", format!("{}:/usr/bin:/bin", folder.display())).output()).await.unwrap();
        if command.starts_with("octeliumctl check") {
            Box::pin(self.follow(first_command(&String::from_utf8_lossy(&output.stdout)))).await;
        } else {
            assert!(output.status.success(), "{command}: {output:?}");
        }
    }

    async fn follow_why(&self, id: &str) {
        self.follow(first_command(&octelium_api::why::text(&why(&self.cluster.api, id).await))).await;
    }

    /// The request fails with `status`, and works after the first command of `why`.
    async fn mend(&self, call: &Call, status: u16) {
        let failed = self.cluster.call(call).await;
        assert_eq!(failed.status, status, "{}", call.target);
        self.follow_why(id(&failed)).await;

        let mended = self.cluster.call(call).await;
        assert!(mended.status < 300, "{}: {}", call.target, mended.text());
    }
}

#[track_caller]
fn first_command(text: &str) -> &str {
    text.lines()
        .map(str::trim)
        .find(|line| line.starts_with("octeliumctl "))
        .unwrap_or_else(|| panic!("no command in\n{text}"))
}

fn id(answer: &Answer) -> &str {
    answer.header("x-octelium-request-id").unwrap()
}

async fn why(api: &Api, id: &str) -> Explanation {
    let request = ExplainDecisionRequest { id: id.to_owned() };
    until("the explanation", async || api.control().explain_decision(request.clone()).await.ok()).await.into_inner()
}

async fn check(api: &Api, service: &str, path: &str) -> Result<Vec<UpstreamCheck>, Status> {
    let request = CheckServiceRequest { service: service.to_owned(), path: path.to_owned(), skip: 0 };
    Ok(api.control().check_service(request).await?.into_inner().upstreams)
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

/// Each path has the habit of some real program.
fn application(seen: &Seen) -> Reply {
    let host = seen.header("host").unwrap();
    let authorization = seen.header("authorization").unwrap_or_default();
    let is_public = host.starts_with("app.");
    let page = |origin: &str| {
        answer("200 OK", &[("Content-Type", "text/html")], format!("PRIVATE <a href=\"{origin}/next\">"))
    };

    match seen.target.as_str() {
        "/own-host" if is_public => answer("421 Misdirected Request", &[], ""),
        "/public-host" if !is_public => answer("400 Bad Request", &[], "PRIVATE"),
        "/localhost" if !host.starts_with("localhost:") => answer("403 Forbidden", &[], ""),
        "/no-proxy" if seen.header("x-forwarded-for").is_some() => answer("400 Bad Request", &[], ""),
        "/origin" if seen.header("origin").is_some_and(|it| !it.ends_with(host)) => answer("403 Forbidden", &[], ""),
        "/password" if authorization != basic("USERNAME", SECRET) => {
            answer("401 Unauthorized", &[("WWW-Authenticate", "Basic realm=\"app\"")], "")
        }
        "/token" if authorization != format!("Bearer {SECRET}") => answer("401 Unauthorized", &[], ""),
        "/bucket" if !authorization.contains("=ACCESS_KEY_ID/") => {
            answer("403 Forbidden", &[("X-Amz-Request-Id", "1")], "")
        }
        "/signed" if !is_public || authorization.is_empty() => {
            answer("403 Forbidden", &[("X-Amz-Request-Id", "1")], "")
        }
        "/redirect" => answer("302 Found", &[("Location", "http://wiki.internal:3000/PRIVATE")], ""),
        "/start" => answer("302 Found", &[("Location", "links")], ""),
        "/circle" => answer("302 Found", &[("Location", "/circle")], ""),
        "/links" => page(&format!("https://{host}")),
        "/fixed-links" => page("http://wiki.internal:3000"),
        _ => answer("200 OK", &[], "ok"),
    }
}

#[tokio::test]
async fn a_refused_caller_gets_in_after_the_printed_command() {
    let cluster = Cluster::start().await;
    let Some(desk) = Desk::at(&cluster).await else { return };
    let upstream = Upstream::start(application).await;
    let routes = json!([{ "path": "/admin", "allow": { "users": ["root"] } }]);
    desk.publish(&upstream.url(), json!({ "routes": routes, "config": { "http": { "maxBodySize": 10 } } })).await;

    let preflight = |origin| {
        Call::new("OPTIONS", "app", "/").header("Origin", origin).header("Access-Control-Request-Method", "PUT")
    };
    for (call, status) in [
        (get("app", "/").header("Authorization", &basic("any", &desk.key)), 401),
        (get("app", "/").header("X-Vault-Token", &desk.key), 401),
        (get("app", &format!("/?a=1&api_key={}", desk.key)), 401),
        (preflight("https://one.example"), 401),
        (preflight("https://two.example"), 403),
        (post("app", "/events", "{}").header("X-Hub-Signature-256", "sha256=00"), 401),
        (get("app", "/").token(&cluster.api.caller("other").await), 403),
        (desk.get("/admin"), 403),
        (post("app", "/", "x".repeat(100)).token(&desk.key), 413),
    ] {
        desk.mend(&call, status).await;
    }
    let guarded = cluster.call(&post("app", "/admin/hook", "")).await;
    assert!(!why(&cluster.api, id(&guarded)).await.advice.contains("isAnonymous"));

    desk.publish(&upstream.url(), json!({})).await;
    let waiting = cluster.call(&get("app", "/a';$(id)'")).await;
    assert!(!why(&cluster.api, id(&waiting)).await.advice.contains("$(id)"));
    let browser = console::open(&cluster.api, &[cluster.https], &cluster.node.ca_file).await;
    let page = console::visit(&browser, &format!("/why?id={}", id(&waiting))).await;
    assert!(
        page.answer.text().contains("octeliumctl set service app spec.authentication.allowBasic=true</pre>"),
        "{page:?}"
    );
    desk.follow(first_command(&desk.shell.run(&["why", "--service", "app"]).await.ok())).await;
    assert_eq!(cluster.call(&get("app", "/")).await.header("www-authenticate"), Some("Basic realm=\"octelium\""));
    assert!(!why(&cluster.api, id(&waiting)).await.advice.contains("allowBasic"));

    let signed = get("app", "/signed").header("Authorization", "AWS4-HMAC-SHA256 Credential=own/");
    desk.follow(&why(&cluster.api, id(&cluster.call(&signed).await)).await.remedies[1].command).await;
    assert_eq!(cluster.call(&signed).await.status, 200);
    assert!(!std::fs::read_to_string(cluster.log_path()).unwrap().contains(&desk.key));
}

#[tokio::test]
async fn a_refusing_upstream_answers_after_the_printed_command() {
    let cluster = Cluster::start().await;
    let Some(desk) = Desk::at(&cluster).await else { return };
    let upstream = Upstream::start(application).await;

    let signed =
        get("app", "/signed").header("X-Octelium-Auth", &desk.key).header("Authorization", "AWS4-HMAC-SHA256 x");
    for (mode, call, status) in [
        ("HTTP", desk.get("/password"), 401),
        ("HTTP", desk.get("/token"), 401),
        ("HTTP", desk.get("/bucket"), 403),
        ("HTTP", signed, 403),
        ("WEB", desk.get("/own-host"), 421),
        ("HTTP", desk.get("/public-host"), 400),
        ("HTTP", desk.get("/localhost"), 403),
        ("HTTP", desk.get("/no-proxy"), 400),
        ("HTTP", desk.get("/origin").header("Origin", &format!("http://{}", full("app"))), 403),
    ] {
        let config = json!({ "http": { "header": { "translateRequests": false } } });
        desk.publish(&upstream.url(), json!({ "mode": mode, "config": config })).await;
        cluster.api.core().delete_secret(crate::support::api::deletion("app-upstream")).await.ok();
        desk.mend(&call, status).await;
    }

    desk.publish(&upstream.url(), json!({})).await;
    assert_eq!(check(&cluster.api, "app", "/start").await.unwrap()[0].state(), State::Failed);
    assert_eq!(check(&cluster.api, "app", "/circle").await.unwrap()[0].status, 302);
    for path in ["/links", "/fixed-links", "/redirect"] {
        assert!(!format!("{:?}", check(&cluster.api, "app", path).await).contains("PRIVATE"));
        desk.follow(&format!("octeliumctl check service app --path {path}")).await;
        let mended = cluster.call(&desk.get(path)).await;
        assert!(
            mended.header("location").unwrap_or(&mended.text()).contains(&full("app")),
            "{path}: {}",
            mended.text()
        );
        assert_eq!(check(&cluster.api, "app", path).await.unwrap()[0].state(), State::Passed, "{path}");
    }

    desk.publish(&format!("https://{}", slow_server(Duration::ZERO).await), json!({})).await;
    desk.mend(&desk.get("/"), 502).await;

    let authority = Authority::new();
    std::fs::write(desk.shell.path("upstream.pem"), &authority.pem).unwrap();
    let secure = Upstream::tls(&authority, &["wiki.internal"], application).await;
    for url in [secure.url(), format!("https://{}", secure.address)] {
        desk.publish(&url, json!({})).await;
        desk.follow_why(id(&cluster.call(&desk.get("/")).await)).await;
        desk.mend(&desk.get("/"), 502).await;
    }
}

/// Answers whatever it is sent, even a TLS handshake. It pauses before the head of `/poll`, and within the body of any other path.
async fn slow_server(pause: Duration) -> std::net::SocketAddr {
    const RESPONSE: &[u8] = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok";
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = vec![0; 8192];
                let length = stream.read(&mut request).await?;
                let (first, rest) =
                    RESPONSE.split_at(if request[..length].starts_with(b"GET /poll") { 0 } else { RESPONSE.len() - 1 });
                stream.write_all(first).await?;
                tokio::time::sleep(pause).await;
                stream.write_all(rest).await
            });
        }
    });
    address
}

async fn grpc_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let Ok(mut connection) = h2::server::handshake(stream).await else { return };
                while let Some(Ok((_, mut respond))) = connection.accept().await {
                    let head =
                        http::Response::builder().header("content-type", "application/grpc").header("grpc-status", "0");
                    respond.send_response(head.body(()).unwrap(), true).ok();
                }
            });
        }
    });
    url
}

#[tokio::test]
async fn calls_and_slow_responses_work_after_the_printed_command() {
    let cluster = Cluster::start().await;
    let Some(desk) = Desk::at(&cluster).await else { return };

    let slow = format!("http://{}", slow_server(Duration::from_secs(1)).await);
    let limited = |field: &str| json!({ "config": { "http": { "timeouts": { field: "20ms" } } } });
    for field in ["responseHead", "total"] {
        desk.publish(&slow, limited(field)).await;
        desk.mend(&desk.get("/poll"), 504).await;
    }
    desk.publish(&slow, limited("idle")).await;
    let mut connection = cluster.connect().await;
    connection.send(desk.get("/watch").bytes()).await;
    let record = cluster.record("the watch", |record| record["symptom"]["type"] == "IDLE_TIMEOUT").await;
    desk.follow_why(record["metadata"]["id"].as_str().unwrap()).await;
    assert_eq!(cluster.call(&desk.get("/watch")).await.text(), "ok");

    desk.publish(&grpc_server().await, json!({})).await;
    let call = async || {
        let request = http::Request::post(format!("http://{}/etcd.KV/Range", full("app")))
            .header("content-type", "application/grpc")
            .header("authorization", format!("Bearer {}", desk.key));
        let mut client = http2::plain(cluster.http).await;
        client.send_request(request.body(()).unwrap(), true).unwrap().0.await.unwrap().headers().clone()
    };
    let found = check(&cluster.api, "app", "").await.unwrap();
    assert!(found[0].remedies[0].command.contains("spec.upstream=h2c://"), "{found:?}");
    desk.follow_why(call().await["x-octelium-request-id"].to_str().unwrap()).await;
    assert_eq!(call().await["grpc-status"], "0");
    desk.follow(&found[0].remedies[1].command).await;
    assert_eq!(call().await["grpc-status"], "0");
    assert_eq!(check(&cluster.api, "app", "").await.unwrap()[0].state(), State::Passed);
}

#[tokio::test]
async fn a_port_that_serves_only_websocket_passes_its_check() {
    const ACCEPTED: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: WebSocket\r\nConnection: Upgrade\r\n\r\n";
    // Like Mosquitto, it closes the connection without a word for all but a handshake that suits it.
    let upstream = Upstream::start(|seen| {
        let is_handshake = seen.header("upgrade") == Some("websocket")
            && seen.header("sec-websocket-version") == Some("13")
            && seen.header("sec-websocket-key").is_some_and(|key| key.len() == 24);
        match (seen.target.as_str(), seen.header("sec-websocket-protocol")) {
            ("/", None) | ("/mqtt", Some("mqtt")) if is_handshake => Reply::Last(ACCEPTED.to_vec()),
            _ => Reply::Last(Vec::new()),
        }
    })
    .await;
    let cluster = Cluster::start().await;
    cluster.api.apply(&[resource("Service", "broker", json!({ "upstream": upstream.url() }))]).await;

    for path in ["/", "/mqtt"] {
        let found = check(&cluster.api, "broker", path).await.unwrap();
        assert!(found[0].state() == State::Passed && found[0].problem.contains("WebSocket"), "{found:?}");
    }
}

#[tokio::test]
async fn a_check_stays_within_what_its_caller_and_its_service_may() {
    let teams = Teams::start().await;
    let elsewhere = teams.search.url();
    let second = Upstream::start(move |seen| match seen.target.as_str() {
        "/old/" => answer("302 Found", &[("Location", &elsewhere)], ""),
        _ => application(seen),
    })
    .await;
    teams.cluster.api.apply(&[secret("shared", SECRET)]).await;
    let lent = json!([{ "name": "shared", "origins": [second.url()] }]);
    teams.permit(json!({ "upstreams": [teams.payments.address, second.address], "lentSecrets": lent })).await;
    let publish = async |spec| teams.ann.apply(&[resource("Service", "app.payments", spec)]).await;
    publish(json!({ "upstream": [teams.payments.url(), second.url()], "routes": [{ "path": "/old", "upstream": second.url() }] })).await;

    denied(check(&teams.vic, "app.payments", "").await, "");
    denied(check(&teams.bea, "app.payments", "").await, "outside your teams");
    denied(check(&teams.bea, "none.payments", "").await, "outside your teams");
    for path in ["old", "/a b", "/a\r\nHost: b", &teams.search.url()] {
        assert_eq!(check(&teams.ann, "app.payments", path).await.unwrap_err().code(), Code::InvalidArgument);
    }
    assert_eq!(second.connections(), 0);

    let found = check(&teams.ann, "app.payments", "").await.unwrap();
    let tried: Vec<_> = found.iter().map(|it| (it.url.clone(), it.path.as_str(), it.status)).collect();
    assert_eq!(tried, [(teams.payments.url(), "/", 200), (second.url(), "/", 200), (second.url(), "/old/", 302)]);
    assert_eq!(check(&teams.ann, "app.payments", "/old/a?b").await.unwrap().len(), 1);
    assert_eq!(teams.search.connections(), 0);

    let hook = teams.cluster.call(&post("app.payments", "/hook", "")).await;
    assert!(!why(&teams.ann, id(&hook)).await.advice.contains("isAnonymous"));

    // A lent Secret isn't sent, and forbids another `Host`.
    publish(json!({ "upstream": second.url(), "upstreamAuth": { "fromSecret": "shared" } })).await;
    let found = check(&teams.ann, "app.payments", "/localhost").await.unwrap();
    assert!(found[0].status == 403 && found[0].remedies.iter().all(|it| it.command.is_empty()), "{found:?}");
    let own_host = second.address.to_string();
    assert!(second.seen().iter().all(|seen| !seen.text().contains(SECRET) && seen.header("host") == Some(&own_host)));
    assert_eq!(check(&teams.cluster.api, "app.payments", "/token").await.unwrap()[0].status, 200);

    let requests = second.seen().len();
    teams.permit(json!({ "lentSecrets": lent })).await;
    assert_eq!(check(&teams.ann, "app.payments", "").await.unwrap_err().code(), Code::FailedPrecondition);
    assert_eq!(second.seen().len(), requests);
}
