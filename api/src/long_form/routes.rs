//! `routes` is a short form of named configurations, and of rules that choose them by path.

mod settings;

use std::cmp::Reverse;

pub use self::settings::{Settings, has_settings, header_at, sends_alike};
use super::{
    credential, headers, timeout,
    upstream::{self, Endpoints},
};
use crate::{
    Object,
    config::DEFAULT,
    core::{
        Condition, condition,
        service::{
            Spec,
            spec::{
                Config, Mode, PathRoute,
                config::{
                    Http, Type, Upstream,
                    http::{Header, Path, Response, Timeouts, header::AuthorizationMode, response},
                    upstream::CircuitBreaker,
                },
                dynamic_config::{Rule, rule},
            },
        },
    },
};

/// The most that a Service can have.
pub(crate) const ROUTES_MAX: usize = 64;
/// The configuration for the paths that have no upstream.
const NO_ROUTE: &str = "no-route";

/// A route's path without its last slash. That of `/` is empty.
pub fn prefix(path: &str) -> &str {
    path.trim_end_matches('/')
}

/// Whether the route `outer` has all the paths of `inner`.
pub fn is_under(inner: &str, outer: &str) -> bool {
    inner.strip_prefix(prefix(outer)).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The same for an upstream that ignores the case of letters.
pub fn is_under_in_any_case(inner: &str, outer: &str) -> bool {
    let outer = prefix(outer);
    inner
        .split_at_checked(outer.len())
        .is_some_and(|(start, rest)| start.eq_ignore_ascii_case(outer) && is_under(rest, ""))
}

/// The routes that need no log-in.
pub fn anonymous(spec: &Spec) -> impl Iterator<Item = &PathRoute> {
    spec.routes.iter().filter(|route| route.is_anonymous)
}

/// Whether the Service, or one of its routes, needs no log-in.
pub fn admits_anonymous(spec: &Spec) -> bool {
    spec.is_anonymous || anonymous(spec).next().is_some()
}

/// A copy with `isAnonymous`, if it is a Service with anonymous routes.
pub fn as_anonymous(object: &Object) -> Option<Object> {
    let Object::Service(service) = object else { return None };
    anonymous(service.spec.as_ref()?).next()?;

    let mut service = service.clone();
    service.spec.as_mut()?.is_anonymous = true;
    Some(service.into())
}

/// The routes under an anonymous one that need a log-in again.
pub fn protected_under<'s>(spec: &'s Spec, outer: &'s PathRoute) -> impl Iterator<Item = &'s PathRoute> {
    spec.routes.iter().filter(|route| !route.is_anonymous && is_under_in_any_case(&route.path, &outer.path))
}

/// The innermost route that has this path.
pub fn serving<'s>(spec: &'s Spec, path: &str) -> Option<&'s PathRoute> {
    spec.routes.iter().filter(|route| is_under(path, &route.path)).max_by_key(|route| prefix(&route.path).len())
}

/// A CEL expression for the requests under a route's path.
pub fn under(mode: Mode, path: &str) -> String {
    format!("({})", alternatives(request_path(mode), path).join(" || "))
}

/// The same for an upstream that ignores the case of letters.
pub fn under_in_any_case(mode: Mode, path: &str) -> String {
    let subject = format!("{}.lowerAscii()", request_path(mode));
    format!("({})", alternatives(&subject, &path.to_ascii_lowercase()).join(" || "))
}

fn request_path(mode: Mode) -> &'static str {
    if mode == Mode::Grpc { "ctx.request.grpc.http.path" } else { "ctx.request.http.path" }
}

fn alternatives(subject: &str, path: &str) -> Vec<String> {
    // A string of JSON is one of CEL.
    let quoted = |text: &str| serde_json::Value::from(text).to_string();
    match prefix(path) {
        "" => vec!["true".to_owned()],
        prefix => vec![
            format!("{subject} == {}", quoted(prefix)),
            format!("{subject}.startsWith({})", quoted(&format!("{prefix}/"))),
        ],
    }
}

