//! A route's `allow` and `require` go by the path that a caller sends. Another route may lead to the same path of the upstream.

use octelium_api::{
    allow, config,
    core::service::{
        Spec,
        spec::{Allow, PathRoute},
    },
    long_form::{
        routes::{is_under, prefix},
        upstream,
    },
};
use url::Url;

/// How many callers a warning names.
const NAMED_MAX: usize = 5;

/// The requests under `path` go to `base` at `origin`. Neither path ends with a slash.
struct Mount<'s> {
    field: String,
    path: &'s str,
    origin: Url,
    base: String,
}

impl<'s> Mount<'s> {
    fn new(field: String, path: &'s str, written: &str) -> Option<Self> {
        let url = upstream::url(written);
        let (origin, base) = upstream::split(&url);
        let base = prefix(if base.is_empty() { path } else { base }).to_owned();
        Some(Self { field, path: prefix(path), origin: origin.parse().ok()?, base })
    }

    /// The callers' path that leads to this path of its upstream, or to a part of it.
    fn path_to(&self, location: &str) -> Option<String> {
        if is_under(location, &self.base) {
            return Some([self.path, &location[self.base.len()..]].concat());
        }
        is_under(&self.base, location).then(|| self.path.to_owned())
    }
}

fn mounts(spec: &Spec) -> Vec<Mount<'_>> {
    let long = spec.config.iter().flat_map(|it| config::upstream_urls(it, "spec.config")).next();
    let own = Mount::new("spec.upstream".to_owned(), "", &spec.upstream)
        .or_else(|| long.and_then(|it| Mount::new(it.path, "", it.url)));
    let routes = spec.routes.iter().enumerate();
    let of_routes =
        routes.filter_map(|(index, it)| Mount::new(format!("spec.routes[{index}].upstream"), &it.path, &it.upstream));
    own.into_iter().chain(of_routes).collect()
}

/// A warning for each way around a route's restriction.
pub(super) fn detours(spec: &Spec) -> Vec<String> {
    let mounts = if spec.routes.is_empty() { Vec::new() } else { mounts(spec) };
    let serving = |path: &str| mounts.iter().filter(|it| is_under(path, it.path)).max_by_key(|it| it.path.len());

    let mut found = Vec::new();
    for route in spec.routes.iter().filter(|route| route.allow.is_some() || !route.require.is_empty()) {
        let Some(own) = serving(&route.path) else { continue };
        let location = [&own.base, &prefix(&route.path)[own.path.len()..]].concat();

        for other in mounts.iter().filter(|other| other.origin == own.origin) {
            let is_detour =
                |path: &String| !is_under(path, &route.path) && serving(path).is_some_and(|it| it.field == other.field);
            let Some(path) = other.path_to(&location).filter(is_detour) else { continue };
            let Some(escape) = escape(spec, route, &path) else { continue };
            let path = if path.is_empty() { "/" } else { &path };
            found.push(format!(
                "{}: `{path}` serves what the route `{}` restricts, {escape}; restrict `{path}` too",
                other.field, route.path
            ));
        }
    }
    found
}

/// What of the route's restriction doesn't hold at `path`, in words.
fn escape(spec: &Spec, route: &PathRoute, path: &str) -> Option<String> {
    let enclosing = || spec.routes.iter().filter(|other| is_under(path, &other.path));
    let innermost = enclosing().filter(|other| other.allow.is_some()).max_by_key(|other| other.path.len());
    let admitted = innermost.map_or(&spec.allow, |other| &other.allow);
    let gaining = route.allow.as_ref().and_then(|listed| others(admitted.as_ref(), listed));

    let required: Vec<_> = enclosing().flat_map(|other| &other.require).chain(&spec.require).collect();
    let is_unbound = route.require.iter().any(|requirement| !required.contains(&requirement));
    match (gaining, is_unbound) {
        (Some(who), true) => Some(format!("to {who} and without its `require`")),
        (Some(who), false) => Some(format!("to {who}")),
        (None, _) => is_unbound.then(|| "without its `require`".to_owned()),
    }
}

/// Who is `admitted` but not `listed`.
fn others(admitted: Option<&Allow>, listed: &Allow) -> Option<String> {
    let Some(admitted) = admitted else { return Some("whoever a Policy admits".to_owned()) };
    let lists = allow::lists(admitted).into_iter().zip(allow::lists(listed));
    let mut names = lists.flat_map(|((list, _, all), (.., known))| {
        all.iter()
            .filter(move |name| !known.contains(name))
            .map(move |name| format!("{} `{name}`", list.trim_end_matches('s')))
    });

    let named = Vec::from_iter(names.by_ref().take(NAMED_MAX)).join(", ");
    let more = if names.next().is_some() { " and others" } else { "" };
    (!named.is_empty()).then(|| named + more)
}
