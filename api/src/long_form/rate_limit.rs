//! `rateLimit: 100/minute` is a short form of a plugin that counts for each User, or for each address of anonymous callers.

pub mod route_names;

use std::borrow::Cow;

use super::{
    plugins::ALWAYS,
    routes::{ROUTES_MAX, under_in_any_case},
};
use crate::{
    allow, amount,
    core::service::{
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
    duration,
};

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
    let window = duration::from_std(window);
    duration::checked(&window).map_err(|error| format!("its time {error}"))?;

    let key = rate_limit::Key { r#type: Some(rate_limit::key::Type::PerUser(true)) };
    Ok(RateLimit { limit, window: Some(window), key: Some(key), ..RateLimit::default() })
}

/// One `rateLimit` of a Service as it is written.
pub(crate) struct Field<'s> {
    /// The position of its route.
    route: Option<usize>,
    pub text: &'s str,
}

impl Field<'_> {
    pub fn path(&self) -> String {
        self.route.map_or("spec.rateLimit".to_owned(), |index| format!("spec.routes[{index}].rateLimit"))
    }
}

/// Those of routes come first, so that what they refuse doesn't use up the Service's limit.
pub(crate) fn fields(spec: &Spec) -> impl Iterator<Item = Field<'_>> {
    let routes = spec.routes.iter().enumerate().take(ROUTES_MAX);
    let of_routes = routes.map(|(index, route)| Field { route: Some(index), text: &route.rate_limit });
    of_routes.chain([Field { route: None, text: &spec.rate_limit }]).filter(|field| !field.text.is_empty())
}

/// Adds the plugins after the written ones, whose positions in errors then stay right.
pub(super) fn expand(written: &Spec, long: &mut Cow<'_, Spec>) {
    for Field { route, text } in fields(written) {
        let name = route.map_or("rate-limit".to_owned(), route_names::name);
        let on_route = |index: usize| allow::on_path(written, under_in_any_case, &written.routes[index].path);
        let condition = Some(route.map_or(ALWAYS, on_route));
        // An empty limit doesn't compile, so an invalid text can't lift it.
        let limit = parse(text).unwrap_or_default();

        let long = long.to_mut();
        long.rate_limit.clear();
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
