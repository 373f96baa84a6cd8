//! Adds stored usage up to the rows of a report.

use std::{
    collections::BTreeSet,
    hash::{BuildHasher, RandomState},
    io,
    ops::RangeInclusive,
};

use hashbrown::HashTable;
use octelium_actors::router::Routes;
use octelium_api::control::{SummarizeUsageResponse, Usage};
use octelium_consensus::state::usage::{Labels, OTHER, Selection, Span, Sums, month_of};
use octelium_llm::price::Options;
use prost::Message;
use tonic::Code;

use super::{
    excerpt::rank,
    query::{Column, Query, date, month, within_month},
};
use crate::{
    change::{
        memory::{Requester, Reserved},
        rejection::Rejection,
    },
    reports::scope::Scope,
};

/// What gRPC clients take by default, and what those take that ask for pages.
const RESPONSE_BYTES_MAX: usize = 4_000_000;
const PAGE_BYTES_MAX: usize = 128 << 20;
/// A page ends with the month in which it reaches so many rows.
const PAGE_ROWS: usize = if cfg!(test) { 4 } else { 20_000 };
/// More would hardly fit into a page. Most nodes run out of memory to reserve before.
const ROWS_MAX: usize = if cfg!(test) { 40 } else { 2_000_000 };
/// Memory is reserved for so many rows at a time.
const RESERVED_ROWS: usize = 8_192;
/// What a row will take beside its sums: in the response's encoded forms, and as CSV.
const ROW_BYTES: usize = 200;

/// Visits the stored rows of a selection.
pub(super) type Scan<'a> = &'a dyn Fn(&Selection, &mut dyn FnMut(&Labels, &Sums, Span)) -> io::Result<()>;

/// The report, or its first page.
pub(super) fn respond(
    query: &Query,
    scan: Scan<'_>,
    routes: &Routes,
    mut warnings: Vec<String>,
) -> Result<SummarizeUsageResponse, Rejection> {
    let (source, mut summary, mut next_since) = (Source { query, scan, routes }, Summary::default(), String::new());
    if query.top > 0 {
        summary = source.costliest()?;
    } else {
        for days in source.parts()? {
            if summary.rows.len() >= PAGE_ROWS {
                next_since = date(*days.start());
                break;
            }
            source.add(&mut summary, days, &query.by, |_| {})?;
        }
    }
    warnings.extend(summary.warnings(query));
    drop(summary.positions);
    let mut rows = summary.rows;
    let row_count = query.excerpt.cut(&mut rows);
    let total = Some(shown(Vec::new(), &summary.total));
    let response = SummarizeUsageResponse { rows, total, warnings, next_since, row_count, ..Default::default() };
    let bytes_max = if query.is_paged { PAGE_BYTES_MAX } else { RESPONSE_BYTES_MAX };
    if response.encoded_len() <= bytes_max { Ok(response) } else { Err(too_many_rows()) }
}

#[derive(Default)]
struct Summary {
    /// As the response has them, so that they are never there twice.
    rows: Vec<Usage>,
    /// The hash of each row's names, and its position.
    positions: HashTable<(u64, usize)>,
    hasher: RandomState,
    total: Sums,
    /// The first days of the months that came as a whole.
    whole_months: BTreeSet<u32>,
    counts_twice: bool,
    memory: Vec<Reserved>,
}

impl Summary {
    fn add(&mut self, names: &[String], sums: &Sums) {
        let hash = self.hasher.hash_one(names);
        match self.positions.find(hash, |(known, at)| *known == hash && self.rows[*at].names == names) {
            Some(&(_, at)) => {
                let row = &mut self.rows[at];
                let total = octelium_api::usage::sum([&*row, &shown(Vec::new(), sums)]);
                *row = Usage { names: std::mem::take(&mut row.names), ..total };
            }
            None => {
                self.positions.insert_unique(hash, (hash, self.rows.len()), |(hash, _)| *hash);
                self.rows.push(shown(names.to_vec(), sums));
            }
        }
    }

    fn reserve(&mut self, scope: &Scope) -> Result<(), Rejection> {
        if self.rows.len() / RESERVED_ROWS > self.memory.len() {
            let team = if let Scope::Teams(teams) = scope { teams.iter().next().cloned() } else { None };
            self.memory
                .push(Requester { team }.try_reserve(RESERVED_ROWS * ROW_BYTES, "the next part of this report")?);
        }
        Ok(())
    }

    fn warnings(&self, query: &Query) -> impl Iterator<Item = String> {
        let of_months = self.whole_months.iter().filter_map(|&first| {
            let effect = if within_month(&query.days, first) != month_of(first) {
                "the figures include days of it that you didn't ask for"
            } else if query.by.contains(&Column::Day) {
                "the month stands in place of its days"
            } else {
                return None;
            };
            Some(format!("{} is no longer kept by day in this detail, so {effect}", month(first)))
        });
        let twice =
            "a User in several Groups counts in each, so the rows exceed the total; by payer, they add up to it";
        of_months.chain(self.counts_twice.then(|| twice.to_owned()))
    }
}

struct Source<'a> {
    query: &'a Query,
    scan: Scan<'a>,
    routes: &'a Routes,
}

