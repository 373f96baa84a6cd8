//! The keys that seal an upstream's IDs for their owner.

use std::sync::Arc;

use octelium_tokens::owned::OwnerKeys;

use crate::{
    Proxy,
    respond::{Code, Rejection},
};

/// Has the leader make the first, if there is none. `None` while a member of the cluster is too old for them.
pub(crate) async fn get(proxy: &Proxy) -> Result<Option<Arc<OwnerKeys>>, Rejection> {
    let current = || proxy.token_verifier.owner_keys(&proxy.routes());
    if let Some(keys) = current() {
        return Ok(Some(keys));
    }
    if !proxy.built_in.ensure_owner_key().await? {
        return Ok(None);
    }
    current().map(Some).ok_or_else(|| Rejection::new(Code::ControlUnavailable, "the key of owned IDs can't be opened"))
}
