//! Users, Sessions and keys, with the buttons that lock and revoke them, and Groups and identity providers. Keys have a place of
//! their own in the navigation, and the others are the tabs of one page.

pub mod rows;

use askama::Template;
use octelium_api::{
    Kind,
    control::{SetLockRequest, SummarizeUsageRequest},
    core::{ListCredentialOptions, ListSessionOptions, ListUserOptions},
    meta::{DeleteOptions, ObjectReference},
    name,
};
use tonic::Code;

use self::rows::Row;
use super::{
    Console, Outcome,
    api::{self, Failure},
    frame,
    lists::{self, Pager},
    overview::Choice,
    spending::SUMMARIZE_USAGE,
    url,
};
use crate::{month::Month, words::Dollars};

pub const LIST_GROUP: &str = "/octelium.api.main.core.v1.MainService/ListGroup";
const KEYS_PATH: &str = "/console/keys";

struct Tab {
    value: &'static str,
    label: &'static str,
    kind: Kind,
    /// What one of them is called.
    noun: &'static str,
    list: &'static str,
    /// The path of the page of one; empty if there is none.
    page: &'static str,
    columns: [&'static str; 4],
    /// What it takes to have one.
    hint: (&'static str, &'static str),
    /// Empty if it isn't locked here.
    locking: &'static str,
    /// Empty if it can't be revoked.
    revoking: &'static str,
}

static TABS: [Tab; 5] = [
    Tab {
        value: "users",
        label: "Users",
        kind: Kind::User,
        noun: "User",
        list: api::LIST_USER.path,
        page: "/console/person",
        columns: ["User", "Type", "Groups", "Created"],
        hint: ("Describe one in a manifest, and apply it:", "octeliumctl apply users.yaml"),
        locking: "All its Sessions and keys are refused and their open streams are closed, until you unlock it.",
        revoking: "",
    },
    Tab {
        value: "sessions",
        label: "Sessions",
        kind: Kind::Session,
        noun: "Session",
        list: api::LIST_SESSION.path,
        page: "",
        columns: ["Session", "Program", "Last log-in or use", "Expires"],
        hint: ("A Session begins when a person or a program logs in:", "octeliumctl login"),
        locking: "Its requests are refused and its open streams are closed, until you unlock it.",
        revoking: "It ends for good, and its open streams are closed. Its User can log in again.",
    },
    Tab {
        value: "keys",
        label: "Keys",
        kind: Kind::Credential,
        noun: "key",
        list: api::LIST_CREDENTIAL.path,
        page: "/console/key",
        columns: ["Key", "Type", "Used", "Expires"],
        hint: ("Give a User an API key:", "octeliumctl create key NAME --user USER"),
        locking: "It is refused, with the Sessions that it has made, until you unlock it.",
        revoking: "It is deleted, and the Sessions that it has made end. Its token never works again.",
    },
    Tab {
        value: "groups",
        label: "Groups",
        kind: Kind::Group,
        noun: "Group",
        list: LIST_GROUP,
        page: "/console/group",
        columns: ["Group", "Policies", "Owner", "Created"],
        hint: ("A Group gives several people the same access. On the command line:", "octeliumctl create group NAME"),
        locking: "",
        revoking: "",
    },
    Tab {
        value: "providers",
        label: "Single sign-on",
        kind: Kind::IdentityProvider,
        noun: "identity provider",
        list: "/octelium.api.main.core.v1.MainService/ListIdentityProvider",
        page: "/console/check-sign-on",
        columns: ["Provider", "Issuer", "Gives the Groups", "Created"],
        hint: (
            "With one, people log in with their account at Google, Microsoft, GitHub or any OpenID Connect provider.",
            "",
        ),
        locking: "",
        revoking: "",
    },
];

#[derive(Template)]
#[template(path = "console/people.html")]
struct People {
    tab: &'static Tab,
    tabs: Vec<Choice>,
    search: String,
    rows: Vec<Row>,
    /// Only for keys, and for a visitor who may read usage.
    spending: Option<Spending>,
    /// Begins the URL of a confirmation.
    confirm: String,
    may_lock: bool,
    may_revoke: bool,
    pager: Pager,
}

/// What the keys of a page have spent in this month.
struct Spending {
    month: String,
    /// One for each row.
    amounts: Vec<String>,
}

impl Spending {
    async fn read(console: &Console, keys: &[Row]) -> Option<Self> {
        if keys.is_empty() || !console.surroundings.has("/console/spending") {
            return None;
        }
        let month = Month::at(console.now_unix());
        let request = SummarizeUsageRequest {
            by: vec!["key".to_owned()],
            month: month.value(),
            first_names: keys.iter().map(|key| key.name.clone()).collect(),
            ..Default::default()
        };
        let found = console.read(SUMMARIZE_USAGE, request).await?;
        found.warnings.iter().for_each(|warning| console.warn(format!("Usage: {warning}.")));

        let money = Dollars::fitting(found.rows.iter().map(|row| row.micro_dollars));
        let amount = |key: &Row| match found.rows.iter().find(|row| row.names.first() == Some(&key.name)) {
            Some(row) if row.unpriced_requests >= row.requests.max(1) => "No price".to_owned(),
            row => money.text(row.map_or(0, |row| row.micro_dollars)),
        };
        Some(Self { month: month.short_name(), amounts: keys.iter().map(amount).collect() })
    }
}

impl People {
    fn search_label(&self) -> &'static str {
        if matches!(self.tab.kind, Kind::Group | Kind::IdentityProvider) {
            "Search by name"
        } else {
            "Search by name or User"
        }
    }
}

