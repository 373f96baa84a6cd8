//! What is proposed and replicated: a list of writes that take effect together or not at all.

use std::sync::Arc;

use octelium_api::{Kind, Object, level::Level};
use prost::Message;

use crate::{
    form,
    state::{
        Import,
        budgets::{self, Booking, BudgetRequest, Carry},
        grants::{CounterDigest, DEMANDS_MAX, LeaseClass, REPORTS_MAX},
        usage::{BATCH_ROWS_MAX, UsageBatch},
    },
};

/// So many counters are reset or released by one write.
pub const RESETS_MAX: usize = 4_096;

/// One entry of the replicated log. Time, ids and versions are stamped by who proposes: applying reads no clock.
#[derive(Debug, Clone, PartialEq)]
pub struct Command {
    /// The version of this form; see [`Command::VERSION`].
    pub version: u32,
    /// Chosen by the caller, so that a retry gets the first outcome; empty if not wanted.
    pub request_id: String,
    /// When it was proposed, in nanoseconds since 1970.
    pub at_unix_nanos: i64,
    /// Applied in this order, all or none.
    pub writes: Vec<Write>,
    /// What must exist after the writes.
    pub requires: Vec<Requirement>,
    /// A node's request for leases of rate limits; only alone, in a command of version [`Command::VERSION_OF_LEASE_REQUESTS`].
    pub lease_request: Option<LeaseRequest>,
    /// Only alone, in a command of version [`Command::VERSION_OF_ACCOUNTING`].
    pub accounting: Option<Accounting>,
    /// Has every node compare this part of the state that follows with the others'.
    pub sample: Option<crate::state::Sample>,
}

/// What a node says about requests to models; see [`crate::Replica::account`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Accounting {
    /// Reports on its shares of budgets.
    #[prost(message, tag = "7")]
    Budgets(BudgetRequest),
    /// Sums of usage.
    #[prost(message, tag = "8")]
    Usage(UsageBatch),
}

impl Accounting {
    fn is_within_bounds(&self) -> bool {
        match self {
            Self::Budgets(BudgetRequest { reports, rows, .. }) => {
                reports.len() <= budgets::LARGE_REPORTS_MAX
                    && rows.len() <= budgets::LARGE_ROWS_MAX
                    && reports.iter().all(|report| report.needs.len() <= budgets::NEEDS_MAX)
            }
            Self::Usage(batch) => batch.rows.len() <= BATCH_ROWS_MAX,
        }
    }
}

/// What one node asks for of all its rate limits at once, and what became of the leases that it has. The reports are booked first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeaseRequest {
    /// The node that makes the request.
    pub node: u64,
    /// A random number for each start of that node.
    pub incarnation: u64,
    /// Counts the requests of this start, from 1. One that isn't above the last applied changes nothing.
    pub sequence: u64,
    /// Log time in nanoseconds, stamped by the leader; see [`crate::LogClock`].
    pub at: u64,
    /// At most [`DEMANDS_MAX`].
    pub demands: Vec<LeaseDemand>,
    /// At most [`REPORTS_MAX`].
    pub reports: Vec<LeaseReport>,
    /// At most [`REPORTS_MAX`]. They need [`Level::MEMBERS`].
    pub refunds: Vec<LeaseRefund>,
}

/// Tokens that were reported as spent, but whose requests were refused after all. It must not be sent twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseRefund {
    /// Their counter.
    pub counter: CounterDigest,
    /// Their lease.
    pub lease: u64,
    /// The log time at which they were granted.
    pub given_at: u64,
    /// How many.
    pub tokens: u64,
}

/// Tokens that are wanted of one counter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaseDemand {
    /// Which counter.
    pub counter: CounterDigest,
    /// The limit as that node knows it: tokens in each window.
    pub limit: u64,
    /// The version of the limit; the highest counts.
    pub revision: u64,
    /// In nanoseconds; a part of the counter's name.
    pub window: u64,
    /// How many tokens would be useful.
    pub tokens: u64,
    /// How long they are to be valid; see [`crate::state::grants::validity_ns`].
    pub class: LeaseClass,
}

/// What became of a lease so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaseReport {
    /// The counter that the lease is of.
    pub counter: CounterDigest,
    /// Its id.
    pub lease: u64,
    /// Tokens of it that are spent by now, in all.
    pub spent: u64,
    /// The rest won't be spent.
    pub done: bool,
}

