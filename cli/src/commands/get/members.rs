//! `get members`: the people of a team. They aren't resources: most come from Groups.

use octelium_api::{
    control::{ListTeamMembersRequest, Membership},
    manifest,
};
use serde_json::{Value, json};

use super::{Arguments, form::Out};
use crate::{UsageError, output, session::Cluster, table};

/// What the command line may call them.
pub const WORDS: [&str; 2] = ["members", "member"];

const COLUMNS: [&str; 4] = ["Name", "Roles", "Through Groups", "State"];

/// Prints the members of the one team that `names` or `--namespace` has.
///
/// # Errors
/// If a flag doesn't apply, or the server refuses.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments, names: &[String]) -> anyhow::Result<()> {
    let Arguments { words, page, items_per_page, order_reverse, user, selector, watch, .. } = arguments;
    if user.is_some() || selector.is_some() || page.is_some() || *items_per_page > 0 || *order_reverse || *watch {
        return Err(UsageError("members take only a team, --out and --no-headers".into()).into());
    }
    let (([team], None) | ([], Some(team))) = (names, &words.namespace.name) else {
        return Err(UsageError("name one team, as in `get members payments`".into()).into());
    };
    let mut all: Vec<Membership> = Vec::new();
    loop {
        let after = all.last().map(|last| last.user.clone()).unwrap_or_default();
        let request = ListTeamMembersRequest { team: team.clone(), after, limit: 0 };
        let listed = cluster.control(async |control| control.list_team_members(request.clone()).await).await?;
        if listed.members.is_empty() {
            break;
        }
        all.extend(listed.members);
    }
    let document = || json!({ "items": all.iter().map(manifest::message_to_json).collect::<Value>() });
    let row =
        |one: &Membership| vec![one.user.clone(), one.roles.join(","), one.groups.join(","), one.standing.clone()];
    let rows: Vec<_> = all.iter().map(row).collect();
    Ok(output::result(&match &arguments.out {
        Some(Out::Document(format)) => output::document(&document(), *format)?,
        Some(Out::Path(template)) => output::any(&template.render(&document())).into_owned(),
        Some(Out::Name) => all.iter().map(|one| format!("{}\n", output::plain(&one.user))).collect(),
        None | Some(Out::Wide) if arguments.no_headers => table::Layout::default().lines(&rows).concat(),
        None | Some(Out::Wide) if all.is_empty() => "The team has no members\n".to_owned(),
        None | Some(Out::Wide) => table::text(&COLUMNS, rows),
    })?)
}
