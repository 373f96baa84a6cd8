//! Serves the mock OpenID provider.

use std::sync::OnceLock;

use anyhow::{Context, Result};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

pub use super::oidc::Provider;
use crate::{client::content_length, upstream};

static PROVIDER: OnceLock<Provider> = OnceLock::new();

/// Starts on a free port.
pub fn start() -> Result<&'static Provider> {
    let provider = Provider::new(upstream::listen(0, serve)?)?;
    Ok(PROVIDER.get_or_init(|| provider))
}

async fn serve(stream: TcpStream) -> Result<()> {
    let provider = PROVIDER.get().context("it hasn't started")?;
    let (mut stream, mut received) = (provider.tls.accept(stream).await?, Vec::with_capacity(2048));
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head) = request.parse(&received)? else { continue };
        let Some(form) = received.get(head..head + content_length(request.headers).unwrap_or(0)) else { continue };
        let body = provider.respond(request.path.unwrap_or_default(), str::from_utf8(form)?)?.to_string();
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        stream.flush().await?;
        received.clear();
    }
    Ok(())
}