/// Each route with its position.
fn numbered(written: &Spec) -> impl Iterator<Item = (usize, &PathRoute)> {
    written.routes.iter().enumerate().take(ROUTES_MAX)
}

/// The routes with an upstream of their own.
pub(crate) fn with_upstream(written: &Spec) -> impl Iterator<Item = (usize, &PathRoute)> {
    numbered(written).filter(|(_, route)| !upstream::of_route(route).is_empty())
}

/// The routes that become configurations, each with its position. The others leave their requests to the enclosing route.
pub fn with_config(written: &Spec) -> impl Iterator<Item = (usize, &PathRoute)> {
    numbered(written).filter(move |(_, route)| {
        let is_served = || serves_all_paths(written) || Settings::at(written, &route.path).mount.is_some();
        !upstream::of_route(route).is_empty() || has_settings(route) && is_served()
    })
}

/// The name of the configuration that serves a path, unless no route has an upstream for it.
pub fn config_at(written: &Spec, path: &str) -> String {
    let enclosing = with_config(written).filter(|(_, route)| is_under(path, &route.path));
    let innermost = enclosing.max_by_key(|(_, route)| prefix(&route.path).len());
    innermost.map_or(DEFAULT.to_owned(), |(index, _)| config_name(index))
}

fn config_name(index: usize) -> String {
    format!("route-{index}")
}

