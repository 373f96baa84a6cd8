//! The grants of one holder after another.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Instant,
};

use octelium_actors::{
    last_uses::uid,
    reach::{Caller, Late, Limit, Query, Reach, Reached},
    router::{Access, Route},
    sessions::{Gate, UserEntry, gate, limits, scope},
};
use octelium_api::{
    Kind,
    control::AccessGrant,
    core::{namespace::spec::team::Members, service::Spec, session::status::Type},
    login::Assurance,
    long_form::routes,
    name::API_SERVICE,
    team::Role,
};
use octelium_policy::{Context, Effect, Origin, Outlook, Policy};

use super::{
    Compiled,
    models::{CacheKey, Models, Names},
    providers::{self, Provider},
    selection::{ANYONE, OTHERS, Selection},
    uses::Basis,
    ways::{self, Way},
    words::{Words, Writer, listed},
};
use crate::change::rules::service_spec;

/// The most that one holder's grants take, and all distinct words. More ends a review as its deadline does.
const BYTES_MAX: usize = 64 << 20;
/// About what a Service takes in a grant and in its message.
const SERVICE_BYTES: usize = 96;
/// The number of an outlook that allows no request after all.
const NEVER: usize = usize::MAX;

pub struct Review<'a> {
    pub targets: Vec<Target>,
    pub compiled: &'a Compiled,
    pub selection: &'a Selection,
    pub reach: Reach,
    /// The place of the control API among the targets.
    pub api: Option<usize>,
    /// By [`Reached::outlook`], and the reverse.
    pub words: Vec<Words>,
    numbers: HashMap<Words, usize>,
    /// By [`Reached::models`].
    pub models: Vec<Models>,
    pub by_model: HashMap<CacheKey, Option<Reached>>,
    /// What all of those take.
    bytes: usize,
    deadline: Instant,
}

pub struct Target {
    pub route: Arc<Route>,
    /// Set if it serves models, and the reader may get it.
    pub names: Option<Names>,
    /// The MCP Services that have its operations as tools.
    tools_at: Vec<Arc<Route>>,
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
#[derive(Default)]
pub struct Grant {
    pub through: String,
    /// As in [`Way`].
    pub key: Option<String>,
    pub is_whole: bool,
    pub words: Words,
    /// The part of them that doesn't come from rules.
    pub gates: Words,
    pub reached: Vec<Reached>,
    /// Whether it stands beside what the rules give at the same Services, as a role does.
    pub is_extra: bool,
    pub basis: Basis,
}

impl<'a> Review<'a> {
    pub fn new(
        compiled: &'a Compiled,
        selection: &'a Selection,
        routes: &[Arc<Route>],
        deadline: Instant,
    ) -> Result<Self, Late> {
        let mut tools_at = HashMap::<_, Vec<_>>::new();
        for route in compiled.routes.with_services_as_tools.iter().filter_map(|name| compiled.service(name)) {
            route.services_as_tools().for_each(|service| tools_at.entry(service).or_default().push(route.clone()));
        }

        let shows_models = |route: &Route| route.llm.is_some() && selection.may_get(&route.service.stored().object);
        let target = |route: &Arc<Route>| Target {
            route: route.clone(),
            names: shows_models(route).then(|| Names::of(route, selection.model.as_deref())),
            tools_at: tools_at.remove(route.reference.name.as_str()).unwrap_or_default(),
            is_own: selection.has_team(&route.namespace.name),
        };
        Ok(Self {
            targets: routes.iter().map(target).collect(),
            compiled,
            selection,
            reach: Reach::new(routes, deadline)?,
            api: routes.iter().position(|route| route.reference.name == API_SERVICE),
            words: Vec::new(),
            numbers: HashMap::new(),
            models: Vec::new(),
            by_model: HashMap::new(),
            bytes: 0,
            deadline,
        })
    }

    pub fn message(&self, grant: &Grant, reached: &[Reached]) -> AccessGrant {
        let services = reached.iter().map(|it| self.targets[it.target].route.reference.name.clone()).collect();
        AccessGrant { services, through: grant.through.clone(), ..grant.words.message() }
    }

