//! Stores the responses of translated models for callers of Responses, as OpenAI would (`docs/src/conversations.md`).
//!
//! [`expand`] puts the stored history into a request before anything judges it, and [`recorder`] stores the response after the
//! guards. [`routes`] retrieves and deletes. [`store`] is one node's disk, [`replication`] reaches those of the others
//! with the messages of [`wire`], and [`repair`] restores lost copies. A [`label`] says which of a User's callers made a response.

mod label;
pub(super) mod recorder;
mod repair;
mod replication;
pub(super) mod routes;
mod store;
mod wire;

use std::{cell::RefCell, collections::BTreeMap, pin::pin};

use bytes::Bytes;
use octelium_actors::router::Route;
use octelium_http::{Body, Response};
use octelium_llm::{Endpoint, Protocol, Recognized};
use octelium_plugins::{BufferError, buffer};
use octelium_records::sealed::{Hash, hash};
use octelium_translate::conversation::{self, ExpandError, Key, References, Stored};

pub use self::replication::Conversations;
use super::{
    Call,
    stored::{Owner, provenance, resumed::Resumed},
};
use crate::{
    Proxy,
    decision::in_flight,
    exchange::Exchange,
    inbound::body,
    respond::{Code, Rejection},
};

/// Is sealed before a summary. A caller can steer the rest, so neither a summary nor a provider's ID may pass for the other.
const SUMMARY_LABEL: &str = "summary:";
/// How many responses the items of one request may be from.
const REFERENCES_MAX: usize = 16_384;

/// Where a caller's responses are in the store. Nobody else can name that place, so the IDs need no seal.
#[derive(Clone, Copy)]
struct Scope {
    /// The User, or the Service for its anonymous callers.
    owner: Hash,
    service: Hash,
    /// Stands for the team that has made that owner, the same on all nodes.
    team: Option<u64>,
}

impl Scope {
    fn of(exchange: &Exchange, route: &Route) -> Self {
        let service = hash(&[route.uid.as_bytes()]);
        let user = exchange.session().map(|session| hash(&[session.user.reference.uid.as_bytes()]));
        let team = match exchange.session() {
            // A member's store also has their other work.
            Some(session) => session.user.team().and(session.principal.only_team()).map(|team| team.uid),
            None => crate::share::service_team(route),
        };
        Self { owner: user.unwrap_or(service), service, team: team.map(octelium_actors::router::share::key) }
    }

    fn key(self, key: Key) -> Hash {
        hash(&[&self.service, &key.0.to_be_bytes()])
    }
}

/// The key of a translated response, on the routes that have one. It alone keeps anonymous callers apart.
pub(super) fn key(call: &Call) -> Option<Key> {
    call.route.as_ref().filter(|route| is_recorded(route))?;
    Some(*call.response_key.get_or_init(|| {
        let mut random = [0; 16];
        aws_lc_rs::rand::fill(&mut random).expect("the system has random numbers");
        Key(u128::from_be_bytes(random))
    }))
}

fn is_recorded(route: &Recognized) -> bool {
    matches!(route.endpoint, Endpoint::Responses | Endpoint::Compact)
}

/// Gives a translated response from the cache IDs of its own.
pub(super) fn renamed(call: &Call, exchange: &Exchange, mut response: Response) -> Result<Response, Rejection> {
    if let Some(whole) = response.body.as_whole().filter(|_| call.route.as_ref().is_some_and(is_recorded))
        && let Some(renamed) = conversation::with_key(&whole, || key(call).expect("the route was checked above"))
    {
        response.body = Body::full(buffer::counted(renamed.into(), body::reserve(&exchange.request))?);
    }
    Ok(response)
}

/// Whether [`expand`] is worth calling.
pub(super) fn may_refer(route: &Recognized, body: &[u8]) -> bool {
    (is_recorded(route) || (route.protocol, route.endpoint) == (Protocol::OpenAi, Endpoint::CountTokens))
        && conversation::may_refer(body)
}

