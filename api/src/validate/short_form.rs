//! `upstream`, `routes` and `egress` as they are written, and the long fields that can't stand beside them.

mod anonymous;
mod egress;
mod endpoints;
mod settings;

use std::collections::{BTreeSet, HashSet};

use super::{Report, headers, url};
use crate::{
    core::service::{
        Spec,
        spec::{
            Mode, PathRoute,
            config::{Http, Type, upstream::Type as Long},
        },
    },
    long_form::{
        self, routes,
        upstream::{self, Endpoints},
    },
};

const URLS_MAX: usize = 100;
const PATH_BYTES_MAX: usize = 256;
const SCHEMES: [&str; 7] = ["http", "https", "ws", "wss", "h2c", "grpc", "grpcs"];

/// Returns whether they are valid. If not, the long form would repeat their faults in terms that nobody wrote.
pub(super) fn check(spec: &Spec, report: &mut Report) -> bool {
    let earlier = report.list.len();
    settings::check(spec, report);
    egress::check(spec, report);
    endpoints::check(spec, "spec", Endpoints::of(spec), report);
    if upstream::of(spec).is_empty() && spec.routes.is_empty() {
        return report.list.len() == earlier;
    }

    let mode = long_form::mode(spec);
    let field = if upstream::of(spec).is_empty() { "spec.routes" } else { "spec.upstream" };
    if !matches!(mode, Mode::Http | Mode::Web | Mode::Grpc | Mode::Llm | Mode::Mcp) {
        report.add(field, "needs `spec.mode` HTTP, WEB, GRPC, LLM or MCP");
    }
    if crate::route::is_routed(spec) {
        report.add(field, "can't be combined with `spec.route` or `spec.listeners`, which Kubernetes' routes write");
    }
    if !upstream::of(spec).is_empty() {
        own_upstream(spec, report);
    }
    if !spec.routes.is_empty() && report.count("spec.routes", spec.routes.len(), routes::ROUTES_MAX) {
        let has_block = http(spec).is_some_and(|http| http.llm.is_some() || http.mcp.is_some());
        if has_block || matches!(mode, Mode::Llm | Mode::Mcp) {
            report
                .add("spec.routes", "models and MCP servers aren't chosen by path; use `llm.models` or `mcp.servers`");
        } else {
            (0..spec.routes.len()).for_each(|index| route(spec, index, report));
            beside_routes(spec, report);
            if report.list.len() == earlier {
                anonymous::check(spec, report);
            }
        }
    }
    report.list.len() == earlier
}

fn http(spec: &Spec) -> Option<&Http> {
    match spec.config.as_ref()?.r#type.as_ref()? {
        Type::Http(http) => Some(http),
        _ => None,
    }
}

/// The long field that says where requests go, if there is one.
fn long_upstream(spec: &Spec) -> Option<&'static str> {
    Some(match spec.config.as_ref()?.upstream.as_ref()?.r#type.as_ref()? {
        Long::Url(_) => "spec.config.upstream.url",
        Long::Loadbalance(_) => "spec.config.upstream.loadbalance",
        Long::Container(_) => "spec.config.upstream.container",
        Long::KubernetesService(_) => "spec.config.upstream.kubernetesService",
    })
}

/// The same in either form.
fn any_upstream(spec: &Spec) -> Option<&'static str> {
    if upstream::of(spec).is_empty() { long_upstream(spec) } else { Some("spec.upstream") }
}

fn response(spec: &Spec) -> Option<&'static str> {
    http(spec)?.response.as_ref().map(|_| "spec.config.http.response")
}

fn rewrite(spec: &Spec) -> Option<&'static str> {
    http(spec)?.path.as_ref().map(|_| "spec.config.http.path")
}

fn rules(spec: &Spec) -> Option<&'static str> {
    spec.dynamic_config.as_ref()?.rules.first().map(|_| "spec.dynamicConfig.rules")
}

