//! Lists, resets and releases the counters of rate limits and budgets.

use std::time::Duration;

use clap::{Subcommand, builder::NonEmptyStringValueParser};
use clap_complete::ArgValueCompleter;
use octelium_api::control::{
    ListRateLimitsRequest, ListRateLimitsResponse, RateLimit, RateLimitSelector, ReleaseRateLimitsRequest,
    ReleaseRateLimitsResponse, ResetRateLimitsRequest, rate_limit::Unit,
};
use serde_json::{Value, json};

use super::usage::dollars;
use crate::{
    UsageError, kinds,
    listing::{Listing, Row, Verb, View},
    names,
    output::{self, plain},
    session::Cluster,
    targets, time,
};

/// Other spellings of `ratelimits`.
pub const ALIASES: [&str; 3] = ["ratelimit", "rate-limit", "rate-limits"];

const COLUMNS: [&str; 7] = ["Service", "Plugin", "Key", "Used", "Held", "Limit", "Back in"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the counters of strict rate limits and budgets, fullest first. USED is what the requests of the last window
    /// or of the period used. HELD is what nodes have reserved
    Get(Get),
    /// Reset counters to zero
    Reset(Counters),
    /// Free what nodes hold of budgets after a crash, and keep what was spent
    Release(Counters),
}

/// Which counters to print.
#[derive(Debug, clap::Args)]
#[command(after_help = "USED is what the last window or the period has used. HELD is what nodes have reserved.")]
pub struct Get {
    #[command(flatten)]
    filter: CounterFilter,
    /// The maximum number of counters to list
    #[arg(long, default_value_t = 100, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
    #[command(flatten)]
    view: View,
}

/// Which counters to change.
#[derive(Debug, clap::Args)]
pub struct Counters {
    #[command(flatten)]
    filter: CounterFilter,
    /// All counters of all Services
    #[arg(long, conflicts_with_all = ["service", "plugin", "budget", "key"])]
    all: bool,
}

#[derive(Debug, clap::Args)]
struct CounterFilter {
    /// Only the counters of this Service
    #[arg(value_parser = targets::service_name, add = ArgValueCompleter::new(names::complete))]
    service: Option<String>,
    /// Only the counters of this plugin
    #[arg(long, value_name = "NAME")]
    plugin: Option<String>,
    /// Only the counters of this Budget
    #[arg(long, value_name = "NAME", conflicts_with_all = ["service", "plugin"])]
    budget: Option<String>,
    /// Only the counters with this key, as `get ratelimits` prints it or without its prefix, or `user:ADDRESS`
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
}

/// The counters of one Budget.
#[derive(Debug, clap::Args)]
pub struct OfBudget {
    /// The name of the Budget
    #[arg(value_parser = NonEmptyStringValueParser::new(), add = ArgValueCompleter::new(names::complete))]
    name: String,
    /// Only this User's amount, by name or address
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new(), conflicts_with = "key")]
    user: Option<String>,
    /// Only the counter with this key, as `get ratelimits --budget NAME` prints it
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
}

impl From<&OfBudget> for Counters {
    fn from(OfBudget { name, user, key }: &OfBudget) -> Self {
        let key = user.as_ref().map(|user| format!("user:{user}")).or_else(|| key.clone());
        Self { filter: CounterFilter { service: None, plugin: None, budget: Some(name.clone()), key }, all: false }
    }
}

impl CounterFilter {
    fn selector(&self) -> RateLimitSelector {
        let text = |part: &Option<String>| part.clone().unwrap_or_default();
        let plugin = self.budget.as_deref().map_or_else(|| text(&self.plugin), octelium_api::budget::shared_as);
        RateLimitSelector { service: text(&self.service), plugin, key: text(&self.key) }
    }

    /// Fails if no counter was found because the Budget's name is wrong.
    async fn check_budget(&self, cluster: &mut Cluster, found: u64) -> anyhow::Result<()> {
        if let Some(name) = self.budget.as_ref().filter(|_| found == 0) {
            cluster.core(async |core| kinds::get(core, octelium_api::Kind::Budget, name).await).await?;
        }
        Ok(())
    }

    /// The selector of a command that changes counters, which must not reach all of them by mistake.
    fn required(&self, all: bool) -> Result<RateLimitSelector, UsageError> {
        Some(self.selector()).filter(|selector| all || *selector != RateLimitSelector::default()).ok_or_else(|| {
            UsageError("select the counters with a Service, --budget, --plugin, --key or --all".to_owned())
        })
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Get(arguments) => get(cluster, arguments, Verb::Get).await,
        Command::Reset(counters) => reset(cluster, counters).await,
        Command::Release(counters) => release(cluster, counters).await,
    }
}

