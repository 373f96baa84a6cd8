//! How an approval names a push of git.

use crate::user::approval::Call;

/// The `operation` of a push.
pub const PUSH: &str = "git push";

/// Whether `summary` and `content` are the gateway's description of a push. They are text, which older nodes and clients show too.
pub fn is_push(call: &Call) -> bool {
    call.operation == PUSH
}
