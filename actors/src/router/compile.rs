//! From a Service resource to a [`Route`], or to all that is wrong with it.

use std::{borrow::Cow, collections::HashMap, sync::Arc};

use http::HeaderValue;
use octelium_api::{
    Kind, Object, Reference,
    config::DEFAULT,
    container,
    core::{
        Service,
        service::{
            Spec,
            spec::{self, config::http::plugin, dynamic_config::rule},
        },
    },
    llm, long_form,
    team::Team,
    validate::Violation,
};
use octelium_consensus::{State, Stored};
use octelium_http::Timeouts;
use octelium_plugins::{
    Phase, Plugin, cache, compression::Compression, json_schema, path::PathRewrite, rate_limit,
    response_edits::ResponseEdits, shadow,
};
use octelium_policy::{Condition, Expression, PathIndex, Reads};
use parking_lot::Mutex;
use url::Url;

pub use super::upstreams::Upstreams;
use super::{
    a2a::A2aService,
    anonymous::AnonymousRoutes,
    authentication::Authentication,
    balancing::{Balancing, Named},
    cors::Cors,
    defaults,
    delivery::{self, endpoints},
    direct,
    header_rules::HeaderRules,
    mcp,
    metering::{self, Metering},
    models,
    openapi::Api,
    policies,
    route::{Access, Body, Choice, ConfigRule, EffectiveConfig, Route, Scheme, Tls, Upstream},
    routing::Routing,
    subrequests::{self, Subrequests},
    upstream_auth::{TokenClient, UpstreamAuth},
    visibility::Visibility,
};
use crate::{login, policies::PolicyCache, subject::Resource, teams::Confinement};

/// The limit for a buffered body if the Service sets none.
const BODY_BYTES_DEFAULT: usize = 32 << 20;
/// The highest limit that a Service can set.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Compiles a Service without publishing it. Called before a change is proposed, so that what can't be served is refused. Returns the
/// targets that need a price from the loaded table.
///
/// # Errors
/// All violations at once.
pub fn check(service: &Service) -> Result<Vec<models::Unpriced>, Vec<Violation>> {
    let mut violations = Vec::new();
    // In the long form, a route's rules stand among others, at other positions.
    for (index, route) in service.spec.iter().flat_map(|spec| &spec.routes).enumerate() {
        if let Some(block) = &route.header {
            HeaderRules::compile(block, &format!("spec.routes[{index}].header"), &mut violations);
        }
    }
    if !violations.is_empty() {
        return Err(violations);
    }

    let spec = long_form(service);
    let mut named = HashMap::new();
    let (config, _, mut unpriced) =
        configs(service, &spec, &Upstreams::default(), &mut Vec::new(), &mut named, &mut violations);
    Routing::compile(&spec, (config.as_ref(), &named), &mut violations);
    allows(service, config.as_deref(), &mut violations);
    cors(&spec, &mut violations);
    pre_auth(service, &spec, &mut violations);
    let written = service.spec.as_ref().unwrap_or(&spec);
    long_form::as_written(written, &mut violations);
    Metering::check(written, &mut violations);
    if long_form::adds_children(written) {
        // The faults of `spec.config` come first.
        let mut seen = std::collections::HashSet::new();
        violations.retain(|violation| seen.insert(violation.path.clone()));
    }
    for target in &mut unpriced {
        long_form::as_written(written, std::slice::from_mut(&mut target.violation));
    }
    if violations.is_empty() { Ok(unpriced) } else { Err(violations) }
}

/// The models of a Service to which the `allow` of another one applies.
pub fn overlaps(service: &Service) -> Vec<models::Overlap> {
    if service.spec.iter().flat_map(octelium_api::allow::of_models).all(|allow| allow.is_provider) {
        return Vec::new();
    }
    let mut named = HashMap::new();
    let (config, ..) =
        configs(service, &long_form(service), &Upstreams::default(), &mut Vec::new(), &mut named, &mut Vec::new());
    let allows = allows(service, config.as_deref(), &mut Vec::new());

    let all = config.iter().chain(named.values()).filter_map(|config| config.models.as_ref());
    all.flat_map(|models| allows.overlaps(models)).collect()
}

/// The configurations that serve a Service's requests, as far as they compile.
pub(super) fn chosen_configs(service: &Service) -> Vec<Arc<EffectiveConfig>> {
    let mut named = HashMap::new();
    let (config, ..) =
        configs(service, &long_form(service), &Upstreams::default(), &mut Vec::new(), &mut named, &mut Vec::new());
    config.into_iter().chain(named.into_values()).collect()
}

fn allows(service: &Service, config: Option<&EffectiveConfig>, violations: &mut Vec<Violation>) -> models::Allows {
    let models = config.and_then(|config| config.models.as_ref());
    let Some((written, models)) = service.spec.as_ref().zip(models) else { return models::Allows::default() };
    models::Allows::compile(written, models).map_err(|errors| violations.extend(errors)).unwrap_or_default()
}

