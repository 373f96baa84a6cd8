//! What works without the gateway works through it. Real clients call real servers, once directly and once through a node, and
//! see the same. The Go programs are in `node/tests/transparency`; `.ci/tools/transparency` builds them and installs nginx.

use std::{collections::HashMap, fs, path::PathBuf, process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::{TcpSocket, TcpStream},
    process::{Child, Command},
    time::timeout,
};

use crate::support::{by_tier, cluster::Cluster, http::full, manifest::service, soon, tool, until};

/// Ten thousand calls take a while on a busy machine.
const PATIENCE: Duration = Duration::from_secs(180);

/// Headers that differ on purpose. The only other intended difference: blanks at the ends of values are dropped.
const INTENDED: [&str; 9] = [
    // They belong to one connection, or tell the time.
    "connection",
    "content-length",
    "date",
    // The gateway sets them.
    "cdn-loop",
    "server",
    "traceparent",
    "x-request-id",
    "x-octelium-request-id",
    "x-octelium-decision",
];

/// Each Service, with its mode, the scheme of its upstream, and the name of that server's address.
const SERVICES: [(&str, &str, &str, &str); 8] = [
    ("go-h1", "HTTP", "http", "http"),
    ("go-h2", "HTTP", "h2c", "http"),
    ("nginx-h1", "HTTP", "http", "nginx-h1"),
    ("nginx-h2", "HTTP", "h2c", "nginx-h2"),
    ("relay-h2", "HTTP", "h2c", "relay"),
    ("go-grpc", "GRPC", "grpc", "grpc"),
    ("nginx-grpc", "GRPC", "grpc", "nginx-h2"),
    ("go-connect", "GRPC", "h2c", "http"),
];

struct Servers {
    cluster: Cluster,
    addresses: HashMap<String, String>,
    peer: PathBuf,
    _running: ([Child; 2], [TcpSocket; 2], tempfile::TempDir),
}

impl Servers {
    async fn start() -> Option<Self> {
        let (peer, nginx) = (tool("transparency/peer")?, tool("transparency/usr/sbin/nginx")?);
        let mut go = Command::new(&peer);
        let mut go = go.arg("serve").stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let line = soon("the Go server", BufReader::new(go.stdout.take().unwrap()).lines().next_line()).await;
        let mut addresses: HashMap<String, String> = serde_json::from_str(&line.unwrap().unwrap()).unwrap();

        // These sockets hold the ports for nginx, which can't choose its own.
        let held = ["nginx-h1", "nginx-h2"].map(|name| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseport(true).unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            addresses.insert(name.to_owned(), socket.local_addr().unwrap().to_string());
            socket
        });
        let directory = tempfile::tempdir().unwrap();
        let mut config = include_str!("../transparency/nginx.conf").to_owned();
        for (word, name) in
            [("GO_HTTP", "http"), ("GO_GRPC", "grpc"), ("NGINX_H1", "nginx-h1"), ("NGINX_H2", "nginx-h2")]
        {
            config = config.replace(word, &addresses[name]);
        }
        fs::write(directory.path().join("nginx.conf"), config).unwrap();
        fs::write(directory.path().join("file.txt"), "0123456789".repeat(500)).unwrap();
        let mut nginx = Command::new(nginx);
        nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(directory.path());
        let nginx = nginx.kill_on_drop(true).spawn().unwrap();
        until("nginx", async || TcpStream::connect(&addresses["nginx-h2"]).await.ok()).await;

