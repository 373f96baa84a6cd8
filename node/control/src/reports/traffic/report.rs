//! Adds up steps of time: each node its own, then the node that was asked the reports of all. Never change or reuse a tag.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

use octelium_actors::{
    router::Routes,
    traffic::{OTHER, RESOLUTIONS, Row, Source, Tally, Traffic},
};
use prost::Message;

use crate::reports::scope::Scope;

/// The most Services in a report, and the most tools. It must fit into a message between nodes.
pub const ROWS_MAX: usize = 200;

#[derive(Clone, PartialEq, Message)]
pub struct Question {
    /// An index of [`RESOLUTIONS`].
    #[prost(uint32, tag = "1")]
    pub resolution: u32,
    /// When the first step began, in Unix seconds.
    #[prost(uint64, tag = "2")]
    pub since: u64,
    #[prost(uint32, tag = "3")]
    pub steps: u32,
    /// Empty: all.
    #[prost(string, repeated, tag = "4")]
    pub services: Vec<String>,
    /// Whether it asks for the Services with the most errors, and for their problems.
    #[prost(bool, tag = "5")]
    pub is_about_health: bool,
}

impl Question {
    fn scale(&self) -> (u64, usize) {
        RESOLUTIONS.get(self.resolution as usize).copied().unwrap_or((1, 0))
    }

    pub fn step_seconds(&self) -> u64 {
        self.scale().0
    }

    fn step_count(&self) -> usize {
        self.scale().1.min(self.steps as usize)
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Report {
    /// Whose figures it has.
    #[prost(fixed64, repeated, tag = "1")]
    pub nodes: Vec<u64>,
    #[prost(message, repeated, tag = "2")]
    pub steps: Vec<Tally>,
    /// The busiest first.
    #[prost(message, repeated, tag = "3")]
    pub sums: Vec<Sum>,
    #[prost(bool, tag = "4")]
    pub is_partial: bool,
    #[prost(uint64, tag = "5")]
    pub counted_seconds: u64,
    #[prost(string, repeated, tag = "6")]
    pub failing_exports: Vec<String>,
    #[prost(message, repeated, tag = "7")]
    pub problems: Vec<Problem>,
}

/// A Service or a tool, over all steps.
#[derive(Clone, PartialEq, Message)]
pub struct Sum {
    #[prost(message, required, tag = "1")]
    pub row: Row,
    /// Of a Service, for each step.
    #[prost(uint64, repeated, tag = "2")]
    pub requests: Vec<u64>,
    /// The last step with a request that was served, and the last with an error. Steps count from 1.
    #[prost(uint32, tag = "3")]
    pub last_served: u32,
    #[prost(uint32, tag = "4")]
    pub last_error: u32,
}

/// An endpoint or a target that a Service leaves out.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Problem {
    #[prost(string, tag = "1")]
    pub service: String,
    #[prost(string, tag = "2")]
    pub sentence: String,
}

/// By Service and tool.
struct Sums {
    all: HashMap<(String, String), Sum>,
    steps: usize,
}

impl Sums {
    /// Adds a row, and returns the sum that has it now.
    fn add(&mut self, mut row: Row) -> &mut Sum {
        let key = (std::mem::take(&mut row.service), std::mem::take(&mut row.tool));
        let sum = self.all.entry(key).or_insert_with_key(|(service, tool)| Sum {
            row: Row { is_unlisted: row.is_unlisted, ..Row::new(service, tool) },
            requests: vec![0; if tool.is_empty() { self.steps } else { 0 }],
            ..Sum::default()
        });
        sum.row.add(&row);
        sum
    }
}

impl Report {
    fn empty(question: &Question) -> (Self, Sums) {
        let steps = question.step_count();
        (Self { steps: vec![Tally::default(); steps], ..Self::default() }, Sums { all: HashMap::new(), steps })
    }

