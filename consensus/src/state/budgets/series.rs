//! The ids of accounts. They are stored, and nodes of all versions must compute the same.

use aws_lc_rs::digest;
use jiff::civil::{Date, ISOWeekDate, Weekday};
use smallvec::SmallVec;

use super::{Name, Unit};
use crate::state::grants::CounterDigest;

/// All accounts of one budget: one for each key and period. A stored form.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Series {
    /// The uid of the Service; empty if Services share it.
    #[prost(string, tag = "1")]
    pub scope: String,
    /// The name of the plugin, or that under which it is shared.
    #[prost(string, tag = "2")]
    pub name: String,
    /// What it counts.
    #[prost(enumeration = "Unit", tag = "3")]
    pub unit: i32,
    /// See [`Name::window`].
    #[prost(uint64, tag = "4")]
    pub window: u64,
    /// The time zone of its calendar; empty for a sliding window.
    #[prost(string, tag = "5")]
    pub zone: String,
}

/// `first_day`: that of a calendar period. `parts`: the scope, name and zone of the [`Series`], and the key.
pub fn account_id(unit: Unit, window: u64, first_day: Option<Date>, parts: [&str; 4]) -> CounterDigest {
    let number = |day: Date| i32::from(day.year()) * 10_000 + i32::from(day.month()) * 100 + i32::from(day.day());
    let mut text = SmallVec::<u8, 256>::new();
    text.push(unit as u8);
    text.extend(&window.to_be_bytes());
    text.extend(&first_day.map_or(0, number).to_be_bytes());
    // Each part with its length, so that different parts never make the same text.
    for part in parts {
        text.extend(&(part.len() as u32).to_be_bytes());
        text.extend(part.as_bytes());
    }
    let mut id = [0; 16];
    id.copy_from_slice(&digest::digest(&digest::SHA256, &text).as_ref()[..16]);
    id
}

impl Series {
    /// Whether Services share it.
    pub fn is_shared(&self) -> bool {
        self.scope.is_empty()
    }

    /// Its scope and name.
    pub fn owner(&self) -> (&str, &str) {
        (&self.scope, &self.name)
    }

    /// Whether this is one of its accounts. One whose key was cut off isn't recognized.
    pub fn contains(&self, name: &Name) -> bool {
        name.id == self.id_for(name)
    }

    /// The id of its account for the key and period of `name`.
    pub(super) fn id_for(&self, name: &Name) -> CounterDigest {
        account_id(self.unit(), self.window, name.first_day(), [&self.scope, &self.name, &self.zone, &name.key])
    }
}

impl Name {
    /// The scope and name of its [`Series`].
    pub fn owner(&self) -> (&str, &str) {
        if self.shared_as.is_empty() { (&self.service_uid, &self.plugin) } else { ("", &self.shared_as) }
    }

    fn first_day(&self) -> Option<Date> {
        let (year, rest) = self.period.split_once('-')?;
        if let Some(week) = rest.strip_prefix('W') {
            return Some(ISOWeekDate::new(year.parse().ok()?, week.parse().ok()?, Weekday::Monday).ok()?.date());
        }
        let (month, day) = rest.split_once('-').unwrap_or((rest, "1"));
        Date::new(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?).ok()
    }
}
