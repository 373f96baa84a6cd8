//! The HTTP client of Lua scripts.

mod lookups;

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    rc::Rc,
    sync::{Arc, LazyLock},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::router::{Scheme, Upstream};
use octelium_http::{Body, Request, Response};
use octelium_http1::Connect;
use octelium_plugins::{
    Reservation, buffer,
    lua::{BODY_BYTES_MAX, Destinations, Fetch, Fetched, Fetching, HttpClient},
    pools::Account,
};
use tokio::{
    net::TcpStream,
    time::{Instant, timeout_at},
};
use url::{Position, Url};

use crate::{
    Proxy,
    forward::{
        Forwarder,
        connect::{Dialer, UpstreamIo},
        resolver::Resolver,
        tcp,
    },
};

/// The time limit for a request, with its redirects and the response's body.
const TIMEOUT: Duration = Duration::from_secs(6);
const REDIRECTS_MAX: usize = 5;
/// The headers that follow a redirect to another origin. Any other could hold a credential.
const CROSS_ORIGIN_HEADERS: [&[u8]; 4] = [b"accept", b"accept-language", b"content-type", b"user-agent"];

/// Callers may choose the names that scripts ask for. Slow ones must not hold up the names of upstreams.
static RESOLVER: LazyLock<Arc<Resolver>> = LazyLock::new(Resolver::of_system);

impl HttpClient for Proxy {
    fn fetch<'a>(
        &'a self,
        fetch: Fetch,
        destinations: &'a Destinations,
        account: &'a Rc<Account>,
        reservation: Box<dyn Reservation>,
    ) -> Fetching<'a> {
        let fetching = async move {
            let Response { status, headers, mut body, .. } =
                follow(&self.forwarder, fetch, destinations, account.service()).await?;
            let body = buffer::whole(&mut body, BODY_BYTES_MAX, || reservation).await;
            Ok(Fetched { status, headers, body: body.map_err(|error| error.to_string())? })
        };
        Box::pin(async move {
            let deadline = Instant::now() + TIMEOUT;
            let _slot = timeout_at(deadline, account.take_fetch()).await.map_err(|_| {
                format!("not sent within {TIMEOUT:?}: the Service has its share of the worker's HTTP requests")
            })?;
            timeout_at(deadline, fetching).await.unwrap_or_else(|_| Err(format!("no response within {TIMEOUT:?}")))
        })
    }
}

/// Sends a request and follows its redirects (RFC 9110 §15.4).
async fn follow(
    forwarder: &Forwarder,
    mut fetch: Fetch,
    destinations: &Destinations,
    service: &str,
) -> Result<Response, String> {
    for _ in 0..=REDIRECTS_MAX {
        let response = send(forwarder, &fetch, destinations, service).await?;
        let is_redirect = matches!(response.status.as_u16(), 301..=303 | 307 | 308);
        let Some(location) = response.headers.get(header::LOCATION).filter(|_| is_redirect) else {
            return Ok(response);
        };
        let url =
            fetch.url.join(&String::from_utf8_lossy(location)).map_err(|error| format!("invalid redirect: {error}"))?;
        if url.origin() != fetch.url.origin() {
            fetch.headers.retain(|name, _| CROSS_ORIGIN_HEADERS.contains(&name));
        }
        if !matches!(response.status, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT) {
            (fetch.method, fetch.body) = (Method::GET, Bytes::new());
            fetch.headers.remove(header::CONTENT_TYPE);
        }
        fetch.url = url;
    }
    Err(format!("more than {REDIRECTS_MAX} redirects"))
}

async fn send(
    forwarder: &Forwarder,
    fetch: &Fetch,
    destinations: &Destinations,
    service: &str,
) -> Result<Response, String> {
    let server = server(&fetch.url, destinations).ok_or("the URL must be http or https, without user and password")?;
    let mut request = Request::new(fetch.method.clone(), &fetch.url[Position::BeforePath..Position::AfterQuery]);
    request.headers.append(header::HOST, &server.authority);
    request.headers.extend(&fetch.headers);
    request.body = Body::full(fetch.body.clone());
    let connector = GuardedConnector { dialer: &forwarder.dialer, server: &server, destinations, service };
    forwarder.pool.send(&server.pool_key, &connector, request).await.map_err(|error| error.to_string())
}

fn server(url: &Url, destinations: &Destinations) -> Option<Upstream> {
    let scheme = match url.scheme() {
        _ if !url.username().is_empty() || url.password().is_some() => return None,
        "http" => Scheme::Http,
        "https" => Scheme::Https,
        _ => return None,
    };
    Some(Upstream {
        user: None,
        scheme,
        is_http2: false,
        host: url.host_str()?.trim_matches(['[', ']']).into(),
        port: url.port_or_known_default()?,
        authority: HeaderValue::from_str(url.authority()).ok()?,
        tls: Arc::default(),
        client_certificate: None,
        // A connection is checked when it is dialled, so only plugins with the same destinations may reuse it.
        is_grpc: false,
        pool_key: format!("lua {} {}", &url[..Position::AfterPort], destinations.key()).into(),
    })
}

/// Dials only the addresses that it has checked, so a name can't be rebound in between.
struct GuardedConnector<'a> {
    dialer: &'a Dialer,
    server: &'a Upstream,
    destinations: &'a Destinations,
    service: &'a str,
}

impl GuardedConnector<'_> {
    async fn dial(&self) -> io::Result<TcpStream> {
        let Upstream { host, port, .. } = self.server;
        if let Some(addresses) = self.dialer.overridden(self.server) {
            return tcp::connect(addresses.iter().copied()).await;
        }
        let found = match host.parse::<IpAddr>() {
            Ok(address) => Arc::from([address]),
            Err(_) => {
                let host = host.to_string();
                lookups::within_share(self.service, async move { RESOLVER.resolve(&host).await }).await?
            }
        };
        let addresses = found.iter().map(|ip| SocketAddr::new(ip.to_canonical(), *port));
        let allowed: Vec<_> =
            addresses.filter(|address| self.destinations.allows(host, *address, || is_local(*address))).collect();
        if allowed.is_empty() {
            let cause = "the destination isn't allowed; name it in the plugin's allowedDestinations";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, cause));
        }
        tcp::connect(allowed.into_iter()).await
    }
}

impl Connect for GuardedConnector<'_> {
    type Io = UpstreamIo;

    async fn connect(&self) -> io::Result<UpstreamIo> {
        self.dialer.without_certificate(self.server).connect_by(|| self.dial()).await
    }
}

/// Whether an address may belong to this machine, where the gateway's own ports are. The system chooses such an address
/// as the source for itself. Connecting a UDP socket asks for that choice and sends nothing.
fn is_local(address: SocketAddr) -> bool {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source =
        UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(address).and_then(|()| socket.local_addr()));
    match source {
        Ok(source) => source.ip() == address.ip(),
        Err(error) => !matches!(error.kind(), io::ErrorKind::NetworkUnreachable | io::ErrorKind::HostUnreachable),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_address_of_an_own_socket_is_local() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        assert!(super::is_local(socket.local_addr().unwrap()));
    }
}
