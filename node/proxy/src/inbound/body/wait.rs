//! Lets a model call wait briefly for memory. Prompts are large, and each frees its buffer at its first token.

use std::time::Duration;

use octelium_http::{
    memory::{Pressure, SMALL_BYTES_MAX},
    occupancy::{Occupancy, WhenFull},
};
use octelium_plugins::{BufferError, Reservation};
use tokio::time::{Instant, sleep};

use super::{Reserver, SMALL_RESERVATION_BYTES};
use crate::{
    exchange::Request,
    share::{Holding, Owner, Pool},
};

const WAIT_MAX: Duration = Duration::from_secs(5);
/// Waiting calls poll, so that freeing a buffer costs other requests nothing.
pub(super) const RETRY_EVERY: Duration = Duration::from_millis(25);
const WAITING_MAX: usize = 1024;
/// A prompt is read once there is room for it and its translation. Otherwise prompts could fill the memory, and all wait for
/// room for their copies.
const COPIES: usize = 3;
/// The size that is assumed for a prompt without a declared length.
const UNDECLARED_BYTES: usize = 1 << 20;

static WAITING: Pool = Pool::new();

/// A place among the waiting calls.
struct Waiting(Owner, Holding);

impl Drop for Waiting {
    fn drop(&mut self) {
        WAITING.shrink(&mut self.1, self.0, 0);
    }
}

impl Reserver {
    /// A reservation of `bytes`, as soon as there is room.
    pub async fn wait_for(&self, bytes: usize) -> Result<Box<dyn Reservation>, BufferError> {
        let mut reservation = self.reserve();
        let fits = reservation.resize(bytes) || Box::pin(wait(&mut *reservation, self.model.owner, bytes)).await;
        fits.then_some(reservation).ok_or(BufferError::Full)
    }
}

/// Returns whether the reservation has grown to `bytes` in time.
async fn wait(reservation: &mut dyn Reservation, owner: Owner, bytes: usize) -> bool {
    let (mut place, deadline) = (Waiting(owner, Holding::default()), Instant::now() + WAIT_MAX);
    if bytes > reservation.bytes_max() || !WAITING.grow(&mut place.1, owner, 1, WAITING_MAX) {
        return false;
    }
    let is_shed = || bytes > SMALL_RESERVATION_BYTES && Pressure::RefuseLarge.is_reached();
    while Instant::now() < deadline && !is_shed() {
        sleep(RETRY_EVERY).await;
        if reservation.resize(bytes) {
            return true;
        }
    }
    false
}

/// The reservation with which to read a prompt of at most `limit` bytes.
pub(super) async fn for_prompt(
    request: &Request,
    has_session: bool,
    limit: usize,
) -> Result<Box<dyn Reservation>, BufferError> {
    let mut reservation = super::Reservation::of(request);
    let declared = request.body.length().map(|length| usize::try_from(length).unwrap_or(usize::MAX));
    let limit = limit.min(reservation.bytes_max());
    if declared.is_some_and(|length| length > limit) {
        return Err(BufferError::TooLarge(limit));
    }
    let length = declared.unwrap_or(UNDECLARED_BYTES.min(reservation.bytes_max() / 16));
    let wanted = length.saturating_mul(COPIES).min(reservation.bytes_max());
    if !reservation.resize(wanted) {
        let _unread =
            request.permit.as_ref().map(|permit| permit.leave_unread().ok_or(BufferError::Full)).transpose()?;
        // If the time runs out, the prompt alone may still fit.
        Box::pin(wait(&mut reservation, request.owner(), wanted)).await;
        if declared.is_some_and(|length| length > SMALL_BYTES_MAX) && Pressure::RefuseLarge.is_reached() {
            return Err(BufferError::Full);
        }
    }
    // Prompts that arrive together must not fill the memory with parts. But a stranger's mere header takes no room from others.
    let ahead = declared.filter(|_| has_session).unwrap_or(0);
    if reservation.resize(ahead) { Ok(Box::new(AtLeast(reservation, ahead))) } else { Err(BufferError::Full) }
}

/// A reservation that doesn't shrink below a size.
struct AtLeast(super::Reservation, usize);

impl Reservation for AtLeast {
    fn resize(&mut self, bytes: usize) -> bool {
        self.0.resize(bytes.max(self.1))
    }

    fn bytes_max(&self) -> usize {
        self.0.bytes_max()
    }

    fn bytes_min(&self) -> usize {
        self.1
    }
}

pub(super) fn occupancy() -> Occupancy {
    Occupancy::new("buffer_waiters", WhenFull::Refuse, WAITING.used(), WAITING_MAX)
}
