//! The flow-control window that the gateway gives its peer, for a stream or a connection (RFC 9113 §5.2).

pub(crate) struct ReceiveWindow {
    /// Bytes that the peer may still send.
    open: u32,
    /// Bytes that were used, and for which the peer has no new window yet.
    released: u32,
}

impl ReceiveWindow {
    pub(crate) fn new(bytes: u32) -> Self {
        Self { open: bytes, released: 0 }
    }

    /// Accounts for a DATA frame. False if the peer had no window for it.
    pub(crate) fn take(&mut self, bytes: u32) -> bool {
        self.open.checked_sub(bytes).map(|open| self.open = open).is_some()
    }

    /// Releases bytes, and returns the increment of a WINDOW_UPDATE if one is due. The less window the peer has left, the
    /// sooner that is.
    pub(crate) fn release(&mut self, bytes: u32) -> Option<u32> {
        self.released += bytes;
        if self.released <= self.open / 2 {
            return None;
        }
        self.open += self.released;
        Some(std::mem::take(&mut self.released))
    }

    /// Adds window that the caller announces itself.
    pub(crate) fn widen(&mut self, bytes: u32) {
        self.open += bytes;
    }
}
