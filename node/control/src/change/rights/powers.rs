//! What a User may administer in one state, by any rule and through any of its ways in.
//!
//! It errs towards "may": a rule whose result depends on the call counts as allowing, and a lock or an expiry changes nothing.

use std::{
    collections::{BTreeSet, HashMap},
    rc::Rc,
    sync::Arc,
};

use memchr::memmem;
use octelium_actors::{
    access::ROOT,
    login::settings,
    policies::PolicyCache,
    router::{Route, table},
    sessions::credential,
};
use octelium_api::{
    Kind, Object,
    core::{IdentityProvider, user::spec::Type},
    login,
    team::Role,
};
use octelium_consensus::{State, Stored, state::Term};
use octelium_policy::{Context, Effect, EvalError, OwnedRequest, Policy, Step, Trace, Unknown, trace};
use prost::Message;

use super::{
    UNKNOWN_CALL,
    accidental::{CALLS, UNKNOWN},
    grantee::{Grantee, has_policies},
    owners::member_of,
    roles::groups_of,
};
use crate::change::{
    clock::Now,
    lockout::{APPLY, READ},
};

/// How many resources one [`Assessor`] reads and decisions it traces, together. Other changes wait for it.
const WORK_MAX: usize = 20_000;
/// What a caller chooses, besides [`UNKNOWN`].
const UNKNOWN_CONTENT: &[&str] = &["query", "size", "body"];

/// An [`Assessor`] has reached [`WORK_MAX`].
pub struct TooMuchWork;

#[derive(Default)]
pub struct Powers {
    /// Whether rules may allow it one of the administrators' methods.
    pub administers: bool,
    /// Its roles in teams, by their names.
    pub teams: BTreeSet<(String, Role)>,
    /// The rules that may take part in such a decision.
    rules: BTreeSet<Match>,
    /// Whether one of them reads the User and also something that is unknown, or a rule of the log-in reads the User.
    is_uncertain: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    /// What was added to the User, such as the policies of the Credential with this uid.
    way: String,
    policy_digest: u32,
    rule: String,
    priority: i32,
    effect: &'static str,
    is_sure: bool,
}

impl Powers {
    pub fn is_empty(&self) -> bool {
        !self.administers && self.teams.is_empty()
    }

    /// Whether rules are known to allow both the same calls of administrators.
    pub fn administers_like(&self, other: &Self) -> bool {
        match (self.administers, other.administers) {
            (false, false) => true,
            (true, true) => self.rules == other.rules && !self.is_uncertain && !other.is_uncertain,
            (true, false) | (false, true) => false,
        }
    }

    fn note(&mut self, way: &str, step: &Step<'_>) {
        let is_unknown = step.result == Err(EvalError::Unknown);
        let reads = step.policy.reads();
        self.is_uncertain |= is_unknown && (reads.user || reads.groups);

        // A DENY rule that fails denies.
        let may_hold = is_unknown || step.result.unwrap_or(step.effect == "DENY");
        if let Some(rule) = step.rule.filter(|_| may_hold) {
            self.rules.insert(Match {
                way: way.to_owned(),
                policy_digest: step.policy.digest(),
                rule: rule.name.clone(),
                priority: rule.priority,
                effect: step.effect,
                is_sure: !is_unknown,
            });
        }
    }
}

pub struct Assessor<'a> {
    pub state: &'a State,
    cache: &'a PolicyCache,
    api: Rc<Route>,
    now: Now,
    logins_read_users: bool,
    /// By the User's uid.
    of_users: HashMap<String, Rc<Powers>>,
    /// By the Group's name.
    of_groups: HashMap<String, Rc<Powers>>,
    work_left: usize,
}

impl<'a> Assessor<'a> {
    /// `None` before the cluster has its API.
    pub fn new(state: &'a State, cache: &'a PolicyCache, domain: &str, now: Now) -> Option<Self> {
        Some(Self {
            state,
            cache,
            api: Rc::new(table::api(state, cache, domain)?),
            now,
            logins_read_users: logins_read_users(state),
            of_users: HashMap::new(),
            of_groups: HashMap::new(),
            work_left: WORK_MAX,
        })
    }

