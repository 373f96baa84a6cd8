//! Edits manifests: the [`draft`] is read, the [`preview`] shows what it would do, and then it is applied.
//!
//! Nothing is kept between the steps. Each form carries the text and the versions that the visitor has seen, so any node can take the
//! next step, and the API refuses to overwrite any other version. That leads to the page of the [`conflict`].

pub(super) mod access;
mod conflict;
mod draft;
pub mod examples;
mod impact;
mod preview;

use askama::Template;
use octelium_api::{Kind, control::Change, manifest::Document};
use tokio::sync::Semaphore;
use tonic::Code;

use self::draft::{Draft, Mistake};
use super::{
    Console, Outcome,
    api::{self, Failure},
    apply::{self, Refused},
    chart::Html,
    form::DOCUMENT_BYTES_MAX,
    frame,
    owner::Owned,
    resources::chosen_kind,
    url,
    yaml::{self, Yaml},
};
use crate::{Response, words};

/// A longer text has no line numbers.
const NUMBERED_LINES_MAX: usize = 5000;
const ROWS_MIN: usize = 12;
/// Empty rows below the text, which the browser doesn't add without the script.
const SPARE_ROWS: usize = 3;

/// One resource that is to be written or deleted.
struct Item {
    kind: Kind,
    name: String,
    /// The one that the visitor has seen.
    version: String,
    /// `None` if it is to be deleted.
    document: Option<Document>,
}

impl Item {
    fn change(&self) -> Change {
        match &self.document {
            Some(document) => apply::update(&document.object, &self.version),
            None => apply::delete(self.kind, &self.name, &self.version),
        }
    }
}

#[derive(Template, Default)]
#[template(path = "console/editor.html")]
struct Editor {
    /// What others have done to these resources, or who owns them.
    panels: Vec<Html>,
    mistakes: Vec<Mistake>,
    /// After a conflict, the step that goes on.
    resumed_step: &'static str,
    fields: Html,
    text: String,
    /// Runs of line numbers, and whether they have a mistake.
    numbers: Vec<(String, bool)>,
    rows: usize,
    may_delete: bool,
    back: String,
    /// Empty if there is none to show.
    history: String,
}

/// The editor with this resource, or with an example if the name is empty.
pub fn link(kind: Kind, name: &str) -> String {
    url("/console/edit", &[("kind", kind.name()), ("name", name)])
}

/// The stored resource that the URL names.
fn subject(console: &Console) -> Option<(Kind, String)> {
    let (kind, name) = (chosen_kind(console).ok()??, console.parameter("name"));
    (!name.is_empty() || kind == Kind::ClusterConfig).then(|| (kind, apply::stored_name(kind, &name)))
}

fn title(console: &Console) -> String {
    match (subject(console), chosen_kind(console)) {
        (Some((Kind::Service, name)), _) => format!("Service {}", words::service(&name)),
        (Some((Kind::ClusterConfig, _)), _) => Kind::ClusterConfig.to_string(),
        (Some((kind, name)), _) => format!("{kind} {name}"),
        (None, Ok(Some(kind))) => format!("New {kind}"),
        (None, _) => "New manifest".to_owned(),
    }
}

fn list_link(console: &Console) -> String {
    url("/console/resources", &[("kind", &console.parameter("kind"))])
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let Some((kind, name)) = subject(console) else {
        require_apply(console).await?;
        let text = match chosen_kind(console)? {
            Some(kind) => examples::manifest(kind, &console.places(kind).await),
            None => String::new(),
        };
        return Ok(Editor::default().show(console, Draft::new(text)).await);
    };
    let stored = console.get(kind, &name).await?;
    if let Some(owned) = Owned::of(&stored, &stored) {
        return Ok(console.page_every(0, &title(console), &owned));
    }
    let text = yaml::manifest(&stored);
    let obstacle = match console.may_write("update", kind, &name).await {
        false => "you may read this, but not change it",
        true if text.len() > DOCUMENT_BYTES_MAX => "it is too large to edit here; use `octeliumctl edit`",
        true => {
            let mut draft = Draft::new(text);
            draft.note_seen(kind, &name, apply::version(&stored));
            return Ok(Editor::default().show(console, draft).await);
        }
    };
    console.note("", obstacle);
    Ok(console.page_every(0, &title(console), &Yaml::text("Manifest", &text)))
}

