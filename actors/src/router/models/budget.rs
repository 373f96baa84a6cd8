//! A resource of kind Budget, compiled to the limits that the plugin `tokenRateLimit` would have.
//!
//! Its accounts go by its name, so that a count outlives Services, the Budget itself and changes of an amount. They also go by
//! the uids of their [`Holders`], so that no namesake inherits one.

mod compiled;
mod end_users;
mod index;
mod task;

use std::{collections::HashMap, sync::Arc};

use jiff::{Timestamp, civil::Date, tz::TimeZone};
use octelium_api::{
    Kind, amount,
    budget::{Holders, Subject, counts_requests, exception_to_total, last_day, ledger_uid, limited_team, shared_as},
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
    team::Team,
    validate::Violation,
};
use octelium_consensus::{State, state::budgets::Series};
use octelium_llm::price::parse_dollars;

use self::end_users::EndUsers;
pub use self::{
    compiled::{CompiledBudget, Outline},
    end_users::end_user_accounts,
    index::{Charges, Index, Portion, Selected},
    task::{of_task, task_name},
};
use super::{TokenLimit, prices, token_limit};
use crate::{
    budgets::Unit,
    router::Route,
    sessions::{SessionEntry, principal::paying_team},
};

/// Begins the key of the account for all requests together. The subject's name follows.
pub const TOTAL: &str = "total:";
/// Begins the key of a User's account. The User's name follows.
pub const USER: &str = "user:";
/// Begins the key of an end user's account. `USER/END-USER` follows.
pub const END_USER: &str = "end-user:";
/// Stands for the User of callers without a Session.
pub const ANONYMOUS: &str = "(anonymous)";

/// Who makes a call, and which team pays for it.
#[derive(Clone, Copy)]
pub struct Spender<'a> {
    /// `None` for an anonymous caller.
    pub session: Option<&'a SessionEntry>,
    /// See [`paying_team`].
    pub team: Option<Team<'a>>,
}

impl<'a> Spender<'a> {
    /// `model` is the name that the caller asks for.
    pub fn of(session: Option<&'a SessionEntry>, route: &'a Route, model: &str) -> Self {
        Self { session, team: paying_team(session, route, model) }
    }
}

/// The limits of a Budget.
pub struct Amounts {
    /// The key of the account for all requests together.
    pub total_key: String,
    /// The team that it limits.
    team: Option<Box<str>>,
    /// Whether that team can change it.
    is_of_team: bool,
    /// The User or key that it is for.
    subject: Option<(Kind, Box<str>)>,
    total: Option<Arc<TokenLimit>>,
    per_user: Option<Arc<TokenLimit>>,
    /// Those that replace `per_user`, by the User's name.
    exceptions: HashMap<String, Exception>,
    total_exception: Option<Exception>,
    per_end_user: Option<(Arc<TokenLimit>, Arc<EndUsers>)>,
}

/// A limit that replaces another for a time. Both have the same account.
struct Exception {
    limit: Arc<TokenLimit>,
    end_unix: i64,
}

impl Exception {
    fn at(&self, unix_nanos: i64) -> Option<&Arc<TokenLimit>> {
        (unix_nanos / 1_000_000_000 < self.end_unix).then_some(&self.limit)
    }
}

