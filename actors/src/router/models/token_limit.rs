//! The plugin `tokenRateLimit`, compiled.

use std::sync::Arc;

use http::StatusCode;
use jiff::tz::TimeZone;
use octelium_api::{
    core::service::spec::config::{
        http::plugin::rate_limit,
        llm::{
            Plugin,
            plugin::{
                TokenRateLimit,
                token_rate_limit::{Estimate, OutputCap, Scope, calendar},
            },
        },
    },
    duration, name,
    team::members_budget,
    validate::Violation,
};
use octelium_consensus::state::budgets::Series;
use octelium_http::FixedResponse;
use octelium_plugins::{Caller, RequestView, rate_limit::Key, shadow::counter_name};
use octelium_policy::{Condition, Context, Reads, zones};

use super::{Funding, compile::violations, prices};
use crate::{
    budgets::{Budget, Every, OnUnavailable, Period, Unit},
    router::Route,
    sessions::{SessionEntry, principal::paying_team},
};

/// The output that is reserved for a request that names no maximum, where some must be.
pub const OUTPUT_DEFAULT: u64 = 4096;

/// A budget, and how requests are held to it.
pub struct TokenLimit {
    /// What is counted, and how much there is.
    pub budget: Budget,
    /// Which amount of a Budget it is, like `per-user`. Empty for a total, and for a plugin.
    pub part: &'static str,
    /// The log index at which its Budget was compiled; 0 for a plugin.
    pub revision: u64,
    /// The team that may read its Budget; `None` for a plugin.
    pub team: Option<Box<str>>,
    /// Whether each of its accounts is one caller's own.
    pub is_personal: bool,
    /// Whether an exception for the caller's User replaces it.
    pub takes_exceptions: bool,
    /// Whether it counts only at the cluster's prices. A team could otherwise spend everybody's money with one call.
    pub needs_cluster_prices: bool,
    /// Whether it only records what it would do.
    pub is_shadow: bool,
    /// For which requests.
    pub condition: Condition,
    /// Whose requests count together.
    pub key: Key,
    /// Which tokens count.
    pub scope: Scope,
    /// The output that is reserved for a request that names no maximum.
    pub output_default: u64,
    /// Whether that output becomes its maximum.
    pub is_capped: bool,
    /// Whether any maximum is lowered to what is unspent.
    pub is_fitted: bool,
    /// What a refused caller is told; empty for the usual.
    pub deny_message: Box<str>,
    /// The status and headers of refusals.
    pub refusal: Arc<FixedResponse>,
}

impl TokenLimit {
    /// `path` is that of the plugin.
    pub(super) fn compile(plugin: &Plugin, block: &TokenRateLimit, path: &str) -> Result<Self, Vec<Violation>> {
        let condition = Condition::compile(&plugin.condition.clone().unwrap_or_default(), &format!("{path}.condition"));
        let path = format!("{path}.tokenRateLimit");
        let (unit, limit) = match &*block.budget {
            "" => (Unit::Tokens, block.limit.unsigned_abs()),
            text => (Unit::MicroDollars, prices::dollars(text, format!("{path}.budget")).map_err(|error| vec![error])?),
        };
        let is_ceiling = block.estimate() == Estimate::Bound;
        let is_capped = matches!(block.output_cap(), OutputCap::Cap | OutputCap::Fit);
        let headers = block.headers.iter().map(|header| (header.key.as_str(), header.value.as_str()));
        let period = period(block, &path).map_err(|error| vec![error])?;
        let condition = condition.map_err(violations)?;
        let key = Key::compile(block.key.as_ref(), &path)?;
        Ok(Self {
            budget: Budget {
                plugin: counter_name(&plugin.name, plugin.is_shadow),
                shared_as: (!block.shared_as.is_empty()).then(|| counter_name(&block.shared_as, plugin.is_shadow)),
                unit,
                limit,
                period,
                is_local: block.mode() == rate_limit::Mode::Local,
                is_ceiling,
                on_unavailable: on_unavailable(block),
                warn_at: block.warn_at.iter().map(|percent| *percent as u8).collect(),
            },
            part: "",
            revision: 0,
            is_shadow: plugin.is_shadow,
            condition,
            is_personal: !matches!(key, Key::Eval(_)),
            takes_exceptions: false,
            needs_cluster_prices: false,
            key,
            scope: block.scope(),
            output_default: match block.default_output_tokens {
                0 if unit == Unit::MicroDollars || is_ceiling || is_capped => OUTPUT_DEFAULT,
                tokens => tokens,
            },
            team: None,
            is_capped,
            is_fitted: block.output_cap() == OutputCap::Fit,
            deny_message: block.deny_message.as_str().into(),
            refusal: Arc::new(octelium_plugins::fixed_response(
                0,
                StatusCode::TOO_MANY_REQUESTS,
                headers,
                None,
                &path,
            )?),
        })
    }

