//! Gives rules the caller's newest marks, and stores those that a request sets (`docs/src/marks.md`).
//!
//! A request is [prepared](prepare) before each decision, and [commits](commit) before anything serves it.

pub(crate) mod kept;

use std::{pin::Pin, sync::Arc};

use octelium_actors::{access, context_of, marks, router::Route, sessions::SessionEntry};
use octelium_api::{core::session::status::MarkSource, marks::CALL_BYTES_MAX};
use octelium_policy::{Context, LlmField, McpField, Request as _, Value};

use super::{approval, closed::MarksKnown, context::RequestContext, in_flight, newer_routes};
use crate::{
    Now, Proxy,
    exchange::{Exchange, Request},
    observe::access_log::members::Members,
    respond::{Code, Rejection},
};

/// What a request has to do with marks.
#[derive(Default)]
pub(crate) struct Marking {
    /// Those that the caller must have before it is served.
    due: Vec<Arc<str>>,
    /// Those that it was the first to set.
    added: Vec<String>,
    /// Whether its decision depends on the caller's.
    is_dependent: bool,
    /// Whether it goes on without a quorum, so that the caller may have more than this node knows of.
    is_stale: bool,
    /// The guard knows the caller's first entry by its address, which must not be reused.
    first_entry: Option<Arc<SessionEntry>>,
}

/// The caller, or that of the tool whose request goes to an anonymous Service.
pub(super) fn caller(exchange: &Exchange) -> Option<&Arc<SessionEntry>> {
    exchange.session().or_else(|| Some(&exchange.request.tool.as_ref()?.caller.as_ref()?.session))
}