    pub fn of_node(traffic: &Traffic, routes: &Routes, scope: &Scope, question: &Question) -> Self {
        let (mut report, mut sums) = Self::empty(question);
        let wanted: HashSet<&str> = question.services.iter().map(String::as_str).collect();
        let teams: Option<HashSet<_>> = match scope {
            Scope::All => None,
            Scope::Teams(teams) => Some(teams.0.values().map(|uid| Source::team_key(uid)).collect()),
        };
        let is_visible = |row: &Row| match &teams {
            Some(teams) => teams.contains(&row.team),
            // Health becomes events, which go to the team that has the name now.
            None if question.is_about_health => {
                routes.service(&row.service).map_or(0, |route| Source::of(route).team) == row.team
            }
            None => true,
        };
        let is_wanted = |row: &Row| is_visible(row) && (wanted.is_empty() || wanted.contains(&*row.service));
        for (time, step) in traffic.steps(question.resolution as usize, question.since) {
            let index = ((time - question.since) / question.step_seconds()) as usize;
            let Some(total) = report.steps.get_mut(index) else { continue };
            report.is_partial |= step.is_partial;
            if wanted.is_empty() && *scope == Scope::All {
                total.add(&step.rest);
            }
            for row in step.rows.into_iter().filter(is_wanted) {
                if !row.tool.is_empty() {
                    sums.add(row);
                    continue;
                }
                total.add(&row.tally);
                let Tally { requests, refused, errors, .. } = row.tally;
                let (sum, number) = (sums.add(row), index as u32 + 1);
                sum.requests[index] += requests;
                sum.last_served = sum.last_served.max(if requests > refused + errors { number } else { 0 });
                sum.last_error = sum.last_error.max(if errors > 0 { number } else { 0 });
            }
        }
        report.counted_seconds = traffic.age().as_secs();
        report.with(sums, question)
    }

    pub fn of_all(nodes: impl Iterator<Item = Self>, question: &Question) -> Self {
        let (mut all, mut sums) = Self::empty(question);
        for node in nodes {
            all.nodes.extend(node.nodes);
            all.steps.iter_mut().zip(&node.steps).for_each(|(sum, step)| sum.add(step));
            all.is_partial |= node.is_partial;
            all.counted_seconds = all.counted_seconds.max(node.counted_seconds);
            all.failing_exports.extend(node.failing_exports);
            all.problems.extend(node.problems);
            for part in node.sums {
                let sum = sums.add(part.row);
                sum.requests.iter_mut().zip(part.requests).for_each(|(sum, requests)| *sum += requests);
                sum.last_served = sum.last_served.max(part.last_served);
                sum.last_error = sum.last_error.max(part.last_error);
            }
        }
        let made_up: Vec<_> = sums.all.extract_if(|_, sum| sum.row.may_be_made_up()).collect();
        for ((service, _), sum) in made_up {
            sums.add(Row { service, tool: OTHER.to_owned(), is_unlisted: false, ..sum.row });
        }
        all.problems.sort_unstable();
        all.problems.dedup();
        all.with(sums, question)
    }

    /// Takes the Services and the tools that matter most.
    fn with(mut self, sums: Sums, question: &Question) -> Self {
        let mut sums: Vec<Sum> = sums.all.into_values().collect();
        let rank = |row: &Row| {
            let errors = if question.is_about_health { row.tally.errors } else { 0 };
            (row.may_be_made_up(), Reverse((errors, row.tally.requests)))
        };
        sums.sort_unstable_by(|Sum { row: one, .. }, Sum { row: other, .. }| {
            (rank(one), &one.service, &one.tool).cmp(&(rank(other), &other.service, &other.tool))
        });
        let (services, tools): (Vec<_>, Vec<_>) = sums.into_iter().partition(|sum| sum.row.tool.is_empty());
        self.is_partial |= services.len().max(tools.len()) > ROWS_MAX;
        let tools = tools.into_iter().take(if question.is_about_health { 0 } else { ROWS_MAX });
        self.sums = services.into_iter().take(ROWS_MAX).chain(tools).collect();
        self
    }
}
