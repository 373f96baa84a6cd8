//! This client inside its tunnel: the ports at which it serves upstreams, and its questions to the name server.

use std::{
    collections::HashMap,
    net::{Ipv4Addr, SocketAddrV4},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU16, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context;
use octelium_api::user::HostedService;
use octelium_tunnel::{
    Datagram, Host, Stream, Tunnel,
    dns::{self, Query},
};
use parking_lot::Mutex;
use tokio::{
    net::TcpStream,
    sync::broadcast,
    time::{Instant, timeout},
};

use super::connect::Arguments;
use crate::output::{self, plain};

const UPSTREAM_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a question is sent, and how long each waits.
const QUESTIONS: (usize, Duration) = (5, Duration::from_secs(1));
/// How long an address is kept.
const ADDRESS_LIFE: Duration = Duration::from_secs(10);
/// The port from which questions are sent.
const QUESTION_PORT: u16 = 32_768;
/// Responses that wait to be looked at by those who have asked.
const RESPONSES_MAX: usize = 256;

pub(super) struct ClientHost {
    address: Ipv4Addr,
    name_server: Ipv4Addr,
    /// The Services that may be served; `None`: all.
    offered: Option<Vec<String>>,
    /// By their port in the tunnel.
    upstreams: Mutex<HashMap<u16, Arc<Upstream>>>,
    addresses: Mutex<HashMap<String, (Ipv4Addr, Instant)>>,
    next_question: AtomicU16,
    responses: broadcast::Sender<Vec<u8>>,
}

struct Upstream {
    name: String,
    host: String,
    port: u16,
    /// Whether the last attempt to connect has failed. Only the first failure is told.
    is_down: AtomicBool,
}

impl ClientHost {
    pub(super) fn new(address: Ipv4Addr, name_server: Ipv4Addr, arguments: &Arguments) -> Self {
        Self {
            address,
            name_server,
            offered: (!arguments.serve_all).then(|| arguments.serve.clone()),
            upstreams: Mutex::default(),
            addresses: Mutex::default(),
            next_question: AtomicU16::new(0),
            responses: broadcast::Sender::new(RESPONSES_MAX),
        }
    }

    /// Listens for an upstream, if its Service was offered: the cluster can't open this host's network otherwise.
    pub(super) fn serve(&self, HostedService { name, port, upstream, .. }: HostedService) {
        let service = name.split(':').next().unwrap_or_default();
        let is_offered = self.offered.as_ref().is_none_or(|offered| offered.iter().any(|offered| offered == service));
        let Some(upstream) = upstream.filter(|_| is_offered) else { return };
        let (Ok(listening), Ok(port)) = (port.try_into(), upstream.port.try_into()) else { return };
        output::result(&format!("Serving {} from {}:{port}\n", plain(service), plain(&upstream.host))).ok(); // it is served anyway
        let upstream = Upstream { name, host: upstream.host, port, is_down: AtomicBool::new(false) };
        self.upstreams.lock().insert(listening, Arc::new(upstream));
    }

    pub(super) fn stop_serving(&self, name: &str) {
        self.upstreams.lock().retain(|_, upstream| upstream.name != name);
        output::result(&format!("No longer serving {}\n", plain(name))).ok(); // as above
    }

    /// The address of a Service's private name.
    pub(super) async fn resolve(&self, tunnel: &Tunnel, name: &str) -> anyhow::Result<Ipv4Addr> {
        if let Some((address, _)) = self.addresses.lock().get(name).filter(|(_, at)| at.elapsed() < ADDRESS_LIFE) {
            return Ok(*address);
        }
        let question = Datagram {
            from: SocketAddrV4::new(self.address, QUESTION_PORT),
            to: SocketAddrV4::new(self.name_server, dns::PORT),
            payload: dns::ask_address(self.next_question.fetch_add(1, Relaxed), name),
        };
        let query = Query::parse(&question.payload).context("its name is too long")?;
        let mut responses = self.responses.subscribe();
        let mut answered = async || loop {
            if let Some(response) = responses.recv().await.ok().filter(|response| query.is_answered_by(response)) {
                return query.address_in(&response);
            }
        };
        for _ in 0..QUESTIONS.0 {
            tunnel.send(&question);
            if let Ok(address) = timeout(QUESTIONS.1, answered()).await {
                let address = address.context("the cluster has no such Service")?;
                self.addresses.lock().insert(name.to_owned(), (address, Instant::now()));
                return Ok(address);
            }
        }
        anyhow::bail!("the cluster's name server doesn't answer")
    }
}

impl Host for ClientHost {
    fn listens(&self, at: SocketAddrV4) -> bool {
        self.upstreams.lock().contains_key(&at.port())
    }

    fn accept(&self, stream: Stream) {
        if let Some(upstream) = self.upstreams.lock().get(&stream.local().port()).cloned() {
            // The task ends with the stream, and that with the tunnel.
            tokio::spawn(async move { upstream.forward(stream).await });
        }
    }

    fn receive(&self, _: &Tunnel, datagram: Datagram) {
        self.responses.send(datagram.payload).ok(); // nobody may wait for it any more
    }
}

impl Upstream {
    async fn forward(&self, stream: Stream) {
        let Self { name, host, port, is_down } = self;
        let connected = timeout(UPSTREAM_CONNECT_TIMEOUT, TcpStream::connect((host.as_str(), *port))).await;
        let connected = connected.unwrap_or_else(|elapsed| Err(elapsed.into()));
        let was_down = is_down.swap(connected.is_err(), Relaxed);
        match connected {
            Ok(socket) => splice(stream, socket, ()).await,
            Err(error) => {
                if !was_down {
                    output::warning(&format!("{}: cannot connect to {}:{port}: {error}", plain(name), plain(host)));
                }
                stream.abort();
            }
        }
    }
}

/// Joins a connection in the tunnel with one on this host. If either fails, the other is reset. `held` is dropped
/// once the socket has all that came through the tunnel.
pub(super) async fn splice(stream: Stream, mut socket: TcpStream, held: impl Sized) {
    socket.set_nodelay(true).ok(); // a socket that is broken fails below
    if octelium_tunnel::splice_holding(stream, &mut socket, held).await.is_err() {
        socket.set_zero_linger().ok(); // as above
    }
}
