//! Takes a request, and later its response, through the processor: headers, body, trailers.

use std::{future::poll_fn, rc::Rc, sync::Arc};

use octelium_http::{Body, Code, Rejection, Response};

use super::{
    Config, Failure, Input,
    attributes::AttributeValues,
    channel::{Channel, Conversation},
    message::HttpMessage,
    mode::{Direction, Mode, Part},
    mutation,
    proto::{BodyMode, CommonResponse, ProcessingMode, ResponseStatus},
    stream::{End, Reply},
    streamed::StreamedBody,
};
use crate::{Answer, Call, Host, Origin, Phase, Responding, ResponseStep, Verdict, buffer};

pub async fn request<H: Host>(
    config: &Arc<Config>,
    input: Input,
    call: &mut Call<'_, H>,
) -> Result<Verdict, Rejection> {
    let Input { metadata, attributes: [mut of_request, mut of_response] } = input;
    of_request.set_id(call);
    of_response.set_id(call);
    let conversation = Rc::new(Conversation::new(config, metadata, call).map_err(|failure| failure.rejection(config))?);
    if let Err(end) = process(Channel::new(&conversation, Direction::Request, of_request), call).await {
        return Ok(conclude(&conversation, end, call)?.map_or(Verdict::Pass, Verdict::Respond));
    }
    if conversation.modes.get().response.body != BodyMode::None {
        call.edits().remove_range()?;
    }
    // A body that is still under way holds the conversation too, and may yet get an immediate response.
    if conversation.modes.get().response != Mode::NOTHING || Rc::strong_count(&conversation) > 1 {
        call.on_response(ProcessResponse { conversation, attributes: of_response });
    }
    Ok(Verdict::Pass)
}

struct ProcessResponse {
    conversation: Rc<Conversation>,
    attributes: AttributeValues,
}

impl ResponseStep for ProcessResponse {
    fn respond<'a>(self: Box<Self>, answer: &'a mut Answer<'_>) -> Responding<'a> {
        let Self { conversation, mut attributes } = *self;
        attributes.set_status(answer.response.status);
        let channel = Channel::new(&conversation, Direction::Response, attributes);
        Box::pin(async move {
            let processed = match channel.check_open() {
                Err(end @ End::Immediate(_)) => Err(end),
                // The request's body has failed with it. The refusal gets the whole cause, for which a body's error has no room.
                Err(end) if answer.origin == Origin::Refusal(Code::ProcessorFailed) => Err(end),
                _ => process(channel, answer).await,
            };
            if let Err(end) = processed
                && let Some(response) = conclude(&conversation, end, answer)?
            {
                (*answer.response, answer.origin) = (response, Origin::Plugin);
            }
            Ok(())
        })
    }
}

/// Ends the stream before its time. Returns the processor's own response, if it gave one.
fn conclude(conversation: &Conversation, end: End, message: &impl HttpMessage) -> Result<Option<Response>, Rejection> {
    conversation.stream.borrow_mut().finish(end.clone());
    let result = match end {
        End::Closed => Ok(None),
        End::Immediate(answer) => mutation::immediate(*answer, conversation.is_grpc, message.reserve()).map(Some),
        End::Failed(failure) => Err(failure),
    };
    result.map_err(|failure| failure.rejection(&conversation.config))
}

