//! What the request path asks the control plane about a request that rules allow only with a person's approval.

use std::{sync::Arc, time::Duration};

use octelium_api::user::{Approval, approval::Call};
use octelium_policy::RuleId;

use crate::sessions::SessionEntry;

/// The most bytes of a request's content, and of the rest of what is shown. A person must be able to see all that they approve.
pub const SHOWN_BYTES_MAX: usize = 64 << 10;

/// A request that needs approval.
#[derive(Clone)]
pub struct Wanted {
    /// The caller.
    pub session: Arc<SessionEntry>,
    /// Its address.
    pub address: String,
    /// What people are shown.
    pub call: Call,
    /// The headers that the upstream gets once it is approved, in the request path's own form.
    pub headers: Vec<u8>,
    /// The SHA-256 of the Service's uid, and of the request with its headers. Below level 14, it identifies the approval.
    pub digest: [u8; 32],
    /// The same without the headers; `None` if a repeat's headers can't be replaced.
    pub content_digest: Option<[u8; 32]>,
    /// Whether the person has sent it from the portal's playground.
    pub is_from_portal: bool,
    /// Each has an `approval`, which must be met.
    pub rules: Arc<[Arc<RuleId>]>,
    /// How long to wait for a decision about an approval that is pending already.
    pub patience: Duration,
}

/// The approval that an earlier request has asked for.
pub struct Found {
    /// Pending, rejected or approved. An approved one has the whole call.
    pub approval: Approval,
    /// That request's [`Wanted::headers`], if it is approved and was found by its content.
    pub headers: Option<Vec<u8>>,
}