fn conflicts<const N: usize>(short: &str, long: [Option<&str>; N], report: &mut Report) {
    for long in long.into_iter().flatten() {
        report.add(short, format!("can't be combined with `{long}`, which also says where requests go; keep one"));
    }
}

fn has_user(spec: &Spec) -> bool {
    spec.config.iter().flat_map(|config| &config.upstream).any(|long| !long.user.is_empty())
}

fn has_base_path(text: &str) -> bool {
    !matches!(upstream::split(&upstream::url(text)).1, "" | "/")
}

fn own_upstream(spec: &Spec, report: &mut Report) {
    check_urls(spec, "spec.upstream", &spec.upstream, &spec.upstreams, report);
    let is_mounted = upstream::of(spec).iter().any(|text| has_base_path(text));
    conflicts("spec.upstream", [long_upstream(spec), response(spec), rewrite(spec).filter(|_| is_mounted)], report);
}

/// Checks the `upstream` at `field`, which is either `one` or a `list`.
fn check_urls(spec: &Spec, field: &str, one: &str, list: &[String], report: &mut Report) {
    let mode = long_form::mode(spec);
    if !one.is_empty() {
        if !list.is_empty() {
            report.add(field, "is given as `upstreams` too; write one list");
        }
        return check_url(&upstream::url(one), mode).unwrap_or_else(|message| report.add(field, message));
    }
    if !report.count(field, list.len(), URLS_MAX) {
        return;
    }

    // The gateway would dial them itself.
    if has_user(spec) && list.len() > 1 {
        report.add(field, "a list can't be combined with `spec.config.upstream.user`; use `loadbalance`");
    }

    let urls: Vec<_> = list.iter().map(|text| upstream::url(text)).collect();
    for (index, url) in urls.iter().enumerate() {
        let at = format!("{field}[{index}]");
        if let Err(message) = check_url(url, mode) {
            report.add(&at, message);
        } else if upstream::split(url).1 != upstream::split(&urls[0]).1 {
            report.add(&at, "its path differs from that of the first; all need the same");
        } else if urls[..index].contains(url) {
            report.add(&at, "is given twice; for a larger share, use `weights`");
        }
    }
}

fn check_url(text: &str, mode: Mode) -> Result<(), String> {
    match text.split_once("://") {
        None => return Err("needs a scheme or a port, like `https://api.example.com` or `10.0.0.5:8080`".to_owned()),
        Some((scheme, _)) if !SCHEMES.iter().any(|known| known.eq_ignore_ascii_case(scheme)) => {
            return Err(format!("expected one of the schemes {}", SCHEMES.join(", ")));
        }
        Some(_) => {}
    }
    match url::strict(text)?.1 {
        _ if mode == Mode::Mcp => url::mcp_server(text).map(drop),
        tail if tail.contains('?') => Err("can't have a query; the upstream gets the caller's".to_owned()),
        tail if tail.contains('*') => Err("needs no `*`: the rest of the caller's path is appended".to_owned()),
        _ => url::provider(text).map(drop),
    }
}