        let settings = octelium_node::config::Settings { access_log: Some("off".into()), ..Default::default() };
        let cluster = Cluster::with(settings).await;
        let services = SERVICES.map(|(name, mode, scheme, server)| {
            let more = json!({ "mode": mode, "isAnonymous": true, "authorization": null });
            service(name, &format!("{scheme}://{}", addresses[server]), more)
        });
        cluster.api.apply(&services).await;
        Some(Self { cluster, addresses, peer, _running: ([go, nginx], held, directory) })
    }

    /// The address of a Service's server.
    fn server(&self, name: &str) -> &str {
        &self.addresses[SERVICES.iter().find(|service| service.0 == name).unwrap().3]
    }

    /// What a Go client sees when it calls `address`.
    async fn client(&self, scenario: &str, protocol: &str, address: &str, name: &str) -> Value {
        output(Command::new(&self.peer).args([scenario, protocol, address, &full(name)])).await
    }

    async fn through(&self, scenario: &str, protocol: &str, name: &str) -> Value {
        self.client(scenario, protocol, &self.cluster.http.to_string(), name).await
    }

    /// Runs a scenario directly, and through the node in each of `protocols`. Returns what all of them saw.
    async fn compare(&self, scenario: &str, protocols: &[&str], name: &str) -> Value {
        let spoken = if name.ends_with("-h1") || scenario == "websocket" { "h1" } else { "h2" };
        let direct = self.client(scenario, spoken, self.server(name), name).await;
        for protocol in protocols {
            assert_eq!(self.through(scenario, protocol, name).await, direct, "{scenario} over {protocol} to {name}");
        }
        direct
    }
}

