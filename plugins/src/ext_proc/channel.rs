//! One direction of a stream: sends the parts of an HTTP message, and waits for the answers within the timeout.

use std::{
    cell::{Cell, RefCell},
    future::poll_fn,
    pin::Pin,
    rc::Rc,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::header;
use tokio::time::{Sleep, sleep};

use super::{
    Config, Failure,
    attributes::AttributeValues,
    deframe::PREFIX_BYTES,
    driver::{Driver, is_grpc},
    encode::Encoder,
    mode::{Direction, Mode, Modes, Part},
    proto::BodyMode,
    stream::{End, Reply, Stream},
};
use crate::{Call, Host, response::Degraded};

/// What both directions share. Dropping it ends the stream.
pub struct Conversation {
    pub config: Arc<Config>,
    pub modes: Cell<Modes>,
    /// With `onError: ALLOW`: where a failure within a body is noted.
    pub excused: Option<Degraded>,
    /// Whether the caller's own request is a gRPC call.
    pub is_grpc: bool,
    pub stream: Rc<RefCell<Stream>>,
    metadata: Vec<u8>,
    /// Started by the first message: a request of which nothing is sent opens no stream.
    driver: Cell<Option<Driver>>,
}

impl Conversation {
    pub fn new<H: Host>(config: &Arc<Config>, metadata: Vec<u8>, call: &Call<'_, H>) -> Result<Self, Failure> {
        let stream = Rc::default();
        Ok(Self {
            config: config.clone(),
            modes: Cell::new(config.modes),
            excused: call.allows_errors().then(|| call.effects.steps.degraded().clone()),
            is_grpc: call.host.received().headers.get(header::CONTENT_TYPE).is_some_and(is_grpc),
            driver: Cell::new(Some(Driver::new(Rc::clone(&stream), config, &call.host)?)),
            stream,
            metadata,
        })
    }
}

impl Drop for Conversation {
    fn drop(&mut self) {
        let mut stream = self.stream.borrow_mut();
        stream.is_released = true;
        stream.driver.wake();
    }
}

pub struct Channel {
    pub conversation: Rc<Conversation>,
    /// Sent with the first message.
    attributes: AttributeValues,
    direction: Direction,
    /// The running timeout, and whether it is one that the processor asked for.
    timer: Option<(Pin<Box<Sleep>>, bool)>,
}

impl Channel {
    pub fn new(conversation: &Rc<Conversation>, direction: Direction, attributes: AttributeValues) -> Self {
        Self { conversation: conversation.clone(), attributes, direction, timer: None }
    }

    pub fn mode(&self) -> Mode {
        self.conversation.modes.get().of(self.direction)
    }

    /// Sends headers or trailers.
    pub fn send_headers(&mut self, part: Part, is_end: bool, lines: impl FnOnce(&mut Encoder)) {
        self.send(part, Bytes::new(), |out, direction| out.headers(direction, part, is_end, lines));
    }

    pub fn send_body(&mut self, body: Bytes, is_end: bool) {
        let length = body.len();
        self.send(Part::Body, body, |out, direction| out.body(direction, is_end, length));
    }

    /// Sends a message that ends with `tail`.
    fn send(&mut self, part: Part, tail: Bytes, write: impl FnOnce(&mut Encoder, Direction)) {
        let Conversation { stream, metadata, driver, modes, .. } = &*self.conversation;
        let mut out = Encoder(Vec::with_capacity(metadata.len() + 1024));
        out.0.extend_from_slice(&[0; PREFIX_BYTES]);
        out.0.extend_from_slice(metadata);
        std::mem::take(&mut self.attributes).encode(&mut out);
        if let Some(driver) = driver.take() {
            out.protocol_config(modes.get());
            tokio::task::spawn_local(driver.run());
        }
        write(&mut out, self.direction);
        let length = u32::try_from(out.0.len() - PREFIX_BYTES + tail.len()).expect("bodies and headers are bounded");
        out.0[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
        let is_duplex = part == Part::Body && self.mode().body == BodyMode::FullDuplex;
        if is_duplex {
            // A processor that takes the body is at work, even if it doesn't answer yet.
            self.timer = None;
        }
        stream.borrow_mut().send(self.direction, part, is_duplex, [out.0.into(), tail]);
    }

    /// Whether there is room for another chunk. A task that waits in [`Self::poll_reply`] is woken when there is again.
    pub fn can_send(&self) -> bool {
        self.conversation.stream.borrow().can_send()
    }

    /// Fails if the stream has ended, and so nothing is worth sending.
    pub fn check_open(&self) -> Result<(), End> {
        self.conversation.stream.borrow().end.clone().map_or(Ok(()), Err)
    }

    /// The next answer. The stream has checked that it is the one that is due.
    pub fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<Result<Reply, End>> {
        let reply = self.conversation.stream.borrow_mut().take_reply(self.direction);
        if let Some(reply) = reply {
            self.timer = None;
            return Poll::Ready(Ok(reply));
        }
        self.check_open()?;
        self.conversation.stream.borrow_mut().inbox(self.direction).reader.register(cx);
        Poll::Pending
    }

    /// Runs the timeout, which starts when this is first called after an answer.
    pub fn poll_timeout(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        let extension = self.conversation.stream.borrow_mut().inbox(self.direction).extension;
        self.timer.take_if(|(_, is_extended)| *is_extended != extension.is_some());
        let timeout = extension.unwrap_or(self.conversation.config.message_timeout);
        let (timer, _) = self.timer.get_or_insert_with(|| (Box::pin(sleep(timeout)), extension.is_some()));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Failure::new("the processor didn't answer within messageTimeout").into())
    }

    pub async fn reply(&mut self) -> Result<Reply, End> {
        poll_fn(|cx| match self.poll_reply(cx) {
            Poll::Pending => self.poll_timeout(cx).map(Err),
            ready => ready,
        })
        .await
    }
}

#[cfg(test)]
mod tests;
