//! A *team* is a Namespace with `spec.team`. The resources named `NAME.NAMESPACE` are its own.

pub mod fields;

use crate::{
    Kind, Object,
    budget::{ledger_uid, limited_team},
    core::namespace::{
        spec::{
            self,
            team::{Members, SharedService},
        },
        status::Invitation,
    },
    name,
};

/// The kinds that a team's owners write.
pub const KINDS: [Kind; 8] = [
    Kind::Secret,
    Kind::Config,
    Kind::Policy,
    Kind::User,
    Kind::Budget,
    Kind::Notifier,
    Kind::Service,
    Kind::Credential,
];
/// What its Users get by logging in. It belongs to the team too.
pub const KINDS_OF_USERS: [Kind; 3] = [Kind::Session, Kind::Device, Kind::Authenticator];

/// The system label of a team's Credential with the uid of its token's maker, as nodes below level 14 write and read it.
pub const TOKEN_MAKER: &str = "token-maker";

/// The settings of one team.
#[derive(Debug, Clone, Copy)]
pub struct Team<'a> {
    /// The name of its Namespace.
    pub name: &'a str,
    /// That of its Namespace, which tells it from an earlier team of the same name.
    pub uid: &'a str,
    /// Its [`ledger_uid`].
    pub ledger_uid: &'a str,
    /// Whether it is suspended.
    pub is_locked: bool,
    /// `spec.team`.
    pub spec: &'a spec::Team,
    /// The names of the Users who are members because they have accepted an invitation.
    pub joined: &'a [String],
}

/// What a User is to a team. An owner may do all that a viewer may.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Reads.
    Viewer,
    /// Also writes.
    Owner,
}

impl Role {
    /// The member of `spec.team` that lists who has it.
    pub fn field(self) -> &'static str {
        match self {
            Self::Viewer => "viewers",
            Self::Owner => "owners",
        }
    }
}

impl<'a> Team<'a> {
    /// `None` unless this is a Namespace with `spec.team`.
    pub fn of(namespace: &'a Object) -> Option<Self> {
        let Object::Namespace(resource) = namespace else { return None };
        let is_locked = resource.status.as_ref().is_some_and(|status| status.is_locked);
        Some(Self {
            name: namespace.name(),
            uid: namespace.uid(),
            ledger_uid: ledger_uid(namespace),
            is_locked,
            spec: resource.spec.as_ref()?.team.as_ref()?,
            joined: resource.status.as_ref().map_or(&[], |status| &status.joined_users),
        })
    }

    /// Whether a resource of this name is its own.
    pub fn owns(self, resource: &str) -> bool {
        name::suffix(resource) == Some(self.name)
    }

    /// Whether its Services may have this among their `hostnames`.
    pub fn has_hostname(self, name: &str) -> bool {
        self.spec
            .hostnames
            .iter()
            .any(|pattern| pattern.strip_prefix('*').map_or(pattern == name, |end| name.ends_with(end)))
    }

    /// Who has which role.
    pub fn roles(self) -> impl Iterator<Item = (Role, &'a Members)> {
        let lists = [(Role::Owner, &self.spec.owners), (Role::Viewer, &self.spec.viewers)];
        lists.into_iter().filter_map(|(role, members)| Some((role, members.as_ref()?)))
    }

    /// Whether the User with this name and these Groups is among its members or owners.
    pub fn has_member(self, user: &str, groups: &[String]) -> bool {
        let mut lists = self.spec.members.iter().chain(&self.spec.owners);
        lists.any(|list| has(list, user, groups)) || self.has_joined(user)
    }

    /// Whether the User with this name has accepted an invitation.
    pub fn has_joined(self, user: &str) -> bool {
        self.joined.iter().any(|it| it == user)
    }

    /// The names of the Users who have any role other than through a Group. One may come twice.
    pub fn users(self) -> impl Iterator<Item = &'a String> {
        lists(self.spec).flat_map(|(_, list)| &list.users).chain(self.joined)
    }

    /// The names of the Groups that have any role. One may come twice.
    pub fn groups(self) -> impl Iterator<Item = &'a String> {
        lists(self.spec).flat_map(|(_, list)| &list.groups)
    }

    /// Its entry of `sharedServices` for this Service.
    pub fn share(self, service: &str) -> Option<&'a SharedService> {
        self.spec
            .shared_services
            .iter()
            .find(|shared| name::split_service(&shared.name) == name::split_service(service))
    }
}

/// Whether a list has the User with this name, or one of these Groups.
pub fn has(list: &Members, user: &str, groups: &[String]) -> bool {
    list.users.iter().any(|it| it == user) || list.groups.iter().any(|it| groups.contains(it))
}

/// The invitations of a Namespace, including those that have expired.
pub fn invitations(namespace: &Object) -> &[Invitation] {
    let Object::Namespace(resource) = namespace else { return &[] };
    resource.status.as_ref().map_or(&[], |status| &status.invitations)
}

/// Whether an invitation can still be accepted.
pub fn is_open(invitation: &Invitation, now_unix: i64) -> bool {
    invitation.expires_at.is_some_and(|end| now_unix < end.seconds)
}

/// The name of the team's own Budget that has the amounts of its members.
pub fn members_budget(team: &str) -> String {
    format!("members.{team}")
}

/// A team's lists of Users and Groups, each with the name of its field. Those who have [joined](Team::joined) are in none.
pub fn lists(spec: &spec::Team) -> impl Iterator<Item = (&'static str, &Members)> {
    let lists = [("owners", &spec.owners), ("viewers", &spec.viewers), ("members", &spec.members)];
    lists.into_iter().filter_map(|(field, list)| Some((field, list.as_ref()?)))
}

/// Whether a share's list of models, tools or operations has this name. An empty one has all.
pub fn covers(patterns: &[String], name: &str) -> bool {
    let matches = |pattern: &String| pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start));
    patterns.is_empty() || patterns.iter().any(matches)
}

/// The Namespace that a resource of this name would be in. A Policy's is one only if it is a team's.
pub fn namespace_by_name(kind: Kind, name: &str) -> Option<&str> {
    match kind {
        Kind::Service => Some(name::split_service(name).1),
        _ => name::suffix(name).filter(|_| KINDS.contains(&kind)),
    }
}

/// The same for a resource, which also works for what belongs to a User.
pub fn namespace_of(object: &Object) -> Option<&str> {
    let user = match object {
        Object::Session(session) => &session.status.as_ref()?.user_ref,
        Object::Device(device) => &device.status.as_ref()?.user_ref,
        Object::Authenticator(authenticator) => &authenticator.status.as_ref()?.user_ref,
        _ => return namespace_by_name(object.kind(), object.name()),
    };
    name::suffix(&user.as_ref()?.name)
}

/// The team whose spending this resource limits, if it is a Budget.
pub fn limited_by(object: &Object) -> Option<&str> {
    let Object::Budget(budget) = object else { return None };
    limited_team(object.name(), budget.spec.as_ref()?)
}
