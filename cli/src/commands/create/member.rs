//! `create`, `set` and `delete member`. A Group's members name it in their `spec.groups`; a team lists its own, and its
//! owners [invite](delegated) more.

mod amount;
mod delegated;

use anyhow::{Context, bail};
use clap::{ArgGroup, ValueEnum};
use octelium_api::{
    Kind, Object,
    control::{Change, Membership},
    core::{Namespace, User},
};

use super::{
    change,
    flags::{self, Deletion},
    team,
};
use crate::{
    UsageError,
    commands::{apply::DryRun, get::members},
    exit::{self, Exit},
    lockout::{self, Forced},
    names,
    session::Cluster,
};

/// Begins a member that is a whole Group.
const GROUP_PREFIX: &str = "group/";

/// Who is in what.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("of").required(true).args(["group", "team"])))]
struct Members {
    /// A User, by name or address. A team also takes a whole Group, as group/NAME
    #[arg(required = true, value_name = "USER")]
    users: Vec<String>,
    /// The Group
    #[arg(long)]
    group: Option<String>,
    /// The team
    #[arg(long)]
    team: Option<String>,
    /// The role in the team. By default, `create` and `set` give member, and `delete` takes all roles
    #[arg(long, value_enum, conflicts_with = "group")]
    role: Option<Role>,
    #[command(flatten)]
    lockout: lockout::Force,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Role {
    Member,
    Viewer,
    Owner,
}

impl Role {
    fn word(self) -> &'static str {
        match self {
            Self::Member => "member",
            Self::Viewer => "viewer",
            Self::Owner => "owner",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Edit {
    Add,
    /// Also takes away their other roles.
    Set,
    Remove,
}

impl Edit {
    /// Returns whether the list has changed.
    fn apply(self, list: &mut Vec<String>, name: &str) -> bool {
        let was_listed = list.iter().any(|listed| listed == name);
        match self {
            Self::Add | Self::Set => list.extend((!was_listed).then(|| name.to_owned())),
            Self::Remove => list.retain(|listed| listed != name),
        }
        was_listed == (self == Self::Remove)
    }
}

/// The members to add.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "A team's owners invite people by their email addresses, if the team has --owners-manage-members. \
                        Someone whom you add to a Group stays in it, whatever an identity provider or SCIM says."
)]
pub struct Arguments {
    #[command(flatten)]
    members: Members,
    /// Invite these addresses to the team, as its owners do, instead of adding their Users
    #[arg(long, conflicts_with_all = ["group", "role"])]
    invite: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

/// The members to change.
#[derive(Debug, clap::Args)]
pub struct SetArguments {
    #[command(flatten)]
    added: Arguments,
    /// What they may spend of the team's money in each period, in place of its --per-member, or `usual`. Their roles stay
    #[arg(long, conflicts_with_all = ["group", "role", "invite"])]
    amount: Option<String>,
}

/// The members to remove.
#[derive(Debug, clap::Args)]
pub struct DeleteArguments {
    #[command(flatten)]
    members: Members,
    #[command(flatten)]
    deletion: Deletion,
}

/// Adds all of the members, or none.
///
/// # Errors
/// If one doesn't exist, or the server refuses.
pub(crate) async fn create(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    add(cluster, arguments, Edit::Add).await
}

/// The same, and in a team takes their other roles away. Those that they have through a Group stay.
///
/// # Errors
/// As [`create`].
pub(crate) async fn set(cluster: &mut Cluster, SetArguments { added, amount }: &SetArguments) -> anyhow::Result<()> {
    match added.members.team.as_ref().zip(amount.as_ref()) {
        Some((team, amount)) => {
            Box::pin(amount::set(cluster, team, &added.members.users, amount, &added.dry_run)).await
        }
        None => add(cluster, added, Edit::Set).await,
    }
}

async fn add(cluster: &mut Cluster, arguments: &Arguments, edit: Edit) -> anyhow::Result<()> {
    let Arguments { members, invite, dry_run } = arguments;
    if let Some(team) = &members.team
        && (*invite || Box::pin(delegated::is_only_way(cluster, team)).await)
    {
        members.require_plain("create")?;
        return Box::pin(delegated::invite(cluster, team, &members.users, dry_run)).await;
    }

    let given = members.names(cluster, &members.users).await?;
    let place = members.place();
    if let Some(group) = &members.group {
        names::find(cluster, Kind::Group, group).await?;
    }
    // A team would take a mistyped name, and keep the role for whoever gets that name.
    for name in &given {
        let (kind, name) = kind_and_name(name);
        names::find(cluster, kind, name).await?;
    }
    let mut added = members.write(cluster, &given, edit, dry_run).await?;
    if let Some(team) = &members.team
        && edit == Edit::Set
        && members.role.is_some_and(|role| role != Role::Member)
    {
        added.extend(Box::pin(delegated::remove_joined(cluster, team, &given, dry_run)).await?);
    }
    let sentence = |name: &String| match added.contains(name) {
        true if edit == Edit::Set => format!("{name} is now in {place}"),
        true => format!("{name} added to {place}"),
        false => format!("{name} is already in {place}"),
    };
    change::say(dry_run, &Vec::from_iter(given.iter().map(sentence)))
}

/// Removes the members. One that can't be removed doesn't keep the others in.
///
/// # Errors
/// If one wasn't a member, or stays one in another way.
pub(crate) async fn delete(cluster: &mut Cluster, arguments: &DeleteArguments) -> anyhow::Result<()> {
    let DeleteArguments { members, deletion } = arguments;
    let mut typed = members.users.clone();
    // Those who have joined or are invited are plain members.
    let invited_to = members.team.as_ref().filter(|_| members.role.is_none_or(|role| role == Role::Member));
    if let Some(team) = &members.team
        && Box::pin(delegated::is_only_way(cluster, team)).await
    {
        members.require_plain("delete")?;
        return Box::pin(delegated::remove(cluster, team, typed, deletion)).await;
    }
    if let Some(team) = invited_to {
        deletion.unless_missing(Box::pin(delegated::withdraw(cluster, team, &mut typed, deletion)).await)?;
        if typed.is_empty() {
            return Ok(());
        }
    }

    let given = members.names(cluster, &typed).await?;
    let place = members.place();
    let (team, group) = (members.team.as_deref().unwrap_or_default(), members.group.as_deref().unwrap_or_default());
    // Afterwards, callers who have removed themselves could no longer ask.
    let Some(before) = deletion.unless_missing(members::list(cluster, team, group).await)? else { return Ok(()) };
    let team_groups = members.team_groups(cluster, &given).await?;
    let mut removed = match invited_to {
        Some(team) => Box::pin(delegated::remove_joined(cluster, team, &given, &deletion.dry_run)).await?,
        None => Vec::new(),
    };
    removed.extend(members.write(cluster, &given, Edit::Remove, &deletion.dry_run).await?);
    let removed: Vec<_> = given.iter().filter(|name| removed.contains(name)).cloned().collect();
    change::say(&deletion.dry_run, &Vec::from_iter(removed.iter().map(|name| format!("{name} removed from {place}"))))?;

    let other_way = |Membership { user, groups, is_from_provider, .. }: &Membership| {
        let way = match groups.iter().find(|group| team_groups.contains(group)) {
            Some(group) => format!("Group {group}: run `octeliumctl delete member {user} --group {group}`"),
            None if *is_from_provider => {
                "an identity provider: remove them there, or change its `groupRules`".to_owned()
            }
            None => return None,
        };
        Some(format!("{user} is still in {place} through {way}"))
    };
    let staying: Vec<_> = before.iter().filter(|member| given.contains(&member.user)).filter_map(other_way).collect();
    if !staying.is_empty() {
        bail!("{}", staying.join("; "));
    }
    let missing: Vec<_> = given.into_iter().filter(|name| !removed.contains(name)).collect();
    if !missing.is_empty() {
        deletion.missing(format!("not in {place}: {}", missing.join(", ")))?;
    }
    Ok(())
}

fn kind_and_name(member: &str) -> (Kind, &str) {
    member.strip_prefix(GROUP_PREFIX).map_or((Kind::User, member), |group| (Kind::Group, group))
}

impl Members {
    fn place(&self) -> String {
        match (&self.team, self.role) {
            (Some(team), Some(role)) => format!("team {team} as {}", role.word()),
            (Some(team), None) => format!("team {team}"),
            (None, _) => format!("Group {}", self.group.as_deref().unwrap_or_default()),
        }
    }