/// One change.
#[derive(Debug, Clone, PartialEq)]
pub enum Write {
    /// Creates or replaces a resource.
    Put {
        /// With uid, name, version and times set, without secret data. It takes kilobytes, so copies of a write share it.
        object: Arc<Object>,
        /// What must be there before.
        expected: Expected,
        /// Sealed secret data; `None` keeps what is there.
        sealed: Option<Vec<u8>>,
    },
    /// Removes a resource.
    Delete {
        /// The kind of the resource.
        kind: Kind,
        /// The uid of the resource.
        uid: String,
        /// The version that must be there.
        expected: Expected,
    },
    /// Sets a key of the cluster.
    PutKey {
        /// Its name.
        name: String,
        /// The sealed key.
        sealed: Vec<u8>,
    },
    /// Sets a key if it still is as it was read: of two who try, one fails. It needs [`Level::RECORDED`].
    PutKeyIf {
        /// Its name.
        name: String,
        /// The [`crate::seal::head`] of what must be there; `None`: the key must be absent.
        was: Option<Vec<u8>>,
        /// The sealed key.
        sealed: Vec<u8>,
    },
    /// Records the cluster's level, unless it is higher already. Only [`crate::Replica::require`] may propose it.
    RaiseLevel(Level),
    /// Removes a key of the cluster, if there.
    DeleteKey {
        /// Its name.
        name: String,
    },
    /// Removes a key of the cluster that must be there: of two who try, one fails.
    TakeKey {
        /// Its name.
        name: String,
    },
    /// Takes all that was admitted so far out of counters of rate limits, where they are in use.
    ResetCounters {
        /// At most [`RESETS_MAX`].
        counters: Vec<CounterDigest>,
    },
    /// Frees what nodes hold of budgets, and keeps what was spent. It needs [`Level::LEDGER`].
    ReleaseBudgets {
        /// At most [`RESETS_MAX`].
        counters: Vec<CounterDigest>,
    },
    /// Keeps the counts of budgets whose accounts get new ids. It needs [`Level::LEDGER`].
    CarryBudgets {
        /// One for each plugin and each series that it takes over.
        carries: Vec<Carry>,
    },
    /// Adds usage and spending from a backup. It needs [`Level::LEDGER`].
    Import(Import),
    /// Reserves or settles the cost of a batch. It needs [`Level::OWNERS`].
    Book(Booking),
    /// Replaces sealed data with the same under another key, unless it was changed or deleted meanwhile. No version changes.
    Reseal {
        /// Where it is.
        place: Place,
        /// The [`crate::seal::head`] of what is replaced.
        was: Vec<u8>,
        /// What takes its place.
        sealed: Vec<u8>,
    },
}

/// Where sealed data is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    /// The cluster's key with this name.
    Key(String),
    /// The resource with this kind and uid.
    Resource(Kind, String),
}

/// What a write expects to find.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Expected {
    /// Neither the uid nor the name is taken.
    Absent,
    /// The resource is there with this `resourceVersion`.
    Version(String),
}

/// A resource that must exist once the writes are done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requirement {
    /// Its kind.
    pub kind: Kind,
    /// Its uid.
    pub uid: String,
}

/// What became of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// All of it took effect.
    Applied {
        /// The index of its log entry.
        index: u64,
    },
    /// Nothing was changed.
    Conflict {
        /// The kind of the first resource in the way.
        kind: Kind,
        /// The name of it; its uid where the name isn't known.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
}

impl Command {
    /// The version written by this program.
    pub const VERSION: u32 = 1;

    /// The version of commands that ask for leases. Programs that don't know these must stop at one, not pass it over.
    pub const VERSION_OF_LEASE_REQUESTS: u32 = 2;

    /// The version of commands of budgets and usage.
    pub const VERSION_OF_ACCOUNTING: u32 = 3;

    /// A command of the present version.
    pub fn new(at_unix_nanos: i64, writes: Vec<Write>) -> Self {
        Self {
            version: Self::VERSION,
            request_id: String::new(),
            at_unix_nanos,
            writes,
            requires: Vec::new(),
            lease_request: None,
            accounting: None,
            sample: None,
        }
    }

    /// A command that asks for leases.
    pub fn of_lease_request(request: LeaseRequest) -> Self {
        Self { version: Self::VERSION_OF_LEASE_REQUESTS, lease_request: Some(request), ..Self::new(0, Vec::new()) }
    }