pub(crate) async fn act(console: &Console) -> Outcome {
    require_apply(console).await?;
    let (draft, step) = (Draft::sent(console), console.field("step"));
    let items = match (step.as_str(), subject(console)) {
        ("edit", _) => return Ok(Editor::default().show(console, draft).await),
        ("delete" | "confirm-delete", Some((kind, name))) => vec![draft.item(kind, name, None)],
        ("preview" | "apply", _) => match draft.items().await? {
            Ok(items) => items,
            Err(mistakes) => {
                let page = Editor { mistakes, ..Editor::default() }.show(console, draft).await;
                return Ok(frame::with_status(&Failure::new(Code::InvalidArgument, ""), page));
            }
        },
        _ => return Err(Failure::new(Code::InvalidArgument, "there is no such step")),
    };
    let changes = items.iter().map(Item::change).collect();
    let is_confirmed = matches!(step.as_str(), "apply" | "confirm-delete");
    let outcome = if is_confirmed { console.apply(changes).await } else { console.check(changes).await };
    match outcome {
        Ok(results) if is_confirmed => Ok(preview::applied(console, &results)),
        Ok(results) => Box::pin(preview::show(console, draft, &items, results)).await,
        Err(refused) => Box::pin(explain(console, draft, &items, refused)).await,
    }
}

/// Refuses, with a record, those who may apply nothing at all.
async fn require_apply(console: &Console) -> Result<(), Failure> {
    if !console.may(api::APPLY).await {
        console.dry_run(Vec::new()).await?;
    }
    Ok(())
}

/// Shows the text again, with the reasons why nothing was changed.
async fn explain(console: &Console, mut draft: Draft, items: &[Item], refused: Refused) -> Outcome {
    let (Refused { mut failure, problems }, mut page) = (refused, Editor::default());
    if !failure.decision.is_empty() || failure.code == Code::Aborted {
        return Err(failure);
    }
    if failure.code != Code::PermissionDenied {
        Box::pin(conflict::add(console, &mut page, &mut draft, items)).await;
    }
    if page.panels.is_empty() {
        page.mistakes = problems.iter().map(|problem| Mistake::of(problem, items)).collect();
    } else {
        failure.code = Code::FailedPrecondition;
    }
    Ok(frame::with_status(&failure, page.show(console, draft).await))
}

impl Editor {
    async fn show(mut self, console: &Console, draft: Draft) -> Response {
        if let Some((kind, name)) = subject(console) {
            self.may_delete = kind != Kind::ClusterConfig && console.may_write("delete", kind, &name).await;
            if console.surroundings.has("/console/changes") {
                self.history = url("/console/changes", &[("kind", kind.name()), ("name", &name)]);
            }
        }
        let lines = draft.text.lines().count();
        self.rows = if lines > NUMBERED_LINES_MAX { 30 } else { ROWS_MIN.max(lines + SPARE_ROWS) };
        for line in (1..=self.rows).filter(|_| lines <= NUMBERED_LINES_MAX) {
            let is_wrong = self.mistakes.iter().any(|mistake| mistake.line as usize == line);
            match self.numbers.last_mut() {
                Some((run, false)) if !is_wrong => run.push_str(&format!("\n{line}")),
                _ => self.numbers.push((line.to_string(), is_wrong)),
            }
        }
        self.mistakes.sort_by_key(|mistake| mistake.line);
        (self.fields, self.back) = (draft.fields(console), list_link(console));
        self.text = draft.text;
        console.page_every(0, &title(console), &self)
    }
}

/// Parsing and comparing large texts takes long enough to delay the runtime's other tasks.
async fn off_runtime<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Failure> {
    static TURNS: Semaphore = Semaphore::const_new(2);
    let turn = TURNS.acquire().await.map_err(|error| Failure::new(Code::Unavailable, error))?;
    let working = tokio::task::spawn_blocking(move || {
        // The turn ends with the work, also if the browser has left before.
        let _turn = turn;
        work()
    });
    working.await.map_err(|_| Failure::new(Code::Unavailable, "the check was interrupted; try again"))
}