/// Whether the Service itself says where requests go.
fn serves_all_paths(written: &Spec) -> bool {
    let long = written.config.as_ref().and_then(|config| config.upstream.as_ref());
    !upstream::of(written).is_empty()
        || long.is_some_and(|long| long.r#type.is_some())
        || http(written).is_some_and(|http| http.response.is_some())
}

fn http(spec: &Spec) -> Option<&Http> {
    if let Type::Http(http) = super::block(spec)? { Some(http) } else { None }
}

/// Adds the configurations and rules to `long`, which has its mode and its own upstream already.
pub(super) fn expand(written: &Spec, long: &mut Spec) {
    let mut routes: Vec<_> = with_config(written).map(|(index, route)| (config_name(index), route)).collect();
    if routes.is_empty() {
        return;
    }
    let subject = request_path(long.mode());
    let serves_rest = serves_all_paths(written) || routes.iter().any(|(_, route)| prefix(&route.path).is_empty());

    if let Some(Config { r#type: Some(Type::Http(Http { header: Some(shared), .. })), .. }) = &mut long.config {
        for own in numbered(written).filter_map(|(_, route)| route.header.as_ref()) {
            headers::make_way(shared, own);
        }
    }
    let circuit_breaker = share_circuit_breaker(long);
    let is_mounted = http(long).is_some_and(|http| http.path.is_some());

    let dynamic = long.dynamic_config.get_or_insert_default();
    for (name, route) in &routes {
        let mut config = Config { name: name.clone(), ..config_of(written, route, is_mounted) };
        if let Some(own) = &mut config.upstream {
            own.circuit_breaker = circuit_breaker;
        }
        dynamic.configs.push(config);
    }
    routes.sort_by_key(|(_, route)| Reverse(prefix(&route.path).len()));
    for (name, route) in &routes {
        // The router's index decides each alternative without evaluating it, but not an `||` of them.
        let conditions = alternatives(subject, &route.path).into_iter().map(condition::Type::Match);
        dynamic.rules.extend(conditions.map(|condition| choose(name, condition)));
    }
    if !serves_rest {
        dynamic.configs.push(not_found());
        dynamic.rules.push(choose(NO_ROUTE, condition::Type::MatchAny(true)));
    }
}

/// Returns the Service's circuit breaker. If only routes have upstreams, it leaves `spec.config`, which has none to put it on.
fn share_circuit_breaker(long: &mut Spec) -> Option<CircuitBreaker> {
    let block = &mut long.config.as_mut()?.upstream;
    let breaker = block.as_ref()?.circuit_breaker?;
    let alone = Upstream { circuit_breaker: Some(breaker), ..Upstream::default() };
    block.take_if(|block| *block == alone);
    Some(breaker)
}

/// A route's configuration. A configuration has only one parent, so it repeats the settings of the enclosing routes.
/// `is_mounted`: whether the Service's own upstream has a base path.
fn config_of(written: &Spec, route: &PathRoute, is_mounted: bool) -> Config {
    let settings = Settings::at(written, &route.path);
    let mut own = Http {
        header: header_at(written, &route.path),
        timeouts: settings.timeout.map(|(_, time)| Timeouts { response_head: Some(time), ..Timeouts::default() }),
        ..Http::default()
    };
    if let Some((_, auth)) = settings.credential {
        own.auth = Some(credential::block(auth.clone()));
        withhold_authorization(written, own.header.get_or_insert_default());
        // No spelling of a path may take the credential to the upstream's other paths.
        own.path = (!is_mounted).then(|| Path { is_mount: true, ..Path::default() });
    }

    // With the parent, no route escapes the Service's plugins and limits.
    let r#type = (own != Http::default()).then_some(Type::Http(own));
    let mut config = Config { parent: DEFAULT.to_owned(), r#type, ..Config::default() };
    if let Some((_, mount)) = settings.mount {
        upstream::mount(&mut config, prefix(&mount.path), Endpoints::of_route(mount));
    }
    config
}

/// Takes back the default of the short form, which doesn't hold beside a credential.
fn withhold_authorization(written: &Spec, own: &mut Header) {
    let shared = written.config.as_ref().and_then(super::header_of);
    let is_chosen = own.authorization_mode != 0 || shared.is_some_and(|header| header.authorization_mode != 0);
    // An anonymous Service passes the header on in either form.
    if !is_chosen && !written.is_anonymous {
        own.set_authorization_mode(AuthorizationMode::Delete);
    }
}

pub(super) fn choose(name: &str, condition: condition::Type) -> Rule {
    Rule {
        condition: Some(Condition { r#type: Some(condition) }),
        r#type: Some(rule::Type::ConfigName(name.to_owned())),
    }
}

fn not_found() -> Config {
    let direct = response::Direct {
        status_code: 404,
        content_type: "text/plain".to_owned(),
        r#type: Some(response::direct::Type::Inline("No route matches this path.\n".to_owned())),
    };
    let http = Http { response: Some(Response { r#type: Some(response::Type::Direct(direct)) }), ..Http::default() };
    Config { name: NO_ROUTE.to_owned(), r#type: Some(Type::Http(http)), ..Config::default() }
}

/// The written field from which a path in a route's configuration stems.
pub(super) fn written_path(written: &Spec, path: &str) -> Option<String> {
    with_config(written).next()?;
    let (position, rest) = super::added_config(written, path)?;
    let Some((index, route)) = with_config(written).nth(position) else { return Some("spec.routes".to_owned()) };

    let Settings { mount, credential, timeout } = Settings::at(written, &route.path);
    let of_route = |index: usize, member: &str| format!("spec.routes[{index}]{member}");
    let of_upstream = || match mount {
        Some((index, _)) if rest == ".upstream" => Some(of_route(index, rest)),
        Some((index, mount)) => Some(of_route(index, &upstream::written_member(rest, Endpoints::of_route(mount))?)),
        None => super::own_upstream_path(written, rest),
    };
    let of_credential = || Some(of_route(credential?.0, &credential::written_member(rest)?));
    let of_timeout = || timeout.filter(|_| rest == timeout::MEMBER).map(|(index, _)| of_route(index, ".timeout"));

    let own = matches!(rest, "" | ".name").then(|| of_route(index, ""));
    let short = own.or_else(of_upstream).or_else(of_credential).or_else(of_timeout);
    Some(short.unwrap_or_else(|| format!("spec.config{rest}")))
}
