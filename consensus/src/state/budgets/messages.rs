//! What nodes say about budgets, and what the log answers. These are stored forms: never change or reuse a tag.

use octelium_api::level::Level;

use super::{Allowance, Renewal};
use crate::state::{
    grants::with_drift,
    usage::{Labels, Row, UsageBatch},
};

/// What a budget counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Unit {
    /// Tokens of a model.
    Tokens = 0,
    /// Millionths of a US dollar.
    MicroDollars = 1,
    /// Requests. Since level 28.
    Requests = 2,
}

/// One node's reports on its shares, with its usage. The node repeats it until it is applied, and sends no other meanwhile.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct BudgetRequest {
    /// A random number for each start of a node.
    #[prost(fixed64, tag = "1")]
    pub sender: u64,
    /// Counts the sender's requests from 1. One that isn't above the last applied changes nothing.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// Log time in nanoseconds, stamped by the leader.
    #[prost(uint64, tag = "3")]
    pub at: u64,
    /// At most [`super::LARGE_REPORTS_MAX`].
    #[prost(message, repeated, tag = "4")]
    pub reports: Vec<Report>,
    /// The sender's node. `None` below [`Level::LEDGER`], where shares are small and last for their whole window.
    #[prost(fixed64, optional, tag = "5")]
    pub node: Option<u64>,
    /// At most [`super::LARGE_ROWS_MAX`].
    #[prost(message, repeated, tag = "6")]
    pub rows: Vec<Row>,
    /// Since level 22.
    #[prost(message, optional, tag = "7")]
    pub renewal: Option<Renewal>,
}

impl BudgetRequest {
    /// Its rows, if it has any.
    pub(crate) fn usage(&self) -> Option<UsageBatch> {
        let Self { sender, sequence, .. } = *self;
        (!self.rows.is_empty()).then(|| UsageBatch { sender, sequence, rows: self.rows.clone() })
    }

    /// Removes what members below [`Level::LEDGER`] would drop. Returns the usage, which must reach the log first.
    pub fn downgrade(&mut self, level: Level) -> Option<UsageBatch> {
        for report in &mut self.reports {
            report.name.service_name.clear();
            report.is_ceiling = false;
        }
        for Row { labels: Labels { payer, provider, end_user, .. }, sums, .. } in &mut self.rows {
            [payer, provider, end_user].into_iter().for_each(String::clear);
            (sums.estimated_requests, sums.estimated_micro_dollars) = (0, 0);
            sums.unpriced_requests.take_if(|_| level < Level::CATALOG);
        }
        let usage = self.usage();
        (self.node, self.rows) = (None, Vec::new());
        usage
    }
}

/// What an account counts. None of it changes during the account's life, except which Service names a shared one.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Name {
    /// The 16 bytes of a digest of the rest, with the whole key.
    #[prost(bytes = "vec", tag = "1")]
    pub id: Vec<u8>,
    /// The uid of the Service.
    #[prost(string, tag = "2")]
    pub service_uid: String,
    /// The name of the plugin.
    #[prost(string, tag = "3")]
    pub plugin: String,
    /// The name under which Services share it, or empty.
    #[prost(string, tag = "4")]
    pub shared_as: String,
    /// The key, cut off if it is long.
    #[prost(string, tag = "5")]
    pub key: String,
    /// What it counts.
    #[prost(enumeration = "Unit", tag = "6")]
    pub unit: i32,
    /// The calendar period, like `2026-12`; empty for a sliding window.
    #[prost(string, tag = "7")]
    pub period: String,
    /// How long what was used counts, in nanoseconds. For a calendar period, this is longer than the period.
    #[prost(uint64, tag = "8")]
    pub window: u64,
    /// The name of the Service. Empty below [`Level::LEDGER`].
    #[prost(string, tag = "9")]
    pub service_name: String,
}

impl Name {
    /// After how long by a node's clock a charge has left its sliding window for certain. `None` for a calendar period.
    pub fn expires_after_ns(&self) -> Option<u64> {
        self.period.is_empty().then(|| with_drift(self.window))
    }
}

/// What became of a node's share of one account, and what the node needs.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// The account.
    #[prost(message, required, tag = "1")]
    pub name: Name,
    /// The limit that the share is held to.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
    /// The version of the limit. The highest is the one that is shown.
    #[prost(uint64, tag = "3")]
    pub revision: u64,
    /// What was settled since the last report.
    #[prost(uint64, tag = "4")]
    pub used: u64,
    /// Those requests were admitted at least so many nanoseconds ago.
    #[prost(uint64, tag = "5")]
    pub age: u64,
    /// All that the node still holds: reservations in flight, and `spare`.
    #[prost(uint64, tag = "6")]
    pub kept: u64,
    /// The part of `kept` that no request has reserved.
    #[prost(uint64, tag = "7")]
    pub spare: u64,
    /// How much spare would be useful; 0 if the node admits nothing more.
    #[prost(uint64, tag = "8")]
    pub spare_wanted: u64,
    /// Requests that wait, at most [`super::NEEDS_MAX`].
    #[prost(message, repeated, tag = "9")]
    pub needs: Vec<Need>,
    /// Percentages of the limit to warn at.
    #[prost(bytes = "vec", tag = "10")]
    pub warn_at: Vec<u8>,
    /// Whether the share must stay held if the node falls silent.
    #[prost(bool, tag = "11")]
    pub is_ceiling: bool,
}

/// What one waiting request can use.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Need {
    /// Less is of no use.
    #[prost(uint64, tag = "1")]
    pub least: u64,
    /// What it asks for.
    #[prost(uint64, tag = "2")]
    pub most: u64,
}

impl Need {
    /// What it gets of `free`. It gets less than it asks for only if `is_final`: no node has spare to give back.
    pub fn met_from(self, free: u64, is_final: bool) -> Option<u64> {
        (free >= self.most || is_final && free >= self.least).then_some(free.min(self.most))
    }
}

/// The answer to a [`Report`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Answer {
    /// Whether the node may admit requests from its share.
    #[prost(bool, tag = "1")]
    pub is_open: bool,
    /// Added to the share for the needs.
    #[prost(uint64, tag = "2")]
    pub granted: u64,
    /// See [`Need::met_from`].
    #[prost(bool, tag = "3")]
    pub is_final: bool,
    /// Added to the share as spare.
    #[prost(uint64, tag = "4")]
    pub refill: u64,
    /// The node gives back at once what it has to spare beyond this.
    #[prost(uint64, tag = "5")]
    pub spare_max: u64,
    /// The percentages of `warn_at` that this report crossed.
    #[prost(bytes = "vec", tag = "6")]
    pub crossed: Vec<u8>,
}

/// The last applied request of one start of a node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Receipt {
    /// See [`BudgetRequest::sender`].
    #[prost(fixed64, tag = "1")]
    pub sender: u64,
    /// The number of the request.
    #[prost(uint64, tag = "2")]
    pub sequence: u64,
    /// The log time at which it was applied.
    #[prost(uint64, tag = "3")]
    pub at: u64,
    /// One for each report.
    #[prost(message, repeated, tag = "4")]
    pub answers: Vec<Answer>,
    /// Since level 22.
    #[prost(message, optional, tag = "5")]
    pub allowance: Option<Allowance>,
}