    /// Refuses what only an administrator can do: other roles, and whole Groups.
    fn require_plain(&self, verb: &str) -> Result<(), exit::Error> {
        let role = self.role.filter(|role| *role != Role::Member).map(|role| format!(" --role {}", role.word()));
        let who = match self.users.iter().any(|name| name.starts_with(GROUP_PREFIX)) {
            true => "group/NAME",
            false if role.is_some() => "USER",
            false => return Ok(()),
        };
        let text = format!(
            "only an administrator changes a team's owners, viewers and Groups; ask one to run `octeliumctl {verb} member {who} --team {}{}`",
            self.team.as_deref().unwrap_or_default(),
            role.unwrap_or_default()
        );
        Err(exit::Error::new(Exit::Denied, text))
    }

    async fn names(&self, cluster: &mut Cluster, typed: &[String]) -> anyhow::Result<Vec<String>> {
        if self.group.is_some() && self.users.iter().any(|name| name.starts_with(GROUP_PREFIX)) {
            return Err(UsageError("a Group can be in a team, but not in another Group".into()).into());
        }
        flags::user_names(cluster, typed).await
    }

    /// The Groups that will still give the role once these members are removed from the team.
    async fn team_groups(&self, cluster: &mut Cluster, removed: &[String]) -> anyhow::Result<Vec<String>> {
        let Some(name) = &self.team else { return Ok(Vec::new()) };
        let namespace = Namespace::try_from(team::find(cluster, name).await?).unwrap_or_default();
        let spec = namespace.spec.and_then(|spec| spec.team).unwrap_or_default();
        Ok(octelium_api::team::lists(&spec)
            .filter(|(field, _)| self.role.is_none_or(|role| field.starts_with(role.word())))
            .flat_map(|(_, list)| list.groups.clone())
            .filter(|group| !removed.contains(&format!("{GROUP_PREFIX}{group}")))
            .collect())
    }

