//! A Budget, by itself and as a field of a key or a team.

use octelium_api::{Kind, amount};
use serde_json::{Value, json};

use crate::{
    Cause, Draft, Error, Field, Input, Noun, Type, Write,
    field::{self, DESCRIPTION},
    json,
};

const PERIODS: [&str; 4] = ["DAY", "WEEK", "MONTH", "LIFETIME"];
/// The percentage at which a new Budget warns.
pub const WARN_AT: u32 = 80;

/// A limit on the spending on models.
pub static BUDGET: Noun = Noun {
    one_of: &["total", "per-user", "per-end-user"],
    start,
    finish,
    ..Noun::new("budget", "Budget", Kind::Budget, &[&LIMITS, &FIELDS])
};

const TOTAL: Field = limit(
    "total",
    "Total",
    "What all may spend together, in US dollars for a day, week or month, such as `2000/month`",
)
.at("spec.total");

const LIMITS: [Field; 3] = [
    TOTAL,
    limit("per-user", "For each User", "What each User may spend").at("spec.perUser"),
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
pub const OWN: Field = limit("budget", "Budget", "What it may spend on models, in US dollars for a day, week or month, such as `20/day`. This is a Budget of the same name")
    .at("spec.total").reads(read_own).writes(write_own);

const fn limit(name: &'static str, label: &'static str, help: &'static str) -> Field {
    Field::new(name, label, "AMOUNT/PERIOD", help).of(Type::Amount).reads(read_limit).joint()
}

fn read_limit(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let period = field::word(json::text(draft.at("spec.every")));
    Some(json::texts(draft.at(field.path)).iter().map(|dollars| format!("{dollars}/{period}")).collect())
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    draft.put("spec.warnAt", json!([WARN_AT]));
    Ok(())
}

/// An amount without a period keeps the stored one. A new period must not change what another limit means.
fn finish(draft: &mut Draft) -> Result<(), Error> {
    let mut common = None;
    for field in &LIMITS {
        let Some(text) = draft.wanted(field.name).pop() else {
            draft.put(field.path, Value::Null);
            continue;
        };
        let (dollars, period) = text.split_once('/').unwrap_or((&text, json::text(draft.at("spec.every"))));
        let period = PERIODS.into_iter().find(|known| known.eq_ignore_ascii_case(period.trim()));
        let (Some(dollars), Some(period)) = (amount::dollars(dollars.trim()), period) else {
            return Err(field.invalid("expected US dollars for a day, week or month, such as 20/day"));
        };

        if common.replace(period).is_some_and(|other| other != period) {
            return Err(field.invalid(
                "the limits of a Budget have one period; give it to all of them, or create a Budget for each period",
            ));
        }
        draft.put(field.path, json!(dollars));
    }

    let common = common.ok_or_else(|| TOTAL.invalid("a Budget needs a limit; delete it to end the last one"))?;
    draft.put("spec.every", json!(common));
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
