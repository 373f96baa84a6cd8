//! Compresses a body while it streams.

use std::{
    io::{self, Write},
    task::{Context, Poll},
};

use bytes::Bytes;
use flate2::write::GzEncoder;
use http::HeaderMap;
use octelium_http::{Body, BodyError, Source};

use super::Coding;
use crate::Reservation;

/// Levels for responses that are compressed anew each time: higher ones cost several times the time for a few percent.
const GZIP_LEVEL: u32 = 4;
const BROTLI_QUALITY: u32 = 3;
const ZSTD_LEVEL: i32 = 1;
/// The window of Brotli and zstd: 128 KiB.
const WINDOW_LOG: u32 = 17;
/// What an encoder is counted as in the node's memory for bodies.
const ENCODER_BYTES: usize = 1 << 20;
/// Bytes that are compressed before the worker's other requests get their turn.
const TURN_BYTES: usize = 32 << 10;

enum Encoder {
    Gzip(Box<GzEncoder<Vec<u8>>>),
    Brotli(Box<brotli::CompressorWriter<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    fn new(coding: Coding) -> Option<Self> {
        Some(match coding {
            Coding::Gzip => Self::Gzip(Box::new(GzEncoder::new(Vec::new(), flate2::Compression::new(GZIP_LEVEL)))),
            Coding::Brotli => {
                Self::Brotli(Box::new(brotli::CompressorWriter::new(Vec::new(), 4096, BROTLI_QUALITY, WINDOW_LOG)))
            }
            Coding::Zstd => {
                let mut encoder = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL).ok()?;
                encoder.window_log(WINDOW_LOG).ok()?;
                Self::Zstd(encoder)
            }
            Coding::Deflate => return None,
        })
    }

    fn input(&mut self) -> &mut dyn Write {
        match self {
            Self::Gzip(encoder) => encoder,
            Self::Brotli(encoder) => encoder,
            Self::Zstd(encoder) => encoder,
        }
    }

    fn output(&mut self) -> &mut Vec<u8> {
        match self {
            Self::Gzip(encoder) => encoder.get_mut(),
            Self::Brotli(encoder) => encoder.get_mut(),
            Self::Zstd(encoder) => encoder.get_mut(),
        }
    }

    fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Gzip(encoder) => encoder.finish(),
            Self::Brotli(encoder) => Ok(encoder.into_inner()),
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

/// A body, compressed. Whenever its sender pauses, the caller gets all that was sent so far.
pub(super) struct Encoding {
    body: Body,
    /// What is left of the last piece.
    piece: Bytes,
    /// `None` after the end.
    encoder: Option<Encoder>,
    is_flushed: bool,
    /// Bytes that were compressed since the task last gave way.
    turn_bytes: usize,
    _reservation: Box<dyn Reservation>,
}

impl Encoding {
    /// Takes `body`, if there is room for an encoder.
    pub(super) fn new(coding: Coding, body: &mut Body, mut reservation: Box<dyn Reservation>) -> Option<Self> {
        // Compression can be left out and the buffering of bodies can't, so encoders leave room for that.
        let has_room =
            reservation.resize(ENCODER_BYTES + reservation.bytes_max() / 4) && reservation.resize(ENCODER_BYTES);
        let encoder = Some(has_room.then(|| Encoder::new(coding))??);
        let body = std::mem::take(body);
        Some(Self { body, piece: Bytes::new(), encoder, is_flushed: true, turn_bytes: 0, _reservation: reservation })
    }
}

impl Source for Encoding {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        let failed = |error: io::Error| BodyError::Io(error.kind());
        while let Some(encoder) = &mut self.encoder {
            if !encoder.output().is_empty() {
                return Poll::Ready(Some(Ok(std::mem::take(encoder.output()).into())));
            }
            if self.turn_bytes >= TURN_BYTES {
                self.turn_bytes = 0;
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if !self.piece.is_empty() {
                let part = self.piece.split_to(self.piece.len().min(TURN_BYTES));
                encoder.input().write_all(&part).map_err(failed)?;
                self.turn_bytes += part.len();
                self.is_flushed = false;
                continue;
            }
            match self.body.poll_next(cx)? {
                Poll::Ready(Some(piece)) => self.piece = piece,
                Poll::Ready(None) => break,
                Poll::Pending if self.is_flushed => return Poll::Pending,
                Poll::Pending => {
                    encoder.input().flush().map_err(failed)?;
                    self.is_flushed = true;
                }
            }
        }
        Poll::Ready(self.encoder.take().map(|encoder| encoder.finish().map(Bytes::from).map_err(failed)))
    }

    fn take_trailers(&mut self) -> Option<HeaderMap> {
        self.body.take_trailers()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.poll_progress(cx)
    }
}