    /// A command of budgets or usage.
    pub fn of_accounting(accounting: Accounting) -> Self {
        Self { version: Self::VERSION_OF_ACCOUNTING, accounting: Some(accounting), ..Self::new(0, Vec::new()) }
    }

    /// Whether the leader must stamp it with log time.
    pub(crate) fn is_stamped(&self) -> bool {
        self.lease_request.is_some() || matches!(self.accounting, Some(Accounting::Budgets(_)))
    }

    /// The same with this log time, if it has one.
    pub(crate) fn stamped(mut self, at: u64) -> Self {
        match (&mut self.lease_request, &mut self.accounting) {
            (Some(request), _) => request.at = at,
            (_, Some(Accounting::Budgets(request))) => request.at = at,
            _ => {}
        }
        self
    }

    /// Whether the content is of a form that this program knows.
    ///
    /// # Errors
    /// A sentence, if it isn't.
    pub(crate) fn check(&self) -> Result<(), String> {
        let plain = self.request_id.is_empty() && self.writes.is_empty() && self.requires.is_empty();
        let is_long = |write: &Write| match write {
            Write::ResetCounters { counters } | Write::ReleaseBudgets { counters } => counters.len() > RESETS_MAX,
            _ => false,
        };
        if let Some(accounting) = &self.accounting {
            let is_alone = self.version == Self::VERSION_OF_ACCOUNTING && plain && self.lease_request.is_none();
            return match is_alone && accounting.is_within_bounds() {
                true => Ok(()),
                false => Err("the command of budgets or usage is too large, or of an unknown form".to_owned()),
            };
        }
        match (self.version, &self.lease_request) {
            (Self::VERSION, None) if self.writes.iter().any(is_long) => {
                Err(format!("the command changes more than {RESETS_MAX} counters at once"))
            }
            (Self::VERSION, None) => Ok(()),
            (Self::VERSION_OF_LEASE_REQUESTS, Some(_)) if !plain => {
                Err("the command asks for leases and writes".to_owned())
            }
            (Self::VERSION_OF_LEASE_REQUESTS, Some(request))
                if request.demands.len() > DEMANDS_MAX
                    || request.reports.len().max(request.refunds.len()) > REPORTS_MAX =>
            {
                Err(format!("the command has more than {DEMANDS_MAX} asks or {REPORTS_MAX} returns"))
            }
            (Self::VERSION_OF_LEASE_REQUESTS, Some(_)) => Ok(()),
            (version, _) => Err(format!(
                "the command has version {version}, this program knows {}, {} for asks, and {} for budgets and usage",
                Self::VERSION,
                Self::VERSION_OF_LEASE_REQUESTS,
                Self::VERSION_OF_ACCOUNTING
            )),
        }
    }

    /// The stored form; equal commands have equal bytes.
    pub fn encode(&self) -> Vec<u8> {
        form::Command {
            version: self.version,
            request_id: self.request_id.clone(),
            at_unix_nanos: self.at_unix_nanos,
            writes: self.writes.iter().map(form::Write::from).collect(),
            requires: self
                .requires
                .iter()
                .map(|required| form::Requirement { kind: number(required.kind), uid: required.uid.clone() })
                .collect(),
            ask: self.lease_request.as_ref().map(Into::into),
            accounting: self.accounting.clone(),
            sample: self.sample,
        }
        .encode_to_vec()
    }

    /// The command with this stored form.
    ///
    /// # Errors
    /// A sentence, if the bytes aren't a command or a newer program wrote it.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let stored = form::Command::decode(bytes).map_err(|error| format!("the command can't be read: {error}"))?;
        let command = Self {
            version: stored.version,
            request_id: stored.request_id,
            at_unix_nanos: stored.at_unix_nanos,
            writes: stored.writes.into_iter().map(write).collect::<Result<_, _>>()?,
            requires: stored
                .requires
                .into_iter()
                .map(|required| Ok(Requirement { kind: kind(required.kind)?, uid: required.uid }))
                .collect::<Result<_, String>>()?,
            lease_request: stored.ask.map(lease_request).transpose()?,
            accounting: stored.accounting,
            sample: stored.sample,
        };
        command.check()?;
        Ok(command)
    }
}

/// The stored number of a kind.
pub(crate) fn number(kind: Kind) -> u32 {
    u32::from(kind as u8)
}

