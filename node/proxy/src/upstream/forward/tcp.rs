//! Opens TCP connections to whichever address of an upstream or another node answers first.

use std::{io, net::SocketAddr, time::Duration};

use futures_util::stream::{FuturesUnordered, StreamExt};
use socket2::{SockRef, TcpKeepalive};
use tokio::{net::TcpStream, time::timeout};

/// How long an address is tried alone before the next one is tried beside it (RFC 8305 §5).
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// How long a connection is silent before the first keepalive probe.
const KEEPALIVE_TIME: Duration = Duration::from_secs(30);
/// The time between two probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Unanswered probes before the connection is closed: a minute after its last byte. If data was sent meanwhile, TCP
/// gives up on that instead, which takes a quarter of an hour.
const KEEPALIVE_PROBES: u32 = 3;

/// Connects to the first of these addresses that answers; see [`first`].
///
/// # Errors
/// As those of [`first`].
pub async fn connect(addresses: impl Iterator<Item = SocketAddr>) -> io::Result<TcpStream> {
    first(addresses, super::buffers::connect).await
}

/// Runs `attempt` with these addresses and returns the first success. The next address is tried when one fails or is
/// slow.
///
/// # Errors
/// That of the last attempt, if all fail. The caller sets the timeout.
pub async fn first<T, F: Future<Output = io::Result<T>>>(
    addresses: impl Iterator<Item = SocketAddr>,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<T> {
    let mut addresses = interleave(addresses).into_iter();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        attempts.extend(addresses.next().map(&attempt));
        let ended = match addresses.len() {
            0 => attempts.next().await,
            _ => match timeout(ATTEMPT_DELAY, attempts.next()).await {
                Ok(ended) => ended,
                Err(_) => continue,
            },
        };
        match ended {
            Some(Ok(stream)) => return Ok(stream),
            Some(Err(error)) => failure = error,
            None => return Err(failure),
        }
    }
}

/// Keeps the order of the addresses, but lets IPv4 and IPv6 alternate (RFC 8305 §4): if one family doesn't work, the
/// other is tried early.
fn interleave(addresses: impl Iterator<Item = SocketAddr>) -> Vec<SocketAddr> {
    let mut of_family = [0; 2];
    let mut numbered: Vec<(usize, SocketAddr)> = addresses
        .map(|address| {
            let number = &mut of_family[usize::from(address.is_ipv6())];
            *number += 1;
            (*number, address)
        })
        .collect();
    numbered.sort_by_key(|(number, _)| *number);
    numbered.into_iter().map(|(_, address)| address).collect()
}

/// Turns on TCP keepalive, which finds out when the other end of a silent connection has vanished. Accepted connections
/// inherit it from the listening socket.
///
/// # Errors
/// If the system refuses.
pub fn keep_alive<'s>(socket: impl Into<SockRef<'s>>) -> io::Result<()> {
    let settings =
        TcpKeepalive::new().with_time(KEEPALIVE_TIME).with_interval(KEEPALIVE_INTERVAL).with_retries(KEEPALIVE_PROBES);
    socket.into().set_tcp_keepalive(&settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_take_turns() {
        let ordered = |list: &str| {
            let addresses = list.split(' ').map(|ip| SocketAddr::new(ip.parse().unwrap(), 1));
            interleave(addresses).iter().map(|address| address.ip().to_string()).collect::<Vec<_>>().join(" ")
        };
        for (given, expected) in [
            ("::1 ::2 ::3 10.0.0.1 10.0.0.2", "::1 10.0.0.1 ::2 10.0.0.2 ::3"),
            ("10.0.0.1 10.0.0.2 ::1", "10.0.0.1 ::1 10.0.0.2"),
            ("10.0.0.2 10.0.0.1", "10.0.0.2 10.0.0.1"),
        ] {
            assert_eq!(ordered(given), expected);
        }
    }

    /// A balancer or a firewall may accept connections for a machine that is gone.
    #[tokio::test]
    async fn an_address_that_says_nothing_does_not_hold_up_the_next() {
        use tokio::{
            io::{AsyncReadExt, AsyncWriteExt},
            net::TcpListener,
        };
        let (silent, good) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), TcpListener::bind("127.0.0.1:0").await.unwrap());
        let addresses = [&silent, &good].map(|listener| listener.local_addr().unwrap());
        let answering = async {
            good.accept().await.unwrap().0.write_all(b"!").await.unwrap();
            std::future::pending::<()>().await;
        };
        let attempt = async |address: SocketAddr| {
            TcpStream::connect(address).await?.read_exact(&mut [0]).await?;
            Ok(address)
        };
        let found = tokio::select! {
            found = first(addresses.into_iter(), attempt) => found,
            () = answering => unreachable!(),
        };
        assert_eq!(found.unwrap(), addresses[1]);
    }
}
