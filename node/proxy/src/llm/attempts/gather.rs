//! Reads the responses of a translation that is never streamed: media, or embeddings for which a model needs several requests.
//!
//! They are one attempt. The first request goes alone, so that a target which refuses it gets no others.

use bytes::Bytes;
use futures_util::future::join_all;
use octelium_actors::router::models::Target;
use octelium_http::{Body, Response};
use octelium_llm::{Endpoint, Reading, Usage, json};
use octelium_plugins::{BufferError, buffer};
use octelium_translate::Back;

use super::{
    Attempts,
    receive::{no_room, reading_of, set_type, within_success},
    remove,
    send::REMOVED_FROM_RESPONSE,
};
use crate::{
    exchange::Exchange,
    inbound::body,
    llm::failed::Failed,
    respond::{Code, Rejection},
    upstream::header_rules,
};

const CONCURRENT_MAX: usize = 8;
/// Of all responses together. Titan's for 2,048 texts have about 90 MB.
const BYTES_MAX: usize = 128 << 20;

impl Attempts {
    /// Sends the further requests, and gives the first one's successful `response` the translation of all as its body.
    pub(super) async fn gather(
        &mut self,
        response: &mut Response,
        endpoint: Endpoint,
        back: Back,
    ) -> Result<(), Failed> {
        let further = std::mem::take(&mut self.further);
        let (call, reserver) = (&self.call, &self.incoming.reserver);
        let (mut bytes, first) = self.read_part(response, endpoint, &back).await?;
        let mut sum = first.clone();
        call.meter.0.borrow_mut().whole = sum.clone();
        // A prompt that makes no image isn't tried again.
        let is_refused = first.failure.is_some() || back.makes_images() && first.units.images == 0;
        if !further.is_empty() && !is_refused {
            let concurrent =
                call.meter.borrow().attempts.last().map_or(1, |attempt| concurrency(&attempt.candidate.target));
            let mut list = [b"[", &bytes[..]].concat();
            let mut reservation = reserver.reserve_answer();
            let mut answered = 1_u64;
            for round in further.chunks(concurrent) {
                // If the caller leaves, the images that are under way cost as much as the first.
                round
                    .iter()
                    .filter(|_| back.makes_images())
                    .for_each(|_| add(&mut call.meter.0.borrow_mut().whole, &first));
                let mut failure = None;
                for part in join_all(round.iter().map(|body| self.send_part(body.clone(), endpoint, &back))).await {
                    let Ok((body, reading)) = part.map_err(|failed| failure = Some(failed)) else { continue };
                    add(&mut sum, &reading);
                    answered += 1;
                    let length = list.len() + body.len() + 2;
                    if length <= BYTES_MAX && buffer::grow(&mut *reservation, length).await {
                        list.push(b',');
                        list.extend_from_slice(&body);
                    } else {
                        failure = Some(no_room(BufferError::Full).into());
                    }
                }
                call.meter.0.borrow_mut().whole = sum.clone();
                match failure {
                    // The caller gets the images that it pays for.
                    Some(_) if back.makes_images() => break,
                    Some(failed) => {
                        // Some models report no tokens, and a failure without any is free.
                        let input = (self.plan.prompt.estimate * answered).div_ceil(further.len() as u64 + 1);
                        let estimated = Usage { input, ..Usage::default() };
                        call.meter.0.borrow_mut().whole.usage = sum.usage.or(Some(estimated));
                        return Err(failed);
                    }
                    None => {}
                }
            }
            list.push(b']');
            bytes = buffer::counted_soon(list.into(), reservation).await.map_err(no_room)?;
            // These count only the first request.
            remove(&mut response.headers, &["x-amzn-bedrock-"]);
        }
        set_type(&mut response.headers, back.media_type());
        let translated =
            body::offload(self.exchange.request.owner(), &bytes, move |bytes| back.whole(bytes, &sum)).await?;
        let translated = translated.map_err(|failure| within_success(call, failure))?;
        drop(bytes);
        let translated = buffer::counted_soon(translated.into(), reserver.reserve_answer()).await;
        response.body = Body::full(translated.map_err(no_room)?);
        Ok(())
    }

    async fn send_part(&self, body: Bytes, endpoint: Endpoint, back: &Back) -> Result<(Bytes, Reading), Failed> {
        let Self { call, proxy, route, routes, exchange: first, .. } = self;
        let config = first.outcome.config.as_ref().expect("the request was made for one");
        let mut exchange = Box::new(Exchange::child(first.request.copy(), first.caller.clone()));
        header_rules::switch_config(&mut exchange, route, config)?;
        remove(&mut exchange.request.headers, &["idempotency-key"]);
        exchange.outcome.effects.edits = first.outcome.effects.edits.clone();
        exchange.request.body = Body::full(body);
        let prepared =
            Box::pin(proxy.forwarder.prepare(&mut exchange, route, config, routes, self.reads.headers)).await?;
        let mut response = Box::pin(proxy.forwarder.deliver(&mut exchange, route, routes, prepared)).await?;
        if response.status.is_success() {
            return self.read_part(&mut response, endpoint, back).await;
        }
        if let Some(attempt) = call.meter.0.borrow_mut().attempts.last_mut().filter(|_| !back.makes_images()) {
            attempt.status = Some(response.status.as_u16());
        }
        remove(&mut response.headers, &REMOVED_FROM_RESPONSE);
        header_rules::response(&exchange, &mut response);
        Err(Box::pin(Failed::of_response(response, call, Some(back.clone()), Some(&self.incoming.reserver))).await)
    }

    async fn read_part(
        &self,
        response: &mut Response,
        endpoint: Endpoint,
        back: &Back,
    ) -> Result<(Bytes, Reading), Failed> {
        let mut body = std::mem::take(&mut response.body);
        let bytes =
            buffer::whole(&mut body, BYTES_MAX, || self.incoming.reserver.reserve_answer()).await.map_err(|error| {
                match error {
                    BufferError::Broken(error) => Rejection::new(error.code_in_response(), error.to_string()),
                    error => no_room(error),
                }
            })?;
        let (headers, back) = (response.headers.clone(), back.clone());
        let read = move |bytes: &[u8]| {
            json::check(bytes).ok().filter(|()| json::Json::new(bytes).is_object())?;
            let mut reading = reading_of(endpoint, &headers, bytes);
            back.measure(bytes, &mut reading.units);
            Some(reading)
        };
        let reading = body::offload(self.exchange.request.owner(), &bytes, read).await?;
        let cause = "the response is no JSON object; check the provider's URL";
        Ok((bytes, reading.ok_or_else(|| Rejection::new(Code::UpstreamMalformed, cause))?))
    }
}

/// An attempt has only one of its target's slots.
fn concurrency(target: &Target) -> usize {
    if target.max_concurrent > 0 { 1 } else { CONCURRENT_MAX }
}

fn add(sum: &mut Reading, part: &Reading) {
    sum.units.images += part.units.images;
    let Some(part) = part.usage else { return };
    let Usage { input, cache_read, audio_input, image_input, video_input, output, reasoning, image_output, .. } =
        sum.usage.get_or_insert_default();
    *input += part.input;
    *cache_read += part.cache_read;
    *audio_input += part.audio_input;
    *image_input += part.image_input;
    *video_input += part.video_input;
    *output += part.output;
    *reasoning += part.reasoning;
    *image_output += part.image_output;
}
