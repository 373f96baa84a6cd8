//! The list of Services, and the page of one.

pub mod rules;

use askama::Template;
use octelium_api::{
    Kind, Object, allow, config, container,
    control::{GetTrafficRequest, ListServiceHealthRequest, ServiceFigures, ServiceHealth, service_health},
    core::{
        ListServiceOptions, Service,
        service::{
            Spec,
            spec::{Mode, Route, route::r#match::Path},
        },
    },
    kubernetes,
    llm::providers,
    long_form,
    meta::GetOptions,
    name, portable, route, settings,
};

use self::rules::Rules;
use super::{
    Console, Outcome, api,
    chart::{self, Html},
    forms,
    lists::{self, Pager},
    overview,
    owner::Owner,
    text::{self, Prose, State, state},
    url,
};
use crate::words;

const PATHS_BYTES_MAX: usize = 80;
const MANIFEST_BYTES_MAX: usize = 48 << 10;
const SETTING_BYTES_MAX: usize = 1000;
const UPSTREAMS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "console/services.html")]
struct Services {
    search: String,
    rows: Vec<Row>,
    /// Whether nobody has published a Service yet.
    is_new: bool,
    has_health: bool,
    /// The time that the figures cover; empty without them.
    span: String,
    pager: Pager,
}

struct Row {
    about: About,
    link: String,
    /// The first, and how many more there are.
    upstream: String,
    health: State,
    curve: Html,
    requests: String,
    errors: String,
    latency: String,
}

struct About {
    name: String,
    description: String,
    /// The Kubernetes object that it stands for; empty unless that is a Gateway or a route.
    owner: String,
    mode: &'static str,
    /// Who can reach it.
    reach: &'static str,
    /// Whom it admits.
    callers: String,
    /// Those that its route matches.
    paths: String,
    url: String,
}

