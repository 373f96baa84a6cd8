//! The history, with differences.

use askama::Template;
use octelium_api::{
    Kind,
    control::{GetRevisionRequest, ListRevisionsRequest, Revision},
};

use super::{
    Console, Outcome, api,
    days::{self, Period},
    difference::{Difference, PAGE_BYTES_MAX},
    lists::Pager,
    rollback,
    text::{self, Prose, Room},
    url,
};
use crate::words;

const REVISIONS: u32 = 20;
/// How much of a revision the list shows.
const CHANGES_IN_LIST: usize = 3;
const LINES_IN_LIST: usize = 14;
/// The list updates itself, so it tries to roll back only its first revision, and only one of up to so many changes.
const CHANGES_TRIED_IN_LIST: usize = 100;

#[derive(Default, Template)]
#[template(path = "console/changes.html")]
struct Changes {
    /// Names, and whether one is chosen.
    kinds: Vec<(&'static str, bool)>,
    /// The only resource that is shown, if a link has asked for one.
    name: String,
    search: String,
    is_filtered: bool,
    periods: Vec<Period>,
    until: String,
    /// The period in words, if one is chosen.
    covered: String,
    /// What its overview leaves out, and the link that shows it.
    omitted: String,
    all: String,
    entries: Vec<Entry>,
    /// Labels and links of what can be undone alone, if the one revision can't be undone as a whole.
    parts: Vec<(String, String)>,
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
    /// Empty unless a dry run has shown that the visitor can undo it.
    rollback: String,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let [id, kind, name, search, page_token] = ["id", "kind", "name", "q", "before"].map(|it| console.parameter(it));
    // A name alone doesn't tell which resource is meant.
    let (name, search) = if kind.is_empty() && !name.is_empty() { (String::new(), name) } else { (name, search) };
    let kinds = Kind::ALL.iter().map(|one| (one.name(), one.name() == kind)).collect();
    let (since, until) = (days::start(console, "since")?, days::end(console, "until")?);
    let (has_period, is_search) = (since.or(until).is_some(), !kind.is_empty() || !search.is_empty());
    let mut page = Changes {
        kinds,
        name: name.clone(),
        search: search.clone(),
        is_filtered: has_period || is_search,
        periods: days::choices(&console.parameter("since")),
        until: console.parameter("until"),
        ..Changes::default()
    };
    let (mut room, now) = (Room(PAGE_BYTES_MAX), console.now_unix());
    if !id.is_empty() {
        let revision = console.call(api::GET_REVISION, GetRevisionRequest { id }).await?;
        let mut entry = Entry::of(&revision, (usize::MAX, usize::MAX), &mut room, now);
        if !revision.is_abridged && console.may(api::ROLLBACK).await {
            entry.offer_rollback(console, "", "").await;
            if entry.rollback.is_empty() {
                page.parts = rollback::offer_parts(console, &revision).await;
            }
        }
        page.entries.push(entry);
        return Ok(console.page_every(0, &format!("Revision {}", revision.id), &page));
    }
    let request = ListRevisionsRequest {
        kind: kind.clone(),
        name: name.clone(),
        search,
        limit: REVISIONS,
        page_token,
        with_manifests: true,
        since,
        until,
        is_overview: has_period && !is_search && console.parameter("all").is_empty(),
    };
    let list = console.call(api::LIST_REVISIONS, request).await?;
    let entry = |revision| Entry::of(revision, (CHANGES_IN_LIST, LINES_IN_LIST), &mut room, now);
    page.entries = list.revisions.iter().map(entry).collect();
    if list.revisions.first().is_some_and(|first| first.total() <= CHANGES_TRIED_IN_LIST)
        && console.may(api::ROLLBACK).await
    {
        // A list for one kind or resource shows only those changes, so only those are undone.
        page.entries[0].offer_rollback(console, &kind, &name).await;
    }
    page.pager = Some(Pager::backwards(console, "", &list.next_page_token));
    if !has_period {
        return Ok(console.page("Changes", &page));
    }
    list.warnings.iter().for_each(|warning| console.warn(warning.clone()));
    page.covered = format!("From {} to {}.", text::moment(list.since), text::moment(list.until));
    page.omitted = list.omitted();
    page.all = console.link(&[("all", "true"), ("before", "")]);
    // It reads every revision, so it doesn't update itself.
    Ok(console.page_every(0, "Changes", &page))
}

impl Entry {
    /// Gives it the link that undoes it, or the reason why there is none.
    async fn offer_rollback(&mut self, console: &Console, kind: &str, name: &str) {
        if self.obstacle.is_empty() {
            match rollback::offer(console, [&self.id, kind, name]).await {
                Ok(link) => self.rollback = link,
                Err(failure) => self.obstacle = text::prose(rollback::reason(&failure)),
            }
        }
    }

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
