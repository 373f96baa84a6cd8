//! Sends the requests of one case.

use std::{io, net::Ipv4Addr, sync::Arc, time::Instant};

use base64::{Engine, engine::general_purpose::STANDARD};
use hyper_util::rt::{TokioExecutor, TokioIo};
use octelium_tunnel::tls::client_builder;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use super::{
    case::{Case, TARGET},
    cluster::Authorities,
};
use crate::{
    fixtures::containers::{PATIENCE, pause},
    support::{
        http::{Answer, Connection, Io},
        soon,
        upstream::Authority,
    },
};

/// The node's ports that a class's load balancer leads to.
#[derive(Clone, Copy)]
pub struct Address {
    pub http: u16,
    pub https: u16,
}

/// As it is made, it has all that the case demands of a caller.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub case: &'a Case,
    pub authorities: &'a Authorities,
    pub address: Address,
    /// That of the other class.
    pub elsewhere: Address,
    /// Who must have signed the server's certificate. `None` is plain HTTP.
    pub trusts: Option<&'a Authority>,
    /// Who has signed its own.
    pub issuer: Option<&'a Authority>,
    pub session: Option<&'a str>,
    pub password: Option<&'a str>,
    pub is_grpc: bool,
    pub method: &'a str,
    pub host: &'a str,
    pub target: &'a str,
    pub body_bytes: usize,
}

impl<'a> Caller<'a> {
    pub fn new(case: &'a Case, authorities: &'a Authorities, public: Address, internal: Address) -> Self {
        let has = |name: &str| case.annotations.contains_key(name);
        let (address, elsewhere) = if case.class == "internal" { (internal, public) } else { (public, internal) };
        Self {
            case,
            authorities,
            address,
            elsewhere,
            trusts: Some(if case.has_secret { &authorities.of_ingresses } else { &authorities.of_class }),
            issuer: has("auth-tls-secret").then_some(&authorities.of_callers),
            session: has("auth-url").then_some("ann"),
            password: has("auth-secret").then_some("right"),
            is_grpc: case.backend() == "grpc",
            method: "GET",
            host: &case.host,
            target: TARGET,
            body_bytes: 0,
        }
    }

    pub async fn get(self, headers: &[(&str, &str)]) -> Answer {
        self.send(headers).await.unwrap_or_else(|error| panic!("{}: {error}", self.host))
    }

    /// Repeats the request until the node has all that it needs for it.
    pub async fn until(self, headers: &[(&str, &str)], holds: impl Fn(&Answer) -> bool) -> Answer {
        let start = Instant::now();
        loop {
            match self.send(headers).await {
                Ok(answer) if holds(&answer) => return answer,
                last => assert!(
                    start.elapsed() < PATIENCE,
                    "{}: {:?}",
                    self.host,
                    last.map(|it| (it.status, it.text(), it.headers))
                ),
            }
            pause(start).await;
        }
    }

    /// Fails if the handshake does, or the connection ends without an answer.
    pub async fn send(self, headers: &[(&str, &str)]) -> io::Result<Answer> {
        let mut headers: Vec<_> = headers.iter().map(|&(name, value)| (name, value.to_owned())).collect();
        headers.extend(self.session.map(|name| ("Cookie", format!("session={name}"))));
        headers.extend(
            self.password.map(|it| ("Authorization", format!("Basic {}", STANDARD.encode(format!("ann:{it}"))))),
        );
        headers.extend((self.body_bytes > 0).then(|| ("Content-Length", self.body_bytes.to_string())));
        let (stream, body) = (self.connect().await?, "\0".repeat(self.body_bytes));
        if self.is_grpc {
            return soon("an answer", self.call(stream, headers, body)).await.map_err(io::Error::other);
        }
        let mut head = format!("{} {} HTTP/1.1\r\nHost: {}\r\n", self.method, self.target, self.host);
        head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let mut stream = BufReader::new(stream);
        stream.write_all(format!("{head}\r\n{body}").as_bytes()).await?;
        stream.flush().await?;
        if soon("an answer", stream.fill_buf()).await?.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Connection::over(stream).answer().await)
    }

    async fn call(self, stream: Box<dyn Io>, headers: Vec<(&str, String)>, body: String) -> hyper::Result<Answer> {
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        tokio::spawn(connection);
        let scheme = if self.trusts.is_some() { "https" } else { "http" };
        let request = http::Request::post(format!("{scheme}://{}/docs.Store/Get", self.host));
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        let request = request.header("content-type", "application/grpc").header("te", "trailers").body(body).unwrap();
        let response = sender.send_request(request).await?;
        let headers =
            response.headers().iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
        Ok(Answer { status: response.status().as_u16(), headers: headers.collect(), body: Vec::new() })
    }

    async fn connect(self) -> io::Result<Box<dyn Io>> {
        let port = if self.trusts.is_some() { self.address.https } else { self.address.http };
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        let Some(trusted) = self.trusts else { return Ok(Box::new(stream)) };
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(trusted.pem.as_bytes()).unwrap()).unwrap();
        let builder = client_builder().with_root_certificates(roots);
        let mut config = match self.issuer.map(|issuer| issuer.certificate(&["caller"])) {
            Some((certificate, key)) => {
                let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
                builder.with_client_auth_cert(vec![certificate.der().clone()], key).unwrap()
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![if self.is_grpc { "h2" } else { "http/1.1" }.into()];
        let name = self.host.to_owned().try_into().unwrap();
        Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
    }
}