/// The kind with this stored number.
pub(crate) fn kind(number: u32) -> Result<Kind, String> {
    Kind::from_number(number).ok_or_else(|| format!("the kind {number} is unknown to this program"))
}

/// The level with this stored number.
pub(crate) fn level(number: u32) -> Result<Level, String> {
    match Level(number) <= Level::CURRENT {
        true => Ok(Level(number)),
        false => Err(format!("the cluster has level {number} and this program {}: upgrade this node", Level::CURRENT)),
    }
}

/// The resource of a kind with this stored form.
pub(crate) fn object(number: u32, bytes: &[u8]) -> Result<Object, String> {
    let kind = kind(number)?;
    kind.decode(bytes).map_err(|error| format!("a {kind} can't be read: {error}"))
}

impl Expected {
    fn version(&self) -> Option<String> {
        match self {
            Self::Absent => None,
            Self::Version(version) => Some(version.clone()),
        }
    }
}

impl From<Option<String>> for Expected {
    fn from(version: Option<String>) -> Self {
        version.map_or(Self::Absent, Self::Version)
    }
}

impl From<&Write> for form::Write {
    fn from(write: &Write) -> Self {
        let operation = match write {
            Write::Put { object, expected, sealed } => form::Operation::Put(form::Put {
                kind: number(object.kind()),
                object: object.encode(),
                expected: expected.version(),
                sealed: sealed.clone(),
            }),
            Write::Delete { kind, uid, expected } => form::Operation::Delete(form::Delete {
                kind: number(*kind),
                uid: uid.clone(),
                expected: expected.version(),
            }),
            Write::PutKey { name, sealed } => {
                form::Operation::PutKey(form::Key { name: name.clone(), sealed: sealed.clone() })
            }
            Write::PutKeyIf { name, was, sealed } => form::Operation::PutKeyIf(form::PutKeyIf {
                name: name.clone(),
                was: was.clone(),
                sealed: sealed.clone(),
            }),
            Write::RaiseLevel(level) => form::Operation::RaiseLevel(level.0),
            Write::DeleteKey { name } => {
                form::Operation::DeleteKey(form::Key { name: name.clone(), sealed: Vec::new() })
            }
            Write::TakeKey { name } => form::Operation::TakeKey(form::Key { name: name.clone(), sealed: Vec::new() }),
            Write::ResetCounters { counters } => {
                let counters = counters.iter().map(|counter| counter.to_vec()).collect();
                form::Operation::ResetCounters(form::Counters { counters })
            }
            Write::ReleaseBudgets { counters } => {
                form::Operation::ReleaseBudgets(form::Counters { counters: counters.iter().map(Vec::from).collect() })
            }
            Write::CarryBudgets { carries } => {
                form::Operation::CarryBudgets(form::Carries { carries: carries.clone() })
            }
            Write::Book(booking) => form::Operation::Book(booking.clone()),
            Write::Import(import) => form::Operation::Import(import.clone()),
            Write::Reseal { place, was, sealed } => {
                let (kind, name) = match place {
                    Place::Key(name) => (None, name.clone()),
                    Place::Resource(kind, uid) => (Some(number(*kind)), uid.clone()),
                };
                form::Operation::Reseal(form::Reseal { kind, name, was: was.clone(), sealed: sealed.clone() })
            }
        };
        Self { operation: Some(operation) }
    }
}

impl From<&LeaseRequest> for form::Ask {
    fn from(request: &LeaseRequest) -> Self {
        let demand = |demand: &LeaseDemand| form::Want {
            counter: demand.counter.to_vec(),
            limit: demand.limit,
            revision: demand.revision,
            window: demand.window,
            want: demand.tokens,
            term: demand.class.number(),
        };
        let report = |report: &LeaseReport| form::Return {
            lease: report.lease,
            spent: report.spent,
            done: report.done,
            counter: report.counter.to_vec(),
        };
        let refund = |refund: &LeaseRefund| form::Refund {
            counter: refund.counter.to_vec(),
            lease: refund.lease,
            given_at: refund.given_at,
            tokens: refund.tokens,
        };
        Self {
            node: request.node,
            incarnation: request.incarnation,
            sequence: request.sequence,
            at: request.at,
            asks: request.demands.iter().map(demand).collect(),
            returns: request.reports.iter().map(report).collect(),
            refunds: request.refunds.iter().map(refund).collect(),
        }
    }
}

