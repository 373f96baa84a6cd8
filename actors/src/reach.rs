//! Finds the [`Outlook`] of one caller after another at many Services, for reviews. Gates aren't asked.
//!
//! A policy is sifted once for each Service and once for each caller. Most pairs have no ALLOW rule that both leave open, and cost
//! a few bit operations.

use std::{cell::OnceCell, rc::Rc, sync::Arc, time::Instant};

use hashbrown::HashMap;
use octelium_api::{core::service::spec::Mode, name::API_SERVICE};
use octelium_policy::{Context, Effect, Grpc, Outlook, OwnedRequest, Policy, Sifted, Subject, Unknown, Value};

use crate::{
    context_of,
    router::{Access, Route},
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
    /// How many distinct policies they have.
    policy_count: usize,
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
    /// Converted anew, since a view would keep the values of all Users.
    subjects: Option<(Resource, ResourceList)>,
    teams: Option<Value>,
    /// What is [unknown](Unknown::new) about them.
    part: Option<&'static str>,
    unknown_service: Unknown,
    /// The Services' policies by their numbers.
    sifted: Vec<OnceCell<Sifted>>,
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
    /// Leaves rules out.
    pub limit: Option<Limit<'a>>,
    /// See [`crate::access::is_root`].
    pub is_root: bool,
    /// Whether [`Reached::digest`] is wanted.
    pub with_digests: bool,
}

/// A Service at which rules may allow a request.
#[derive(Debug, Clone, Copy)]
pub struct Reached {
    /// Its place among the routes.
    pub target: usize,
    /// The number that its outlook was given.
    pub outlook: usize,
    /// See [`Outlook::digest`].
    pub digest: u64,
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
        Ok(Self { targets, policy_count: numbers.len(), of_callers: HashMap::new(), numbers: HashMap::new(), deadline })
    }

    /// `part` is what is [unknown](Unknown::new) about the User.
    pub fn caller(&self, user: Option<&UserEntry>, part: Option<&'static str>) -> Caller {
        let parts = ["request", "service", "time", "upstream"].into_iter().chain(OF_SESSION).chain(OF_API);
        Caller {
            subjects: user
                .map(|it| (Resource::new(it.user.stored().clone()), ResourceList::new(it.groups.stored().to_vec()))),
            teams: user.map(|user| user.team_names.clone()),
            part,
            unknown_service: Unknown::new(parts.chain(part).collect()),
            sifted: vec![OnceCell::new(); self.policy_count],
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
        for &at in query.targets {
            if !query.added.is_empty() && !added.iter().any(|policy| policy.at(at).may_allow()) {
                continue;
            }
            let target = &self.targets[at];
            let of_service =
                target.route.policies.iter().zip(&target.policies).filter(|(_, (_, here))| !here.is_empty());
            let of_service = of_service.map(|(policy, (number, here))| {
                (&**policy, *here & *caller.sifted[*number].get_or_init(|| caller.sift(policy)))
            });
            policies.clear();
            sifted.clear();
            for (policy, open) in of_service.chain(own.iter().chain(&added).map(|it| (it.policy, it.at(at)))) {
                if !open.is_empty() && !policies.iter().any(|known| std::ptr::eq(*known, policy)) {
                    policies.push(policy);
                    sifted.push(query.limit.and_then(|limit| limit(policy)).map_or(open, |effect| open.only(effect)));
                }
            }
            check(self.deadline)?;
            if !sifted.iter().any(|open| open.may_allow()) {
                continue;
            }
            let unknown = caller.part.map(|part| target.unknown_with(part));
            let mut context = caller.within(target.context(unknown.as_ref().unwrap_or(&target.unknown)));
            context.caller_policies = Some([query.added, query.policies]);
            context.needs_explicit_rules &= !query.is_root;
            let outlook = target.outlook(&policies, &sifted, context, caller.part);
            if outlook.effect == Some(Effect::Deny) {
                continue;
            }
            identity.clear();
            identity.extend(outlook.identity());
            let known = self.numbers.get(&identity).copied();
            let numbered = known.unwrap_or_else(|| *self.numbers.entry(identity.clone()).or_insert(number(&outlook)));
            let digest = if query.with_digests { outlook.digest(&context) } else { 0 };
            found.push(Reached { target: at, outlook: numbered, digest });
        }
        Ok(found)
    }

    /// Whether a DENY rule matches all requests of the caller at a target.
    pub fn is_denied(&self, caller: &Caller, policies: &[Arc<Policy>], target: usize) -> bool {
        let target = &self.targets[target];
        let unknown = Unknown::new(target.parts.iter().copied().chain(caller.part).collect());
        let context = Context { caller_policies: Some([&[], policies]), ..caller.within(target.context(&unknown)) };
        let policies: Vec<&Policy> = target.route.policies.iter().chain(policies).map(AsRef::as_ref).collect();
        let sifted: Vec<_> = policies.iter().map(|policy| caller.sift(policy)).collect();
        let outlook = target.outlook(&policies, &sifted, context, caller.part);
        outlook.effect == Some(Effect::Deny) && outlook.steps.iter().any(|step| step.is_deciding)
    }

    fn sift_all<'p>(&mut self, caller: &Caller, policies: &'p [Arc<Policy>]) -> Result<Vec<OwnPolicy<'p>>, Late> {
        let mut all = Vec::new();
        for policy in policies {
            check(self.deadline)?;
            let (for_caller, address) = (caller.sift(policy), Arc::as_ptr(policy).addr());
            if for_caller.is_empty() {
                continue;
            }
            if !self.of_callers.contains_key(&address) {
                let sifted = self.targets.iter().map(|target| target.sift(policy, self.deadline));
                self.of_callers.insert(address, (policy.clone(), sifted.collect::<Result<_, _>>()?));
            }
            all.push(OwnPolicy { policy, for_caller, for_targets: self.of_callers[&address].1.clone() });
        }
        Ok(all)
    }
}

fn check(deadline: Instant) -> Result<(), Late> {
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
            self.subjects.as_ref().map(|(user, groups)| (user as &dyn Subject, groups as &dyn Subject)).unzip();
        Context { user, groups, teams: self.teams.as_ref().map(|teams| teams as &dyn Subject), ..context }
    }

    fn sift(&self, policy: &Policy) -> Sifted {
        policy.sift(&self.within(Context { unknown: Some(&self.unknown_service), ..Context::default() }))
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

    fn unknown_with(&self, part: &'static str) -> Unknown {
        Unknown::new([&self.parts[..], &[part]].concat())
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
