//! Which of the callers' paths lead to the same path of an upstream.

use url::Url;

use super::{
    routes::{is_under, is_under_in_any_case, prefix},
    upstream::{self, Endpoints},
};
use crate::{config, core::service::Spec};

/// The requests under `path` go to `base` at one of the `origins`. Neither path ends with a slash.
struct Mount {
    field: String,
    path: String,
    origins: std::collections::HashSet<Url>,
    base: String,
}

impl Mount {
    fn new(field: String, path: &str, written: Endpoints<'_>) -> Option<Self> {
        let first = upstream::url(written.urls.first()?);
        let (_, base) = upstream::split(&first);
        let base = prefix(if base.is_empty() { path } else { base }).to_owned();
        let origins = written.texts().filter_map(|text| upstream::split(&upstream::url(text)).0.parse().ok());
        Some(Self { field, path: prefix(path).to_owned(), origins: origins.collect(), base })
    }

    /// The callers' path that leads to this path of its upstream, or to a part of it.
    fn alias_of(&self, location: &str) -> Option<Alias<'_>> {
        let is_whole = is_under_in_any_case(location, &self.base);
        let rest = if is_whole { &location[self.base.len()..] } else { "" };
        let alias = Alias { field: &self.field, path: [&self.path, rest].concat(), is_whole };
        (is_whole || is_under(&self.base, location)).then_some(alias)
    }
}

/// Another way to what a path serves.
pub struct Alias<'m> {
    /// The `upstream` that leads there.
    pub field: &'m str,
    /// The callers' path, without a slash at its end.
    pub path: String,
    /// Whether it leads to all of it.
    pub is_whole: bool,
}

/// Those of a Service and its routes.
pub struct Mounts(Vec<Mount>);

impl Mounts {
    /// For a Service as it is written.
    pub fn of(spec: &Spec) -> Self {
        let long: Vec<_> = spec.config.iter().flat_map(|it| config::upstream_urls(it, "spec.config")).collect();
        let urls: Vec<_> = long.iter().map(|it| it.url.to_owned()).collect();
        let own = Mount::new("spec.upstream".to_owned(), "", Endpoints::of(spec))
            .or_else(|| Mount::new(long.first()?.path.clone(), "", Endpoints::with_equal_shares(&urls)));

        let of_routes = spec.routes.iter().enumerate().filter_map(|(index, route)| {
            Mount::new(format!("spec.routes[{index}].upstream"), &route.path, Endpoints::of_route(route))
        });
        Self(own.into_iter().chain(of_routes).collect())
    }

    /// Whether two of them lead to one server, so that a path may have aliases.
    pub fn may_overlap(&self) -> bool {
        let overlaps =
            |(index, own): (usize, &Mount)| self.0[..index].iter().any(|it| !it.origins.is_disjoint(&own.origins));
        self.0.iter().enumerate().any(overlaps)
    }

    fn serving(&self, path: &str) -> Option<&Mount> {
        self.0.iter().filter(|it| is_under(path, &it.path)).max_by_key(|it| it.path.len())
    }

    /// The ways through other mounts to what `path` serves.
    pub fn aliases(&self, path: &str) -> Vec<Alias<'_>> {
        let Some(own) = self.serving(path) else { return Vec::new() };
        let location = [&own.base, &prefix(path)[own.path.len()..]].concat();

        let others = self.0.iter().filter(|other| other.field != own.field && !other.origins.is_disjoint(&own.origins));
        let aliases = others.filter_map(|other| other.alias_of(&location));
        aliases.filter(|alias| self.serving(&alias.path).is_some_and(|it| it.field == alias.field)).collect()
    }
}
