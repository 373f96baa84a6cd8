//! The days on which providers retire models, by the catalog. They only cause warnings, since a provider may serve a model for longer.

use std::{env, sync::OnceLock};

use jiff::{Timestamp, civil::Date, tz::TimeZone};
use octelium_api::core::Service;
use octelium_llm::model::Tables;

use super::{ModelName, ModelRoute, Models, Target};
use crate::router::compile::chosen_configs;

/// So many days ahead, a change or a check warns.
const WARNING_DAYS: i64 = 90;
/// It names a day to take for today, so that tests keep their results as the calendar moves.
pub const TODAY_VARIABLE: &str = "OCTELIUM_RETIREMENTS_AS_OF";
static FIXED_TODAY: OnceLock<Option<Date>> = OnceLock::new();

/// The end of a model at a provider.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Retirement {
    /// The catalog's name for the model, however it was spelled.
    pub model: String,
    /// The first day without it, in UTC.
    pub day: Date,
}

/// Does what [`TODAY_VARIABLE`] does, for nodes within a test's own process. Only a call before the first use counts.
pub fn fix_today(day: &str) {
    FIXED_TODAY.get_or_init(|| day.parse().ok());
}

fn today(unix: i64) -> Date {
    let fixed = FIXED_TODAY.get_or_init(|| env::var(TODAY_VARIABLE).ok()?.parse().ok());
    fixed.unwrap_or_else(|| Timestamp::from_second(unix).unwrap_or_default().to_zoned_datetime(TimeZone::UTC).date())
}

impl Retirement {
    /// The days from a moment to its day: 0 or fewer once it is retired.
    pub fn days_left(&self, unix: i64) -> i64 {
        self.day.duration_since(today(unix)).as_hours() / 24
    }

    /// What a sentence says of the model, like `was retired on 2026-11-30`.
    pub fn predicate(&self, unix: i64) -> String {
        format!("{} retired on {}", if self.days_left(unix) > 0 { "will be" } else { "was" }, self.day)
    }

    /// What to tell whoever configures the model, unless the day is far.
    pub fn warning(&self, unix: i64) -> Option<String> {
        (self.days_left(unix) <= WARNING_DAYS)
            .then(|| format!("by the catalog, `{}` {}; choose a newer model", self.model, self.predicate(unix)))
    }
}

impl Target {
    /// When its provider retires a model, by the provider's name for that. Unknown if an expression chooses the model.
    pub fn retirement(&self, model: &str, tables: Tables<'_>) -> Option<Retirement> {
        if matches!(self.model, ModelName::Eval(_)) {
            return None;
        }
        let (model, day) = tables.retirement(&self.site, self.base_model.as_deref().unwrap_or(model))?;
        Some(Retirement { model: model.to_owned(), day: day.parse().ok()? })
    }
}

impl Models {
    /// The targets that name one model, each with the end of that, if it has one.
    pub fn retirements(&self, tables: Tables<'_>) -> impl Iterator<Item = (&ModelRoute, &Target, Retirement)> {
        let all = self.routes.iter().flat_map(|entry| entry.targets.iter().map(move |target| (&**entry, &**target)));
        all.filter(|(_, target)| target.has_one_model || target.base_model.is_some()).filter_map(
            move |(entry, target)| Some((entry, target, target.retirement(&target.model_for(&entry.name), tables)?)),
        )
    }
}

/// The warnings about the targets of a Service that isn't served yet.
pub fn warnings(service: &Service, tables: Tables<'_>, unix: i64) -> Vec<String> {
    let configs = chosen_configs(service);
    let all = configs.iter().filter_map(|config| config.models.as_ref()).flat_map(|models| models.retirements(tables));
    let mut warnings: Vec<_> = all
        .filter_map(|(entry, target, retirement)| {
            Some(format!("model `{}` at `{}`: {}", entry.name, target.config.name, retirement.warning(unix)?))
        })
        .collect();
    // Named configurations inherit models.
    warnings.sort_unstable();
    warnings.dedup();
    warnings
}
