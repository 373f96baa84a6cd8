//! What a row of a key, user, team, member, project or organization restricts. A column that `columns.txt` lacks counts as
//! a restriction that can't be carried.

use octelium_api::duration;
use prost_types::Timestamp;
use serde_json::{Value, json};

use super::{callers::Source, columns, is_among, is_empty, items, members, text};
use crate::commands::import::litellm::{
    budget::{calendar, dollars},
    deployment::is_valid_name,
    settings::shown,
};

/// Unknown columns that restrict by being `false`.
const SWITCHES: &str = "enabled active is_enabled is_active";
const MODEL_BYTES_MAX: usize = 256;
const DOLLARS_MAX: f64 = 1e9;
const COUNT_MAX: f64 = 1e15;

/// Whose row it is.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Owner {
    Key,
    User,
    /// A user in a team.
    Member,
    Team,
    Project,
    Organization,
}

impl Owner {
    pub fn word(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::User => "user",
            Self::Member => "member",
            Self::Team => "team",
            Self::Project => "project",
            Self::Organization => "organization",
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Measure {
    /// In a minute.
    Requests,
    /// In a minute.
    Tokens,
    Concurrent,
    /// For this value of `every`.
    Dollars(&'static str),
    /// For so many seconds.
    DollarsInWindow(u64),
}

/// One budget or rate limit.
pub struct Limit {
    /// LiteLLM's name for it.
    pub field: String,
    pub measure: Measure,
    pub amount: f64,
    /// The only model that it counts.
    pub model: Option<String>,
}

#[derive(Default)]
pub struct Limits {
    /// The models that may be called, as LiteLLM lists them. Empty for all.
    pub models: Vec<String>,
    pub counted: Vec<Limit>,
    /// The `spentElsewhere` of its `max_budget`.
    pub spent: Value,
    /// Whether LiteLLM refuses all its calls.
    pub is_blocked: bool,
    /// The fields that can't be carried.
    pub uncarried: Vec<String>,
    /// Those of them that are columns of a newer LiteLLM.
    pub unknown: Vec<String>,
}

impl Limits {
    /// `default`: the ID of a budget for what the row and its own budget leave open.
    pub fn read(source: &Source<'_>, row: &Value, default: Option<&str>) -> Self {
        let mut limits = Self::default();
        let mut row = row.clone();
        let budgets = source.installation.table("budgets");
        let own = budgets.get(text(&row["budget_id"])).unwrap_or(&row["litellm_budget_table"]).clone();
        if !own.is_object() && !is_empty(&row["budget_id"]) || default.is_some_and(|id| !budgets.contains_key(id)) {
            limits.uncarried.push("budget_id".to_owned());
        }
        inherit(&mut row, &own, "");
        if let Some(default) = default.and_then(|id| budgets.get(id)) {
            // In a team's default, 0 means no budget.
            let has_budget = row["max_budget"].is_null() && default["max_budget"].as_f64() > Some(0.0);
            inherit(&mut row, default, if has_budget { "" } else { "max_budget budget_*" });
        }

        for (name, value) in members(&row).filter(|(_, value)| !is_empty(value)) {
            if limits.column(source, &row, name, value).is_none() {
                limits.uncarried.push(shown(name).to_owned());
                limits.unknown.extend((!columns::is_known(name)).then(|| shown(name).to_owned()));
            }
        }
        if !limits.models.is_empty() {
            let groups = source.installation.table("access_groups");
            let granted = items(&row["access_group_ids"]).iter().filter_map(|id| groups.get(text(id)));
            limits.models.extend(granted.filter_map(|group| names(&group["access_model_names"])).flatten());
        }
        let groups = items(&source.installation.response("/access_group/list")["access_groups"]);
        let is_listed = |group: &&Value| limits.models.iter().any(|name| group["access_group"] == **name);
        if groups.iter().filter(is_listed).any(|group| !is_empty(&group["budget"])) {
            limits.uncarried.push("access_group_budget".to_owned());
        }
        limits
    }

    /// `None` if it restricts in a way that isn't carried.
    fn column(&mut self, source: &Source<'_>, row: &Value, name: &str, value: &Value) -> Option<()> {
        match name {
            "user_id" | "team_id" | "project_id" | "org_id" | "organization_id" => return value.as_str().map(drop),
            "expires" => return time(value).map(drop),
            "blocked" => self.is_blocked |= value.as_bool()?,
            "models" | "allowed_models" if self.models.is_empty() => self.models = names(value)?,
            "rpm_limit" => self.add(name, Measure::Requests, value, None)?,
            "tpm_limit" => self.add(name, Measure::Tokens, value, None)?,
            "max_parallel_requests" => self.add(name, Measure::Concurrent, value, None)?,
            "model_rpm_limit" | "model_tpm_limit" => {
                let measure = if name == "model_rpm_limit" { Measure::Requests } else { Measure::Tokens };
                for (model, amount) in value.as_object()? {
                    self.add(name, measure, amount, Some(model))?;
                }
            }
            "max_budget" => {
                self.add(name, period(&row["budget_duration"])?, value, None)?;
                let spent = if row["spend"].is_null() { 0.0 } else { row["spend"].as_f64()? };
                let until = time(&row["budget_reset_at"]).filter(|_| !is_empty(&row["budget_duration"]));
                if spent > 0.0 {
                    self.spent =
                        json!({"amount": dollars(spent.min(DOLLARS_MAX)), "until": until.map(|it| it.to_string())});
                }
            }
            "budget_limits" => value.as_array()?.iter().try_for_each(|budget| self.add_budget(name, budget, None))?,
            "model_max_budget" => {
                value.as_object()?.iter().try_for_each(|(model, budget)| self.add_budget(name, budget, Some(model)))?;
            }
            "metadata" => {
                for (name, value) in value.as_object()?.iter().filter(|(_, value)| !is_empty(value)) {
                    if !self.is_metadata_carried(source, name, value) {
                        self.uncarried.push(shown(name).to_owned());
                    }
                }
            }
            "allowed_routes" => {
                let routes = names(value)?;
                let is_for_administration = routes.iter().all(|route| is_among("management_routes info_routes", route));
                self.is_blocked |= is_for_administration;
                return (is_for_administration || routes.iter().any(|route| route == "llm_api_routes")).then_some(());
            }
            _ => return is_harmless(row, name, value).then_some(()),
        }
        Some(())
    }

    fn is_metadata_carried(&mut self, source: &Source<'_>, name: &str, value: &Value) -> bool {
        match name {
            "model_rpm_limit" | "model_tpm_limit" => self.column(source, &Value::Null, name, value).is_some(),
            "scim_active" => {
                self.is_blocked |= *value == false;
                true
            }
            "guardrails" => names(value).is_some_and(|names| names.iter().all(|name| source.always_guards(name))),
            "tags" => items(value).iter().all(|tag| !source.is_tag_limited(text(tag))),
            _ => *value == false || columns::is("metadata-harmless", name) || !columns::is("metadata-limits", name),
        }
    }

    /// An entry of `budget_limits` or `model_max_budget`.
    fn add_budget(&mut self, field: &str, budget: &Value, model: Option<&str>) -> Option<()> {
        let duration = budget.get("time_period").unwrap_or(&budget["budget_duration"]);
        for (name, value) in budget.as_object()?.iter().filter(|(_, value)| !value.is_null()) {
            match name.as_str() {
                "max_budget" | "budget_limit" => self.add(field, period(duration)?, value, model)?,
                "rpm_limit" => self.add(field, Measure::Requests, value, model)?,
                "tpm_limit" => self.add(field, Measure::Tokens, value, model)?,
                "time_period" | "budget_duration" | "reset_at" | "window_start" => {}
                _ => return None,
            }
        }
        Some(())
    }

    fn add(&mut self, field: &str, measure: Measure, amount: &Value, model: Option<&str>) -> Option<()> {
        let is_money = matches!(measure, Measure::Dollars(_) | Measure::DollarsInWindow(_));
        let least = if is_money { 0.0 } else { 1.0 };
        let amount = amount.as_f64().or_else(|| amount.as_str()?.parse().ok()).filter(|amount| *amount >= least)?;
        let model = model.map(str::to_owned);
        let is_repeated = self.counted.iter().any(|it| it.field == field && it.measure == measure && it.model == model);
        if is_repeated || model.as_deref().is_some_and(|model| !is_model(model) || !is_valid_name(model)) {
            return None;
        }

        let amount = amount.min(if is_money { DOLLARS_MAX } else { COUNT_MAX });
        self.counted.push(Limit { field: field.to_owned(), measure, amount, model });
        Some(())
    }
}

fn is_harmless(row: &Value, name: &str, value: &Value) -> bool {
    let has_only = |is_harmless: fn(&str) -> bool| {
        value.is_object() && members(value).all(|(name, it)| is_empty(it) || is_harmless(name))
    };
    match name {
        "object_permission_id" => row["object_permission"].is_object(),
        "object_permission" => has_only(|name| columns::is("permission-harmless", name)),
        "permissions" => has_only(|name| name == "get_spend_routes"),
        // Those aliases lead to the team's own deployments, which have their public names here.
        "litellm_model_table" => {
            let aliases = &value["model_aliases"];
            !aliases.is_string() && members(aliases).all(|(_, model)| text(model).starts_with("model_name_"))
        }
        _ if *value == false => !is_among(SWITCHES, name),
        _ => columns::is("harmless", name),
    }
}

/// Gives a row what its budget has and it lacks.
fn inherit(row: &mut Value, budget: &Value, except: &str) {
    for (name, value) in members(budget).filter(|(name, _)| !is_among(except, name)) {
        if is_empty(&row[name]) {
            row[name] = value.clone();
        }
    }
}

fn period(duration: &Value) -> Option<Measure> {
    if is_empty(duration) {
        return Some(Measure::Dollars("LIFETIME"));
    }
    let text = duration.as_str()?;
    let window = duration::parse(if text == "hourly" { "1h" } else { text });
    let window = window.filter(|time| (duration::MIN..=duration::MAX).contains(time));
    calendar(text).map(Measure::Dollars).or(window.map(|time| Measure::DollarsInWindow(time.as_secs())))
}

pub fn time(value: &Value) -> Option<Timestamp> {
    let time: Timestamp = value.as_str().filter(|text| text.get(4..5) == Some("-"))?.parse().ok()?;
    Some(Timestamp { nanos: 0, ..time })
}

pub fn is_model(name: &str) -> bool {
    (1..=MODEL_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control) && name.trim() == name
}

fn names(list: &Value) -> Option<Vec<String>> {
    list.as_array()?.iter().map(|name| name.as_str().map(str::to_owned)).collect()
}
