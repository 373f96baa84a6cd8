//! Adds up the records of a task and its descendants: each node its own, in as many rounds as that takes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use octelium_api::control::{
    AccessLogFilter, TaskCaching, TaskHost,
    task_step::{Outcome, Type},
};
use octelium_consensus::question::Question;
use octelium_records::access::Position;
use prost::Message;

use super::{
    PAGE_BYTES_MAX, Reader, Source, TaskRecord, nodes,
    scan::{self, Progress, Step},
    selection::Selection,
};
use crate::{Inner, change::rejection::Rejection};

/// At least what an entry of `children` or `approvals` adds to an answer.
const ENTRY_BYTES: usize = 64;
/// Their names take at most 50 KiB of an answer.
const HOSTS_MAX: usize = 200;
/// No round begins after this time, or after answers of this size.
const WITHIN: Duration = Duration::from_secs(10);
const ANSWERS_BYTES_MAX: usize = 16 << 20;

/// A node's answer, or the sum of all.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct TaskTotals {
    #[prost(uint64, tag = "1")]
    pub model_calls: u64,
    #[prost(uint64, tag = "2")]
    pub tool_calls: u64,
    #[prost(uint64, tag = "3")]
    pub refusals: u64,
    /// The IDs of those that were used. A tool from an API and its request can share one.
    #[prost(string, repeated, tag = "4")]
    pub approvals: Vec<String>,
    #[prost(uint64, tag = "5")]
    pub micro_dollars: u64,
    /// The part of that which each child has spent with its descendants, by its ID.
    #[prost(btree_map = "string, uint64", tag = "6")]
    pub children: BTreeMap<String, u64>,
    /// The records that have started a child or set a mark, as the reader may see them.
    #[prost(bytes = "vec", repeated, tag = "7")]
    pub records: Vec<Vec<u8>>,
    #[prost(string, repeated, tag = "8")]
    pub warnings: Vec<String>,
    /// Sorted by name.
    #[prost(message, repeated, tag = "9")]
    pub hosts: Vec<TaskHost>,
    /// Absent from the answer of an older release, and from one without records.
    #[prost(message, optional, tag = "10")]
    pub caching: Option<TaskCaching>,
}

