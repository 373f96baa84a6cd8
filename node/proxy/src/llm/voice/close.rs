//! The end of a conversation: what the caller, the provider and the record are told, and the wait for the last usage.

use std::time::Duration;

use octelium_http::Detail;
use octelium_llm::{Protocol, voice::error_event};
use tokio::time::{Instant, timeout, timeout_at};
use tungstenite::protocol::{CloseFrame, frame::coding::CloseCode};

use super::{
    conversation::Conversation,
    socket::{CONTROL_BYTES_MAX, Error, Message, Side, Socket},
};
use crate::{
    exchange::Exchange,
    llm::refusal,
    respond::{Code, Rejection},
    response_guard::ResponseGuard,
};

/// The time for the provider's last usage, and for the caller to take its Close.
const GRACE: Duration = Duration::from_secs(2);
/// The same while the node stops.
const STOPPING_GRACE: Duration = Duration::from_millis(300);
/// The time for the provider to answer our Close.
const ECHO_WITHIN: Duration = Duration::from_millis(300);
/// What a Close holds beside its code.
const REASON_BYTES_MAX: usize = CONTROL_BYTES_MAX - 2;

/// Why a conversation ends.
pub(super) enum Ending {
    Closed(Side, Option<CloseFrame>),
    CallerGone,
    Rejected(Rejection),
}

impl From<Rejection> for Ending {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl Ending {
    pub fn of(side: Side, error: Error) -> Self {
        let code = match (side, &error) {
            (_, Error::Closed(frame)) => return Self::Closed(side, frame.clone()),
            (_, Error::Full) => Code::Overloaded,
            (Side::Caller, Error::Disconnected) => return Self::CallerGone,
            (Side::Caller, Error::Frame(_)) => Code::RequestMalformed,
            (Side::Caller, Error::Utf8) => Code::BodyInvalid,
            (Side::Caller, Error::TooLarge(_)) => Code::BodyTooLarge,
            (Side::Caller, Error::Unfinished | Error::Stalled) => Code::RequestTimeout,
            (Side::Provider, Error::Disconnected) => Code::UpstreamClosed,
            (Side::Provider, Error::Frame(_) | Error::Utf8 | Error::TooLarge(_)) => Code::UpstreamMalformed,
            (Side::Provider, Error::Unfinished | Error::Stalled) => Code::UpstreamTimeout,
        };
        let sender = if side == Side::Caller { "caller" } else { "provider" };
        Self::told(code, format!("The {sender} {error}."))
    }

    /// A rejection whose cause the caller may read.
    pub fn told(code: Code, sentence: String) -> Self {
        Rejection::new(code, sentence.clone()).with_detail(Detail::Advice(sentence)).into()
    }

    fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection.clone()),
            Self::Closed(Side::Provider, Some(frame)) if !matches!(frame.code, CloseCode::Normal | CloseCode::Away) => {
                // Not the reason, which may quote the conversation.
                let cause = format!("the provider closed the WebSocket with code {}", frame.code);
                Some(Rejection::new(Code::UpstreamFailed, cause))
            }
            Self::Closed(..) | Self::CallerGone => None,
        }
    }

    fn grace(&self) -> Duration {
        match self {
            Self::Rejected(Rejection { code: Code::NodeStopping, .. }) => STOPPING_GRACE,
            _ => GRACE,
        }
    }

    /// Notes the ending for the record, and queues the caller's last frames.
    pub fn announce(&self, guard: &mut ResponseGuard, caller: &mut Socket) {
        guard.summary().is_complete = matches!(self, Self::Closed(..));
        guard.exchange().outcome.rejection = self.rejection();
        match self {
            Self::Closed(_, frame) => caller.close(frame.clone()),
            Self::Rejected(rejection) => refuse(rejection, guard.exchange(), caller),
            Self::CallerGone => {}
        }
    }

    /// Ends the caller's connection, for which clients wait after a Close.
    pub async fn hang_up(&self, caller: &mut Socket) {
        timeout(self.grace(), caller.shut_down()).await.ok();
    }
}