/// Prints the counters, fullest first.
///
/// # Errors
/// As [`run`].
pub(crate) async fn get(cluster: &mut Cluster, Get { filter, limit, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let request = ListRateLimitsRequest { selector: Some(filter.selector()), limit: *limit, ..Default::default() };
    let found = cluster.control(async |control| control.list_rate_limits(request.clone()).await).await?;
    Box::pin(filter.check_budget(cluster, found.total)).await?;
    let rows = found.rate_limits.iter().map(|counter| Row::new(&counter.key, cells(counter))).collect();
    let listing = Listing { columns: &COLUMNS, rows, document: document(&found), empty: "No counter is in use\n" };
    if view.is_document() {
        return view.print(verb, listing);
    }
    if found.is_partial {
        output::warning("there are too many counters to check them all; these are the fullest that were found");
    }
    if found.unnamed > 0 && filter.selector() != RateLimitSelector::default() {
        output::warning(&unknown(found.unnamed));
    }
    let left = found.total.saturating_sub(found.rate_limits.len() as u64);
    view.print(verb, listing)?;
    if left > 0 {
        output::note(&format!("{left} more are less full; --limit shows more"));
    }
    Ok(())
}

/// Resets the counters to zero.
///
/// # Errors
/// As [`run`].
pub(crate) async fn reset(cluster: &mut Cluster, Counters { filter, all }: &Counters) -> anyhow::Result<()> {
    let request = ResetRateLimitsRequest { selector: Some(filter.required(*all)?), all: *all };
    let done = cluster.control(async |control| control.reset_rate_limits(request.clone()).await).await?;
    Box::pin(filter.check_budget(cluster, done.count)).await?;
    if done.unnamed > 0 {
        output::warning(&(unknown(done.unnamed) + "; --all resets them too"));
    }
    let text = match done.count {
        0 => "No counter was in use\n".to_owned(),
        1 => "1 counter reset\n".to_owned(),
        count => format!("{count} counters reset\n"),
    };
    Ok(output::result(&text)?)
}

/// Frees what nodes hold of the counters.
///
/// # Errors
/// As [`run`].
pub(crate) async fn release(cluster: &mut Cluster, Counters { filter, all }: &Counters) -> anyhow::Result<()> {
    let request = ReleaseRateLimitsRequest { selector: Some(filter.required(*all)?), all: *all };
    let done = cluster.control(async |control| control.release_rate_limits(request.clone()).await).await?;
    Box::pin(filter.check_budget(cluster, done.count)).await?;
    Ok(output::result(&released(done))?)
}

/// `None` if both are 0.
pub(super) fn amounts(micro_dollars: u64, tokens: u64) -> Option<String> {
    match (micro_dollars, tokens) {
        (0, 0) => None,
        (money, 0) => Some(format!("{} USD", dollars(money))),
        (0, tokens) => Some(format!("{tokens} tokens")),
        (money, tokens) => Some(format!("{} USD and {tokens} tokens", dollars(money))),
    }
}

fn released(done: ReleaseRateLimitsResponse) -> String {
    let requests = (done.requests > 0).then(|| format!("{} requests", done.requests));
    let all = Vec::from_iter(amounts(done.micro_dollars, done.tokens).into_iter().chain(requests));
    if all.is_empty() {
        return "Nothing to release\n".to_owned();
    }
    format!("Released {} of {} counter{}\n", all.join(" and "), done.count, if done.count == 1 { "" } else { "s" })
}

fn unknown(counters: u64) -> String {
    let (some, are) =
        if counters == 1 { ("1 counter".to_owned(), "is") } else { (format!("{counters} counters"), "are") };
    format!("{some} cannot be identified and {are} skipped: a node that knows them is unreachable or was restarted")
}

fn cells(counter: &RateLimit) -> Vec<String> {
    // No node has had a request of it since its start: then its digest is all that is known.
    let service = if counter.plugin.is_empty() { counter.id.as_str() } else { &counter.service };
    let amount = |amount: u64| match counter.unit() {
        Unit::Requests => amount.to_string(),
        Unit::Tokens => format!("{amount} tokens"),
        Unit::MicroDollars => format!("{} USD", dollars(amount)),
    };
    let period = if counter.period.is_empty() { brief(counter.window_milliseconds) } else { counter.period.clone() };
    vec![
        service.to_owned(),
        counter.plugin.clone(),
        plain(&counter.key).into_owned(),
        amount(counter.used),
        amount(counter.held),
        format!("{} in {period}", amount(counter.limit)),
        counter.back_in_milliseconds.map(brief).unwrap_or_default(),
    ]
}

fn brief(milliseconds: u64) -> String {
    match milliseconds {
        short @ ..1_000 => format!("{short}ms"),
        long => time::span(Duration::from_millis(long)),
    }
}

fn document(found: &ListRateLimitsResponse) -> Value {
    let counters = found.rate_limits.iter().map(|counter| {
        let mut object = json!({
            "id": counter.id,
            "service": counter.service,
            "plugin": counter.plugin,
            "key": counter.key,
            "limit": counter.limit,
            "windowMilliseconds": counter.window_milliseconds,
            "used": counter.used,
            "held": counter.held,
            "backInMilliseconds": counter.back_in_milliseconds,
        });
        if counter.unit() != Unit::Requests || !counter.period.is_empty() {
            object["unit"] = json!(counter.unit().as_str_name());
            object["period"] = json!(counter.period);
        }
        object
    });
    json!({ "rateLimits": counters.collect::<Vec<_>>(), "total": found.total, "isPartial": found.is_partial })
}
