//! The upstream for HTTP/2 without TLS. It serves `GET`, gRPC calls, and Envoy's protocol for external processors.

use std::{net::SocketAddr, sync::LazyLock};

use anyhow::Result;
use bytes::{Buf, Bytes, BytesMut};
use h2::{RecvStream, server::SendResponse};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, header::CONTENT_TYPE};
use tokio::net::TcpStream;

use super::{BODY_BYTES, FILLER};

/// A gRPC message of 1 KiB with its prefix.
pub static MESSAGE: LazyLock<Bytes> = LazyLock::new(|| prefixed(&FILLER[..BODY_BYTES - 5]));

/// A `ProcessingResponse` that sets `x-ext-proc: 1` in `request_headers.response.header_mutation.set_headers.header`.
static MUTATION: LazyLock<Bytes> = LazyLock::new(|| {
    let field = |number: u8, value: &[u8]| [&[number << 3 | 2, value.len() as u8], value].concat();
    let header = [field(1, b"x-ext-proc"), field(3, b"1")].concat();
    prefixed(&field(1, &field(1, &field(2, &field(1, &field(1, &header))))))
});

/// Starts on a free port.
pub fn start() -> Result<SocketAddr> {
    super::listen(0, serve)
}

fn prefixed(message: &[u8]) -> Bytes {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat().into()
}

async fn serve(stream: TcpStream) -> Result<()> {
    let mut builder = h2::server::Builder::new();
    builder.initial_window_size(1 << 20).initial_connection_window_size(16 << 20).max_concurrent_streams(1000);
    let mut connection = builder.handshake(stream).await?;
    while let Some(accepted) = connection.accept().await {
        let (request, respond) = accepted?;
        if request.method() == Method::GET {
            get(&request, respond).ok();
        } else {
            tokio::spawn(call(request, respond));
        }
    }
    Ok(())
}

fn get(request: &Request<RecvStream>, mut respond: SendResponse<Bytes>) -> Result<()> {
    let body = match request.uri().path() {
        "/headers" => format!("{:?}", request.headers()).into(),
        _ => Bytes::from_static(&FILLER[..BODY_BYTES]),
    };
    let head = Response::builder().header(CONTENT_TYPE, "text/plain").header("x-upstream", "bench");
    let head = head.header("content-length", body.len()).body(())?;
    Ok(respond.send_response(head, false)?.send_data(body, true)?)
}

/// Responds to each message with one of its own.
async fn call(request: Request<RecvStream>, mut respond: SendResponse<Bytes>) -> Result<()> {
    let reply = if request.uri().path().ends_with("/Process") { &*MUTATION } else { &*MESSAGE };
    let mut sender =
        respond.send_response(Response::builder().header(CONTENT_TYPE, "application/grpc").body(())?, false)?;
    let (mut body, mut received) = (request.into_body(), BytesMut::new());
    while let Some(data) = body.data().await {
        let data = data?;
        body.flow_control().release_capacity(data.len())?;
        received.extend_from_slice(&data);
        while let Some(end) = received.get(1..5).map(|mut length| 5 + length.get_u32() as usize)
            && end <= received.len()
        {
            received.advance(end);
            sender.send_data(reply.clone(), false)?;
        }
    }
    let status = (HeaderName::from_static("grpc-status"), HeaderValue::from_static("0"));
    Ok(sender.send_trailers(HeaderMap::from_iter([status]))?)
}