fn route(spec: &Spec, index: usize, report: &mut Report) {
    let (route, at) = (&spec.routes[index], format!("spec.routes[{index}]"));
    check_urls(spec, &format!("{at}.upstream"), &route.upstream, &route.upstreams, report);
    endpoints::check(spec, &at, Endpoints::of_route(route), report);
    if let Some(header) = &route.header {
        headers::check(&format!("{at}.header"), header, false, report);
    }
    if let Some(fault) = route.upstream_auth.as_ref().and_then(settings::auth_fault) {
        report.add(&format!("{at}.upstreamAuth"), fault);
    }

    if let Err(message) = check_path(&route.path) {
        return report.add(&format!("{at}.path"), message);
    }
    let prefix = routes::prefix(&route.path);
    let mut earlier = spec.routes[..index].iter();
    if let Some(same) = earlier.position(|other| routes::prefix(&other.path).eq_ignore_ascii_case(prefix)) {
        report.add(&format!("{at}.path"), format!("is the path of `spec.routes[{same}]` too; make them one route"));
    }
    if upstream::of_route(route).is_empty() {
        // Its `allow` may also be there for the routes under it.
        let overlaps = |other: &str| routes::is_under(&route.path, other) || routes::is_under(other, &route.path);
        let is_served = any_upstream(spec).or(response(spec)).or(rules(spec)).is_some()
            || routes::with_upstream(spec).any(|(_, other)| overlaps(&other.path));
        // It is anonymous itself, or asks for a log-in again.
        let decides_login = routes::anonymous(spec).any(|open| routes::is_under(&route.path, &open.path));
        let has_receiver = any_upstream(spec).is_some() || routes::Settings::at(spec, &route.path).mount.is_some();
        if !is_served {
            report.add(&format!("{at}.upstream"), "missing, and the Service has no `upstream` either");
        } else if *route == (PathRoute { path: route.path.clone(), ..PathRoute::default() }) && !decides_login {
            report
                .add(&at, "changes nothing; give it a field such as `upstream`, `allow`, `isAnonymous` or `rateLimit`");
        } else if route.upstream_auth.is_some() && !has_receiver {
            let message = "reaches no upstream; a route with its own `upstream` needs its own credential";
            report.add(&format!("{at}.upstreamAuth"), message);
        }
    } else if let Some(field) = any_upstream(spec).filter(|_| prefix.is_empty()) {
        report.add(&format!("{at}.upstream"), format!("the route `/` leaves no path for `{field}`; keep one"));
    }
}

/// A pattern that was taken literally would match nothing, and so its `allow` would protect nothing.
pub(super) fn check_path(path: &str) -> Result<(), String> {
    if path.is_empty() {
        return Err("missing: a prefix like `/api`".to_owned());
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(format!("has {} bytes; at most {PATH_BYTES_MAX}", path.len()));
    }
    if path.contains(['*', '{', '(', '[', '^', '|']) || path.contains("/:") || path.ends_with('$') {
        return Err("is a prefix, not a pattern: `/api` matches `/api` and all paths under it".to_owned());
    }
    url::canonical_path(path)?;
    if path.contains(",/") {
        return Err("is one prefix; give each its own entry".to_owned());
    }
    if path.contains(['%', ';']) || path.split('/').any(|segment| segment.ends_with('.')) {
        return Err("can't have `%`, `;` or a dot at the end of a segment, which servers read differently".to_owned());
    }
    Ok(())
}

fn beside_routes(spec: &Spec, report: &mut Report) {
    // A credential is confined to its route's path, as an upstream is.
    let is_mount = |route: &PathRoute| !upstream::of_route(route).is_empty() || route.upstream_auth.is_some();
    if spec.routes.iter().any(is_mount) {
        conflicts("spec.routes", [rules(spec), response(spec), rewrite(spec)], report);
    } else if spec.routes.iter().any(routes::has_settings) {
        conflicts("spec.routes", [rules(spec)], report);
    }

    let sharing = routes::with_upstream(spec).filter(|(_, route)| route.upstream_auth.is_none());
    let texts: Vec<_> = sharing.map(|(_, route)| upstream::of_route(route)).collect();
    if texts.is_empty() {
        return;
    }

    // The members of a list stand for one server.
    let origin = |text: &String| upstream::split(&upstream::url(text)).0.to_ascii_lowercase();
    let lists = texts.into_iter().chain([upstream::of(spec)]).filter(|list| !list.is_empty());
    let servers: HashSet<BTreeSet<_>> = lists.map(|list| list.iter().map(origin).collect()).collect();
    let has_several = servers.len() > 1 || long_upstream(spec).is_some();

    let long = http(spec).and_then(|http| http.auth.as_ref()).map(|_| "spec.config.http.auth");
    if has_several && let Some(field) = long.or(spec.upstream_auth.as_ref().map(|_| "spec.upstreamAuth")) {
        let message = format!(
            "would send the credential of `{field}` to several servers; give each route its own `upstreamAuth`"
        );
        report.add("spec.routes", message);
    }
}
