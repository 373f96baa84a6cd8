//! Calls a target by Ollama's own API. Only the bytes on the wire change, so all stages see a standard call.

use bytes::Bytes;
use http::HeaderMap;
use octelium_actors::router::models::Target;
use octelium_api::core::service::spec::config::llm::model_route::Api;
use octelium_http::{Body, BodyError, Response, Transform};
use octelium_llm::Endpoint;
use octelium_plugins::{BufferError, Reservation, buffer};
use octelium_translate::{
    Refused,
    ollama::{
        Route,
        upstream::{Reader, convert},
    },
};

use crate::{
    Now,
    exchange::Request,
    inbound::body::{self, Reserver},
    llm::{
        attempts::receive::set_type,
        outgoing::{Outgoing, unsupported},
        plan::Plan,
    },
    respond::{Code, Rejection},
};

const WHOLE_BYTES_MAX: usize = 64 << 20;
/// Of an unfinished line and a text that may be a call.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The route that the target gets in place of a standard one.
pub(in crate::llm) fn route(target: &Target, endpoint: Endpoint) -> Option<Route> {
    match (target.chosen_api, endpoint) {
        (Api::OllamaChat, Endpoint::ChatCompletions) => Some(Route::Chat),
        (Api::OllamaGenerate, Endpoint::ChatCompletions) => Some(Route::Generate),
        (Api::OllamaChat | Api::OllamaGenerate, Endpoint::Embeddings) => Some(Route::Embed),
        _ => None,
    }
}

/// Converts the request for the plan's first candidate, or says why that can't carry it.
pub(in crate::llm) async fn convert_request(
    outgoing: &mut Outgoing,
    route: Route,
    plan: &Plan,
    request: &Request,
    reserver: &Reserver,
) -> Result<Option<Refused>, Rejection> {
    let target = &plan.candidates[0].target;
    let defaults = target.overrides.apply(Endpoint::ChatCompletions, b"{}").unwrap_or_default();
    let unsupported = unsupported(plan);
    let work = move |body: &[u8]| convert(route, body, &defaults, unsupported);
    let mut converted = match body::offload(request.owner(), &outgoing.body, work).await? {
        Ok(converted) => converted,
        Err(refused) => return Ok(Some(refused)),
    };

    let root = target.api.base.strip_suffix("/v1").unwrap_or(&target.api.base);
    outgoing.edits.set_target([root, converted.path].concat())?;
    // That makes room for the copy.
    outgoing.body = Bytes::new();
    outgoing.body = buffer::counted(converted.body.into(), reserver.reserve())?;
    outgoing.note(converted.dropped);

    converted.reader.id = request.id.to_string();
    converted.reader.created = Now::at(request.started).unix.unsigned_abs();
    outgoing.ollama = Some(Box::new(converted.reader));
    Ok(None)
}

/// Converts a successful response.
pub(in crate::llm) async fn convert_response(
    response: &mut Response,
    reader: Box<Reader>,
    request: &Request,
    reserver: &Reserver,
) -> Result<(), Rejection> {
    let mut own = std::mem::take(&mut response.body);
    if reader.is_stream {
        set_type(&mut response.headers, "text/event-stream");
        response.body = own.transform(Events { reader, reservation: reserver.reserve_answer() });
        return Ok(());
    }

    let whole =
        buffer::whole(&mut own, WHOLE_BYTES_MAX, || reserver.reserve_answer()).await.map_err(|error| match error {
            BufferError::Broken(error) => Rejection::new(error.code_in_response(), error.to_string()),
            BufferError::TooLarge(_) => Rejection::new(Code::UpstreamMalformed, error.to_string()),
            BufferError::Full => error.into(),
        })?;
    let standard = body::offload(request.owner(), &whole, move |whole| reader.whole(whole)).await?;
    drop((whole, own));

    set_type(&mut response.headers, "application/json");
    response.body = Body::full(buffer::counted_soon(standard.into(), reserver.reserve_answer()).await?);
    Ok(())
}

struct Events {
    reader: Box<Reader>,
    reservation: Box<dyn Reservation>,
}

impl Transform for Events {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        let events = self.reader.push(&piece);
        let held = self.reader.held_bytes();
        if held > HELD_BYTES_MAX || !self.reservation.resize(held) {
            return Err(BodyError::Plugin(Code::Overloaded, "no memory is left for translation"));
        }
        Ok(events.into())
    }

    fn end(&mut self, _: &mut Option<HeaderMap>) -> Result<Bytes, BodyError> {
        Ok(self.reader.push(b"\n").into())
    }
}
