//! The page of a User.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use octelium_api::{
    Kind, Object,
    core::{ListCredentialOptions, ListSessionOptions, User, user::spec::Type},
    login,
    meta::ObjectReference,
    name,
    role::Role,
};

use super::{Link, List, Profile, first_items, new_name};
use crate::console::{Console, Outcome, api, lists, people::rows::Row, text::cut};

const GROUPS_MAX: usize = 100;
/// How many of them are read for their roles.
const GROUPS_READ_MAX: usize = 24;

pub(crate) async fn show(console: &Console) -> Outcome {
    let (name, user, mut profile) = super::open(console, Kind::User, "user").await?;
    profile.link(console, "What they touched", "/console/traffic", &[("user", &name)]);
    if console.may(super::offboard::GET_OFFBOARDING).await {
        profile.links.push(Link::new("Off-board", "/console/offboard", &[("name", &name)]));
    }
    if let Some(Object::User(user)) = user {
        profile.link(console, "Changes", "/console/changes", &[("kind", "User"), ("name", &name)]);
        describe(console, &mut profile, &name, &user);
        profile.fact("Role", roles(console, &user).await);
        let new = new_name(&name);
        let button = |text, path| Link::new(text, path, &[("user", &name)]);
        let mut buttons = vec![
            (("create", Kind::Credential, new.as_str()), button("Create a key", "/console/new-key")),
            (("create", Kind::Budget, new.as_str()), button("Set a budget", "/console/budget")),
        ];
        if user.spec.is_some_and(|spec| spec.r#type() == Type::Human) {
            buttons.push((("create", Kind::Credential, new.as_str()), button("New invitation", "/console/invite")));
        }
        if name::suffix(&name).is_none() {
            buttons.push((
                ("update", Kind::User, name.as_str()),
                Link::new("Change Groups", "/console/person-groups", &[("name", &name)]),
            ));
        }
        let edit = Link::new("Edit", "/console/people/edit", &[("kind", "User"), ("name", &name)]);
        buttons.insert(0, (("update", Kind::User, name.as_str()), edit));
        let ((), lists) = tokio::join!(profile.offer(console, buttons), belongings(console, &name));
        profile.lists = lists;
    }
    Ok(console.page_every(0, &name, &profile))
}

fn describe(console: &Console, profile: &mut Profile, name: &str, user: &User) {
    let Row { cells: [kind, _, created], state, .. } = Row::user(user.clone(), console.now_unix());
    let (spec, metadata) = (user.spec.clone().unwrap_or_default(), user.metadata.clone().unwrap_or_default());
    let groups = groups_of(user);
    profile.state = Some(state);
    profile.fact("Type", [Link::plain(&kind)]);
    profile.fact("Email", [Link::plain(&cut(&spec.email, 300))]);
    profile.fact("Description", [Link::plain(&cut(&metadata.description, 2000))]);
    profile.fact("Team", name::suffix(name).map(|team| Link::named("/console/team", team)));
    profile.fact("Groups", groups.into_iter().take(GROUPS_MAX).map(|group| Link::named("/console/group", group)));
    profile.fact("Payer", [Link::plain(&spec.payer)]);
    profile.fact("Created", [Link::plain(&created)]);
}

fn groups_of(user: &User) -> BTreeSet<&String> {
    let given = login::links(user).iter().flat_map(|link| &link.groups);
    user.spec.iter().flat_map(|spec| &spec.groups).chain(given).collect()
}

/// The User's own roles, and those of its Groups that the visitor may read.
async fn roles(console: &Console, user: &User) -> Vec<Link> {
    let mut all = Vec::from_iter(Role::held_by(&user.clone().into()).map(|role| Link::plain(role.name())));

    let names = groups_of(user);
    let reading = Vec::from_iter(names.iter().take(GROUPS_READ_MAX).map(|name| console.find(Kind::Group, name)));
    let groups = join_all(reading).await;
    for group in groups.iter().flatten() {
        for role in Role::held_by(group) {
            let text = format!("{} (through {})", role.name(), group.name());
            all.push(Link::new(&text, "/console/group", &[("name", group.name())]));
        }
    }
    if names.len() > GROUPS_READ_MAX {
        all.push(Link::plain("further Groups may give roles"));
    }
    all
}

async fn belongings(console: &Console, name: &str) -> Vec<List> {
    let (user_ref, now) = (Some(ObjectReference { name: name.to_owned(), ..Default::default() }), console.now_unix());
    let keys =
        ListCredentialOptions { common: first_items(lists::BY_NAME), user_ref: user_ref.clone(), ..Default::default() };
    let sessions = ListSessionOptions { common: first_items(lists::NEWEST_FIRST), user_ref, ..Default::default() };
    let (keys, sessions) =
        tokio::join!(console.read(api::LIST_CREDENTIAL, keys), console.read(api::LIST_SESSION, sessions));
    let keys = keys.map(|list| {
        let rows = list.items.into_iter().map(|key| Row::key(key, console.logins.edition(), now));
        List::of_rows(("Keys", "keys", name), rows, list.list_response_meta)
    });
    let sessions = sessions.map(|list| {
        let rows = list.items.into_iter().map(|session| Row::session(session, console.caller.session, now));
        List::of_rows(("Sessions", "sessions", name), rows, list.list_response_meta)
    });
    keys.into_iter().chain(sessions).collect()
}
