//! Asks an upstream whether it is serving, by gRPC's health checking protocol.

use http::{HeaderValue, Method, header};
use octelium_http::{Body, Request, Response};
use prost::Message;

use super::{
    PREFIX_BYTES,
    status::{OK, PERMISSION_DENIED, Status, UNAUTHENTICATED, UNIMPLEMENTED},
};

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

/// The call that asks about `service`, without a `Host`.
pub fn request(service: &str) -> Request {
    let message = HealthCheckRequest { service: service.to_owned() }.encode_to_vec();
    let mut request = Request::new(Method::POST, "/grpc.health.v1.Health/Check");
    request.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/grpc"));
    request.headers.append(&header::TE, &HeaderValue::from_static("trailers"));
    request.body = Body::full([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat());
    request
}

/// Whether the upstream should get calls. `None`: its response can't be read.
pub async fn is_serving(Response { headers, mut body, .. }: Response) -> Option<bool> {
    let mut bytes = Vec::new();
    while let Some(piece) = body.next().await {
        bytes.extend_from_slice(&piece.ok().filter(|piece| bytes.len() + piece.len() <= RESPONSE_BYTES_MAX)?);
    }
    match Status::from_trailers(&body.take_trailers().unwrap_or_else(|| headers.to_map()))?.code {
        OK => Some(HealthCheckResponse::decode(bytes.get(PREFIX_BYTES..)?).ok()?.status == SERVING),
        // Such a server is alive, and won't tell more.
        code => Some(matches!(code, UNIMPLEMENTED | UNAUTHENTICATED | PERMISSION_DENIED)),
    }
}
