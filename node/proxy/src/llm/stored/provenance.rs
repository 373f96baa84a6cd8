//! What a caller stamps on the objects that it makes.
//!
//! Beside an older node, which would neither open nor enforce a stamp, every caller counts as its User without marks.

use std::sync::Arc;

use octelium_actors::{
    sessions::SessionEntry,
    stored::{Provenance, tables::Marked},
};
use octelium_consensus::Level;
use octelium_tokens::owned::Stamp;

use crate::{Proxy, decision::marks::kept, respond::Rejection};

/// Whether IDs get stamps. Callers keep their IDs, so those must still open after a return to the earlier release.
pub(super) fn has_stamps(proxy: &Proxy) -> bool {
    proxy.records.replica.state().way_back_ended_by(Level::SCOPES).is_none()
}

/// See [`SessionEntry::lineage`].
pub(in crate::llm) fn lineage(proxy: &Proxy, session: Option<&Arc<SessionEntry>>) -> Vec<String> {
    let lineage = session.map(|session| session.lineage());
    lineage.filter(|lineage| !lineage.is_empty() && !kept::is_mixed(proxy)).unwrap_or_default()
}

/// That of what this caller makes now.
pub(in crate::llm) async fn of(proxy: &Proxy, session: Option<&Arc<SessionEntry>>) -> Result<Provenance, Rejection> {
    let mark_set = match session.and_then(|session| kept::if_marked(proxy, session)) {
        Some(marked) => Box::pin(kept::store(proxy, &marked, Marked::Conversation, &[])).await?,
        None => 0,
    };
    Ok(Provenance { lineage: lineage(proxy, session), mark_set })
}

/// Its short form, for IDs.
pub(in crate::llm) fn stamp(provenance: &Provenance) -> Stamp {
    Stamp::new(&provenance.lineage, provenance.mark_set.try_into().unwrap_or(u8::MAX))
}
