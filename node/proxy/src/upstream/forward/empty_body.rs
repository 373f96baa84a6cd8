//! Finds out whether a GET, HEAD, DELETE or OPTIONS request has a body.
//!
//! Over HTTP/2 the end of a request may come in a frame of its own. Until then its length is unknown, and the body
//! would be forwarded in chunks. Some upstreams refuse that (411), and signatures don't provide for it.

use std::{pin::pin, time::Duration};

use bytes::Bytes;
use http::{Method, Version};
use octelium_http::{Body, BodyError};
use tokio::time::timeout;

use crate::{
    decision::in_flight,
    exchange::Exchange,
    respond::{Code, Rejection},
};

/// How long to wait for the end of an empty body. Clients send it at once: one that is silent for longer will send a
/// body.
const END_TIMEOUT: Duration = Duration::from_millis(250);

/// Waits for the first chunk of a body whose length is unknown, and makes it an empty body if there is none.
///
/// # Errors
/// If the body breaks off, or the caller may not go on.
pub async fn detect(exchange: &mut Exchange) -> Result<(), Rejection> {
    let is_open = exchange.request.version == Version::HTTP_2
        && matches!(exchange.request.method, Method::GET | Method::HEAD | Method::DELETE | Method::OPTIONS)
        && exchange.request.body.length().is_none();
    // Boxed: few requests need this, and the others shouldn't hold memory for it.
    if is_open { Box::pin(peek(exchange)).await } else { Ok(()) }
}

async fn peek(exchange: &mut Exchange) -> Result<(), Rejection> {
    let mut body = std::mem::take(&mut exchange.request.body);
    let found = in_flight::or_revoked(exchange, pin!(timeout(END_TIMEOUT, first_chunk(&mut body)))).await?;
    exchange.request.body = match found {
        Err(_) => body,
        Ok(None) => Body::empty(),
        Ok(Some(Ok(first))) => Body::prefixed(first, body),
        Ok(Some(Err(error))) => return Err(Rejection::new(Code::BodyBroken, error.to_string())),
    };
    Ok(())
}

/// The first chunk that isn't empty.
async fn first_chunk(body: &mut Body) -> Option<Result<Bytes, BodyError>> {
    loop {
        match body.next().await {
            Some(Ok(chunk)) if chunk.is_empty() => {}
            next => return next,
        }
    }
}
