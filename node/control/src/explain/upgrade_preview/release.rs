//! Which release has made a backup. Those up to 0.5.0 don't say, so their traces tell.

use octelium_actors::sessions::makers;
use octelium_api::{
    Object,
    budget::LEDGER_UID,
    kubernetes::system_label,
    level::{Level, SCHEMA},
};

use crate::cluster::archive::BackupHead;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// Or an earlier one.
    V0_3,
    V0_4,
    V0_5,
    V0_6,
    /// It has all changes that this program knows.
    Current,
}

impl Release {
    /// Those whose changes are listed, the newest first.
    pub const LISTED: [Self; 3] = [Self::V0_6, Self::V0_5, Self::V0_4];

    pub fn name(self) -> &'static str {
        match self {
            Self::V0_3 => "0.3.0 or earlier",
            Self::V0_4 => "0.4.0",
            Self::V0_5 => "0.5.0",
            Self::V0_6 => "0.6.0",
            Self::Current => "this version or a later one",
        }
    }

    /// The oldest that can have written this head.
    pub(super) fn of_head(head: &BackupHead) -> Self {
        match head.version.as_str() {
            "" if head.source.is_none() => Self::V0_3,
            "" => Self::V0_4,
            "0.6.0" => Self::V0_6,
            _ => Self::Current,
        }
    }

    /// Whether a resource shows that 0.5.0 has run.
    pub(super) fn is_after_0_4(object: &Object) -> bool {
        let mut labels = makers::LABELS.into_iter().chain([LEDGER_UID]);
        labels.any(|label| system_label(object, label).is_some())
            || SCHEMA.newest(object).is_some_and(|feature| feature.level > Level::NOTIFIERS)
    }
}
