//! Which requests of a Service count in usage, what they cost, and which of them are deprecated. Calls to models have prices of their own.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    ops::RangeInclusive,
    sync::Arc,
};

use octelium_api::{
    core::service::{
        Spec,
        spec::{Mode, PathRoute},
    },
    long_form::{
        self,
        routes::{is_under, is_under_in_any_case, prefix},
    },
    validate::Violation,
};
use octelium_consensus::State;

use super::{Route, Routes, deprecation::Deprecation, models::prices, openapi::Api};

const FREE_STATUSES_MAX: usize = 32;

/// A set of Services that may have more than were put into it. It spares the others' requests a search for Budgets.
#[derive(Debug, Clone, Copy, Default)]
pub struct Filter(u64);

impl Filter {
    pub(super) const ALL: Self = Self(u64::MAX);
    /// Stands for the Services that have settings of their own. No name has this bit.
    const OWN: u64 = 1 << 63;

    /// The same set with these Services too.
    pub(super) fn with(self, services: impl IntoIterator<Item = impl AsRef<str>>) -> Self {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let places = services.into_iter().map(|name| hasher.hash_one(name.as_ref()) % 63);
        Self(places.fold(self.0, |bits, place| bits | (1_u64 << place)))
    }

    /// The set that stands for one Service. That of a Service of mode LLM is empty.
    pub(super) fn of_route(name: &str, metering: Option<&Metering>, mode: Mode) -> Self {
        match metering {
            _ if mode == Mode::Llm => Self(0),
            Some(metering) if metering.is_on || metering.has_deprecations() => Self(Self::OWN),
            _ => Self(0).with([name]),
        }
    }
}

/// What holds for the requests under one path.
#[derive(Default)]
pub struct Terms {
    /// The path of their route; empty outside all routes.
    pub path: Box<str>,
    /// In millionths of a dollar.
    pub price: u64,
    /// Set if their route, or one around it, is deprecated.
    pub deprecation: Option<Arc<Deprecation>>,
}

/// The settings of one Service.
pub struct Metering {
    /// Whether they ask for all of its requests to be counted.
    is_on: bool,
    /// The longest path first. The last has all paths.
    terms: Box<[Terms]>,
    free_statuses: Box<[RangeInclusive<u16>]>,
    counts_server_errors: bool,
    /// By the numbers of the operations.
    deprecated_operations: BTreeMap<usize, Arc<Deprecation>>,
}

impl Metering {
    /// `None` if the defaults say all there is. `written` has the Service's short fields.
    pub(super) fn compile(
        written: &Spec,
        api: Option<&Api>,
        state: &State,
        violations: &mut Vec<Violation>,
    ) -> Option<Self> {
        let has_price = !written.price.is_empty() || written.routes.iter().any(|route| !route.price.is_empty());
        let is_on = has_price || written.metering.is_some();
        let deprecated_operations = api.map(|api| Deprecation::of_operations(written, api, state)).unwrap_or_default();
        if !is_on && written.routes.is_empty() && deprecated_operations.is_empty() {
            return None;
        }

        let block = written.metering.clone().unwrap_or_default();
        let free_statuses = free_statuses(&block.free_statuses).map_err(|violation| violations.push(violation));
        Some(Self {
            is_on,
            terms: terms(written, violations),
            free_statuses: free_statuses.unwrap_or_default(),
            counts_server_errors: block.count_server_errors,
            deprecated_operations,
        })
    }

    /// Finds what [`Self::compile`] would, and the settings that a Service of mode LLM would ignore.
    pub(super) fn check(written: &Spec, violations: &mut Vec<Violation>) {
        if long_form::mode(written) != Mode::Llm {
            terms(written, violations);
            violations.extend(written.metering.as_ref().and_then(|block| free_statuses(&block.free_statuses).err()));
            return;
        }

        let message = "calls to models always count, at their models' prices; remove it, or set a target's `price`";
        for (path, is_set) in [("spec.price", !written.price.is_empty()), ("spec.metering", written.metering.is_some())]
        {
            violations.extend(is_set.then(|| Violation { path: path.to_owned(), message: message.to_owned() }));
        }
    }

    fn has_deprecations(&self) -> bool {
        !self.deprecated_operations.is_empty() || self.terms.iter().any(|terms| terms.deprecation.is_some())
    }