#[derive(Template)]
#[template(path = "console/service.html")]
struct Detail {
    about: About,
    health: Option<State>,
    problems: Vec<Prose>,
    /// Why its route is closed.
    closed: Option<Prose>,
    /// The name of a configuration, and where it sends requests.
    upstreams: Vec<(String, String)>,
    /// Its limits, prices and headers, each with its label.
    settings: Vec<(&'static str, String)>,
    links: Vec<(&'static str, String)>,
    parts: Html,
    charts: Html,
    rules: Rules,
    manifest: String,
    /// Empty unless the visitor may edit it.
    edit: String,
    /// Why nobody can edit it here.
    owned: Prose,
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let name = console.parameter("name");
    if name.is_empty() { list(console).await } else { detail(console, name).await }
}

async fn list(console: &Console) -> Outcome {
    let request = |common, search| ListServiceOptions { common, search, ..Default::default() };
    let list = lists::read(console, api::LIST_SERVICE, lists::BY_NAME, request).await?;
    let services: Vec<_> = list.items.iter().map(|service| name_of(service).to_owned()).collect();
    // Without names, both calls would be about all Services.
    let (healths, traffic) = match services.is_empty() {
        true => (None, None),
        false => tokio::join!(
            console.read(api::LIST_SERVICE_HEALTH, ListServiceHealthRequest { services: services.clone() }),
            console.read(overview::GET_TRAFFIC, GetTrafficRequest { services: services.clone(), ..Default::default() }),
        ),
    };
    let row = |service: &Service| {
        let health = healths.iter().flat_map(|all| &all.services).find(|of| of.service == name_of(service));
        let figures = traffic.iter().flat_map(|all| &all.services).find(|of| of.service == name_of(service));
        Row::of(console, service, health, figures)
    };
    let span = traffic.as_ref().map(|it| words::span(u64::from(it.step_seconds) * it.steps.len() as u64));
    let page = Services {
        search: console.parameter("q"),
        rows: list.items.iter().map(row).collect(),
        is_new: console.parameters().next().is_none() && services.iter().all(|name| is_built_in(name)),
        has_health: healths.is_some(),
        span: span.unwrap_or_default(),
        pager: Pager::of(console, list.list_response_meta),
    };
    Ok(console.page("Services", &page))
}

async fn detail(console: &Console, name: String) -> Outcome {
    let service = console.call(api::GET_SERVICE, GetOptions { name, ..Default::default() }).await?;
    let (name, spec) = (name_of(&service), service.spec.clone().unwrap_or_default());
    let (may_update, healths, charts, rules) = tokio::join!(
        console.may_write("update", Kind::Service, name),
        console.read(api::LIST_SERVICE_HEALTH, ListServiceHealthRequest { services: vec![name.to_owned()] }),
        overview::of_service(console, name),
        Rules::read(console, name, &spec),
    );
    let health = healths.as_ref().and_then(|all| all.services.first());
    let mut links = vec![
        ("Live traffic", "/console/traffic", vec![("service", name)]),
        ("Changes", "/console/changes", vec![("kind", "Service"), ("name", name)]),
    ];
    links.retain(|(_, path, _)| console.surroundings.has(path));
    let object = Object::from(service.clone());
    if may_update && !is_built_in(name) && forms::parts::is_application(&object) {
        links.push(("Check", "/console/check-service", vec![("name", name)]));
    }
    let namespace = match name::split_service(name).1 {
        // It can't be changed, so it has no defaults.
        name::DEFAULT_NAMESPACE => None,
        namespace => Box::pin(console.find(Kind::Namespace, namespace)).await,
    };
    let settings = settings::of_service(&spec, namespace.as_ref());

    let owner = Owner::of(&object);
    let page = Detail {
        about: About::of(console, &service, 2000),
        health: health.map(|health| health_of(&service, Some(health))),
        problems: health.iter().flat_map(|health| &health.problems).take(8).map(|it| text::sentence(it)).collect(),
        closed: spec.route.as_ref().filter(|route| !route.error.is_empty()).map(|route| text::sentence(&route.error)),
        upstreams: upstreams(&service, &spec),
        settings: settings.into_iter().map(|(label, value)| (label, text::cut(&value, SETTING_BYTES_MAX))).collect(),
        links: links.into_iter().map(|(label, path, parameters)| (label, url(path, &parameters))).collect(),
        parts: forms::parts::tables::of_service(console, &object, may_update && owner.is_none()),
        charts,
        rules,
        manifest: text::cut(&portable::yaml(&object), MANIFEST_BYTES_MAX),
        edit: if may_update && owner.is_none() { forms::edit::link(Kind::Service, name) } else { String::new() },
        owned: owner.map(|owner| text::sentence(&owner.sentence(&object))).unwrap_or_default(),
    };
    Ok(overview::page(console, words::service(name), &page))
}

fn name_of(service: &Service) -> &str {
    service.metadata.as_ref().map_or("", |metadata| &metadata.name)
}

/// Whether it stands for the control API.
pub(super) fn is_built_in(name: &str) -> bool {
    name::split_service(name).1 == name::API_NAMESPACE
}

fn health_of(service: &Service, health: Option<&ServiceHealth>) -> State {
    match health.map(ServiceHealth::state) {
        _ if service.spec.as_ref().is_some_and(|spec| spec.is_disabled) => state("", "Disabled"),
        Some(service_health::State::Healthy) => state("good", "Healthy"),
        Some(service_health::State::Degraded) => state("warn", "Degraded"),
        Some(service_health::State::Failing) => state("bad", "Failing"),
        _ => state("", "Idle"),
    }
}

fn upstreams(service: &Service, spec: &Spec) -> Vec<(String, String)> {
    // Routes have a panel of their own.
    let own = Spec { routes: Vec::new(), ..spec.clone() };
    let mut all = Vec::new();
    for (_, config) in config::all(&long_form::expanded(&own)) {
        let urls = config::upstream_urls(config, "").into_iter().map(|one| match one.user {
            "" => one.url.to_owned(),
            user => format!("{}, through {user}", one.url),
        });
        let pods = config::kubernetes_service(config).map(|one| format!("Kubernetes Service {}", one.name));
        let host = long_form::egress::position_of(&config.name).and_then(|at| spec.egress.get(at));
        let label = match host {
            Some(host) if config::upstream_urls(config, "").iter().all(|one| one.url == format!("https://{host}")) => {
                ""
            }
            _ => host.unwrap_or(&config.name).as_str(),
        };
        all.extend(urls.chain(pods).map(|target| (text::cut(label, 100), text::cut(&target, 300))));
    }
    let containers = service.status.iter().flat_map(|status| &status.containers);
    let ready = containers.map(|one| format!("Container, {} of {} ready", one.ready_replicas, one.replicas));
    all.extend(ready.map(|target| (String::new(), target)));
    all.truncate(UPSTREAMS_MAX.max(spec.egress.len()));
    all
}

/// Reads only what is written, since a list has many Services to show.
fn first_upstream(spec: &Spec) -> String {
    let mut all = if spec.egress.is_empty() { long_form::upstream::urls(spec) } else { spec.egress.clone() };
    all.extend(spec.config.iter().flat_map(providers::in_config).map(|provider| providers::name(provider).to_owned()));
    for (_, config) in config::all(spec) {
        all.extend(config::kubernetes_service(config).map(|pods| pods.name.clone()));
        all.extend(container::of_upstream(config).map(|container| container.image.clone()));
    }

    let first = text::cut(all.first().map_or("", String::as_str), 100);
    if all.len() > 1 { format!("{first} +{}", all.len() - 1) } else { first }
}

impl About {
    fn of(console: &Console, service: &Service, description_bytes_max: usize) -> Self {
        let (name, around, none) = (name_of(service), &console.surroundings, Spec::default());
        let (spec, hosts) = (service.spec.as_ref().unwrap_or(&none), name::hosts(name, &around.domain));
        let host = match spec.hostnames.first() {
            _ if is_built_in(name) => format!("{}.{}", name::API_NAMESPACE, around.domain),
            Some(own) => own.clone(),
            None => hosts.public_fqdn,
        };
        let public = octelium_tokens::browser::origin_of(&host, &around.origin);
        let (reach, url) = match (long_form::is_public(spec), spec.is_anonymous) {
            _ if is_built_in(name) => ("Built in", public),
            _ if spec.route.as_ref().is_some_and(|route| !route.error.is_empty()) => ("Closed", route::hosts(spec)),
            _ if !spec.listeners.is_empty() => ("Listeners", route::hosts(spec)),
            (_, is_anonymous) if spec.route.is_some() => {
                (if is_anonymous { "Anonymous" } else { "Behind log-in" }, route::hosts(spec))
            }
            (true, true) => ("Anonymous", public),
            (true, false) if long_form::routes::admits_anonymous(spec) => ("Partly anonymous", public),
            (true, false) => ("Behind log-in", public),
            (false, _) => ("Private", hosts.private_fqdn),
        };
        let description = service.metadata.as_ref().map_or("", |metadata| &metadata.description);
        Self {
            name: words::service(name).to_owned(),
            description: text::cut(description, description_bytes_max),
            owner: kubernetes::route_owner(&service.clone().into()).unwrap_or_default(),
            mode: match long_form::mode(spec) {
                Mode::Unset => "HTTP",
                mode => mode.as_str_name(),
            },
            reach,
            callers: text::cut(&allow::callers(spec), 200),
            url,
            paths: spec.route.as_ref().map(paths).unwrap_or_default(),
        }
    }
}

/// One route may become several Services, which differ in these.
fn paths(route: &Route) -> String {
    let matches = route.rules.iter().flat_map(|rule| &rule.matches);
    let paths = matches.filter_map(|it| it.path.as_ref());
    let mut texts: Vec<_> = paths.map(|(Path::Exact(text) | Path::Prefix(text) | Path::Regex(text))| &**text).collect();
    texts.dedup();
    text::cut(&texts.join(" "), PATHS_BYTES_MAX)
}

impl Row {
    fn of(
        console: &Console,
        service: &Service,
        health: Option<&ServiceHealth>,
        figures: Option<&ServiceFigures>,
    ) -> Self {
        let total = figures.and_then(|figures| figures.total).unwrap_or_default();
        let curve = figures.map(|figures| chart::sparkline(&figures.requests, "Requests over time"));
        Self {
            about: About::of(console, service, 100),
            link: overview::service_link(name_of(service)),
            upstream: service.spec.as_ref().map(first_upstream).unwrap_or_default(),
            health: health_of(service, health),
            curve: curve.unwrap_or_default(),
            requests: if total.requests == 0 { "–".to_owned() } else { chart::count(total.requests) },
            errors: if total.errors == 0 { "–".to_owned() } else { chart::percent(total.errors, total.requests) },
            latency: chart::micros(total.p95_microseconds),
        }
    }
}