    /// Returns those of `given` for whom something has changed.
    async fn write(
        &self,
        cluster: &mut Cluster,
        given: &[String],
        edit: Edit,
        dry_run: &DryRun,
    ) -> anyhow::Result<Vec<String>> {
        cluster.force(self.lockout.forced().map(|forced| Forced { dry_run: dry_run.is_set(), ..forced }));
        let mut changed = Vec::new();
        change::edit(cluster, dry_run, async |cluster: &mut Cluster| {
            changed.clear();
            if let Some(name) = &self.team {
                team::find(cluster, name).await?;
                let stored = change::editable(cluster, Kind::Namespace, name).await?.context("the team was deleted")?;
                return Ok(Vec::from_iter(self.edit_team(&stored, given, edit, &mut changed)));
            }
            let mut changes = Vec::new();
            for name in given {
                let Some(stored) = change::editable(cluster, Kind::User, name).await? else { continue };
                let mut user = User::try_from(stored.clone()).unwrap_or_default();
                if edit.apply(&mut user.spec.get_or_insert_default().groups, self.group.as_deref().unwrap_or_default())
                {
                    changes.push(change::put(Some(&stored), &user.into()));
                    changed.push(name.clone());
                }
            }
            Ok(changes)
        })
        .await?;
        Ok(changed)
    }

    fn edit_team(&self, stored: &Object, given: &[String], edit: Edit, changed: &mut Vec<String>) -> Option<Change> {
        let mut namespace = Namespace::try_from(stored.clone()).ok()?;
        let team = namespace.spec.as_mut()?.team.as_mut()?;
        let chosen = self.role.or((edit != Edit::Remove).then_some(Role::Member));
        let lists =
            [(Role::Member, &mut team.members), (Role::Viewer, &mut team.viewers), (Role::Owner, &mut team.owners)];
        for (role, slot) in lists {
            let edit = match edit {
                _ if chosen.is_none_or(|chosen| chosen == role) => edit,
                Edit::Set => Edit::Remove,
                _ => continue,
            };
            let list = if edit == Edit::Remove { slot.as_mut() } else { Some(slot.get_or_insert_default()) };
            let Some(list) = list else { continue };
            for member in given {
                let (kind, name) = kind_and_name(member);
                let names = if kind == Kind::Group { &mut list.groups } else { &mut list.users };
                if edit.apply(names, name) && !changed.contains(member) {
                    changed.push(member.clone());
                }
            }
        }
        (!changed.is_empty()).then(|| change::put(Some(stored), &namespace.into()))
    }
}
