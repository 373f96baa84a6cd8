//! One search across kinds. It makes the visitor's own list calls, so no name, count or error tells more than those do.

use askama::Template;
use futures_util::future::join_all;
use octelium_api::{Kind, Object, compose::key::given_name, core::User, name, team::Team};

use super::{
    Console, Outcome, call, editor,
    forms::edit,
    kinds::{self, Matches},
    text::cut,
    url,
};
use crate::{records, words};

const TEXT_CHARS_MAX: usize = 60;
/// Of each kind. A link leads to the rest.
const ROWS_MAX: u32 = 6;

/// Each with its heading.
const KINDS: [(Kind, &str); 11] = [
    (Kind::User, "People and programs"),
    (Kind::Credential, "Keys"),
    (Kind::Service, "Services"),
    (Kind::Namespace, "Teams and Namespaces"),
    (Kind::Group, "Groups"),
    (Kind::Budget, "Budgets"),
    (Kind::Policy, "Policies"),
    (Kind::IdentityProvider, "Single sign-on"),
    (Kind::Notifier, "Notifiers"),
    (Kind::Secret, "Secrets"),
    (Kind::Config, "Configs"),
];

#[derive(Template)]
#[template(path = "console/everything.html")]
struct Everything {
    text: String,
    /// The page of the request whose ID the text may be, or empty.
    request: String,
    lists: Vec<List>,
}

struct List {
    heading: &'static str,
    rows: Vec<Row>,
    /// The text of the link to the kind's own search, which is empty if that would find no more.
    more: String,
    link: String,
    is_by_prefix: bool,
}

struct Row {
    name: String,
    link: String,
    about: String,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let text: String = console.parameter("text").chars().take(TEXT_CHARS_MAX).collect();
    // No name has a space, and a personal key's is made from what its holder calls it.
    let wanted = text.to_lowercase().replace(' ', "-");
    let mut searching = Vec::new();
    for (kind, heading) in KINDS {
        if !wanted.is_empty() {
            searching.push(List::read(console, kind, heading, &wanted));
        }
    }
    let lists = join_all(searching).await.into_iter().flatten().collect();

    let id = records::pasted_id(&text).to_lowercase();
    let is_id = id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let request = if is_id && console.surroundings.has("/console/why") { call::link(&id) } else { String::new() };
    Ok(console.page_every(0, "Search", &Everything { text, request, lists }))
}

impl List {
    /// `None` if there is nothing to show of this kind.
    async fn read(console: &Console, kind: Kind, heading: &'static str, text: &str) -> Option<Self> {
        if !console.api.may(console.caller, kinds::methods(kind).1).await {
            return None;
        }
        let Matches { mut first, total, is_by_prefix } = console.search(kind, text, ROWS_MAX).await;
        if is_by_prefix && kind == Kind::User && name::is_address(text) {
            first.extend(console.find(kind, text).await);
        }

        let more = match total {
            _ if is_by_prefix => "Search all".to_owned(),
            0..=ROWS_MAX => String::new(),
            _ => format!("All {}", words::number(total.into())),
        };
        let link = match kind {
            Kind::User => url("/console/people", &[("q", text)]),
            Kind::Credential => url("/console/keys", &[("q", text)]),
            Kind::Service => url("/console/services", &[("q", text)]),
            _ => url("/console/resources", &[("kind", kind.name()), ("q", text)]),
        };
        let rows: Vec<_> = first.iter().map(|object| Row::of(console, object)).collect();
        (is_by_prefix || !rows.is_empty()).then_some(Self { heading, rows, more, link, is_by_prefix })
    }
}

impl Row {
    fn of(console: &Console, object: &Object) -> Self {
        let name = object.name();
        let link = match object.kind() {
            Kind::User | Kind::Credential | Kind::Service | Kind::Group => edit::home(object),
            Kind::Namespace if Team::of(object).is_some() => edit::home(object),
            Kind::Budget if console.surroundings.has("/console/spending") => url("/console/budgets", &[("q", name)]),
            kind => editor::link(kind, name),
        };
        let about = match object {
            Object::User(User { spec: Some(spec), .. }) if !spec.email.is_empty() => spec.email.as_str(),
            Object::Credential(key) => key.spec.as_ref().map_or("", |spec| spec.user.as_str()),
            _ => object.metadata().map_or("", |metadata| metadata.description.as_str()),
        };
        let name = match object {
            Object::Service(_) => words::service(name),
            Object::Credential(key) => given_name(key).unwrap_or(name),
            _ => name,
        };
        Self { name: cut(name, 200), link, about: cut(about, 100) }
    }
}
