//! The relay's connections to the gateway.

use std::{io, sync::Arc, time::Duration};

use anyhow::Context;
use hyper::{
    Request, Response,
    body::Incoming,
    client::conn::http1::{Builder, SendRequest},
    header::HeaderValue,
};
use hyper_util::rt::TokioIo;
use octelium_api::{name, origin::Origin};
use octelium_tunnel::proxy::{Proxy, Traffic};
use rustls_pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    net::TcpStream,
    task::{JoinSet, yield_now},
    time::{Instant, sleep, timeout, timeout_at},
};
use tokio_rustls::TlsConnector;

use super::{BUFFER_BYTES_MAX, HEADERS_MAX, Io};
use crate::config::Settings;

/// For all attempts together, so that a request outlasts a node's restart.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_PAUSE: Duration = Duration::from_millis(250);
/// The gateway limits the time of requests and streams. These two are for a gateway that hangs or has vanished.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2 * 60 * 60);
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(15);

/// Where this machine reaches one Service: at its entry in `serviceURLs`, or else at the address of the control API.
pub struct Gateway {
    pub origin: String,
    /// The value of `Host`.
    pub host: HeaderValue,
    address: (String, u16),
    proxy: Option<Proxy>,
    server_name: ServerName<'static>,
    tls: Option<TlsConnector>,
}

impl Gateway {
    pub fn new(service: &str, public: &Origin, settings: &Settings, tls: &TlsConnector) -> anyhow::Result<Self> {
        let local = settings.service_urls.iter().find(|(other, _)| name::canonical_service(other) == service);
        let invalid = || format!("serviceURLs: expected a URL without a path for {service}");
        let origin = match local {
            Some((_, url)) => Origin::parse(url.trim_end_matches('/')).with_context(invalid)?,
            None => public.clone(),
        };
        let name = origin.host.trim_matches(['[', ']']).to_owned();
        let address = match local {
            Some(_) => (name.clone(), origin.effective_port().with_context(invalid)?),
            None => settings.address.clone(),
        };

        let is_tls = origin.scheme == "https";
        let traffic = if is_tls { Traffic::Tls } else { Traffic::Http };
        let host = origin.port.map_or_else(|| origin.host.clone(), |port| format!("{}:{port}", origin.host));
        Ok(Self {
            origin: format!("{}://{host}", origin.scheme),
            host: host.parse()?,
            proxy: Proxy::from_environment(traffic, &address.0, address.1)?,
            address,
            server_name: name.try_into()?,
            tls: is_tls.then(|| tls.clone()),
        })
    }

    async fn connect(&self) -> io::Result<Box<dyn Io>> {
        // A certificate that isn't trusted, and a proxy's refusal.
        let is_final =
            |error: &io::Error| matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::PermissionDenied);
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        loop {
            match timeout_at(deadline, Box::pin(self.connect_once())).await? {
                Err(error) if !is_final(&error) && Instant::now() + CONNECT_PAUSE < deadline => {}
                result => return result,
            }
            sleep(CONNECT_PAUSE).await;
        }
    }

    async fn connect_once(&self) -> io::Result<Box<dyn Io>> {
        let (host, port) = &self.address;
        let tcp = match &self.proxy {
            Some(proxy) => proxy.connect_to(host, *port).await?,
            None => TcpStream::connect((host.as_str(), *port)).await?,
        };
        tcp.set_nodelay(true)?;
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE_PERIOD).with_interval(KEEPALIVE_PERIOD);
        SockRef::from(&tcp).set_tcp_keepalive(&keepalive)?;

        let Some(tls) = &self.tls else { return Ok(Box::new(tcp)) };
        Ok(Box::new(tls.connect(self.server_name.clone(), tcp).await?))
    }
}

/// Sends the requests of one of the command's connections, over one connection at a time.
#[derive(Default)]
pub struct Client {
    open: Option<(Arc<Gateway>, SendRequest<Incoming>)>,
    /// Closes the connection when dropped, so the gateway cancels what the command has given up.
    driver: JoinSet<hyper::Result<()>>,
}

impl Client {
    pub async fn send(&mut self, to: &Arc<Gateway>, request: Request<Incoming>) -> anyhow::Result<Response<Incoming>> {
        timeout(RESPONSE_TIMEOUT, self.exchange(to, request)).await?
    }

    async fn exchange(
        &mut self,
        to: &Arc<Gateway>,
        mut request: Request<Incoming>,
    ) -> anyhow::Result<Response<Incoming>> {
        // The runtime polls its sockets before it resumes this task. Otherwise a request could be written to a connection that
        // the gateway has already closed, and a streamed body can't be sent again.
        yield_now().await;
        if let Some((gateway, sender)) = &mut self.open
            && Arc::ptr_eq(gateway, to)
            && sender.ready().await.is_ok()
        {
            request = match sender.try_send_request(request).await {
                Ok(response) => return Ok(response),
                // It comes back only if none of it was sent.
                Err(mut error) => error.take_message().ok_or_else(|| error.into_error())?,
            };
        }

        self.driver = JoinSet::new();
        let stream = to.connect().await.context("cannot connect")?;
        let mut builder = Builder::new();
        builder.preserve_header_case(true).max_headers(HEADERS_MAX).max_buf_size(BUFFER_BYTES_MAX);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
        self.driver.spawn(connection.with_upgrades());

        let (_, sender) = self.open.insert((to.clone(), sender));
        Ok(sender.send_request(request).await?)
    }
}