#[derive(Template)]
#[template(path = "console/confirm.html")]
pub struct Confirm<'a> {
    pub csrf: &'a str,
    pub action: &'a str,
    pub verb: &'a str,
    pub noun: &'a str,
    pub name: &'a str,
    pub effect: &'a str,
    /// The list, to which the form goes too.
    pub back: String,
}

/// The tabs that the visitor may see, and the chosen one.
async fn tabs(console: &Console) -> (Vec<&'static Tab>, &'static Tab) {
    let is_of_keys = console.path == KEYS_PATH;
    let wanted = if is_of_keys { "keys".to_owned() } else { console.parameter("tab") };
    let mut open = Vec::new();
    for tab in &TABS {
        if !is_of_keys && tab.kind != Kind::Credential && console.api.may(console.caller, tab.list).await {
            open.push(tab);
        }
    }
    let chosen = TABS.iter().find(|tab| tab.value == wanted).or(open.first().copied());
    (open, chosen.unwrap_or(&TABS[0]))
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let (open, tab) = tabs(console).await;
    let (action, name) = (console.parameter("action"), console.parameter("name"));
    if action.is_empty() {
        return list(console, &open, tab).await;
    }
    let (verb, effect) = describe(tab, &action, &name)?;
    let back = console.link(&[("tab", tab.value), ("action", ""), ("name", "")]);
    let page =
        Confirm { csrf: &console.surroundings.csrf, action: &action, verb, noun: tab.noun, name: &name, effect, back };
    Ok(console.page_every(0, &format!("{verb} a {}", tab.noun), &page))
}

/// The verb of an action, and what it does.
fn describe(tab: &Tab, action: &str, name: &str) -> Result<(&'static str, &'static str), Failure> {
    match action {
        _ if name::violation(tab.kind, name).is_some() => Err(Failure::new(Code::InvalidArgument, "that isn't a name")),
        "lock" if !tab.locking.is_empty() => Ok(("Lock", tab.locking)),
        "unlock" if !tab.locking.is_empty() => {
            Ok(("Unlock", "Its requests are accepted again, as far as Policies allow them."))
        }
        "revoke" if !tab.revoking.is_empty() => Ok(("Revoke", tab.revoking)),
        _ => Err(Failure::new(Code::InvalidArgument, "there is no such action")),
    }
}

