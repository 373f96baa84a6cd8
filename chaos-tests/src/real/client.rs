//! Callers: plain HTTP/1.1 with kept connections, and the control API.

use std::{
    fmt, fs,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use hyper_util::rt::TokioIo;
use octelium_api::{
    Object,
    auth::AuthenticateWithAuthenticationTokenRequest,
    clients::octelium::{
        api::main::{
            auth::v1::main_service_client::MainServiceClient as AuthClient,
            core::v1::main_service_client::MainServiceClient as CoreClient,
            user::v1::main_service_client::MainServiceClient as UserClient,
        },
        control::v1::control_service_client::ControlServiceClient,
    },
    control::{ApplyRequest, Change, change},
    core::{GenerateCredentialTokenRequest, credential_token},
    manifest,
    meta::ObjectReference,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{
    Code, Request, Status,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint},
};

use super::nodes::{DOMAIN, HTTPS};

/// An answer is no larger.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// What a node answered.
pub struct Answer {
    pub status: u16,
    /// `X-Octelium-Error`, if there is one.
    pub code: Option<String>,
    pub message: Message,
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {:.200}", self.status, self.code.as_deref().unwrap_or_default(), self.message.body)
    }
}

/// A request or a response.
pub struct Message {
    head: String,
    pub body: String,
}

impl Message {
    /// Reads one. The other side must send nothing behind it.
    ///
    /// # Errors
    /// If it doesn't come to its end.
    pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Result<Self> {
        let mut bytes = Vec::new();
        let mut this = Self { head: take_until(stream, &mut bytes, b"\r\n\r\n").await?, body: String::new() };
        if this.header("transfer-encoding").is_none() {
            let length = this.header("content-length").map_or(Ok(0), str::parse)?;
            this.body = take(stream, &mut bytes, length).await?;
            return Ok(this);
        }
        loop {
            let length = usize::from_str_radix(take_until(stream, &mut bytes, b"\r\n").await?.trim(), 16)?;
            this.body.push_str(&take(stream, &mut bytes, length).await?);
            take(stream, &mut bytes, 2).await?;
            if length == 0 {
                return Ok(this);
            }
        }
    }

    /// A request's target, or a response's status.
    pub fn second_word(&self) -> &str {
        self.head.split(' ').nth(1).unwrap_or_default()
    }

    pub fn headers(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let lines = self.head.lines().filter_map(|line| line.split_once(':'));
        lines.filter(move |(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    }

    pub fn header(&self, name: &'static str) -> Option<&str> {
        self.headers(name).next()
    }
}

/// A caller with one connection, opened anew when that was closed.
pub struct Caller {
    address: SocketAddr,
    request: String,
    within: Duration,
    stream: Option<TcpStream>,
}

impl Caller {
    /// Asks for the root of a host, with a token if there is one.
    pub fn new(address: SocketAddr, host: &str, token: Option<&str>, within: Duration) -> Self {
        let token = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
        let request = format!("GET / HTTP/1.1\r\nHost: {host}\r\n{token}\r\n");
        Self { address, request, within, stream: None }
    }

    /// Asks once.
    ///
    /// # Errors
    /// Why there is no answer.
    pub async fn ask(&mut self) -> Result<Answer> {
        let within = self.within;
        timeout(within, self.ask_in_time()).await.with_context(|| format!("no answer within {within:?}"))?
    }

    async fn ask_in_time(&mut self) -> Result<Answer> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(self.address).await.context("connecting")?;
                stream.set_nodelay(true)?;
                stream
            }
        };
        stream.write_all(self.request.as_bytes()).await.context("sending")?;
        let message = Message::read(&mut stream).await?;
        if !message.header("connection").is_some_and(|value| value.eq_ignore_ascii_case("close")) {
            self.stream = Some(stream);
        }
        let status = message.second_word().parse().context("no status")?;
        Ok(Answer { status, code: message.header("x-octelium-error").map(str::to_owned), message })
    }
}

