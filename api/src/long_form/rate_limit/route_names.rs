//! Lets the count of a route's `rateLimit` follow its path.
//!
//! The limit's plugin, and with it its counters, is named after the position at which the route got it. Once that isn't the route's
//! position any more, a system label of the Service remembers it. Without the label, all nodes agree on the names, whatever their release.

use std::borrow::Cow;

use crate::{
    core::{
        Service,
        service::{Spec, spec::config::Type},
    },
    long_form::routes::{ROUTES_MAX, prefix},
};

/// The system label, with words like `1=/orders`.
const LABEL: &str = "route-rate-limits";
/// How many paths it lists. Those of deleted routes stay while there is room, so that no new route inherits their counts.
const PATHS_MAX: usize = 2 * ROUTES_MAX;

/// The name of the plugin with this number.
pub(super) fn name(number: usize) -> String {
    format!("route-{number}-rate-limit")
}

/// The position and path of each route with a limit. A limit ignores the case of letters.
fn limited(service: &Service) -> impl Iterator<Item = (usize, String)> {
    let routes = service.spec.iter().flat_map(|spec| &spec.routes).enumerate().take(ROUTES_MAX);
    let limited = routes.filter(|(_, route)| !route.rate_limit.is_empty());
    limited.map(|(position, route)| (position, prefix(&route.path).to_ascii_lowercase()))
}

fn label(service: &Service) -> Option<&str> {
    service.metadata.as_ref()?.system_labels.get(LABEL).map(String::as_str)
}

/// Paths with their numbers, the oldest first.
struct Numbers(Vec<(usize, String)>);

impl Numbers {
    /// Those of the label, and those of routes that an older release has added since.
    fn of(service: &Service) -> Self {
        let words = label(service).unwrap_or_default().split(' ').filter_map(|word| word.split_once('='));
        let stored =
            words.filter_map(|(number, path)| Some((usize::from(number.parse::<u16>().ok()?), path.to_owned())));

        let mut numbers = Self(stored.collect());
        numbers.add(service);
        numbers
    }

    fn get(&self, path: &str) -> Option<usize> {
        self.0.iter().find(|(_, known)| known == path).map(|(number, _)| *number)
    }

    /// Gives each new path its position, or else the next number that is free.
    fn add(&mut self, service: &Service) {
        for (position, path) in limited(service) {
            if self.get(&path).is_some() {
                continue;
            }
            let mut number = position;
            while self.0.iter().any(|(taken, _)| *taken == number) {
                number += 1;
            }
            self.0.push((number, path));
        }
    }
}

/// The position and number of each route for which the two differ.
pub fn moved(service: &Service) -> Vec<(usize, usize)> {
    if label(service).is_none() {
        return Vec::new();
    }
    let numbers = Numbers::of(service);
    let all = limited(service).filter_map(|(position, path)| Some((position, numbers.get(&path)?)));
    all.filter(|(position, number)| position != number).collect()
}

/// Notes in `after` the names that its routes had `before`.
pub fn remember(before: &Service, after: &mut Service) {
    let current = Vec::from_iter(limited(after));
    if limited(before).eq(current.iter().cloned()) {
        return;
    }

    let mut numbers = Numbers::of(before);
    numbers.add(after);
    let Numbers(mut entries) = numbers;
    let is_deleted = |path: &String| current.iter().all(|(_, other)| other != path);
    while entries.len() > PATHS_MAX
        && let Some(oldest) = entries.iter().position(|(_, path)| is_deleted(path))
    {
        entries.remove(oldest);
    }

    let labels = &mut after.metadata.get_or_insert_default().system_labels;
    if entries.iter().all(|entry| current.contains(entry)) {
        labels.remove(LABEL);
    } else {
        let words = Vec::from_iter(entries.iter().map(|(number, path)| format!("{number}={path}")));
        labels.insert(LABEL.to_owned(), words.join(" "));
    }
}

/// Gives the plugins in the `long` form of a Service the names that it remembers.
pub fn restore<'s>(service: &Service, mut long: Cow<'s, Spec>) -> Cow<'s, Spec> {
    let renamed = Vec::from_iter(moved(service).into_iter().map(|(position, number)| (name(position), name(number))));
    if !renamed.is_empty()
        && let Some(Type::Http(http)) = long.to_mut().config.as_mut().and_then(|config| config.r#type.as_mut())
    {
        for plugin in &mut http.plugins {
            if let Some((_, remembered)) = renamed.iter().find(|(by_position, _)| *by_position == plugin.name) {
                plugin.name.clone_from(remembered);
            }
        }
    }
    long
}
