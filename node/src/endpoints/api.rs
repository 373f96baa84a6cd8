//! The control API's connections: gRPC over HTTP/2, and JSON over that or HTTP/1.1.

use http::{Version, header};
use octelium_http::{Body, Request, Response};
use octelium_http1::{Handler, MalformedRequest};
use octelium_proxy::Now;

pub use super::call::Api;
use super::{
    call::{Call, Entrance},
    json,
};

impl Handler for Api {
    async fn handle(&self, request: Request) -> Response {
        let media_type = request.headers.get(header::CONTENT_TYPE).unwrap_or_default();
        let is_grpc = request.version == Version::HTTP_2 && media_type.starts_with(b"application/grpc");
        let call = Call::begin(Entrance::Api(self), || self.connection.exchange(request, &Now::read()));
        if is_grpc { answer_grpc(call).await } else { Box::pin(json::answer(call)).await }
    }

    fn given_up(&self, request: Request) {
        self.connection.given_up(request);
    }

    fn refused(&self, malformed: &MalformedRequest, head: &[u8]) {
        self.connection.refused(malformed, head);
    }

    fn sending(&self, is_so: bool) {
        self.connection.sending(is_so);
    }
}

async fn answer_grpc(mut call: Call<'_>) -> Response {
    let answering = async {
        // Before the credentials are hidden.
        let metadata = call.exchange().request.headers.to_map();
        let admitted = call.admit().await?;
        let body = std::mem::take(&mut call.exchange().request.body);
        call.dispatch(admitted, metadata, body).await
    };
    match answering.await {
        Ok(answer) => call.respond(answer.into()),
        Err(refusal) => {
            let response = refusal.status.clone().into_http::<Body>().into();
            call.refuse(refusal, response)
        }
    }
}
