//! The history, with differences.

use askama::Template;
use octelium_api::{
    Kind,
    control::{GetRevisionRequest, ListRevisionsRequest, Revision, RevisionChange},
    diff::Tag,
};

use super::{
    Console, Outcome, api,
    lists::Pager,
    text::{self, Prose, Room},
    url,
};
use crate::words;

const REVISIONS: u32 = 20;
const PAGE_BYTES_MAX: usize = 140 << 10;
/// How much of a revision the list shows.
const CHANGES_IN_LIST: usize = 3;
const LINES_IN_LIST: usize = 14;

#[derive(Template)]
#[template(path = "console/changes.html")]
struct Changes {
    /// Names, and whether one is chosen.
    kinds: Vec<(&'static str, bool)>,
    name: String,
    is_filtered: bool,
    entries: Vec<Entry>,
    /// `None` on the page of one revision.
    pager: Option<Pager>,
}

struct Entry {
    id: String,
    link: String,
    summary: String,
    who: String,
    when: String,
    moment: String,
    changes: Vec<Change>,
    /// Whether it has more than is shown.
    is_cut: bool,
    /// Why it can't be undone.
    obstacle: Prose,
}

struct Change {
    summary: String,
    /// Classes and texts.
    lines: Vec<(&'static str, String)>,
}

pub async fn show(console: &Console) -> Outcome {
    let [id, kind, name, page_token] = ["id", "kind", "name", "before"].map(|name| console.parameter(name));
    let (mut room, now) = (Room(PAGE_BYTES_MAX), console.now_unix());
    let kinds = Kind::ALL.iter().map(|one| (one.name(), one.name() == kind)).collect();
    let is_filtered = !kind.is_empty() || !name.is_empty();
    let mut page = Changes { kinds, name: name.clone(), is_filtered, entries: Vec::new(), pager: None };
    if !id.is_empty() {
        let revision = console.call(api::GET_REVISION, GetRevisionRequest { id }).await?;
        page.entries.push(Entry::of(&revision, (usize::MAX, usize::MAX), &mut room, now));
        return Ok(console.page_every(0, &format!("Revision {}", revision.id), &page));
    }
    if kind.is_empty() && !name.is_empty() {
        console.warn("Choose the kind of that resource, too.".to_owned());
    }
    let name = if kind.is_empty() { String::new() } else { name };
    let request = ListRevisionsRequest { kind, name, limit: REVISIONS, page_token, with_manifests: true };
    let list = console.call(api::LIST_REVISIONS, request).await?;
    let entry = |revision| Entry::of(revision, (CHANGES_IN_LIST, LINES_IN_LIST), &mut room, now);
    page.entries = list.revisions.iter().map(entry).collect();
    page.pager = Some(Pager::backwards(console, "", &list.next_page_token));
    Ok(console.page("Changes", &page))
}

impl Entry {
    fn of(revision: &Revision, (changes_max, lines_max): (usize, usize), room: &mut Room, now: i64) -> Self {
        let (mut changes, mut is_cut) = (Vec::new(), false);
        for change in revision.changes.iter().take(changes_max) {
            let summary = text::cut(&change.summary(), 300);
            if !room.takes(150, &[&summary]) {
                break;
            }
            let mut lines = lines(change);
            let count = lines.len();
            lines.truncate(lines_max);
            lines.retain(|(_, text)| room.takes(30, &[text]));
            is_cut |= lines.len() < count;
            changes.push(Change { summary, lines });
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
            is_cut: is_cut || changes.len() < revision.total(),
            changes,
            obstacle: text::prose(obstacle),
        }
    }
}

fn lines(change: &RevisionChange) -> Vec<(&'static str, String)> {
    let all = change.difference().into_iter().skip_while(|line| line.tag == Tag::Hunk).map(|line| match line.tag {
        Tag::Hunk => ("hunk", "⋯".to_owned()),
        Tag::Added => ("added", text::cut(&format!("+ {}", line.text), 1000)),
        Tag::Removed => ("removed", text::cut(&format!("- {}", line.text), 1000)),
        Tag::Same => ("same", text::cut(&format!("  {}", line.text), 1000)),
    });
    all.collect()
}
