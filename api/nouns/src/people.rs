//! Users, Groups, teams and Namespaces.

use octelium_api::Kind;
use serde_json::json;

use crate::{
    Draft, Error, Field, Noun, Type, budget, defaults,
    field::{self, DESCRIPTION, POLICIES},
    role::ROLE,
    shares,
};

/// A person or a program.
pub static USER: Noun = Noun { start: start_user, ..Noun::new("user", "User", Kind::User, &[&OF_USER]) };
/// A set of Users, each of whom names it.
pub static GROUP: Noun = Noun::new("group", "Group", Kind::Group, &[&[POLICIES, ROLE, DESCRIPTION]]);
/// A Namespace that is no team's.
pub static NAMESPACE: Noun =
    Noun::new("namespace", "Namespace", Kind::Namespace, &[&defaults::FIELDS, &defaults::HEADERS, &[DESCRIPTION]]);
/// A Namespace whose owners manage its resources.
pub static TEAM: Noun =
    Noun { start: start_team, needs: shares::needs, ..Noun::new("team", "team", Kind::Namespace, &[&OF_TEAM]) };

const OF_USER: [Field; 6] = [
    Field::new("type", "Type", "TYPE", "`human` for a person, or `workload` for a program. Default: `human`")
        .of(Type::Choice(|| field::words(&["human", "workload"])))
        .at("spec.type")
        .fixed(),
    groups("group", "Groups", "The Groups that the User is in").at("spec.groups"),
    Field::new("email", "Email address", "EMAIL", "The email address of a person")
        .at("spec.email")
        .writes(field::write_lowercase),
    POLICIES,
    ROLE,
    DESCRIPTION,
];

const OF_TEAM: [Field; 15] = [
    users("owner", "Owners", "Users who manage the team's resources, by name or address").at("spec.team.owners.users"),
    groups("owner-group", "Groups of owners", "Groups whose members are owners").at("spec.team.owners.groups").rare(),
    users("member", "Members", "Users who may call the shared Services at the team's expense")
        .at("spec.team.members.users"),
    groups("member-group", "Groups of members", "Groups whose members are members of the team")
        .at("spec.team.members.groups"),
    users("viewer", "Viewers", "Users who may read the team's resources and records")
        .at("spec.team.viewers.users")
        .rare(),
    groups("viewer-group", "Groups of viewers", "Groups whose members are viewers")
        .at("spec.team.viewers.groups")
        .rare(),
    shares::SERVICES,
    shares::MODELS,
    Field::new(
        "upstream",
        "Permitted upstreams",
        "HOST",
        "What its own Services may reach, such as `api.stripe.com`, `10.0.0.5:8080` or `10.1.0.0/16`",
    )
    .at("spec.team.upstreams")
    .list(),
    Field::flag(
        "owners-manage-members",
        "Owners manage members",
        "Let its owners invite the cluster's people as members, and remove members",
    )
    .at("spec.team.ownersManageMembers"),
    Field::flag("allow-people", "Invitations", "Let its owners invite people").at("spec.team.allowPeople"),
    Field::flag(
        "allow-anonymous",
        "Services without log-in",
        "Let its Services and routes admit callers who haven't logged in",
    )
    .at("spec.team.allowAnonymous")
    .rare(),
    budget::OWN,
    budget::members::PER_MEMBER,
    DESCRIPTION,
];

const fn users(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, label, "USER", help).of(Type::Name(Kind::User)).list()
}

pub const fn groups(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, label, "GROUP", help).of(Type::Name(Kind::Group)).list()
}

fn start_user(draft: &mut Draft) -> Result<(), Error> {
    if draft.name.contains('@') {
        let error = Error::invalid("", "a User's name can't be an address");
        return Err(error.advise("run `octeliumctl create user NAME --email ADDRESS`"));
    }
    draft.put("spec.type", json!("HUMAN"));
    Ok(())
}

fn start_team(draft: &mut Draft) -> Result<(), Error> {
    draft.put("spec.team", json!({}));
    Ok(())
}
