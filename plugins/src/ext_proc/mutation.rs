//! Applies the edits that a processor asks for.

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_http::{Body, Code, Headers, Response};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use prost::Message;

use super::{
    Failure,
    proto::{AppendAction, HeaderMutation, HeaderValueOption, ImmediateResponse, Mutation},
};
use crate::{CheckedHeaders, EditError, Reservation, buffer, edits::EDITED_BYTES_MAX, final_status};

/// Edits in one answer.
const EDITS_MAX: usize = 256;
/// Of a body that becomes a `grpc-message`.
const GRPC_MESSAGE_BYTES_MAX: usize = 1024;
const GRPC_MESSAGE_ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

/// Headers or trailers that a processor edits.
pub trait Editable {
    fn contains(&self, name: &HeaderName) -> bool;

    fn edit(&mut self, name: HeaderName, edit: Edit) -> Result<(), EditError>;

    fn set_pseudo(&mut self, _name: &[u8], _value: &str) -> Result<(), Failure> {
        Err(pseudo_refused())
    }
}

pub enum Edit {
    Set(HeaderValue),
    Append(HeaderValue),
    Remove,
}

impl Editable for Headers {
    fn contains(&self, name: &HeaderName) -> bool {
        self.contains_key(name)
    }

    fn edit(&mut self, name: HeaderName, edit: Edit) -> Result<(), EditError> {
        match edit {
            Edit::Set(value) => CheckedHeaders(self).set(&name, &value),
            Edit::Append(value) => CheckedHeaders(self).append(&name, &value),
            Edit::Remove => CheckedHeaders(self).remove(&name),
        }
    }
}

pub fn refused(cause: &'static str) -> Failure {
    Failure { code: Code::EditRefused, cause: cause.into() }
}

pub fn pseudo_refused() -> Failure {
    refused("of the pseudo-headers a processor can set :method and :path of a request, and :status of a response")
}

/// Applies an encoded `HeaderMutation`: first the removals, then the rest in order.
pub fn apply(encoded: Bytes, target: &mut impl Editable) -> Result<(), Failure> {
    if encoded.len() > EDITED_BYTES_MAX {
        return Err(EditError::TooMuch.into());
    }
    let HeaderMutation { set_headers, remove_headers } =
        HeaderMutation::decode(encoded).map_err(|_| Failure::new("the processor's edits are no HeaderMutation"))?;
    if set_headers.len() + remove_headers.len() > EDITS_MAX {
        return Err(refused("a processor can edit 256 headers in one answer"));
    }
    for name in remove_headers {
        let name = header_name(&name)?;
        if name != header::CONTENT_LENGTH && name != header::TRANSFER_ENCODING {
            target.edit(name, Edit::Remove)?;
        }
    }
    set_headers.into_iter().try_for_each(|option| set(option, target))
}

fn set(
    HeaderValueOption { header, append, append_action }: HeaderValueOption,
    target: &mut impl Editable,
) -> Result<(), Failure> {
    let Some(line) = header else { return Ok(()) };
    let value = if line.raw_value.is_empty() { &line.value } else { &line.raw_value };
    let action =
        AppendAction::try_from(append_action).map_err(|_| Failure::new("the processor's append_action is unknown"))?;
    if line.key.starts_with(b":") {
        return match action {
            AppendAction::AddIfAbsent => Ok(()),
            _ => target.set_pseudo(&line.key, &String::from_utf8_lossy(value)),
        };
    }
    let name = header_name(&line.key)?;
    // Envoy has processors keep it in step with the body. Here the gateway does.
    if name == header::CONTENT_LENGTH {
        return Ok(());
    }
    let value =
        HeaderValue::from_bytes(value.trim_ascii()).map_err(|_| refused("a header's value has a control character"))?;
    let edit = match action {
        AppendAction::AddIfAbsent if target.contains(&name) => return Ok(()),
        AppendAction::OverwriteIfExists if !target.contains(&name) => return Ok(()),
        // This action is also what an edit says that names none. Such an edit replaces, as in Envoy: else the caller's value would stay in front.
        AppendAction::AppendIfExistsOrAdd if append == Some(true) => Edit::Append(value),
        _ => Edit::Set(value),
    };
    Ok(target.edit(name, edit)?)
}

fn header_name(name: &[u8]) -> Result<HeaderName, Failure> {
    if name.starts_with(b":") {
        return Err(pseudo_refused());
    }
    HeaderName::from_bytes(name).map_err(|_| refused("a header's name isn't a token"))
}

/// The bytes that replace a body or a chunk; `None` if it stays.
pub fn new_body(mutation: Option<Mutation>) -> Result<Option<Bytes>, Failure> {
    match mutation {
        None | Some(Mutation::ClearBody(false)) => Ok(None),
        Some(Mutation::ClearBody(true)) => Ok(Some(Bytes::new())),
        Some(Mutation::Body(body)) => Ok(Some(body)),
        Some(Mutation::Streamed(_)) => Err(Failure::new("streamed_response needs the mode FULL_DUPLEX_STREAMED")),
    }
}

/// The response that a processor gives in place of the upstream's. `is_grpc`: whether it answers a gRPC call.
pub fn immediate(
    answer: ImmediateResponse,
    is_grpc: bool,
    reservation: Box<dyn Reservation>,
) -> Result<Response, Failure> {
    let mut response = Response::new(StatusCode::OK);
    if let Some(status) = answer.grpc_status.filter(|_| is_grpc) {
        let message = answer.body[..answer.body.len().min(GRPC_MESSAGE_BYTES_MAX)].trim_ascii();
        let message = percent_encode(message, GRPC_MESSAGE_ESCAPED).flat_map(str::bytes);
        response.headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("application/grpc"));
        response.headers.append("grpc-status", &status.code.into());
        response.headers.append_with(&HeaderName::from_static("grpc-message"), |value| value.extend(message));
    } else {
        let status = u16::try_from(answer.status.code).ok().and_then(|status| final_status(status).ok());
        response.status = status.unwrap_or(StatusCode::FORBIDDEN);
        if !answer.body.is_empty() {
            response.headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("text/plain"));
        }
        response.body = Body::full(buffer::counted(answer.body, reservation)?);
    }
    // The processor has stopped the request. `onError: ALLOW` must not let it pass for a fault in the wording.
    apply(answer.headers, &mut response.headers).map_err(|failure| Failure { code: Code::Denied, ..failure })?;
    Ok(response)
}
