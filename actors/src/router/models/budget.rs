//! A resource of kind Budget, compiled to the limits that the plugin `tokenRateLimit` would have.
//!
//! Its accounts are made of names and no uids, so that a count outlives Services, keys and changes of an amount.

mod end_users;
mod index;

use std::{collections::HashMap, sync::Arc};

use jiff::{Timestamp, civil::Date, tz::TimeZone};
use octelium_api::{
    budget::{Subject, last_day, shared_as},
    core::{
        budget::Spec,
        service::spec::config::llm::{
            Plugin,
            plugin::{
                TokenRateLimit,
                token_rate_limit::{Calendar, Estimate, OutputCap},
            },
        },
    },
    name,
    validate::Violation,
};

use self::end_users::EndUsers;
pub use self::index::Index;
use super::{TokenLimit, prices, token_limit};

/// Begins the key of a User's account. The User's name follows.
pub const USER: &str = "user:";
/// Begins the key of an end user's account. `USER/END-USER` follows.
pub const END_USER: &str = "end-user:";
/// Stands for the User of callers without a Session.
const ANONYMOUS: &str = "(anonymous)";

/// Which requests of its subject a Budget counts, and against what.
pub struct CompiledBudget {
    /// The resource's name.
    pub name: Arc<str>,
    /// Whether it only records what it would do.
    pub is_shadow: bool,
    has_total: bool,
    /// The team that it limits.
    team: Option<Box<str>>,
    /// Full names; empty for all.
    services: Box<[String]>,
    models: Box<[String]>,
    /// If they don't compile on this node, the requests are refused.
    pub amounts: Result<Amounts, Vec<Violation>>,
}

impl CompiledBudget {
    /// `revision` is a log index at which the resource has this `spec`.
    pub fn new(name: &str, spec: &Spec, revision: u64) -> Self {
        Self {
            name: name.into(),
            is_shadow: spec.is_shadow,
            has_total: !spec.total.is_empty(),
            team: Subject::of(spec).team().map(Into::into),
            services: spec.services.iter().map(|service| name::canonical_service(service)).collect(),
            models: spec.models.as_slice().into(),
            amounts: Amounts::compile(name, spec, revision),
        }
    }

    /// Whether a Service of this team may charge it. A team sets its own prices, and could spend anybody's Budget with one call.
    fn trusts(&self, team: &str) -> bool {
        self.team.as_deref() == Some(team) || !self.services.is_empty()
    }

    /// Whether it counts requests for this model at the Service with this full name.
    pub fn covers(&self, service: &str, model: &str) -> bool {
        let is_model = |name: &String| name.strip_suffix('*').map_or(name == model, |start| model.starts_with(start));
        (self.services.is_empty() || self.services.iter().any(|name| name == service))
            && (self.models.is_empty() || self.models.iter().any(is_model))
    }
}

/// The limits of a Budget.
pub struct Amounts {
    /// The key of the account for all requests together.
    pub total_key: String,
    total: Option<Arc<TokenLimit>>,
    per_user: Option<Arc<TokenLimit>>,
    /// By the User's name, each with its end in seconds of Unix time.
    exceptions: HashMap<String, (Arc<TokenLimit>, i64)>,
    per_end_user: Option<(Arc<TokenLimit>, Arc<EndUsers>)>,
}

impl Amounts {
    fn compile(name: &str, spec: &Spec, revision: u64) -> Result<Self, Vec<Violation>> {
        let zone = token_limit::zone(&spec.zone, "spec.zone".to_owned()).map_err(|error| vec![error])?;
        let plugin = Plugin { name: name.to_owned(), is_shadow: spec.is_shadow, ..Plugin::default() };
        let limit = |amount: &str, member: &str, part| -> Result<_, Vec<Violation>> {
            prices::dollars(amount, format!("spec.{member}")).map_err(|error| vec![error])?;
            let limit = TokenLimit::compile(&plugin, &as_plugin(name, spec, amount), "spec")?;
            let team = name::suffix(name).or(Subject::of(spec).team()).map(Into::into);
            Ok(Arc::new(TokenLimit { part, revision, team, ..limit }))
        };
        let optional =
            |amount: &str, member, part| (!amount.is_empty()).then(|| limit(amount, member, part)).transpose();
        let mut exceptions = HashMap::new();
        for (index, exception) in spec.exceptions.iter().enumerate() {
            let amount = limit(&exception.amount, &format!("exceptions[{index}].amount"), "per-user")?;
            exceptions.insert(exception.user.clone(), (amount, end_unix(&exception.until, &zone).unwrap_or(i64::MAX)));
        }
        Ok(Self {
            total_key: format!("total:{}", Subject::of(spec).member().map_or("everyone", |(_, name)| name)),
            total: optional(&spec.total, "total", "")?,
            per_user: optional(&spec.per_user, "perUser", "per-user")?,
            exceptions,
            per_end_user: optional(&spec.per_end_user, "perEndUser", "per-end-user")?.map(|it| (it, Arc::default())),
        })
    }

