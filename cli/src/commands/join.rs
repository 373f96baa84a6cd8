//! `get invitations`, `join` and `leave`: a person's answers to teams.

use std::time::SystemTime;

use anyhow::bail;
use octelium_api::{
    control::{
        JoinTeamRequest, LeaveTeamRequest, ListOwnTeamsRequest, ListOwnTeamsResponse, list_own_teams_response::Offer,
    },
    manifest,
};
use serde_json::{Value, json};

use crate::{
    UsageError,
    listing::{Listing, Row, Verb, View},
    output::{self, plain},
    prompt,
    session::Cluster,
    time,
};

const COLUMNS: [&str; 3] = ["Team", "Invited By", "Expires In"];

/// How to print the invitations.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "`octeliumctl join TEAM` accepts one, and `leave TEAM` declines it. Owners see theirs in `get members`."
)]
pub struct Get {
    #[command(flatten)]
    view: View,
}

/// The invitation to accept.
#[derive(Debug, clap::Args)]
pub struct Join {
    /// The team that has invited you
    team: String,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
}

/// The team to leave.
#[derive(Debug, clap::Args)]
#[command(after_help = "The team's owners see that you have left or declined.")]
pub struct Leave {
    /// A team that you have joined, or that has invited you
    team: String,
}

/// Prints the caller's open invitations.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn get(cluster: &mut Cluster, Get { view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let offers = own_teams(cluster).await?.offers;
    let row = |offer: &Offer| {
        let invitation = offer.invitation.clone().unwrap_or_default();
        let left = time::remaining(invitation.expires_at.as_ref(), SystemTime::now());
        Row::new(&offer.team, vec![offer.team.clone(), invitation.invited_by, left]).with("Terms", &json!(offer.terms))
    };
    let rows = offers.iter().map(row).collect::<Result<_, _>>()?;
    let document = json!({ "items": offers.iter().map(manifest::message_to_json).collect::<Value>() });
    view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "No team has invited you\n" })
}

/// Shows what joining means, and accepts the invitation.
///
/// # Errors
/// If there is none, or the person says no.
pub(crate) async fn join(cluster: &mut Cluster, Join { team, yes }: &Join) -> anyhow::Result<()> {
    let own = own_teams(cluster).await?;
    match own.offers.iter().find(|offer| offer.team == *team) {
        Some(offer) => confirm(offer, *yes)?,
        None if own.teams.iter().any(|membership| membership.team == *team) => {
            return Ok(output::result(&format!("You are already in team {team}\n"))?);
        }
        // The server says whom to ask.
        None => {}
    }

    let request = JoinTeamRequest { team: team.clone() };
    Box::pin(cluster.control(async |control| control.join_team(request.clone()).await)).await?;
    Ok(output::result(&format!("You have joined team {team}\n"))?)
}

/// Leaves the team, or declines its invitation.
///
/// # Errors
/// If the person has neither joined nor been invited.
pub(crate) async fn leave(cluster: &mut Cluster, Leave { team }: &Leave) -> anyhow::Result<()> {
    let request = LeaveTeamRequest { team: team.clone() };
    let mut message =
        Box::pin(cluster.control(async |control| control.leave_team(request.clone()).await)).await?.message;
    if let Some(first) = message.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    Ok(output::result(&format!("{}\n", plain(&message)))?)
}

pub(super) async fn own_teams(cluster: &mut Cluster) -> anyhow::Result<ListOwnTeamsResponse> {
    Box::pin(cluster.control(async |control| control.list_own_teams(ListOwnTeamsRequest {}).await)).await
}

fn confirm(Offer { team, invitation, terms }: &Offer, yes: bool) -> anyhow::Result<()> {
    let author = invitation.as_ref().map_or("", |invitation| &invitation.invited_by);
    let lines: String = terms.iter().map(|term| format!("- {}\n", plain(term))).collect();
    output::diagnostic(&format!("{} invites you to team {}.\n{lines}", plain(author), plain(team)));
    if yes {
        return Ok(());
    }

    if !prompt::possible() {
        return Err(UsageError("there is no terminal to confirm it; pass --yes if you agree".into()).into());
    }
    if !prompt::confirmed("Join the team?")? {
        bail!("you haven't joined; `octeliumctl leave {team}` declines the invitation");
    }
    Ok(())
}
