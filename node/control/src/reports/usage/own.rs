//! Which rows of usage are a caller's own, and what it sees of them.

use std::ops::RangeInclusive;

use octelium_api::{Kind, meta::Metadata};
use octelium_consensus::{
    State,
    state::usage::{Labels, month_of},
};

use crate::change::rights::Own;

const DAY_SECONDS: i64 = 86_400;

/// See the module.
pub(super) struct OwnRows {
    pub user: String,
    ledger_uid: String,
    key: Option<String>,
    /// Where rows have a name but no uid, only the day tells them from those of an earlier namesake.
    first_day: u32,
}

impl OwnRows {
    pub fn of(own: &Own, state: &State) -> Self {
        let ledger_uid = own.session.principal.ledger_uid();
        let day_of = |kind, uid: &str| {
            let metadata: Option<&Metadata> = state.get(kind, uid).and_then(|stored| stored.object.metadata());
            let created = metadata.map(|metadata| metadata.created_at.unwrap_or_default().seconds.max(0));
            // What was deleted during the call has no rows.
            created.and_then(|seconds| u32::try_from(seconds / DAY_SECONDS).ok()).unwrap_or(u32::MAX)
        };
        let first_day = match &own.key {
            Some(key) => day_of(Kind::Credential, &key.uid),
            None if ledger_uid.is_empty() => day_of(Kind::User, &own.user().uid),
            None => 0,
        };
        let key = own.key.as_ref().map(|key| key.name.clone());
        Self { user: own.user().name.clone(), ledger_uid: ledger_uid.to_owned(), key, first_day }
    }

    pub fn has(&self, labels: &Labels) -> bool {
        labels.user == self.user
            && labels.user_uid == self.ledger_uid
            && labels.day >= self.first_day
            && self.key.as_ref().is_none_or(|key| labels.key == *key)
    }

    /// Whether these days have to be read one by one, since the sums of a month would begin before the first day.
    pub fn needs_days(&self, days: &RangeInclusive<u32>) -> bool {
        self.first_day != u32::MAX
            && days.contains(&self.first_day)
            && *month_of(self.first_day).start() < self.first_day
    }

    /// Whether the caller learns the Groups of its User. A key doesn't.
    pub fn shows_groups(&self) -> bool {
        self.key.is_none()
    }
}
