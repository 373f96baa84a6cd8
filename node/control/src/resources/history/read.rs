//! Lists revisions, each with only the resources that the caller may read.

use std::sync::Arc;

use octelium_api::{
    Kind,
    control::{ListRevisionsRequest, ListRevisionsResponse, Revision, RevisionChange, result::Operation},
    name,
    revision::manifests,
    team::{self, Role},
    text::prefix,
};
use octelium_consensus::{SealingKey, State, spawn::spawn_blocking};
use prost::Message;
use tonic::Code;

use super::period::Period;
use crate::{
    Inner,
    change::{
        list::contains,
        plan::Actor,
        rejection::Rejection,
        revision::{Subject, describe, rings},
        rights::{Action, CONTROL, CORE, Rights, Scope, Verb},
        store::Store,
    },
    resources::user_names,
};

const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 1_000;
/// Without manifests, a revision lists so many changes.
const LISTED_MAX: usize = 10;
/// A page takes no further revision at this size. With the last one, it stays below the 4 MiB that clients accept.
const PAGE_BYTES_ENOUGH: usize = 2 << 20;

/// Chooses among the changes of a revision.
#[derive(Clone)]
pub struct Selection {
    kinds: Vec<&'static str>,
    /// Empty for all.
    name: String,
    /// Those of `kinds` of which the caller may read only some resources, and what decides which.
    limited: Vec<Kind>,
    rights: Arc<Rights>,
    /// Whose decisions about approvals the caller may read.
    approvals: Scope,
}

impl Selection {
    /// What a request asks for.
    pub fn of(kind: &str, name: &str) -> Result<Self, Rejection> {
        if kind.is_empty() && !name.is_empty() {
            return Err(Rejection::at("name", "needs a `kind`"));
        }
        let all = Kind::ALL.iter().map(|kind| kind.name()).chain(Subject::ALL.map(|subject| subject.names().0));
        let kinds: Vec<_> = all.filter(|known| kind.is_empty() || *known == kind).collect();
        if kinds.is_empty() {
            return Err(Rejection::at("kind", format!("this server has no kind `{}`", kind.escape_default())));
        }
        let is_service = kind == Kind::Service.name() && !name.is_empty();
        let name = if is_service { name::canonical_service(name) } else { name.to_owned() };
        Ok(Self { kinds, name, limited: Vec::new(), rights: Arc::default(), approvals: Scope::All })
    }

    /// The same without what the caller may not read.
    pub fn within(mut self, rights: &Arc<Rights>) -> Self {
        let approvals = rights.scope(Subject::Approval.names().1, Role::Viewer);
        self.kinds.retain(|kind| match kind.parse::<Kind>() {
            Ok(kind) if rights.may_read(kind) => true,
            Ok(kind) if rights.lists_by_role(kind) && rights.teams().next().is_none() => false,
            Ok(kind) => {
                self.limited.push(kind);
                true
            }
            Err(()) if is_approval(kind) => approvals != Scope::of_teams([]),
            Err(()) => Subject::ALL.iter().any(|it| it.names().0 == *kind && rights.may(CONTROL, it.names().1)),
        });
        Self { rights: rights.clone(), approvals, ..self }
    }

    pub fn has(&self, change: &RevisionChange) -> bool {
        self.kinds.contains(&change.kind.as_str())
            && (self.name.is_empty() || self.name == change.name)
            && self.may_read(change)
    }

    /// Whether the caller may read only some changes of this kind.
    fn is_limited(&self, kind: &str) -> bool {
        self.limited.iter().any(|it| it.name() == kind) || is_approval(kind) && self.approvals != Scope::All
    }

    fn may_read(&self, change: &RevisionChange) -> bool {
        if is_approval(&change.kind) && self.approvals != Scope::All {
            return user_and_service(change).any(|name| self.approvals.has(name));
        }
        let Some(kind) = self.limited.iter().find(|kind| kind.name() == change.kind) else { return true };
        let may = |action| self.rights.allows_by(CORE, &Verb::List.method(*kind), action);
        match manifests(change) {
            (None, None) => may(Action::named(Verb::List, *kind, &change.name)),
            (before, after) => before.iter().chain(&after).all(|manifest| may(Action::reading(Verb::List, manifest))),
        }
    }

