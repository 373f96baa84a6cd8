//! `get members`: the people of a team or a Group, including those from identity providers.

use std::time::SystemTime;

use octelium_api::{
    Kind,
    control::{ListTeamMembersRequest, ListTeamMembersResponse, Membership},
    core::namespace::status::Invitation,
    manifest,
};
use serde_json::{Value, json};

use crate::{
    UsageError,
    exit::{self, Exit},
    listing::{Listing, Row, Verb, View},
    session::Cluster,
    time,
};

const TEAM_COLUMNS: [&str; 4] = ["Name", "Roles", "Through Groups", "State"];
const GROUP_COLUMNS: [&str; 3] = ["Name", "Source", "State"];
/// The most members that a summary names.
const NAMED_MAX: u32 = 20;

/// Whose members.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name of a team, or else of a Group
    name: Option<String>,
    /// List the members of this Group
    #[arg(long)]
    group: Option<String>,
    /// List the members of this team
    #[arg(long, alias = "namespace", short_alias = 'n')]
    team: Option<String>,
    #[command(flatten)]
    view: View,
}

/// Prints the members.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let (kind, found) = match (&arguments.name, &arguments.team, &arguments.group) {
        (None, None, Some(group)) => (Kind::Group, read(cluster, "", group).await?),
        (None, Some(team), None) => (Kind::Namespace, read(cluster, team, "").await?),
        (Some(name), None, None) => match read(cluster, name, "").await {
            Err(error) if exit::of(&error) == Exit::NotFound => {
                (Kind::Group, read(cluster, "", name).await.map_err(|_| error)?)
            }
            members => (Kind::Namespace, members?),
        },
        _ => return Err(UsageError("name one team or Group, with --team or --group".into()).into()),
    };
    let ListTeamMembersResponse { members: all, invitations, .. } = found;
    let mut document = json!({ "items": all.iter().map(manifest::message_to_json).collect::<Value>() });
    if !invitations.is_empty() {
        document["invitations"] = invitations.iter().map(manifest::message_to_json).collect();
    }

    let rows = |cells: fn(&Membership) -> Vec<String>| all.iter().map(|one| Row::new(&one.user, cells(one))).collect();
    let mut listing = match kind {
        Kind::Group => {
            Listing { columns: &GROUP_COLUMNS, rows: rows(in_group), document, empty: "The Group has no members\n" }
        }
        _ => Listing { columns: &TEAM_COLUMNS, rows: rows(in_team), document, empty: "The team has no members\n" },
    };
    // A script that reads the names must get only members.
    if arguments.view.is_for_person() {
        listing.rows.extend(invitations.iter().map(invited));
    }
    arguments.view.print(verb, listing)
}

fn invited(Invitation { email, expires_at, .. }: &Invitation) -> Row {
    let state = format!("invited, {} left", time::remaining(expires_at.as_ref(), SystemTime::now()));
    Row::new(email, vec![email.clone(), String::new(), String::new(), state])
}

fn in_team(member: &Membership) -> Vec<String> {
    let state = if member.is_joined { format!("{}, joined", member.standing) } else { member.standing.clone() };
    vec![member.user.clone(), member.roles.join(","), member.groups.join(","), state]
}

fn in_group(member: &Membership) -> Vec<String> {
    let sources = member.is_direct.then_some("direct").into_iter().chain(member.is_from_provider.then_some("provider"));
    vec![member.user.clone(), sources.collect::<Vec<_>>().join(","), member.standing.clone()]
}

/// A Group's first members on one line, or why they are unknown.
pub(crate) async fn summary(cluster: &mut Cluster, group: &str) -> String {
    let request = ListTeamMembersRequest { group: group.to_owned(), limit: NAMED_MAX, ..Default::default() };
    let listed = match Box::pin(cluster.control(async |control| control.list_team_members(request.clone()).await)).await
    {
        Ok(listed) => listed,
        Err(error) => return format!("unknown ({error})"),
    };

    let names = Vec::from_iter(listed.members.iter().map(|member| member.user.as_str())).join(", ");
    match listed.total.saturating_sub(NAMED_MAX) {
        _ if names.is_empty() => "none".to_owned(),
        0 => names,
        more => format!("{names} and {more} more; `octeliumctl get members --group {group}` lists all"),
    }
}

/// All members of the team or of the Group. The other name is empty.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn list(cluster: &mut Cluster, team: &str, group: &str) -> anyhow::Result<Vec<Membership>> {
    Ok(read(cluster, team, group).await?.members)
}

/// The same, with a team's invitations.
async fn read(cluster: &mut Cluster, team: &str, group: &str) -> anyhow::Result<ListTeamMembersResponse> {
    let mut all = ListTeamMembersResponse::default();
    loop {
        let after = all.members.last().map(|last| last.user.clone()).unwrap_or_default();
        let request = ListTeamMembersRequest { team: team.to_owned(), group: group.to_owned(), after, limit: 0 };
        let listed = cluster.control(async |control| control.list_team_members(request.clone()).await).await?;
        all.invitations.extend(listed.invitations);
        if listed.members.is_empty() {
            return Ok(all);
        }
        all.members.extend(listed.members);
    }
}