    /// Whether both are one limit. That of a Budget is compiled again once the cache has evicted it.
    pub fn is_same(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || self.is_resource()
                && self.revision == other.revision
                && self.part == other.part
                && self.budget == other.budget
    }

    /// Whether it counts money.
    pub fn is_money(&self) -> bool {
        self.budget.unit == Unit::MicroDollars
    }

    /// Whether it counts requests, whatever they use.
    pub fn counts_requests(&self) -> bool {
        self.budget.unit == Unit::Requests
    }

    /// Whether it must know the most tokens that a call can use.
    pub fn needs_bound(&self) -> bool {
        self.budget.is_ceiling && !self.counts_requests()
    }

    /// Whether it counts the calls to a target with this funding.
    pub fn counts(&self, funding: Funding) -> bool {
        funding != Funding::Team || !self.needs_cluster_prices
    }

    /// Whether it is an amount of a resource of kind Budget, and no plugin.
    fn is_resource(&self) -> bool {
        self.budget.shared_as.as_deref().and_then(octelium_api::budget::name_of).is_some()
    }

    /// Whether it is the budget of a task, which never renews.
    pub fn is_of_task(&self) -> bool {
        matches!(self.budget.period, Period::Task)
    }

    /// Whether it belongs to a Service.
    pub fn is_plugin(&self) -> bool {
        !self.is_resource() && !self.is_of_task()
    }

    /// Whether the caller mustn't learn its amounts, since it works for a team that may not read them.
    pub fn is_foreign(&self, session: Option<&SessionEntry>, route: &Route, model: &str) -> bool {
        let Some(payer) = paying_team(session, route, model) else { return false };
        if !self.is_resource() {
            // Clients pace themselves by limits of tokens.
            return self.is_money() && !self.is_personal && route.team() != Some(payer.name);
        }
        let is_of_person = self.is_personal && session.is_some_and(|session| session.user.team().is_none());
        !is_of_person && self.team.as_deref() != Some(payer.name)
    }

    /// Whether a response must leave its amounts out. A team also reads the responses of its Services, in their records.
    pub fn is_hidden(&self, session: Option<&SessionEntry>, route: &Route, model: &str) -> bool {
        let is_foreign_to_host =
            route.team().is_some_and(|host| !self.is_plugin() && self.team.as_deref() != Some(host));
        is_foreign_to_host || self.is_foreign(session, route, model)
    }

    /// Whether its amounts are the caller's own or its team's, in a request that is no call to a model. `operation` may be unknown.
    pub fn may_tell_api_caller(&self, session: Option<&SessionEntry>, route: &Route, operation: Option<&str>) -> bool {
        let is_insider = |session: &SessionEntry| {
            let own = || session.principal.team_at(route, operation).map(|team| team.name);
            self.team.is_none() || self.team.as_deref() == own()
        };
        self.is_personal || session.is_some_and(is_insider)
    }