    /// Those of the holder with this name at these targets, which are in order.
    pub fn grants(&mut self, holder: &str, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let compiled = self.compiled;
        match (holder, compiled.user(holder)) {
            _ if targets.is_empty() => Ok(Vec::new()),
            (ANYONE, _) => self.of_anyone(targets),
            (OTHERS, _) => self.of_others(targets),
            (_, Some(user)) if user.standing.is_good() || self.selection.user.is_some() => self.of_user(&user, targets),
            _ => Provider::of(&compiled.state, holder).map_or(Ok(Vec::new()), |it| self.of_provider(&it, targets)),
        }
    }

    fn of_anyone(&mut self, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let caller = self.reach.caller(None, None);
        let with_rules = self.own(targets, Access::AnonymousWithPolicy);
        let query = Query { targets: &with_rules, ..Query::default() };
        let mut reached = self.find(&caller, query)?;

        let outlook = self.number(Words::new("isAnonymous", ""));
        let open = self.own(targets, Access::Anonymous).into_iter();
        reached.extend(open.map(|target| Reached { target, outlook, ..Reached::default() }));
        let mut grants = self.grouped(&caller, query, &Way::default(), &reached)?;
        grants.extend(self.of_anonymous_routes(targets)?);
        Ok(grants)
    }

    /// Asks the rules of the Services' anonymous variants, which are no targets of their own.
    fn of_anonymous_routes(&mut self, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let variant = |at: usize| Some((at, self.targets[at].route.anonymous_variants().next()?.clone()));
        let (places, variants): (Vec<_>, Vec<_>) =
            self.own(targets, Access::Session).into_iter().filter_map(variant).unzip();

        let of_targets = std::mem::replace(&mut self.reach, Reach::new(&variants, self.deadline)?);
        let caller = self.reach.caller(None, None);
        let found = self.find(&caller, Query { targets: &Vec::from_iter(0..variants.len()), ..Query::default() });
        self.reach = of_targets;

        let grant = |reached: Reached| {
            let service = &variants[reached.target].service.stored().object;
            let paths = service_spec(service).map(anonymous_paths).unwrap_or_default();
            let mut words = Words { rule: "isAnonymous".to_owned(), ..self.words[reached.outlook].clone() };
            words.limit(if self.selection.may_get(service) { &paths } else { "only some routes" });

            // The words may be cut off, and a comparison must still see a new path.
            let digest = BuildHasherDefault::<DefaultHasher>::default().hash_one((reached.digest, &paths));
            Grant {
                words,
                reached: vec![Reached { target: places[reached.target], digest, ..reached }],
                ..Grant::default()
            }
        };
        Ok(found?.into_iter().map(grant).collect())
    }

    fn of_others(&mut self, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let (caller, targets) = (self.reach.caller(None, Some("user")), self.own(targets, Access::Session));
        let query = Query { targets: &targets, ..Query::default() };
        let reached = self.find(&caller, query)?;
        let mut grants = self.grouped(&caller, query, &Way::default(), &reached)?;

        let words = Words::new("their own Policies", "an administrator has granted it");
        grants.extend((!targets.is_empty()).then(|| extra(&Way::default(), words, &targets)));
        Ok(grants)
    }

    fn of_user(&mut self, user: &UserEntry, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let caller = self.reach.caller(Some(user), None);
        let whole = self.whole(user, targets);
        let query = Query { targets: &whole, policies: &user.policies, ..Query::default() };
        let reached = self.find(&caller, query)?;
        let any = Way::default();
        let mut grants = self.grouped(&caller, query, &any, &reached)?;
        grants.extend(self.shares(&any, user, &caller, targets)?);
        grants.extend(self.roles(&any, user, &caller, targets));

        let mut bytes = 0;
        for way in ways::of(self.compiled, self.selection, user) {
            let added = self.of_way(&caller, query, &way, &reached)?;
            bytes += added.iter().map(|grant| grant.words.bytes() + grant.reached.len() * SERVICE_BYTES).sum::<usize>();
            if bytes > BYTES_MAX {
                return Err(Late);
            }
            grants.extend(added);
            if way.is_whole && !way.is_without_roles {
                grants.extend(self.roles(&way, user, &caller, targets));
            }
        }
        Ok(grants)
    }

