//! Finds the [`Outlook`] of one caller after another at many Services, for reviews. Gates aren't asked.
//!
//! A policy is sifted once for each Service and once for each caller. Most pairs have no ALLOW rule that both leave open, and cost
//! a few bit operations.

use std::{
    cell::{OnceCell, RefCell},
    hash::{DefaultHasher, Hash, Hasher},
    rc::Rc,
    sync::Arc,
    time::Instant,
};

use hashbrown::HashMap;
use octelium_api::{core::service::spec::Mode, name::API_SERVICE};
use octelium_policy::{Context, Effect, Grpc, Outlook, OwnedRequest, Policy, Sifted, Subject, Unknown, Value};

use crate::{
    context_of,
    router::{Access, Route, models::Resolved},
    sessions::UserEntry,
    subject::{Resource, ResourceList},
};

/// The most siftings of callers' policies that are kept, of 48 bytes each, and the most outlooks.
const SIFTED_MAX: usize = 1 << 19;
const OUTLOOKS_MAX: usize = 1 << 16;
const OF_SESSION: [&str; 3] = ["session", "device", "claims"];
const OF_API: [&str; 3] = ["api.verb", "api.name", "api.resource"];

/// The time for a review is over.
#[derive(Debug)]
pub struct Late;

/// The Services of a review, and what is known of policies at them.
pub struct Reach {
    targets: Vec<Target>,
    /// For each of their distinct policies, the rules that may match at any of them.
    open_rules: Vec<u128>,
    /// Those of the last caller.
    subjects: Rc<RefCell<Option<Rc<Subjects>>>>,
    /// Callers' policies by their address, which the entry keeps from being reused, sifted for each target.
    of_callers: HashMap<usize, (Arc<Policy>, Rc<[Sifted]>)>,
    /// The numbers that [`Outlook::identity`]s were given.
    numbers: HashMap<Vec<(usize, Option<bool>)>, usize>,
    deadline: Instant,
}

struct Target {
    route: Arc<Route>,
    /// Only its kind counts. The control API has one for each package of administrators.
    requests: Vec<OwnedRequest>,
    parts: Vec<&'static str>,
    unknown: Unknown,
    /// With the User too.
    unknown_user: Unknown,
    /// For each of the route's policies: its number among all distinct ones, and what may match here.
    policies: Vec<(usize, Sifted)>,
}

/// A User, or somebody without one, as rules see them.
pub struct Caller {
    subjects: Option<Rc<Subjects>>,
    teams: Option<Value>,
    /// What is [unknown](Unknown::new) about them.
    pub part: Option<&'static str>,
    unknown_service: Unknown,
    /// The Services' policies by their numbers.
    sifted: Vec<OnceCell<Sifted>>,
}

/// Converted anew, since a view would keep the values of all Users.
struct Subjects {
    user: Rc<Resource>,
    groups: ResourceList,
}

/// The model that requests ask for.
#[derive(Clone, Copy)]
pub struct Model<'a> {
    /// Empty for requests that name none.
    pub name: &'a str,
    /// Whether written rules know it too, and not only `allow`s. If it ends with `*`, only selectors can.
    pub is_exact: bool,
}

/// The one effect with which a policy's rules count, if not both do.
pub type Limit<'a> = &'a dyn Fn(&Policy) -> Option<Effect>;

/// What is asked about a caller.
#[derive(Clone, Copy, Default)]
pub struct Query<'a> {
    /// Their places among the routes.
    pub targets: &'a [usize],
    /// Those of the User.
    pub policies: &'a [Arc<Policy>],
    /// Those of a key or the like. If there are any, only Services at which they may allow something are found.
    pub added: &'a [Arc<Policy>],
    /// Also finds the Services at which `added` allows nothing.
    pub is_whole: bool,
    /// `None` if it is unknown.
    pub model: Option<Model<'a>>,
    /// Leaves rules out.
    pub limit: Option<Limit<'a>>,
    /// See [`crate::access::is_root`].
    pub is_root: bool,
    /// Whether [`Reached::digest`] is wanted.
    pub with_digests: bool,
}

/// A Service at which rules may allow a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Reached {
    /// Its place among the routes.
    pub target: usize,
    /// The number that its outlook was given.
    pub outlook: usize,
    /// See [`Outlook::digest`].
    pub digest: u64,
    /// At a Service with models: equal for outlooks whose policies have the same content, whoever owns them.
    pub content: u64,
    /// The number that the reviewer has given to what it has found for each model.
    pub models: Option<usize>,
}