fn long_form(service: &Service) -> Cow<'_, Spec> {
    let long = service.spec.as_ref().map(long_form::expanded).unwrap_or_default();
    long_form::rate_limit::route_names::restore(service, long)
}

/// Header rules of all named configurations of a Service together.
const HEADER_RULES_MAX: usize = 20_000;
/// Plugins of all named configurations of a Service together.
const PLUGINS_MAX: usize = 4_000;

/// Compiles a Service. If something is wrong with it, its route refuses all requests.
pub fn route(
    state: &State,
    policy_cache: &PolicyCache,
    upstreams: &Upstreams,
    namespaces: &Namespaces,
    domain: &str,
    stored: &Arc<Stored>,
) -> Option<Route> {
    let Object::Service(service) = &stored.object else { return None };
    let namespace = state.by_name(Kind::Namespace, octelium_api::name::split_service(stored.object.name()).1);
    let service = defaults::applied(service, namespace.map(|namespace| &namespace.object));
    let spec = long_form(&service);
    let compile = |spec: &Spec| route_with(state, policy_cache, upstreams, namespaces, domain, stored, spec);

    let mut route = compile(&spec)?;
    route.anonymous = AnonymousRoutes::compile(&route, &spec, policy_cache, &compile).map(Box::new);
    Some(route)
}