/// Does all that must be done before the message's head goes on, and wraps its body for the rest.
async fn process(mut channel: Channel, message: &mut impl HttpMessage) -> Result<(), End> {
    // Over HTTP/2, trailers can follow a body of length 0.
    let has_body = !message.body().is_end() || message.body().awaits_end();
    let mut is_replaced = false;
    if channel.mode().headers {
        channel.send_headers(Part::Headers, !has_body, |out| message.encode_headers(out));
        if has_body && channel.mode().body == BodyMode::FullDuplex {
            return Box::pin(full_duplex(channel, message)).await;
        }
        let Reply { common, mode_override, .. } = channel.reply().await?;
        override_modes(&channel.conversation, mode_override)?;
        is_replaced = apply_to_headers(common, message)?;
    }
    let mode = channel.mode();
    if message.is_upgrade() && mode.body != BodyMode::None {
        channel.check_open()?;
        return Err(
            Failure::new("a WebSocket has no body for the processor; exclude it by the plugin's condition").into()
        );
    }
    if is_replaced || !has_body || !mode.reads_body() {
        return Ok(());
    }
    channel.check_open()?;
    if mode.body == BodyMode::Buffered && !Box::pin(buffered(&mut channel, message)).await? {
        return Ok(());
    }
    let body = StreamedBody::new(channel, message.take_body());
    message.set_body(Body::from_source(body));
    Ok(())
}

fn override_modes(conversation: &Conversation, mode_override: Option<ProcessingMode>) -> Result<(), Failure> {
    let Conversation { config, modes, .. } = conversation;
    // In full duplex a body doesn't wait for the answer that could change its mode.
    let is_duplex = [modes.get().request.body, modes.get().response.body].contains(&BodyMode::FullDuplex);
    if let Some(mode_override) = mode_override.filter(|_| config.allows_mode_override && !is_duplex) {
        let overridden = modes.get().overridden(&mode_override)?;
        if config.phase == Phase::PreAuth && overridden.request.reads_body() {
            return Err(Failure::new("the processor asked for the request's body in phase PRE_AUTH"));
        }
        modes.set(overridden);
    }
    Ok(())
}

/// Applies the answer to headers. Returns whether it is CONTINUE_AND_REPLACE, after which no more of this message is sent.
fn apply_to_headers(answer: CommonResponse, message: &mut impl HttpMessage) -> Result<bool, Failure> {
    let status =
        ResponseStatus::try_from(answer.status).map_err(|_| Failure::new("the processor's status is unknown"))?;
    mutation::apply(answer.header_mutation, message)?;
    let is_replaced = status == ResponseStatus::ContinueAndReplace;
    if is_replaced
        && !message.is_upgrade()
        && let Some(body) = mutation::new_body(answer.body_mutation.mutation)?
    {
        message.replace_body(buffer::counted(body, message.reserve())?);
    }
    Ok(is_replaced)
}

/// Sends the body as one message. Returns whether trailers are still to be sent.
async fn buffered(channel: &mut Channel, message: &mut impl HttpMessage) -> Result<bool, End> {
    let body = message.buffer().await.map_err(Failure::from)?;
    // A body that was read is bare bytes, unless trailers follow.
    let sends_trailers = channel.mode().trailers && message.body().as_whole().is_none();
    channel.send_body(body, !sends_trailers);
    let answer = channel.reply().await?.common;
    mutation::apply(answer.header_mutation, message)?;
    if let Some(body) = mutation::new_body(answer.body_mutation.mutation)? {
        let body = buffer::counted(body, message.reserve()).map_err(Failure::from)?;
        let mut original = message.take_body();
        while original.next().await.is_some() {}
        message.set_body(Body::with_trailers(body, original.take_trailers()));
    }
    Ok(sends_trailers)
}

/// Sends the body while the answer to the headers is awaited: a processor may want all of it first.
async fn full_duplex<M: HttpMessage>(channel: Channel, message: &mut M) -> Result<(), End> {
    let mut body = StreamedBody::new(channel, message.take_body());
    let result = match poll_fn(|cx| body.poll_reply(cx)).await {
        Ok(Ok(reply)) if reply.common.status != i32::from(ResponseStatus::Continue) => {
            body.stop(Failure::new("in FULL_DUPLEX_STREAMED a processor answers headers with CONTINUE").into())
        }
        Ok(Ok(reply)) => mutation::apply(reply.common.header_mutation, message).map_err(End::from),
        Ok(Err(end)) => body.stop(end),
        Err(error) => Err(Failure { code: M::code_of(error), cause: error.to_string().into() }.into()),
    };
    message.set_body(Body::from_source(body));
    result
}
