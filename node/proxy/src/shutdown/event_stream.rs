//! Ends a subscription to server-sent events in order when the node stops, so that its client reconnects.

use bytes::Bytes;
use octelium_http::{BodyError, Transform};

use crate::respond::Code;

/// The last bytes of the stream so far.
pub(crate) struct EventStream([u8; 3]);

impl Default for EventStream {
    fn default() -> Self {
        Self([b'\n'; 3])
    }
}

impl Transform for EventStream {
    fn piece(&mut self, piece: Bytes, _is_last: bool) -> Result<Bytes, BodyError> {
        for byte in &piece[piece.len().saturating_sub(3)..] {
            self.0 = [self.0[1], self.0[2], *byte];
        }
        Ok(piece)
    }

    fn error(&mut self, error: BodyError) -> Result<Bytes, BodyError> {
        // Half an event must not pass for a whole one.
        let is_between_events = matches!(self.0, [_, b'\n', b'\n'] | [_, b'\r', b'\r'] | [b'\n', b'\r', b'\n']);
        match is_between_events && error == BodyError::Interrupted(Code::NodeStopping) {
            true => Ok(Bytes::from_static(b": NODE_STOPPING: this node is stopping, so connect again\n\n")),
            false => Err(error),
        }
    }
}