/// The same with this long form.
fn route_with(
    state: &State,
    policy_cache: &PolicyCache,
    upstreams: &Upstreams,
    namespaces: &Namespaces,
    domain: &str,
    stored: &Arc<Stored>,
    spec: &Spec,
) -> Option<Route> {
    let Object::Service(service) = &stored.object else { return None };
    let name = stored.object.name();
    let (_, namespace_name) = name.split_once('.')?;
    let namespace = state.by_name(Kind::Namespace, namespace_name);
    let mut violations = Vec::new();
    let team = namespace.and_then(|namespace| Team::of(&namespace.object));
    let containers: Vec<_> = container::statuses(service).iter().flat_map(|status| status.addresses.clone()).collect();
    let confinement = team.map(|team| Confinement::new(team, domain, &containers)).transpose();
    let confinement = confinement.map_err(|violation| violations.push(violation)).ok().flatten().map(Arc::new);
    violations.extend(confinement.iter().flat_map(|confinement| confinement.violations(&stored.object)));
    violations.extend(crate::policies::unresolved(state, &stored.object));
    let upstreams = &upstreams.within(confinement.as_deref());
    let (mut deliveries, mut named) = (Vec::new(), HashMap::new());
    let (config, rules, _) = configs(service, spec, upstreams, &mut deliveries, &mut named, &mut violations);
    let routing = Routing::compile(spec, (config.as_ref(), &named), &mut violations);
    let routing = routing.map(|routing| Box::new(routing.owned_by(&stored.object, team.map(|team| team.name))));
    let generates = rules.iter().any(|rule| matches!(rule.choice, Choice::Generated(_)));
    let balancing = (!deliveries.is_empty() || generates || octelium_api::mcp::is_served(spec))
        .then(|| Box::new(Balancing::new(stored.object.uid(), deliveries, generates, upstreams)));
    let cors = cors(spec, &mut violations);
    let (pre_auth, pre_auth_shadows) = shadow::split(pre_auth(service, spec, &mut violations));

    if namespace.is_none() {
        let message = format!("Namespace `{namespace_name}` is missing");
        violations.push(Violation { path: "metadata.name".into(), message });
    }
    let (access, collected) = policies::collect(state, policy_cache, &stored.object, spec, namespace);
    let mut reads = Reads::default();
    if access != Access::Anonymous {
        reads = collected.policies.iter().fold(reads, |reads, policy| reads | policy.reads());
    }
    reads = rules.iter().fold(reads, |reads, rule| match &rule.choice {
        Choice::Named(named) => reads | rule.condition.reads() | config_reads(named.as_ref()),
        Choice::Generated(expression) => reads | rule.condition.reads() | expression.reads(),
    });
    reads |= config_reads(config.as_ref());
    reads.operation |= pre_auth.iter().any(|plugin| plugin.reads().operation);
    reads = routing.iter().flat_map(|routing| routing.configs()).fold(reads, |reads, config| reads | config.reads());
    let subrequests = Subrequests::compile(service, spec, upstreams).map(Box::new);
    reads |= subrequests.as_deref().map(Subrequests::reads).unwrap_or_default();
    let closing_marks: Box<[_]> = long_form::closed::marks(spec).into_iter().map(str::to_owned).collect();
    reads.mark_rules |= !closing_marks.is_empty();
    let llm = models::service(spec, state, upstreams).map(|llm| {
        let uid = service.metadata.as_ref().map(|metadata| &metadata.uid);
        let unknowns = upstreams.lasting(format!("unknowns {uid:?}"), Default::default);
        Box::new(models::LlmService { allows: allows(service, config.as_deref(), &mut violations), unknowns, ..llm })
    });
    let openapi = Api::compile(spec, state, upstreams).map_err(|violation| violations.push(violation));
    let mcp = mcp::service(spec, state, upstreams).map_err(|violation| violations.push(violation));
    let written = service.spec.as_ref().unwrap_or(spec);
    let metering = Metering::compile(written, openapi.as_ref().ok().and_then(Option::as_ref), state, &mut violations);
    // A Namespace's headers may change what the upstream answers.
    let cached = defaults::applied(service, namespace.map(|namespace| &namespace.object));
    let mut body = body(spec.config.as_ref().and_then(http_of));
    if llm.as_ref().is_some_and(|llm| llm.is_exclusive) {
        // The Service's own limit was checked before, and the body may have grown by a model's name since.
        body.bytes_max = 2 * BODY_BYTES_MAX;
    }
    Some(Route {
        uid: stored.object.reference().uid.into(),
        uid_number: crate::last_uses::uid(stored.object.uid()),
        anonymous_use_unix: Default::default(),
        reference: stored.object.reference().into(),
        namespace: namespace.map(|namespace| namespaces.reference(namespace)).unwrap_or_default(),
        service: Resource::new(stored.clone()),
        namespace_subject: namespace.map(|namespace| Resource::new(namespace.clone())),
        mode: spec.mode(),
        port: service.status.as_ref().and_then(|status| status.port.try_into().ok()).unwrap_or_default(),
        served_upstreams: served_upstreams(spec, upstreams).into(),
        confinement,
        fqdn: octelium_api::name::hosts(name, domain).public_fqdn.into(),
        hostnames: spec.hostnames.iter().map(|hostname| hostname.as_str().into()).collect(),
        egress: spec.egress.iter().map(|host| host.as_str().into()).collect(),
        is_public: spec.is_public,
        is_disabled: spec.is_disabled || team.is_some_and(|team| team.is_locked),
        is_transparent: spec.route.is_some(),
        redirects_to_https: spec.config.as_ref().and_then(http_of).is_some_and(|http| http.redirect_to_https),
        access,
        anonymous: None,
        open_paths: None,
        closing_marks,
        metering_filter: metering::Filter::of_route(name, metering.as_ref(), spec.mode()),
        metering: metering.map(Box::new),
        aliases: Default::default(),
        policies: collected.policies,
        names_policies: collected.names_policies,
        needs_explicit_rules: name == octelium_api::name::API_SERVICE && login::has_explicit_administrators(state),
        edition: login::edition(state),
        reads,
        cors: cors.map(Box::new),
        authentication: spec.authentication.as_ref().map(|block| Box::new(Authentication::compile(block))),
        body,
        llm,
        mcp: mcp.ok().flatten().map(Box::new),
        a2a: A2aService::compile(spec).map(Arc::new),
        openapi: openapi.ok().flatten().map(Arc::new),
        subrequests,
        balancing,
        pre_auth,
        pre_auth_shadows,
        revision: state.index(),
        cache: cache::Scope::of(&cached, stored.created_index, state.index())
            .map(|scope| Arc::new(scope.in_team(team.map(|team| team.uid)))),
        config,
        routing,
        rule_index: PathIndex::new(rules.iter().map(|rule| &rule.condition)),
        rules: rules.into(),
        broken: violations.first().map(|problem| format!("{}: {}", problem.path, problem.message).into()),
    })
}

impl Route {
    /// The status with which callers are sent to HTTPS.
    pub fn https_redirect_status(&self) -> http::StatusCode {
        let written = || {
            let Object::Service(service) = &self.service.stored().object else { return None };
            let code = http_of(service.spec.as_ref()?.config.as_ref()?)?.https_redirect_code;
            http::StatusCode::from_u16(code.try_into().ok()?).ok()
        };
        written().unwrap_or(http::StatusCode::PERMANENT_REDIRECT)
    }
}

/// The upstreams that connected Sessions are to serve. Configurations that no rule names count too: an expression may
/// choose one as its parent.
fn served_upstreams(spec: &Spec, upstreams: &Upstreams) -> Vec<Arc<Upstream>> {
    let named = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs);
    let has_user = |config: &spec::Config| {
        config.upstream.as_ref().is_some_and(|upstream| !upstream.user.is_empty())
            || octelium_api::config::upstream_urls(config, "").iter().any(|upstream| !upstream.user.is_empty())
    };
    if !spec.config.iter().chain(named.clone()).any(has_user) {
        return Vec::new();
    }
    let merged = named.filter_map(|config| octelium_api::config::effective(spec, &config.name));
    let configs = spec.config.clone().into_iter().chain(merged);
    let all = configs.flat_map(|config| endpoints(&config, spec.mode(), "", upstreams, &mut Vec::new()));
    all.map(|(upstream, _)| upstream).filter(|upstream| upstream.user.is_some()).collect()
}