fn refuse(rejection: &Rejection, outer: &Exchange, caller: &mut Socket) {
    let Some(call) = outer.request.protocol.llm() else { return };
    let (name, sentence) = refusal::told(call, rejection, outer.request.id);
    let id = outer.request.id.to_string();

    // Gemini has no event for errors, and its SDK would take one for `setupComplete`.
    if call.protocol != Protocol::Gemini {
        caller.send(Message::text(error_event(name, &sentence, &id, None)));
    }

    let mut reason = format!("{}: {sentence}", rejection.code.text());
    if reason.len() > REASON_BYTES_MAX && reason.contains(&id) {
        // Only a whole ID leads to the record.
        let suffix = format!(" ({id})");
        let first_sentence = reason.find(". ").unwrap_or(reason.len());
        reason.truncate(reason.floor_char_boundary(first_sentence.min(REASON_BYTES_MAX - suffix.len())));
        reason.push_str(&suffix);
    }
    caller.close(Some(close_frame(close_code(rejection.code), &reason)));
}

/// OpenAI's SDK may reconnect after `Away`, `Again` and `Error`, and not after the others.
fn close_code(code: Code) -> CloseCode {
    match code {
        Code::NodeStopping => CloseCode::Away,
        Code::RequestMalformed => CloseCode::Protocol,
        Code::BodyInvalid => CloseCode::Invalid,
        Code::BodyTooLarge => CloseCode::Size,
        Code::Overloaded | Code::QueueFull | Code::QueueTimeout | Code::UpstreamRateLimited => CloseCode::Again,
        Code::RequestTimeout => CloseCode::Policy,
        code if code.status().is_server_error() => CloseCode::Error,
        _ => CloseCode::Policy,
    }
}

fn close_frame(code: CloseCode, reason: &str) -> CloseFrame {
    CloseFrame { code, reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].into() }
}

/// Closes both sides at once, so that the caller doesn't wait for the provider.
pub(super) async fn both(
    mut ending: Ending,
    guard: &mut ResponseGuard,
    caller: &mut Socket,
    provider: Socket,
    conversation: Conversation,
) {
    if let Ending::Closed(Side::Provider, Some(frame)) = &mut ending {
        *frame = close_frame(frame.code, &conversation.redact(&frame.reason));
    }
    ending.announce(guard, caller);
    tokio::join!(ending.hang_up(caller), close_provider(&ending, guard.exchange(), provider, conversation));
}

async fn close_provider(ending: &Ending, outer: &mut Exchange, mut provider: Socket, mut conversation: Conversation) {
    let cancellations = conversation.begin_closing(outer.outcome.rejection.as_ref());
    if !matches!(ending, Ending::Closed(Side::Provider, _)) {
        cancellations.into_iter().for_each(|payload| provider.send(Message::text(payload)));
    }
    read_usage(outer, &mut provider, &mut conversation, ending.grace(), Conversation::awaits_usage).await;

    provider.close(match ending {
        Ending::Closed(_, frame) => frame.clone(),
        Ending::CallerGone | Ending::Rejected(_) => Some(close_frame(CloseCode::Away, "")),
    });
    // Whole responses may still wait behind a message that the caller didn't read.
    read_usage(outer, &mut provider, &mut conversation, ECHO_WITHIN, |_| true).await;
}

/// Shows the conversation the provider's messages, which nobody else gets any more.
async fn read_usage(
    outer: &mut Exchange,
    provider: &mut Socket,
    conversation: &mut Conversation,
    within: Duration,
    wants_more: fn(&Conversation) -> bool,
) {
    let deadline = Instant::now() + within;
    while wants_more(conversation)
        && Instant::now() < deadline
        && let Ok(Ok(message)) = timeout_at(deadline, provider.next()).await
    {
        conversation.on_provider(outer, &message.payload).await.ok();
    }
}