    /// Whom the caller can ask for more, and which command they would run. `None` unless it is a Budget's total or amount for a User.
    #[cold]
    pub fn advice(&self, session: &SessionEntry) -> Option<String> {
        let budget = self.budget.shared_as.as_deref().and_then(octelium_api::budget::name_of)?;
        if self.is_shadow || self.is_of_task() {
            return None;
        }

        let user = &session.user.reference.name;
        // A team's owners change only the Budgets that have its name.
        let owner = name::suffix(budget);
        let command = match owner {
            Some(team) if self.part == "per-user" && budget == members_budget(team) => {
                format!("set member {user} --team {team} --amount AMOUNT")
            }
            _ if self.takes_exceptions => format!("create exception {user} --budget {budget} --amount AMOUNT"),
            None if self.part.is_empty() && self.team.as_deref() == Some(budget) => {
                format!("set team {budget} --budget AMOUNT")
            }
            _ if self.part.is_empty() => format!("set budget {budget} --total AMOUNT"),
            _ => return None,
        };
        let whom = owner.map_or_else(|| "an administrator".to_owned(), |team| format!("an owner of team `{team}`"));
        Some(format!("For more, ask {whom} to run `octeliumctl {command}`."))
    }

    /// The key under which a caller's requests count; `None` if only a request can tell.
    pub fn key_before_request(&self, context: &Context<'_>, session: Option<&SessionEntry>) -> Option<String> {
        let caller = session.map(|session| Caller {
            session: session.uid,
            counted_session: session.credential.counted_session.unwrap_or(session.uid),
            claims: 0,
            user: &session.user.reference.uid,
        });
        let mut view = RequestView { context, caller, budget: octelium_policy::Budget::default() };
        self.key.of(&self.budget.plugin, &mut view).ok().filter(|key| !key.starts_with("address:"))
    }

    /// What its expressions read.
    pub fn reads(&self) -> Reads {
        self.condition.reads() | self.key.reads()
    }
}

/// The accounts in which a plugin of this Service counts; `None` if its period is invalid.
pub fn series(service_uid: &str, plugin: &Plugin, block: &TokenRateLimit) -> Option<Series> {
    let (scope, name) = if block.shared_as.is_empty() { (service_uid, &plugin.name) } else { ("", &block.shared_as) };
    let unit = if block.budget.is_empty() { Unit::Tokens } else { Unit::MicroDollars };
    let period = period(block, "").ok()?;
    let (window, zone) = period.identity();
    let name = counter_name(name, plugin.is_shadow).to_string();
    Some(Series { scope: scope.to_owned(), name, unit: unit.into(), window, zone: zone.to_owned() })
}

fn on_unavailable(block: &TokenRateLimit) -> OnUnavailable {
    match block.on_unavailable() {
        rate_limit::OnUnavailable::Allow => OnUnavailable::Allow,
        _ if block.estimate() == Estimate::Bound => OnUnavailable::Deny,
        rate_limit::OnUnavailable::Local => OnUnavailable::Local,
        // Whoever writes STRICT wants no node to decide alone.
        rate_limit::OnUnavailable::Unset if block.mode() == rate_limit::Mode::Unset => OnUnavailable::Local,
        rate_limit::OnUnavailable::Unset | rate_limit::OnUnavailable::Deny => OnUnavailable::Deny,
    }
}

pub(super) fn period(block: &TokenRateLimit, path: &str) -> Result<Period, Violation> {
    let Some(calendar) = &block.calendar else {
        let window = duration::checked(&block.window.unwrap_or_default());
        return window
            .map(Period::Window)
            .map_err(|error| Violation { path: format!("{path}.window"), message: error.to_string() });
    };
    let every = match calendar.every() {
        calendar::Every::Unset | calendar::Every::Day => Every::Day,
        calendar::Every::Week => Every::Week,
        calendar::Every::Month => Every::Month,
        calendar::Every::Lifetime => return Ok(Period::Lifetime),
    };
    Ok(Period::Calendar { every, zone: zone(&calendar.zone, format!("{path}.calendar.zone"))? })
}

/// The time zone with this name, or UTC without one.
pub(super) fn zone(name: &str, path: String) -> Result<TimeZone, Violation> {
    let message = "is no time zone of the IANA database, like `Europe/Berlin`";
    let zone = zones::named(if name.is_empty() { "UTC" } else { name });
    zone.cloned().ok_or_else(|| Violation { path, message: message.to_owned() })
}
