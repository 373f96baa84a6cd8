//! Answers `CheckService`: asks each upstream as a caller would. If that fails, [`search`] asks again with one setting changed.
//!
//! Each such variant is a Service that its caller could have stored, and is compiled and confined like one. It keeps the hosts and
//! ports, and never gives up TLS.

mod search;

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use octelium_actors::{
    policies::PolicyCache,
    router::{
        Route, Routes,
        compile::{self, Namespaces, Upstreams},
    },
    symptom::{self, Probe, Probed},
};
use octelium_api::{
    Kind, Object, a2a,
    control::{CheckServiceRequest, CheckServiceResponse},
    core::service::{Spec, spec::Mode},
    long_form::routes,
    team::Role,
    validate,
};
use octelium_consensus::{State, Stored, spawn::spawn_blocking};
use tokio::{sync::Mutex, time::timeout};
use tonic::Code;

use super::advice::{Adviser, route_index};
use crate::{
    Inner,
    change::{
        plan::Actor,
        rejection::Rejection,
        rights::{Action, CONTROL, CORE, Rights, Verb},
    },
    probes,
    reports::scope,
};

const PAGE_UPSTREAMS_MAX: usize = 16;
const PATH_BYTES_MAX: usize = 2048;
const REDIRECTS_MAX: usize = 3;
const RESPONSE_WITHIN: Duration = Duration::from_secs(10);

pub(crate) async fn check(
    inner: &Inner,
    actor: &Actor,
    request: &CheckServiceRequest,
) -> Result<CheckServiceResponse, Rejection> {
    let path = request.path.as_str();
    let is_target = path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    if !path.is_empty() && !is_target || path.len() > PATH_BYTES_MAX {
        let message =
            format!("the path must begin with `/`, be escaped as in a URL, and have at most {PATH_BYTES_MAX} bytes");
        return Err(Rejection::new(Code::InvalidArgument, message));
    }

    let scope = scope::of(actor, Role::Owner);
    let _turn = probes::take_turn(inner, &scope).await?;
    inner.store.catch_up_views().await?;
    let state = inner.store.state();
    let service = scope::find(&state, &scope, Kind::Service, &request.service, "service")?;
    let rights = actor.rights();
    if !rights.may_get(service) || !may_change(&rights, Action::on(Verb::Update, service)) {
        return Err(scope::refusal("service", "only those who may read and change a Service can check it"));
    }

    let name = service.name();
    let refused = |why: &str| Rejection::new(Code::FailedPrecondition, format!("Service `{name}` {why}"));
    let routes = inner.store.views.routes.load_full();
    let route = routes.service(name).or_else(|| routes.routed.get(name)).filter(|route| *route.uid == *service.uid());
    let route = route.ok_or_else(|| refused("has no upstream"))?;
    // A broken Service may name what its team must not reach.
    route.check_served().map_err(|rejection| refused(&format!("isn't served: {}", rejection.cause)))?;
    match route.mode {
        Mode::Llm => return Err(refused(&format!("serves models; run `octeliumctl check models {name}`"))),
        Mode::Mcp => return Err(refused("serves tools; run `octeliumctl check`")),
        _ if route.a2a.is_some() && !path.is_empty() => {
            return Err(refused("is an agent, whose card is checked; leave out the path"));
        }
        _ => {}
    }

    // No policy or limit applies to a check, so it uses no Secret that was only lent.
    let is_lent = validate::references(service).iter().any(|it| it.kind == Kind::Secret && !scope.has(&it.name));
    let spec = if let Object::Service(service) = service { service.spec.as_ref() } else { None };
    let mut all = spec.map(|spec| probes_of(spec, route, path, is_lent)).unwrap_or_default();
    if all.is_empty() {
        return Err(refused(if path.is_empty() { "has no upstream" } else { "has no upstream for this path" }));
    }
    all.drain(..all.len().min(request.skip as usize));

    let compiler = Arc::new(Compiler {
        state: state.clone(),
        routes: routes.clone(),
        policies: PolicyCache::default(),
        upstreams: Upstreams::new(Some(inner.store.sealing.clone())),
    });
    let check = Check { inner, rights: &rights, service, route, compiler, variants: Mutex::default() };
    let has_more = all.len() > PAGE_UPSTREAMS_MAX;
    let page = all.into_iter().take(PAGE_UPSTREAMS_MAX).map(|probe| search::run(&check, probe));
    Ok(CheckServiceResponse { upstreams: join_all(page).await, has_more })
}

fn may_change(rights: &Rights, action: Action<'_>) -> bool {
    rights.allows_by(CONTROL, "Apply", action) || rights.allows_by(CORE, "UpdateService", action)
}

