//! A Budget, by itself and as a field of a key or a team.

mod exception;
pub mod members;

use octelium_api::{Kind, amount};
use serde_json::{Value, json};

pub use self::exception::{ExceptionChange, Exceptions};
use crate::{
    Cause, Draft, Error, Field, Input, Noun, Type, Write,
    field::{self, DESCRIPTION},
    json,
};

const PERIODS: [&str; 4] = ["DAY", "WEEK", "MONTH", "LIFETIME"];
const REQUESTS: &str = "REQUESTS";
/// The percentage at which a new Budget warns.
pub const WARN_AT: u32 = 80;

/// A limit on the number or the cost of requests.
pub static BUDGET: Noun = Noun {
    one_of: &["total", "per-user", "per-end-user"],
    start,
    finish,
    ..Noun::new("budget", "Budget", Kind::Budget, &[&LIMITS, &FIELDS])
};

const TOTAL: Field = limit(
    "total",
    "Total",
    "What all may spend together in a day, week or month: US dollars such as `2000/month`, or `10000requests/month`",
)
.at("spec.total");

const PER_USER: Field = limit("per-user", "For each User", "What each User may spend").at("spec.perUser");

const LIMITS: [Field; 3] = [
    TOTAL,
    PER_USER,
    limit("per-end-user", "For each end user", "What each end user of an application may spend")
        .at("spec.perEndUser")
        .rare(),
];

const FIELDS: [Field; 10] = [
    Field::new("group", "Group", "GROUP", "Limit this Group")
        .of(Type::Name(Kind::Group))
        .at("spec.for.group")
        .excludes(&["user", "key", "team"])
        .writes(write_subject),
    Field::new("user", "User", "USER", "Limit this User, by name or address")
        .of(Type::Name(Kind::User))
        .at("spec.for.user")
        .excludes(&["key", "team"])
        .writes(write_subject),
    Field::new("key", "Key", "KEY", "Limit this key. The Budget is deleted with it")
        .of(Type::Name(Kind::Credential))
        .at("spec.for.key")
        .excludes(&["team"])
        .writes(write_subject),
    Field::new("team", "Team", "TEAM", "Limit this team").of(Type::Team).at("spec.for.team").writes(write_subject),
    Field::new("model", "Only these models", "MODEL", "Count only these models, whose names may end with `*`")
        .of(Type::Model)
        .at("spec.models")
        .list()
        .rare(),
    Field::new("service", "Only these Services", "SERVICE", "Count only these Services")
        .of(Type::Name(Kind::Service))
        .at("spec.services")
        .list()
        .rare(),
    Field::new("warn-at", "Warn at", "PERCENT", "The percentages at which Notifiers send a warning. Default: `80`")
        .at("spec.warnAt")
        .list()
        .writes(field::write_numbers),
    Field::flag("ceiling", "Hard limit", "Make it a hard limit, which reserves the worst-case cost of each request")
        .at("spec.isCeiling")
        .rare(),
    Field::new(
        "zone",
        "Time zone",
        "ZONE",
        "End its periods at midnight in this time zone, such as `Europe/Berlin`. Default: UTC",
    )
    .at("spec.zone")
    .rare(),
    DESCRIPTION,
];

/// The total of the Budget that has the name of a key or a team, and limits it.
pub const OWN: Field = limit("budget", "Budget", "What it may spend in a day, week or month: US dollars such as `20/day`, or `1000requests/day`. This is a Budget of the same name")
    .at("spec.total").reads(read_own).writes(write_own);

const fn limit(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, label, "AMOUNT/PERIOD", help).of(Type::Amount).reads(read_limit).joint()
}

fn read_limit(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let period = field::word(json::text(draft.at("spec.every")));
    let unit = if counts_requests(draft) { "requests" } else { "" };
    Some(json::texts(draft.at(field.path)).iter().map(|number| format!("{number}{unit}/{period}")).collect())
}

fn counts_requests(draft: &Draft) -> bool {
    *draft.at("spec.unit") == REQUESTS
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    draft.put("spec.warnAt", json!([WARN_AT]));
    Ok(())
}

/// One limit as it was typed.
struct Limit {
    /// As a manifest has it.
    number: String,
    is_requests: bool,
    period: &'static str,
}

