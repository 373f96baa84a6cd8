//! Header compression (RFC 7541) over many messages, with the crate `h2` at the other end.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use octelium_http::Body;
use octelium_http1::PoolLimits;
use octelium_http2::{Limits, PREFACE, Pool};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex, split};
use tokio::task::spawn_local;
use tokio::time::sleep;

use crate::responses::{Once, Upstream, request};
use crate::support::{ACK, HEADERS, Peer, SETTINGS, act, client_of, frame, get, run, server};

/// None is above the default: `h2` would use a table that our end hasn't allowed.
const TABLE_SIZES: [u32; 5] = [0, 40, 100, 700, 4096];
const MESSAGES: usize = 150;
const CREDENTIALS: [(&str, u8); 4] =
    [("authorization", 23), ("cookie", 32), ("proxy-authorization", 49), ("set-cookie", 55)];

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % end
    }

    /// Fields that repeat, more of them than a table holds, and some that need more than one frame.
    fn fields(&mut self) -> HeaderMap {
        let legal: Vec<u8> = (0..=255).filter(|byte| HeaderValue::from_bytes(&[*byte]).is_ok()).collect();
        let mut fields = HeaderMap::new();
        for _ in 0..self.below(20) {
            let name = ["accept", "etag", "authorization", "x-a", "x-b", "x-!#$%&'*+.^_`|~"][self.below(6)];
            let value = match self.below(10) {
                0 => Vec::new(),
                1 => [b"<", &legal[..], b">"].concat(),
                // These differ only in the middle, which the encoder's hash doesn't read.
                2 => format!("12345678{}12345678", self.below(4)).into(),
                3 => (*b"<")
                    .into_iter()
                    .chain((0..self.below(300)).map(|_| legal[self.below(legal.len())]))
                    .chain(*b">")
                    .collect(),
                _ => vec![b'a' + self.below(3) as u8; [1, 94, 127, 128][self.below(4)]],
            };
            for _ in 0..=self.below(2) {
                fields.append(name, HeaderValue::from_bytes(&value).unwrap());
            }
        }
        if self.below(30) == 0 {
            fields.append("x-large", "Z".repeat(16_000 + self.below(20_000)).parse().unwrap());
        }
        fields
    }
}

/// A response with the request's fields.
fn echo<A, B>(request: &Request<A>, body: B) -> Response<B> {
    let mut response = Response::new(body);
    *response.headers_mut() = request.headers().clone();
    response.headers_mut().remove("host");
    response
}

fn without_own(mut fields: HeaderMap) -> HeaderMap {
    fields.remove("date");
    fields.remove("content-length");
    fields
}

fn table_size(bytes: u32) -> Vec<u8> {
    frame(SETTINGS, 0, 0, &[&[0, 1][..], &bytes.to_be_bytes()].concat())
}

/// Stands between a client and `server`, and sets the size of both tables: once, or with `None` again and again. `h2` can't
/// change its own setting on an open connection.
fn with_tables(server: DuplexStream, size: Option<u32>) -> DuplexStream {
    let (client, far) = duplex(64 << 10);
    let ((mut from_client, to_client), (from_server, mut to_server)) = (split(far), split(server));
    spawn_local(relay(from_server, to_client, size, Random(1)));
    spawn_local(async move {
        from_client.read_exact(&mut [0; PREFACE.len()]).await?;
        to_server.write_all(PREFACE).await?;
        relay(from_client, to_server, size, Random(2)).await
    });
    client
}

async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut size: Option<u32>,
    mut random: Random,
) -> std::io::Result<()> {
    let (is_changing, mut is_acknowledged) = (size.is_none(), false);
    loop {
        let mut bytes = vec![0; 9];
        from.read_exact(&mut bytes).await?;
        bytes.resize(9 + u32::from_be_bytes([0, bytes[0], bytes[1], bytes[2]]) as usize, 0);
        from.read_exact(&mut bytes[9..]).await?;
        // Each end has sent SETTINGS only once.
        if bytes[3..5] == [SETTINGS, ACK] && std::mem::replace(&mut is_acknowledged, true) {
            continue;
        }
        while is_changing && bytes[3] == HEADERS && random.below(8) == 0 {
            to.write_all(&table_size(TABLE_SIZES[random.below(TABLE_SIZES.len())])).await?;
        }
        to.write_all(&bytes).await?;
        if let Some(size) = size.take() {
            to.write_all(&table_size(size)).await?;
        }
    }
}

fn tables() -> impl Iterator<Item = (u64, Option<u32>)> {
    (0..).zip(TABLE_SIZES.into_iter().map(Some).chain([None]))
}

#[test]
fn fields_pass_between_a_client_and_our_server_with_any_table() {
    for (seed, size) in tables() {
        run(async {
            let handler = act(async |request: Request<Body>| echo(&request, Body::empty()));
            let mut client = client_of(with_tables(server(handler, Limits::default()).io, size)).await;
            let mut random = Random(seed);
            for at in 0..MESSAGES {
                let (fields, mut request) = (random.fields(), Request::get("https://a.test/").body(()).unwrap());
                *request.headers_mut() = fields.clone();
                let response = client.send_request(request, true).unwrap().0.await.unwrap();
                assert_eq!(without_own(response.into_parts().0.headers), fields, "table {size:?}, message {at}");
                sleep(Duration::from_millis(10)).await;
            }
        });
    }
}

