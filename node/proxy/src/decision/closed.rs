//! Keeps what a marked caller sends from the configurations that are closed to its marks (`docs/src/marks.md`).
//!
//! `Forwarder::prepare` makes every request to a configuration, and [checks](check) each. Code that has a choice asks earlier, and
//! takes another target.

use octelium_actors::{
    router::{EffectiveConfig, Route},
    sessions::SessionEntry,
};

use super::marks;
use crate::{
    Proxy,
    exchange::{Caller, Exchange, Request},
    respond::{Code, Rejection},
};

/// For how much of a request the caller's marks are known to be the newest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MarksKnown {
    /// The leader wasn't asked, or couldn't be.
    No,
    /// More of it is yet to come, as of an upload or a WebSocket.
    ForHead,
    /// It was complete when the leader was asked, so it holds nothing that a later mark stands for.
    ForAll,
    /// The gateway has written it, so no mark bears on it.
    Needless,
}

impl MarksKnown {
    /// For a request whose caller has just been brought up to date.
    pub fn now(request: &Request) -> Self {
        if marks::is_complete(request) { Self::ForAll } else { Self::ForHead }
    }
}

/// Refuses a caller who has one of the configuration's marks, or may have.
#[inline]
pub(crate) fn check(exchange: &Exchange, config: &EffectiveConfig) -> Result<(), Rejection> {
    if config.not_after.is_empty() { Ok(()) } else { check_caller(exchange, config) }
}

#[cold]
fn check_caller(exchange: &Exchange, config: &EffectiveConfig) -> Result<(), Rejection> {
    // A source refuses those who can't carry its mark, so they have read none.
    let Some(session) = marks::caller(exchange).filter(|session| session.marks_owner().is_some()) else {
        return Ok(());
    };
    if exchange.request.marks_known == MarksKnown::Needless {
        return Ok(());
    }
    config.check_marks(session.marks())?;
    if exchange.request.marks_known == MarksKnown::No {
        let cause = format!(
            "`{}` is closed to marked callers, and this node can't learn your marks now. Try again.",
            config.name
        );
        return Err(Rejection::new(Code::MarksUnavailable, cause));
    }
    Ok(())
}

/// The same by the leader's marks, for what has come about since the request was decided: its response, or more of its upload.
pub(crate) async fn check_newest(
    proxy: &Proxy,
    caller: Option<&Caller>,
    config: &EffectiveConfig,
) -> Result<(), Rejection> {
    let Some(caller) = caller.filter(|it| !config.not_after.is_empty() && it.session.marks_owner().is_some()) else {
        return Ok(());
    };
    proxy.built_in.catch_up_marks().await?;
    let newest = proxy.views.sessions.get(caller.session.uid);
    config.check_marks(newest.ok_or_else(|| Rejection::new(Code::SessionRevoked, "the Session is gone"))?.marks())
}

/// Ends a request that is still being sent once a closing mark is new to it. `began` is its caller's entry when it was decided.
#[cold]
pub(super) fn check_in_flight(
    request: &Request,
    route: &Route,
    began: &SessionEntry,
    session: &SessionEntry,
) -> Result<(), Rejection> {
    let is_open = match request.marks_known {
        MarksKnown::No => request.wants_upgrade,
        MarksKnown::ForHead => true,
        MarksKnown::ForAll | MarksKnown::Needless => false,
    };
    // Under other settings, a mark that it had from the start may close its target now.
    let is_same_service =
        request.route.as_ref().is_some_and(|own| own.service.stored().object == route.service.stored().object);
    let id = request.id.to_string();
    let is_new = |mark: &&String| {
        let is_known = is_same_service && began.marks().iter().any(|source| source.mark == **mark);
        // The request may go to an open provider, whose model is what marks it.
        !is_known && session.marks().iter().any(|source| source.mark == **mark && source.decision_id != id)
    };

    match route.closing_marks.iter().filter(|_| is_open).find(is_new) {
        Some(mark) => {
            let cause =
                format!("A provider of this Service is closed to callers who are marked `{mark}`. Begin again.");
            Err(Rejection::new(Code::ProviderClosed, cause))
        }
        None => Ok(()),
    }
}