/// A valid request with all that it names of the store; `None` if it names nothing.
pub(super) async fn expand(
    call: &Call,
    proxy: &Proxy,
    exchange: &mut Exchange,
    (sent, bytes_max): (&Bytes, usize),
) -> Result<Option<Bytes>, Rejection> {
    let references = body::offload(exchange.request.owner(), sent, conversation::references).await?;
    let (Some(References { keys, previous }), Some(route)) = (references, exchange.request.route.clone()) else {
        return Ok(None);
    };
    if keys.len() > REFERENCES_MAX {
        let cause = format!("the request names items of {} responses; at most {REFERENCES_MAX}", keys.len());
        return Err(Rejection::new(Code::LimitExceeded, cause));
    }
    call.previous_key.set(previous);
    call.history_index.set(Some(proxy.conversations.log_index()));
    let scope = Scope::of(exchange, &route);
    let hashes: Vec<_> = keys.iter().map(|key| scope.key(*key)).collect();
    let lookup = proxy.conversations.get(scope.owner, hashes.clone(), previous.map(|key| scope.key(key)));
    let mut found = in_flight::or_revoked(exchange, pin!(lookup)).await?;
    let length = sent.len() + found.records.values().map(wire::Record::bytes).sum::<usize>();
    let lineage = provenance::lineage(proxy, exchange.session());
    let mut mark_sets = Vec::new();
    let stored = keys.into_iter().zip(hashes).filter_map(|(key, hash)| {
        let record = found.records.remove(&hash)?;
        mark_sets.push(label::mark_set(&record.json, &lineage)?);
        Some((key, Stored { json: record.json, input: record.items }))
    });
    let stored: BTreeMap<_, _> = stored.collect();
    // It doesn't wait for room, since it would hold what other nodes have sent without counting it.
    let mut reservation = body::reserve(&exchange.request);
    if !reservation.resize(length) {
        return Err(BufferError::Full.into());
    }
    let has_summary =
        stored.values().map(|stored| &stored.json).chain([sent]).any(|json| conversation::compaction::is_in(json));
    let owner = if has_summary { Owner::of(proxy, exchange, &route).await? } else { None };
    let sent = sent.clone();
    let work = move || {
        let resumed = RefCell::new(Resumed::of(mark_sets));
        let open = |sealed: &[u8]| {
            // The caller holds the summary itself, perhaps in an earlier task's transcript.
            let opened = owner.as_ref()?.open_of_user(str::from_utf8(sealed).ok()?)?;
            let summary = opened.raw.strip_prefix(SUMMARY_LABEL)?.to_owned();
            resumed.borrow_mut().add(opened);
            Some(summary)
        };
        conversation::expand(&sent, &stored, &open, bytes_max).map(|expanded| (expanded, resumed.take()))
    };
    let error = match body::offload_work(exchange.request.owner(), length, work).await? {
        Ok((expanded, resumed)) => {
            resumed.pass_marks(proxy, exchange).await?;
            return Ok(Some(buffer::counted(expanded.into(), reservation)?));
        }
        Err(error) => error,
    };
    let missing = |code| {
        let message = format!("{error} {} Send the whole conversation instead.", why_missing(proxy));
        if found.is_partial { unavailable() } else { Rejection::new(code, message) }
    };
    let (param, rejection) = match error {
        ExpandError::Previous(_) => ("previous_response_id", missing(Code::PreviousResponseNotFound)),
        ExpandError::Item(_) => ("input", missing(Code::NotFound)),
        ExpandError::Compaction => ("input", Rejection::new(Code::NotFound, error.to_string())),
        ExpandError::TooLarge(_) => ("input", Rejection::new(Code::BodyTooLarge, error.to_string())),
    };
    call.report.borrow_mut().param = Some(param.to_owned());
    Err(rejection)
}

/// It doesn't reveal whether another User has the ID.
fn why_missing(proxy: &Proxy) -> &'static str {
    match proxy.conversations.store.is_on() {
        false => "This gateway stores no responses, so set `store` to false.",
        true => "It has expired from the gateway's store, was deleted, or wasn't stored for you.",
    }
}

fn unavailable() -> Rejection {
    Rejection::new(Code::ControlUnavailable, "the nodes that may have the stored response don't reply")
}