impl Reach {
    /// # Errors
    /// After the deadline, as for all its methods.
    pub fn new(routes: &[Arc<Route>], deadline: Instant) -> Result<Self, Late> {
        let (mut targets, mut numbers) = (Vec::new(), HashMap::new());
        for route in routes {
            let mut target = Target::new(route);
            for policy in &route.policies {
                let next = numbers.len();
                let sifted = target.sift(policy, deadline)?;
                target.policies.push((*numbers.entry(Arc::as_ptr(policy)).or_insert(next), sifted));
            }
            targets.push(target);
        }

        let mut open_rules = vec![0; numbers.len()];
        for (number, sifted) in targets.iter().flat_map(|target| &target.policies) {
            open_rules[*number] |= sifted.open_rules();
        }
        let subjects = Rc::default();
        Ok(Self { targets, open_rules, subjects, of_callers: HashMap::new(), numbers: HashMap::new(), deadline })
    }

    /// A User whom both are asked about in turn is then converted once.
    pub fn share_callers(&mut self, other: &Self) {
        self.subjects = other.subjects.clone();
    }

    fn subjects_of(&self, entry: &UserEntry) -> Rc<Subjects> {
        let mut last = self.subjects.borrow_mut();
        let groups = entry.groups.stored();
        let user = match last.as_ref().filter(|last| Arc::ptr_eq(last.user.stored(), entry.user.stored())) {
            Some(last) if last.groups.stored().iter().map(Arc::as_ptr).eq(groups.iter().map(Arc::as_ptr)) => {
                return last.clone();
            }
            Some(last) => last.user.clone(),
            None => Rc::new(Resource::new(entry.user.stored().clone())),
        };
        last.insert(Rc::new(Subjects { user, groups: ResourceList::new(groups.to_vec()) })).clone()
    }

    /// `part` is what is [unknown](Unknown::new) about the User.
    pub fn caller(&self, user: Option<&UserEntry>, part: Option<&'static str>) -> Caller {
        let parts = ["request", "service", "time", "upstream"].into_iter().chain(OF_SESSION).chain(OF_API);
        Caller {
            subjects: user.map(|user| self.subjects_of(user)),
            teams: user.map(|user| user.team_names.clone()),
            part,
            unknown_service: Unknown::new(parts.chain(part).collect()),
            sifted: vec![OnceCell::new(); self.open_rules.len()],
        }
    }

