//! The history, with differences.

use askama::Template;
use octelium_api::{
    Kind,
    control::{GetRevisionRequest, ListRevisionsRequest, Revision},
    name,
};

use super::{
    Console, Outcome, api,
    difference::{Difference, PAGE_BYTES_MAX},
    lists::Pager,
    text::{self, Prose, Room},
    url,
};
use crate::words;

const REVISIONS: u32 = 20;
/// How much of a revision the list shows.
const CHANGES_IN_LIST: usize = 3;
const LINES_IN_LIST: usize = 14;

#[derive(Template)]
#[template(path = "console/changes.html")]
struct Changes {
    /// Names, and whether one is chosen.
    kinds: Vec<(&'static str, bool)>,
    /// The only resource that is shown, if a link has asked for one.
    name: String,
    search: String,
    is_filtered: bool,
    entries: Vec<Entry>,
    /// `None` on the page of one revision.
    pager: Option<Pager>,
}

pub struct Entry {
    pub id: String,
    pub link: String,
    pub summary: String,
    pub who: String,
    pub when: String,
    pub moment: String,
    pub changes: Vec<Difference>,
    /// Whether it has more than is shown.
    pub is_cut: bool,
    /// Why it can't be undone.
    obstacle: Prose,
    /// Empty unless the visitor may undo some of it.
    rollback: String,
}

pub async fn show(console: &Console) -> Outcome {
    let [id, kind, name, search, page_token] = ["id", "kind", "name", "q", "before"].map(|it| console.parameter(it));
    // A name alone doesn't tell which resource is meant.
    let (name, search) = if kind.is_empty() && !name.is_empty() { (String::new(), name) } else { (name, search) };
    let kinds = Kind::ALL.iter().map(|one| (one.name(), one.name() == kind)).collect();
    let is_filtered = !kind.is_empty() || !search.is_empty();
    let mut page =
        Changes { kinds, name: name.clone(), search: search.clone(), is_filtered, entries: Vec::new(), pager: None };
    if !id.is_empty() {
        let revision = console.call(api::GET_REVISION, GetRevisionRequest { id }).await?;
        page.entries = entries(console, std::slice::from_ref(&revision), (usize::MAX, usize::MAX)).await;
        return Ok(console.page_every(0, &format!("Revision {}", revision.id), &page));
    }
    let request = ListRevisionsRequest { kind, name, search, limit: REVISIONS, page_token, with_manifests: true };
    let list = console.call(api::LIST_REVISIONS, request).await?;
    page.entries = entries(console, &list.revisions, (CHANGES_IN_LIST, LINES_IN_LIST)).await;
    page.pager = Some(Pager::backwards(console, "", &list.next_page_token));
    Ok(console.page("Changes", &page))
}

async fn entries(console: &Console, revisions: &[Revision], limits: (usize, usize)) -> Vec<Entry> {
    let (mut room, now) = (Room(PAGE_BYTES_MAX), console.now_unix());
    let mut entries: Vec<_> = revisions.iter().map(|revision| Entry::of(revision, limits, &mut room, now)).collect();
    if console.may(api::ROLLBACK).await {
        let (positions, questions): (Vec<_>, Vec<_>) =
            revisions.iter().enumerate().filter_map(|(at, revision)| Some((at, question(revision)?))).unzip();
        let answers = console.permissions(&questions).await;
        for (at, _) in positions.into_iter().zip(answers).filter(|(_, may)| *may) {
            entries[at].rollback = url("/console/rollback", &[("id", &revisions[at].id)]);
        }
    }
    entries
}

/// The right that it takes to undo the first of its changes that can be undone.
fn question(revision: &Revision) -> Option<(&'static str, Kind, &str)> {
    let change = revision.changes.iter().find(|change| change.obstacle.is_empty() && !revision.is_abridged)?;
    let kind: Kind = change.kind.parse().ok()?;
    name::violation(kind, &change.name).is_none().then_some(("update", kind, change.name.as_str()))
}

impl Entry {
    pub fn of(revision: &Revision, (changes_max, lines_max): (usize, usize), room: &mut Room, now: i64) -> Self {
        let mut changes = Vec::new();
        for change in revision.changes.iter().take(changes_max) {
            let title = if revision.changes.len() > 1 { change.summary() } else { String::new() };
            if !room.takes(150, &[&title]) {
                break;
            }
            changes.push(Difference::of(&title, change, lines_max, room));
        }
        let obstacle = match revision.changes.iter().find(|change| !change.obstacle.is_empty()) {
            _ if revision.is_abridged => "it was too large for its manifests to be kept",
            Some(change) => &change.obstacle,
            None => "",
        };
        Self {
            id: revision.id.clone(),
            link: url("/console/changes", &[("id", &revision.id)]),
            summary: text::cut(&revision.summary(), 300),
            who: text::cut(&revision.who(), 100),
            when: words::when(revision.created_at.map(|at| at.seconds), now),
            moment: text::moment(revision.created_at),
            is_cut: changes.iter().any(|change| change.is_cut) || changes.len() < revision.total(),
            changes,
            obstacle: text::prose(obstacle),
            rollback: String::new(),
        }
    }
}
