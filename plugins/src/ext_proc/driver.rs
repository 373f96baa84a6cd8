//! The task that moves the bytes of one stream. It outlives the request for a moment, so that the stream ends in order: processors log a reset as an
//! error, and take many for an attack.

use std::{
    cell::RefCell,
    future::poll_fn,
    pin::pin,
    rc::Rc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, StatusCode, header};
use octelium_http::{Body, BodyError, Code, Source};
use tokio::time::timeout;

use super::{
    Config, Deframer, Failure, Opening,
    stream::{End, Stream},
};
use crate::{
    BufferError, Host, Reservation,
    pools::{Account, Pool, Slot},
};

/// How long the processor has to end a stream that the gateway has ended.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// Answers count against the node's memory for bodies beyond this, so that small ones touch no shared counter.
const UNCOUNTED_BYTES: usize = 64 << 10;

pub struct Driver {
    stream: Rc<RefCell<Stream>>,
    opening: Opening,
    reservation: Box<dyn Reservation>,
    timeout_max: Duration,
    slot: Slot,
}

impl Driver {
    /// Nothing is dialled before [`Self::run`].
    pub fn new(stream: Rc<RefCell<Stream>>, config: &Config, host: &impl Host) -> Result<Self, Failure> {
        let slot = Account::of(host.service(), host.team()).try_take(Pool::ProcessorStreams).ok_or(Failure {
            code: Code::Overloaded,
            cause: "the Service has its share of the worker's streams to processors".into(),
        })?;
        let opening = host.call_processor(&config.endpoint, Body::from_source(Outgoing(stream.clone())));
        Ok(Self { stream, opening, reservation: host.reserve(), timeout_max: config.message_timeout_max, slot })
    }

    pub async fn run(self) {
        let stream = self.stream.clone();
        let mut reading = pin!(async {
            let end = self.read().await.map_or_else(End::Failed, |()| End::Closed);
            stream.borrow_mut().finish(end);
        });
        let is_open = poll_fn(|cx| {
            if reading.as_mut().poll(cx).is_ready() {
                return Poll::Ready(false);
            }
            let mut stream = stream.borrow_mut();
            stream.driver.register(cx);
            if stream.is_released || stream.end.is_some() { Poll::Ready(true) } else { Poll::Pending }
        });
        if is_open.await {
            // Dropping the stream resets it.
            timeout(CLOSE_TIMEOUT, reading).await.ok();
        }
    }

    /// Reads the processor's response to its end. Polling it also sends what is in the outbox.
    async fn read(self) -> Result<(), Failure> {
        let Self { stream, opening, mut reservation, timeout_max, slot: _slot } = self;
        let response = opening.await.map_err(|cause| Failure::new(format!("calling the processor: {cause}")))?;
        let (head, mut body) = response.into_parts();
        let is_grpc = head.headers.get(header::CONTENT_TYPE).is_some_and(|found| is_grpc(found.as_bytes()));
        if head.status != StatusCode::OK || !is_grpc {
            return Err(Failure::new(format!("the processor answered {} and not as a gRPC server", head.status)));
        }
        if head.headers.contains_key("grpc-status") {
            return check_status(&head.headers);
        }
        let (mut deframer, mut counted) = (Deframer::default(), 0);
        while let Some(piece) = poll_fn(|cx| poll_piece(&stream, &mut body, cx)).await {
            let mut piece = piece.map_err(|_| Failure::new("the processor's stream broke off"))?;
            let mut stream = stream.borrow_mut();
            while let Some(message) = deframer.next(&mut piece).map_err(Failure::new)? {
                if stream.end.is_some() {
                    return Ok(());
                }
                if let Err(end) = stream.receive(message, timeout_max) {
                    stream.finish(end);
                }
            }
            let bytes = (stream.inbox_bytes + deframer.pending_bytes()).saturating_sub(UNCOUNTED_BYTES);
            if std::mem::replace(&mut counted, bytes) != bytes && !reservation.resize(bytes) {
                return Err(BufferError::Full.into());
            }
        }
        if deframer.pending_bytes() > 0 {
            return Err(Failure::new("the processor's stream ended within a message"));
        }
        check_status(&body.take_trailers().unwrap_or_default())
    }
}

pub fn is_grpc(content_type: &[u8]) -> bool {
    content_type.starts_with(b"application/grpc")
}

fn poll_piece(
    stream: &RefCell<Stream>,
    body: &mut Body,
    cx: &mut Context<'_>,
) -> Poll<Option<Result<Bytes, BodyError>>> {
    if stream.borrow().can_receive() {
        return body.poll_next(cx);
    }
    body.poll_progress(cx)?;
    Poll::Pending
}

/// `grpc-message` stays out of the log: a processor may quote the request in it.
fn check_status(trailers: &HeaderMap) -> Result<(), Failure> {
    match trailers.get("grpc-status").and_then(|status| status.to_str().ok()?.parse::<u32>().ok()) {
        Some(0) => Ok(()),
        Some(status) => Err(Failure::new(format!("the processor ended its stream with gRPC status {status}"))),
        None => Err(Failure::new("the processor ended its stream without a gRPC status")),
    }
}

/// The body of the gRPC request. Only the driver's task polls it, which each change of the stream wakes.
struct Outgoing(Rc<RefCell<Stream>>);

impl Source for Outgoing {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        self.poll_progress(cx)?;
        let mut stream = self.0.borrow_mut();
        match stream.take_outgoing() {
            None if !stream.is_released && stream.end.is_none() => Poll::Pending,
            piece => Poll::Ready(piece.map(Ok)),
        }
    }

    fn poll_progress(&mut self, _: &mut Context<'_>) -> Result<(), BodyError> {
        if self.0.borrow().is_cancelled() { Err(BodyError::Withdrawn) } else { Ok(()) }
    }
}
