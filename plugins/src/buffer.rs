//! Reads bodies whole, within the node's memory for bodies.

use std::pin::Pin;

use bytes::{Bytes, BytesMut};
use octelium_http::{Body, BodyError, Code, Rejection};

/// A share of the node's memory for bodies, given back when dropped.
pub trait Reservation: Send {
    /// Grows or shrinks the share to `bytes`. Returns whether there is room.
    fn resize(&mut self, bytes: usize) -> bool;

    /// The largest share there is room for if nobody else has one.
    fn bytes_max(&self) -> usize;

    /// What it counts before any byte has arrived.
    fn bytes_min(&self) -> usize {
        0
    }

    /// After [`Self::resize`] has failed: waits for room, and tells whether the share has grown. `None` if it doesn't wait.
    fn wait_for(&mut self, _bytes: usize) -> Option<Pin<Box<dyn Future<Output = bool> + Send + '_>>> {
        None
    }
}

/// Resizes a reservation, and waits for room if it is one that waits. Returns whether there is room.
pub async fn grow(reservation: &mut dyn Reservation, bytes: usize) -> bool {
    if reservation.resize(bytes) {
        return true;
    }
    let Some(waiting) = reservation.wait_for(bytes) else { return false };
    waiting.await
}

/// Why a body wasn't read whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BufferError {
    /// It is above this limit.
    #[error("the body has more than {0} bytes")]
    TooLarge(usize),
    /// The node has no room.
    #[error("the process buffers too many bodies already")]
    Full,
    /// It broke off.
    #[error(transparent)]
    Broken(BodyError),
}

/// For the body of a request.
impl From<BufferError> for Rejection {
    fn from(error: BufferError) -> Self {
        let code = match error {
            BufferError::TooLarge(_) => Code::BodyTooLarge,
            BufferError::Full => Code::Overloaded,
            BufferError::Broken(error) => error.code_in_request(),
        };
        Self::new(code, error.to_string())
    }
}

/// Counts `bytes` against the node's memory until their last clone is dropped.
///
/// # Errors
/// If there is no room.
pub fn counted(bytes: Bytes, mut reservation: Box<dyn Reservation>) -> Result<Bytes, BufferError> {
    if reservation.resize(bytes.len()) { Ok(with_reservation(bytes, reservation)) } else { Err(BufferError::Full) }
}

/// The same as [`counted`], but it waits for room as [`grow`] does.
///
/// # Errors
/// If there is no room.
pub async fn counted_soon(bytes: Bytes, mut reservation: Box<dyn Reservation>) -> Result<Bytes, BufferError> {
    let fits = grow(&mut *reservation, bytes.len()).await;
    fits.then(|| with_reservation(bytes, reservation)).ok_or(BufferError::Full)
}

fn with_reservation(bytes: Bytes, reservation: Box<dyn Reservation>) -> Bytes {
    struct Reserved {
        bytes: Bytes,
        _reservation: Box<dyn Reservation>,
    }
    impl AsRef<[u8]> for Reserved {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Reserved { bytes, _reservation: reservation })
}

/// All bytes of `body`. Whatever happens, cancellation included, `body` yields afterwards what it would have: bytes, trailers and error.
///
/// The reservation grows with what has arrived: a declared length alone takes no room from others.
///
/// # Errors
/// See [`BufferError`].
pub async fn whole(
    body: &mut Body,
    bytes_max: usize,
    reserve: impl FnOnce() -> Box<dyn Reservation>,
) -> Result<Bytes, BufferError> {
    if body.length().is_some_and(|length| length > bytes_max as u64) {
        return Err(BufferError::TooLarge(bytes_max));
    }
    if let Some(bytes) = body.as_whole() {
        return Ok(bytes);
    }
    let mut reading = Reading { body, first: Bytes::new(), all: BytesMut::new(), reservation: None };
    let reservation = reading.reservation.insert(reserve());
    // A larger body would never fit, however often it is sent.
    let bytes_max = bytes_max.min(reservation.bytes_max());
    let mut length = 0;
    while let Some(piece) = reading.body.next().await {
        let piece = piece.inspect_err(|error| *reading.body = Body::failed(*error)).map_err(BufferError::Broken)?;
        // Most bodies are one piece, which needs no copy.
        if length == 0 {
            reading.first = piece;
        } else {
            // Doubling the buffer would copy it again and again. But nothing is allocated ahead of what is counted.
            reading.all.reserve(reservation.bytes_min().min(bytes_max).saturating_sub(reading.all.len()));
            reading.all.extend_from_slice(&std::mem::take(&mut reading.first));
            reading.all.extend_from_slice(&piece);
        }
        length = reading.first.len() + reading.all.len();
        if length > bytes_max {
            return Err(BufferError::TooLarge(bytes_max));
        }
        if !grow(&mut **reservation, length).await {
            return Err(BufferError::Full);
        }
    }
    let bytes = reading.take().unwrap_or_default();
    *reading.body = Body::with_trailers(bytes.clone(), reading.body.take_trailers());
    Ok(bytes)
}

/// A body and what was read of it, which is put back when this is dropped.
struct Reading<'a> {
    body: &'a mut Body,
    first: Bytes,
    all: BytesMut,
    reservation: Option<Box<dyn Reservation>>,
}

impl Reading<'_> {
    fn take(&mut self) -> Option<Bytes> {
        let reservation = self.reservation.take()?;
        let read = if self.all.is_empty() { std::mem::take(&mut self.first) } else { self.all.split().freeze() };
        Some(with_reservation(read, reservation))
    }
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        if let Some(read) = self.take() {
            *self.body = Body::prefixed(read, std::mem::take(self.body));
        }
    }
}
