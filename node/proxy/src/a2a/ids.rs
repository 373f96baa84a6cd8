//! Translates between an agent's IDs and those that one caller sees (`docs/src/adr/0029-owned-ids.md`).
//!
//! What the agent has named is sealed for the User. A context that the caller has named gets a prefix at the agent instead.

use std::{borrow::Cow, cell::OnceCell, sync::Arc};

use aws_lc_rs::digest::{SHA256, digest};
use octelium_a2a::{IdKind, Ids, Request, context, response::Summary};
use octelium_actors::router::Route;
use octelium_tokens::owned::{Home, Opened, OwnerKeys, Stamp};

use crate::{
    Proxy,
    exchange::Exchange,
    identity::owner_keys,
    respond::{Code, Rejection},
};

/// So many IDs are remembered. A response repeats its task and context in every message and event.
const PAIRS_MAX: usize = 8;

struct Pair {
    kind: IdKind,
    raw: String,
    shown: String,
}

/// The IDs of one call. All callers of an anonymous Service are one owner.
pub(super) struct OwnedIds {
    keys: Arc<OwnerKeys>,
    task_binding: String,
    context_binding: String,
    lineage: Vec<String>,
    /// It has no marks, or a task's ID would change as its caller gains one.
    caller: Stamp,
    /// That of the request's own task or context. The response is sealed with it, so that every reader sees the same IDs.
    subject: Option<Stamp>,
    /// Whether the next ID to open is that one, and not a reference.
    expects_subject: bool,
    tag: OnceCell<[u8; 9]>,
    pairs: Vec<Pair>,
}

impl OwnedIds {
    pub async fn of(proxy: &Proxy, route: &Route, exchange: &Exchange, request: &Request) -> Result<Self, Rejection> {
        let missing = || Rejection::new(Code::ControlUnavailable, "the cluster has no key for owned IDs yet");
        let keys = owner_keys::get(proxy).await?.ok_or_else(missing)?;

        let user = exchange.disclosed_session().map_or("", |session| &session.user.reference.uid);
        // With the Service's name and not its uid, so that IDs outlast a Service that is deleted and applied again.
        let binding = |kind: &str| [user, " ", &route.reference.name, " a2a ", kind].concat();
        let lineage = exchange.disclosed_session().map(|session| session.lineage()).unwrap_or_default();
        Ok(Self {
            keys,
            task_binding: binding("task"),
            context_binding: binding("context"),
            caller: Stamp::new(&lineage, 0),
            lineage,
            subject: None,
            expects_subject: request.shown(IdKind::Task).is_some() || request.shown(IdKind::Context).is_some(),
            tag: OnceCell::new(),
            pairs: Vec::new(),
        })
    }

    /// What the table of marks calls a task or context, whichever caller names it. `None` unless this one may use it.
    pub fn name_in_table(&self, kind: IdKind, shown: &str) -> Option<String> {
        let raw = match (self.reachable(kind, shown), kind) {
            (_, IdKind::Page) | (None, IdKind::Task) => return None,
            (Some(opened), _) => opened.raw,
            (None, IdKind::Context) => context::prefixed(self.tag(), shown),
        };
        Some(format!("{} {raw}", self.binding(kind)))
    }

    /// The same for the tasks and the context of a response.
    pub fn names_in_table(&self, summary: &Summary) -> Vec<String> {
        let all = [(IdKind::Task, &summary.task), (IdKind::Context, &summary.context)];
        let listed = summary.listed.iter().map(|task| (IdKind::Task, task));
        let known = all.into_iter().chain(listed).filter(|(_, shown)| !shown.is_empty());
        known.filter_map(|(kind, shown)| self.name_in_table(kind, shown)).collect()
    }

    fn reachable(&self, kind: IdKind, shown: &str) -> Option<Opened> {
        self.keys.open(&self.binding(kind), shown).filter(|opened| self.caller.reaches(&opened.stamp))
    }

    fn binding(&self, kind: IdKind) -> Cow<'_, str> {
        match kind {
            IdKind::Task => Cow::from(&self.task_binding),
            IdKind::Context => Cow::from(&self.context_binding),
            IdKind::Page => format!("{} page", self.context_binding).into(),
        }
    }

    /// Stands for the caller in the contexts that it names. Without the lineage, a narrow task could name its User's. It needs no
    /// key, since no caller's text reaches the agent without that caller's own tag.
    fn tag(&self) -> &[u8; 9] {
        self.tag.get_or_init(|| {
            let hash = digest(&SHA256, format!("{} {}", self.context_binding, self.lineage.join(" ")).as_bytes());
            std::array::from_fn(|index| hash.as_ref()[index])
        })
    }

    /// The first pairs stay, as they are the request's own.
    fn remember(&mut self, pair: Pair) -> &Pair {
        self.pairs.truncate(PAIRS_MAX - 1);
        self.pairs.push(pair);
        &self.pairs[self.pairs.len() - 1]
    }
}

impl Ids for OwnedIds {
    fn open(&mut self, kind: IdKind, shown: &str) -> Option<&str> {
        let is_subject = std::mem::take(&mut self.expects_subject);
        let opened = self.reachable(kind, shown);

        // A narrower owner of the task would find this ID in its history, sealed for itself.
        let stamp = opened.as_ref().map_or(&self.caller, |opened| &opened.stamp);
        if self.subject.as_ref().is_some_and(|subject| !subject.reaches(stamp)) {
            return None;
        }

        let raw = match (opened, kind) {
            (Some(opened), _) => {
                if is_subject {
                    self.subject = Some(opened.stamp);
                }
                opened.raw
            }
            // Another's sealed context too: nothing tells it from a name that the caller has made up.
            (None, IdKind::Context) => context::prefixed(self.tag(), shown),
            (None, IdKind::Task | IdKind::Page) => return None,
        };
        Some(&self.remember(Pair { kind, raw, shown: shown.to_owned() }).raw)
    }

    fn seal(&mut self, kind: IdKind, raw: &str) -> &str {
        if let Some(index) = self.pairs.iter().position(|pair| pair.kind == kind && pair.raw == raw) {
            return &self.pairs[index].shown;
        }

        let may_be_invented = kind == IdKind::Context && context::may_be_prefixed(raw);
        let invented = may_be_invented.then(|| context::invented(self.tag(), raw)).flatten();
        let stamp = self.subject.as_ref().unwrap_or(&self.caller);
        let shown = invented.unwrap_or_else(|| self.keys.seal(&self.binding(kind), stamp, Home::default(), raw, false));
        &self.remember(Pair { kind, raw: raw.to_owned(), shown }).shown
    }
}