/// The JSON that a client prints, without the intended differences.
async fn output(client: &mut Command) -> Value {
    let output = timeout(PATIENCE, client.env_clear().kill_on_drop(true).output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{client:?}: {}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8_lossy(&output.stdout);
    let mut seen = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{client:?}: {text}"));
    drop_intended(&mut seen);
    seen
}

fn drop_intended(seen: &mut Value) {
    match seen {
        Value::Object(members) => {
            members.retain(|name, _| !INTENDED.iter().any(|intended| intended.eq_ignore_ascii_case(name)));
            members.values_mut().for_each(drop_intended);
        }
        Value::Array(values) => values.iter_mut().for_each(drop_intended),
        Value::String(text) => *text = text.trim_matches([' ', '\t']).to_owned(),
        _ => {}
    }
}

const BOTH: &[&str] = &["h1", "h2"];
const WEB: [&str; 4] = ["go-h1", "go-h2", "nginx-h1", "nginx-h2"];

#[tokio::test]
async fn odd_header_values_and_long_urls_pass() {
    let Some(servers) = Servers::start().await else { return };
    for name in WEB {
        let seen = servers.compare("headers", BOTH, name).await;
        assert_eq!([&seen["get"]["status"], &seen["long"]["status"]], [200; 2]);
        assert_eq!(seen["post"]["body"]["headers"]["X-Odd-5"], json!(["grüß"]));
    }
    for name in ["go-grpc", "nginx-grpc"] {
        let seen = servers.compare("statuses", &["h2"], name).await;
        assert_eq!([&seen["0"]["code"], &seen["0"]["message"]], ["NotFound", "no such user:"]);
    }
}

#[tokio::test]
async fn curl_sees_the_same() {
    let Some(servers) = Servers::start().await else { return };
    let upload = tempfile::NamedTempFile::new().unwrap();
    fs::write(&upload, vec![b'x'; 900_000]).unwrap();
    let data = format!("@{}", upload.path().display());
    let odd = ["-H", "X-Key: abc ", "-H", "X-Empty;", "-H", "X-Tab: a\tb\t", "-H", "X-Key: again"];
    for arguments in [&odd[..], &["--data-binary", &data], &["-X", "DELETE", "-d", "a=1"]] {
        let curl = async |protocol, address: &str, name| {
            let mut curl = Command::new("curl");
            curl.args(["-q", "-sSf", protocol, "-H", &format!("Host: {}", full(name))]).args(arguments);
            output(curl.arg(format!("http://{address}/echo?a=%20b"))).await
        };
        for name in WEB {
            let protocols = ["--http1.1", "--http2-prior-knowledge"];
            let direct = curl(protocols[usize::from(name.ends_with("-h2"))], servers.server(name), name).await;
            assert_eq!(direct["target"], "/echo?a=%20b");
            for protocol in protocols {
                assert_eq!(
                    curl(protocol, &servers.cluster.http.to_string(), name).await,
                    direct,
                    "{protocol} to {name}"
                );
            }
        }
    }
}

#[tokio::test]
async fn conditional_requests_get_the_same_responses() {
    let Some(servers) = Servers::start().await else { return };
    for name in WEB {
        let seen = servers.compare("conditional", BOTH, name).await;
        let statuses =
            ["first", "same tag", "match", "no match", "same range"].map(|case| seen[case]["status"].clone());
        assert_eq!(statuses, [200, 304, 200, 412, 206]);
    }
}

#[tokio::test]
async fn no_request_is_lost_when_nginx_goes_away_after_a_hundred() {
    let Some(servers) = Servers::start().await else { return };
    let none = json!({ "failures": {} });
    assert_eq!(servers.compare("posts", BOTH, "nginx-h2").await, none);
    assert_eq!(servers.compare("calls", &["h2"], "nginx-grpc").await, none);
    if by_tier(false, true) {
        assert_eq!(servers.through("more-calls", "h2", "nginx-grpc").await, none);
    }

    let nginx = format!("grpc://{}", servers.server("nginx-grpc"));
    let upstream = json!({ "url": null, "loadbalance": { "endpoints": [{ "url": nginx }] } });
    let more =
        json!({ "mode": "GRPC", "isAnonymous": true, "authorization": null, "config": { "upstream": upstream } });
    servers.cluster.api.apply(&[service("balanced", "", more)]).await;
    assert_eq!(servers.through("calls", "h2", "balanced").await, none);
}

#[tokio::test]
async fn cancelling_reaches_the_server_and_harms_no_other_call() {
    let Some(servers) = Servers::start().await else { return };
    assert_eq!(servers.compare("cancel", &["h2"], "go-grpc").await, json!({ "failures": {}, "kept": "<nil>" }));
    for name in WEB {
        assert_eq!(servers.compare("abandon", &["h2"], name).await, json!({ "failures": {}, "status": 200 }));
    }
}

#[tokio::test]
async fn hundreds_of_subscriptions_fit_on_one_channel() {
    let Some(servers) = Servers::start().await else { return };
    let seen = servers.compare("streams", &["h2"], "go-grpc").await;
    assert_eq!(seen, json!({ "failures": {}, "call": "<nil>", "later": {} }));
}

#[tokio::test]
async fn a_connection_that_dies_silently_is_replaced() {
    let Some(servers) = Servers::start().await else { return };
    let seen = servers.compare("silence", &["h2"], "relay-h2").await;
    assert_eq!(seen, json!({ "before": true, "during": false, "after": true }));
}

#[tokio::test]
async fn a_websocket_reaches_an_http2_upstream() {
    let Some(servers) = Servers::start().await else { return };
    assert_eq!(servers.compare("websocket", &["h1"], "go-h2").await, json!({ "status": 101, "echo": "hi" }));
}

#[tokio::test]
async fn connect_calls_pass_and_are_refused_in_their_own_format() {
    let Some(servers) = Servers::start().await else { return };
    for name in ["go-connect", "go-h1"] {
        let seen = servers.compare("connect", BOTH, name).await;
        assert_eq!(seen["get"], json!(["hi", "not_found: no such user:", "ho", "ho", "<nil>"]));
    }
    let url = format!("h2c://{}", servers.server("go-connect"));
    servers.cluster.api.apply(&[service("closed", &url, json!({ "mode": "GRPC" }))]).await;
    let refused = servers.through("connect", "h2", "closed").await;
    for encoding in ["proto", "json", "get"] {
        let is_told = |end: &Value| end.as_str().unwrap().starts_with("unauthenticated: UNAUTHENTICATED: ");
        assert!((0..3).all(|at| is_told(&refused[encoding][at])), "{refused}");
    }
}