fn lease_request(stored: form::Ask) -> Result<LeaseRequest, String> {
    let demand = |stored: form::Want| {
        Ok(LeaseDemand {
            counter: counter(&stored.counter)?,
            limit: stored.limit,
            revision: stored.revision,
            window: stored.window,
            tokens: stored.want,
            class: lease_class(stored.term)?,
        })
    };
    let report = |stored: form::Return| {
        Ok(LeaseReport {
            counter: counter(&stored.counter)?,
            lease: stored.lease,
            spent: stored.spent,
            done: stored.done,
        })
    };
    let refund = |stored: form::Refund| {
        Ok(LeaseRefund {
            counter: counter(&stored.counter)?,
            lease: stored.lease,
            given_at: stored.given_at,
            tokens: stored.tokens,
        })
    };
    Ok(LeaseRequest {
        node: stored.node,
        incarnation: stored.incarnation,
        sequence: stored.sequence,
        at: stored.at,
        demands: stored.asks.into_iter().map(demand).collect::<Result<_, String>>()?,
        reports: stored.returns.into_iter().map(report).collect::<Result<_, String>>()?,
        refunds: stored.refunds.into_iter().map(refund).collect::<Result<_, String>>()?,
    })
}

/// How long a lease is to be valid, of this stored form.
pub(crate) fn lease_class(number: u32) -> Result<LeaseClass, String> {
    LeaseClass::from_number(number).ok_or_else(|| format!("a lease is of the unknown term {number}"))
}

/// The name of a counter with this stored form.
pub(crate) fn counter(bytes: &[u8]) -> Result<CounterDigest, String> {
    bytes.try_into().map_err(|_| format!("a counter's name has {} bytes", bytes.len()))
}

