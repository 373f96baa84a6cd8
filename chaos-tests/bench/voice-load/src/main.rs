//! The callers and the provider of `voice.py`, on one thread and over TLS.
//!
//! It prints an empty line when the measurement begins, and at its end the number of audio messages and the 99th
//! percentile of their delays in microseconds. The conversations go on until it is killed.

mod audio;

use std::{convert::Infallible, env, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, prelude::BASE64_STANDARD};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{Instant, sleep},
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, TlsStream,
    rustls::{
        ClientConfig, RootCertStore, ServerConfig,
        crypto::aws_lc_rs::default_provider,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    },
};

use self::audio::{DELAYS, Side, converse};

const HOST: &str = "voice.bench.local";
const WARM_UP: Duration = Duration::from_secs(1);

type Stream = TlsStream<TcpStream>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    let [provider, certificate, gateway, authority, key, conversations, seconds] = &arguments[..] else {
        bail!("usage: PROVIDER_ADDRESS CERTIFICATE GATEWAY_ADDRESS GATEWAY_CA KEY CONVERSATIONS SECONDS");
    };
    let conversations: u32 = conversations.parse()?;
    let window = Duration::from_secs(seconds.parse()?);

    let acceptor = acceptor(certificate)?;
    let connector = connector(authority)?;
    let listener = TcpListener::bind(provider).await?;
    let mut pairs = Vec::new();
    for _ in 0..conversations {
        pairs.push(tokio::try_join!(connect(&connector, gateway, key), accept(&acceptor, &listener))?);
    }

    let epoch = Instant::now();
    let mut tasks = JoinSet::<Result<Infallible>>::new();
    for (number, (caller, provider)) in (0u32..).zip(pairs) {
        let phase = f64::from(number) / f64::from(conversations);
        tasks.spawn(converse(caller, Side::Caller, epoch, phase));
        tasks.spawn(converse(provider, Side::Provider, epoch, (phase + 0.5).fract()));
    }
    tasks.spawn(measure(window));
    let Err(error) = tasks.join_next().await.context("there is no task")??;
    Err(error)
}

async fn measure(window: Duration) -> Result<Infallible> {
    sleep(WARM_UP).await;
    DELAYS.with_borrow_mut(Vec::clear);
    println!();

    sleep(window).await;
    let mut delays = DELAYS.take();
    delays.sort_unstable();
    println!("{} {}", delays.len(), delays.get(delays.len() * 99 / 100).context("no audio has arrived")?);
    std::future::pending().await
}

fn acceptor(certificate: &str) -> Result<TlsAcceptor> {
    let chain = vec![CertificateDer::from_pem_file(certificate)?];
    let key = PrivateKeyDer::from_pem_file(format!("{certificate}.key"))?;
    let builder =
        ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_no_client_auth().with_single_cert(chain, key)?).into())
}

fn connector(authority: &str) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(authority)?)?;
    let builder =
        ClientConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()).into())
}

async fn connect(connector: &TlsConnector, gateway: &str, key: &str) -> Result<Stream> {
    let socket = TcpStream::connect(gateway).await?;
    socket.set_nodelay(true)?;
    let mut stream = connector.connect(HOST.try_into()?, socket).await?;

    let request = format!(
        "GET /v1/realtime?model=voice HTTP/1.1\r\nHost: {HOST}\r\nAuthorization: Bearer {key}\r\nConnection: Upgrade\r\n\
         Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    stream.write_all(request.as_bytes()).await?;
    let head = read_head(&mut stream).await?;
    ensure!(head.starts_with("HTTP/1.1 101"), "the gateway refused a conversation: {head}");
    Ok(stream.into())
}

/// Skips the connections with which a node probes its providers.
async fn accept(acceptor: &TlsAcceptor, listener: &TcpListener) -> Result<Stream> {
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        let Ok(mut stream) = acceptor.accept(socket).await else { continue };
        let head = read_head(&mut stream).await.unwrap_or_default();
        let mut headers = head.lines().filter_map(|line| line.split_once(": "));
        let Some((_, key)) = headers.find(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-key")) else { continue };

        let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, format!("{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11").as_bytes());
        let response = format!(
            "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: {}\r\n\r\n",
            BASE64_STANDARD.encode(hash)
        );
        stream.write_all(response.as_bytes()).await?;
        return Ok(stream.into());
    }
}

async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await?.into());
    }
    Ok(head)
}
