//! `get teams`: the Namespaces that have a team, or the teams that the caller is in.

use clap_complete::ArgValueCompleter;
use octelium_api::{
    Kind, Object,
    control::{Membership, permission::Answer},
    core::namespace::spec::team::{Members, SharedService},
    manifest,
    meta::CommonListOptions,
    team::Team,
};
use serde_json::{Value, json};

use super::mine;
use crate::{
    commands::join::own_teams,
    listing::{self, Listing, Row, Verb, View},
    names, output, pages,
    session::Cluster,
};

const COLUMNS: [&str; 7] = ["Name", "Owners", "Members", "Viewers", "Shared Services", "Locked", "Models"];
const OWN_COLUMNS: [&str; 3] = ["Name", "Roles", "Groups"];

/// Which teams.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Only the teams with these names
    #[arg(value_name = "NAME", add = ArgValueCompleter::new(names::complete))]
    names: Vec<String>,
    /// Print the teams that you are in. This needs no permission
    #[arg(long)]
    mine: bool,
    #[command(flatten)]
    view: View,
}

/// Prints them. As JSON or YAML, they are Namespaces, which `apply` takes.
///
/// # Errors
/// If there is no such team, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    if arguments.mine || Box::pin(reads_no_namespace(cluster)).await? {
        return Box::pin(print_own(cluster, arguments, verb)).await;
    }
    let mut all = Vec::new();
    if arguments.names.is_empty() {
        all = pages::all(cluster, Kind::Namespace, CommonListOptions::default(), None).await?.items;
    }
    for name in &arguments.names {
        all.push(names::find(cluster, Kind::Namespace, name).await?);
    }
    all.retain(|namespace| Team::of(namespace).is_some());
    listing::select("team", &mut all, &arguments.names, Object::name)?;
    let document = if arguments.names.len() == 1 { output::object(&all[0]) } else { output::list(all.iter()) };
    let rows = all.iter().filter_map(Team::of).map(row).collect::<Result<_, _>>()?;
    arguments.view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "no team found\n" })
}

async fn reads_no_namespace(cluster: &mut Cluster) -> anyhow::Result<bool> {
    let answers = mine::permissions(cluster, Kind::Namespace).await?.permissions;
    Ok(!answers.is_empty() && answers.iter().all(|permission| permission.answer() == Answer::No))
}

async fn print_own(cluster: &mut Cluster, arguments: &Arguments, verb: Verb) -> anyhow::Result<()> {
    let mut all = own_teams(cluster).await?.teams;
    listing::select("team of yours named", &mut all, &arguments.names, |own| &own.team)?;
    let row = |own: &Membership| Row::new(&own.team, vec![own.team.clone(), own.roles.join(","), own.groups.join(",")]);
    let rows = all.iter().map(row).collect();
    let document = json!({ "items": all.iter().map(manifest::message_to_json).collect::<Value>() });
    arguments.view.print(verb, Listing { columns: &OWN_COLUMNS, rows, document, empty: "You are in no team\n" })
}

fn row(Team { name, spec, is_locked, joined, .. }: Team<'_>) -> anyhow::Result<Row> {
    let [owners, members, viewers] =
        [&spec.owners, &spec.members, &spec.viewers].map(|role| role.as_ref().map(people).unwrap_or_default());
    let members = Vec::from_iter([&members].into_iter().chain(joined).filter(|it| !it.is_empty()).cloned()).join(",");
    let shared: Vec<_> = spec.shared_services.iter().map(|service| service.name.as_str()).collect();
    let locked = if is_locked { "yes" } else { "" };
    let cells = vec![
        name.to_owned(),
        owners,
        members,
        viewers,
        shared.join(","),
        locked.to_owned(),
        models(&spec.shared_services),
    ];
    Row::new(name, cells).with("Spec", &manifest::message_to_json(spec))
}

/// Like `fast,smart`. Of several shared Services, it says which one is limited to them.
fn models(shares: &[SharedService]) -> String {
    let limited = shares.iter().filter(|share| !share.models.is_empty());
    let text = |share: &SharedService| match shares.len() {
        1 => share.models.join(","),
        _ => format!("{} at {}", share.models.join(","), share.name),
    };
    limited.map(text).collect::<Vec<_>>().join("; ")
}

fn people(members: &Members) -> String {
    let groups = members.groups.iter().map(|group| format!("group/{group}"));
    groups.chain(members.users.iter().cloned()).collect::<Vec<_>>().join(",")
}