    /// `number` is asked about each outlook that isn't remembered.
    ///
    /// # Errors
    /// After the deadline.
    pub fn find(
        &mut self,
        caller: &Caller,
        query: Query<'_>,
        number: &mut dyn FnMut(&Outlook<'_>) -> usize,
    ) -> Result<Vec<Reached>, Late> {
        if self.of_callers.len() * self.targets.len().max(64) > SIFTED_MAX || self.numbers.len() > OUTLOOKS_MAX {
            self.of_callers.clear();
            self.numbers.clear();
        }
        let added = self.sift_all(caller, query.added)?;
        let own = self.sift_all(caller, query.policies)?;
        let (mut found, mut identity) = (Vec::new(), Vec::new());
        let (mut policies, mut sifted) = (Vec::<&Policy>::new(), Vec::<Sifted>::new());
        let model = query.model.map(|it| if it.name.is_empty() { Value::Null } else { Value::string(it.name) });
        let exact = query.model.filter(|model| model.is_exact).map(|model| model.name);
        for &at in query.targets {
            if !query.is_whole && !query.added.is_empty() && !added.iter().any(|policy| policy.at(at).may_allow()) {
                continue;
            }
            let target = &self.targets[at];
            let of_service =
                target.route.policies.iter().zip(&target.policies).filter(|(_, (_, here))| !here.is_empty());
            let of_service = of_service.map(|(policy, (number, here))| {
                (
                    &**policy,
                    *here & *caller.sifted[*number].get_or_init(|| caller.sift(policy, self.open_rules[*number])),
                )
            });
            policies.clear();
            sifted.clear();
            for (policy, open) in of_service.chain(own.iter().chain(&added).map(|it| (it.policy, it.at(at)))) {
                if !open.is_empty() && !policies.iter().any(|known| is_same_policy(known, policy)) {
                    policies.push(policy);
                    sifted.push(query.limit.and_then(|limit| limit(policy)).map_or(open, |effect| open.only(effect)));
                }
            }
            check(self.deadline)?;
            if !sifted.iter().any(|open| open.may_allow()) {
                continue;
            }
            let unknown = (caller.part.is_some() || exact.is_some()).then(|| target.unknown_with(caller.part, exact));
            let mut context = caller.within(target.context(unknown.as_ref().unwrap_or(&target.unknown)));
            context.model = model.as_ref();
            context.caller_policies = Some([query.added, query.policies]);
            context.needs_explicit_rules &= !query.is_root;
            let outlook = target.outlook(&policies, &sifted, context, caller.part);
            if outlook.effect == Some(Effect::Deny) {
                continue;
            }
            identity.clear();
            // Words for the same rules differ by what is known.
            identity.push((caller.part.map_or(0, |part| part.as_ptr().addr()), Some(model.is_some())));
            identity.extend(outlook.identity());
            let known = self.numbers.get(&identity).copied();
            let numbered = known.unwrap_or_else(|| *self.numbers.entry(identity.clone()).or_insert(number(&outlook)));
            let digest = if query.with_digests { outlook.digest(&context) } else { 0 };
            let content = if target.route.llm.is_some() { content(&outlook) } else { 0 };
            found.push(Reached { target: at, outlook: numbered, digest, content, models: None });
        }
        Ok(found)
    }

    /// As [`Route::may_use`]. `team` is the one that a key is for, or empty.
    pub fn may_use(&self, caller: &Caller, team: &str, target: usize, model: &Resolved<'_>) -> bool {
        let target = &self.targets[target];
        let context = caller.within(target.context(&target.unknown));
        let own = (!team.is_empty()).then(|| Value::list(vec![Value::string(team)]));
        let teams = own.as_ref().map_or(context.teams, |own| Some(own));
        target.route.may_use(model, None, &Context { teams, ..context })
    }

    /// What may match of a caller's policy at each target.
    ///
    /// # Errors
    /// After the deadline.
    pub fn sift_for_targets(&mut self, policy: &Arc<Policy>) -> Result<Rc<[Sifted]>, Late> {
        let address = Arc::as_ptr(policy).addr();
        if !self.of_callers.contains_key(&address) {
            let sifted = self.targets.iter().map(|target| target.sift(policy, self.deadline));
            self.of_callers.insert(address, (policy.clone(), sifted.collect::<Result<_, _>>()?));
        }
        Ok(self.of_callers[&address].1.clone())
    }

    /// Whether a DENY rule matches all requests of the caller at a target.
    pub fn is_denied(&self, caller: &Caller, policies: &[Arc<Policy>], target: usize) -> bool {
        let target = &self.targets[target];
        let unknown = Unknown::new(target.parts.iter().copied().chain(caller.part).collect());
        let context = Context { caller_policies: Some([&[], policies]), ..caller.within(target.context(&unknown)) };
        let policies: Vec<&Policy> = target.route.policies.iter().chain(policies).map(AsRef::as_ref).collect();
        let sifted: Vec<_> = policies.iter().map(|policy| caller.sift(policy, u128::MAX)).collect();
        let outlook = target.outlook(&policies, &sifted, context, caller.part);
        outlook.effect == Some(Effect::Deny) && outlook.steps.iter().any(|step| step.is_deciding)
    }

    fn sift_all<'p>(&mut self, caller: &Caller, policies: &'p [Arc<Policy>]) -> Result<Vec<OwnPolicy<'p>>, Late> {
        let mut all = Vec::new();
        for policy in policies {
            check(self.deadline)?;
            let for_caller = caller.sift(policy, u128::MAX);
            if !for_caller.is_empty() {
                all.push(OwnPolicy { policy, for_caller, for_targets: self.sift_for_targets(policy)? });
            }
        }
        Ok(all)
    }
}

/// Whether they are one version of one policy. A comparison compiles some of those again that the views have.
pub fn is_same_policy(one: &Policy, other: &Policy) -> bool {
    std::ptr::eq(one, other) || one.digest() == other.digest() && one.origin() == other.origin()
}

fn content(outlook: &Outlook<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for step in outlook.all_steps() {
        (step.policy.digest(), step.policy.team(), step.effect, step.result.ok()).hash(&mut hasher);
    }
    hasher.finish()
}

/// # Errors
/// After the deadline.
pub fn check(deadline: Instant) -> Result<(), Late> {
    if Instant::now() < deadline { Ok(()) } else { Err(Late) }
}

struct OwnPolicy<'p> {
    policy: &'p Policy,
    for_caller: Sifted,
    for_targets: Rc<[Sifted]>,
}

impl OwnPolicy<'_> {
    fn at(&self, target: usize) -> Sifted {
        self.for_caller & self.for_targets[target]
    }
}