    /// `of_user` is what `query` has found.
    fn of_way(
        &mut self,
        caller: &Caller,
        query: Query<'_>,
        way: &Way,
        of_user: &[Reached],
    ) -> Result<Vec<Grant>, Late> {
        let targets = self.among(query.targets, |target| target.entrance(way).is_some());
        if targets.is_empty() {
            return Ok(Vec::new());
        }
        let query = Query { targets: &targets, added: &way.policies, is_root: way.is_root, ..query };

        let mut added = if way.policies.is_empty() { Vec::new() } else { self.find(caller, query)? };
        added.retain(|it| self.adds_to(of_user, it));
        let mut grants = self.grouped(caller, query, way, &added)?;
        grants.iter_mut().for_each(|grant| grant.basis = way.basis.clone());

        // Elsewhere its User's rules allow its requests, so the uses are the User's.
        if way.is_whole && added.len() < targets.len() {
            let mut rest = targets.clone();
            rest.retain(|target| added.binary_search_by_key(target, |it| it.target).is_err());
            let query = Query { targets: &rest, is_whole: true, ..query };
            let reached = self.find(caller, query)?;
            grants.extend(self.grouped(caller, query, way, &reached)?);
        }
        Ok(grants)
    }

    fn of_provider(&mut self, provider: &Provider<'_>, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        let mut open = self.own(targets, Access::Session);
        let (whole, mut grants, mut without_groups) = (open.clone(), Vec::new(), Vec::new());
        let groups: Vec<_> = provider.groups.iter().copied().collect();
        for group in [None].into_iter().chain(groups.iter().copied().map(Some)) {
            let Some(user) = providers::newcomer(self.compiled, group.as_slice()) else { continue };
            let caller = self.reach.caller(Some(&user), Some("profile"));
            let query = Query { targets: &whole, policies: &user.policies, ..Query::default() };
            let mut reached = self.find(&caller, query)?;
            reached.retain(|it| self.adds_to(&without_groups, it));
            if group.is_none() {
                without_groups.clone_from(&reached);
                reached.retain(|_| provider.creates_users);
            }
            open.retain(|target| reached.binary_search_by_key(target, |it| it.target).is_err());
            let through = group.map(|group| format!("Group {group}")).unwrap_or_default();
            let way = Way { through, ..Way::default() };
            let mut of_teams = self.shares(&way, &user, &caller, targets)?;
            of_teams.extend(self.roles(&way, &user, &caller, targets));
            let condition = provider.condition(self.selection, group);
            for mut grant in self.grouped(&caller, query, &way, &reached)?.into_iter().chain(of_teams) {
                grant.words.require(&condition);
                grant.words.has_code |= !condition.is_empty();
                grant.gates.require(&condition);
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
        let query = Query { targets: &open, policies: &policies, limit: Some(limit), ..Query::default() };
        let mut reached = self.find(&caller, query)?;
        reached.retain(|it| {
            let words = &self.words[it.outlook];
            // What is cut off or withheld may name one too.
            provider.is_named_in(&words.condition) || words.is_abridged
        });
        let way = Way { through: "its Groups".to_owned(), ..Way::default() };
        grants.extend(self.grouped(&caller, query, &way, &reached)?);
        Ok(grants)
    }

    /// In a team's review, those of a member.
    fn shares(&mut self, way: &Way, user: &UserEntry, caller: &Caller, targets: &[usize]) -> Result<Vec<Grant>, Late> {
        if self.selection.teams.is_none() || user.team().is_some() {
            return Ok(Vec::new());
        }
        let teams = self.selection.teams_of(&self.compiled.state, user);
        // What else lets them in there is their other work.
        let limit: Limit<'_> = &|policy: &Policy| match &**policy.origin() {
            Origin::Inline { owner, .. } if teams.values().any(|team| team.uid == owner.uid) => None,
            _ => Some(Effect::Deny),
        };
        let shared = self.among(targets, |it| !teams.is_empty() && !it.is_own && it.route.access == Access::Session);
        let query = Query { targets: &shared, policies: &user.policies, limit: Some(limit), ..Query::default() };

        let reached = self.find(caller, query)?;
        let mut grants = self.grouped(caller, query, way, &reached)?;
        for grant in &mut grants {
            grant.basis.through = teams.values().map(|team| uid(team.uid)).collect();
        }
        Ok(grants)
    }

    fn roles(&self, way: &Way, user: &UserEntry, caller: &Caller, targets: &[usize]) -> Vec<Grant> {
        let Some(api) = self.api.filter(|api| targets.binary_search(api).is_ok()) else { return Vec::new() };
        let mut teams = self.selection.teams_of(&self.compiled.state, user);
        teams.retain(|name, _| way.credential.team.is_empty() || **name == *way.credential.team);
        let policies = [&user.policies[..], &way.policies].concat();
        let lists = |list: &Members| {
            list.users.contains(&user.reference.name)
                || user.group_names().any(|own| list.groups.iter().any(|it| it == own))
        };

        let mut grants = Vec::new();
        for team in teams.values().filter(|team| !team.is_locked) {
            let (role, act) = match team.roles().filter(|(_, list)| lists(list)).map(|(role, _)| role).max() {
                Some(Role::Owner) => ("owner", "is about"),
                Some(Role::Viewer) => ("viewer", "only reads"),
                None => continue,
            };
            if !self.reach.is_denied(caller, &policies, api) {
                let words =
                    Words::new(&format!("{role} of team {}", team.name), &format!("it {act} the team's resources"));
                let basis = self.compiled.state.get(Kind::Namespace, team.uid).map(|it| Basis::of(&it.object));
                grants.push(Grant { basis: basis.unwrap_or_default(), ..extra(way, words, &[api]) });
            }
        }
        grants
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

    pub fn find(&mut self, caller: &Caller, query: Query<'_>) -> Result<Vec<Reached>, Late> {
        let Self { reach, words, numbers, compiled, selection, .. } = self;
        let known = words.len();
        let query = Query { with_digests: compiled.touched.is_some(), ..query };
        let mut found = reach.find(caller, query, &mut |outlook: &Outlook<'_>| {
            let writer = Writer {
                outlook,
                state: &compiled.state,
                selection,
                unknown: caller.part,
                has_model: query.model.is_some(),
            };
            writer.words().map_or(NEVER, |written| number(words, numbers, written))
        })?;

        found.retain(|it| it.outlook != NEVER);
        self.spend(self.words[known..].iter().map(Words::bytes).sum())?;
        Ok(found)
    }

    pub fn number(&mut self, words: Words) -> usize {
        number(&mut self.words, &mut self.numbers, words)
    }

    pub fn spend(&mut self, bytes: usize) -> Result<(), Late> {
        self.bytes += bytes;
        if self.bytes > BYTES_MAX { Err(Late) } else { Ok(()) }
    }

    /// Whether it may allow more than what is `known` does.
    fn adds_to(&self, known: &[Reached], reached: &Reached) -> bool {
        let Ok(at) = known.binary_search_by_key(&reached.target, |it| it.target) else { return true };
        known[at].outlook != reached.outlook && !self.words[known[at].outlook].is_always()
    }

    /// Adds the models and what the gates ask to what `query` has found, and joins Services with the same words.
    fn grouped(
        &mut self,
        caller: &Caller,
        query: Query<'_>,
        way: &Way,
        reached: &[Reached],
    ) -> Result<Vec<Grant>, Late> {
        let scope = way.scope();
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for one in self.with_models(caller, query, way, reached)? {
            let target = &self.targets[one.target];
            let Some(entrance) = target.entrance(way) else { continue };
            let needs_proof = target.route.access == Access::Session && target.route.assurance() != Assurance::ANY;
            let has_tools = (target.route.mcp.is_some() || entrance == Entrance::Tool) && !scope.tools.is_empty();
            let is_narrowed = has_tools || way.is_hidden && target.route.llm.is_some() && !scope.models.is_empty();
            groups.entry((one.outlook, entrance, needs_proof, is_narrowed)).or_default().push(one);
        }

        let grants = groups.into_iter().map(|((outlook, entrance, needs_proof, is_narrowed), reached)| {
            let entrance = match entrance {
                Entrance::Any => "",
                Entrance::Client => "the Session is of type CLIENT",
                Entrance::ClientOrTool => "the Session is of type CLIENT or calls it as an MCP tool",
                Entrance::Tool => "it is called as an MCP tool",
            };
            let mut gates = Words::new("", if needs_proof { "the log-in meets minAAL and maxAge" } else { "" });
            gates.require(entrance);
            match is_narrowed {
                true if way.is_hidden => gates.limit("only within its scope"),
                true => gates.limit(&format!("only {}", listed("tool", scope.tools))),
                false => {}
            }
            Grant { words: self.words[outlook].behind(&gates), gates, reached, ..Grant::through(way) }
        });
        let mut grants: Vec<_> = grants.collect();
        grants.sort_unstable_by_key(|grant| grant.reached[0].target);
        Ok(grants)
    }
}

impl Grant {
    fn through(way: &Way) -> Self {
        Self { through: way.through.clone(), key: way.key.clone(), is_whole: way.is_whole, ..Self::default() }
    }
}

impl Target {
    /// `None` if a gate or the scope is closed for this way in.
    fn entrance(&self, way: &Way) -> Option<Entrance> {
        let Route { is_public, access, reference, .. } = &*self.route;
        let is_within = |route: &Route| {
            way.credential.scope.is_none() || limits::beyond(way.scope(), true, route, &Context::default()).is_none()
        };
        let has_tools = self.tools_at.iter().any(|route| is_within(route));
        let is_open = match reference.name.as_str() {
            // No rule lets a key for one team administer.
            API_SERVICE => !way.is_without_roles && way.credential.team.is_empty(),
            _ => is_within(&self.route),
        };

        let Some(session) = &way.session else {
            return match has_tools {
                _ if !is_open => has_tools.then_some(Entrance::Tool),
                _ if *is_public || *access != Access::Session => Some(Entrance::Any),
                true => Some(Entrance::ClientOrTool),
                false => Some(Entrance::Client),
            };
        };
        // Its holder can show a second factor, and a User who has left is only asked about by name.
        if gate::closed_beside_factors(session)
            .is_some_and(|gate| !matches!(gate, Gate::UserLocked | Gate::UserDeactivated))
        {
            return None;
        }
        // Scopes at the control API depend on the method.
        let is_in_scope = reference.name == API_SERVICE || scope::reaches(&session.scopes, &reference.name, None);
        if is_open && is_in_scope && (*is_public || session.kind == Type::Client) {
            Some(Entrance::Any)
        } else {
            has_tools.then_some(Entrance::Tool)
        }
    }
}

/// Like `only under /docs but not /docs/drafts, under /hook`.
fn anonymous_paths(spec: &Spec) -> String {
    let mut all = Vec::new();
    for route in routes::anonymous(spec) {
        let inner = Vec::from_iter(routes::protected_under(spec, route).map(|inner| inner.path.as_str())).join(" or ");
        let but = if inner.is_empty() { "" } else { " but not " };
        let credential = if route.with_upstream_auth { " with the upstream's credential" } else { "" };
        all.push(format!("under {}{but}{inner}{credential}", route.path));
    }
    all.sort_unstable();
    format!("only {}", all.join(", "))
}

fn number(all: &mut Vec<Words>, numbers: &mut HashMap<Words, usize>, words: Words) -> usize {
    *numbers.entry(words).or_insert_with_key(|words| {
        all.push(words.clone());
        all.len() - 1
    })
}

fn extra(way: &Way, words: Words, targets: &[usize]) -> Grant {
    let reached = targets.iter().map(|&target| Reached { target, ..Reached::default() }).collect();
    Grant { words, reached, is_extra: true, ..Grant::through(way) }
}
