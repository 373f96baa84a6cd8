//! Explains decisions: that of a recorded request, and that of one which is never sent (`docs/src/why.md`).
//!
//! A [`World`] makes a [`Case`] of a [sample](sample) or a [record](recorded). A case is decided by the request path's own
//! code, and [explained](explanation) with its [rules], in [words], as far as the caller's [`Rights`] reach. The call of a
//! [tool] from an API is two cases. A record also tells the course of its [call].

mod approval;
mod call;
mod case;
mod changes;
mod exception;
mod explanation;
mod keys;
mod marks;
mod outage;
mod own;
mod private;
mod recorded;
mod remedies;
mod requirements;
mod rights;
mod routed;
mod rules;
mod sample;
mod tool;
mod words;

use std::{ops::Deref, sync::Arc};

use octelium_actors::{
    rehearsal::{Question, Reader, Seen},
    router::Route,
};
use octelium_api::{
    Kind,
    control::{ExplainDecisionRequest, ExplainRequestRequest, Explanation},
    manual,
    team::Role,
};
use octelium_consensus::{State, spawn::spawn_blocking};
use octelium_policy::OwnedRequest;
use tokio::sync::{mpsc, oneshot};
use tonic::{Code, Request};

pub(crate) use self::changes::document_of;
pub use self::{
    approval::approvers,
    case::{Case, Decided},
    outage::OldViews,
    recorded::Recorded,
    rights::Rights,
};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection, rights::Own},
    explain::compiled::Compiled,
    reports::{
        access_log,
        scope::{self, Scope},
    },
    resources::history,
};

/// Explanations that a node works on at once.
pub(crate) const TURNS: usize = 4;
const NOT_OWN: &str = "no record that you may read has this ID. Nodes keep records for a limited time, and to ask about \
                       other people's requests, you must be allowed the methods ExplainDecision and ReadAccessLog";

/// A question for the worker that has brought the call, and what takes its answer.
pub type WorkerQuestion = (Question, oneshot::Sender<Seen>);

/// A compiled state, with what reads requests for it.
pub struct World {
    compiled: Compiled,
    reader: Arc<dyn Reader>,
}

impl World {
    /// For a state that no node serves.
    pub fn new(state: Arc<State>, domain: &str, reader: Arc<dyn Reader>) -> Self {
        Self::of(Compiled::new(state, domain, reader.sealing()), reader)
    }

    pub(super) fn of(compiled: Compiled, reader: Arc<dyn Reader>) -> Self {
        Self { compiled, reader }
    }
}

impl Deref for World {
    type Target = Compiled;

    fn deref(&self) -> &Compiled {
        &self.compiled
    }
}

pub(crate) fn reader(inner: &Inner) -> Result<Arc<dyn Reader>, Rejection> {
    inner.hooks.request_reader.clone().ok_or_else(|| Rejection::new(Code::Unavailable, "this node can't read requests"))
}

pub(crate) async fn decision(
    inner: &Arc<Inner>,
    actor: &Actor,
    request: &Request<ExplainDecisionRequest>,
) -> Result<Explanation, Rejection> {
    let rights = Rights::of(actor).within(match actor.rights().scope("ReadAccessLog", Role::Viewer) {
        Scope::All => scope::of(actor, Role::Viewer),
        teams => teams,
    });
    let id = &request.get_ref().id;
    let own = || actor.rights().own_in("ReadAccessLog").and(actor.rights().own_in("ExplainDecision"));
    if request.extensions().get::<OldViews>().is_some() {
        let is_readable = !id.is_empty() && !rights.scope.is_empty();
        let found =
            if is_readable { find(inner, access_log::Reader::new(actor, &rights.scope), id).await.ok() } else { None };
        return outage::explain(found);
    }
    if id.is_empty() {
        return Box::pin(last_failure(inner, actor, rights, &own()?)).await;
    }

    let found = match &rights.scope {
        scope if scope.is_empty() => Err(scope::refusal("", NOT_OWN)),
        scope => find(inner, access_log::Reader::new(actor, scope), id).await,
    };
    match (found, own()) {
        (Err(error), Ok(own)) if rights.scope != Scope::All => {
            let found = find(inner, access_log::Reader::own(&own.for_known_id()), id).await;
            let record = found.map_err(|own| if own.code() == Code::NotFound { error } else { own })?;
            Ok(own::explain(inner, &record, actor.rights().own_in("ListBalances").ok()).await)
        }
        (found, _) => replay(inner, actor, rights, found?).await,
    }
}

/// The caller's own last failure, with its rules if the caller may read that record by another right.
async fn last_failure(inner: &Arc<Inner>, actor: &Actor, rights: Rights, own: &Own) -> Result<Explanation, Rejection> {
    let (abridged, warnings) = own::last_failure(inner, own).await?;
    let reader = access_log::Reader::new(actor, &rights.scope);
    let is_readable =
        ["/entry/common/namespaceRef/uid", "/team/uid"].iter().any(|at| rights.scope.has_team(abridged.text(at)));
    let mut all = if is_readable {
        replay(inner, actor, rights, find(inner, reader, abridged.text("/metadata/id")).await?).await?
    } else {
        own::explain(inner, &abridged, actor.rights().own_in("ListBalances").ok()).await
    };
    all.notes.extend(own::caveats(warnings));
    Ok(all)
}

