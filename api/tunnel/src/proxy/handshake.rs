//! Asks a proxy for a connection to a server. Nothing is read beyond its answer, as the server may speak first.

use std::{
    io::{self, ErrorKind},
    net::IpAddr,
};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const HEAD_BYTES_MAX: usize = 16 << 10;

fn refused(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, text.into())
}

/// HTTP's `CONNECT` (RFC 9110 §9.3.6).
pub(super) async fn connect(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    host: &str,
    port: u16,
    authorization: Option<String>,
) -> io::Result<()> {
    let target = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let authorization = authorization.map(|value| format!("Proxy-Authorization: {value}\r\n")).unwrap_or_default();
    stream.write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{authorization}\r\n").as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
        if head.len() == HEAD_BYTES_MAX {
            return Err(io::Error::other("the proxy's response is too long"));
        }
        head.push(stream.read_u8().await?);
    }
    let status = head.strip_prefix(b"HTTP/1.").and_then(|rest| str::from_utf8(rest.get(2..5)?).ok()?.parse().ok());
    match status {
        Some(200..=299_u16) => Ok(()),
        Some(407) => Err(refused("the proxy answered 407: put a valid user and password into its URL")),
        Some(status @ (400..=405 | 501)) => {
            Err(refused(format!("the proxy answered {status}: allow this address there, or list it in NO_PROXY")))
        }
        Some(status) => Err(io::Error::other(format!("the proxy answered {status}"))),
        None => Err(refused("the proxy doesn't speak HTTP")),
    }
}

/// SOCKS 5 (RFC 1928), with a user and a password if the proxy wants them (RFC 1929).
pub(super) async fn socks5(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    host: &str,
    port: u16,
    credentials: Option<&[Vec<u8>; 2]>,
) -> io::Result<()> {
    let counted = |text: &[u8]| match u8::try_from(text.len()) {
        Ok(length) => Ok([&[length], text].concat()),
        Err(_) => Err(refused("SOCKS takes names and passwords of up to 255 bytes")),
    };
    let methods: &[u8] = if credentials.is_some() { &[5, 2, 0, 2] } else { &[5, 1, 0] };
    match (ask(stream, methods).await?, credentials) {
        ([5, 0], _) => {}
        ([5, 2], Some([user, password]))
            if ask(stream, &[vec![1], counted(user)?, counted(password)?].concat()).await?[1] == 0 => {}
        ([5, _], _) => return Err(refused("the proxy wants a valid user and password: put them into its URL")),
        _ => return Err(refused("the proxy doesn't speak SOCKS 5")),
    }
    let address = match host.parse() {
        Ok(IpAddr::V4(ip)) => [&[1], &ip.octets()[..]].concat(),
        Ok(IpAddr::V6(ip)) => [&[4], &ip.octets()[..]].concat(),
        Err(_) => [vec![3], counted(host.as_bytes())?].concat(),
    };
    match ask(stream, &[&[5, 1, 0], &address[..], &port.to_be_bytes()].concat()).await? {
        [_, 0] => {}
        [_, 2] => return Err(refused("the proxy refused: allow this address there, or list it in NO_PROXY")),
        [_, code] => return Err(io::Error::other(format!("the proxy failed to connect, with SOCKS code {code}"))),
    }
    // The address and the port that the proxy connects from.
    let length = match stream.read_u16().await? {
        1 => 4,
        4 => 16,
        _ => stream.read_u8().await?.into(),
    };
    stream.read_exact(&mut vec![0; length + 2]).await.map(drop)
}

/// Sends a message, and reads the first two bytes of the answer.
async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), message: &[u8]) -> io::Result<[u8; 2]> {
    stream.write_all(message).await?;
    Ok(stream.read_u16().await?.to_be_bytes())
}
