//! What a caller's requests to a Service cost, and how fast they may come.

use octelium_actors::{access, context_of, router::Route, sessions::SessionEntry};
use octelium_api::{
    Kind, Object,
    control::service_terms::Terms,
    core::service::{Spec, spec::Mode},
    duration,
    long_form::rate_limit,
};
use octelium_llm::price::parse_dollars;
use octelium_policy::{Context, OwnedRequest, Unknown};

use crate::reports::budgets::Moment;

/// The parts of a request that a route's path doesn't tell.
const UNKNOWN: [&str; 10] =
    ["address", "host", "transport", "query", "parameters", "headers", "size", "body", "route", "openapi"];

/// `None` if there is neither a price nor a rate limit.
fn written(path: &str, price: &str, rate: &str) -> Option<Terms> {
    let micro_dollars = parse_dollars(price);
    let is_any = micro_dollars.is_some() || !rate.is_empty();
    is_any.then(|| Terms { path: path.to_owned(), micro_dollars, rate: rate.to_owned() })
}

fn per_second(rate: &str) -> f64 {
    let Ok(rate) = rate_limit::parse(rate) else { return 0.0 };
    let window = rate.window.as_ref().and_then(duration::to_std);
    window.map_or(0.0, |window| rate.limit as f64 / window.as_secs_f64())
}

impl Moment {
    /// Those of the Service, and of each route that one of these Sessions of a User could call.
    pub(super) fn terms(&self, route: &Route, sessions: &[&SessionEntry]) -> Vec<Terms> {
        let Object::Service(service) = &route.service.stored().object else { return Vec::new() };
        let Some(spec) = &service.spec else { return Vec::new() };
        let Some(first) = sessions.first() else { return Vec::new() };

        let guarded = spec.routes.iter().filter(|it| !it.is_anonymous);
        let of_routes = guarded.filter_map(|it| written(&it.path, &it.price, &it.rate_limit));
        let reached = of_routes.filter(|it| sessions.iter().any(|session| self.could_call(route, session, &it.path)));
        written("", &spec.price, self.rate(route, spec, first)).into_iter().chain(reached).collect()
    }

    /// The highest rate of the User's Groups, or else the Service's, or else its Namespace's.
    fn rate<'a>(&'a self, route: &Route, spec: &'a Spec, session: &SessionEntry) -> &'a str {
        let own = spec.group_rate_limits.iter().filter(|it| session.user.group_names().any(|group| group == it.group));
        let highest = own.map(|it| it.rate.as_str()).max_by(|one, other| per_second(one).total_cmp(&per_second(other)));
        let of_service = Some(spec.rate_limit.as_str()).filter(|rate| !rate.is_empty());
        highest.or(of_service).or_else(|| self.default_rate(&route.namespace.name)).unwrap_or_default()
    }

    fn default_rate(&self, namespace: &str) -> Option<&str> {
        let Object::Namespace(namespace) = &self.state.by_name(Kind::Namespace, namespace)?.object else { return None };
        Some(namespace.spec.as_ref()?.defaults.as_ref()?.rate_limit.as_str())
    }

    fn could_call(&self, route: &Route, session: &SessionEntry, path: &str) -> bool {
        let grpc = (route.mode == Mode::Grpc).then(Default::default);
        let request = OwnedRequest { path: path.to_owned(), grpc, ..OwnedRequest::default() };
        let unknown = Unknown::new(UNKNOWN.to_vec());
        let context = context_of(route, Some(session), Some(&request), self.unix_nanos);
        access::could_allow(route, Some(session), &Context { unknown: Some(&unknown), ..context })
    }
}