/// A request's text. `line` has the method and the target, and each of `headers` ends its line.
pub fn request(line: &str, host: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!("{line} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n{body}")
}

/// One request over a connection of its own.
///
/// # Errors
/// Why there is no answer.
pub async fn send_once(address: SocketAddr, request: String, within: Duration) -> Result<Answer> {
    Caller { address, request, within, stream: None }.ask().await
}

/// The same for a GET.
///
/// # Errors
/// Why there is no answer.
pub async fn get_once(address: SocketAddr, host: &str, path: &str, within: Duration) -> Result<Answer> {
    send_once(address, request(&format!("GET {path}"), host, "", ""), within).await
}

fn trusting(pem: &str) -> Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        roots.add(certificate?)?;
    }
    let builder = ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into());
    Ok(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth())
}

/// A connection to a server that the certificates in `trusted` vouch for as `name`.
///
/// # Errors
/// If there is none.
pub async fn connect_tls(address: SocketAddr, name: &str, trusted: &str) -> Result<TlsStream<TcpStream>> {
    let (connector, name) = (TlsConnector::from(Arc::new(trusting(trusted)?)), ServerName::try_from(name.to_owned())?);
    Ok(connector.connect(name, TcpStream::connect(address).await?).await?)
}

async fn take_until(stream: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>, end: &[u8]) -> Result<String> {
    loop {
        let found = bytes.windows(end.len()).position(|window| window == end);
        match found {
            Some(at) => return take(stream, bytes, at + end.len()).await,
            None => more(stream, bytes).await?,
        }
    }
}

async fn take(stream: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>, length: usize) -> Result<String> {
    while bytes.len() < length {
        more(stream, bytes).await?;
    }
    Ok(String::from_utf8_lossy(bytes.drain(..length).as_slice()).into_owned())
}

async fn more(stream: &mut (impl AsyncRead + Unpin), bytes: &mut Vec<u8>) -> Result<()> {
    if bytes.len() > ANSWER_BYTES_MAX {
        bail!("the answer has no end");
    }
    bytes.reserve(4_096);
    match stream.read_buf(bytes).await.context("reading")? {
        0 => bail!("the connection was closed before the answer's end"),
        _ => Ok(()),
    }
}

/// The code with which the control API has refused a call; `Unknown` for any other error.
pub fn code_of(error: &anyhow::Error) -> Code {
    error.downcast_ref().map_or(Code::Unknown, Status::code)
}

/// The manifest of a person whose Session outlasts a run. `group` may be empty.
pub fn person(name: &str, group: &str) -> String {
    let session = "{accessTokenDuration: {days: 2}, clientDuration: {days: 2}, clientlessDuration: {days: 2}}";
    format!("kind: User\nmetadata: {{name: {name}}}\nspec: {{type: HUMAN, groups: [{group}], session: {session}}}\n")
}

/// Sends a token with each call.
#[derive(Clone)]
pub struct TokenInterceptor(Option<MetadataValue<Ascii>>);

impl Interceptor for TokenInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("x-octelium-auth", token.clone());
        }
        Ok(request)
    }
}

type Authenticated = InterceptedService<Channel, TokenInterceptor>;

/// A caller of one node's control API.
#[derive(Clone)]
pub struct Api {
    channel: Channel,
    interceptor: TokenInterceptor,
}

