//! The forms for daily work, and the buttons that lead to them.
//!
//! One function answers both the GET and the POST of a form. It adds [`field`]s to a [`page::Form`], which returns their values, has a
//! noun make resources of these, and lets the form check, show or apply them. [`done`] is the page that follows.
//!
//! The forms of [`edit`] and [`parts`] take all their fields from a noun's description. The [`guided`] ones ask in their own words first.

mod access;
pub mod allow;
pub mod budget;
pub mod checks;
mod described;
mod done;
pub mod edit;
pub mod egress;
pub mod exception;
mod field;
pub mod group;
mod guided;
mod host;
pub mod invite;
pub mod key;
pub mod mcp;
pub mod members;
pub mod notifier;
mod page;
pub mod parts;
pub mod personal_keys;
pub mod picker;
mod place;
pub mod provider;
pub mod publish;
mod remove;
pub mod require;
mod role;
pub mod secret;
pub mod sign_on;
pub mod team;
mod token;

use askama::Template;
use octelium_api::Kind;

use super::{Console, chart::Html};

/// A button's text and path, and what the visitor must be able to create or change.
type Task = (&'static str, &'static str, Kind);

const PROVIDER: Task = ("Add a provider", "/console/provider", Kind::Service);
const MODEL: Task = ("Add a model", "/console/model", Kind::Service);
const INVITE: Task = ("Invite a person", "/console/invite", Kind::Credential);
const KEY: Task = ("Create a key", "/console/new-key", Kind::Credential);
const PERSONAL_KEYS: Task = ("Personal keys", "/console/personal-keys", Kind::ClusterConfig);
const BUDGET: Task = ("Set a budget", "/console/budget", Kind::Budget);
const PUBLISH: Task = ("Publish an API", "/console/publish", Kind::Service);
const EGRESS: Task = ("Allow hosts for sandboxes", "/console/egress", Kind::Service);
const NOTIFIER: Task = ("Add a Notifier", "/console/notifier", Kind::Notifier);
const MCP: Task = ("Add an MCP server", "/console/mcp", Kind::Service);
const GROUP: Task = ("Create a Group", "/console/new-group", Kind::Group);
const TEAM: Task = ("Create a team", "/console/new-team", Kind::Namespace);
const SIGN_ON: Task = ("Set up single sign-on", "/console/sign-on", Kind::IdentityProvider);

#[derive(Template)]
#[template(path = "console/forms/buttons.html")]
struct Buttons {
    is_overview: bool,
    tasks: Vec<Task>,
}

/// The buttons above this page. It is empty if the page has none, or the visitor may use none.
pub(crate) async fn buttons(console: &Console) -> Html {
    let all: &[Task] = match console.path.as_str() {
        // The page is about one resource.
        _ if !console.parameter("name").is_empty() => &[],
        "/console" => &[PROVIDER, MODEL, MCP, PUBLISH, INVITE, SIGN_ON, GROUP, TEAM, KEY, BUDGET, NOTIFIER],
        "/console/people" => match console.parameter("tab").as_str() {
            "groups" => &[GROUP, INVITE],
            "providers" => &[SIGN_ON],
            _ => &[INVITE, KEY, GROUP, SIGN_ON],
        },
        "/console/keys" => &[KEY, PERSONAL_KEYS],
        "/console/teams" => &[TEAM],
        "/console/models" => &[PROVIDER, MODEL, MCP, BUDGET],
        "/console/services" => &[PUBLISH, PROVIDER, MCP, EGRESS],
        _ => &[],
    };
    let verb = |kind: Kind| if kind == Kind::ClusterConfig { "update" } else { "create" };
    let questions: Vec<_> = all.iter().map(|(.., kind)| (verb(*kind), *kind, "")).collect();
    let answers = console.permissions(&questions).await;
    let tasks: Vec<_> = all.iter().zip(answers).filter_map(|(task, may)| may.then_some(*task)).collect();
    if tasks.is_empty() {
        Html::default()
    } else {
        Html::of(&Buttons { is_overview: console.path == "/console", tasks })
    }
}