impl Amounts {
    /// `revision` is a log index at which the resource has this `spec`.
    ///
    /// # Errors
    /// If an amount or the zone is invalid.
    pub fn compile(name: &str, spec: &Spec, revision: u64) -> Result<Self, Vec<Violation>> {
        let zone = token_limit::zone(&spec.zone, "spec.zone".to_owned()).map_err(|error| vec![error])?;
        let plugin = Plugin { name: name.to_owned(), is_shadow: spec.is_shadow, ..Plugin::default() };
        let team = limited_team(name, spec).map(Box::<str>::from);
        let subject = match Subject::of(spec) {
            Subject::User(user) => Some((Kind::User, Box::<str>::from(user))),
            Subject::Key(key) => Some((Kind::Credential, key.into())),
            Subject::Everyone | Subject::Group(_) | Subject::Team(_) => None,
        };
        let limit = |amount: &str, member: &str, part: &'static str| -> Result<_, Vec<Violation>> {
            let amount = checked_amount(spec, amount, member)?;
            let mut limit = TokenLimit::compile(&plugin, &as_plugin(name, spec), "spec")?;
            limit.budget.unit = unit(spec);
            limit.budget.limit = amount;
            let is_personal = subject.is_some() || !part.is_empty();
            let is_users_only_amount = matches!(subject, Some((Kind::User, _))) && spec.per_user.is_empty();
            let takes_exceptions = part == "per-user" || part.is_empty() && is_users_only_amount;
            let needs_cluster_prices = needs_cluster_prices(spec);
            Ok(Arc::new(TokenLimit {
                part,
                revision,
                team: team.clone(),
                is_personal,
                takes_exceptions,
                needs_cluster_prices,
                ..limit
            }))
        };
        let optional =
            |amount: &str, member, part| (!amount.is_empty()).then(|| limit(amount, member, part)).transpose();
        let mut exceptions = HashMap::new();
        let mut total_exception = None;
        let replaces_total = exception_to_total(spec).is_some();
        for (index, exception) in spec.exceptions.iter().enumerate() {
            let part = if replaces_total { "" } else { "per-user" };
            let compiled = Exception {
                limit: limit(&exception.amount, &format!("exceptions[{index}].amount"), part)?,
                end_unix: end_unix(&exception.until, &zone).unwrap_or(i64::MAX),
            };
            if replaces_total {
                total_exception = Some(compiled);
            } else {
                exceptions.insert(exception.user.clone(), compiled);
            }
        }
        if let Some(spent) = &spec.spent_elsewhere {
            checked_amount(spec, &spent.amount, "spentElsewhere.amount")?;
        }
        Ok(Self {
            total_key: total_key(Subject::of(spec)),
            total: optional(&spec.total, "total", "")?,
            per_user: optional(&spec.per_user, "perUser", "per-user")?,
            exceptions,
            total_exception,
            per_end_user: optional(&spec.per_end_user, "perEndUser", "per-end-user")?.map(|it| (it, Arc::default())),
            is_of_team: name::suffix(name).is_some(),
            team,
            subject,
        })
    }

    /// Gives `add` each limit that a request must fit, with the key of its account, the narrowest first. `end_user` may be empty.
    pub fn select(
        &self,
        portion: Portion,
        Spender { session, team }: Spender<'_>,
        end_user: &str,
        unix_nanos: i64,
        mut add: impl FnMut(&Arc<TokenLimit>, &str),
    ) {
        let user = session.map_or(ANONYMOUS, |session| &session.principal.user().name);
        let uid_of = |kind, _: &str| match kind {
            Kind::Namespace => team.map(|team| team.ledger_uid),
            Kind::User => session.map(|session| session.principal.ledger_uid()),
            _ => session.map(|session| &*session.credential.ledger_uid),
        };
        let stored = |key: &str| self.holders(key, uid_of).key(key);

        let has_caps = portion != Portion::Total;
        if let Some((limit, known)) = self.per_end_user.as_ref().filter(|_| has_caps && !end_user.is_empty()) {
            let end_user = known.account(limit.budget.period.name_at(unix_nanos), user, end_user);
            add(limit, &stored(&[END_USER, user, "/", end_user].concat()));
        }
        if let Some(limit) = self.of_user(user, unix_nanos).filter(|_| has_caps) {
            let key = || stored(&[USER, user].concat());
            // Without a team, the key depends on neither the Budget nor the call.
            let is_only_holder = self.team.is_none() && self.subject.is_none() && name::suffix(user).is_none();
            match session.filter(|_| is_only_holder) {
                Some(session) => add(limit, session.user.account_key.get_or_init(|| key().into())),
                None => add(limit, &key()),
            }
        }
        if let Some(limit) = self.total_at(unix_nanos).filter(|_| portion != Portion::Caps) {
            add(limit, &stored(&self.total_key));
        }
    }

    /// Whom the account with this readable key belongs to. `uid_of` finds the ledger uid of a resource.
    pub fn holders<'a>(&self, key: &str, uid_of: impl Fn(Kind, &str) -> Option<&'a str>) -> Holders<'a> {
        let of_caller = |kind, name: &str| match name::suffix(name) {
            // Its owners could otherwise refill an administrator's Budget by creating it again.
            Some(team) if !self.is_of_team => uid_of(Kind::Namespace, team),
            _ => uid_of(kind, name),
        };
        let user = key.strip_prefix(USER).or_else(|| key.strip_prefix(END_USER)?.split('/').next());
        Holders {
            team: self.team.as_deref().and_then(|team| uid_of(Kind::Namespace, team)).unwrap_or_default(),
            subject: self.subject.as_ref().and_then(|(kind, name)| of_caller(*kind, name)).unwrap_or_default(),
            user: user.and_then(|user| of_caller(Kind::User, user)).unwrap_or_default(),
        }
    }

    /// The same for those who have these names now. The state lends them.
    pub fn holders_in<'a>(&self, key: &str, state: &'a State) -> Holders<'a> {
        self.holders(key, |kind, name| Some(ledger_uid(&state.by_name(kind, name)?.object)))
    }

    /// The limit that holds for the account with this readable key.
    pub fn of_account(&self, key: &str, unix_nanos: i64) -> Option<&Arc<TokenLimit>> {
        match key.strip_prefix(USER) {
            Some(user) => self.of_user(user, unix_nanos),
            None if key.starts_with(END_USER) => self.per_end_user.as_ref().map(|(limit, _)| limit),
            None => self.total_at(unix_nanos).filter(|_| key == self.total_key),
        }
    }

    /// The name of the period that a time is in.
    pub fn period_at(&self, unix_nanos: i64) -> String {
        let mut all = self.total.iter().chain(&self.per_user).chain(self.per_end_user.iter().map(|(limit, _)| limit));
        all.next().map(|limit| limit.budget.period.name_at(unix_nanos)).unwrap_or_default()
    }

    fn of_user(&self, user: &str, unix_nanos: i64) -> Option<&Arc<TokenLimit>> {
        self.exceptions.get(user).and_then(|exception| exception.at(unix_nanos)).or(self.per_user.as_ref())
    }

    fn total_at(&self, unix_nanos: i64) -> Option<&Arc<TokenLimit>> {
        self.total_exception.as_ref().and_then(|exception| exception.at(unix_nanos)).or(self.total.as_ref())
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

/// What the accounts of a Budget count.
pub fn unit(spec: &Spec) -> Unit {
    if counts_requests(spec) { Unit::Requests } else { Unit::MicroDollars }
}

/// One of a Budget's amounts, in its [`unit`].
pub fn parse_amount(spec: &Spec, text: &str) -> Option<u64> {
    if counts_requests(spec) { amount::count(text) } else { parse_dollars(text) }
}

fn checked_amount(spec: &Spec, text: &str, member: &str) -> Result<u64, Vec<Violation>> {
    let path = format!("spec.{member}");
    let amount = match counts_requests(spec) {
        true => amount::count(text).ok_or(Violation { path, message: "expected a whole number of requests".into() }),
        false => prices::dollars(text, path),
    };
    amount.map_err(|error| vec![error])
}

/// The readable key of the account for all of a subject's requests together.
pub fn total_key(subject: Subject<'_>) -> String {
    [TOTAL, subject.member().map_or("everyone", |(_, name)| name)].concat()
}

/// A caller's own limit holds wherever it calls, and so does that of the team that pays. Others opt in with `services`.
fn needs_cluster_prices(spec: &Spec) -> bool {
    let is_shared = matches!(Subject::of(spec), Subject::Everyone | Subject::Group(_));
    is_shared && spec.services.is_empty() && !counts_requests(spec)
}

/// The accounts in which a Budget counts; `None` if its period is invalid.
pub fn series(name: &str, spec: &Spec) -> Option<Series> {
    let plugin = Plugin { is_shadow: spec.is_shadow, ..Plugin::default() };
    Some(Series { unit: unit(spec).into(), ..token_limit::series("", &plugin, &as_plugin(name, spec))? })
}

/// A plugin for zero dollars with the Budget's other terms.
fn as_plugin(name: &str, spec: &Spec) -> TokenRateLimit {
    let estimate = if spec.is_ceiling { Estimate::Bound } else { Estimate::Typical };
    let output_cap = if spec.is_ceiling && !counts_requests(spec) { OutputCap::Fit } else { OutputCap::None };
    TokenRateLimit {
        budget: "0".to_owned(),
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
    use octelium_api::core::budget::spec::{Exception, For, r#for::Type};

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

        let subject = Some(For { r#type: Some(Type::User("ann".into())) });
        let spec = Spec { r#for: subject, total: "1".into(), per_user: String::new(), ..spec };
        let amounts = Amounts::compile("ann", &spec, 1).unwrap();
        let limits = [midnight - 1, midnight].map(|at| amounts.of_account("total:ann", at).unwrap().budget.limit);
        assert_eq!(limits, [2_000_000, 1_000_000]);
        assert!(amounts.of_account("user:ann", midnight - 1).is_none());
    }
}