impl Caller {
    fn within<'a>(&'a self, context: Context<'a>) -> Context<'a> {
        let (user, groups) =
            self.subjects.as_ref().map(|it| (&*it.user as &dyn Subject, &it.groups as &dyn Subject)).unzip();
        Context { user, groups, teams: self.teams.as_ref().map(|teams| teams as &dyn Subject), ..context }
    }

    fn sift(&self, policy: &Policy, rules: u128) -> Sifted {
        policy.sift_among(rules, &self.within(Context { unknown: Some(&self.unknown_service), ..Context::default() }))
    }
}

impl Target {
    fn new(route: &Arc<Route>) -> Self {
        let (is_api, is_grpc) = (route.reference.name == API_SERVICE, route.mode == Mode::Grpc);
        let has_session = route.access == Access::Session;
        let has_issuers = route
            .authentication
            .as_deref()
            .is_some_and(|block| !(block.bearer_providers.is_empty() && block.certificate_providers.is_empty()));
        let parts = [
            ("http", !is_api),
            ("grpc", is_grpc && !is_api),
            ("grpc.method", is_api),
            ("llm", route.llm.is_some()),
            ("mcp", route.mcp.is_some()),
            ("a2a", route.a2a.is_some()),
            ("openapi", route.openapi.is_some()),
            ("session", has_session),
            ("device", has_session),
            // A tool brings the claims that its own Service has accepted.
            ("claims", has_session && (has_issuers || route.openapi.is_some())),
            ("upstream", !route.served_upstreams.is_empty()),
        ];
        let parts = parts.into_iter().filter_map(|(part, is_unknown)| is_unknown.then_some(part));
        let parts: Vec<_> = parts.chain(["address", "time"]).chain(OF_API.into_iter().filter(|_| is_api)).collect();
        let call = |package: &&str| {
            OwnedRequest::default().calling(Grpc { package, service: "", service_full_name: "", method: "" })
        };
        Self {
            route: route.clone(),
            requests: if is_api {
                Grpc::ADMINISTRATIVE.iter().map(call).collect()
            } else {
                vec![OwnedRequest::default()]
            },
            unknown: Unknown::new(parts.clone()),
            unknown_user: Unknown::new(
                ["user"].into_iter().chain(is_api.then_some("grpc")).chain(parts.clone()).collect(),
            ),
            parts,
            policies: Vec::new(),
        }
    }

    fn unknown_with(&self, of_caller: Option<&'static str>, model: Option<&str>) -> Unknown {
        let ending = model.filter(|name| name.ends_with('*')).map(|_| "llm.ending");
        let knows_model = model.is_some() && ending.is_none();
        let parts = self.parts.iter().map(|&part| if knows_model && part == "llm" { "llm.call" } else { part });
        Unknown::new(parts.chain(of_caller).chain(ending).collect())
    }

    fn context<'a>(&'a self, unknown: &'a Unknown) -> Context<'a> {
        Context { unknown: Some(unknown), ..context_of(&self.route, None, Some(&self.requests[0]), 0) }
    }

    fn sift(&self, policy: &Policy, deadline: Instant) -> Result<Sifted, Late> {
        check(deadline)?;
        Ok(policy.sift(&Context { needs_explicit_rules: false, ..self.context(&self.unknown_user) }))
    }

    /// Where the packages of the control API differ, the package becomes a part of the condition.
    fn outlook<'p>(
        &self,
        policies: &[&'p Policy],
        sifted: &[Sifted],
        context: Context<'_>,
        of_caller: Option<&'static str>,
    ) -> Outlook<'p> {
        let first = Outlook::of(policies, sifted, &context);
        let is_alike = |request: &OwnedRequest| {
            let other = Outlook::of(policies, sifted, &Context { request: Some(request), ..context });
            other.identity().eq(first.identity())
        };
        if self.requests[1..].iter().all(is_alike) {
            return first;
        }
        let unknown = Unknown::new(self.parts.iter().copied().chain(["grpc"]).chain(of_caller).collect());
        // Policies for other packages, such as that of every Session's own calls, stay out of it.
        let counts = |policy: &Policy| {
            self.requests.iter().any(|it| !policy.sift(&Context { request: Some(it), ..context }).is_empty())
        };
        let (policies, sifted): (Vec<&Policy>, Vec<Sifted>) =
            policies.iter().copied().zip(sifted.iter().copied()).filter(|(policy, _)| counts(policy)).unzip();
        Outlook::of(&policies, &sifted, &Context { unknown: Some(&unknown), ..context })
    }
}
