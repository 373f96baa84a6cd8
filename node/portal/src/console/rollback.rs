//! Undoes a revision, after showing what that would do.

use askama::Template;
use futures_util::future::join_all;
use octelium_api::{
    Kind,
    control::{Revision, RollbackRequest, RollbackResponse},
};
use tonic::Code;

use super::{
    Console, Outcome,
    api::{self, Failure, Need},
    changes::Entry,
    chart::Html,
    difference::PAGE_BYTES_MAX,
    editor::access::comparing,
    frame,
    owner::Owner,
    text::Room,
    url,
};

/// The resources whose owners are looked up, or that are offered one by one.
const RESOURCES_MAX: usize = 20;

#[derive(Template)]
#[template(path = "console/rollback.html")]
struct Rollback {
    entry: Entry,
    /// `None` once it is done.
    fields: Option<Html>,
    back: String,
}

#[derive(Template)]
#[template(path = "console/rollback_refused.html")]
struct Refusal {
    back: String,
}

fn request(console: &Console, dry_run: bool) -> RollbackRequest {
    let [id, kind, name] = ["id", "kind", "name"].map(|name| console.parameter(name));
    RollbackRequest { id, dry_run, kind, name }
}

fn back(console: &Console) -> String {
    url("/console/changes", &[("id", &console.parameter("id"))])
}

/// The link that undoes a revision's changes of this kind and name, or all of them if both are empty.
///
/// Only a dry run tells whether it works: later changes can stand in the way, and so can the visitor's own access.
pub(crate) async fn offer(console: &Console, [id, kind, name]: [&str; 3]) -> Result<String, Failure> {
    let request = RollbackRequest { id: id.to_owned(), dry_run: true, kind: kind.to_owned(), name: name.to_owned() };
    console.send(api::ROLLBACK, request, Need::AnswerIfAllowed).await?;
    Ok(url("/console/rollback", &[("id", id), ("kind", kind), ("name", name)]))
}

/// Labels and links of the changes that can be undone alone.
pub(crate) async fn offer_parts(console: &Console, revision: &Revision) -> Vec<(String, String)> {
    let mut parts = Vec::new();
    if revision.changes.len() <= RESOURCES_MAX {
        for change in revision.changes.iter().filter(|change| change.obstacle.is_empty()) {
            let link = offer(console, [&revision.id, &change.kind, &change.name]).await;
            parts.extend(link.ok().map(|link| (change.summary(), link)));
        }
    }
    parts
}

/// Why it is refused, without the advice for the command line.
pub fn reason(failure: &Failure) -> &str {
    let starts = ["; add KIND", ". If that is meant"].into_iter().filter_map(|advice| failure.message.find(advice));
    &failure.message[..starts.min().unwrap_or(failure.message.len())]
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let planned = match console.call_with(api::ROLLBACK, request(console, true), comparing()).await {
        Ok(planned) => planned,
        Err(failure) => return refused(console, failure),
    };
    if let Some(revision) = &planned.revision {
        warn_of_owners(console, revision).await;
    }
    Ok(page(console, "Roll back", planned, Some(console.hidden_fields())))
}

/// The API refuses if a resource has changed since the revision, so this does just what was shown.
pub(crate) async fn act(console: &Console) -> Outcome {
    let acting = async {
        console.call(api::ROLLBACK, request(console, true)).await?;
        console.once().await?;
        console.call_with(api::ROLLBACK, request(console, false), comparing()).await
    };
    match acting.await {
        Ok(done) => {
            console.note("good", &format!("revision `{}` is rolled back", console.parameter("id")));
            Ok(page(console, "Rolled back", done, None))
        }
        Err(failure) => refused(console, failure),
    }
}

fn page(console: &Console, title: &str, response: RollbackResponse, fields: Option<Html>) -> crate::Response {
    console.show_access(response.access);
    response.warnings.into_iter().take(RESOURCES_MAX).for_each(|warning| console.warn(warning));
    let revision = Revision { rollback_of: String::new(), ..response.revision.unwrap_or_default() };
    let entry = Entry::of(&revision, (usize::MAX, usize::MAX), &mut Room(PAGE_BYTES_MAX), console.now_unix());
    console.page_every(0, title, &Rollback { entry, fields, back: back(console) })
}

/// A rollback may be urgent, so what came from Git isn't refused.
async fn warn_of_owners(console: &Console, revision: &Revision) {
    let mut finding = Vec::new();
    for change in revision.changes.iter().take(RESOURCES_MAX) {
        if let Ok(kind) = change.kind.parse::<Kind>() {
            finding.push(console.find(kind, &change.name));
        }
    }
    for stored in join_all(finding).await.into_iter().flatten() {
        if let Some(owner) = Owner::of(&stored) {
            console.warn(format!("{} too", owner.sentence(&stored)));
        }
    }
}

fn refused(console: &Console, failure: Failure) -> Outcome {
    if failure.code != Code::FailedPrecondition {
        return Err(failure);
    }
    console.note("bad", reason(&failure));
    Ok(frame::with_status(&failure, console.page_every(0, "Roll back", &Refusal { back: back(console) })))
}
