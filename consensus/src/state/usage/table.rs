//! The tables in which usage is summed. Each request counts in several, so that the finer ones can drop days.

use super::{Labels, OTHER, month_of};

/// Tests reach every limit with few rows.
pub const THOUSAND: usize = if cfg!(test) { 2 } else { 1_000 };

/// A table of usage. The numbers are stored: never change or reuse one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Table {
    /// By month and all names. An end user is [`OTHER`] here.
    Months = 0,
    /// The same by day.
    Days = 1,
    /// By day and Service, User, Groups, key and payer.
    UserDays = 2,
    /// By day and Service, model and provider.
    ModelDays = 3,
    /// The requests that have an end user, by month and all names.
    EndUserMonths = 4,
    /// The same by day.
    EndUserDays = 5,
    /// What was counted below level 7, which no other table has.
    Legacy = 6,
}

impl Table {
    /// Those to which rows are added, in the order of their numbers.
    pub const OPEN: [Self; 6] =
        [Self::Months, Self::Days, Self::UserDays, Self::ModelDays, Self::EndUserMonths, Self::EndUserDays];

    pub fn is_monthly(self) -> bool {
        matches!(self, Self::Months | Self::EndUserMonths)
    }

    /// The last day that a row of this day covers.
    pub fn last_day(self, day: u32) -> u32 {
        if self.is_monthly() { *month_of(day).end() } else { day }
    }

    /// Removes from a row's labels what this table doesn't keep.
    pub fn project(self, labels: &mut Labels) {
        match self {
            Self::Months | Self::Days if !labels.end_user.is_empty() => OTHER.clone_into(&mut labels.end_user),
            Self::UserDays => (labels.model, labels.provider, labels.end_user) = Default::default(),
            Self::ModelDays => {
                (labels.user, labels.groups, labels.key, labels.payer, labels.end_user) = Default::default();
                labels.clear_uids();
            }
            _ => {}
        }
        if self.is_monthly() {
            labels.day = *month_of(labels.day).start();
        }
    }
}
