//! The grants of one holder after another.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Instant,
};

use octelium_actors::{
    last_uses::uid,
    reach::{Caller, Late, Limit, Query, Reach, Reached},
    router::{Access, Choice, Route},
    sessions::{Gate, SessionEntry, UserEntry, gate, scope},
};
use octelium_api::{
    Kind,
    control::AccessGrant,
    core::{namespace::spec::team::Members, session::status::Type},
    login::Assurance,
    name::API_SERVICE,
    team::Role,
};
use octelium_policy::{Effect, Origin, Outlook, Policy};

use super::{
    Compiled,
    providers::{self, Provider},
    selection::{ANYONE, OTHERS, Selection},
    uses::Basis,
    ways::{self, Way},
    words::{Words, Writer},
};

/// The most that one holder's grants take, and all distinct words. More ends a review as its deadline does.
const BYTES_MAX: usize = 64 << 20;
/// About what a Service takes in a grant and in its message.
const SERVICE_BYTES: usize = 96;

pub struct Review<'a> {
    pub targets: Vec<Target>,
    /// Whether [`Reached::digest`] is wanted.
    pub with_digests: bool,
    compiled: &'a Compiled,
    selection: &'a Selection,
    reach: Reach,
    /// The place of the control API among the targets.
    api: Option<usize>,
    /// By [`Reached::outlook`], and the reverse.
    words: Vec<Words>,
    numbers: HashMap<Words, usize>,
    words_bytes: usize,
}

pub struct Target {
    pub route: Arc<Route>,
    /// Whether an MCP Service has its operations as tools.
    pub has_tools: bool,
    /// Whether it is reviewed whole. Of another Service, a team's review has only the share.
    is_own: bool,
}

/// What a Service's gates ask of a caller, besides a valid Session.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Entrance {
    Any,
    Client,
    ClientOrTool,
    Tool,
}

/// Services that are reached for the same reason.
pub struct Grant {
    pub through: String,
    pub words: Words,
    pub reached: Vec<Reached>,
    /// Whether it stands beside what the rules give at the same Services, as a role does.
    pub is_extra: bool,
    pub basis: Basis,
}

impl<'a> Review<'a> {
    pub fn new(compiled: &'a Compiled, selection: &'a Selection, deadline: Instant) -> Result<Self, Late> {
        let (routes, behind_tools) = (selection.routes(compiled), behind_tools(compiled));
        let target = |route: &Arc<Route>| Target {
            route: route.clone(),
            has_tools: behind_tools.contains(route.reference.name.as_str()),
            is_own: selection.has_team(&route.namespace.name),
        };
        Ok(Self {
            targets: routes.iter().map(target).collect(),
            with_digests: false,
            compiled,
            selection,
            reach: Reach::new(&routes, deadline)?,
            api: routes.iter().position(|route| route.reference.name == API_SERVICE),
            words: Vec::new(),
            numbers: HashMap::new(),
            words_bytes: 0,
        })
    }

    pub fn message(&self, grant: &Grant, reached: &[Reached]) -> AccessGrant {
        let services = reached.iter().map(|it| self.targets[it.target].route.reference.name.clone()).collect();
        let Words { rule, condition, .. } = grant.words.clone();
        AccessGrant { services, through: grant.through.clone(), rule, condition, last_uses: Vec::new() }
    }

    /// Those of the holder with this name at these targets, which are in order.
    pub fn grants(&mut self, holder: &str, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let compiled = self.compiled;
        match (holder, compiled.users.user(holder)) {
            (ANYONE, _) => self.of_anyone(targets),
            (OTHERS, _) => self.of_others(targets),
            (_, Some(user)) if user.standing.is_good() || self.selection.user.is_some() => self.of_user(user, targets),
            _ => Provider::of(&compiled.state, holder).map_or(Ok(Vec::new()), |it| self.of_provider(&it, targets)),
        }
    }