async fn replay(inner: &Inner, actor: &Actor, rights: Rights, record: Recorded) -> Result<Explanation, Rejection> {
    let caveat = outage::catch_up(&inner.store).await?;
    let mut all = explain(inner, reader(inner)?, move |world| Ok(world.replay(&record).explain(&rights))).await?;
    all.notes.extend(caveat);
    if !all.changes.is_empty() {
        all.notes.extend(revisions(inner, actor, &all));
    }
    Ok(all)
}

async fn find(inner: &Inner, reader: access_log::Reader, id: &str) -> Result<Recorded, Rejection> {
    parse(&Box::pin(access_log::find(inner, &reader, id)).await?)
}

fn parse(line: &str) -> Result<Recorded, Rejection> {
    Recorded::parse(line.as_bytes()).ok_or_else(|| Rejection::new(Code::Internal, "the record is damaged"))
}

/// Who has changed the Service, the User and the last Policies that were asked, since the request.
fn revisions(inner: &Inner, actor: &Actor, all: &Explanation) -> Vec<String> {
    let policies =
        all.rules.iter().rev().filter(|rule| rule.kind == "Policy").map(|rule| (Kind::Policy, &rule.resource));
    let mut resources: Vec<_> =
        [(Kind::Service, &all.service), (Kind::User, &all.user)].into_iter().chain(policies).collect();
    resources.dedup();
    let since = all.time.map_or(0, sample::unix_nanos);
    let sentences = resources.into_iter().take(5).filter_map(|(kind, name)| {
        let revision = history::changed_since(inner, actor, kind, name, since)?;
        Some(format!("{kind} `{name}` was last changed by {}, in revision {}.", revision.who(), revision.id))
    });
    sentences.collect()
}

pub(crate) async fn request(
    inner: &Inner,
    actor: &Actor,
    request: &Request<ExplainRequestRequest>,
) -> Result<Explanation, Rejection> {
    let (rights, asked) = (Rights::of(actor).within(scope::of(actor, Role::Viewer)), request.get_ref().clone());
    let (caller, sample) = (asked.caller.unwrap_or_default(), asked.request.unwrap_or_default());
    let caveat = outage::catch_up(&inner.store).await?;
    // Otherwise the answer would tell who exists, and what they are allowed.
    let own = request.extensions().get::<crate::Caller>().map_or("", |own| &own.user_name);
    for (name, kind) in [(&caller.user, Kind::User), (&caller.key, Kind::Credential), (&caller.session, Kind::Session)]
    {
        if !name.is_empty() && (kind != Kind::User || name != own) && !rights.may_get(&inner.store.state(), kind, name)
        {
            rights.require(&format!("Get{kind}"), &format!("the requests of a {kind}"))?;
        }
    }
    let mut reader = reader(inner)?;
    if let Some(worker) = request.extensions().get::<mpsc::Sender<WorkerQuestion>>() {
        let scope = actor.rights().scope("PreviewTools", Role::Owner);
        reader = Arc::new(Listing { worker: worker.clone(), reader, scope });
    }
    let now = inner.store.now().unix_nanos();
    let explaining = move |world: &World| {
        world.require_within(&rights.scope, &caller, &sample)?;
        Ok(world.sample(&caller, &sample, now)?.explain(&rights))
    };
    let mut all = explain(inner, reader, explaining).await?;
    all.notes.extend(caveat);
    Ok(all)
}

/// Adds the link to the section about its error code.
pub(crate) fn with_manual(inner: &Inner, mut all: Explanation) -> Explanation {
    if octelium_http::Code::ALL.iter().any(|code| code.text() == all.code)
        && inner.store.views.routes.load().has_own_pages()
    {
        let origin = octelium_tokens::browser::origin_of(&inner.store.domain, &inner.public_url);
        all.manual_url = manual::error_link(&origin, &all.code);
    }
    all
}

/// Runs `explain` on the present state, on a thread that may block.
async fn explain(
    inner: &Inner,
    reader: Arc<dyn Reader>,
    explain: impl FnOnce(&World) -> Result<Explanation, Rejection> + Send + 'static,
) -> Result<Explanation, Rejection> {
    let stopped = || Rejection::new(Code::Unavailable, "the node stops");
    let turn = inner.explanations.clone().acquire_owned().await.map_err(|_| stopped())?;
    let world = World::of(Compiled::present(&inner.store, inner.store.state()), reader);
    let explaining = spawn_blocking(move || {
        let _turn = turn;
        explain(&world)
    });
    explaining.await.map_err(|_| stopped())?
}

/// Has a worker read requests to tools and models, since only workers reach the servers that list them.
struct Listing {
    worker: mpsc::Sender<WorkerQuestion>,
    reader: Arc<dyn Reader>,
    /// The Services and Users whose tools the caller may preview.
    scope: Scope,
}

impl Reader for Listing {
    fn read(&self, question: &Question) -> Seen {
        let ask = || {
            let (reply, replied) = oneshot::channel();
            self.worker.try_send((question.clone(), reply)).ok()?;
            replied.blocking_recv().ok()
        };
        let needs_lists =
            question.route.llm.is_some() || question.route.mcp.is_some() && question.sample.annotations.is_empty();
        let may_list = self.scope.has(&question.route.reference.name)
            && question.session.as_ref().is_none_or(|session| self.scope.has(&session.user.reference.name));
        (needs_lists && may_list).then(ask).flatten().unwrap_or_else(|| self.reader.read(question))
    }

    fn reread(&self, request: &mut OwnedRequest, route: &Route) {
        self.reader.reread(request, route);
    }

    fn sealing(&self) -> Arc<octelium_consensus::SealingKey> {
        self.reader.sealing()
    }
}