pub(crate) fn http_of(config: &spec::Config) -> Option<&spec::config::Http> {
    match &config.r#type {
        Some(spec::config::Type::Http(http)) => Some(http),
        _ => None,
    }
}

fn config_reads(config: Option<&Arc<EffectiveConfig>>) -> Reads {
    config.map_or_else(Reads::default, |config| config.reads())
}

/// Compiles the `cors` block, always that of the default configuration: a preflight comes before anything is known that
/// could choose another one.
fn cors(spec: &Spec, violations: &mut Vec<Violation>) -> Option<Cors> {
    let block = spec.config.as_ref().and_then(http_of)?.cors.as_ref()?;
    Some(Cors::compile(block, "spec.config.http.cors", violations))
}

/// Compiles the plugins that run before the caller is known, always those of the default configuration: nothing is
/// known yet that could choose another one.
fn pre_auth(service: &Service, spec: &Spec, violations: &mut Vec<Violation>) -> Vec<Plugin> {
    let config = default_config(service, spec);
    let Some(http) = config.as_deref().and_then(http_of) else { return Vec::new() };
    octelium_plugins::compile(http, Phase::PreAuth, "spec.config.http.plugins", violations)
}

fn body(http: Option<&spec::config::Http>) -> Body {
    let settings = http.and_then(|http| http.body.as_ref());
    let limit = settings.map_or(0, |body| body.max_request_size as usize);
    Body {
        buffer: http.is_some_and(|http| http.enable_request_buffering),
        json: settings.is_some_and(|body| body.mode() == spec::config::http::body::Mode::Json),
        bytes_max: if limit == 0 { BODY_BYTES_DEFAULT } else { limit.min(BODY_BYTES_MAX) },
    }
}

fn rule_count(header: &spec::config::http::Header) -> usize {
    header.add_request_headers.len()
        + header.remove_request_headers.len()
        + header.add_response_headers.len()
        + header.remove_response_headers.len()
}

type Configs = (Option<Arc<EffectiveConfig>>, Vec<ConfigRule>, Vec<models::Unpriced>);

/// `spec.config`, with the addresses of its containers.
fn default_config<'s>(service: &Service, spec: &'s Spec) -> Option<Cow<'s, spec::Config>> {
    let mut config = Cow::Borrowed(spec.config.as_ref()?);
    if container::is_in(&config) {
        container::resolve(service, &[DEFAULT], config.to_mut());
    }
    Some(config)
}

