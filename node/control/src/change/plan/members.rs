//! Keeps those who have joined a team, and its invitations, in step with all other changes. Both are in the Namespace's status, which no
//! manifest touches.

use octelium_api::{
    Kind, Object,
    control::{RevisionChange, result::Operation},
    core::namespace::Status,
    team::{self, Team},
};
use octelium_consensus::state::Term;

use super::{Plan, Step, Warnings, search};

/// The kinds whose rules can ask for the caller's teams.
const KINDS_WITH_RULES: [Kind; 7] =
    [Kind::Policy, Kind::ClusterConfig, Kind::Namespace, Kind::Service, Kind::Group, Kind::User, Kind::Credential];
/// A warning names at most this many resources.
const NAMED_MAX: usize = 3;

impl Plan {
    /// Tells the team's history of a change of its members. There, no team can push out the administrators' revisions.
    pub fn record_for_team(&mut self, team: &str, note: String) {
        self.team_of_history = Some(team.to_owned());
        self.record(RevisionChange {
            kind: Kind::Namespace.name().to_owned(),
            name: team.to_owned(),
            operation: Operation::Updated.into(),
            note,
            obstacle: "use `octeliumctl create member` or `delete member`".to_owned(),
            ..RevisionChange::default()
        });
    }

    /// Changes the status of a stored Namespace, whether or not the plan has it yet.
    fn edit_status(&mut self, uid: &str, edit: impl FnOnce(&mut Status)) {
        let Some(Object::Namespace(mut namespace)) = self.get(Kind::Namespace, uid).cloned() else { return };
        edit(namespace.status.get_or_insert_default());

        if let Some(planned) = self.get_mut(&(Kind::Namespace, uid.to_owned())) {
            *planned = namespace.into();
        } else if let Some(stored) = self.state.get(Kind::Namespace, uid).cloned() {
            self.edit(&stored, namespace);
        }
    }

    /// Gives a team of a backup its members back, if manifests have created it again and nobody has joined it since. The same team keeps
    /// its own, so that nobody returns who has left.
    pub(super) fn restore_joined(&mut self, whole: &Object) {
        let Some(saved) = Team::of(whole).filter(|saved| !saved.joined.is_empty()) else { return };
        let present = self.team(saved.name).filter(|team| team.uid != saved.uid && team.joined.is_empty());
        if let Some(uid) = present.map(|team| team.uid.to_owned()) {
            self.edit_status(&uid, |status| status.joined_users = saved.joined.to_vec());
        }
    }

    /// Takes deleted Users out of the teams that they have joined. A new User is taken out too: its namesake may have joined at one node
    /// while another deleted it.
    pub(super) fn end_memberships(&mut self, warnings: &mut Warnings) {
        let state = self.state.clone();
        let mut ended = Vec::new();
        for id in self.order.iter().filter(|(kind, _)| *kind == Kind::User) {
            let (user, is_deleted) = match self.steps.get(id) {
                Some(Step::Delete(delete)) => (delete.before.object.name(), true),
                Some(Step::Put(put)) if put.before.is_none() && !self.is_restore => (put.object.name(), false),
                _ => continue,
            };
            for namespace in state.with_term(Kind::Namespace, Term::TeamUser(user)).map(|stored| &stored.object) {
                if !Team::of(namespace).is_some_and(|team| team.has_joined(user)) {
                    continue;
                }
                if is_deleted {
                    let warning = format!("it leaves the team of {}, which it had joined", self.mention(namespace));
                    warnings.entry(id.clone()).or_default().push(warning);
                }
                ended.push((namespace.uid().to_owned(), user.to_owned()));
            }
        }
        for (uid, user) in ended {
            self.edit_status(&uid, |status| status.joined_users.retain(|name| *name != user));
        }
    }

    /// Says what it means to give or withdraw `ownersManageMembers`. Invitations end with it, and those who have joined with the team.
    pub(super) fn follow_delegations(&mut self, warnings: &mut Warnings) {
        let is_delegated = |team: Option<Team<'_>>| team.is_some_and(|team| team.spec.owners_manage_members);
        let mut withdrawn = Vec::new();
        for put in self.puts().filter(|put| put.object.kind() == Kind::Namespace) {
            let before = put.old().and_then(Team::of);
            let after = Team::of(&put.object);
            let warning = match (is_delegated(before), is_delegated(after)) {
                _ if self.is_restore => None,
                (false, true) => self.delegation_warning(),
                (true, false) => after.and_then(withdrawal_warning),
                _ => None,
            };
            if let Some(warning) = warning {
                warnings.entry(put.id()).or_default().push(format!("spec.team.ownersManageMembers: {warning}"));
            }

            let had_joined = before.is_some_and(|team| !team.joined.is_empty());
            let has_invitations = !team::invitations(&put.object).is_empty();
            if has_invitations && !is_delegated(after) || had_joined && after.is_none() {
                withdrawn.push((put.object.uid().to_owned(), after.is_none()));
            }
        }

        for (uid, is_dissolved) in withdrawn {
            self.edit_status(&uid, |status| {
                status.invitations.clear();
                status.joined_users.retain(|_| !is_dissolved);
            });
        }
    }

    /// Names the cluster's rules that ask for the caller's teams, since owners will decide whom those admit or deny.
    fn delegation_warning(&self) -> Option<String> {
        let finder = memchr::memmem::Finder::new("ctx.teams");
        let rows = KINDS_WITH_RULES.into_iter().flat_map(|kind| search::rows_with_rules(&self.state, kind));
        let found = rows.filter(|row| finder.find(&row.encode()).is_some()).map(|row| row.read());
        let of_cluster = found.filter(|stored| self.team_of(&stored.object).is_none());
        let names: Vec<_> = of_cluster.take(NAMED_MAX).map(|stored| self.mention(&stored.object)).collect();
        (!names.is_empty()).then(|| {
            format!(
                "its owners now decide who has this team in `ctx.teams`, on which rules depend, such as those of {}",
                names.join(", ")
            )
        })
    }
}

fn withdrawal_warning(team: Team<'_>) -> Option<String> {
    let name = team.name;
    (!team.joined.is_empty()).then(|| {
        format!(
            "those who have joined stay members; `octeliumctl get members {name}` lists them, and `delete member` removes them"
        )
    })
}