    fn of_anyone(&mut self, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let (caller, with_rules) = (self.reach.caller(None, None), self.own(targets, Access::AnonymousWithPolicy));
        let mut reached = self.find(&caller, Query { targets: &with_rules, ..Query::default() })?;
        let words = Words { rule: "isAnonymous".to_owned(), condition: String::new(), is_abridged: false };
        let outlook = number(&mut self.words, &mut self.numbers, words);
        reached.extend(self.own(targets, Access::Anonymous).into_iter().map(|target| Reached {
            target,
            outlook,
            digest: 0,
        }));
        Ok(self.grouped("", None, reached))
    }

    fn of_others(&mut self, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let (caller, targets) = (self.reach.caller(None, Some("user")), self.own(targets, Access::Session));
        let reached = self.find(&caller, Query { targets: &targets, ..Query::default() })?;
        let mut grants = self.grouped("", None, reached);
        let (rule, condition) = ("their own Policies".to_owned(), "an administrator has granted it".to_owned());
        grants
            .extend((!targets.is_empty()).then(|| extra("", Words { rule, condition, is_abridged: false }, &targets)));
        Ok(grants)
    }

    fn of_user(&mut self, user: &UserEntry, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let caller = self.reach.caller(Some(user), None);
        let whole = self.whole(user, targets);
        let query = Query { targets: &whole, policies: &user.policies, ..Query::default() };
        let reached = self.find(&caller, query)?;
        let (mut through_ways, mut bytes) = (Vec::new(), 0);
        for Way { through, basis, policies, session, has_roles, is_root } in
            ways::of(self.compiled, self.selection, user)
        {
            let mut added = self.find(&caller, Query { added: &policies, is_root, ..query })?;
            added.retain(|it| self.adds_to(&reached, it) && (has_roles || Some(it.target) != self.api));
            let added = self.grouped(&through, session.as_deref(), added);
            bytes += added.iter().map(|grant| grant.words.bytes() + grant.reached.len() * SERVICE_BYTES).sum::<usize>();
            if bytes > BYTES_MAX {
                return Err(Late);
            }
            through_ways.extend(added.into_iter().map(|grant| Grant { basis: basis.clone(), ..grant }));
        }
        let mut grants = self.grouped("", None, reached);
        grants.extend(self.in_teams("", user, &caller, targets)?);
        grants.extend(through_ways);
        Ok(grants)
    }

    fn of_provider(&mut self, provider: &Provider<'_>, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let mut open = self.own(targets, Access::Session);
        let (whole, mut grants, mut without_groups) = (open.clone(), Vec::new(), Vec::new());
        let groups: Vec<_> = provider.groups.iter().copied().collect();
        for group in [None].into_iter().chain(groups.iter().copied().map(Some)) {
            let Some(user) = providers::newcomer(self.compiled, group.as_slice()) else { continue };
            let caller = self.reach.caller(Some(&user), Some("profile"));
            let mut reached =
                self.find(&caller, Query { targets: &whole, policies: &user.policies, ..Query::default() })?;
            reached.retain(|it| self.adds_to(&without_groups, it));
            if group.is_none() {
                without_groups.clone_from(&reached);
                reached.retain(|_| provider.creates_users);
            }
            open.retain(|target| reached.binary_search_by_key(target, |it| it.target).is_err());
            let through = group.map(|group| format!("Group {group}")).unwrap_or_default();
            let of_teams = self.in_teams(&through, &user, &caller, targets)?;
            let condition = provider.condition(self.selection, group);
            for mut grant in self.grouped(&through, None, reached).into_iter().chain(of_teams) {
                grant.words.require(&condition);
                grants.push(grant);
            }
        }
        // A rule may want several Groups, or one together with what only an existing User has.
        let Some(user) = providers::newcomer(self.compiled, &groups).filter(|_| !groups.is_empty()) else {
            return Ok(grants);
        };
        let policies = [user.policies.clone(), provider.policies_that_ask(self.compiled)].concat();
        // Nobody needs to have all of these policies, so none of them denies for sure.
        let optional: HashSet<_> = policies.iter().map(Arc::as_ptr).collect();
        let limit: Limit<'_> =
            &|policy: &Policy| optional.contains(&std::ptr::from_ref(policy)).then_some(Effect::Allow);
        let caller = self.reach.caller(None, Some("user"));
        let mut reached =
            self.find(&caller, Query { targets: &open, policies: &policies, limit: Some(limit), ..Query::default() })?;
        reached.retain(|it| {
            let words = &self.words[it.outlook];
            // What is cut off or withheld may name one too.
            provider.is_named_in(&words.condition) || words.is_abridged
        });
        grants.extend(self.grouped("its Groups", None, reached));
        Ok(grants)
    }

