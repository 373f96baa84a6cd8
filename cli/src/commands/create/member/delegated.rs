//! The members that a team's manifest doesn't list: those who are invited, and those who have joined.

use anyhow::bail;
use octelium_api::{
    Kind,
    control::{
        ChangeTeamMembersRequest, ListPermissionsRequest,
        change_team_members_response::{Item, item::Outcome},
        list_permissions_request::Question,
        permission::Answer,
    },
    name,
    team::{self, Team},
};

use crate::{
    UsageError,
    commands::{
        apply::DryRun,
        create::{change, flags::Deletion, team::find},
    },
    session::Cluster,
};

/// Whether the caller surely can't change the team's manifest, and so acts as its owners do.
pub(super) async fn is_only_way(cluster: &mut Cluster, team: &str) -> bool {
    let question =
        Question { verb: "update".to_owned(), kind: Kind::Namespace.name().to_owned(), name: team.to_owned() };
    let request = ListPermissionsRequest { questions: vec![question], ..Default::default() };
    let answer = cluster.control(async |control| control.list_permissions(request.clone()).await).await;
    answer.is_ok_and(|answer| answer.permissions.iter().any(|permission| permission.answer() == Answer::No))
}

pub(super) async fn invite(
    cluster: &mut Cluster,
    team: &str,
    addresses: &[String],
    dry_run: &DryRun,
) -> anyhow::Result<()> {
    if let Some(other) = addresses.iter().find(|typed| !name::is_address(typed)) {
        let text = format!(
            "`{other}` is no email address. Owners invite people by those, and only somebody who may change the team adds a User by name"
        );
        return Err(UsageError(text).into());
    }

    let items =
        send(cluster, ChangeTeamMembersRequest { invite: addresses.to_vec(), ..request(team, dry_run) }).await?;
    change::say(dry_run, &messages(&items, Outcome::Done))
}

/// Removes members and withdraws invitations. One who can't be removed doesn't keep the others in.
pub(super) async fn remove(
    cluster: &mut Cluster,
    team: &str,
    people: Vec<String>,
    deletion: &Deletion,
) -> anyhow::Result<()> {
    let sent = send(cluster, ChangeTeamMembersRequest { remove: people, ..request(team, &deletion.dry_run) }).await;
    let Some(items) = deletion.unless_missing(sent)? else { return Ok(()) };
    change::say(&deletion.dry_run, &messages(&items, Outcome::Done))?;

    let staying = messages(&items, Outcome::Stays);
    if !staying.is_empty() {
        bail!("{}", staying.join("; "));
    }
    let missing = messages(&items, Outcome::Missing);
    if !missing.is_empty() {
        deletion.missing(missing.join("; "))?;
    }
    Ok(())
}

/// Withdraws the invitations among `typed`, and takes their addresses out of it, since those needn't be a User's.
pub(super) async fn withdraw(
    cluster: &mut Cluster,
    team: &str,
    typed: &mut Vec<String>,
    deletion: &Deletion,
) -> anyhow::Result<()> {
    let namespace = find(cluster, team).await?;
    let is_invited =
        |typed: &mut String| team::invitations(&namespace).iter().any(|it| it.email.eq_ignore_ascii_case(typed));
    let invited: Vec<_> = typed.extract_if(.., is_invited).collect();
    if invited.is_empty() { Ok(()) } else { remove(cluster, team, invited, deletion).await }
}

/// Removes those of `users` who have joined, and returns them.
pub(super) async fn remove_joined(
    cluster: &mut Cluster,
    team: &str,
    users: &[String],
    dry_run: &DryRun,
) -> anyhow::Result<Vec<String>> {
    let namespace = find(cluster, team).await?;
    let has_joined = |user: &&String| Team::of(&namespace).is_some_and(|team| team.has_joined(user));
    let joined: Vec<_> = users.iter().filter(has_joined).cloned().collect();
    if !joined.is_empty() {
        send(cluster, ChangeTeamMembersRequest { remove: joined.clone(), ..request(team, dry_run) }).await?;
    }
    Ok(joined)
}

fn request(team: &str, dry_run: &DryRun) -> ChangeTeamMembersRequest {
    ChangeTeamMembersRequest { team: team.to_owned(), dry_run: dry_run.is_set(), ..Default::default() }
}

async fn send(cluster: &mut Cluster, request: ChangeTeamMembersRequest) -> anyhow::Result<Vec<Item>> {
    let sending = cluster.control(async |control| control.change_team_members(request.clone()).await);
    Ok(Box::pin(sending).await?.items)
}

fn messages(items: &[Item], outcome: Outcome) -> Vec<String> {
    items.iter().filter(|item| item.outcome() == outcome).map(|item| item.message.clone()).collect()
}
