//! A minimal HTTP/1.1 client. It sends prepared bytes, so that it costs less than the gateway that it loads.

use std::{fmt, net::SocketAddr, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

/// The name in the certificate, and the domain of `compare/start.py`.
pub const SERVER_NAME: &str = "bench.local";
/// How long a response may take.
pub const PATIENCE: Duration = Duration::from_secs(10);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Where requests go.
#[derive(Clone)]
pub struct Target {
    pub address: SocketAddr,
    pub tls: Option<TlsConnector>,
}

impl Target {
    pub async fn connect(&self) -> Result<Connection> {
        self.connect_to(SERVER_NAME).await
    }

    /// The same with another name for TLS.
    pub async fn connect_to(&self, name: &str) -> Result<Connection> {
        let tcp = TcpStream::connect(self.address).await?;
        tcp.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match &self.tls {
            Some(tls) => Box::new(tls.connect(name.to_owned().try_into()?, tcp).await?),
            None => Box::new(tcp),
        };
        Ok(Connection { stream, received: Vec::with_capacity(4096) })
    }

    /// Sends a request on a new connection. Returns the response with its head, as text in lower case.
    pub async fn fetch(&self, request: &str) -> Result<String> {
        let response = async {
            let mut connection = self.connect().await?;
            connection.send(request).await?;
            Ok(String::from_utf8_lossy(&connection.received).to_ascii_lowercase())
        };
        timeout(PATIENCE, response).await.context("no response")?
    }
}

pub struct Connection {
    stream: Box<dyn Stream>,
    received: Vec<u8>,
}

impl Connection {
    /// Reads the whole response, and returns its status and the size of its body.
    pub async fn send(&mut self, request: &str) -> Result<(u16, usize)> {
        self.stream(request, |_| ()).await.map(|(status, body)| (status, body.len()))
    }

    /// Returns the response's status and body. After each chunk, `watch` gets the body so far.
    pub async fn stream(&mut self, request: &str, mut watch: impl FnMut(&[u8])) -> Result<(u16, &[u8])> {
        self.write(request.as_bytes()).await?;
        let (status, head, length) = loop {
            self.read().await?;
            let mut headers = [httparse::EMPTY_HEADER; 64];
            let mut response = httparse::Response::new(&mut headers);
            let httparse::Status::Complete(head) = response.parse(&self.received)? else { continue };
            let status = response.code.context("no status")?;
            let length = content_length(response.headers).or(matches!(status, 101 | 204).then_some(0));
            ensure!(length.is_some() || response.headers.iter().any(|header| header.value == b"chunked"), "no length");
            break (status, head, length);
        };
        if let Some(length) = length {
            self.fill(head + length).await?;
            return Ok((status, &self.received[head..head + length]));
        }
        // Each chunk moves up to the end of the one before.
        let (mut body_end, mut next) = (head, head);
        loop {
            let parsed = httparse::parse_chunk_size(&self.received[next..]).map_err(|error| anyhow!("{error}"))?;
            let httparse::Status::Complete((line, size)) = parsed else {
                self.read().await?;
                continue;
            };
            let chunk = next + line..next + line + size as usize;
            next = chunk.end + 2;
            self.fill(next).await?;
            if chunk.is_empty() {
                return Ok((status, &self.received[head..body_end]));
            }
            self.received.copy_within(chunk.clone(), body_end);
            body_end += chunk.len();
            watch(&self.received[head..body_end]);
        }
    }

    /// Returns the whole response as text.
    pub async fn exchange(&mut self, request: &str) -> Result<Response> {
        let (status, body) = self.stream(request, |_| ()).await?;
        let body = String::from_utf8_lossy(body).into_owned();
        let end = self.received.windows(4).position(|window| window == b"\r\n\r\n").context("no head")?;
        Ok(Response { status, head: String::from_utf8_lossy(&self.received[..end]).into_owned(), body })
    }

    /// Fails unless the head of the last response has this line.
    pub fn expect_header(&self, line: &str) -> Result<()> {
        let name = line.split(':').next().unwrap_or(line);
        let lines = self.received.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii_end);
        let found = lines.take_while(|one| !one.is_empty()).find(|one| one.starts_with(name.as_bytes()));
        let found = found.unwrap_or_default();
        ensure!(found == line.as_bytes(), "a response has `{}` instead of `{line}`", found.escape_ascii());
        Ok(())
    }

    /// Sends bytes over an upgraded connection, and expects them back.
    pub async fn echo(&mut self, bytes: &[u8]) -> Result<()> {
        self.write(bytes).await?;
        self.fill(bytes.len()).await?;
        ensure!(self.received == bytes, "the echo differs");
        Ok(())
    }

    /// Sends bytes over an upgraded connection, and reads until `end` has arrived.
    pub async fn write_and_await(&mut self, bytes: &[u8], end: &str) -> Result<()> {
        self.write(bytes).await?;
        while !String::from_utf8_lossy(&self.received).contains(end) {
            self.read().await.with_context(|| self.received.escape_ascii().to_string())?;
        }
        Ok(())
    }

    /// Waits until the other side closes it.
    pub async fn end(&mut self) {
        while self.read().await.is_ok() {}
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.received.clear();
        self.stream.write_all(bytes).await?;
        Ok(self.stream.flush().await?)
    }

    async fn fill(&mut self, bytes: usize) -> Result<()> {
        while self.received.len() < bytes {
            self.read().await?;
        }
        Ok(())
    }

    async fn read(&mut self) -> Result<()> {
        ensure!(self.stream.read_buf(&mut self.received).await? > 0, "closed before the end of a response");
        Ok(())
    }
}

pub struct Response {
    pub status: u16,
    head: String,
    pub body: String,
}

impl Response {
    pub fn headers(&self, name: &'static str) -> impl Iterator<Item = &str> {
        let all = self.head.lines().filter_map(|line| line.split_once(": "));
        all.filter(move |(is, _)| is.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// Fails unless it has this status, and this text in its body.
    pub fn expect(self, status: u16, text: &str) -> Result<Self> {
        ensure!(self.status == status && self.body.contains(text), "expected {status} with `{text}`, but got {self}");
        Ok(self)
    }

    /// Fails unless the gateway has refused the request with this code.
    pub fn expect_error(&self, code: &str) -> Result<()> {
        ensure!(self.headers("x-octelium-error").eq([code]), "expected {code}, but got {self}");
        Ok(())
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}\n\n{:.2000}", self.head, self.body)
    }
}

/// `headers` are one or more lines, without a line break at the end.
pub fn post(host: &str, path: &str, headers: &str, body: &str) -> String {
    format!("POST {path} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len())
}

pub fn content_length(headers: &[httparse::Header<'_>]) -> Option<usize> {
    let header = headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"))?;
    str::from_utf8(header.value).ok()?.parse().ok()
}
