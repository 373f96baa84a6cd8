//! `rateLimit: 100/minute` is a short form of a plugin that counts for each User, or for each address of anonymous callers.
//! Each of the `groupRateLimits` is such a plugin too, whose condition leaves out the Users that have a higher rate.

pub mod route_names;

use std::{borrow::Cow, cmp::Reverse};

use super::{
    plugins::ALWAYS,
    routes::{ROUTES_MAX, under_in_any_case},
};
use crate::{
    allow::{self, conditions::cel},
    amount,
    core::{
        Condition,
        service::{
            Spec,
            spec::config::{
                Type,
                http::{
                    self,
                    plugin::{RateLimit, rate_limit},
                },
                llm, mcp,
            },
        },
    },
    duration,
    name::Derived,
};

/// The most `groupRateLimits` of a Service.
pub(crate) const GROUPS_MAX: usize = 32;

/// What is said about a text that is no rate.
pub(crate) const EXPECTED: &str = "expected requests per time, like `100/minute` or `5/10s`";

/// Reads a rate like `100/minute`, `5/10s` or `20k/day`.
///
/// # Errors
/// A sentence, if it is none.
pub fn parse(text: &str) -> Result<RateLimit, String> {
    let (count, time) = text.split_once('/').ok_or(EXPECTED)?;
    let limit = amount::count(count.trim()).and_then(|count| i64::try_from(count).ok()).ok_or(EXPECTED)?;
    if limit == 0 {
        return Err("admits no request; to stop all traffic, set `spec.isDisabled`".to_owned());
    }

    let time = time.trim();
    let window = duration::parse(time).or_else(|| duration::parse(&format!("1{time}"))).ok_or(EXPECTED)?;
    // A rate is stored as it is written, and older nodes read it too.
    if duration::has_years(time) {
        return Err(format!("write its time in days, as `{limit}/{}`", duration::text(window)));
    }
    let window = duration::from_std(window);
    duration::checked(&window).map_err(|error| format!("its time {error}"))?;

    let key = rate_limit::Key { r#type: Some(rate_limit::key::Type::PerUser(true)) };
    Ok(RateLimit { limit, window: Some(window), key: Some(key), ..RateLimit::default() })
}

/// One rate of a Service as it is written.
pub(crate) struct Field<'s> {
    place: Place,
    pub text: &'s str,
}

/// Where a rate is written, with its position in that list.
#[derive(Clone, Copy)]
enum Place {
    Route(usize),
    Group(usize),
    Service,
}

impl Field<'_> {
    pub fn path(&self) -> String {
        match self.place {
            Place::Route(index) => format!("spec.routes[{index}].rateLimit"),
            Place::Group(index) => format!("spec.groupRateLimits[{index}].rate"),
            Place::Service => "spec.rateLimit".to_owned(),
        }
    }
}

/// All of them, in the order of their plugins.
pub(crate) fn fields(spec: &Spec) -> impl Iterator<Item = Field<'_>> {
    let routes = spec.routes.iter().enumerate().take(ROUTES_MAX);
    let of_routes = routes.map(|(index, route)| Field { place: Place::Route(index), text: &route.rate_limit });
    let groups = spec.group_rate_limits.iter().enumerate().take(GROUPS_MAX);
    let of_groups = groups.map(|(index, limit)| Field { place: Place::Group(index), text: &limit.rate });

    let all = of_routes.chain(of_groups).chain([Field { place: Place::Service, text: &spec.rate_limit }]);
    all.filter(|field| !field.text.is_empty() || matches!(field.place, Place::Group(_)))
}

/// The Groups that have a rate, the highest first. Equal ones keep their order.
fn ranked_groups(written: &Spec) -> Vec<&str> {
    let speed = |text: &str| {
        let rate = parse(text).ok()?;
        let window = duration::to_std(rate.window.as_ref()?)?;
        (u128::from(rate.limit.unsigned_abs()) << 64).checked_div(window.as_millis())
    };
    let mut limits = Vec::from_iter(written.group_rate_limits.iter().take(GROUPS_MAX));
    limits.sort_by_cached_key(|limit| Reverse(speed(&limit.rate)));
    limits.into_iter().map(|limit| limit.group.as_str()).collect()
}

/// Holds for the callers whose rate is that of `group`. Without one, it holds for all that are left.
fn has_rate_of(group: Option<&str>, ranked: &[&str]) -> Condition {
    let is_in = |groups: &[&str]| format!("ctx.user.spec.groups.hasAny({})", serde_json::json!(groups));
    let higher = &ranked[..ranked.iter().position(|other| Some(*other) == group).unwrap_or(ranked.len())];

    // A limit runs if its condition fails, and an anonymous request has no User.
    match (group, higher) {
        (None, []) => ALWAYS,
        (None, _) => cel(format!("!has(ctx.user) || !{}", is_in(higher))),
        (Some(group), []) => cel(format!("has(ctx.user) && {}", is_in(&[group]))),
        (Some(group), _) => cel(format!("has(ctx.user) && {} && !{}", is_in(&[group]), is_in(higher))),
    }
}

/// Adds the plugins after the written ones, whose positions in errors then stay right.
pub(super) fn expand(written: &Spec, long: &mut Cow<'_, Spec>) {
    let ranked = ranked_groups(written);
    for Field { place, text } in fields(written) {
        let (name, condition) = match place {
            Place::Route(index) => {
                (route_names::name(index), allow::on_path(written, under_in_any_case, &written.routes[index].path))
            }
            Place::Group(index) => {
                let group = written.group_rate_limits[index].group.as_str();
                (Derived::new(&format!("group-{group}")).with(""), has_rate_of(Some(group), &ranked))
            }
            Place::Service => ("rate-limit".to_owned(), has_rate_of(None, &ranked)),
        };
        let condition = Some(condition);
        // An empty limit doesn't compile, so an invalid text can't lift it.
        let limit = parse(text).unwrap_or_default();

        let long = long.to_mut();
        long.rate_limit.clear();
        long.group_rate_limits.clear();
        match super::block_mut(long) {
            Type::Http(block) => {
                let r#type = Some(http::plugin::Type::RateLimit(limit));
                block.plugins.push(http::Plugin { name, condition, r#type, ..Default::default() });
            }
            Type::Llm(block) => {
                let r#type = Some(llm::plugin::Type::RateLimit(limit));
                block.plugins.push(llm::Plugin { name, condition, r#type, ..Default::default() });
            }
            Type::Mcp(block) => {
                let r#type = Some(mcp::plugin::Type::RateLimit(limit));
                block.plugins.push(mcp::Plugin { name, condition, r#type, ..Default::default() });
            }
            _ => {}
        }
    }
}

/// The written field from which a path in one of those plugins stems.
pub(super) fn written_path(written: &Spec, path: &str) -> Option<String> {
    let (index, _) = path.strip_prefix("spec.config.http.plugins[")?.split_once(']')?;
    let own = match super::block(written) {
        Some(Type::Http(block)) => block.plugins.len(),
        Some(Type::Llm(block)) => block.plugins.len(),
        Some(Type::Mcp(block)) => block.plugins.len(),
        _ => 0,
    };
    fields(written).nth(index.parse::<usize>().ok()?.checked_sub(own)?).map(|field| field.path())
}