    /// Opens a revision, without what it changed of earlier teams that had the names of the caller's.
    fn open(&self, state: &State, sealing: &SealingKey, kept: rings::Kept<'_>) -> Option<Revision> {
        let mut revision = kept.open(sealing)?;
        let own = self.rights.teams().filter_map(|team| state.by_name(Kind::Namespace, team));
        for namespace in own.filter(|it| kept.is_before(it.created_index)).map(|it| &it.object) {
            let is_founding = namespace.metadata().is_some_and(|it| it.created_at == revision.created_at);
            revision.changes.retain(|change| {
                let is_of_name = self.is_limited(&change.kind) && is_of_team(change, namespace.name());
                !is_of_name || is_founding && change.operation() == Operation::Created
            });
        }
        Some(revision)
    }

    /// The teams whose rings can have what is selected; `None` for all.
    fn teams(&self) -> Option<Vec<&str>> {
        let is_by_role = |kind: &Kind| {
            !self.kinds.contains(&kind.name()) || self.limited.contains(kind) && self.rights.lists_by_role(*kind)
        };
        match self.name.as_str() {
            "" => team::KINDS.iter().all(is_by_role).then(|| self.rights.teams().collect()),
            // Who has joined or left a team is in its ring, under the name of its Namespace.
            name if self.kinds == [Kind::Namespace.name()] => Some(vec![name]),
            name => Some(name::suffix(name).into_iter().collect()),
        }
    }

    /// The revision with only what is selected; `None` if that is nothing. One that doesn't have all its names may have
    /// changed any resource of its kinds, and keeps their counts.
    pub fn apply(&self, mut revision: Revision) -> Option<Revision> {
        revision.counts.retain(|count| self.kinds.contains(&count.kind.as_str()));
        revision.changes.retain(|change| self.kinds.contains(&change.kind.as_str()));
        let has_all_names = revision.changes.len() == revision.total();
        revision.changes.retain(|change| self.has(change));
        let is_narrowed = !self.name.is_empty() && (has_all_names || !revision.changes.is_empty());
        for count in &mut revision.counts {
            if is_narrowed || self.is_limited(&count.kind) {
                let its = revision.changes.iter().filter(|it| it.operation == count.operation && it.kind == count.kind);
                count.count = its.count() as u32;
            }
        }
        revision.counts.retain(|count| count.count > 0);
        Some(revision).filter(|revision| revision.total() > 0)
    }
}

fn is_approval(kind: &str) -> bool {
    kind == Subject::Approval.names().0
}

/// Those of a decision about an approval.
fn user_and_service(change: &RevisionChange) -> impl Iterator<Item = &str> {
    change.name.split('/').skip(1).take(2)
}

/// Whether a role in a team of this name would show the change.
fn is_of_team(change: &RevisionChange, name: &str) -> bool {
    let Ok(kind) = change.kind.parse::<Kind>() else {
        return user_and_service(change).any(|it| name::suffix(it) == Some(name));
    };
    let (before, after) = manifests(change);
    let by_name =
        if kind == Kind::Namespace { Some(&*change.name) } else { team::namespace_by_name(kind, &change.name) };
    let by_manifest = before.iter().chain(&after).flat_map(|it| [team::namespace_of(it), team::limited_by(it)]);
    by_manifest.chain([by_name]).any(|team| team == Some(name))
}

