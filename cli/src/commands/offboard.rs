//! `offboard`: what a person has and has made, and new tokens for those that they may have kept.

use octelium_api::{
    Kind,
    control::{AccessGrant, GetOffboardingRequest, ListAccessRequest, Offboarding, offboarding::Token},
    manifest,
    meta::ObjectReference,
    review,
};
use serde_json::Value;

use super::{apply::count, create::credential};
use crate::{
    exit::{self, Exit, Failures},
    kinds,
    output::{self, Format, plain},
    prompt,
    session::Cluster,
    table,
};

/// Who leaves.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// The name or address of the User, which may be deleted
    user: String,
    /// Rotate the keys and tokens that the User made for others, end their Sessions, and delete unused invitations. Programs
    /// that use them fail until they have the new ones
    #[arg(long, conflicts_with = "out")]
    rotate: bool,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

/// Prints the report and offers the rotation, or only rotates.
///
/// # Errors
/// If nothing is known of the User, or a token isn't replaced.
pub(crate) async fn run(cluster: &mut Cluster, Arguments { user, rotate, out }: &Arguments) -> anyhow::Result<()> {
    let all = read(cluster, user).await?;
    // Older nodes take only a name, and don't repeat it.
    let user = if all.user.is_empty() { user } else { &all.user };
    if *rotate {
        return replace_all(cluster, user, &all.tokens).await;
    }
    let grants = if all.standing == "deleted" { Vec::new() } else { grants(cluster, user).await? };
    if let Some(format) = out {
        let mut document = manifest::message_to_json(&all);
        document["access"] = grants.iter().map(manifest::message_to_json).collect::<Value>();
        return Ok(output::result(&output::document(&document, *format)?)?);
    }
    output::result(&report(user, &all, &grants))?;
    if all.is_truncated {
        output::warning("a list was cut after 1,000 entries");
    }
    match all.standing.as_str() {
        "active" => output::note(&format!("{user} still has access; `octeliumctl lock user {user}` ends it")),
        "deleted" => output::note(&format!("`octeliumctl history user {user}` shows the deleted User")),
        _ => {}
    }
    output::note(&format!(
        "`octeliumctl delete content --user {user}` erases recorded prompts and stored conversations"
    ));
    if all.tokens.is_empty() {
        return Ok(());
    }
    let tokens = count(all.tokens.len(), "token");
    if prompt::possible() && prompt::confirmed(&format!("Replace {tokens} now? Programs will need the new ones."))? {
        return replace_all(cluster, user, &all.tokens).await;
    }
    output::note(&format!("`octeliumctl offboard {user} --rotate` replaces {tokens}"));
    Ok(())
}

/// Follows the lock or deletion of a User. That has succeeded, so it doesn't matter if this can't be read.
pub(crate) async fn warn_of_tokens(cluster: &mut Cluster, user: &str) {
    if let Ok(all) = read(cluster, user).await
        && !all.tokens.is_empty()
    {
        let tokens = count(all.tokens.len(), "token");
        output::warning(&format!(
            "{user} made {tokens} for others, and may have a copy; see `octeliumctl offboard {user}`"
        ));
    }
}

async fn read(cluster: &mut Cluster, user: &str) -> anyhow::Result<Offboarding> {
    let request = GetOffboardingRequest { user: user.to_owned() };
    cluster.control(async |control| control.get_offboarding(request.clone()).await).await
}

async fn grants(cluster: &mut Cluster, user: &str) -> anyhow::Result<Vec<AccessGrant>> {
    let request = ListAccessRequest { user: user.to_owned(), ..Default::default() };
    match cluster.control(async |control| control.list_access(request.clone()).await).await {
        Ok(list) => Ok(list.holders.into_iter().filter(|it| it.name == user).flat_map(|it| it.grants).collect()),
        Err(error) if matches!(exit::of(&error), Exit::Denied | Exit::NotFound) => {
            output::warning(&format!("you may not review the access of {user}, so it is left out"));
            Ok(Vec::new())
        }
        Err(error) => Err(error),
    }
}

fn report(user: &str, all: &Offboarding, grants: &[AccessGrant]) -> String {
    let groups = all.groups.iter().map(|group| vec![group.clone()]);
    let teams = all.teams.iter().map(|it| vec![it.team.clone(), it.roles.join(","), it.groups.join(",")]);
    let access = grants.iter().map(|it| {
        vec![review::services(&it.services, it.services.len()), it.through.clone(), it.rule.clone(), review::access(it)]
    });
    let resources = all.resources.iter().map(|it| vec![it.kind.clone(), it.name.clone()]);
    let tokens = all.tokens.iter().map(|it| {
        let works = if it.is_current { "its token".to_owned() } else { count(it.sessions.len(), "earlier Session") };
        let by = if it.is_maker_deleted && all.standing != "deleted" { "a deleted User of the same name" } else { "" };
        vec![it.credential.clone(), it.r#type.clone(), it.user.clone(), works, by.to_owned()]
    });
    let sections: [(&[&str], Vec<_>); 5] = [
        (&["Group"], groups.collect()),
        (&["Team", "Roles", "Through Groups"], teams.collect()),
        (&["Services", "Through", "Rule", "Access"], access.collect()),
        (&["Has", "Name"], resources.collect()),
        (&["Made", "Type", "For", "Still Valid", "By"], tokens.collect()),
    ];
    let mut parts = vec![format!("User {} is {}\n", plain(user), plain(&all.standing))];
    parts.extend(sections.into_iter().filter(|(_, rows)| !rows.is_empty()).map(|(head, rows)| table::text(head, rows)));
    parts.join("\n")
}

/// One failure doesn't keep the other tokens from being replaced.
async fn replace_all(cluster: &mut Cluster, user: &str, tokens: &[Token]) -> anyhow::Result<()> {
    if tokens.is_empty() {
        return Ok(output::result("No token needs to be replaced\n")?);
    }
    let mut failures = Failures::default();
    for token in tokens {
        if let Err(error) = Box::pin(replace(cluster, token)).await {
            failures.report(&error.context(format!("Credential {}", token.credential)));
        }
    }
    let summary = format!("{} of {} not replaced", failures.len(), tokens.len());
    failures.finish(&summary)?;
    let is_done = match read(cluster, user).await {
        Ok(rest) => rest.tokens.is_empty(),
        Err(error) if exit::of(&error) == Exit::NotFound => true,
        Err(error) => return Err(error),
    };
    anyhow::ensure!(
        is_done,
        "some tokens are left; run the command again, with a log-in that doesn't come from {user}"
    );
    Ok(())
}

async fn replace(cluster: &mut Cluster, token: &Token) -> anyhow::Result<()> {
    if token.r#type == "INVITATION" {
        return delete(cluster, Kind::Credential, &token.credential).await;
    }
    if token.is_current {
        let reference = ObjectReference { name: token.credential.clone(), ..Default::default() };
        let new = credential::generate(cluster, reference, true).await?;
        return credential::show(&new, format!("Credential {} rotated\n", plain(&token.credential)), None);
    }
    // The present token is somebody else's work, and stays.
    for session in &token.sessions {
        delete(cluster, Kind::Session, session).await?;
    }
    Ok(())
}

async fn delete(cluster: &mut Cluster, kind: Kind, name: &str) -> anyhow::Result<()> {
    cluster.core(async |core| kinds::delete(core, kind, name).await).await?;
    Ok(output::result(&format!("{kind} {} deleted\n", plain(name)))?)
}
