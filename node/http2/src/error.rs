//! Why a connection or a stream ends early.

use std::io;

use octelium_http::BodyError;

use crate::flood_guard::Flood;

/// The error code of a RST_STREAM or GOAWAY (RFC 9113 §7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reason(pub(crate) u32);

impl Reason {
    pub(crate) const NO_ERROR: Self = Self(0);
    pub(crate) const PROTOCOL_ERROR: Self = Self(1);
    pub(crate) const INTERNAL_ERROR: Self = Self(2);
    pub(crate) const FLOW_CONTROL_ERROR: Self = Self(3);
    pub(crate) const STREAM_CLOSED: Self = Self(5);
    pub(crate) const FRAME_SIZE_ERROR: Self = Self(6);
    pub(crate) const REFUSED_STREAM: Self = Self(7);
    pub(crate) const CANCEL: Self = Self(8);
    pub(crate) const COMPRESSION_ERROR: Self = Self(9);
    pub(crate) const ENHANCE_YOUR_CALM: Self = Self(11);
    pub(crate) const INADEQUATE_SECURITY: Self = Self(12);
}

/// Why a connection can't go on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionError {
    /// The peer broke the protocol's rules.
    Protocol(Reason, &'static str),
    Flood(Flood),
}

impl ConnectionError {
    pub(crate) const fn protocol(why: &'static str) -> Self {
        Self::Protocol(Reason::PROTOCOL_ERROR, why)
    }

    pub(crate) fn reason(self) -> Reason {
        match self {
            Self::Protocol(reason, _) => reason,
            Self::Flood(_) => Reason::ENHANCE_YOUR_CALM,
        }
    }
}

impl From<Flood> for ConnectionError {
    fn from(flood: Flood) -> Self {
        Self::Flood(flood)
    }
}

/// Why a stream was closed before both of its messages had ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aborted {
    /// This end gave it up.
    Reset,
    /// The peer gave it up.
    PeerReset(Reason),
    /// The peer says that it did nothing with the request (RFC 9113 §8.7).
    Unprocessed,
    /// The peer broke the protocol's rules.
    Malformed,
    /// The connection was lost.
    Io(io::ErrorKind),
}

impl From<Aborted> for BodyError {
    fn from(aborted: Aborted) -> Self {
        match aborted {
            Aborted::Reset | Aborted::Unprocessed => Self::Closed,
            Aborted::PeerReset(Reason(code)) => Self::Reset(code),
            Aborted::Malformed => Self::Framing("the body breaks HTTP/2's rules"),
            Aborted::Io(kind) => Self::Io(kind),
        }
    }
}
