//! A forward proxy, and receivers of telemetry that only it reaches.

use std::{io, net::SocketAddr, sync::Arc};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use crate::{
    fixtures::grpc::peers::Server,
    support::{
        http::{Connection, get},
        process::Process,
        until,
        upstream::{Authority, Upstream, answer},
    },
};

/// `me` and `p@ss`, as a URL has them.
pub const CREDENTIALS: &str = "me:p%40ss";
const BASIC: &str = "Basic bWU6cEBzcw==";

/// A proxy that speaks CONNECT and SOCKS 5, wants [`CREDENTIALS`], and takes every name for one server.
pub struct Proxy {
    pub address: SocketAddr,
    /// The hosts and ports that it has opened connections for.
    pub asked: Mutex<Vec<String>>,
    server: SocketAddr,
}

impl Proxy {
    pub async fn start(server: SocketAddr) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = Arc::new(Self { address: listener.local_addr().unwrap(), asked: Mutex::default(), server });
        let shared = proxy.clone();
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(shared.clone().serve(client));
            }
        });
        proxy
    }

    async fn serve(self: Arc<Self>, mut client: TcpStream) -> io::Result<()> {
        let (asked, granted): (_, &[u8]) = if client.read_u8().await? == 5 {
            counted(&mut client).await?;
            client.write_all(&[5, 2]).await?;
            client.read_u8().await?;
            if [counted(&mut client).await?, counted(&mut client).await?] != ["me", "p@ss"] {
                return client.write_all(&[1, 1]).await;
            }
            client.write_all(&[1, 0]).await?;
            assert_eq!(client.read_u32().await?.to_be_bytes(), [5, 1, 0, 3]);
            (format!("{}:{}", counted(&mut client).await?, client.read_u16().await?), &[5, 0, 0, 1, 0, 0, 0, 0, 0, 0])
        } else {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                head.push(client.read_u8().await?.into());
            }
            if !head.contains(&format!("\r\nProxy-Authorization: {BASIC}\r\n")) {
                return client.write_all(b"HTTP/1.1 407 Who\r\nContent-Length: 0\r\n\r\n").await;
            }
            (head.split(' ').nth(1).unwrap().to_owned(), b"HTTP/1.0 200 Connection established\r\n\r\n")
        };
        self.asked.lock().push(asked);
        client.write_all(granted).await?;
        copy_bidirectional(&mut client, &mut TcpStream::connect(self.server).await?).await.map(drop)
    }
}

async fn counted(client: &mut TcpStream) -> io::Result<String> {
    let mut text = vec![0; client.read_u8().await?.into()];
    client.read_exact(&mut text).await?;
    Ok(String::from_utf8(text).unwrap())
}

#[tokio::test]
async fn exports_go_through_the_proxy_of_their_protocol() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (directory, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let ca_file = directory.path().join("ca.pem").display().to_string();
    std::fs::write(&ca_file, &authority.pem).unwrap();
    let secure = Upstream::tls(&authority, &["secure.test"], |_| answer("200 OK", &[], "")).await;
    let (tunneling, forwarding) =
        (Proxy::start(secure.address).await, Upstream::start(|_| answer("200 OK", &[], "")).await);
    let environment = [
        ("HTTPS_PROXY", &*format!("http://{CREDENTIALS}@{}", tunneling.address)),
        ("http_proxy", &format!("{CREDENTIALS}@{}", forwarding.address)),
        ("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "https://secure.test/logs"),
        ("OTEL_EXPORTER_OTLP_LOGS_CERTIFICATE", &ca_file),
        ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://plain.test:4318/metrics"),
    ];
    let node = Process::start(directory.path(), &[], &environment).await.unwrap();
    Connection::plain(node.http).await.call(&get("nothing", "/")).await;
    node.signal("TERM").await;
    let (logs, metrics) = (&secure.seen()[0], &forwarding.seen()[0]);
    assert_eq!(tunneling.asked.lock()[0], "secure.test:443");
    assert_eq!((&*logs.target, logs.header("proxy-authorization")), ("/logs", None));
    assert_eq!(
        (&*metrics.target, metrics.header("proxy-authorization")),
        ("http://plain.test:4318/metrics", Some(BASIC))
    );
}

#[tokio::test]
async fn grpc_exports_go_through_a_proxy_and_its_refusal_names_it() {
    let receiver = Server::start().await;
    let proxy = Proxy::start(receiver.url.strip_prefix("http://").unwrap().parse().unwrap()).await;
    for credentials in ["me:hidden", CREDENTIALS] {
        let directory = tempfile::tempdir().unwrap();
        let environment = [
            ("HTTPS_PROXY", &*format!("http://{credentials}@{}", proxy.address)),
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://plain.test:4317"),
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        ];
        let errors = Process::start(directory.path(), &[], &environment).await.unwrap().signal("TERM").await.errors;
        let is_named = errors.contains(&format!("through the proxy {} of HTTPS_PROXY", proxy.address));
        assert!(
            credentials == CREDENTIALS || is_named && errors.contains("407") && !errors.contains("hidden"),
            "{errors}"
        );
    }
    until("an export", async || (!receiver.seen.lock().is_empty()).then_some(())).await;
}