    /// Those of a decoded path. Some upstreams ignore the case of letters, so the dearer reading holds.
    #[inline]
    pub fn terms_at(&self, path: &str) -> &Terms {
        let (everywhere, of_routes) = self.terms.split_last().expect("the Service's own terms are always there");
        let exact = of_routes.iter().position(|terms| is_under(path, &terms.path)).unwrap_or(of_routes.len());
        let longer = of_routes[..exact].iter().filter(|terms| is_under_in_any_case(path, &terms.path));
        let exact = of_routes.get(exact).unwrap_or(everywhere);
        longer.fold(exact, |dearest, other| if other.price > dearest.price { other } else { dearest })
    }

    /// That of the operation with this number.
    pub fn deprecation_of(&self, operation: usize) -> Option<&Arc<Deprecation>> {
        self.deprecated_operations.get(&operation)
    }
}

/// Each route inherits what it lacks from the innermost one around it.
fn terms(written: &Spec, violations: &mut Vec<Violation>) -> Box<[Terms]> {
    let own_price = |text: &str, path: String, violations: &mut Vec<Violation>| {
        (!text.is_empty()).then(|| prices::dollars(text, path).map_err(|error| violations.push(error)).unwrap_or(0))
    };
    let price = own_price(&written.price, "spec.price".to_owned(), violations).unwrap_or(0);
    let mut all = vec![Terms { price, ..Terms::default() }];

    let mut routes: Vec<(usize, &PathRoute)> = written.routes.iter().enumerate().collect();
    routes.sort_by_key(|(_, route)| prefix(&route.path).len());
    for (index, route) in routes {
        let outer = all.iter().rfind(|outer| is_under(&route.path, &outer.path)).unwrap_or(&all[0]);
        let price = own_price(&route.price, format!("spec.routes[{index}].price"), violations);
        let deprecation = route.deprecation.as_ref().and_then(|block| {
            let compiled = Deprecation::compile(block, &format!("spec.routes[{index}].deprecation"));
            compiled.map(Arc::new).map_err(|violation| violations.push(violation)).ok()
        });
        all.push(Terms {
            path: route.path.as_str().into(),
            price: price.unwrap_or(outer.price),
            deprecation: deprecation.or_else(|| outer.deprecation.clone()),
        });
    }
    all.sort_by_key(|terms| Reverse(terms.path.len()));
    all.into()
}

fn free_statuses(texts: &[String]) -> Result<Box<[RangeInclusive<u16>]>, Violation> {
    let path = "spec.metering.freeStatuses";
    if texts.len() > FREE_STATUSES_MAX {
        return Err(Violation { path: path.to_owned(), message: format!("more than {FREE_STATUSES_MAX} items") });
    }

    let range = |text: &str| {
        let range = match text.to_ascii_lowercase().strip_suffix("xx") {
            Some(class) => class.parse::<u8>().ok().map(|class| u16::from(class) * 100).map(|first| first..=first + 99),
            None => text.parse().ok().map(|status| status..=status),
        };
        range.filter(|range| (100..600).contains(range.start()))
    };
    let invalid = |index| Violation {
        path: format!("{path}[{index}]"),
        message: "expected a status like `404`, or a class like `4xx`".to_owned(),
    };
    texts.iter().enumerate().map(|(index, text)| range(text).ok_or_else(|| invalid(index))).collect()
}

impl Route {
    /// Whether any of its requests costs money, beside calls to models.
    pub fn has_price(&self) -> bool {
        self.metering.iter().flat_map(|metering| &metering.terms).any(|terms| terms.price > 0)
    }

    /// Whether a request counts that its upstream has answered with this status.
    pub fn counts_status(&self, status: u16) -> bool {
        let Some(metering) = &self.metering else { return status < 500 };
        let is_listed = metering.free_statuses.iter().any(|range| range.contains(&status));
        !is_listed && (status < 500 || metering.counts_server_errors)
    }
}

impl Routes {
    /// Whether all requests to a Service count in usage.
    pub fn meters(&self, route: &Route) -> bool {
        let is_on = route.metering.as_ref().is_some_and(|metering| metering.is_on);
        is_on || route.mode == Mode::Llm || self.budgets.lists_service(&route.reference.name)
    }

    /// Whether some may, other than calls to models.
    #[inline]
    pub fn may_meter(&self, route: &Route) -> bool {
        route.metering_filter.0 & (self.budgets.metered.0 | Filter::OWN) != 0
    }
}
