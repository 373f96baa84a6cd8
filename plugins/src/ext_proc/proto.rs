//! The messages that a processor sends (`envoy.service.ext_proc.v3`), with the fields that the gateway reads.
//!
//! A [`HeaderMutation`] stays encoded until its size is checked: decoded, a list of empty edits takes fifty times its bytes.

use bytes::Bytes;
use prost::{Enumeration, Message, Oneof};

#[derive(Message)]
pub struct ProcessingResponse {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7")]
    pub response: Option<Kind>,
    #[prost(message, optional, tag = "9")]
    pub mode_override: Option<ProcessingMode>,
    #[prost(message, optional, tag = "10")]
    pub override_message_timeout: Option<prost_types::Duration>,
}

#[derive(Oneof)]
pub enum Kind {
    #[prost(message, tag = "1")]
    RequestHeaders(PartResponse),
    #[prost(message, tag = "2")]
    ResponseHeaders(PartResponse),
    #[prost(message, tag = "3")]
    RequestBody(PartResponse),
    #[prost(message, tag = "4")]
    ResponseBody(PartResponse),
    #[prost(message, tag = "5")]
    RequestTrailers(TrailersResponse),
    #[prost(message, tag = "6")]
    ResponseTrailers(TrailersResponse),
    #[prost(message, tag = "7")]
    Immediate(ImmediateResponse),
}

/// `HeadersResponse` and `BodyResponse`, which have the same form.
#[derive(Message)]
pub struct PartResponse {
    #[prost(message, required, tag = "1")]
    pub response: CommonResponse,
}

#[derive(Message)]
pub struct TrailersResponse {
    #[prost(bytes = "bytes", tag = "1")]
    pub header_mutation: Bytes,
}

#[derive(Message)]
pub struct CommonResponse {
    #[prost(enumeration = "ResponseStatus", tag = "1")]
    pub status: i32,
    #[prost(bytes = "bytes", tag = "2")]
    pub header_mutation: Bytes,
    #[prost(message, required, tag = "3")]
    pub body_mutation: BodyMutation,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub enum ResponseStatus {
    Continue = 0,
    ContinueAndReplace = 1,
}

#[derive(Message)]
pub struct BodyMutation {
    #[prost(oneof = "Mutation", tags = "1, 2, 3")]
    pub mutation: Option<Mutation>,
}

#[derive(Oneof)]
pub enum Mutation {
    #[prost(bytes = "bytes", tag = "1")]
    Body(Bytes),
    #[prost(bool, tag = "2")]
    ClearBody(bool),
    #[prost(message, tag = "3")]
    Streamed(StreamedBodyResponse),
}

#[derive(Message)]
pub struct StreamedBodyResponse {
    #[prost(bytes = "bytes", tag = "1")]
    pub body: Bytes,
    #[prost(bool, tag = "2")]
    pub end_of_stream: bool,
}

#[derive(Clone, Message)]
pub struct ImmediateResponse {
    #[prost(message, required, tag = "1")]
    pub status: Status,
    #[prost(bytes = "bytes", tag = "2")]
    pub headers: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub body: Bytes,
    #[prost(message, optional, tag = "4")]
    pub grpc_status: Option<Status>,
}

/// `HttpStatus` and `GrpcStatus`, which have the same form.
#[derive(Clone, Message)]
pub struct Status {
    #[prost(uint32, tag = "1")]
    pub code: u32,
}

#[derive(Message)]
pub struct HeaderMutation {
    #[prost(message, repeated, tag = "1")]
    pub set_headers: Vec<HeaderValueOption>,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub remove_headers: Vec<Bytes>,
}

#[derive(Message)]
pub struct HeaderValueOption {
    #[prost(message, optional, tag = "1")]
    pub header: Option<HeaderValue>,
    #[prost(message, optional, tag = "2")]
    pub append: Option<bool>,
    #[prost(enumeration = "AppendAction", tag = "3")]
    pub append_action: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub enum AppendAction {
    AppendIfExistsOrAdd = 0,
    AddIfAbsent = 1,
    OverwriteIfExistsOrAdd = 2,
    OverwriteIfExists = 3,
}

#[derive(Message)]
pub struct HeaderValue {
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub raw_value: Bytes,
}

/// Without the mode of the request's headers, which have passed by the time of any override.
#[derive(Message)]
pub struct ProcessingMode {
    #[prost(enumeration = "HeaderMode", tag = "2")]
    pub response_header_mode: i32,
    #[prost(enumeration = "BodyMode", tag = "3")]
    pub request_body_mode: i32,
    #[prost(enumeration = "BodyMode", tag = "4")]
    pub response_body_mode: i32,
    #[prost(enumeration = "HeaderMode", tag = "5")]
    pub request_trailer_mode: i32,
    #[prost(enumeration = "HeaderMode", tag = "6")]
    pub response_trailer_mode: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub enum HeaderMode {
    Unset = 0,
    Send = 1,
    Skip = 2,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Enumeration)]
pub enum BodyMode {
    None = 0,
    Streamed = 1,
    Buffered = 2,
    FullDuplex = 4,
}
