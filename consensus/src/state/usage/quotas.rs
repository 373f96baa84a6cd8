//! Counts the open rows of a monthly table by month, User and key, so that a caller who invents names folds only its own.

use std::{collections::BTreeMap, sync::Arc};

use imbl::OrdMap;

use super::{
    Labels,
    pages::{Key, Pages},
};

/// What a key gets although its User's other keys have taken the User's quota.
const KEY_ROWS_MIN: usize = 16;

/// The rows of one month.
#[derive(Debug, Clone, Copy, Default)]
pub struct Month {
    pub rows: usize,
    /// The most that one User has had. It can differ after a restart, so it is only shown.
    pub of_largest_user: usize,
}

#[derive(Debug, Clone, Default)]
pub struct Quotas {
    months: OrdMap<u32, Month>,
    callers: Pages<u64>,
}

/// The keys under which a row's User and key are counted.
fn callers(labels: &Labels) -> [Key; 2] {
    let user = Key { day: labels.day, caller: Arc::<[u8]>::from(labels.user.as_bytes()), call: Arc::default() };
    [user.clone(), Key { call: ["/", &labels.key].concat().into_bytes().into(), ..user }]
}

impl Quotas {
    pub fn month(&self, first_day: u32) -> Month {
        self.months.get(&first_day).copied().unwrap_or_default()
    }

    /// Whether these labels may get a new row. A key may have `quota` rows in a month, and a User twice as many.
    pub fn admits(&self, labels: &Labels, quota: usize, month_rows_max: usize) -> bool {
        let [of_user, of_key] = callers(labels).map(|caller| self.callers.get(&caller).unwrap_or(0) as usize);
        let is_within_quota = of_key < quota && (of_user < 2 * quota || of_key < KEY_ROWS_MIN);
        is_within_quota && 2 * of_user + self.month(labels.day).rows < month_rows_max
    }

    /// Notes that each of these callers has so many rows more, or fewer.
    pub fn count(&mut self, changes: impl Iterator<Item = (Labels, i64)>) {
        let mut by_caller = BTreeMap::<Key, i64>::new();
        for (labels, rows) in changes {
            callers(&labels).into_iter().for_each(|caller| *by_caller.entry(caller).or_default() += rows);
        }
        self.change(&Vec::from_iter(by_caller));
    }

    /// Adds the counts of other rows.
    pub fn add(&mut self, other: &Self) {
        let mut changes = Vec::new();
        for page in other.callers.of_days(0, u32::MAX) {
            changes.extend(page.entries().map(|(caller, rows)| (caller.owned(), rows.cast_signed())));
        }
        self.change(&changes);
    }

    fn change(&mut self, changes: &[(Key, i64)]) {
        self.callers.edit(changes, |caller, old, rows| {
            let new = old.unwrap_or(0).saturating_add_signed(*rows);
            let is_user = caller.call.is_empty();
            if is_user {
                let month = self.months.entry(caller.day).or_default();
                month.rows = month.rows.saturating_add_signed(*rows as isize);
                month.of_largest_user = month.of_largest_user.max(new as usize);
                if month.rows == 0 {
                    self.months.remove(&caller.day);
                }
            }
            (new > 0).then_some(new)
        });
    }
}