fn configs(
    service: &Service,
    spec: &Spec,
    upstreams: &Upstreams,
    deliveries: &mut Vec<Named>,
    named: &mut HashMap<String, Arc<EffectiveConfig>>,
    violations: &mut Vec<Violation>,
) -> Configs {
    let mut compiler = models::Compiler::new(service, spec, upstreams);
    let mut of_mcp = mcp::Compiler::new(service, spec, upstreams);
    let mut compile = |config: &spec::Config, path: &str, is_chosen: bool, violations: &mut Vec<Violation>| {
        let models = is_chosen.then(|| compiler.models(config, path, violations)).flatten();
        let servers = is_chosen.then(|| of_mcp.servers(config, path, violations)).flatten();
        let compiled = effective(config, spec.mode(), path, upstreams, violations);
        deliveries.extend(compiled.delivery.clone().map(|delivery| (compiled.name.clone(), delivery)));
        Arc::new(EffectiveConfig { models, servers, ..compiled })
    };
    let default = default_config(service, spec).map(|config| compile(&config, "spec.config", true, violations));
    let Some(dynamic) = &spec.dynamic_config else { return (default, Vec::new(), compiler.unpriced) };
    let (mut header_rules, mut plugins) = (0, 0);
    for (index, config) in dynamic.configs.iter().enumerate() {
        let path = format!("spec.dynamicConfig.configs[{index}]");
        let mut merged = octelium_api::config::effective(spec, &config.name).unwrap_or_else(|| config.clone());
        container::resolve(service, &[&config.name, &config.parent], &mut merged);
        // Each configuration also has the rules of its parent, so that few lines can become many rules.
        header_rules += http_of(&merged).and_then(|http| http.header.as_ref()).map_or(0, rule_count);
        if header_rules > HEADER_RULES_MAX {
            let message = format!(
                "the configurations have more than {HEADER_RULES_MAX} header rules together, with those of parents"
            );
            violations.push(Violation { path, message });
            return (default, Vec::new(), compiler.unpriced);
        }
        plugins += http_of(&merged).map_or(0, |http| http.plugins.len());
        if plugins > PLUGINS_MAX {
            let message =
                format!("the configurations have more than {PLUGINS_MAX} plugins together, with those of parents");
            violations.push(Violation { path, message });
            return (default, Vec::new(), compiler.unpriced);
        }
        let is_chosen =
            (llm::is_served(spec) || octelium_api::mcp::is_served(spec)) && llm::is_chosen(spec, &config.name);
        named.insert(config.name.clone(), compile(&merged, &path, is_chosen, violations));
    }
    let mut rules = Vec::new();
    for (index, rule) in dynamic.rules.iter().enumerate() {
        let path = format!("spec.dynamicConfig.rules[{index}]");
        let condition = rule.condition.clone().unwrap_or_default();
        let choice = match &rule.r#type {
            Some(rule::Type::ConfigName(name)) if name.is_empty() || name == "default" => {
                Choice::Named(default.clone())
            }
            Some(rule::Type::ConfigName(name)) => {
                if !named.contains_key(name) {
                    violations.push(Violation {
                        path: format!("{path}.configName"),
                        message: format!("no config is named `{name}`"),
                    });
                }
                Choice::Named(named.get(name).cloned())
            }
            Some(language @ (rule::Type::Eval(text) | rule::Type::Opa(text))) => {
                let compiled = match language {
                    rule::Type::Opa(_) => Expression::compile_rego(text, &format!("{path}.opa")),
                    _ => Expression::compile_map(text, &format!("{path}.eval")),
                };
                match compiled {
                    Ok(expression) => Choice::Generated(Box::new(expression)),
                    Err(errors) => {
                        violations.extend(errors.into_iter().map(Violation::from));
                        continue;
                    }
                }
            }
            None => {
                violations
                    .push(Violation { path: path.clone(), message: "needs `configName`, `eval` or `opa`".into() });
                continue;
            }
        };
        match Condition::compile(&condition, &format!("{path}.condition")) {
            Ok(condition) => rules.push(ConfigRule { condition, choice }),
            Err(errors) => violations.extend(errors.into_iter().map(Violation::from)),
        }
    }
    (default, rules, compiler.unpriced)
}

