//! Runs the health checks of the whole node, on one worker. Each checked endpoint has a task, which follows the routes and the pods.

use std::{
    collections::{HashMap, HashSet},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use http::{HeaderValue, Method, header};
use octelium_actors::router::{
    CheckedRoutes, Delivery, Route, Share, Upstream,
    balancing::{Endpoint, Fault, Table, now},
    health_check::{HealthCheck, Probe},
};
use octelium_http::{
    Request,
    occupancy::{Occupancy, WhenFull},
};
use tokio::{
    sync::Semaphore,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep, sleep_until, timeout, timeout_at},
};

use super::{destinations::Destination, health::fault_of, kubernetes::Pod};
use crate::{Proxy, grpc};

/// How often pods and generated configurations are looked at.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// The shortest time between two looks at the routes.
const FOLLOW_PAUSE: Duration = Duration::from_millis(50);
/// Checks that run at once on the node, and for one owner: a team, or a Service outside of teams.
const RUNNING_MAX: usize = 512;
const OWNER_RUNNING_MAX: usize = 32;
/// A check counts as running for at least this long, which also bounds the checks in a second.
const RUNNING_MIN: Duration = Duration::from_millis(100);
/// The endpoints of one owner that are checked. Further ones count as passing.
const OWNER_ENDPOINTS_MAX: usize = 4096;
/// So much of a body is read, to keep the connection.
const BODY_BYTES_MAX: usize = 16 << 10;

thread_local!(static RUNNING: Rc<Semaphore> = Rc::new(Semaphore::new(RUNNING_MAX)));
const WARN_EVERY: Duration = Duration::from_secs(60);

/// All that the checks of one endpoint need.
struct Target {
    service: String,
    /// This and the pod's address have the port of the check.
    upstream: Arc<Upstream>,
    pod: Option<Pod>,
    share: Share,
    check: HealthCheck,
    host: HeaderValue,
    table: Arc<Table>,
    endpoint: Arc<Endpoint>,
}

/// Applies the thresholds to the results of one endpoint's checks.
#[derive(Default)]
struct Streak {
    /// `None` before the first result, which decides alone.
    is_healthy: Option<bool>,
    /// The results in a row that say otherwise.
    contrary: u32,
}

impl Streak {
    /// Returns whether the endpoint is healthy now.
    fn add(&mut self, result: Result<(), Fault>, check: &HealthCheck) -> bool {
        let threshold = match result {
            Ok(()) => check.healthy_threshold,
            // The server has asked to be drained.
            Err(Fault::NotServing) => 1,
            Err(_) => check.unhealthy_threshold,
        };
        self.contrary += 1;
        if self.is_healthy != Some(result.is_err()) || self.contrary >= threshold {
            *self = Self { is_healthy: Some(result.is_ok()), contrary: 0 };
        }
        self.is_healthy == Some(true)
    }
}

struct Prober {
    proxy: Rc<Proxy>,
    routes: CheckedRoutes,
    /// By the uid of the Service and the ID of the endpoint.
    targets: HashMap<(Arc<str>, u64), (Rc<Target>, AbortHandle)>,
    tasks: JoinSet<()>,
    running: Rc<Semaphore>,
    running_by_owner: HashMap<String, Rc<Semaphore>>,
}

/// Checks endpoints until it is dropped.
pub(crate) async fn run(proxy: Rc<Proxy>) {
    let mut published = proxy.views.routes.follow();
    let mut prober = Prober {
        proxy,
        routes: CheckedRoutes::default(),
        targets: HashMap::new(),
        tasks: JoinSet::new(),
        running: RUNNING.with(Rc::clone),
        running_by_owner: HashMap::new(),
    };
    let mut due = Instant::now();
    loop {
        if prober.follow_routes() || Instant::now() >= due {
            prober.follow_endpoints();
            due = Instant::now() + FOLLOW_EVERY;
        }
        sleep(FOLLOW_PAUSE).await;
        if prober.routes.is_empty() {
            published.changed().await.ok();
        } else {
            timeout_at(due, published.changed()).await.ok();
        }
    }
}

impl Prober {
    /// Returns whether they have changed.
    fn follow_routes(&mut self) -> bool {
        let earlier = std::mem::replace(&mut self.routes, self.proxy.routes().checked.clone());
        !earlier.ptr_eq(&self.routes)
    }

    fn follow_endpoints(&mut self) {
        let (routes, now) = (self.routes.clone(), now());
        let (mut wanted, mut counts) = (HashSet::new(), HashMap::<&str, usize>::new());
        for route in routes.values() {
            let count = counts.entry(owner(route)).or_default();
            for (_, delivery) in route.balancing().deliveries(now) {
                let (Some(check), Some(first)) = (&delivery.health_check, delivery.endpoints.first()) else { continue };
                let kubernetes = &self.proxy.forwarder.kubernetes;
                let pods =
                    delivery.kubernetes.as_ref().map(|service| kubernetes.pods(route, service).now_or_never()?.ok());
                let destinations = match &pods {
                    Some(pods) => Destination::of_pods(first, pods.as_deref().unwrap_or_default()),
                    None => Destination::of_endpoints(&delivery),
                };
                for destination in destinations {
                    let key = (route.uid.clone(), destination.identity(&delivery).0);
                    if *count < OWNER_ENDPOINTS_MAX && wanted.insert(key.clone()) {
                        *count += 1;
                        self.start(key, route, (&delivery, check), destination);
                    }
                }
            }
        }
        for ((_, id), (target, task)) in self.targets.extract_if(|key, _| !wanted.contains(key)) {
            task.abort();
            target.table.forget(id);
        }
        while self.tasks.try_join_next().is_some() {}
        self.running_by_owner.retain(|owner, _| counts.contains_key(owner.as_str()));
    }

