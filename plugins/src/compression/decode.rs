//! Decodes a whole body. Time and memory depend on the limit, not on what the body claims.

use std::io::{self, Read};

use bytes::Bytes;
use flate2::bufread::{MultiGzDecoder, ZlibDecoder};
use octelium_http::{
    Code, Rejection,
    occupancy::{Occupancy, WhenFull},
};
use tokio::sync::Semaphore;

use super::Coding;
use crate::{BufferError, Reservation, buffer};

/// zstd in HTTP has a window of at most 8 MiB (RFC 9659).
const ZSTD_WINDOW_LOG_MAX: u32 = 23;
/// The first seven bits of a Brotli stream with a window of up to 1 GiB, an extension that RFC 7932 doesn't have.
const BROTLI_LARGE_WINDOW: u8 = 0x11;
/// Bytes that are decoded before more memory is reserved.
const STEP_BYTES: usize = 64 << 10;

/// Bodies that the process decodes at once. Each decoder may have a window of 16 MiB.
static DECODERS: Semaphore = Semaphore::const_new(DECODERS_MAX);
const DECODERS_MAX: usize = 4;

/// Decodes `bytes` on another thread: few of them can be much work. The result keeps the reservation.
///
/// # Errors
/// If they aren't of this coding, if the result is above `bytes_max`, or if the node has no room for it.
pub async fn decode(
    coding: Coding,
    bytes: Bytes,
    bytes_max: usize,
    reservation: Box<dyn Reservation>,
) -> Result<Bytes, Rejection> {
    if bytes.is_empty() {
        return Ok(bytes);
    }
    let permit = DECODERS.acquire().await;
    let decoding = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        read(coding, &bytes, bytes_max.min(reservation.bytes_max()), reservation)
    });
    decoding.await.map_err(|error| Rejection::new(Code::Overloaded, error.to_string()))?
}

fn read(
    coding: Coding,
    bytes: &[u8],
    bytes_max: usize,
    mut reservation: Box<dyn Reservation>,
) -> Result<Bytes, Rejection> {
    let damaged = |error| Rejection::new(Code::BodyEncoded, format!("the body isn't valid {}: {error}", coding.name()));
    let mut decoder = decoder(coding, bytes).map_err(damaged)?;
    let mut plain = Vec::new();
    while decoder.by_ref().take(STEP_BYTES as u64).read_to_end(&mut plain).map_err(damaged)? > 0 {
        if plain.len() > bytes_max {
            return Err(BufferError::TooLarge(bytes_max).into());
        }
        if !reservation.resize(plain.len()) {
            return Err(BufferError::Full.into());
        }
    }
    plain.shrink_to_fit();
    Ok(buffer::counted(plain.into(), reservation)?)
}

fn decoder(coding: Coding, bytes: &[u8]) -> io::Result<Box<dyn Read + '_>> {
    Ok(match coding {
        Coding::Gzip => Box::new(MultiGzDecoder::new(bytes)),
        Coding::Deflate => Box::new(ZlibDecoder::new(bytes)),
        Coding::Brotli if bytes.first().is_some_and(|first| first & 0x7f == BROTLI_LARGE_WINDOW) => {
            return Err(io::Error::other("its window is above 16 MiB"));
        }
        Coding::Brotli => Box::new(brotli::Decompressor::new(bytes, 4096)),
        Coding::Zstd => {
            let mut decoder = zstd::Decoder::with_buffer(bytes)?;
            decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
            Box::new(decoder)
        }
    })
}

/// How many of the node's decoders work.
pub fn occupancy() -> Occupancy {
    Occupancy::from_free("decoders", WhenFull::Wait, DECODERS.available_permits(), DECODERS_MAX)
}
