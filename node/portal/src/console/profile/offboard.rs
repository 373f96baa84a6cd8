//! The page for a person who leaves: what they have, and the tokens that they have made for others.

use askama::Template;
use octelium_api::{
    Kind,
    control::{GetOffboardingRequest, ListAccessRequest, Offboarding, offboarding::Token},
    review,
};

use super::{Link, List, Profile, members};
use crate::console::{
    Console, Outcome,
    api::{self, Method},
    chart::Html,
    lists::ROWS,
    review::LIST_ACCESS,
    text::cut,
};

pub const GET_OFFBOARDING: Method<GetOffboardingRequest, Offboarding> =
    Method::new("/octelium.control.v1.ControlService/GetOffboarding");
/// Of each list.
const SHOWN_MAX: usize = ROWS as usize;

#[derive(Template)]
#[template(path = "console/offboard.html")]
struct Page {
    about: Html,
    tokens: Vec<TokenRow>,
    lists: Html,
}

struct TokenRow {
    name: String,
    about: String,
    /// `None` if the visitor may not replace it.
    button: Option<Link>,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let all = console.call(GET_OFFBOARDING, GetOffboardingRequest { user: console.parameter("name") }).await?;
    let name = all.user.clone();
    let mut about = Profile { state: Some(members::state_of(&all.standing)), ..Profile::default() };
    about.fact("User", [Link::plain(&name)]);
    about.fact("Groups", all.groups.iter().take(SHOWN_MAX).map(|group| Link::plain(group)));
    about.link(console, "Changes", "/console/changes", &[("q", &name)]);
    if all.standing == "active" && console.may(api::SET_LOCK).await {
        let lock = Link::new("Lock", "/console/people", &[("tab", "users"), ("action", "lock"), ("name", &name)]);
        about.offer(console, vec![(("update", Kind::User, name.as_str()), lock)]).await;
    }

    let is_deleted = all.standing == "deleted";
    let mut lists = if is_deleted { Vec::new() } else { belongings(console, &name, &all).await };
    if lists.iter().map(|list| list.items.len()).chain([all.groups.len(), all.tokens.len()]).any(|it| it > SHOWN_MAX) {
        console.warn(format!("lists end after {SHOWN_MAX} entries; `octeliumctl offboard {name}` shows more"));
    }
    lists.iter_mut().for_each(|list| list.items.truncate(SHOWN_MAX));

    let shown = &all.tokens[..all.tokens.len().min(SHOWN_MAX)];
    let questions: Vec<_> = shown.iter().map(|token| ("update", Kind::Credential, token.credential.as_str())).collect();
    let answers = console.permissions(&questions).await;
    let row = |(index, token): (usize, &Token)| TokenRow {
        name: token.credential.clone(),
        about: describe(token, is_deleted),
        button: remedy(token).filter(|_| answers.get(index) == Some(&true)),
    };
    let page = Page {
        about: Html::of(&about),
        tokens: shown.iter().enumerate().map(row).collect(),
        lists: Html::of(&Profile { lists, ..Profile::default() }),
    };
    Ok(console.page_every(0, &format!("Off-board {name}"), &page))
}

/// Follows the lock of a User.
pub(crate) async fn warn_of_tokens(console: &Console, name: &str) {
    let all = console.read(GET_OFFBOARDING, GetOffboardingRequest { user: name.to_owned() }).await;
    if all.is_some_and(|all| !all.tokens.is_empty()) {
        console.warn(format!("keys that `{name}` made for others still work; choose Off-board on the User's page"));
    }
}

async fn belongings(console: &Console, name: &str, all: &Offboarding) -> Vec<List> {
    let request = ListAccessRequest { user: name.to_owned(), ..Default::default() };
    // A team still sees the tokens of a former member, but can't review them.
    let is_seen = !all.teams.is_empty() || console.find(Kind::User, name).await.is_some();
    let holders =
        if is_seen { console.read(LIST_ACCESS, request).await.unwrap_or_default().holders } else { Vec::new() };
    let access = holders.iter().filter(|it| it.name == name).flat_map(|it| &it.grants).map(|grant| {
        let through = if grant.through.is_empty() { String::new() } else { format!(", with {}", grant.through) };
        let about = format!("{}{through}: {}", grant.rule, review::access(grant));
        (Link::plain(&review::services(&grant.services, grant.services.len())), cut(&about, 300), None)
    });
    let teams = all.teams.iter().map(|it| (Link::named("/console/team", &it.team), members::describe(it), None));
    let resources = all.resources.iter().map(|it| {
        let is_key = it.kind == Kind::Credential.name();
        (if is_key { Link::named("/console/key", &it.name) } else { Link::plain(&it.name) }, it.kind.clone(), None)
    });
    let mut lists = vec![
        List { title: "Teams", more: None, items: teams.collect() },
        List { title: "Access", more: None, items: access.collect() },
        List { title: "Own keys and Sessions", more: None, items: resources.collect() },
    ];
    lists.retain(|list| !list.items.is_empty());
    lists
}

fn describe(token: &Token, is_user_deleted: bool) -> String {
    let what = match token.r#type.as_str() {
        _ if !token.is_current => "Sessions of an earlier token",
        "API_KEY" => "API key",
        "INVITATION" => "Unused invitation",
        _ => "Token",
    };
    let by = if token.is_maker_deleted && !is_user_deleted { ", made by a deleted User of the same name" } else { "" };
    format!("{what} for {}{by}", token.user)
}

fn remedy(token: &Token) -> Option<Link> {
    let revoke = |text: &str, tab: &str, name: &str| {
        Link::new(text, "/console/people", &[("tab", tab), ("action", "revoke"), ("name", name)])
    };
    Some(match token.r#type.as_str() {
        _ if !token.is_current => revoke("End a Session", "sessions", token.sessions.first()?),
        "API_KEY" => Link::new("Rotate", "/console/rotate-key", &[("name", &token.credential)]),
        _ => revoke("Revoke", "keys", &token.credential),
    })
}
