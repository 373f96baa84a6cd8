//! Makes the calls of the generated clients. Responses are decoded leniently, since a newer server may send more than they know.

use bytes::Bytes;
use prost::Message;
use tonic::{
    Request, Response, Status,
    body::Body,
    client::{Grpc, GrpcService},
    codegen::{Body as HttpBody, StdError, http::uri::PathAndQuery},
};

use super::{BytesCodec, ResponseFuture};

/// What a client can send its calls through, such as Tonic's channel or a server in the same process.
pub trait Transport:
    GrpcService<Body, Future: Send, ResponseBody: HttpBody<Error: Into<StdError>> + Send + 'static> + Send
{
}

impl<T> Transport for T where
    T: GrpcService<Body, Future: Send, ResponseBody: HttpBody<Error: Into<StdError>> + Send + 'static> + Send
{
}

/// Hides the transport's type from the methods.
pub(crate) trait Unary: Send {
    fn call(&mut self, path: &'static str, request: Request<Vec<u8>>) -> ResponseFuture<'_, Bytes>;
}

impl<T: Transport> Unary for Grpc<T> {
    fn call(&mut self, path: &'static str, request: Request<Vec<u8>>) -> ResponseFuture<'_, Bytes> {
        Box::pin(async move {
            ready(self).await?;
            self.unary(request, PathAndQuery::from_static(path), BytesCodec).await
        })
    }
}

pub(crate) async fn ready<T: Transport>(grpc: &mut Grpc<T>) -> Result<(), Status> {
    grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {}", error.into())))
}

pub(crate) fn encode<M: Message>(request: Request<M>) -> Request<Vec<u8>> {
    request.map(|message| message.encode_to_vec())
}

pub(crate) fn decode<M: Message + Default>(response: ResponseFuture<'_, Bytes>) -> ResponseFuture<'_, M> {
    Box::pin(async move {
        let (metadata, bytes, extensions) = response.await?.into_parts();
        let message = M::decode(&bytes[..]).map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::from_parts(metadata, message, extensions))
    })
}