impl Api {
    /// Nobody yet.
    ///
    /// # Errors
    /// If the certificate can't be read.
    pub fn anonymous(address: Ipv4Addr, ca: &Path, within: Duration) -> Result<Self> {
        let mut config = trusting(&fs::read_to_string(ca)?)?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let connector = TlsConnector::from(Arc::new(config));
        let host = format!("octelium-api.{DOMAIN}");
        let name = ServerName::try_from(host.clone())?;
        let endpoint = Endpoint::from_shared(format!("https://{host}"))?.timeout(within).connect_timeout(within);
        let channel = endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
            let (connector, name) = (connector.clone(), name.clone());
            async move {
                let stream = TcpStream::connect((address, HTTPS)).await?;
                stream.set_nodelay(true)?;
                connector.connect(name, stream).await.map(TokioIo::new)
            }
        }));
        Ok(Self { channel, interceptor: TokenInterceptor(None) })
    }

    /// As whom a token stands for; the same token does at every node.
    ///
    /// # Errors
    /// If it can't be shown.
    pub fn with(&self, access_token: &str) -> Result<Self> {
        Ok(Self { channel: self.channel.clone(), interceptor: TokenInterceptor(Some(access_token.parse()?)) })
    }

    /// An access token of the User of an authentication token.
    ///
    /// # Errors
    /// If the node doesn't let it in.
    pub async fn log_in(&self, token: &str) -> Result<String> {
        let request = AuthenticateWithAuthenticationTokenRequest {
            authentication_token: token.to_owned(),
            ..AuthenticateWithAuthenticationTokenRequest::default()
        };
        let session = AuthClient::new(self.channel.clone()).authenticate_with_authentication_token(request).await?;
        Ok(session.into_inner().access_token)
    }

    pub fn core(&self) -> CoreClient<Authenticated> {
        CoreClient::with_interceptor(self.channel.clone(), self.interceptor.clone())
    }

    pub fn control(&self) -> ControlServiceClient<Authenticated> {
        ControlServiceClient::with_interceptor(self.channel.clone(), self.interceptor.clone())
    }

    pub fn user(&self) -> UserClient<Authenticated> {
        UserClient::with_interceptor(self.channel.clone(), self.interceptor.clone())
    }

    /// A new token of a Credential.
    ///
    /// # Errors
    /// If the node refuses.
    pub async fn generate_token(&self, credential: &str) -> Result<String> {
        let credential_ref = Some(ObjectReference { name: credential.to_owned(), ..ObjectReference::default() });
        let request = GenerateCredentialTokenRequest { credential_ref };
        match self.core().generate_credential_token(request).await?.into_inner().r#type {
            Some(credential_token::Type::AccessToken(token)) => Ok(token.access_token),
            Some(credential_token::Type::AuthenticationToken(token)) => Ok(token.authentication_token),
            _ => bail!("the Credential has no token"),
        }
    }

    /// Makes a [`person`] and their Group, and returns the access token of their own log-in.
    ///
    /// # Errors
    /// If the node refuses.
    pub async fn add_person(&self, name: &str, group: &str) -> Result<String> {
        let others = format!(
            "kind: Group\nmetadata: {{name: {group}}}\nspec: {{}}\n---\n\
             kind: Credential\nmetadata: {{name: {name}}}\nspec: {{type: AUTH_TOKEN, user: {name}}}\n"
        );
        self.apply(&format!("{}---\n{others}", person(name, group))).await?;
        self.log_in(&self.generate_token(name).await?).await
    }

    /// Applies documents.
    ///
    /// # Errors
    /// What is wrong with the text, or the node's refusal.
    pub async fn apply(&self, text: &str) -> Result<u64> {
        let documents = manifest::parse("chaos.yaml", text, &manifest::Limits::default());
        let documents = documents
            .map_err(|errors| anyhow!("{}", errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")))?;
        self.put(documents.into_iter().map(|document| document.object).collect()).await
    }

    /// Creates or replaces objects in one change.
    ///
    /// # Errors
    /// The node's refusal.
    pub async fn put(&self, objects: Vec<Object>) -> Result<u64> {
        let changes = objects.into_iter().map(|object| Change {
            kind: object.kind().name().to_owned(),
            change: Some(change::Change::Put(object.encode())),
            ..Change::default()
        });
        let request = ApplyRequest { changes: changes.collect(), ..ApplyRequest::default() };
        Ok(self.control().apply(request).await?.into_inner().index)
    }
}
