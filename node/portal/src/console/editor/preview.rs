//! What a text would change, and what it has changed.

use askama::Template;
use octelium_api::{
    Kind,
    control::{Result as Applied, RevisionChange, result::Operation},
    portable,
    revision::verb,
};

use super::{
    Editor, Item, access::AccessChanges, draft::Draft, impact::Impact, link, list_link, off_runtime, subject, title,
};
use crate::{
    Response,
    console::{
        Console, Outcome,
        chart::Html,
        difference::{Difference, PAGE_BYTES_MAX},
        text::Room,
    },
};

const WARNINGS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "console/preview.html")]
struct Preview {
    differences: Vec<Difference>,
    is_cut: bool,
    access: AccessChanges,
    impact: Impact,
    is_deletion: bool,
    fields: Html,
    text: String,
}

#[derive(Template)]
#[template(path = "console/applied.html")]
struct Done {
    /// What became of each resource, and its link if it still exists.
    results: Vec<(String, String)>,
    back: String,
    has_history: bool,
}

pub(crate) async fn show(console: &Console, draft: Draft, items: &[Item], mut results: Vec<Applied>) -> Outcome {
    results.retain(|result| result.operation() != Operation::Unchanged);
    if results.is_empty() {
        console.note("", "the text changes nothing");
        return Ok(Editor::default().show(console, draft).await);
    }
    warnings(console, items, &results).into_iter().take(WARNINGS_MAX).for_each(|warning| console.warn(warning));
    let changes: Vec<_> = results.into_iter().map(|result| titled(result, items)).collect();
    let comparing = off_runtime(move || {
        let mut room = Room(PAGE_BYTES_MAX);
        changes.iter().map(|(title, change)| Difference::of(title, change, usize::MAX, &mut room)).collect::<Vec<_>>()
    });
    let replaying = Impact::of(console, items.iter().map(Item::change).collect());
    let reviewing = AccessChanges::of(console, items.iter().map(Item::change).collect());
    let (differences, access, impact) = tokio::join!(comparing, reviewing, replaying);
    let differences = differences?;
    let page = Preview {
        is_cut: differences.iter().any(|difference| difference.is_cut),
        differences,
        access,
        impact,
        is_deletion: items.iter().any(|item| item.document.is_none()),
        fields: draft.fields(console),
        text: draft.text,
    };
    Ok(console.page_every(0, &title(console), &page))
}

fn titled(result: Applied, items: &[Item]) -> (String, RevisionChange) {
    let item = items.iter().find(|item| item.kind.name() == result.kind && item.name == result.name);
    let object = item.and_then(|item| Some(&item.document.as_ref()?.object));
    let has_data =
        object.is_some_and(|object| object.kind().has_data() && portable::without_secrets(object) != *object);
    let data = if has_data { ", with new data" } else { "" };
    let title = format!("{} {} will be {}{data}", result.kind, result.name, verb(result.operation()));
    (title, RevisionChange { kind: result.kind, before: result.before, after: result.after, ..Default::default() })
}

fn warnings(console: &Console, items: &[Item], results: &[Applied]) -> Vec<String> {
    let mut all = Vec::new();
    let is_left_out = |(kind, name): &(Kind, String)| items.iter().all(|item| item.kind != *kind || item.name != *name);
    if let Some((kind, name)) = subject(console).filter(is_left_out) {
        all.push(format!(
            "{kind} `{name}` is no longer in the text, and stays as it is: another name makes another resource"
        ));
    }
    for item in items {
        match (&item.document, item.kind) {
            (Some(document), _) => {
                all.extend(document.notes.iter().map(|it| format!("line {}: {}", it.at.line, it.text)))
            }
            (None, Kind::User) => all.push("its keys, Sessions and passkeys are deleted with it, for good".to_owned()),
            (None, Kind::Credential) => all.push("its token never works again, and its Sessions end".to_owned()),
            (None, kind) if kind.has_data() => all.push("a rollback can't bring its data back".to_owned()),
            (None, _) => {}
        }
    }
    all.extend(results.iter().flat_map(of_result));
    all
}

fn of_result(result: &Applied) -> Vec<String> {
    result.warnings.iter().map(|warning| format!("{} `{}`: {warning}", result.kind, result.name)).collect()
}

pub fn applied(console: &Console, results: &[Applied]) -> Response {
    console.note("good", "your change is in effect");
    results.iter().flat_map(of_result).take(WARNINGS_MAX).for_each(|warning| console.warn(warning));
    let row = |result: &Applied| {
        let what = if result.operation() == Operation::Unchanged { "unchanged" } else { verb(result.operation()) };
        let kind = result.kind.parse::<Kind>().ok().filter(|_| result.operation() != Operation::Deleted);
        (
            format!("{} {} {what}", result.kind, result.name),
            kind.map(|kind| link(kind, &result.name)).unwrap_or_default(),
        )
    };
    let has_history = console.surroundings.has("/console/changes");
    let page = Done { results: results.iter().map(row).collect(), back: list_link(console), has_history };
    console.page_every(0, &title(console), &page)
}