#[test]
fn fields_pass_between_our_client_and_an_upstream_with_any_table() {
    for (seed, size) in tables() {
        run(async {
            let (near, far) = duplex(64 << 10);
            spawn_local(async move {
                let mut connection = h2::server::Builder::new().handshake::<_, Bytes>(far).await.unwrap();
                while let Some(Ok((request, mut respond))) = connection.accept().await {
                    respond.send_response(echo(&request, ()), true).unwrap();
                }
            });
            let (pool, upstream) = (Pool::new(PoolLimits::default()), Once::new(with_tables(near, size)));
            let mut random = Random(seed);
            for at in 0..MESSAGES {
                let (fields, mut request) = (random.fields(), Request::new(Body::empty()));
                *request.headers_mut() = fields.clone();
                request.headers_mut().insert("host", HeaderValue::from_static("a.test"));
                let response = pool.send("k", &upstream, request).await.unwrap();
                assert_eq!(response.headers(), &fields, "table {size:?}, message {at}");
                sleep(Duration::from_millis(10)).await;
            }
        });
    }
}

/// A client of a server that answers each request with these fields.
async fn answered_with(fields: Vec<(&'static str, &'static str)>) -> Peer {
    let handler = act(async move |_: Request<Body>| {
        let mut response = Response::new(Body::empty());
        for (name, value) in fields.iter().chain(&[("date", "today")]) {
            response.headers_mut().append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        response
    });
    Peer::new(handler, Limits::default()).await
}

async fn next_block(peer: &mut Peer, stream: u32) -> Vec<u8> {
    peer.send(&get(stream)).await;
    peer.expect(HEADERS).await.payload
}

fn contains(block: &[u8], part: &[u8]) -> bool {
    block.windows(part.len()).any(|window| window == part)
}

#[test]
fn a_change_of_the_table_size_is_confirmed_in_the_next_block() {
    run(async {
        let mut peer = answered_with(vec![("x", "repeated")]).await;
        let mut streams = (1..).step_by(2);
        // Sizes, how the next block begins, and whether the field stays a literal. The smallest size counts too (RFC 7541 §4.2).
        let cases: [(&[u32], &[u8], bool); 5] = [
            (&[65_536], &[0x88], false),
            (&[0], &[0x20, 0x88], true),
            (&[30], &[0x3e, 0x88], true),
            (&[10, 0, 4096], &[0x20, 0x3f, 0xe1, 0x1f, 0x88], false),
            (&[4096], &[0x88], false),
        ];
        for (sizes, start, is_literal) in cases {
            peer.send(&sizes.iter().copied().flat_map(table_size).collect::<Vec<_>>()).await;
            let mut block = next_block(&mut peer, streams.next().unwrap()).await;
            assert!(block.starts_with(start), "{sizes:?}: {block:x?}");
            for stream in streams.by_ref().take(2) {
                block = next_block(&mut peer, stream).await;
                assert_eq!(block[0], 0x88, "{sizes:?}");
            }
            assert_eq!(contains(&block, b"repeated"), is_literal, "{sizes:?}");
        }
    });
}

/// Each credential is a "never indexed" literal (RFC 7541 §6.2.3), whereas the field beside them is in the table by the third block.
fn check_credentials(block: &[u8], at: u32) {
    for (name, index) in CREDENTIALS {
        assert!(contains(block, &[&[0x1f, index - 15, 6][..], b"secret"].concat()), "{name} in block {at}");
    }
    assert_eq!(contains(block, b"public"), at < 2, "block {at}");
}

#[test]
fn credentials_are_never_indexed() {
    run(async {
        let fields = [&CREDENTIALS.map(|(name, _)| (name, "secret"))[..], &[("x", "public")]].concat();
        let mut client = answered_with(fields.clone()).await;
        let mut upstream = Upstream::new().await;
        for at in 0..5 {
            check_credentials(&next_block(&mut client, 2 * at + 1).await, at);
            let mut request = request("GET", Body::empty());
            for (name, value) in &fields {
                request.headers.append_valid(name.as_bytes(), value.as_bytes());
            }
            let _response = upstream.begin(request);
            check_credentials(&upstream.peer.expect(HEADERS).await.payload, at);
        }
    });
}

#[test]
fn values_that_differ_only_in_the_middle_evict_nothing() {
    run(async {
        let mut upstream = Upstream::new().await;
        for at in 0..50 {
            let mut request = request("GET", Body::empty());
            request.headers.append_valid(b"x", b"repeated");
            request.headers.append_valid(b"forwarded", format!("for=_hidden-{at:0200};proto=http").as_bytes());
            let _response = upstream.begin(request);
            assert_eq!(contains(&upstream.peer.expect(HEADERS).await.payload, b"repeated"), at < 2, "block {at}");
        }
    });
}