fn ask_rules<T>(
    exchange: &Exchange,
    route: &Route,
    question: fn(&Route, Option<&SessionEntry>, &Context<'_>) -> T,
) -> T {
    let (request, session) = (RequestContext::new(&exchange.request, None), exchange.session().map(AsRef::as_ref));
    question(route, session, &context_of(route, session, Some(&request), Now::read().unix_nanos))
}

/// Gives the request its caller as the leader knows it.
pub(crate) async fn catch_up(proxy: &Proxy, exchange: &mut Exchange) -> Result<(), Rejection> {
    if caller(exchange).and_then(|session| session.marks_owner()).is_none() {
        return Ok(());
    }
    in_flight::or_revoked(exchange, Pin::new(&mut proxy.built_in.catch_up_marks())).await??;
    renew_caller(proxy, exchange).await
}

/// Whether a catch-up has failed for lack of a quorum. The marks that this node knows of still hold then, because none is cleared
/// while a node that would miss it serves.
pub(crate) fn lacks_quorum(proxy: &Proxy, rejection: &Rejection) -> bool {
    rejection.code == Code::MarksUnavailable && proxy.views.freshness.is_quorum_lost()
}

async fn renew_caller(proxy: &Proxy, exchange: &mut Exchange) -> Result<(), Rejection> {
    let Some(caller) = &mut exchange.caller else { return Ok(()) };
    let newest = proxy.views.sessions.get(caller.session.uid);
    let newest = newest.ok_or_else(|| Rejection::new(Code::SessionRevoked, "the Session is gone"))?;
    let earlier = std::mem::replace(&mut caller.session, newest);
    exchange.outcome.marks.get_or_insert_default().first_entry.get_or_insert(earlier);
    if newer_routes::are_needed(exchange) {
        Box::pin(newer_routes::check_unchanged(proxy, exchange)).await?;
    }
    Ok(())
}

/// Catches up if marks matter to this request, and notes those that it sets.
pub(crate) async fn prepare(proxy: &Proxy, exchange: &mut Exchange, route: &Route) -> Result<(), Rejection> {
    let is_dependent = ask_rules(exchange, route, marks::bear_on);
    if !is_dependent && route.closing_marks.is_empty() && ask_rules(exchange, route, marks::set_by).is_empty() {
        return Ok(());
    }
    // Also for a mark that this node shows already, since a person may have cleared it at another.
    match catch_up(proxy, exchange).await {
        Err(rejection) if lacks_quorum(proxy, &rejection) => {
            // A message of a voice conversation has what its handshake knew.
            exchange.request.marks_known = MarksKnown::No;
            renew_caller(proxy, exchange).await?;
            if is_dependent && ask_rules(exchange, route, marks::newer_bear_on) {
                return Err(rejection);
            }
            exchange.outcome.marks.get_or_insert_default().is_stale = true;
        }
        Err(rejection) => return Err(rejection),
        Ok(()) => exchange.request.marks_known = MarksKnown::now(&exchange.request),
    }

    note(exchange, route);
    exchange.outcome.marks.get_or_insert_default().is_dependent |= is_dependent;
    Ok(())
}

/// The same for a request that has committed, and whose tool has turned out to be another. Its own marks must not count against
/// it, so it catches up only if it hasn't yet.
pub(crate) async fn prepare_again(proxy: &Proxy, exchange: &mut Exchange, route: &Route) -> Result<(), Rejection> {
    if exchange.outcome.marks.as_ref().is_none_or(|marking| marking.is_stale) {
        return prepare(proxy, exchange, route).await;
    }
    note(exchange, route);
    Ok(())
}

/// Notes the marks that the request sets. It has caught up, or the request that carries it has.
pub(crate) fn note(exchange: &mut Exchange, route: &Route) {
    let due = ask_rules(exchange, route, marks::set_by);
    exchange.outcome.marks.get_or_insert_default().due = due;
}

/// Stores the noted marks that the caller lacks.
pub(crate) async fn commit(proxy: &Proxy, exchange: &mut Exchange) -> Result<(), Rejection> {
    let due = exchange.outcome.marks.as_mut().map(|marking| std::mem::take(&mut marking.due)).unwrap_or_default();
    add(proxy, exchange, &due).await
}

/// [Stores](store) these, and notes the new ones for the record.
pub(crate) async fn add(proxy: &Proxy, exchange: &mut Exchange, due: &[Arc<str>]) -> Result<(), Rejection> {
    let added = store(proxy, &exchange.request, caller(exchange), due).await?;
    if let Some(marking) = &mut exchange.outcome.marks {
        marking.added.extend(added);
    }
    Ok(())
}

/// Gives the caller the marks of what its request resumes. Unlike those that rules set, they count for this request too.
pub(crate) async fn inherit(proxy: &Proxy, exchange: &mut Exchange, due: &[Arc<str>]) -> Result<(), Rejection> {
    let Some(session) = exchange.session() else { return Ok(()) };
    if due.iter().all(|mark| session.marks().iter().any(|known| *known.mark == **mark)) {
        return Ok(());
    }

    catch_up(proxy, exchange).await?;
    add(proxy, exchange, due).await?;
    catch_up(proxy, exchange).await
}

/// Returns those of `due` that are new. The node must have caught up, or [lack a quorum](lacks_quorum).
pub(crate) async fn store(
    proxy: &Proxy,
    request: &Request,
    session: Option<&Arc<SessionEntry>>,
    due: &[Arc<str>],
) -> Result<Vec<String>, Rejection> {
    if due.is_empty() {
        return Ok(Vec::new());
    }
    let Some((session, owner)) = session.and_then(|session| Some((session, session.marks_owner()?))) else {
        let cause = "A rule or a resumed conversation marks this request, but a JWT, a certificate or an anonymous caller can't carry a mark. \
                     Use the token of a task or a log-in, or an API key.";
        return Err(Rejection::new(Code::MarkRefused, cause));
    };
    let newest = proxy.views.sessions.get(session.uid);
    let has = |mark: &Arc<str>| newest.iter().flat_map(|entry| entry.marks()).any(|known| *known.mark == **mark);
    if due.iter().all(has) {
        return Ok(Vec::new());
    }
    let source = source(request);
    let sources = due.iter().map(|mark| MarkSource { mark: mark.to_string(), ..source.clone() });
    proxy.built_in.mark(owner.to_owned(), sources.collect()).await
}

/// The request as approvers will see it, without its arguments or query.
fn source(request: &Request) -> MarkSource {
    let seen = RequestContext::new(request, None);
    let call = match (seen.mcp(McpField::Method), seen.mcp(McpField::Name), seen.llm(LlmField::Model)) {
        (Ok(Value::String(method)), Ok(Value::String(name)), _) => {
            format!("{method} {}", name.split('?').next().unwrap_or_default())
        }
        (.., Ok(Value::String(model))) if !model.is_empty() => format!("model {model}"),
        _ => format!("{} {}", request.method, request.target.path()),
    };
    // The caller chooses this text, and it is shown between backticks.
    let call =
        call[..call.floor_char_boundary(CALL_BYTES_MAX)].replace(|sign: char| sign == '`' || sign.is_control(), " ");
    let service = request.route.as_ref().map(|route| route.reference.name.clone()).unwrap_or_default();
    MarkSource { service, call, decision_id: request.id.to_string(), ..MarkSource::default() }
}

/// Whether the caller has sent all of it.
pub(super) fn is_complete(request: &Request) -> bool {
    !request.wants_upgrade && (request.buffered.is_some() || request.declared_bytes == Some(0))
}

/// Whether a request in flight, which rules refuse in `context`, is allowed without the marks that can't have influenced it.
/// Those are its own, and if it was complete when it was decided for the entry `began`, all that came since.
#[cold]
pub(crate) fn allow_as_before(
    request: &Request,
    route: &Route,
    began: &SessionEntry,
    session: &SessionEntry,
    context: &Context<'_>,
) -> bool {
    let id = request.id.to_string();
    let counted: Vec<_> = match is_complete(request) {
        true => began.marks().to_vec(),
        false => session.marks().iter().filter(|source| source.decision_id != id).cloned().collect(),
    };
    let assumed = session.session.with_marks(&counted);
    let decision = access::decide(route, Some(session), &Context { session: Some(&assumed), ..*context });
    approval::still_allows(request, &decision)
}

/// Adds to the access record, which outlasts the Session.
#[cold]
pub(crate) fn record(out: &mut impl Members, exchange: &Exchange, marking: &Marking) {
    if !marking.added.is_empty() {
        out.objects("marks", &marking.added, |out, name| out.text("name", name));
    }
    let Some(session) = exchange.session().filter(|_| marking.is_dependent) else { return };
    // A team reads the whole records of its Services.
    let team = exchange.request.route.as_ref().and_then(|route| route.team());
    out.objects("earlierMarks", session.marks(), |out, source| {
        let abridged = team.map(|team| octelium_api::marks::seen_by(source, team));
        let MarkSource { mark, service, call, decision_id, .. } = abridged.as_ref().unwrap_or(source);
        // Not `id`, by which records are searched.
        let members = [("name", mark), ("service", service), ("call", call), ("setBy", decision_id)];
        members.into_iter().filter(|(_, text)| !text.is_empty()).for_each(|(name, text)| out.text(name, text));
    });
}

/// Whether the cause of a refusal with this code is for the caller to read.
pub(crate) fn is_told(code: Code) -> bool {
    matches!(code, Code::MarkRefused | Code::MarksUnavailable | Code::ProviderClosed)
}