fn write(stored: form::Write) -> Result<Write, String> {
    Ok(match stored.operation.ok_or("the command has a write that this program doesn't know")? {
        form::Operation::Put(put) => Write::Put {
            object: object(put.kind, &put.object)?.into(),
            expected: put.expected.into(),
            sealed: put.sealed,
        },
        form::Operation::Delete(delete) => {
            Write::Delete { kind: kind(delete.kind)?, uid: delete.uid, expected: delete.expected.into() }
        }
        form::Operation::PutKey(key) => Write::PutKey { name: key.name, sealed: key.sealed },
        form::Operation::PutKeyIf(form::PutKeyIf { name, was, sealed }) => Write::PutKeyIf { name, was, sealed },
        form::Operation::RaiseLevel(number) => Write::RaiseLevel(level(number)?),
        form::Operation::DeleteKey(key) => Write::DeleteKey { name: key.name },
        form::Operation::TakeKey(key) => Write::TakeKey { name: key.name },
        form::Operation::Reseal(form::Reseal { kind: of, name, was, sealed }) => {
            let place = match of {
                None => Place::Key(name),
                Some(number) => Place::Resource(kind(number)?, name),
            };
            Write::Reseal { place, was, sealed }
        }
        form::Operation::CarryBudgets(form::Carries { carries }) => Write::CarryBudgets { carries },
        form::Operation::Book(booking) => Write::Book(booking),
        form::Operation::Import(import) => Write::Import(import),
        form::Operation::ReleaseBudgets(release) => Write::ReleaseBudgets {
            counters: release.counters.iter().map(|bytes| counter(bytes)).collect::<Result<_, _>>()?,
        },
        form::Operation::ResetCounters(reset) => Write::ResetCounters {
            counters: reset.counters.iter().map(|bytes| counter(bytes)).collect::<Result<_, _>>()?,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::user;

    #[test]
    fn every_write_survives_its_stored_form() {
        let command = Command {
            version: Command::VERSION,
            request_id: "request".to_owned(),
            at_unix_nanos: -5,
            writes: vec![
                Write::Put { object: user("u1", "alice", "v1").into(), expected: Expected::Absent, sealed: None },
                Write::Put {
                    object: user("u2", "bob", "v2").into(),
                    expected: Expected::Version("v1".to_owned()),
                    sealed: Some(Vec::new()),
                },
                Write::Delete { kind: Kind::User, uid: "u3".to_owned(), expected: Expected::Version(String::new()) },
                Write::PutKey { name: "k".to_owned(), sealed: vec![1, 2] },
                Write::PutKeyIf { name: "k".to_owned(), was: None, sealed: vec![1] },
                Write::PutKeyIf { name: "k".to_owned(), was: Some(Vec::new()), sealed: vec![1] },
                Write::RaiseLevel(Level::CURRENT),
                Write::DeleteKey { name: "l".to_owned() },
                Write::TakeKey { name: "m".to_owned() },
                Write::ResetCounters { counters: vec![[1; 16], [2; 16]] },
                Write::ReleaseBudgets { counters: vec![[3; 16]] },
                Write::Book(Booking { id: 7, ..Booking::default() }),
                Write::CarryBudgets { carries: vec![Carry { plugin: "day".to_owned(), ..Carry::default() }] },
                Write::Reseal { place: Place::Key("k".into()), was: vec![1], sealed: vec![2] },
                Write::Reseal { place: Place::Resource(Kind::Secret, "u2".into()), was: vec![1], sealed: vec![2] },
            ],
            requires: vec![Requirement { kind: Kind::Group, uid: "g".to_owned() }],
            lease_request: None,
            accounting: None,
            sample: Some(crate::state::Sample { turn: 7, parts: 3 }),
        };
        assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
    }

    fn request() -> LeaseRequest {
        let demand = LeaseDemand {
            counter: [7; 16],
            limit: 100,
            revision: 3,
            window: 60_000_000_000,
            tokens: u64::MAX,
            class: LeaseClass::Longest,
        };
        let report = LeaseReport { counter: [7; 16], lease: 9, spent: 4, done: true };
        LeaseRequest {
            node: u64::MAX,
            incarnation: 1,
            sequence: 2,
            at: 3,
            demands: vec![demand],
            reports: vec![report],
            refunds: vec![LeaseRefund { counter: [7; 16], lease: 9, given_at: 5, tokens: 2 }],
        }
    }

    #[test]
    fn a_lease_request_survives_its_stored_form_which_is_small() {
        let command = Command::of_lease_request(request());
        assert_eq!(Command::decode(&command.encode()).as_ref(), Ok(&command));
        let many = LeaseRequest {
            demands: vec![LeaseDemand { tokens: 50, ..request().demands[0].clone() }; 100],
            ..request()
        };
        assert!(Command::of_lease_request(many).encode().len() < 100 * 40);
    }

    #[test]
    fn a_lease_request_that_is_too_large_or_of_an_older_form_or_writes_is_refused() {
        let cases = [
            Command { version: Command::VERSION, ..Command::of_lease_request(request()) },
            Command { writes: vec![Write::DeleteKey { name: "k".to_owned() }], ..Command::of_lease_request(request()) },
            Command::of_lease_request(LeaseRequest {
                demands: vec![request().demands[0].clone(); DEMANDS_MAX + 1],
                ..request()
            }),
            Command::of_lease_request(LeaseRequest {
                reports: vec![request().reports[0]; REPORTS_MAX + 1],
                ..request()
            }),
            Command::new(0, vec![Write::ResetCounters { counters: vec![[0; 16]; RESETS_MAX + 1] }]),
        ];
        for command in cases {
            assert!(Command::decode(&command.encode()).is_err());
        }
        let mut stored: form::Ask = (&request()).into();
        stored.asks[0].counter.pop();
        let short = form::Command { version: 2, ask: Some(stored), ..form::Command::default() };
        assert!(Command::decode(&short.encode_to_vec()).is_err_and(|reason| reason.contains("15 bytes")));
    }

    #[test]
    fn a_newer_version_an_unknown_write_and_an_unknown_kind_are_refused() {
        let newer = Command { version: 2, ..Command::new(0, Vec::new()) };
        assert!(Command::decode(&newer.encode()).is_err_and(|reason| reason.contains("version 2")));
        let raised = Command::new(0, vec![Write::RaiseLevel(Level(Level::CURRENT.0 + 1))]);
        assert!(Command::decode(&raised.encode()).is_err_and(|reason| reason.contains("upgrade this node")));
        let unknown =
            form::Command { version: 1, writes: vec![form::Write { operation: None }], ..form::Command::default() };
        assert!(Command::decode(&unknown.encode_to_vec()).is_err_and(|reason| reason.contains("doesn't know")));
        let kind = form::Command {
            version: 1,
            requires: vec![form::Requirement { kind: 200, uid: String::new() }],
            ..form::Command::default()
        };
        assert!(Command::decode(&kind.encode_to_vec()).is_err_and(|reason| reason.contains("200")));
    }
}
