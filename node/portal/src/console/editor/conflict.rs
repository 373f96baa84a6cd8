//! What stands in the way of a text: another person's change, a name that is taken, or an owner.

use askama::Template;
use futures_util::future::join_all;
use octelium_api::{
    Object,
    control::{ListRevisionsRequest, Revision},
    revision::manifests,
};
use tonic::Code;

use super::{Editor, Item, draft::Draft};
use crate::console::{
    Console,
    api::{self, Need},
    apply::{self, ABSENT},
    changes::Entry,
    chart::Html,
    owner::Owned,
    text::{self, Prose, Room},
    yaml::Yaml,
};

/// Further ones get their turn after these.
const SHOWN_MAX: usize = 3;
const REVISIONS_MAX: u32 = 5;
const DIFFERENCES_BYTES_MAX: usize = 24 << 10;

#[derive(Template)]
#[template(path = "console/conflict.html")]
struct Conflict {
    heading: Prose,
    advice: &'static str,
    /// What has happened since, the newest first.
    entries: Vec<Entry>,
    /// `None` if it was deleted.
    present: Option<Yaml>,
}

/// Adds a panel for each obstacle. The draft then knows the versions that the panels show, and no others.
pub(crate) async fn add(console: &Console, page: &mut Editor, draft: &mut Draft, items: &[Item]) {
    let mut fetching = Vec::new();
    for item in items {
        fetching.push(console.fetch(item.kind, &item.name, Need::AnswerIfAllowed));
    }
    for (item, fetched) in items.iter().zip(join_all(fetching).await) {
        let stored = match fetched {
            _ if page.panels.len() == SHOWN_MAX => break,
            Ok(stored) => Some(stored),
            Err(failure) if failure.code == Code::NotFound && item.document.is_some() => None,
            Err(_) => continue,
        };
        let wanted = item.document.as_ref().map(|document| &document.object);
        let owned = stored.as_ref().and_then(|stored| Owned::of(stored, wanted.unwrap_or(stored)));
        let version = stored.as_ref().map_or_else(|| ABSENT.to_owned(), apply::version);
        if let Some(owned) = owned {
            page.panels.push(Html::of(&owned));
        } else if version != item.version {
            let conflict = Conflict::of(console, item, stored).await;
            page.panels.push(Html::of(&conflict));
            page.resumed_step = if item.document.is_some() { "preview" } else { "delete" };
            draft.note_seen(item.kind, &item.name, version);
        }
    }
}

impl Conflict {
    async fn of(console: &Console, item: &Item, stored: Option<Object>) -> Self {
        let (kind, name, is_new) = (item.kind, &item.name, item.version == ABSENT);
        let request = ListRevisionsRequest {
            kind: kind.name().to_owned(),
            name: name.clone(),
            limit: if is_new || stored.is_none() { 1 } else { REVISIONS_MAX },
            with_manifests: true,
            ..Default::default()
        };
        let revisions = console.read(api::LIST_REVISIONS, request).await.unwrap_or_default().revisions;
        let uid = stored.as_ref().map_or("", Object::uid);
        let mut room = Room(DIFFERENCES_BYTES_MAX);
        let since = revisions.iter().take_while(|revision| !has_made(revision, uid, &item.version));
        let entries: Vec<_> = since.map(|it| Entry::of(it, (1, usize::MAX), &mut room, console.now_unix())).collect();
        let by = entries.first().map(|entry| format!(" by {}", entry.who)).unwrap_or_default();
        let (what, advice) = match &stored {
            None => (format!("was deleted{by} meanwhile"), "If you go on, your text creates it again."),
            Some(_) if is_new => {
                ("exists already".to_owned(), "Choose another name, or go on to replace it with your text.")
            }
            Some(_) if item.document.is_none() => {
                (format!("was changed{by} meanwhile"), "Go on if it should still be deleted.")
            }
            Some(_) => (
                format!("was changed{by} meanwhile"),
                "Your text below doesn't have that change, and would undo it. Add what should stay, and then go on.",
            ),
        };
        let present = stored.map(|stored| Yaml::of("The current version", &[stored]));
        Self { heading: text::prose(&format!("{kind} `{name}` {what}")), advice, entries, present }
    }
}

/// Whether this revision left the resource at that version.
fn has_made(revision: &Revision, uid: &str, version: &str) -> bool {
    revision.changes.iter().any(|change| {
        let Some(mut after) = manifests(change).1 else { return change.resource_version == version };
        let metadata = after.metadata_mut();
        (metadata.uid, metadata.resource_version) = (uid.to_owned(), change.resource_version.clone());
        apply::version(&after) == version
    })
}
