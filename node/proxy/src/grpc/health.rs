//! Asks an upstream whether it is serving, by gRPC's health checking protocol.

use std::time::Duration;

use http::{Request, header};
use octelium_actors::router::{Scheme, Upstream};
use octelium_http::Body;
use octelium_http2::Pool;
use prost::Message;

use super::{
    PREFIX_BYTES,
    status::{OK, PERMISSION_DENIED, Status, UNAUTHENTICATED, UNIMPLEMENTED},
};
use crate::forward::connect::Connector;

/// The time limit for one check, connecting included.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
const RESPONSE_BYTES_MAX: usize = 1024;
/// `HealthCheckResponse.ServingStatus.SERVING`.
const SERVING: i32 = 1;

#[derive(Message)]
struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Message)]
struct HealthCheckResponse {
    #[prost(int32, tag = "1")]
    status: i32,
}

/// Whether the upstream should get calls of `service`.
pub async fn is_serving(pool: &Pool, connector: &Connector<'_>, upstream: &Upstream, service: &str) -> bool {
    tokio::time::timeout(CHECK_TIMEOUT, check(pool, connector, upstream, service)).await == Ok(Some(true))
}

/// `None`: there is no answer that can be read.
async fn check(pool: &Pool, connector: &Connector<'_>, upstream: &Upstream, service: &str) -> Option<bool> {
    let message = HealthCheckRequest { service: service.to_owned() }.encode_to_vec();
    let length = u32::try_from(message.len()).ok()?.to_be_bytes();
    let scheme = if upstream.scheme == Scheme::Https { "https" } else { "http" };
    // The engine replaces the URI's authority by the `Host` header.
    let request = Request::post(format!("{scheme}://host/grpc.health.v1.Health/Check"))
        .header(header::HOST, &upstream.authority)
        .header(header::CONTENT_TYPE, "application/grpc")
        .header(header::TE, "trailers")
        .header(header::USER_AGENT, "octelium")
        .body(Body::full([&[0][..], &length, &message].concat()));
    let response = pool.send(connector.pool_key(), connector, request.ok()?).await.ok()?;
    let (head, mut body) = response.into_parts();
    let mut bytes = Vec::new();
    while let Some(piece) = body.next().await {
        bytes.extend_from_slice(&piece.ok().filter(|piece| bytes.len() + piece.len() <= RESPONSE_BYTES_MAX)?);
    }
    match Status::from_trailers(&body.take_trailers().unwrap_or(head.headers))?.code {
        OK => Some(HealthCheckResponse::decode(bytes.get(PREFIX_BYTES..)?).ok()?.status == SERVING),
        // Such a server is alive, and won't tell more.
        code => Some(matches!(code, UNIMPLEMENTED | UNAUTHENTICATED | PERMISSION_DENIED)),
    }
}