    /// Those of the User with this uid, which has none if it doesn't exist.
    pub fn of_user(&mut self, uid: &str) -> Result<Rc<Powers>, TooMuchWork> {
        if let Some(known) = self.of_users.get(uid) {
            return Ok(known.clone());
        }
        let Some(row) = self.state.row(Kind::User, uid) else { return Ok(Rc::default()) };

        let ways = self.ways_in(uid)?;
        let powers = Rc::new(self.assess(&row.read(), &ways)?);
        self.of_users.insert(uid.to_owned(), powers.clone());
        Ok(powers)
    }

    /// Those of somebody who is in this Group and has nothing else. Rules can name one that doesn't exist.
    pub fn of_group(&mut self, name: &str) -> Result<Rc<Powers>, TooMuchWork> {
        if let Some(known) = self.of_groups.get(name) {
            return Ok(known.clone());
        }

        let powers = Rc::new(self.assess(&member_of(vec![name.to_owned()]), &[])?);
        self.of_groups.insert(name.to_owned(), powers.clone());
        Ok(powers)
    }

    /// Those of the others for whom this User has made a token. It may have a copy, which has roles only while its maker is active.
    pub fn of_tokens_made_by(&mut self, uid: &str) -> Result<Vec<Rc<Powers>>, TooMuchWork> {
        let state = self.state;
        let mut all = Vec::new();
        for kind in [Kind::Credential, Kind::Session] {
            for row in state.rows_with_term(kind, Term::Maker(uid)) {
                self.spend()?;
                let made = row.read();
                if let Some(owner) = made.object.owners().next().filter(|_| has_roles(state, &made.object)) {
                    all.push(self.of_user(owner)?);
                }
            }
        }
        Ok(all)
    }