/// Compiles the configuration that an expression made. It has to obey the rules for written ones.
///
/// # Errors
/// A sentence, if it isn't one.
pub fn generated(
    service: &Service,
    namespace: Option<&Object>,
    confinement: Option<&Confinement>,
    value: &serde_json::Value,
) -> Result<EffectiveConfig, String> {
    let written = service.spec.as_ref().map(long_form::written_out).unwrap_or_default();
    let document = serde_json::json!({
        "kind": "Service",
        "metadata": { "name": "generated" },
        "spec": { "mode": written.mode().as_str_name(), "config": value },
    });
    let first = |errors: Vec<String>| errors.into_iter().next().unwrap_or_default();
    let parsed = octelium_api::manifest::from_json(Kind::Service, &document)
        .map_err(|errors| first(errors.iter().map(ToString::to_string).collect()))?;
    let Object::Service(mut parsed) = parsed else { return Err("not a configuration".into()) };
    let spec = parsed.spec.get_or_insert_default();
    let mut config = spec.config.take().unwrap_or_default();
    if !llm::providers::in_config(&config).is_empty() {
        return Err("an expression can't set `providers`; name a `parent` that has them".into());
    }
    let mut own = config.clone();
    long_form::expand(written.mode(), &mut own);
    if llm::block(&own).is_some_and(|block| !llm::may_be_generated(block)) {
        return Err("an expression can't set `models`, `protocol`, `limits`, `prices`, `passThrough`, `passRoutes`, `passBetas`, `endUserHeader`, `dialect`, `ownedIDsOnly`, `recordContent`, `keepContent`, `exportContent`, a budget or a guard; name a `parent` that has them".into());
    }
    if octelium_api::mcp::block(&own).is_some_and(|block| !octelium_api::mcp::may_be_generated(block)) {
        return Err(
            "an expression can't set `servers`, a guard, or what only `spec.config` can; name a `parent` that has them"
                .into(),
        );
    }
    if let Some(http) = http_of(&own)
        && (http.enable_request_buffering
            || http.body.as_ref().is_some_and(octelium_api::config::says_how_to_read)
            || http.cors.is_some()
            || http.openapi.is_some())
    {
        return Err(
            "http.enableRequestBuffering, http.cors, http.openapi and, but for its `validation`, http.body can only be set in \
                    `spec.config`"
                .into(),
        );
    }
    if http_of(&own).is_some_and(|http| !http.error_pages.is_empty() || http.https_redirect_code != 0) {
        return Err("http.errorPages and http.httpsRedirectCode can only be set in `spec.config`".into());
    }
    if http_of(&own).is_some_and(|http| http.a2a.is_some()) {
        return Err("http.a2a can only be set in `spec.config`".into());
    }
    if http_of(&own).is_some_and(|http| http.redirect_to_https) {
        return Err("http.redirectToHTTPS can only be set in `spec.config`".into());
    }
    if http_of(&own).is_some_and(|http| http.plugins.iter().any(|plugin| plugin.phase() == plugin::Phase::PreAuth)) {
        return Err("only plugins of `spec.config` can be PRE_AUTH".into());
    }
    if octelium_api::subrequests::without(own.clone()) != own {
        return Err(
            "an expression can't set `mirrors`, `basicAuth` or `externalAuthorization`; name a `parent` that has them"
                .into(),
        );
    }
    if container::is_in(&own) {
        return Err("an expression can't start a container; name a `parent` that has one".into());
    }
    if !config.parent.is_empty() {
        let parent = octelium_api::config::find(&written, &config.parent);
        let parent = parent.ok_or_else(|| format!("its parent `{}` does not exist", config.parent))?;
        config = octelium_api::config::merge(parent, &config);
    }
    let name = std::mem::take(&mut config.name);
    let parent = std::mem::take(&mut config.parent);
    // Inherited models, servers and guards were checked where the configurations are that they name.
    spec.config = Some(super::guards::without(octelium_api::mcp::without_servers(llm::without_models(config.clone()))));
    spec.config = spec.config.take().map(octelium_api::subrequests::without);
    // What can't stand beside `a2a` is refused without a parent too.
    if let Some(spec::Config { r#type: Some(spec::config::Type::Http(http)), .. }) = &mut spec.config {
        http.a2a = octelium_api::a2a::block(&written).cloned();
    }
    let object = Object::Service(parsed);
    let mut violations = octelium_api::validate::check(&object, std::time::UNIX_EPOCH);
    violations.extend(octelium_api::validate::unsupported(&object));
    violations.extend(confinement.iter().flat_map(|confinement| confinement.violations(&object)));
    if let Some(violation) = violations.first() {
        return Err(violation.to_string());
    }
    let written = long_form::expanded(&written);
    long_form::expand(written.mode(), &mut config);
    if let Some(header) = defaults::inherited(service, namespace).and_then(|defaults| defaults.header) {
        long_form::namespace::prepend_header(&mut config, &header);
    }
    container::resolve(service, &[&parent], &mut config);
    config.name = if name.is_empty() { "generated".into() } else { name };
    let mut violations = Vec::new();
    let upstreams = Upstreams::default().within(confinement);
    let models = models::Compiler::new(service, &written, &upstreams).models(&config, "config", &mut violations);
    let servers = mcp::Compiler::new(service, &written, &upstreams).servers(&config, "config", &mut violations);
    let mut config = EffectiveConfig {
        models,
        servers,
        ..effective(&config, written.mode(), "config", &upstreams, &mut violations)
    };
    if let Some(problem) = violations.first() {
        return Err(format!("{}: {}", problem.path, problem.message));
    }
    let reads = config.reads();
    let is_buffered = written.config.as_ref().and_then(http_of).is_some_and(|http| http.enable_request_buffering);
    if (reads.body || reads.body_map) && !is_buffered {
        return Err(
            "an expression of it reads the body, which is only there with `enableRequestBuffering` in `spec.config`"
                .into(),
        );
    }
    let named = written.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs);
    let blocks = written.config.iter().chain(named).filter_map(http_of).flat_map(|http| &http.plugins);
    rate_limit::separate_counters(&mut config.plugins, &mut config.shadows, blocks)?;
    cache::separate_entries(&mut config.plugins, value);
    Ok(config)
}

