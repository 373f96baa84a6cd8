//! Carries the bodies of a call between its worker and the control runtime.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{Fuse, LocalBoxFuture},
};
use http::HeaderMap;
use http_body::Frame;
use octelium_http::{Body, BodyError, Source};
use tokio::{sync::mpsc, time::timeout};
use tonic::Status;

/// Moves a call's body while it is polled.
pub type Forwarding = Fuse<LocalBoxFuture<'static, ()>>;

/// A chunk of a call's body; `None` is the end, without which the call has no effect.
type Piece = Result<Option<Bytes>, Status>;

/// Forwards a call's body as fast as it is read at the other end. The end is forwarded only if the caller is still
/// valid then.
pub fn forward(
    mut body: Body,
    within: Duration,
    is_caller_valid: impl Fn() -> bool + 'static,
) -> (tonic::body::Body, Forwarding) {
    let (to, pieces) = mpsc::channel(1);
    let forwarding = async move {
        while let Some(piece) = body.next().await {
            to.send(Ok(Some(piece.ok()?))).await.ok()?;
        }
        let end = if is_caller_valid() { Ok(None) } else { Err(Status::unauthenticated("log in again")) };
        to.send(end).await.ok()
    };
    // However it ends, the call sees that: it is over already, or its body is broken off.
    let forwarding = timeout(within, forwarding).map(drop).boxed_local().fuse();
    (tonic::body::Body::new(CallBody { pieces, is_ended: false }), forwarding)
}

/// A call's body, as the control runtime reads it.
struct CallBody {
    /// If they stop before the end, the call was broken off.
    pieces: mpsc::Receiver<Piece>,
    is_ended: bool,
}

impl http_body::Body for CallBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_ended {
            return Poll::Ready(None);
        }
        let piece = ready!(self.pieces.poll_recv(cx));
        self.is_ended = !matches!(piece, Some(Ok(Some(_))));
        Poll::Ready(match piece {
            Some(Ok(piece)) => piece.map(|piece| Ok(Frame::data(piece))),
            Some(Err(status)) => Some(Err(status)),
            // Not CANCELLED, which tonic takes for the end of a message.
            None => Some(Err(Status::aborted("the call was broken off"))),
        })
    }
}

/// The body of a response. The call's own body may still be forwarded meanwhile.
pub fn of_answer(body: tonic::body::Body, forwarding: Forwarding) -> Body {
    match http_body::Body::is_end_stream(&body) {
        true => Body::empty(),
        false => Body::from_source(AnswerBody { body, forwarding, trailers: None }),
    }
}

struct AnswerBody {
    body: tonic::body::Body,
    forwarding: Forwarding,
    trailers: Option<HeaderMap>,
}

impl Source for AnswerBody {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let _ = self.forwarding.poll_unpin(cx);
        let frame = ready!(http_body::Body::poll_frame(Pin::new(&mut self.body), cx));
        Poll::Ready(match frame.map(|frame| frame.map(Frame::into_data)) {
            None => None,
            Some(Ok(Ok(data))) => Some(Ok(data)),
            Some(Ok(Err(last))) => {
                self.trailers = last.into_trailers().ok();
                None
            }
            Some(Err(_)) => Some(Err(BodyError::Closed)),
        })
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.trailers.take()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        let _ = self.forwarding.poll_unpin(cx);
        Ok(())
    }
}