/// Does what was confirmed, and shows the list.
pub(crate) async fn act(console: &Console) -> Outcome {
    let (action, name) = (console.field("action"), console.field("name"));
    let (action, name) = (action.as_str(), name.as_str());
    let (open, tab) = tabs(console).await;
    describe(tab, action, name)?;
    let done = if action == "revoke" {
        let method = if tab.kind == Kind::Session { api::DELETE_SESSION } else { api::DELETE_CREDENTIAL };
        console.call(method, DeleteOptions { name: name.to_owned(), ..Default::default() }).await.map(drop)
    } else {
        let r#ref = Some(ObjectReference { name: name.to_owned(), ..Default::default() });
        let request = SetLockRequest { kind: tab.kind.name().to_owned(), r#ref, is_locked: action == "lock" };
        console.call(api::SET_LOCK, request).await.map(drop)
    };
    match done {
        Ok(()) => {
            console.note("good", &format!("the {} `{name}` is {}ed", tab.noun, action.trim_end_matches('e')));
            if tab.kind == Kind::User && action == "lock" {
                super::profile::offboard::warn_of_tokens(console, name).await;
            }
            list(console, &open, tab).await
        }
        Err(failure) if failure.decision.is_empty() => {
            console.note("bad", &failure.message);
            Ok(frame::with_status(&failure, list(console, &open, tab).await?))
        }
        Err(failure) => Err(failure),
    }
}

async fn list(console: &Console, open: &[&'static Tab], tab: &'static Tab) -> Outcome {
    let now = console.now_unix();
    let (rows, meta, may_revoke): (Vec<_>, _, _) = match tab.kind {
        Kind::User => {
            let request = |common, search| ListUserOptions { common, search, ..Default::default() };
            let list = lists::read(console, api::LIST_USER, lists::BY_NAME, request).await?;
            (list.items.into_iter().map(|user| Row::user(user, now)).collect(), list.list_response_meta, false)
        }
        Kind::Group | Kind::IdentityProvider => {
            let (all, meta) = console.list(tab.kind).await?;
            (all.iter().map(|it| Row::group_or_provider(it, now)).collect(), meta, false)
        }
        Kind::Session => {
            let request = |common, search| ListSessionOptions { common, search, ..Default::default() };
            let may_revoke = console.may(api::DELETE_SESSION).await;
            let list = lists::read(console, api::LIST_SESSION, lists::NEWEST_FIRST, request).await?;
            let rows = list.items.into_iter().map(|session| Row::session(session, console.caller.session, now));
            (rows.collect(), list.list_response_meta, may_revoke)
        }
        _ => {
            let request = |common, search| ListCredentialOptions { common, search, ..Default::default() };
            let may_revoke = console.may(api::DELETE_CREDENTIAL).await;
            let list = lists::read(console, api::LIST_CREDENTIAL, lists::BY_NAME, request).await?;
            (
                list.items.into_iter().map(|key| Row::key(key, console.logins.edition(), now)).collect(),
                list.list_response_meta,
                may_revoke,
            )
        }
    };
    let (search, may_lock) = (console.parameter("q"), !tab.locking.is_empty() && console.may(api::SET_LOCK).await);
    let choice = |one: &&'static Tab| Choice {
        name: one.label,
        link: url("/console/people", &[("tab", one.value), ("q", &search)]),
        is_current: one.value == tab.value,
    };
    let is_of_keys = tab.kind == Kind::Credential;
    let page = People {
        tab,
        tabs: open.iter().map(choice).collect(),
        spending: if is_of_keys { Spending::read(console, &rows).await } else { None },
        rows,
        confirm: url(&console.path, &[("tab", tab.value), ("q", &search), ("page", &console.parameter("page"))]),
        may_lock,
        may_revoke,
        pager: Pager::of(console, meta),
        search,
    };
    // Adding up a month is too much work to repeat.
    Ok(if is_of_keys { console.page_every(0, "Keys", &page) } else { console.page("Users and Groups", &page) })
}
