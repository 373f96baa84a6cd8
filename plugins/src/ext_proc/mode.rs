//! Which parts of a request and of its response a processor gets.

use octelium_api::core::service::spec::config::http::plugin::ext_proc::{
    ProcessingMode,
    processing_mode::{BodySendMode, HeaderSendMode},
};

use super::{
    Failure,
    proto::{self, BodyMode, HeaderMode},
};

/// One of the two HTTP messages. The number is an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Request = 0,
    Response = 1,
}

/// A part of an HTTP message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Headers,
    Body,
    Trailers,
}

/// What is sent of one HTTP message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mode {
    pub headers: bool,
    pub body: BodyMode,
    pub trailers: bool,
}

impl Mode {
    pub const NOTHING: Self = Self { headers: false, body: BodyMode::None, trailers: false };

    fn compile(headers: HeaderSendMode, body: BodySendMode, trailers: HeaderSendMode) -> Self {
        let body = match body {
            BodySendMode::Unset | BodySendMode::None => BodyMode::None,
            BodySendMode::Buffered => BodyMode::Buffered,
            BodySendMode::Streamed => BodyMode::Streamed,
            BodySendMode::FullDuplexStreamed => BodyMode::FullDuplex,
        };
        Self::new(headers != HeaderSendMode::Skip, body, trailers == HeaderSendMode::Send)
    }

    fn new(headers: bool, body: BodyMode, trailers: bool) -> Self {
        Self { headers, body, trailers: trailers || body == BodyMode::FullDuplex }
    }

    /// Whether anything after the headers is sent.
    pub fn reads_body(self) -> bool {
        self.body != BodyMode::None || self.trailers
    }

    /// A mode for headers or trailers that isn't set stays as it is. One for the body is always set: its zero is NONE.
    fn overridden(self, headers: i32, body: i32, trailers: i32) -> Option<Self> {
        let sends = |mode: i32, current| {
            HeaderMode::try_from(mode).ok().map(|mode| mode == HeaderMode::Send || mode == HeaderMode::Unset && current)
        };
        Some(Self::new(sends(headers, self.headers)?, body.try_into().ok()?, sends(trailers, self.trailers)?))
    }
}

/// The modes of both directions.
#[derive(Debug, Clone, Copy)]
pub struct Modes {
    pub request: Mode,
    pub response: Mode,
}

impl Modes {
    pub fn compile(block: &ProcessingMode) -> Self {
        Self {
            request: Mode::compile(
                block.request_header_mode(),
                block.request_body_mode(),
                block.request_trailer_mode(),
            ),
            response: Mode::compile(
                block.response_header_mode(),
                block.response_body_mode(),
                block.response_trailer_mode(),
            ),
        }
    }

    pub fn of(self, direction: Direction) -> Mode {
        match direction {
            Direction::Request => self.request,
            Direction::Response => self.response,
        }
    }

    /// The modes after a processor's `mode_override`.
    pub fn overridden(self, by: &proto::ProcessingMode) -> Result<Self, Failure> {
        let request = self.request.overridden(HeaderMode::Unset.into(), by.request_body_mode, by.request_trailer_mode);
        let response =
            self.response.overridden(by.response_header_mode, by.response_body_mode, by.response_trailer_mode);
        let modes = request.zip(response).map(|(request, response)| Self { request, response });
        modes.ok_or(Failure::new("the processor's mode_override names a mode that isn't supported"))
    }
}
