//! `set member --amount`: a lasting exception in the team's Budget for its members.

use octelium_api::{Kind, control::GetOffboardingRequest, name, team::members_budget};
use octelium_nouns::Exceptions;

use crate::{
    budgets,
    commands::{
        apply::DryRun,
        create::{change, fields},
        get::members,
    },
    exit::{self, Exit},
    session::Cluster,
};

/// The amount that ends an exception.
const USUAL: &str = "usual";

pub(super) async fn set(
    cluster: &mut Cluster,
    team: &str,
    typed: &[String],
    amount: &str,
    dry_run: &DryRun,
) -> anyhow::Result<()> {
    let users = names(cluster, team, typed, amount == USUAL).await?;
    let mut sentences = Vec::new();
    change::edit(cluster, dry_run, async |cluster: &mut Cluster| {
        let Some(stored) = change::editable(cluster, Kind::Budget, &members_budget(team)).await? else {
            let text =
                format!("first give each member an amount, with `octeliumctl set team {team} --per-member 50/month`");
            return Err(exit::Error::new(Exit::NotFound, text).into());
        };

        sentences.clear();
        let mut wanted = stored.clone();
        for user in &users {
            let all = Exceptions::of(&wanted, budgets::now_unix()).map_err(fields::error)?;
            let next = if amount == USUAL { all.end(user) } else { all.give(user, amount, Some("never")) };
            let next = next.map_err(fields::error)?;
            sentences.push(next.summary);
            wanted = next.wanted;
        }
        Ok(vec![change::put(Some(&stored), &wanted)])
    })
    .await?;
    change::say(dry_run, &sentences)
}

/// A Budget would take a mistyped name. With `may_have_left`, they needn't be members any more.
async fn names(
    cluster: &mut Cluster,
    team: &str,
    typed: &[String],
    may_have_left: bool,
) -> anyhow::Result<Vec<String>> {
    let all = members::list(cluster, team, "").await?;
    let mut names = Vec::new();
    for given in typed {
        // Owners may not get their members' Users, but this finds them.
        let request = GetOffboardingRequest { user: given.clone() };
        let user = match name::is_address(given) {
            true => {
                Box::pin(cluster.control(async |control| control.get_offboarding(request.clone()).await)).await?.user
            }
            false => given.clone(),
        };
        let is_in_team = name::suffix(&user) == Some(team) || all.iter().any(|member| member.user == user);
        if !is_in_team && !may_have_left {
            let text = format!("`{given}` is no member of team `{team}`; somebody who is invited must join first");
            return Err(exit::Error::new(Exit::NotFound, text).into());
        }
        names.push(user);
    }
    Ok(names)
}