    /// Gives `add` each limit that a request must fit, with the key of its account, the narrowest first. `end_user` may be empty.
    pub fn select(
        &self,
        user: Option<&str>,
        end_user: &str,
        unix_nanos: i64,
        mut add: impl FnMut(&Arc<TokenLimit>, &str),
    ) {
        let user = user.unwrap_or(ANONYMOUS);
        if let Some((limit, known)) = self.per_end_user.as_ref().filter(|_| !end_user.is_empty()) {
            let end_user = known.account(limit.budget.period.name_at(unix_nanos), user, end_user);
            add(limit, &[END_USER, user, "/", end_user].concat());
        }
        if let Some(limit) = self.of_user(user, unix_nanos) {
            add(limit, &[USER, user].concat());
        }
        if let Some(limit) = &self.total {
            add(limit, &self.total_key);
        }
    }

    /// The limit that holds for the account with this key.
    pub fn of_account(&self, key: &str, unix_nanos: i64) -> Option<&Arc<TokenLimit>> {
        match key.strip_prefix(USER) {
            Some(user) => self.of_user(user, unix_nanos),
            None if key.starts_with(END_USER) => self.per_end_user.as_ref().map(|(limit, _)| limit),
            None => self.total.as_ref().filter(|_| key == self.total_key),
        }
    }

    /// The name of the period that a time is in.
    pub fn period_at(&self, unix_nanos: i64) -> String {
        let mut all = self.total.iter().chain(&self.per_user).chain(self.per_end_user.iter().map(|(limit, _)| limit));
        all.next().map(|limit| limit.budget.period.name_at(unix_nanos)).unwrap_or_default()
    }

    fn of_user(&self, user: &str, unix_nanos: i64) -> Option<&Arc<TokenLimit>> {
        let exception = self.exceptions.get(user).filter(|(_, end_unix)| unix_nanos / 1_000_000_000 < *end_unix);
        exception.map(|(limit, _)| limit).or(self.per_user.as_ref())
    }

    /// Takes over which end users have accounts, if those are still the same accounts.
    fn continue_from(&mut self, earlier: &Self) {
        if let (Some((limit, known)), Some((old_limit, old_known))) = (&mut self.per_end_user, &earlier.per_end_user)
            && limit.budget.period == old_limit.budget.period
        {
            known.clone_from(old_known);
        }
    }
}

fn as_plugin(name: &str, spec: &Spec, amount: &str) -> TokenRateLimit {
    let (estimate, output_cap) =
        if spec.is_ceiling { (Estimate::Bound, OutputCap::Fit) } else { (Estimate::Typical, OutputCap::None) };
    TokenRateLimit {
        budget: amount.to_owned(),
        calendar: Some(Calendar { every: spec.every, zone: spec.zone.clone() }),
        estimate: estimate.into(),
        output_cap: output_cap.into(),
        on_unavailable: spec.on_unavailable,
        shared_as: shared_as(name),
        warn_at: spec.warn_at.clone(),
        ..TokenRateLimit::default()
    }
}

/// The midnight after an exception's last day.
fn end_unix(until: &str, zone: &TimeZone) -> Option<i64> {
    let next = last_day(until)?.parse::<Date>().ok()?.tomorrow().ok()?;
    zone.to_timestamp(next.into()).ok().map(Timestamp::as_second)
}

#[cfg(test)]
mod tests {
    use octelium_api::core::budget::spec::Exception;

    use super::*;

    #[test]
    fn an_exception_holds_through_its_last_day_in_the_zone() {
        let exceptions = vec![Exception { user: "ann".into(), amount: "2".into(), until: "2027-01-20".into() }];
        let spec = Spec { zone: "Asia/Tokyo".into(), per_user: "1".into(), exceptions, ..Spec::default() };
        let amounts = Amounts::compile("team", &spec, 1).unwrap();
        let midnight = "2027-01-20T15:00:00Z".parse::<Timestamp>().unwrap().as_second() * 1_000_000_000;
        let limits = [("user:ann", midnight - 1), ("user:ann", midnight), ("user:bob", midnight - 1)]
            .map(|(key, at)| amounts.of_account(key, at).unwrap().budget.limit);
        assert_eq!(limits, [2_000_000, 1_000_000, 1_000_000]);
    }
}
