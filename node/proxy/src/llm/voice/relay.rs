//! Passes a conversation's messages between the caller and the provider, in the task of the caller's connection.
//!
//! Each direction reads a message only when the one before is written, so a slow reader slows its sender down.

use std::{
    future::poll_fn,
    pin::pin,
    task::{Context, Poll},
    time::Duration,
};

use octelium_http::{Response, TimeLimit};
use octelium_http1::{Switched, Takeover, TunnelTimeouts, shared::Timer};
use octelium_llm::Protocol;
use tokio::time::{Instant, timeout};

use super::{
    close::{self, Ending},
    conversation::{Conversation, Opened, Opening, Verdict},
    socket::{Message, Side, Socket},
};
use crate::{
    decision::in_flight, exchange::Exchange, inbound::body::Reserver, llm::meter::UPDATE_INTERVAL, respond::Code,
    response_guard::ResponseGuard,
};

/// The time for Gemini's first message, before which no rule has decided.
const SETUP_WITHIN: Duration = Duration::from_secs(10);

/// Makes the conversation follow `response`, which is a 101.
pub(in crate::llm) fn take_over(opening: Opening, mut guard: ResponseGuard, mut response: Response) -> Response {
    guard.switch_protocols();
    let takeover = Takeover(Box::new(move |stream, timeouts| Box::pin(serve(guard, opening, stream, timeouts))));
    response.upgrade = Some(Box::new(takeover));
    response
}

async fn serve(mut guard: ResponseGuard, opening: Opening, stream: Switched, timeouts: TunnelTimeouts) {
    let bytes_max = opening.message_bytes_max;
    let reserver = Reserver::of(&guard.exchange().request);
    let mut caller = Socket::new(Side::Caller, stream, bytes_max, reserver.clone());

    // The beginning and the end are boxed, so that a conversation holds no room for them.
    match Box::pin(open(opening, guard.exchange(), &mut caller)).await {
        Ok(Opened { mut conversation, provider, first }) => {
            guard.open_stream();
            let idle_timeout = provider.idle.map_or(timeouts.idle_timeout, TimeLimit::time);
            let mut provider = Socket::new(Side::Provider, provider, bytes_max, reserver);
            first.into_iter().for_each(|payload| provider.send(Message::text(payload)));

            let mut relay = Relay {
                outer: guard.exchange(),
                conversation: &mut conversation,
                caller: &mut caller,
                provider: &mut provider,
                last_sender: Side::Caller,
                has_unsent_refusal: false,
                timer: Timer::default(),
                write_timeout: timeouts.write_timeout,
                idle_timeout,
                read_bytes: 0,
                idle_since: Instant::now(),
            };
            let ending = loop {
                if let Err(ending) = relay.step().await {
                    break ending;
                }
            };
            Box::pin(close::both(ending, &mut guard, &mut caller, provider, conversation)).await;
        }
        Err(ending) => {
            ending.announce(&mut guard, &mut caller);
            ending.hang_up(&mut caller).await;
        }
    }

    guard.summary().body_bytes = caller.written_bytes;
    guard.exchange().outcome.received_bytes = caller.read_bytes;
}

async fn open(opening: Opening, outer: &mut Exchange, caller: &mut Socket) -> Result<Opened, Ending> {
    let mut setup = None;
    if opening.protocol == Protocol::Gemini {
        let Ok(read) = in_flight::or_revoked(outer, pin!(timeout(SETUP_WITHIN, caller.next()))).await? else {
            let sentence = format!("Send `setup` within {} seconds of connecting.", SETUP_WITHIN.as_secs());
            return Err(Ending::told(Code::RequestTimeout, sentence));
        };
        setup = Some(read.map_err(|error| Ending::of(Side::Caller, error))?.payload);
    }
    Ok(opening.open(outer, setup).await?)
}

