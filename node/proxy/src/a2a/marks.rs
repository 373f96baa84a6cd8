//! Marks follow tasks and contexts (`docs/src/details/approvals.md`). A table has the marks of all who have sent a message to one.
//!
//! Only the agent can tell which task a message has begun, and which context a task is in. So the IDs in its response give and get
//! marks too, before the caller reads that.

use std::{cell::Cell, collections::BTreeSet, rc::Rc, sync::Arc};

use octelium_a2a::{IdKind, Request, response::Summary};
use octelium_actors::{router::Route, sessions::SessionEntry, stored::tables::Marked};

use super::{ids::OwnedIds, is_message};
use crate::{
    Proxy,
    decision::marks::{self, kept},
    exchange::{self, Exchange},
    respond::{Code, Rejection},
};

/// Whether [`inherit`] is worth calling.
pub(super) fn may_inherit(proxy: &Proxy, exchange: &Exchange, request: &Request) -> bool {
    request.all_shown().next().is_some() && exchange.session().is_some_and(|session| kept::may_exist(proxy, session))
}

/// Gives the caller the marks of all that its request names, before rules see it.
pub(super) async fn inherit(
    proxy: &Proxy,
    route: &Route,
    exchange: &mut Exchange,
    request: &Request,
) -> Result<(), Rejection> {
    let Some(session) = exchange.session() else { return Ok(()) };
    let ids = OwnedIds::of(proxy, route, exchange, request).await?;
    let names = Vec::from_iter(request.all_shown().filter_map(|(kind, shown)| ids.name_in_table(kind, &shown)));
    let due = kept::read(proxy, session, Marked::A2a, &names, &BTreeSet::new()).await?;
    marks::inherit(proxy, exchange, &due).await
}

/// Passes marks between the caller of an allowed request and its task and context.
pub(super) struct Tracker {
    proxy: Rc<Proxy>,
    session: Arc<SessionEntry>,
    is_message: bool,
    /// The caller as it has sent its message, if it had marks then.
    sender: Option<Arc<SessionEntry>>,
    /// The state's index and the length of the response's IDs at the last look. Most events of a stream change neither.
    seen: Cell<(u64, usize)>,
}

impl Tracker {
    /// `None` for an anonymous caller.
    pub fn of(proxy: &Rc<Proxy>, exchange: &Exchange, request: &Request) -> Option<Self> {
        let session = exchange.session()?.clone();
        let is_message = is_message(request.method);
        let sender = if is_message { kept::if_marked(proxy, &session) } else { None };
        Some(Self { proxy: proxy.clone(), session, is_message, sender, seen: Cell::default() })
    }

    /// Gives the sender's marks to the task and context that its message names.
    pub async fn before_sending(&self, ids: &OwnedIds, request: &Request) -> Result<(), Rejection> {
        let Some(sender) = &self.sender else { return Ok(()) };
        // The agent would act, and its new task couldn't be handed out.
        if request.shown(IdKind::Task).is_none() && self.proxy.records.freshness.is_quorum_lost() {
            return Err(kept::unavailable());
        }

        let name = |kind: IdKind| ids.name_in_table(kind, &request.shown(kind)?);
        let names = Vec::from_iter([IdKind::Task, IdKind::Context].into_iter().filter_map(name));
        Box::pin(kept::store(&self.proxy, sender, Marked::A2a, &names)).await.map(drop)
    }

    /// Whether [`Self::pass`] is worth calling for a response that has got this far.
    pub fn is_due(&self, summary: &Summary) -> bool {
        let now = (self.proxy.records.replica.state().index(), summary.task.len() + summary.context.len());
        self.seen.replace(now) != now && (self.sender.is_some() || kept::may_exist(&self.proxy, &self.session))
    }

    /// Gives the sender's marks to the response's task and context, and theirs to the caller. `cause` is the caller's request.
    pub async fn pass(&self, cause: &exchange::Request, names: &[String]) -> Result<(), Rejection> {
        let passing = async {
            if let Some(sender) = &self.sender {
                kept::store(&self.proxy, sender, Marked::A2a, names).await?;
            }
            let due = kept::read(&self.proxy, &self.session, Marked::A2a, names, &BTreeSet::new()).await?;
            marks::store(&self.proxy, cause, Some(&self.session), &due).await
        };

        match passing.await {
            // That code would tell the caller to send its message again.
            Err(rejection) if self.is_message && rejection.code == Code::MarksUnavailable => {
                let reason = format!("{}: the marks of the agent's task can't be stored", rejection.code.text());
                Err(Rejection::new(Code::OutcomeUnknown, reason))
            }
            result => result.map(drop),
        }
    }
}
