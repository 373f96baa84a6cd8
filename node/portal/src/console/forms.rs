//! The forms for daily work, and the buttons that lead to them.
//!
//! One function answers both the GET and the POST of a form. It adds [`field`]s to a [`page::Form`], which returns their values, builds
//! resources from these, and lets the form check, show or apply them. [`done`] is the page that follows.

mod access;
pub mod budget;
pub mod checks;
mod done;
mod field;
pub mod invite;
pub mod key;
pub mod notifier;
mod page;
mod place;
pub mod provider;
pub mod publish;
pub mod secret;
mod token;

use askama::Template;
use octelium_api::Kind;

use super::{Console, chart::Html};

/// A button's text and path, and what the visitor must be able to create.
type Task = (&'static str, &'static str, Kind);

const PROVIDER: Task = ("Add a provider", "/console/provider", Kind::Service);
const INVITE: Task = ("Invite a person", "/console/invite", Kind::Credential);
const KEY: Task = ("Create a key", "/console/new-key", Kind::Credential);
const BUDGET: Task = ("Set a budget", "/console/budget", Kind::Budget);
const PUBLISH: Task = ("Publish an API", "/console/publish", Kind::Service);
const NOTIFIER: Task = ("Add a Notifier", "/console/notifier", Kind::Notifier);

#[derive(Template)]
#[template(path = "console/forms/buttons.html")]
struct Buttons {
    is_overview: bool,
    tasks: Vec<Task>,
}

/// The buttons above this page. It is empty if the page has none, or the visitor may use none.
pub async fn buttons(console: &Console) -> Html {
    let all: &[Task] = match console.path.as_str() {
        // The page is about one resource.
        _ if !console.parameter("name").is_empty() => &[],
        "/console" => &[PROVIDER, INVITE, KEY, BUDGET, PUBLISH, NOTIFIER],
        "/console/people" => &[INVITE, KEY],
        "/console/models" => &[PROVIDER, BUDGET],
        "/console/services" => &[PUBLISH, PROVIDER],
        _ => &[],
    };
    let questions: Vec<_> = all.iter().map(|(.., kind)| ("create", *kind, "")).collect();
    let answers = console.permissions(&questions).await;
    let tasks: Vec<_> = all.iter().zip(answers).filter_map(|(task, may)| may.then_some(*task)).collect();
    if tasks.is_empty() {
        Html::default()
    } else {
        Html::of(&Buttons { is_overview: console.path == "/console", tasks })
    }
}