struct Relay<'a> {
    outer: &'a mut Exchange,
    conversation: &'a mut Conversation,
    caller: &'a mut Socket,
    provider: &'a mut Socket,
    /// The other side is read first, so that neither can starve the other.
    last_sender: Side,
    /// A caller that doesn't read its refusals must not make more of them.
    has_unsent_refusal: bool,
    /// All time limits are checked at its ticks, so that a message costs no timer.
    timer: Timer,
    write_timeout: Duration,
    idle_timeout: Duration,
    /// What both sides had sent at the last tick.
    read_bytes: u64,
    idle_since: Instant,
}

enum Event {
    Message(Side, Message),
    Tick,
}

impl Relay<'_> {
    async fn step(&mut self) -> Result<(), Ending> {
        match poll_fn(|cx| self.poll_event(cx)).await? {
            Event::Message(Side::Caller, Message { kind, payload }) => {
                match self.conversation.on_caller(self.outer, &payload).await? {
                    Verdict::Pass(edited) => {
                        self.send_update();
                        self.provider.send(Message { kind, payload: edited.unwrap_or(payload) });
                    }
                    Verdict::Refuse(Some(event)) => {
                        self.caller.send(Message::text(event));
                        self.has_unsent_refusal = true;
                    }
                    Verdict::Refuse(None) => {}
                }
            }
            Event::Message(Side::Provider, Message { kind, payload }) => {
                let edited = self.conversation.on_provider(self.outer, &payload).await?;
                self.caller.send(Message { kind, payload: edited.unwrap_or(payload) });
                if self.conversation.needs_reservation() {
                    // The end of a response doesn't wait for the next one's budget.
                    poll_fn(|cx| Poll::Ready(self.caller.flush(cx))).await;
                    self.conversation.reserve(self.outer).await?;
                }
            }
            Event::Tick => {
                self.check_time_limits()?;
                Box::pin(self.conversation.tick(self.outer)).await?;
            }
        }
        self.send_update();
        Ok(())
    }

    fn send_update(&mut self) {
        if let Some(update) = self.conversation.take_update() {
            self.provider.send(Message::text(update));
        }
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Result<Event, Ending>> {
        if let (Some(guard), watched, _) = self.outer.guarded()
            && let Poll::Ready(rejection) = guard.poll_revoked(watched, cx)
        {
            return Poll::Ready(Err(rejection.into()));
        }

        let is_provider_flushed = self.provider.flush(cx);
        let may_read_provider = self.caller.flush(cx);
        self.has_unsent_refusal &= !may_read_provider;
        let may_read_caller = is_provider_flushed && !self.has_unsent_refusal;
        if self.timer.poll_after(UPDATE_INTERVAL, cx).is_ready() {
            self.timer.clear();
            return Poll::Ready(Ok(Event::Tick));
        }

        let mut senders =
            [may_read_caller.then_some(&mut *self.caller), may_read_provider.then_some(&mut *self.provider)];
        if self.last_sender == Side::Caller {
            senders.reverse();
        }
        for sender in senders.into_iter().flatten() {
            if let Poll::Ready(read) = sender.poll_message(cx) {
                let message = read.map_err(|error| Ending::of(sender.side, error))?;
                self.last_sender = sender.side;
                return Poll::Ready(Ok(Event::Message(sender.side, message)));
            }
        }
        Poll::Pending
    }

    fn check_time_limits(&mut self) -> Result<(), Ending> {
        for socket in [&*self.caller, &*self.provider] {
            socket.check_progress(self.write_timeout).map_err(|error| Ending::of(socket.side, error))?;
        }

        let read_bytes = self.caller.read_bytes + self.provider.read_bytes;
        if std::mem::replace(&mut self.read_bytes, read_bytes) != read_bytes {
            self.idle_since = Instant::now();
        } else if self.idle_since.elapsed() >= self.idle_timeout {
            let sentence = format!("The WebSocket was silent for {:?}. Send pings to keep it open.", self.idle_timeout);
            return Err(Ending::told(Code::RequestTimeout, sentence));
        }
        Ok(())
    }
}