    /// Starts the checks of an endpoint, unless they run as they should.
    fn start(
        &mut self,
        key: (Arc<str>, u64),
        route: &Route,
        (delivery, check): (&Delivery, &HealthCheck),
        destination: Destination<'_>,
    ) {
        let (table, upstream) = (&route.balancing().table, check.server(destination.upstream));
        let endpoint = table.get(delivery, destination.identity(delivery), now());
        if let Some((target, task)) = self.targets.get(&key) {
            let is_same =
                Arc::ptr_eq(&target.endpoint, &endpoint) && *target.upstream == upstream && target.check == *check;
            if is_same && !task.is_finished() {
                return;
            }
            task.abort();
        }
        let public = check.preserves_host.then(|| HeaderValue::from_str(&route.fqdn).ok()).flatten();
        let mut pod = destination.pod.cloned();
        if let Some((pod, port)) = pod.as_mut().zip(check.port) {
            pod.address.set_port(port);
        }
        let target = Rc::new(Target {
            service: route.reference.name.clone(),
            pod,
            share: *destination.share,
            check: check.clone(),
            host: public.or_else(|| check.host.clone()).unwrap_or_else(|| upstream.authority.clone()),
            upstream: Arc::new(upstream),
            table: table.clone(),
            endpoint,
        });
        let of_owner = self.running_by_owner.entry(owner(route).to_owned());
        let of_owner = of_owner.or_insert_with(|| Rc::new(Semaphore::new(OWNER_RUNNING_MAX))).clone();
        let watching = target.clone().watch(self.proxy.clone(), [of_owner, self.running.clone()]);
        let task = self.tasks.spawn_local(watching.boxed_local());
        self.targets.insert(key, (target, task));
    }
}

/// Whose limits its checks count against.
fn owner(route: &Route) -> &str {
    route.team().unwrap_or(&route.reference.name)
}

impl Target {
    fn destination(&self) -> Destination<'_> {
        Destination::new(&self.upstream, self.pod.as_ref(), &self.share)
    }

    async fn watch(self: Rc<Self>, proxy: Rc<Proxy>, [of_owner, of_node]: [Rc<Semaphore>; 2]) {
        let (mut warning_due, mut streak) = (Instant::now(), Streak::default());
        loop {
            let permits = (of_owner.acquire().await, of_node.acquire().await);
            let began = Instant::now();
            // Boxed, so that a task that pauses is small.
            let result = timeout(self.check.timeout, Box::pin(self.probe(&proxy))).await;
            let result = result.unwrap_or(Err((Fault::Silent, None)));
            let outcome = result.as_ref().map_err(|(fault, _)| *fault).copied();
            let was_healthy = streak.is_healthy;
            let has_changed = streak.add(outcome, &self.check) != was_healthy.unwrap_or(true);
            // Another port says nothing about an endpoint that refuses the connections of requests.
            let is_news = self.check.port.is_none() || was_healthy != Some(true) || has_changed;
            if is_news && streak.is_healthy == Some(outcome.is_ok()) {
                self.table.checked(&self.endpoint, outcome, now());
            }
            let ended = Instant::now();
            if let Some((fault, detail)) = result.err().filter(|_| has_changed && ended >= warning_due) {
                warning_due = ended + WARN_EVERY;
                let endpoint = self.destination().key().split(' ').next();
                let cause = detail.unwrap_or_else(|| fault.to_string());
                tracing::warn!(service = self.service, endpoint, cause, "an endpoint fails its health check");
            }
            sleep_until(began + RUNNING_MIN).await;
            drop(permits);
            sleep_until(ended + self.check.interval).await;
        }
    }

    /// Sends one check as the configuration sends requests, but without its credential and its header rules.
    async fn probe(&self, proxy: &Proxy) -> Result<(), (Fault, Option<String>)> {
        let mut request = match &self.check.probe {
            Probe::Http(target) => Request::new(Method::GET, target),
            Probe::Grpc(service) => grpc::health::request(service),
        };
        request.has_own_deadline = true;
        request.headers.append(&header::HOST, &self.host);
        request.headers.append(&header::USER_AGENT, &HeaderValue::from_static("octelium"));
        for (name, value) in &self.check.headers {
            request.headers.insert(name, value);
        }
        let sent = proxy.forwarder.send_once(self.destination(), &proxy.routes(), request, &|| None).await;
        let sent = sent.map_err(|rejection| (Fault::NoCertificate, Some(rejection.cause.to_string())))?;
        let response = sent.map_err(|error| (fault_of(&error).unwrap_or(Fault::Broken), Some(error.to_string())))?;
        let status = response.status;
        match self.check.probe {
            Probe::Grpc(_) if status.is_success() => {
                grpc::health::is_serving(response).await.filter(|is| *is).map(drop).ok_or((Fault::NotServing, None))
            }
            _ => {
                // The status decides, however long the body takes.
                timeout(RUNNING_MIN.min(self.check.timeout / 4), response.body.collect(BODY_BYTES_MAX)).await.ok();
                if self.check.passes(status) { Ok(()) } else { Err((Fault::Status(status.as_u16()), None)) }
            }
        }
    }
}

pub(crate) fn occupancy() -> Occupancy {
    RUNNING
        .with(|running| Occupancy::from_free("health_checks", WhenFull::Wait, running.available_permits(), RUNNING_MAX))
}