impl Limit {
    /// A unit or a period that is left out is the stored one, so that a new number never turns requests into dollars.
    fn parse(text: &str, draft: &Draft) -> Option<Self> {
        let (text, period) = text.split_once('/').unwrap_or((text, json::text(draft.at("spec.every"))));
        let period = PERIODS.into_iter().find(|known| known.eq_ignore_ascii_case(period.trim()))?;

        let text = text.trim();
        let requests = text.strip_suffix("requests").or_else(|| text.strip_suffix("request"));
        let is_requests = requests.is_some() || (counts_requests(draft) && !text.starts_with('$'));
        let number = match is_requests {
            true => amount::count(requests.unwrap_or(text).trim_end())?.to_string(),
            false => amount::dollars(text)?,
        };
        Some(Self { number, is_requests, period })
    }
}

/// A new period or unit must not change what another limit means.
fn finish(draft: &mut Draft) -> Result<(), Error> {
    let mut common: Option<Limit> = None;
    for field in &LIMITS {
        let Some(text) = draft.wanted(field.name).pop() else {
            draft.put(field.path, Value::Null);
            continue;
        };
        let limit = Limit::parse(&text, draft).ok_or_else(|| {
            field
                .invalid("expected US dollars or requests for a day, week or month, such as 20/day or 1000requests/day")
        })?;

        if common.as_ref().is_some_and(|other| other.is_requests != limit.is_requests) {
            return Err(field.invalid(
                "a Budget counts either requests or dollars; give all its limits one unit, or create a Budget for each",
            ));
        }
        if common.as_ref().is_some_and(|other| other.period != limit.period) {
            return Err(field.invalid(
                "the limits of a Budget have one period; give it to all of them, or create a Budget for each period",
            ));
        }
        let has_other_amounts = !draft.at("spec.exceptions").is_null() || !draft.at("spec.spentElsewhere").is_null();
        if limit.is_requests != counts_requests(draft) && has_other_amounts {
            return Err(field.invalid(
                "the Budget's `exceptions` or `spentElsewhere` are in its old unit; remove them first, or edit its manifest",
            ));
        }
        draft.put(field.path, json!(limit.number));
        common = Some(limit);
    }

    let common = common.ok_or_else(|| TOTAL.invalid("a Budget needs a limit; delete it to end the last one"))?;
    draft.put("spec.every", json!(common.period));
    if common.is_requests != counts_requests(draft) {
        draft.put("spec.unit", json!(common.is_requests.then_some(REQUESTS)));
    }
    Ok(())
}

fn write_subject(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if json::texts(draft.at(field.path)) == values {
        return Ok(());
    }
    if !["group", "user", "key", "team"].iter().any(|subject| draft.input.has(subject)) {
        draft.warn(field.name, "the Budget now limits everyone".to_owned());
    }

    draft.put("spec.for", Value::Null);
    draft.put("spec.autoDelete", json!(draft.input.has("key")));
    field::write(draft, field, values)
}

pub fn needs(draft: &Draft, _: &Input) -> Vec<(Kind, String)> {
    Vec::from_iter((!draft.is_new).then(|| (Kind::Budget, draft.name.clone())))
}

/// `None` if the name is taken by a Budget for somebody else.
fn own(draft: &Draft) -> Option<Draft> {
    let Some(stored) = draft.related(Kind::Budget, &draft.name) else { return Some(Draft::new(&BUDGET, &draft.name)) };
    Some(Draft::open(&BUDGET, stored)).filter(|budget| budget.at("spec.for")[draft.noun.name] == draft.name)
}

fn read_own(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    own(draft).map_or(Some(Vec::new()), |budget| budget.get(&TOTAL))
}

fn write_own(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let name = draft.name.clone();
    let Some(budget) = own(draft) else {
        let error = Error::new(Cause::Taken, field.name, format!("the Budget `{name}` limits somebody else"));
        return Err(error.advise(format!("run `octeliumctl create budget NAME --{} {name}`", draft.noun.name)));
    };

    let has_other_limits = LIMITS[1..].iter().any(|limit| !budget.at(limit.path).is_null());
    if values.is_empty() && !has_other_limits {
        match budget.stored {
            Some(stored) => draft.outcome.writes.push(Write { stored: Some(*stored), wanted: None }),
            None => draft.warn(field.name, format!("you can read no Budget `{name}`, so none is deleted")),
        }
        return Ok(());
    }

    let mut input = Input::default();
    input.set("total", values.to_vec());
    input.set(draft.noun.name, vec![name]);
    let outcome = budget.write(&input).map_err(|error| Error { field: field.name, ..error })?;
    draft.outcome.writes.extend(outcome.writes);
    Ok(())
}
