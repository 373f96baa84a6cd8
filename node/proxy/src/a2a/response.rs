//! Reads an agent's whole response, and gives the caller a copy with its own IDs, or a card with the gateway's address.

use std::pin::pin;

use bytes::Bytes;
use http::{HeaderValue, StatusCode, header};
use octelium_a2a::{
    Fault, IdKind, Ids, Method, Request,
    card::{self, Gateway},
    response::Summary,
};
use octelium_http::{Body, Headers, Response};
use octelium_plugins::{BufferError, buffer};

use super::{Call, JSON, MESSAGE_BYTES_MAX, advise, counted, ids::OwnedIds};
use crate::{
    decision::in_flight,
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
};

const CARD_BYTES_MAX: usize = 1 << 20;
/// Headers that describe the agent's own bytes.
const OF_ORIGINAL: [&str; 7] =
    ["content-length", "etag", "last-modified", "content-digest", "repr-digest", "digest", "content-md5"];

pub(super) async fn seal(
    call: &Call,
    exchange: &mut Exchange,
    request: &Request,
    mut ids: OwnedIds,
    response: &mut Response,
) -> Result<(), Rejection> {
    let bytes = read(exchange, response, MESSAGE_BYTES_MAX).await?;
    let listed = (request.method == Method::ListTasks).then(|| {
        let shown = request.shown(IdKind::Context).unwrap_or_default();
        ids.open(IdKind::Context, &shown).unwrap_or_default().to_owned()
    });
    let sealing = move |bytes: &[u8]| {
        let mut summary = Summary::default();
        octelium_a2a::response::seal(bytes, listed.as_deref(), &mut ids, &mut summary).map(|sealed| (sealed, summary))
    };

    match body::offload(exchange.request.owner(), &bytes, sealing).await? {
        Ok((sealed, summary)) => {
            // Some agents give their own errors a status too, such as 404 for a task.
            if summary.error_code.is_none() {
                check_path(call, response.status)?;
            }
            call.summary.replace(summary);
            replace(exchange, response, sealed)
        }
        Err(fault) if response.status.is_success() => Err(malformed(&response.headers, &fault)),
        Err(_) => check_path(call, response.status),
    }
}

pub(super) async fn rewrite_card(
    call: &Call,
    exchange: &mut Exchange,
    gateway: &Gateway<'_>,
    response: &mut Response,
) -> Result<(), Rejection> {
    if !response.status.is_success() {
        return check_path(call, response.status);
    }

    let bytes = read(exchange, response, CARD_BYTES_MAX).await?;
    let card = if call.is_card { card::rewrite(&bytes, gateway) } else { card::rewrite_response(&bytes, gateway) };
    let card = card.map_err(|fault| malformed(&response.headers, &fault))?;

    response.headers.insert(&header::CONTENT_TYPE, &HeaderValue::from_static(JSON));
    response.headers.insert(&header::CACHE_CONTROL, &HeaderValue::from_static("private"));
    replace(exchange, response, card)
}

async fn read(exchange: &mut Exchange, response: &mut Response, bytes_max: usize) -> Result<Bytes, Rejection> {
    if let Some(bytes) = response.body.as_whole().filter(|bytes| bytes.len() <= bytes_max) {
        return Ok(bytes);
    }

    let reservation = body::reserve_answer(&exchange.request);
    let reading = pin!(buffer::whole(&mut response.body, bytes_max, || reservation));
    in_flight::or_revoked(exchange, reading).await?.map_err(|error| {
        let code = match error {
            BufferError::TooLarge(_) => Code::UpstreamMalformed,
            BufferError::Full => Code::Overloaded,
            BufferError::Broken(error) => error.code_in_response(),
        };
        Rejection::new(code, format!("the agent's response: {error}"))
    })
}

/// Refuses a status which says that the agent isn't at this path. A caller who followed a redirect would leave the gateway.
fn check_path(call: &Call, status: StatusCode) -> Result<(), Rejection> {
    if !matches!(status.as_u16(), ..200 | 300..400 | 404 | 405) {
        return Ok(());
    }
    let field = if call.is_card { "cardPath" } else { "endpoint" };
    let advice = format!("The agent responded with {status}. The Service's owner should check `http.a2a.{field}`.");
    let cause = format!("{advice} It is `{}`.", call.upstream_path());
    Err(Rejection { cause, ..advise(Code::UpstreamFailed, &advice) })
}

fn malformed(headers: &Headers, fault: &Fault) -> Rejection {
    check_encoding(headers).err().unwrap_or_else(|| advise(Code::UpstreamMalformed, &fault.message))
}

pub(super) fn check_encoding(headers: &Headers) -> Result<(), Rejection> {
    match headers.get("content-encoding") {
        None | Some(b"identity") => Ok(()),
        Some(_) => Err(advise(Code::UpstreamMalformed, "the agent has compressed its response unasked")),
    }
}

fn replace(exchange: &Exchange, response: &mut Response, copy: Vec<u8>) -> Result<(), Rejection> {
    set_body(response, Body::full(counted(copy.into(), || body::reserve_answer(&exchange.request))?));
    Ok(())
}

pub(super) fn set_body(response: &mut Response, body: Body) {
    for name in OF_ORIGINAL {
        response.headers.remove(name);
    }
    response.body = body;
}