    /// Whether somebody can act as this User now, and somebody else could bring it a role by a first log-in through a provider.
    pub fn is_open_to_takeover(&mut self, uid: &str) -> Result<bool, TooMuchWork> {
        let state = self.state;
        let Some(stored) = state.row(Kind::User, uid).map(|row| row.read()) else { return Ok(false) };
        let Object::User(user) = &stored.object else { return Ok(false) };
        let Some(spec) = user.spec.as_ref().filter(|spec| spec.r#type() == Type::Human) else { return Ok(false) };
        let can_be_found = !spec.email.is_empty() || !login::identities(user).is_empty();
        if !can_be_found || self.ways_in(uid)?.iter().all(|way| way.object.kind() == Kind::Device) {
            return Ok(false);
        }

        let mut given = BTreeSet::new();
        for provider in state.list(Kind::IdentityProvider).map(|stored| &stored.object) {
            let Object::IdentityProvider(IdentityProvider { spec: Some(offered), .. }) = provider else { continue };
            let is_linked = login::links(user)
                .iter()
                .any(|link| login::provider_of(link) == provider.name() && link.issuer == login::issuer(offered));
            if !is_linked {
                given.extend(offered.group_rules.iter().map(|rule| rule.group.clone()));
            }
        }
        for group in &given {
            if !self.of_group(group)?.is_empty() {
                return Ok(true);
            }
        }

        // A rule may want several Groups, or one together with an attribute.
        let mut linked = user.clone();
        linked.spec.get_or_insert_default().groups.extend(given);
        let linked = Arc::new(Stored { object: linked.into(), sealed: None, created_index: 0 });
        Ok(!self.assess(&linked, &[])?.is_empty())
    }

    fn spend(&mut self) -> Result<(), TooMuchWork> {
        self.work_left = self.work_left.checked_sub(1).ok_or(TooMuchWork)?;
        Ok(())
    }

    /// What belongs to the User, apart from keys without roles and their Sessions.
    fn ways_in(&mut self, uid: &str) -> Result<Vec<Arc<Stored>>, TooMuchWork> {
        let state = self.state;
        let mut ways = Vec::new();
        for kind in [Kind::Credential, Kind::Session, Kind::Device, Kind::Authenticator] {
            for row in state.rows_owned_by(kind, uid) {
                self.spend()?;
                ways.extend(Some(row.read()).filter(|way| has_roles(state, &way.object)));
            }
        }
        Ok(ways)
    }

    fn assess(&mut self, user: &Arc<Stored>, ways: &[Arc<Stored>]) -> Result<Powers, TooMuchWork> {
        let mut powers = Powers {
            teams: roles_in_teams(self.state, user),
            is_uncertain: self.logins_read_users,
            ..Powers::default()
        };
        // A rescue gives this name all rights, whatever it has now.
        if user.object.name() == ROOT {
            return Ok(Powers { administers: true, is_uncertain: true, ..powers });
        }
        // No rule lets a team's User administer.
        if self.state.team_of(&user.object).is_some() {
            return Ok(powers);
        }

        let grantee = Grantee::of(self.state, self.cache, user);
        self.add_rules(&mut powers, &grantee, "", &[])?;
        // Whoever has the address can accept, and nothing checks that step.
        if let Some(invited) = Grantee::of_invited(self.state, self.cache, user) {
            self.add_rules(&mut powers, &invited, "invited", &[])?;
        }
        for way in ways.iter().map(|way| &way.object).filter(|way| has_policies(way)) {
            let own = credential::state_of(self.state, way).policies(self.state, self.cache, way, None, None);
            self.add_rules(&mut powers, &grantee, way.uid(), &own.policies)?;
        }
        Ok(powers)
    }

    /// Adds what the rules allow a Session that has the policies `own`.
    fn add_rules(
        &mut self,
        powers: &mut Powers,
        grantee: &Grantee,
        way: &str,
        own: &[Arc<Policy>],
    ) -> Result<(), TooMuchWork> {
        let api = self.api.clone();
        let policies: Vec<&Policy> =
            own.iter().chain(&grantee.policies).chain(&api.policies).map(Arc::as_ref).collect();

        // Most Users are ruled out for all methods of a package at once.
        let mut is_possible = false;
        for method in [APPLY, READ] {
            let call = OwnedRequest::default().calling(method);
            let traced = self.trace(&policies, grantee, &call, &["grpc.method"])?;
            is_possible |= traced.effect != Some(Effect::Deny);
            traced.steps.iter().for_each(|step| powers.note(way, step));
        }
        if is_possible {
            for call in CALLS.iter() {
                if powers.administers {
                    break;
                }
                powers.administers = self.trace(&policies, grantee, call, &[])?.effect != Some(Effect::Deny);
            }
        }
        Ok(())
    }

    fn trace<'p>(
        &mut self,
        policies: &[&'p Policy],
        grantee: &Grantee,
        call: &OwnedRequest,
        also_unknown: &[&'static str],
    ) -> Result<Trace<'p>, TooMuchWork> {
        self.spend()?;
        let unknown = Unknown::new([UNKNOWN, UNKNOWN_CALL, UNKNOWN_CONTENT, also_unknown].concat());
        let context = Context { request: Some(call), unknown: Some(&unknown), ..grantee.context(&self.api, self.now) };
        Ok(trace(policies, &context))
    }
}

/// Whether this Credential or Session has its User's roles. Any other resource has.
pub fn has_roles(state: &State, way: &Object) -> bool {
    let is_without = |key: &Object| credential::state_of(state, key).is_without_roles;
    let mut made_by = way.owners().filter_map(|uid| state.row(Kind::Credential, uid));
    !is_without(way) && !made_by.any(|key| is_without(&key.read().object))
}

/// Whether a User's Groups or attributes may decide if it can log in, or needs a second factor.
fn logins_read_users(state: &State) -> bool {
    let mut rules = Vec::new();
    if let Some(block) = settings(state).and_then(|spec| spec.authenticator.as_ref()) {
        rules.extend(block.registration_enforcement_rules.iter().map(Message::encode_to_vec));
        rules.extend(block.authentication_enforcement_rules.iter().map(Message::encode_to_vec));
        rules.extend(block.post_authentication_rules.iter().map(Message::encode_to_vec));
    }
    for provider in state.list(Kind::IdentityProvider) {
        if let Object::IdentityProvider(IdentityProvider { spec: Some(spec), .. }) = &provider.object {
            rules.extend(spec.post_authentication_rules.iter().map(Message::encode_to_vec));
        }
    }

    let reads_user =
        |rule: &Vec<u8>| ["user", "groups"].iter().any(|part| memmem::find(rule, part.as_bytes()).is_some());
    rules.iter().any(reads_user)
}

fn roles_in_teams(state: &State, user: &Arc<Stored>) -> BTreeSet<(String, Role)> {
    let name = user.object.name();
    let groups = groups_of(state, user);
    let terms = groups.iter().map(|group| Term::TeamGroup(group)).chain([Term::TeamUser(name)]);

    let mut roles = BTreeSet::new();
    for team in terms.flat_map(|term| state.teams_with(term)) {
        for (role, list) in team.roles() {
            if list.users.iter().any(|user| user == name) || list.groups.iter().any(|group| groups.contains(group)) {
                roles.insert((team.name.to_owned(), role));
            }
        }
    }
    roles
}
