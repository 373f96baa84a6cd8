//! A sandbox's only way out: an HTTP proxy that sends requests to the task's Services, with the task's token.
//!
//! It runs outside the sandbox, and trusts nothing that it reads. What a request names is only a key in `targets.rs`, and is
//! never dialed or resolved. `connection.rs` serves the command, `authority.rs` ends its TLS, `headers.rs` edits its
//! messages, and `gateway.rs` sends them.

mod address;
mod authority;
mod connection;
mod gateway;
mod headers;
mod refusal;
mod targets;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    io,
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::Context;
use hyper::header::HeaderValue;
use octelium_api::control::TaskEndpoint;
use parking_lot::Mutex;
use tokio::{task::JoinSet, time::sleep};

use self::{authority::Authority, targets::Targets};
use crate::config::Settings;

/// The proxy's port inside the sandbox. Those of Services follow it.
pub const PROXY_PORT: u16 = 18700;
/// The key for programs that insist on one.
pub const PLACEHOLDER: &str = "octelium-sandbox-placeholder";

/// Further ones wait. Each takes two of the 1024 files that a process can usually open.
const CONNECTIONS_MAX: usize = 448;
/// For each direction of a connection, and so for a message's head.
const BUFFER_BYTES_MAX: usize = 128 << 10;
const HEADERS_MAX: usize = 256;
const REFUSED_HOSTS_MAX: usize = 20;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The relay of one task.
pub struct Relay(Arc<Shared>);

struct Shared {
    targets: Targets,
    authority: Authority,
    token: HeaderValue,
    refused: Mutex<Refused>,
}

/// The hosts that the command has asked for in vain.
#[derive(Debug, Clone, Default)]
pub struct Refused {
    /// The attempts for each of the first hosts.
    pub hosts: BTreeMap<String, u64>,
    /// The attempts for all later hosts.
    pub others: u64,
}

impl Refused {
    fn note(&mut self, host: &str) {
        if self.hosts.len() < REFUSED_HOSTS_MAX || self.hosts.contains_key(host) {
            *self.hosts.entry(host.to_owned()).or_default() += 1;
        } else {
            self.others += 1;
        }
    }
}

impl Relay {
    /// Serves these Services, which have their public origins. Fails if two of them claim one host.
    pub fn new(endpoints: &[TaskEndpoint], settings: &Settings, token: &str) -> anyhow::Result<Self> {
        let mut token = HeaderValue::from_str(token)?;
        token.set_sensitive(true);

        let targets = Targets::new(endpoints, settings)?;
        let authority = Authority::new().context("cannot make the sandbox's CA")?;
        Ok(Self(Arc::new(Shared { targets, authority, token, refused: Mutex::default() })))
    }

    /// The ports of 127.0.0.1 that must lead to the socket.
    pub fn ports(&self) -> Vec<u16> {
        let Targets { ports, local_ports, .. } = &self.0.targets;
        let unique: BTreeSet<_> = [&PROXY_PORT].into_iter().chain(ports.values()).chain(local_ports).collect();
        unique.into_iter().copied().collect()
    }

    /// The names that must resolve to 127.0.0.1.
    pub fn local_names(&self) -> &[String] {
        &self.0.targets.local_names
    }

    /// Where a program reaches a Service without a proxy or a CA. One with `egress` has no such origin.
    pub fn origin_of(&self, service: &str) -> Option<String> {
        self.0.targets.ports.get(service).map(|port| format!("http://127.0.0.1:{port}"))
    }

    /// The certificate that programs must trust.
    pub fn ca_pem(&self) -> &str {
        &self.0.authority.pem
    }

    pub fn refused(&self) -> Refused {
        self.0.refused.lock().clone()
    }

    /// Binds the socket, which must be in a private directory. All connections end when the future is dropped.
    pub fn listen(&self, socket: &Path) -> io::Result<impl Future<Output = Infallible> + use<>> {
        let listener = octelium_platform::UnixListener::bind(socket)?;
        let shared = self.0.clone();
        Ok(async move {
            let mut connections = JoinSet::new();
            loop {
                tokio::select! {
                    Some(_) = connections.join_next() => {}
                    accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                        Ok((stream, _)) => drop(connections.spawn(connection::serve(shared.clone(), Box::new(stream)))),
                        // Out of files, until a connection ends.
                        Err(_) => sleep(ACCEPT_PAUSE).await,
                    },
                }
            }
        })
    }
}

/// A connection, with or without TLS.
trait Io: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}

impl<T: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> Io for T {}
