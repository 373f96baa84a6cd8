//! The page of a Group.

use octelium_api::{
    Kind,
    control::{ListTeamMembersRequest, Membership},
    role::Role,
};

use super::{
    Link, List, Profile,
    members::{LIST_TEAM_MEMBERS, state_of},
};
use crate::{
    console::{Console, Outcome, lists::ROWS, text::cut},
    words,
};

/// The members that follow the one in the parameter `after`.
#[derive(Default)]
pub struct Members {
    pub page: Vec<Membership>,
    /// The URL of this page for the next ones.
    pub next: Option<String>,
    pub total: u32,
}

impl Members {
    /// `None` if the visitor may not see them.
    pub async fn read(console: &Console, group: &str) -> Option<Self> {
        let request = ListTeamMembersRequest {
            group: group.to_owned(),
            after: console.parameter("after"),
            limit: ROWS + 1,
            ..Default::default()
        };
        let found = console.read(LIST_TEAM_MEMBERS, request).await?;
        let mut page = found.members;
        let has_more = page.len() > ROWS as usize;
        page.truncate(ROWS as usize);
        let next = page.last().filter(|_| has_more).map(|last| console.link(&[("after", &last.user)]));
        Some(Self { page, next, total: found.total })
    }
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let group = console.get(Kind::Group, &console.parameter("name")).await?;
    let (name, mut profile) = (group.name(), Profile::default());
    profile.link(console, "Changes", "/console/changes", &[("kind", "Group"), ("name", name)]);
    profile.fact("Description", group.metadata().map(|it| Link::plain(&cut(&it.description, 2000))));
    profile.fact("Role", Role::held_by(&group).map(|role| Link::plain(role.name())));
    let policies = group.attached_policies().iter().filter(|policy| Role::of_policy(policy).is_none());
    profile.fact("Policies", policies.map(|policy| Link::plain(policy)));
    if let Some(Members { page, next, total }) = Members::read(console, name).await {
        let item = |member: &Membership| {
            let source = if member.is_from_provider { "through single sign-on" } else { "" };
            (Link::named("/console/person", &member.user), source.to_owned(), Some(state_of(&member.standing)))
        };
        profile.fact("Members", [Link::plain(&words::number(total.into()))]);
        let more = next.map(|url| Link { text: "Next".to_owned(), url });
        profile.lists.push(List { title: "Members", more, items: page.iter().map(item).collect() });
    }
    let after = console.parameter("after");
    let buttons = vec![
        (
            ("update", Kind::Group, name),
            Link::new("Edit", "/console/people/edit", &[("kind", "Group"), ("name", name)]),
        ),
        (
            ("update", Kind::User, ""),
            Link::new("Change members", "/console/group-members", &[("name", name), ("after", &after)]),
        ),
        (("create", Kind::Budget, "any"), Link::new("Set a budget", "/console/budget", &[("group", name)])),
    ];
    profile.offer(console, buttons).await;
    Ok(console.page_every(0, name, &profile))
}
