//! Ports of this host that lead to Services. Whoever can connect to one calls the Service as this client's User.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4},
    str::FromStr,
    time::Duration,
};

use anyhow::Context;
use octelium_tunnel::Stream;
use tokio::{
    net::TcpListener,
    sync::watch,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    connect::{Stopping, full_name},
    host,
    link::Link,
};
use crate::output;

/// How long a connection waits for a tunnel that is being opened.
const TUNNEL_WITHIN: Duration = Duration::from_secs(5);
/// The connections of one port. More wait in the system's queue.
const CONNECTIONS_MAX: usize = 1024;

/// The value of `--publish`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// `service.namespace`
    pub(super) service: String,
    /// `None` for localhost.
    pub(super) address: Option<IpAddr>,
    pub(super) port: u16,
}

impl FromStr for Published {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (service, rest) = text.split_once(':').ok_or("expected SERVICE:PORT, like `orders.payments:8080`")?;
        let (address, port) = rest.rsplit_once(':').unwrap_or(("localhost", rest));
        let address = match address.trim_start_matches('[').trim_end_matches(']') {
            "localhost" => None,
            text => Some(text.parse().map_err(|_| "the address must be an IP address or `localhost`")?),
        };
        let port = port.parse().ok().filter(|port| *port != 0).ok_or("the port must be from 1 to 65535")?;
        Ok(Self { service: full_name(service)?, address, port })
    }
}

impl Published {
    /// Host and port, as in a URL.
    pub(super) fn authority(&self) -> String {
        match self.address {
            None => format!("localhost:{}", self.port),
            Some(address) => SocketAddr::new(address, self.port).to_string(),
        }
    }
}

/// Listens at all ports until this client stops. Their connections end when the returned tasks are dropped.
///
/// # Errors
/// If a port can't be had.
pub(crate) async fn listen(
    all: &[Published],
    links: &watch::Receiver<Option<Link>>,
    stopping: &watch::Sender<bool>,
) -> anyhow::Result<JoinSet<()>> {
    let mut tasks = JoinSet::new();
    for published @ Published { service, address, port } in all {
        let listener = TcpListener::bind((address.unwrap_or(Ipv4Addr::LOCALHOST.into()), *port)).await;
        let listener = listener.with_context(|| format!("--publish: cannot listen at {}", published.authority()))?;
        // Some programs take localhost for ::1, and some hosts have no IPv6.
        let second = match address {
            None => TcpListener::bind((Ipv6Addr::LOCALHOST, *port)).await.ok(),
            Some(_) => None,
        };
        if address.is_some_and(|address| !address.is_loopback()) {
            output::warning(&format!("whoever reaches {} calls {service} as you", published.authority()));
        }
        for listener in [listener].into_iter().chain(second) {
            tasks.spawn(accept(listener, service.clone(), links.clone(), Stopping::of(stopping)));
        }
    }
    Ok(tasks)
}

async fn accept(listener: TcpListener, service: String, links: watch::Receiver<Option<Link>>, mut stopping: Stopping) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            Some(_) = connections.join_next() => continue,
            () = stopping.begun() => break,
        };
        let Ok((socket, _)) = accepted else {
            // Out of file descriptors, most likely: others must end first.
            sleep(Duration::from_millis(50)).await;
            continue;
        };
        let (service, links, stopping) = (service.clone(), links.clone(), stopping.clone());
        connections.spawn(async move {
            match dial(&service, links).await {
                Ok(stream) => host::splice(stream, socket, stopping).await,
                Err(error) => output::warning(&format!("{service}: {error:#}")),
            }
        });
    }
    drop((listener, stopping));
    connections.join_all().await;
}

async fn dial(service: &str, mut links: watch::Receiver<Option<Link>>) -> anyhow::Result<Stream> {
    let link = timeout(TUNNEL_WITHIN, async { links.wait_for(Option::is_some).await.ok()?.clone() }).await;
    let Link { tunnel, host, services } = link.ok().flatten().context("there is no tunnel")?;
    let (name, port) = services.get(service).context("it isn't published")?;
    let address = host.resolve(&tunnel, name).await?;
    tunnel.connect(SocketAddrV4::new(address, *port)).await.with_context(|| format!("connecting to its port {port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_published_service_is_written_as_for_the_official_client() {
        for (text, expected) in [
            ("web:8080", Ok("web.default localhost:8080")),
            ("orders.payments:localhost:80", Ok("orders.payments localhost:80")),
            ("web:0.0.0.0:8080", Ok("web.default 0.0.0.0:8080")),
            ("web:[::1]:8080", Ok("web.default [::1]:8080")),
            ("web", Err("expected SERVICE:PORT")),
            ("web:0", Err("the port must")),
            ("web:65536", Err("the port must")),
            ("web:example.com:80", Err("the address must")),
            ("a.b.c:80", Err("expected the name of a Service")),
        ] {
            let read = text.parse::<Published>().map(|read| format!("{} {}", read.service, read.authority()));
            match expected {
                Ok(expected) => assert_eq!(read.as_deref(), Ok(expected)),
                Err(expected) => assert!(read.unwrap_err().starts_with(expected), "{text}"),
            }
        }
    }
}
