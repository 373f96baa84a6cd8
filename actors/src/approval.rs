//! What the request path asks the control plane about a request that rules allow only with a person's approval.

use std::{sync::Arc, time::Duration};

use octelium_api::user::approval::Call;
use octelium_policy::RuleId;

use crate::sessions::SessionEntry;

/// The most bytes of a request's content, and of the rest of what is shown. A person must be able to see all that they approve.
pub const SHOWN_BYTES_MAX: usize = 64 << 10;

/// A request that needs approval.
pub struct Wanted {
    /// The caller.
    pub session: Arc<SessionEntry>,
    /// Its address.
    pub address: String,
    /// What people are shown.
    pub call: Call,
    /// The SHA-256 of the Service's uid, and of all of the request that an approval is good for.
    pub digest: [u8; 32],
    /// Each has an `approval`, which must be met.
    pub rules: Arc<[Arc<RuleId>]>,
    /// How long to wait for a decision about an approval that is pending already.
    pub patience: Duration,
}