pub async fn list(
    inner: &Arc<Inner>,
    actor: &Actor,
    mut request: ListRevisionsRequest,
) -> Result<ListRevisionsResponse, Rejection> {
    if request.kind == Kind::User.name() {
        request.name = user_names::resolve(inner, actor, &request.name, "name").await?;
    }
    if let Ok(name) = user_names::resolve(inner, actor, &request.search, "search").await {
        request.search = name;
    }
    let selection = Selection::of(&request.kind, &request.name)?;
    let limit = match request.limit as usize {
        0 => LIMIT_DEFAULT,
        limit @ ..=LIMIT_MAX => limit,
        _ => return Err(Rejection::at("limit", format!("at most {LIMIT_MAX}"))),
    };
    reading(inner, actor, move |store, rights| {
        let (state, selection) = (store.state(), selection.within(rights));
        if selection.kinds.is_empty() && !request.kind.is_empty() {
            let message = format!("the history of a {} needs the right to list that kind", request.kind);
            return Err(Rejection::new(Code::PermissionDenied, message));
        }
        let (mut page, mut bytes, mut last) = (ListRevisionsResponse::default(), 0, "");
        let teams = selection.teams();
        let all = rings::newest_first(&state, teams.as_deref());
        let mut period = Period::new(&request, teams.as_deref())?;
        // A name can lead into the ring of a team that the caller must not learn of.
        let is_seen = |team: &str| {
            selection.limited.is_empty() && !selection.kinds.is_empty() || rights.teams().any(|own| own == team)
        };
        let seen =
            all.iter().filter_map(rings::Kept::team).filter(|team| *team == rings::SEVERAL_TEAMS || is_seen(team));
        period.describe(store, &state, seen, &mut page);
        for kept in all {
            let is_on_earlier_page = !request.page_token.is_empty() && kept.position >= request.page_token.as_str();
            // An overview counts what it leaves out on all pages.
            if is_on_earlier_page && !request.is_overview {
                continue;
            }
            let Some(mut revision) = selection.open(&state, &store.sealing, kept).and_then(|all| selection.apply(all))
            else {
                continue;
            };
            let is_wanted = period.has(&revision) && mentions(&revision, &request.search);
            if !is_wanted || period.omits(kept, &revision, &mut page) || is_on_earlier_page {
                continue;
            }
            if page.revisions.len() == limit || bytes >= PAGE_BYTES_ENOUGH {
                last.clone_into(&mut page.next_page_token);
                if request.is_overview {
                    continue;
                }
                break;
            }
            if !request.with_manifests {
                revision.changes.truncate(LISTED_MAX);
                revision.changes.iter_mut().for_each(describe::drop_manifests);
            }
            (bytes, last) = (bytes + revision.encoded_len(), kept.position);
            page.revisions.push(revision);
        }
        Ok(page)
    })
    .await
}

fn mentions(revision: &Revision, text: &str) -> bool {
    contains(&revision.id, text)
        || contains(revision.who(), text)
        || revision.changes.iter().any(|change| contains(&change.name, text))
}

pub async fn get(inner: &Arc<Inner>, actor: &Actor, id: String) -> Result<Revision, Rejection> {
    reading(inner, actor, move |store, rights| {
        let readable = Selection::of("", "")?.within(rights);
        readable.apply(open(store, &readable, &id)?).ok_or_else(|| missing(&id))
    })
    .await
}

/// Runs `read` on the newest state, and on a thread of its own: it may open all revisions.
pub async fn reading<T: Send + 'static>(
    inner: &Arc<Inner>,
    actor: &Actor,
    read: impl FnOnce(&Store, &Arc<Rights>) -> Result<T, Rejection> + Send + 'static,
) -> Result<T, Rejection> {
    let interrupted = || Rejection::new(Code::Unavailable, "reading the history was interrupted");
    inner.store.catch_up().await?;
    let _turn = inner.listings.acquire().await.map_err(|_| interrupted())?;
    let (shared, rights) = (inner.clone(), actor.rights());
    let reading = spawn_blocking(move || read(&shared.store, &rights));
    reading.await.map_err(|_| interrupted())?
}

/// The revision, also with what the caller may not read, but not with what is of their teams' predecessors.
pub fn open(store: &Store, readable: &Selection, id: &str) -> Result<Revision, Rejection> {
    let state = store.state();
    rings::find(&state, id).and_then(|kept| readable.open(&state, &store.sealing, kept)).ok_or_else(|| missing(id))
}

/// The same sentence for a revision of which the caller may read nothing.
pub fn missing(id: &str) -> Rejection {
    let id = prefix(id, describe::TEXT_BYTES_MAX).escape_default();
    Rejection::new(
        Code::NotFound,
        format!("the history has no revision `{id}`; `octeliumctl history` lists those it has"),
    )
}

/// The newest revision that is known to have changed a resource, among those that `is_recent` accepts.
pub fn last_of(store: &Store, kind: Kind, name: &str, is_recent: impl Fn(&Revision) -> bool) -> Option<Revision> {
    let (state, selection) = (store.state(), Selection::of(kind.name(), name).ok()?);
    let opened = rings::newest_first(&state, selection.teams().as_deref())
        .into_iter()
        .filter_map(|kept| kept.open(&store.sealing));
    opened.take_while(is_recent).filter_map(|all| selection.apply(all)).find(|its| !its.changes.is_empty())
}
