//! `routes` is a short form of named configurations, and of rules that choose them by path.

use std::cmp::Reverse;

use super::upstream;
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
                    Http, Type,
                    http::{Response, response},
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

/// The routes that become configurations, each with its position. The others leave their requests to the enclosing route.
pub(crate) fn with_upstream(written: &Spec) -> impl Iterator<Item = (usize, &PathRoute)> {
    written.routes.iter().enumerate().take(ROUTES_MAX).filter(|(_, route)| !upstream::of_route(route).is_empty())
}

/// Adds the configurations and rules to `long`, which has its mode and its own upstream already.
pub(super) fn expand(written: &Spec, long: &mut Spec) {
    let mut routes: Vec<_> = with_upstream(written).map(|(index, route)| (format!("route-{index}"), route)).collect();
    if routes.is_empty() {
        return;
    }
    let subject = request_path(long.mode());
    let serves_rest = long.config.as_ref().is_some_and(|config| config.upstream.is_some())
        || routes.iter().any(|(_, route)| prefix(&route.path).is_empty());
    let dynamic = long.dynamic_config.get_or_insert_default();
    for (name, route) in &routes {
        // With the parent, no route escapes the Service's plugins and limits.
        let mut config = Config { name: name.clone(), parent: DEFAULT.to_owned(), ..Config::default() };
        upstream::mount(&mut config, prefix(&route.path), upstream::of_route(route));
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
    with_upstream(written).next()?;
    let (index, rest) = super::added_config(written, path)?;
    Some(match (with_upstream(written).nth(index), rest) {
        (None, _) => "spec.routes".to_owned(),
        (Some((index, _)), "" | ".name") => format!("spec.routes[{index}]"),
        (Some((index, _)), ".upstream") => format!("spec.routes[{index}].upstream"),
        (Some((index, _)), _) if let Some(member) = upstream::written_member(rest) => {
            format!("spec.routes[{index}]{member}")
        }
        (Some(_), inherited) => format!("spec.config{inherited}"),
    })
}