/// A node's answer in one round.
pub(super) fn of_node(source: &dyn Source, selection: &Selection, after: Option<Position>) -> Vec<u8> {
    let (mut totals, mut bytes) = (TaskTotals::default(), 0);
    let progress = scan::scan(source, selection, after, &mut |selected, line| {
        let Some(record) = TaskRecord::parse(line) else { return Step::Continue };
        let Some(step) = record.step() else { return Step::Continue };
        let was_sent = !matches!(step.outcome(), Outcome::Refused | Outcome::NeedsApproval) || step.tokens > 0;
        totals.model_calls += u64::from(was_sent && step.r#type() == Type::Model);
        totals.tool_calls += u64::from(was_sent && step.r#type() == Type::Tool);
        totals.refusals += u64::from(step.outcome() == Outcome::Refused && !record.is_of_tool());
        totals.approvals.extend(record.is_approved().then(|| step.approval_id.clone()));
        totals.micro_dollars = totals.micro_dollars.saturating_add(step.micro_dollars);
        totals.count_caching(record.caching());
        if !record.egress().is_empty() {
            let refusals = u64::from(step.outcome() == Outcome::Refused);
            totals.count_host(TaskHost { name: record.egress().to_owned(), requests: was_sent.into(), refusals });
        }

        let child = record.chain().into_iter().skip_while(|task| task.uid != selection.filter.task).nth(1);
        let starts_child = record.is_start() && child.as_ref().is_some_and(|child| child.uid == record.id());
        if let Some(child) = child {
            totals.charge_child(child.uid, step.micro_dollars);
        }
        if (starts_child || !step.marks.is_empty()) && line.len() < PAGE_BYTES_MAX / 2 {
            bytes += line.len();
            totals.records.push(selection.shown(selected, line).into_owned());
        }
        let entries = totals.children.len() + totals.approvals.len();
        if bytes + entries * ENTRY_BYTES < PAGE_BYTES_MAX / 2 { Step::Continue } else { Step::Stop }
    });
    [totals.encode_to_vec(), progress.encode_to_vec()].concat()
}

impl TaskTotals {
    /// `filter.task` is an ID.
    pub async fn read(inner: &Inner, reader: &Reader, filter: &AccessLogFilter) -> Result<Self, Rejection> {
        let question = filter.encode_to_vec();
        let since = filter.since.map_or(0, |since| since.seconds.saturating_mul(1_000_000_000));
        let (mut all, mut bytes, began) = (Self::default(), 0, Instant::now());
        // Where each node goes on. In the first round, all are asked.
        let mut unfinished = BTreeMap::<u64, Vec<u8>>::new();
        loop {
            let question_for = |node| {
                let after = if unfinished.is_empty() { Vec::new() } else { unfinished.get(&node)?.clone() };
                Some([&question[..], &reader.start(Question::SumTask, after).encode_to_vec()].concat())
            };
            let answers = nodes::ask(inner, reader, Question::SumTask, &question_for).await?;
            all.warnings.extend(answers.warnings);
            unfinished.clear();
            for (node, answer) in answers.by_node {
                let (Some(progress), Ok(part)) = (Progress::of(&answer), Self::decode(&*answer)) else { continue };
                all.warnings.extend(progress.warnings(&reader.name_of(node), since));
                unfinished.extend((!progress.next.is_empty()).then_some((node, progress.next)));
                bytes += answer.len();
                all.add(part);
            }
            if unfinished.is_empty() {
                return Ok(all);
            }
            if began.elapsed() > WITHIN || bytes > ANSWERS_BYTES_MAX {
                all.warnings.push("the task has too many records, so only its newer ones are counted".to_owned());
                return Ok(all);
            }
        }
    }

    fn add(&mut self, part: Self) {
        self.model_calls += part.model_calls;
        self.tool_calls += part.tool_calls;
        self.refusals += part.refusals;
        self.approvals.extend(part.approvals);
        self.approvals.sort_unstable();
        self.approvals.dedup();
        self.micro_dollars = self.micro_dollars.saturating_add(part.micro_dollars);
        let uncounted = TaskCaching { is_partial: part.model_calls > 0, ..TaskCaching::default() };
        self.count_caching(part.caching.unwrap_or(uncounted));
        self.records.extend(part.records);
        self.warnings.extend(part.warnings);
        part.hosts.into_iter().for_each(|host| self.count_host(host));
        part.children.into_iter().for_each(|(id, micro_dollars)| self.charge_child(id, micro_dollars));
    }

    fn count_caching(&mut self, part: TaskCaching) {
        let all = self.caching.get_or_insert_default();
        all.input_tokens = all.input_tokens.saturating_add(part.input_tokens);
        all.read_tokens = all.read_tokens.saturating_add(part.read_tokens);
        all.write_tokens = all.write_tokens.saturating_add(part.write_tokens);
        all.saved_micro_dollars = all.saved_micro_dollars.saturating_add(part.saved_micro_dollars);
        all.priced_tokens = all.priced_tokens.saturating_add(part.priced_tokens);
        all.is_partial |= part.is_partial;
    }

    fn count_host(&mut self, host: TaskHost) {
        match self.hosts.binary_search_by(|known| known.name.cmp(&host.name)) {
            Ok(at) => {
                self.hosts[at].requests += host.requests;
                self.hosts[at].refusals += host.refusals;
            }
            Err(at) if self.hosts.len() < HOSTS_MAX => self.hosts.insert(at, host),
            Err(_) => {
                self.warnings.push(format!("only {HOSTS_MAX} of the task's hosts are listed"));
                self.warnings.dedup();
            }
        }
    }

    fn charge_child(&mut self, id: String, micro_dollars: u64) {
        let spent = self.children.entry(id).or_default();
        *spent = spent.saturating_add(micro_dollars);
    }
}
