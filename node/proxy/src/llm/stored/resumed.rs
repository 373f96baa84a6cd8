//! Marks follow what a request resumes (`docs/src/details/approvals.md`).
//!
//! What never changes has its maker's marks in its ID. A conversation grows, so a table has the marks of all who added to it.

use std::{collections::BTreeSet, convert::Infallible};

use http::Method;
use octelium_actors::{router::Route, stored::tables::Marked};
use octelium_llm::{Endpoint, references};

use super::{Opened, Owner, conversation, request::REFERENCES_MAX};
use crate::{
    Proxy,
    decision::marks::{self, kept},
    exchange::Exchange,
    inbound::body,
    llm::Call,
    respond::{Code, Rejection},
};

/// In these, Claude Code, Codex and opencode name a session that they keep themselves.
const SESSION_HEADERS: [&str; 4] = ["x-claude-code-session-id", "session-id", "session_id", "x-session-affinity"];
/// These begin the IDs of what later calls add to.
const GROWING: [&str; 3] = [conversation::PREFIX, "cntr_", "container_"];

/// What a request takes up.
#[derive(Default)]
pub(in crate::llm) struct Resumed {
    mark_sets: BTreeSet<u32>,
    conversations: Vec<String>,
}

fn agent_sessions(exchange: &Exchange) -> impl Iterator<Item = &[u8]> {
    SESSION_HEADERS.iter().filter_map(|name| exchange.request.headers.get(name)).filter(|id| !id.is_empty())
}

/// The ID in the path of a request that reads or extends a response, a conversation or a container.
fn id_in_path<'a>(call: &'a Call, exchange: &Exchange) -> Option<&'a str> {
    let route = call
        .route
        .as_ref()
        .filter(|it| matches!(it.endpoint, Endpoint::StoredResponse | Endpoint::Conversation | Endpoint::Containers))?;
    (exchange.request.method != Method::DELETE).then_some(&*route.segment)
}

fn has_references(call: &Call) -> bool {
    call.prompt.get().is_some_and(|prompt| prompt.has_references)
}

/// Whether [`inherit`] is worth calling.
pub(in crate::llm) fn may_inherit(proxy: &Proxy, call: &Call, exchange: &Exchange) -> bool {
    let Some(session) = exchange.session() else { return false };
    let may_resume =
        has_references(call) || id_in_path(call, exchange).is_some() || agent_sessions(exchange).next().is_some();
    may_resume && kept::may_exist(proxy, session)
}

/// Gives the caller the marks of all that its request names, before rules see it.
pub(in crate::llm) async fn inherit(proxy: &Proxy, call: &Call, exchange: &mut Exchange) -> Result<(), Rejection> {
    let Some(route) = exchange.request.route.clone() else { return Ok(()) };
    Resumed::find(proxy, &route, call, exchange).await?.pass_marks(proxy, exchange).await
}

/// Whether [`mark_conversations`] is worth calling.
pub(in crate::llm) fn may_be_marked(exchange: &Exchange) -> bool {
    exchange.outcome.marks.is_some() || exchange.session().is_some_and(|session| !session.marks().is_empty())
}

/// Gives the caller's marks to the conversations that its request adds to, before anything answers it.
pub(in crate::llm) async fn mark_conversations(
    proxy: &Proxy,
    route: &Route,
    call: &Call,
    exchange: &Exchange,
) -> Result<(), Rejection> {
    let writer = exchange.session().filter(|_| exchange.request.method == Method::POST);
    let Some(session) = writer.and_then(|session| kept::if_marked(proxy, session)) else { return Ok(()) };

    let conversations = Resumed::find(proxy, route, call, exchange).await?.conversations;
    if !conversations.is_empty() {
        kept::store(proxy, &session, Marked::Conversation, &conversations).await?;
    }
    Ok(())
}

impl Resumed {
    /// Objects with these sets of marks.
    pub fn of(mark_sets: impl IntoIterator<Item = u32>) -> Self {
        Self { mark_sets: mark_sets.into_iter().filter(|number| *number != 0).collect(), ..Self::default() }
    }

    pub fn add(&mut self, Opened { raw, stamp, .. }: Opened) {
        self.mark_sets.extend((stamp.mark_set != 0).then_some(u32::from(stamp.mark_set)));
        if GROWING.iter().any(|prefix| raw.starts_with(prefix)) {
            self.conversations.push(raw);
        }
    }

    async fn find(proxy: &Proxy, route: &Route, call: &Call, exchange: &Exchange) -> Result<Self, Rejection> {
        let id = id_in_path(call, exchange);
        let body = exchange.request.buffered.as_ref().filter(|_| has_references(call));
        let mut resumed = Self::default();
        if (id.is_some() || body.is_some())
            && let Some(owner) = Owner::of(proxy, exchange, route).await?
        {
            let layout = super::layout(exchange);
            let in_path = id.and_then(|id| owner.of_responses(layout).open(id));
            if let Some(body) = body {
                resumed =
                    body::offload(exchange.request.owner(), body, move |body| Self::in_body(&owner, layout, body))
                        .await?;
            }
            in_path.into_iter().for_each(|opened| resumed.add(opened));
        }

        resumed.conversations.extend(agent_sessions(exchange).map(|id| format!("session {}", id.escape_ascii())));
        resumed.conversations.sort_unstable();
        resumed.conversations.dedup();
        if resumed.conversations.len() > REFERENCES_MAX {
            return Err(Rejection::new(Code::LimitExceeded, format!("the request has more than {REFERENCES_MAX} IDs")));
        }
        Ok(resumed)
    }

    fn in_body(owner: &Owner, layout: references::Layout, body: &[u8]) -> Self {
        let mut resumed = Self::default();
        let of_responses = owner.of_responses(layout);
        let Ok(()) = references::find_in(layout, body, &mut |reference| {
            let owner = if reference.kind == references::Kind::Previous { &of_responses } else { owner };
            match owner.open_of_user(&reference.text) {
                Some(opened) if owner.reaches(&opened) => resumed.add(opened),
                // Such a request is refused.
                _ if reference.elsewhere == references::Elsewhere::Fails => {}
                // The item's content is in the request.
                Some(opened) => resumed.add(Opened { raw: String::new(), ..opened }),
                None => {}
            }
            Ok::<_, Infallible>(())
        });
        resumed
    }

    /// Gives their marks to the caller.
    pub async fn pass_marks(self, proxy: &Proxy, exchange: &mut Exchange) -> Result<(), Rejection> {
        let is_empty = self.mark_sets.is_empty() && self.conversations.is_empty();
        let Some(session) = exchange.session().filter(|_| !is_empty) else { return Ok(()) };
        let due = kept::read(proxy, session, Marked::Conversation, &self.conversations, &self.mark_sets).await?;
        Box::pin(marks::inherit(proxy, exchange, &due)).await
    }
}
