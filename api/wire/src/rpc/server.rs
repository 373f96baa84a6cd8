//! Serves the generated traits. Requests are decoded [strictly](crate::strict).

use std::{
    convert::Infallible,
    future::ready,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use prost::{Message, Name};
use tonic::{
    Request, Response, Status, Streaming,
    body::Body,
    codec::Codec,
    codegen::{BoxFuture, BoxStream, Service, http},
    server::{Grpc, NamedService},
};

use super::{BytesCodec, ResponseFuture};
use crate::strict::{self, StrictCodec};

/// The HTTP response to a call. A failure is in its gRPC status.
pub type HttpFuture = BoxFuture<http::Response<Body>, Infallible>;

type Method<S, I, O> = fn(&S, Request<I>) -> ResponseFuture<'_, O>;

/// Implemented for the trait object of each service.
pub trait Dispatch {
    /// The service's name, with its package.
    const NAME: &'static str;

    /// Calls the method that the request's path names.
    fn dispatch(self: Arc<Self>, incoming: Incoming) -> HttpFuture;
}

/// A gRPC service as a `tower::Service`.
pub struct Server<S: ?Sized> {
    service: Arc<S>,
    message_bytes_max: usize,
}

impl<S: ?Sized> Server<S> {
    /// Serves requests of up to 4 MiB, as gRPC servers usually do.
    pub fn new(service: Arc<S>) -> Self {
        Self { service, message_bytes_max: 4 << 20 }
    }

    /// Sets the size of the largest message that is read, in bytes.
    #[must_use]
    pub fn max_decoding_message_size(self, message_bytes_max: usize) -> Self {
        Self { message_bytes_max, ..self }
    }
}

impl<S: ?Sized> Clone for Server<S> {
    fn clone(&self) -> Self {
        Self { service: self.service.clone(), ..*self }
    }
}

impl<S: Dispatch + ?Sized> NamedService for Server<S> {
    const NAME: &'static str = S::NAME;
}

impl<S: Dispatch + ?Sized> Service<http::Request<Body>> for Server<S> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = HttpFuture;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> HttpFuture {
        self.service.clone().dispatch(Incoming { request, message_bytes_max: self.message_bytes_max })
    }
}

/// A request whose messages haven't been read. Nothing is read or called until its response is polled.
pub struct Incoming {
    request: http::Request<Body>,
    message_bytes_max: usize,
}

impl Incoming {
    pub(crate) fn path(&self) -> &str {
        self.request.uri().path()
    }

    pub(crate) fn unary<S, I, O>(self, service: Arc<S>, method: Method<S, I, O>) -> HttpFuture
    where
        S: Send + Sync + ?Sized + 'static,
        I: Message + Name + Default + 'static,
        O: Message + 'static,
    {
        self.unary_on_bytes(Handler(Box::new(move |request| {
            let service = service.clone();
            Box::pin(async move {
                let response = method(&service, decode(request)?).await?;
                Ok(response.map(|message| message.encode_to_vec()))
            })
        })))
    }

    fn unary_on_bytes(self, handler: Handler<Bytes, Vec<u8>>) -> HttpFuture {
        let mut grpc = self.grpc(BytesCodec);
        Box::pin(async move { Ok(grpc.unary(handler, self.request).await) })
    }

    pub(crate) fn server_streaming<S, I, O>(self, service: Arc<S>, method: Method<S, I, BoxStream<O>>) -> HttpFuture
    where
        S: Send + Sync + ?Sized + 'static,
        I: Message + Name + Default + 'static,
        O: Message + 'static,
    {
        let mut grpc = self.grpc(StrictCodec::default());
        let handler = Handler::new(service, method);
        Box::pin(async move { Ok(grpc.server_streaming(handler, self.request).await) })
    }

    pub(crate) fn client_streaming<S, I, O>(self, service: Arc<S>, method: Method<S, Streaming<I>, O>) -> HttpFuture
    where
        S: Send + Sync + ?Sized + 'static,
        I: Message + Name + Default + 'static,
        O: Message + 'static,
    {
        let mut grpc = self.grpc(StrictCodec::default());
        let handler = Handler::new(service, method);
        Box::pin(async move { Ok(grpc.client_streaming(handler, self.request).await) })
    }

    pub(crate) fn streaming<S, I, O>(self, service: Arc<S>, method: Method<S, Streaming<I>, BoxStream<O>>) -> HttpFuture
    where
        S: Send + Sync + ?Sized + 'static,
        I: Message + Name + Default + 'static,
        O: Message + 'static,
    {
        let mut grpc = self.grpc(StrictCodec::default());
        let handler = Handler::new(service, method);
        Box::pin(async move { Ok(grpc.streaming(handler, self.request).await) })
    }

    fn grpc<C: Codec>(&self, codec: C) -> Grpc<C> {
        Grpc::new(codec).max_decoding_message_size(self.message_bytes_max)
    }
}

/// Takes the request by value, so that its bytes are freed before the method runs.
fn decode<M: Message + Name + Default>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    let message = strict::decode(&bytes).map_err(Status::invalid_argument)?;
    Ok(Request::from_parts(metadata, extensions, message))
}

/// The response to a method that the service doesn't declare.
pub(crate) fn unknown_method() -> HttpFuture {
    Box::pin(ready(Ok(Status::unimplemented("").into_http())))
}

/// The response to a method that is declared, but that this server leaves out.
pub(crate) fn unimplemented<M: Send + 'static>() -> ResponseFuture<'static, M> {
    Box::pin(ready(Err(Status::unimplemented("Not yet implemented"))))
}

/// A method, in the form in which Tonic calls it.
struct Handler<I, O>(Box<dyn Fn(Request<I>) -> ResponseFuture<'static, O> + Send>);

impl<I: Send + 'static, O: 'static> Handler<I, O> {
    fn new<S: Send + Sync + ?Sized + 'static>(service: Arc<S>, method: Method<S, I, O>) -> Self {
        Self(Box::new(move |request| {
            let service = service.clone();
            Box::pin(async move { method(&service, request).await })
        }))
    }
}

impl<I, O> Service<Request<I>> for Handler<I, O> {
    type Response = Response<O>;
    type Error = Status;
    type Future = ResponseFuture<'static, O>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<I>) -> Self::Future {
        self.0(request)
    }
}