    /// The User's roles, and in a team's review the shares of a member.
    fn in_teams(
        &mut self,
        through: &str,
        user: &UserEntry,
        caller: &Caller,
        targets: &[usize],
    ) -> Result<Vec<Grant>, Late> {
        let (compiled, selection) = (self.compiled, self.selection);
        let (teams, mut grants) = (selection.teams_of(&compiled.state, user), Vec::new());
        if selection.teams.is_some() && !teams.is_empty() && user.team().is_none() {
            // What else lets them in there is their other work.
            let limit: Limit<'_> = &|policy: &Policy| match &**policy.origin() {
                Origin::Inline { owner, .. } if teams.values().any(|team| team.uid == owner.uid) => None,
                _ => Some(Effect::Deny),
            };
            let shared = self.among(targets, |target| !target.is_own && target.route.access == Access::Session);
            let reached = self.find(
                caller,
                Query { targets: &shared, policies: &user.policies, limit: Some(limit), ..Query::default() },
            )?;
            grants = self.grouped(through, None, reached);
            for grant in &mut grants {
                grant.basis.through = teams.values().map(|team| uid(team.uid)).collect();
            }
        }
        let Some(api) = self.api.filter(|api| targets.binary_search(api).is_ok()) else { return Ok(grants) };
        let lists = |list: &Members| {
            list.users.contains(&user.reference.name)
                || user.group_names().any(|own| list.groups.iter().any(|it| it == own))
        };
        for team in teams.values().filter(|team| !team.is_locked) {
            let (role, act) = match team.roles().filter(|(_, list)| lists(list)).map(|(role, _)| role).max() {
                Some(Role::Owner) => ("owner", "is about"),
                Some(Role::Viewer) => ("viewer", "only reads"),
                None => continue,
            };
            if !self.reach.is_denied(caller, &user.policies, api) {
                let (rule, condition) =
                    (format!("{role} of team {}", team.name), format!("it {act} the team's resources"));
                let basis =
                    compiled.state.get(Kind::Namespace, team.uid).map(|it| Basis::of(&it.object)).unwrap_or_default();
                let words = Words { rule, condition, is_abridged: false };
                grants.push(Grant { basis, ..extra(through, words, &[api]) });
            }
        }
        Ok(grants)
    }

    fn among(&self, targets: &[usize], is_wanted: impl Fn(&Target) -> bool) -> Vec<usize> {
        targets.iter().copied().filter(|at| is_wanted(&self.targets[*at])).collect()
    }

    fn own(&self, targets: &[usize], access: Access) -> Vec<usize> {
        self.among(targets, |target| target.is_own && target.route.access == access)
    }

    /// The targets at which all of a User's rules count. No rule lets a team's User administer.
    fn whole(&self, user: &UserEntry, targets: &[usize]) -> Vec<usize> {
        let Some(team) = user.team() else { return self.own(targets, Access::Session) };
        let is_selected = self.selection.has_team(team);
        self.among(targets, |Target { route, is_own, .. }| {
            (is_selected || *is_own) && route.access == Access::Session && route.reference.name != API_SERVICE
        })
    }

    fn find(&mut self, caller: &Caller, query: Query<'_>) -> Result<Vec<Reached>, Late> {
        let Self { reach, words, numbers, compiled, selection, with_digests, .. } = self;
        let known = words.len();
        let found = reach.find(caller, Query { with_digests: *with_digests, ..query }, &mut |outlook: &Outlook<'_>| {
            number(words, numbers, Writer { outlook, state: &compiled.state, selection }.words())
        });
        self.words_bytes += self.words[known..].iter().map(Words::bytes).sum::<usize>();
        if self.words_bytes > BYTES_MAX { Err(Late) } else { found }
    }

    /// Whether it may allow more than what is `known` does.
    fn adds_to(&self, known: &[Reached], reached: &Reached) -> bool {
        let Ok(at) = known.binary_search_by_key(&reached.target, |it| it.target) else { return true };
        known[at].outlook != reached.outlook && !self.words[known[at].outlook].condition.is_empty()
    }

    /// Adds what the gates ask, and joins Services with the same words.
    fn grouped(&self, through: &str, session: Option<&SessionEntry>, reached: Vec<Reached>) -> Vec<Grant> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for one in reached {
            let target = &self.targets[one.target];
            let Some(entrance) = target.entrance(session) else { continue };
            let needs_proof = target.route.access == Access::Session && target.route.assurance() != Assurance::ANY;
            groups.entry((one.outlook, entrance, needs_proof)).or_default().push(one);
        }
        let grants = groups.into_iter().map(|((outlook, entrance, needs_proof), reached)| {
            let entrance = match entrance {
                Entrance::Any => "",
                Entrance::Client => "the Session is of type CLIENT",
                Entrance::ClientOrTool => "the Session is of type CLIENT or calls it as an MCP tool",
                Entrance::Tool => "it is called as an MCP tool",
            };
            let mut words = self.words[outlook].clone();
            words.require(if needs_proof { "the log-in meets minAAL and maxAge" } else { "" });
            words.require(entrance);
            Grant { through: through.to_owned(), words, reached, is_extra: false, basis: Basis::default() }
        });
        let mut grants: Vec<_> = grants.collect();
        grants.sort_unstable_by_key(|grant| grant.reached[0].target);
        grants
    }
}

