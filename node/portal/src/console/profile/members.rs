//! The members of a team. Their own pages show their other work, so their names are no links.

use octelium_api::control::{ListTeamMembersRequest, ListTeamMembersResponse, Membership};

use super::{ITEMS_MAX, Link, List, Profile};
use crate::{
    console::{
        Console, Outcome,
        api::Method,
        lists::ROWS,
        text::{State, cut, state},
    },
    words,
};

pub const LIST_TEAM_MEMBERS: Method<ListTeamMembersRequest, ListTeamMembersResponse> =
    Method::new("/octelium.control.v1.ControlService/ListTeamMembers");

pub(crate) async fn show(console: &Console) -> Outcome {
    let team = console.parameter("name");
    let request = ListTeamMembersRequest {
        team: team.clone(),
        after: console.parameter("after"),
        limit: ROWS + 1,
        ..Default::default()
    };
    let mut members = console.call(LIST_TEAM_MEMBERS, request).await?.members;
    let has_more = members.len() > ROWS as usize;
    members.truncate(ROWS as usize);
    let last = members.last().filter(|_| has_more);
    let next = last.map(|last| Link::new("Next", "/console/members", &[("name", &team), ("after", &last.user)]));
    let page = Profile { lists: vec![list(&members, next)], ..Profile::default() };
    Ok(console.page_every(0, &format!("Members of {team}"), &page))
}

/// For the team's page; `None` if the visitor may not see them.
pub(super) async fn first(console: &Console, team: &str) -> Option<List> {
    let request = ListTeamMembersRequest { team: team.to_owned(), limit: ITEMS_MAX, ..Default::default() };
    let found = console.read(LIST_TEAM_MEMBERS, request).await?;
    let all = Link::new(&format!("All {}", words::number(found.total.into())), "/console/members", &[("name", team)]);
    let mut list = list(&found.members, (found.total > ITEMS_MAX).then_some(all));
    for invitation in &found.invitations {
        let end = words::when(invitation.expires_at.map(|end| end.seconds), console.now_unix());
        let about = format!("by {}, expires {end}", invitation.invited_by);
        list.items.push((Link::plain(&invitation.email), about, Some(state("", "Invited"))));
    }
    Some(list)
}

fn list(members: &[Membership], more: Option<Link>) -> List {
    let items = members.iter().map(|it| (Link::plain(&it.user), describe(it), Some(state_of(&it.standing))));
    List { title: "Members", more, items: items.collect() }
}

pub(super) fn describe(Membership { roles, groups, is_joined, .. }: &Membership) -> String {
    let joined = if *is_joined { ", by invitation" } else { "" };
    let through = if groups.is_empty() { String::new() } else { format!(", through {}", groups.join(", ")) };
    cut(&format!("{}{joined}{through}", roles.join(" and ")), 160)
}

pub(super) fn state_of(standing: &str) -> State {
    match standing {
        "active" => state("good", "Active"),
        "locked" => state("bad", "Locked"),
        "suspended" => state("bad", "Suspended"),
        "deleted" => state("", "Deleted"),
        _ => state("", "Disabled"),
    }
}