pub(super) fn effective(
    config: &spec::Config,
    mode: spec::Mode,
    path: &str,
    upstreams: &Upstreams,
    violations: &mut Vec<Violation>,
) -> EffectiveConfig {
    let http = http_of(config);
    let mut endpoints = endpoints(config, mode, path, upstreams, violations);
    endpoints.retain(|(_, role)| role.weight > 0);
    let mut auth = http.and_then(|http| UpstreamAuth::compile(http.auth.as_ref()?, config));
    if let Some(UpstreamAuth::Token(client)) = &mut auth
        && let Some(TokenClient::OAuth2(client)) = Arc::get_mut(client)
    {
        client.server.confine(upstreams.destinations.as_ref());
    }
    if let Some(UpstreamAuth::Invalid(message)) = &auth {
        violations.push(Violation { path: format!("{path}.http.auth"), message: message.clone() });
    }
    let (plugins, shadows) =
        shadow::split(http.map(|http| steps(http, &format!("{path}.http"), violations)).unwrap_or_default());
    let rewrite = http.and_then(|http| http.path.as_ref()).map_or(Ok(None), PathRewrite::compile);
    let rewrite = rewrite.unwrap_or_else(|message| {
        violations.push(Violation { path: format!("{path}.http.path.regex"), message });
        None
    });
    let direct = http.and_then(|http| http.response.as_ref()?.r#type.as_ref()).map(direct::compile).transpose();
    let direct = direct.unwrap_or_else(|(member, message)| {
        violations.push(Violation { path: format!("{path}.http.response.{member}"), message });
        None
    });
    EffectiveConfig {
        name: if config.name.is_empty() { "default".into() } else { config.name.as_str().into() },
        upstream: endpoints.first().map(|(upstream, _)| upstream.clone()),
        models: None,
        servers: None,
        forward_headers: http
            .and_then(|http| http.llm.as_ref()?.forward_headers.as_ref())
            .map(|list| Box::new(octelium_api::forward_headers::names(list).collect())),
        is_from_caller: http.and_then(|http| http.llm.as_ref()).is_some_and(|llm| llm.from_caller),
        estimates_prices: http.and_then(|http| http.llm.as_ref()).is_some_and(|llm| llm.estimate_prices),
        passed: http.and_then(|http| models::Passed::compile(http.llm.as_ref()?)),
        not_after: config.not_after.clone().into(),
        mirrors: subrequests::mirrors(config),
        awaits_container: container::of_upstream(config).is_some(),
        delivery: delivery::compile(config, mode, &endpoints, path, violations),
        total_timeout: delivery::total_timeout(config),
        auth: auth.map(Box::new),
        path: rewrite.map(Box::new),
        body_bytes_max: http.map_or(0, |http| http.max_body_size),
        compression: http.and_then(|http| http.compression.as_ref()).map(Compression::compile).map(Box::new),
        response_edits: http.and_then(|http| ResponseEdits::compile(http, path, violations)).map(Box::new),
        visibility: http.and_then(|http| http.visibility.as_ref()).map(Visibility::compile).map(Arc::new),
        headers: http
            .and_then(|http| http.header.as_ref())
            .map(|block| HeaderRules::compile(block, &format!("{path}.http.header"), violations)),
        plugins,
        shadows,
        direct: direct.map(Box::new),
    }
}

/// Compiles the plugins. The schema that all bodies must fit comes first.
fn steps(http: &spec::config::Http, path: &str, violations: &mut Vec<Violation>) -> Vec<Plugin> {
    let mut plugins = octelium_plugins::compile(http, Phase::PostAuth, &format!("{path}.plugins"), violations);
    if let Some(validation) = http.body.as_ref().and_then(|body| body.validation.as_ref()) {
        match json_schema::of_bodies(validation, &format!("{path}.body.validation")) {
            Ok(check) => plugins.insert(0, check),
            Err(found) => violations.extend(found),
        }
    }
    plugins
}

/// The settings of `tls`. Those of the older `clientCertificate` replace what `tls` says about the same.
pub(crate) fn tls(config: &spec::Config) -> spec::config::Tls {
    use spec::config::{client_certificate, tls};
    let mut settings = config.tls.clone().unwrap_or_default();
    let Some(older) = &config.client_certificate else { return settings };
    if !older.trusted_c_as.is_empty() {
        settings.trusted_c_as.clone_from(&older.trusted_c_as);
        (settings.append_to_system_pool, settings.insecure_skip_verify) = (false, false);
    }
    let secret = older.r#type.as_ref().map(|client_certificate::Type::FromSecret(name)| name.clone());
    let secret = secret.map(tls::client_certificate::Type::FromSecret);
    settings.client_certificate = Some(tls::ClientCertificate { r#type: secret });
    settings
}

/// Whether the upstream is asked or accepted under other names than that of its URL.
pub(crate) fn names_server(tls: &spec::config::Tls) -> bool {
    !tls.server_name.is_empty() || !tls.subject_alt_names.is_empty()
}

/// Parses the URL of an upstream. `wants_http2` is about TLS alone: without TLS, HTTP/2 has schemes of its own.
///
/// # Errors
/// What is wrong with it, in a sentence.
pub fn upstream(text: &str, tls: &spec::config::Tls, wants_http2: bool) -> Result<Upstream, String> {
    let url = Url::parse(text).map_err(|error| format!("`{text}` is not a URL: {error}"))?;
    let (scheme, is_http2) = match url.scheme() {
        "http" | "ws" => (Scheme::Http, false),
        "h2c" | "grpc" => (Scheme::Http, true),
        "https" | "wss" => (Scheme::Https, wants_http2),
        "grpcs" => (Scheme::Https, true),
        other => {
            return Err(format!("scheme `{other}` is not supported; use http, https, ws, wss, h2c, grpc or grpcs"));
        }
    };
    let host = match url.host() {
        Some(url::Host::Domain(domain)) => domain.to_owned(),
        Some(url::Host::Ipv4(address)) => address.to_string(),
        Some(url::Host::Ipv6(address)) => address.to_string(),
        None => return Err(format!("`{text}` has no host")),
    };
    let implied = || octelium_api::validate::url::default_port(url.scheme());
    let port = url.port_or_known_default().or_else(implied).ok_or("a port is needed")?;
    let shown = url.host_str().unwrap_or_default();
    let authority = url.port().map_or_else(|| shown.to_owned(), |port| format!("{shown}:{port}"));
    let client_certificate: Option<Arc<str>> = match &tls.client_certificate {
        None => None,
        Some(_) if scheme == Scheme::Http => {
            return Err("a client certificate is shown over TLS alone; use https or wss, or leave it out".into());
        }
        Some(shown) => {
            let Some(spec::config::tls::client_certificate::Type::FromSecret(name)) = &shown.r#type else {
                return Err("its client certificate needs `fromSecret`".into());
            };
            Some(name.as_str().into())
        }
    };
    if scheme == Scheme::Http && names_server(tls) {
        return Err("`tls.serverName` and `tls.subjectAltNames` need TLS; use https, or leave them out".into());
    }
    let tls = Tls {
        server_name: (!tls.server_name.is_empty()).then(|| tls.server_name.as_str().into()),
        alt_names: tls.subject_alt_names.clone(),
        trusted_cas: tls.trusted_c_as.clone(),
        append_to_system: tls.append_to_system_pool,
        insecure_skip_verify: tls.insecure_skip_verify,
        is_http2,
    };
    // Two https upstreams share connections only if they would have been verified alike.
    let pool_key = match scheme {
        Scheme::Http => format!("http://{host}:{port}"),
        Scheme::Https => {
            let shown = client_certificate.as_deref().unwrap_or_default();
            format!("https://{host}:{port} {shown} {}", fingerprint(&tls))
        }
    };
    Ok(Upstream {
        scheme,
        is_http2,
        is_grpc: false,
        authority: HeaderValue::from_str(&authority).map_err(|_| format!("`{authority}` can't be a Host header"))?,
        host: host.into(),
        port,
        tls: Arc::new(tls),
        client_certificate,
        user: None,
        timeouts: Timeouts::default(),
        keeps_address: false,
        pool_key: pool_key.into(),
        destinations: None,
    })
}

/// The TLS settings as a part of the pool key. They are written out, so that different ones never share a key.
fn fingerprint(tls: &Tls) -> String {
    let Tls { trusted_cas, append_to_system, insecure_skip_verify, is_http2, server_name, alt_names } = tls;
    let trusted_cas = trusted_cas.join(" ");
    format!("{append_to_system} {insecure_skip_verify} {is_http2} {server_name:?} {alt_names:?} {trusted_cas}")
}

/// The references of the Namespaces of one state, by uid. Routes that are compiled together share them.
#[derive(Default)]
pub struct Namespaces(Mutex<HashMap<String, Arc<Reference>>>);

impl Namespaces {
    fn reference(&self, namespace: &Stored) -> Arc<Reference> {
        let mut known = self.0.lock();
        let entry = known.entry(namespace.object.uid().to_owned());
        entry.or_insert_with(|| Arc::new(namespace.object.reference().into())).clone()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn p_t02_the_pool_key_follows_the_settings() {
        let key = |url, tls: &spec::config::Tls| upstream(url, tls, false).unwrap().pool_key;
        let plain = spec::config::Tls::default();
        assert_eq!(key("https://a.test", &plain), key("wss://A.test:443/", &plain));
        let keys = HashSet::from([
            key("https://a.test", &plain),
            key("https://a.test:444", &plain),
            key("http://a.test:443", &plain),
            key("grpcs://a.test", &plain),
            key("https://a.test", &spec::config::Tls { insecure_skip_verify: true, ..plain.clone() }),
            key("https://a.test", &spec::config::Tls { trusted_c_as: vec!["pem".into()], ..plain.clone() }),
        ]);
        assert_eq!(keys.len(), 6);
    }

    #[test]
    fn p_t03_the_scheme_implies_port_and_protocol() {
        for (url, expected) in [
            ("http://a.test", Some((Scheme::Http, 80, false))),
            ("https://a.test", Some((Scheme::Https, 443, false))),
            ("h2c://a.test", Some((Scheme::Http, 80, true))),
            ("grpc://a.test:50051", Some((Scheme::Http, 50051, true))),
            ("grpcs://a.test", Some((Scheme::Https, 443, true))),
            ("grpc://a.test", None),
        ] {
            let found = upstream(url, &spec::config::Tls::default(), false).ok();
            assert_eq!(found.map(|found| (found.scheme, found.port, found.is_http2)), expected, "{url}");
        }
    }
}