impl Target {
    /// `None` if a gate is closed for this Session.
    fn entrance(&self, session: Option<&SessionEntry>) -> Option<Entrance> {
        let Route { is_public, access, reference, .. } = &*self.route;
        let Some(session) = session else {
            return Some(match self.has_tools {
                _ if *is_public || *access != Access::Session => Entrance::Any,
                true => Entrance::ClientOrTool,
                false => Entrance::Client,
            });
        };
        // Its holder can show a second factor, and a User who has left is only asked about by name.
        if gate::closed_beside_factors(session)
            .is_some_and(|gate| !matches!(gate, Gate::UserLocked | Gate::UserDeactivated))
        {
            return None;
        }
        // Scopes at the control API depend on the method.
        let is_in_scope = reference.name == API_SERVICE || scope::reaches(&session.scopes, &reference.name, None);
        if is_in_scope && (*is_public || session.kind == Type::Client) {
            Some(Entrance::Any)
        } else {
            self.has_tools.then_some(Entrance::Tool)
        }
    }
}

fn number(all: &mut Vec<Words>, numbers: &mut HashMap<Words, usize>, words: Words) -> usize {
    *numbers.entry(words).or_insert_with_key(|words| {
        all.push(words.clone());
        all.len() - 1
    })
}

fn extra(through: &str, words: Words, targets: &[usize]) -> Grant {
    let reached = targets.iter().map(|&target| Reached { target, outlook: 0, digest: 0 }).collect();
    Grant { through: through.to_owned(), words, reached, is_extra: true, basis: Basis::default() }
}

/// The names of the Services whose operations are an MCP Service's tools.
fn behind_tools(compiled: &Compiled) -> HashSet<&str> {
    let configs = compiled.routes.all().filter(|route| route.mcp.is_some()).flat_map(|route| {
        let chosen = route
            .rules
            .iter()
            .filter_map(|rule| if let Choice::Named(config) = &rule.choice { config.as_ref() } else { None });
        route.config.iter().chain(chosen)
    });
    let servers = configs.filter_map(|config| config.servers.as_ref()).flat_map(|servers| &servers.all);
    servers.filter_map(|server| server.service.as_deref()).collect()
}