/// The first request for each endpoint of each configuration. With a `path`, only for those that routes would choose.
fn probes_of(spec: &Spec, route: &Route, path: &str, is_lent: bool) -> Vec<Probe> {
    let mut names = HashSet::new();
    let configs = route.configs().filter(|config| names.insert(config.name.clone()));
    let prefix_of = |name: &str| route_index(spec, name).map(|index| routes::prefix(&spec.routes[index].path));
    let mut configs: Vec<_> = configs.map(|config| (prefix_of(&config.name), config)).collect();
    if !path.is_empty() {
        let path = path.split('?').next().unwrap_or_default();
        let longest =
            configs.iter().filter_map(|(prefix, _)| *prefix).filter(|prefix| routes::is_under(path, prefix)).max();
        configs.retain(|(prefix, _)| *prefix == longest);
    }

    let mut all = Vec::new();
    for (prefix, config) in configs.into_iter().filter(|(_, config)| config.direct.is_none()) {
        let mut url = url::Url::parse("http://localhost").expect("it is a URL");
        url.set_path(&format!("{}/", prefix.unwrap_or_default()));
        let target = match path {
            "" if route.a2a.is_some() => a2a::CARD_PATH,
            "" => url.path(),
            path => path,
        };

        let count = config.delivery.as_ref().map_or(config.upstream.iter().len(), |delivery| delivery.endpoints.len());
        all.extend((0..count).map(|endpoint| Probe {
            config: config.clone(),
            endpoint,
            target: target.to_owned(),
            has_origin: false,
            is_bare: is_lent || config.has_personal_credential(),
            websocket: None,
        }));
    }
    all
}

/// What the variants of a Service share.
struct Compiler {
    state: Arc<State>,
    routes: Arc<Routes>,
    policies: PolicyCache,
    upstreams: Upstreams,
}

/// One call.
struct Check<'a> {
    inner: &'a Inner,
    rights: &'a Rights,
    service: &'a Object,
    route: &'a Arc<Route>,
    compiler: Arc<Compiler>,
    /// By their assignments. The lock also lets only one compile at a time.
    variants: Mutex<HashMap<Vec<String>, Option<Arc<Route>>>>,
}

impl Check<'_> {
    async fn send(&self, route: &Arc<Route>, probe: Probe) -> Probed {
        timeout(RESPONSE_WITHIN, self.follow(route, probe)).await.ok().flatten().unwrap_or_else(|| {
            let cause = format!("no response within {RESPONSE_WITHIN:?}");
            octelium_http::Rejection::new(octelium_http::Code::UpstreamTimeout, cause).into()
        })
    }

    /// Many applications have their first page behind a redirect. Each request goes to the same endpoint.
    async fn follow(&self, route: &Arc<Route>, mut probe: Probe) -> Option<Probed> {
        let Object::Service(service) = self.service else { return None };
        let spec = service.spec.as_ref()?;
        let send = |probe| probes::probe_endpoint(self.inner, self.compiler.routes.clone(), route.clone(), probe);

        let mut probed = send(probe.clone()).await?;
        if route.a2a.is_some() {
            // Callers get the card with the gateway's address, and no redirect.
            probed.symptom.take_if(|it| it.kind == symptom::Kind::InternalLink);
            return Some(probed);
        }

        for _ in 0..REDIRECTS_MAX {
            let stays = |target: &String| {
                target.len() <= PATH_BYTES_MAX
                    && probes_of(spec, route, target, false).iter().any(|next| next.config.name == probe.config.name)
            };
            let Some(target) = probed.redirect.take().filter(|target| probed.symptom.is_none() && stays(target)) else {
                break;
            };
            probe.target = target;
            probed = send(probe.clone()).await?;
        }
        Some(probed)
    }

    /// Sends the same as the Service would after these assignments. `None` if the caller couldn't make them.
    async fn send_changed(&self, adviser: &Adviser<'_>, assignments: &[String], probe: &Probe) -> Option<Probed> {
        let mut variants = self.variants.lock().await;
        if !variants.contains_key(assignments) {
            let variant = self.compile(adviser, assignments).await;
            variants.insert(assignments.to_vec(), variant);
        }
        let route = variants.get(assignments)?.clone()?;
        drop(variants);

        let config = route.configs().find(|config| config.name == probe.config.name)?.clone();
        Some(self.send(&route, Probe { config, ..probe.clone() }).await)
    }

    async fn compile(&self, adviser: &Adviser<'_>, assignments: &[String]) -> Option<Arc<Route>> {
        let object = adviser.changed(assignments)?;
        if !may_change(self.rights, Action::changing(Some(self.service), Some(&object))?) {
            return None;
        }

        let stored = Arc::new(Stored { object, sealed: None, created_index: 0 });
        let compiler = self.compiler.clone();
        let compiling = spawn_blocking(move || {
            let Compiler { state, routes, policies, upstreams } = &*compiler;
            compile::route(state, policies, upstreams, &Namespaces::default(), &routes.domain, &stored).map(Arc::new)
        });
        compiling.await.ok()?.filter(|route| route.check_served().is_ok())
    }
}
