//! Reads and writes the marks that a User's tables keep for what its callers add to, such as conversations.

use std::{collections::BTreeSet, sync::Arc};

use octelium_actors::{
    sessions::SessionEntry,
    stored::tables::{Marked, Tables},
};
use octelium_consensus::{Level, State};

use crate::{
    Proxy,
    respond::{Code, Rejection},
};

/// Whether a member is too old to pass such marks on.
pub(crate) fn is_mixed(proxy: &Proxy) -> bool {
    proxy.records.replica.has_member_below(Level::SCOPES)
}

fn tables<'a>(proxy: &'a Proxy, state: &'a State, session: &'a SessionEntry) -> Tables<'a> {
    Tables { state, sealing: &proxy.records.sealing, owner: &session.user.reference.uid }
}

/// Whether anything of the caller's User may carry marks.
pub(crate) fn may_exist(proxy: &Proxy, session: &SessionEntry) -> bool {
    tables(proxy, &proxy.records.replica.state(), session).has_marks()
}

/// The caller's newest entry, which also has the marks that its present request has set. `None` without marks.
pub(crate) fn if_marked(proxy: &Proxy, session: &Arc<SessionEntry>) -> Option<Arc<SessionEntry>> {
    let newest = proxy.views.sessions.get(session.uid).unwrap_or_else(|| session.clone());
    (!newest.marks().is_empty() && !is_mixed(proxy)).then_some(newest)
}

/// Gives the caller's marks to each of `ids`, and returns the number of their set. Only what is new needs the leader.
pub(crate) async fn store(
    proxy: &Proxy,
    session: &SessionEntry,
    kind: Marked,
    ids: &[String],
) -> Result<u32, Rejection> {
    let records = &proxy.records;
    let mut number = None;
    let mut plan = |state: &State| {
        let tables = tables(proxy, state, session);
        let mut writes = Vec::new();
        number = tables.number_marks(session.marks(), &mut writes);
        writes.extend(number.into_iter().flat_map(|number| tables.mark(kind, ids, number)));
        writes
    };

    if !plan(&records.replica.state()).is_empty()
        && (records.freshness.is_quorum_lost() || records.change(plan).await.is_err())
    {
        return Err(unavailable());
    }
    let cause = "this User has had too many different marks; have a person clear the caller's";
    number.ok_or_else(|| Rejection::new(Code::MarkRefused, cause))
}

/// Why [`store`] fails without a quorum.
pub(crate) fn unavailable() -> Rejection {
    Rejection::new(Code::MarksUnavailable, "the marks of this conversation can't be stored now; try again later")
}

/// The marks of all `ids`, and those of the sets with these numbers.
pub(crate) async fn read(
    proxy: &Proxy,
    session: &SessionEntry,
    kind: Marked,
    ids: &[String],
    mark_sets: &BTreeSet<u32>,
) -> Result<Vec<Arc<str>>, Rejection> {
    let find = || {
        let state = proxy.records.replica.state();
        let tables = tables(proxy, &state, session);
        tables.marks_of(&(&tables.mark_sets(kind, ids) | mark_sets))
    };

    let mut names = find();
    if names.is_none() {
        proxy.built_in.catch_up_marks().await?;
        names = find();
    }
    let cause = "this request resumes something whose marks the cluster no longer knows; begin a new conversation";
    let names = names.ok_or_else(|| Rejection::new(Code::MarkRefused, cause))?;
    Ok(names.into_iter().map(Arc::from).collect())
}