impl Source<'_> {
    /// The ranges of days between which a page may end: the months with usage, if no row of the report spans two.
    fn parts(&self) -> Result<Vec<RangeInclusive<u32>>, Rejection> {
        let Query { by, days, is_paged, .. } = self.query;
        if !is_paged || !by.iter().any(|column| column.is_time()) {
            return Ok(vec![days.clone()]);
        }
        let least = Selection {
            days: days.clone(),
            needs_days: false,
            // The table without Users is the smallest, unless only one's pages are read.
            needs_users: self.query.only_user().is_some(),
            needs_models: false,
            needs_end_users: false,
        };
        let mut used = BTreeSet::new();
        (self.scan)(&least, &mut |labels, _, _| _ = used.insert(labels.day)).map_err(unreadable)?;
        let mut parts: Vec<_> = used.into_iter().map(|day| within_month(days, day)).collect();
        parts.dedup();
        Ok(parts)
    }

    /// Adds the usage of these days by these columns, under the names that `rename` leaves.
    fn add(
        &self,
        summary: &mut Summary,
        days: RangeInclusive<u32>,
        by: &[Column],
        mut rename: impl FnMut(&mut [String]),
    ) -> Result<(), Rejection> {
        let (mut names, mut time) = (vec![String::new(); by.len()], None);
        let mut reserved = Ok(());
        let mut visit = |labels: &Labels, sums: &Sums, span| {
            let seen = self.query.within_scope(labels);
            let Some(labels) = seen.as_deref() else { return };
            if summary.rows.len() > ROWS_MAX || reserved.is_err() || !self.query.selects(labels) {
                return;
            }
            let unpriced_requests =
                sums.unpriced_requests.or_else(|| seems_unpriced(labels, sums, self.routes).then_some(sums.requests));
            let (sums, groups) = (Sums { unpriced_requests, ..*sums }, self.query.groups(labels));
            summary.total.add(&sums);
            summary.whole_months.extend((span == Span::Month).then_some(labels.day));
            summary.counts_twice |= groups.len() > 1;
            for group in groups.iter() {
                // Rows come day by day, and writing a date takes longer than all the rest.
                let is_new_time = time.replace((labels.day, span)) != Some((labels.day, span));
                for (name, column) in names.iter_mut().zip(by).filter(|(_, column)| is_new_time || !column.is_time()) {
                    str::clone_into(&column.cell(labels, span, group, &self.query.state), name);
                }
                rename(&mut names);
                summary.add(&names, &sums);
            }
            reserved = summary.reserve(&self.query.scope);
        };
        (self.scan)(&self.query.selection(days), &mut visit).map_err(unreadable)?;
        if summary.rows.len() > ROWS_MAX { Err(too_many_rows()) } else { reserved }
    }

    /// Gives up all names but those that cost the most over all days.
    /// It reads twice, so that it never holds a row for each name and day.
    fn costliest(&self) -> Result<Summary, Rejection> {
        let Query { by, days, top, .. } = self.query;
        let (places, columns): (Vec<usize>, Vec<Column>) =
            by.iter().copied().enumerate().filter(|(_, column)| !column.is_time()).unzip();
        let [mut totals, mut summary] = <[Summary; 2]>::default();
        self.add(&mut totals, days.clone(), &columns, |_| {})?;
        // Requests that called no model take no place among the models.
        totals.rows.retain(|row| columns != [Column::Model] || !row.names[0].is_empty());
        let mut ranked: Vec<_> = totals.rows.into_iter().map(|row| (rank(&row), row.names)).collect();
        ranked.sort_unstable();
        let kept: BTreeSet<_> = ranked.into_iter().take(*top).map(|(_, names)| names).collect();
        let mut key = vec![String::new(); places.len()];
        self.add(&mut summary, days.clone(), by, |names| {
            key.iter_mut().zip(&places).for_each(|(name, place)| name.clone_from(&names[*place]));
            if !kept.contains(&key) {
                places.iter().for_each(|place| OTHER.clone_into(&mut names[*place]));
            }
        })?;
        Ok(summary)
    }
}

fn too_many_rows() -> Rejection {
    Rejection::at("by", "makes too many rows: choose fewer columns or fewer days, or add a filter")
}

fn unreadable(error: io::Error) -> Rejection {
    Rejection::new(Code::Unavailable, format!("this node can't read its stored usage, so ask another: {error}"))
}

/// Judges a row that doesn't count its unpriced requests: it has tokens but no cost, and its model has no free target.
fn seems_unpriced(Labels { service, model, .. }: &Labels, sums: &Sums, routes: &Routes) -> bool {
    let usage = octelium_llm::Usage { input: sums.input_tokens, output: sums.output_tokens, ..Default::default() };
    if sums.micro_dollars > 0 || (usage.input, usage.output) == (0, 0) {
        return false;
    }
    routes.route(&format!("{service}.local.{}", routes.domain)).is_none_or(|route| {
        let targets = route.models().filter_map(|models| models.find(model)).flat_map(|model| &model.targets);
        let mut prices =
            targets.filter_map(|target| target.look_up(&target.model_for(model), &route.llm.as_ref()?.prices).price);
        prices.all(|(price, _)| price.cost(&usage, Options::default()) > 0)
    })
}

fn shown(names: Vec<String>, sums: &Sums) -> Usage {
    Usage {
        names,
        requests: sums.requests,
        input_tokens: sums.input_tokens,
        output_tokens: sums.output_tokens,
        cache_read_tokens: sums.cache_read_tokens,
        cache_write_tokens: sums.cache_write_tokens,
        micro_dollars: sums.micro_dollars,
        estimated_requests: sums.estimated_requests,
        estimated_micro_dollars: sums.estimated_micro_dollars,
        unpriced_requests: sums.unpriced_requests.unwrap_or_default(),
        cache_saved_micro_dollars: sums.cache_saved_micro_dollars,
        cache_priced_tokens: sums.cache_priced_tokens,
    }
}
