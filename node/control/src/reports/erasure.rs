//! `EraseContent`: puts an [erasure](erasures) into the log, and asks the nodes whether they have carried it out.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::join_all;
use octelium_api::{Kind, control::EraseContentResponse, name};
use octelium_consensus::{
    Member, Replica, Write,
    question::{Question, Reply, Unanswered},
    spawn::spawn_blocking,
    state::erasures::{self, RECORDS_MAX},
};
use octelium_records::sealed;
use octelium_tokens::seal;
use tokio::time::{Instant, sleep};
use tonic::Code;

use super::content::{Asked, Source, Subject, UNREADABLE, has_none};
use crate::{
    Inner,
    change::{
        plan::{Actor, Plan},
        rejection::{Rejection, Violation},
        revision::rings,
        store::Store,
    },
    resources::user_names,
};

/// It begins the answer too.
const ERASED: &[u8] = Question::ErasedThrough.tag();
/// The answer of a node that has content of the owner.
const HAS_OWNER: &[u8] = Question::HasContent.tag();
const ERASED_WITHIN: Duration = Duration::from_secs(10);
/// Nodes erase in the background and announce nothing, so they are polled.
const ASK_EVERY: Duration = Duration::from_millis(50);
/// How many of the oldest records make room at once.
const FORGOTTEN: usize = 100;

pub(crate) fn answer_has_content(source: Option<&Source>, owner: &[u8]) -> Reply {
    let owner: erasures::Owner = owner.try_into().map_err(|_| Unanswered::Failed)?;
    Ok(match source.map(|source| source.has_owner(owner)) {
        Some(Ok(true)) => HAS_OWNER.to_vec(),
        Some(Err(_)) => UNREADABLE.to_vec(),
        _ => Vec::new(),
    })
}

pub(crate) fn answer_erased_through(source: Option<&Source>) -> Vec<u8> {
    [ERASED, &source.map_or(u64::MAX, |it| it.erased_through()).to_be_bytes()].concat()
}

pub(crate) async fn erase(
    inner: &Arc<Inner>,
    actor: &Actor,
    given: &str,
    asked: Option<&Asked>,
) -> Result<EraseContentResponse, Rejection> {
    let store = &inner.store;
    // Then no node has begun a call at a later index than this one's.
    store.catch_up().await?;
    let user = user_names::resolve(inner, actor, given, "user").await?.to_ascii_lowercase();
    if user.is_empty() || name::violation(Kind::User, &user).is_some() {
        return Err(Rejection::at("user", "needs the name or the email address of a User"));
    }
    if let Some(asked) = asked {
        asked.0.get_or_init(|| Subject::Erasure(user.clone()));
    }
    Box::pin(require_known(inner, &user)).await?;
    let forgotten = make_room(&store.replica).await?;
    let done = store.change(actor, |plan: &mut Plan| {
        let before = plan.state().index() + 1;
        // Conversations go by uid. Nodes find those of a deleted User by themselves.
        let live = plan.state().by_name(Kind::User, &user).map(|it| sealed::hash(&[it.object.uid().as_bytes()]));
        let mut replaced: BTreeSet<_> = forgotten.iter().cloned().collect();
        for owner in live.into_iter().chain([erasures::named(Kind::User, &user)]) {
            replaced.extend(plan.state().key_names(&erasures::prefix(owner)).map(str::to_owned));
            let name = erasures::name(owner, before);
            plan.key(Write::PutKey { sealed: seal::seal_key(&store.sealing, &name, b""), name });
        }
        replaced.into_iter().for_each(|name| plan.key(Write::DeleteKey { name }));
        Ok::<_, Rejection>(live.is_none())
    });
    let done = done.await?;
    Ok(EraseContentResponse { user, is_unknown: done.value, ..progress(&store.replica, done.index).await })
}

/// A misspelled name must not look erased.
async fn require_known(inner: &Arc<Inner>, user: &str) -> Result<(), Rejection> {
    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let turn = inner.listings.acquire().await.map_err(|_| stops())?;
    let (shared, name) = (inner.clone(), user.to_owned());
    if spawn_blocking(move || is_in_state(&shared.store, &name)).await.map_err(|_| stops())? {
        return Ok(());
    }
    drop(turn);
    let outcomes = inner.store.replica.ask_all(&Question::HasContent.with(&erasures::named(Kind::User, user))).await;
    if outcomes.iter().flat_map(|(_, outcome)| outcome).any(|answer| answer.starts_with(HAS_OWNER)) {
        return Ok(());
    }
    let (code, advice) = if outcomes.iter().any(|(_, outcome)| !has_none(outcome)) {
        (Code::FailedPrecondition, "check the name, or try again when all nodes answer")
    } else {
        (Code::NotFound, "check the name")
    };
    let message = format!("found no User `{user}`, nor history or content of one, and erased nothing; {advice}");
    Err(Violation::coded(code, "user", message).into())
}

/// Whether a User, an earlier erasure or the history has this name.
fn is_in_state(store: &Store, user: &str) -> bool {
    let state = store.state();
    if state.by_name(Kind::User, user).is_some() || erasures::before(&state, erasures::named(Kind::User, user)) > 0 {
        return true;
    }
    let revisions = rings::newest_first(&state, None).into_iter().filter_map(|kept| kept.open(&store.sealing));
    revisions
        .flat_map(|revision| revision.changes)
        .any(|change| change.kind == Kind::User.name() && change.name == user)
}

/// The records to delete, so that two more fit. A node that is down still needs them all.
async fn make_room(replica: &Replica) -> Result<Vec<String>, Rejection> {
    let state = replica.state();
    let mut all: Vec<_> = erasures::all(&state).collect();
    if all.len() + 2 <= RECORDS_MAX {
        return Ok(Vec::new());
    }
    if let Some(node) = progress(replica, state.index()).await.pending_nodes.first() {
        let message =
            format!("no more erasures fit until node {node} has confirmed the earlier ones; start or remove it");
        return Err(Rejection::new(Code::FailedPrecondition, message));
    }
    all.sort_unstable();
    Ok(all.into_iter().take(FORGOTTEN).map(|(_, name)| name.to_owned()).collect())
}

/// Which nodes have carried out the erasures up to `index`. It waits for those that answer.
async fn progress(replica: &Replica, index: u64) -> EraseContentResponse {
    let members = replica.known_members();
    let asking: Vec<_> = members.iter().map(|member| has_erased(replica, member, index)).collect();
    let (answers, mut response) = (join_all(asking).await, EraseContentResponse::default());
    for (member, has_erased) in members.iter().zip(answers) {
        let nodes = if has_erased { &mut response.erased_nodes } else { &mut response.pending_nodes };
        nodes.push(format!("{:016x}", member.id));
    }
    response
}

async fn has_erased(replica: &Replica, member: &Member, index: u64) -> bool {
    let deadline = Instant::now() + ERASED_WITHIN;
    while Instant::now() < deadline {
        let through = match replica.ask(member, &Question::ErasedThrough.with(&[])).await {
            Ok(answer) => answer.strip_prefix(ERASED).and_then(|rest| rest.try_into().ok()).map(u64::from_be_bytes),
            Err(Unanswered::Starting) => None,
            Err(Unanswered::TooOld | Unanswered::Failed | Unanswered::Silent(_)) => break,
        };
        if through >= Some(index) {
            return true;
        }
        sleep(ASK_EVERY).await;
    }
    false
}
