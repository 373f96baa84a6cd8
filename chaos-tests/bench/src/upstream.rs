//! The upstream: answers each request with 1 KiB, or `/large` with 1 GiB, as cheaply as it can.

use std::net::SocketAddr;

use anyhow::Result;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

const BODY_BYTES: usize = 1024;
/// The body of `/large`.
pub const LARGE_BYTES: usize = 1 << 30;

/// Starts on a free port.
pub async fn start() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(answer(stream));
        }
    });
    Ok(address)
}

async fn answer(mut stream: TcpStream) {
    let mut response =
        format!("HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\ncontent-length: {BODY_BYTES}\r\n\r\n").into_bytes();
    response.resize(response.len() + BODY_BYTES, b'x');
    let mut buffer = vec![0; 16 << 10];
    let mut filled = 0;
    if stream.set_nodelay(true).is_err() {
        return;
    }
    while let Ok(read) = stream.read(&mut buffer[filled..]).await {
        if read == 0 {
            return;
        }
        filled += read;
        if buffer[..filled].ends_with(b"\r\n\r\n") {
            filled = 0;
            let is_large = buffer.starts_with(b"GET /large ");
            if (if is_large { large(&mut stream).await } else { stream.write_all(&response).await }).is_err() {
                return;
            }
        }
    }
}

async fn large(stream: &mut TcpStream) -> std::io::Result<()> {
    stream.write_all(format!("HTTP/1.1 200 OK\r\ncontent-length: {LARGE_BYTES}\r\n\r\n").as_bytes()).await?;
    let part = vec![b'x'; 256 << 10];
    for _ in 0..LARGE_BYTES / part.len() {
        stream.write_all(&part).await?;
    }
    Ok(())
}
