//! The rows of a table that still grow, in memory. They are ordered by their encoded labels, as in every release: that decides which
//! rows a block gets.

use std::{io, mem::take, ops::RangeInclusive};

use prost::Message;

use super::{
    Labels, Row, Sums,
    block::{self, Block},
    limits::Limits,
    month_of,
    pages::{Key, Pages, Unpacked},
    quotas::Quotas,
    table::Table,
};

const ENCODED: &str = "a key is made of encoded labels";

/// It uses `labels` up.
fn key_of(table: Table, labels: &mut Labels) -> Key {
    table.project(labels);
    let [model, provider, end_user] = [&mut labels.model, &mut labels.provider, &mut labels.end_user].map(take);
    let call = Labels { model, provider, end_user, ..Labels::default() }.encode_to_vec().into();
    Key { day: take(&mut labels.day), caller: labels.encode_to_vec().into(), call }
}

/// Visits rows without allocating each: those of one caller follow each other, and differ only in their call.
fn visit_page(page: &Unpacked<'_, Sums>, days: &RangeInclusive<u32>, visit: &mut dyn FnMut(&Labels, &Sums)) {
    let mut labels = Labels::default();
    let mut caller = None;
    for (key, sums) in page.entries().filter(|(key, _)| days.contains(&key.day)) {
        if caller.replace(key.caller) != Some(key.caller) {
            labels.clear();
            labels.merge(key.caller).expect(ENCODED);
        }
        [&mut labels.model, &mut labels.provider, &mut labels.end_user].into_iter().for_each(String::clear);
        labels.merge(key.call).expect(ENCODED);
        labels.day = key.day;
        visit(&labels, &sums);
    }
}

#[derive(Debug, Clone)]
pub struct OpenRows {
    table: Table,
    rows: Pages<Sums>,
    /// Empty unless the table is monthly.
    pub quotas: Quotas,
}

impl OpenRows {
    pub fn new(table: Table) -> Self {
        Self { table, rows: Pages::default(), quotas: Quotas::default() }
    }

    /// Adds to the row of these labels, if they have one or [may get one](Quotas::admits). Returns whether it did.
    pub fn add_within(&mut self, labels: &Labels, sums: &Sums, quota: usize, limits: Limits) -> bool {
        let admits = |quotas: &Quotas, table: Table| {
            let mut kept = labels.clone();
            table.project(&mut kept);
            quotas.admits(&kept, quota, limits.month_rows())
        };
        self.merge(&[(key_of(self.table, &mut labels.clone()), *sums)], &admits)
    }

    pub fn add(&mut self, labels: &Labels, sums: &Sums) {
        self.merge(&[(key_of(self.table, &mut labels.clone()), *sums)], &|_, _| true);
    }

    /// The same for many, which rewrites each page once.
    pub fn add_all(&mut self, rows: &[Row]) {
        let mut rows: Vec<_> = rows.iter().map(|row| (key_of(self.table, &mut row.labels.clone()), row.sums)).collect();
        rows.sort_by(|(one, _), (other, _)| one.cmp(other));
        self.merge(&rows, &|_, _| true);
    }

    pub fn restore(&mut self, block: &Block) -> io::Result<()> {
        let mut rows = Vec::new();
        block.decode_mut(|labels, sums| rows.push((key_of(self.table, labels), *sums)))?;
        self.merge(&rows, &|_, _| true);
        Ok(())
    }

    /// Adds other rows of its table. That takes little time if they follow these, as they do in a snapshot.
    pub fn append(&mut self, later: &Self) -> io::Result<()> {
        if !self.rows.append(&later.rows) {
            return later.blocks().try_for_each(|block| self.restore(&block));
        }
        self.quotas.add(&later.quotas);
        Ok(())
    }

    /// `admits` is asked for each new row. Returns whether all were added.
    fn merge(&mut self, rows: &[(Key, Sums)], admits: &dyn Fn(&Quotas, Table) -> bool) -> bool {
        let mut new = Vec::new();
        let mut is_admitted = true;
        self.rows.edit(rows, |key, present, sums| match present {
            Some(mut present) => {
                present.add(sums);
                Some(present)
            }
            None if admits(&self.quotas, self.table) => {
                new.push((key.clone(), ()));
                Some(*sums)
            }
            None => {
                is_admitted = false;
                None
            }
        });
        self.count(&new, 1);
        is_admitted
    }

    /// Tells the quotas that these rows have come or gone.
    fn count(&mut self, rows: &[(Key, ())], sign: i64) {
        if !self.table.is_monthly() {
            return;
        }
        let callers = rows.chunk_by(|(one, ()), (other, ())| one.day == other.day && one.caller == other.caller);
        self.quotas.count(callers.map(|rows| {
            let (key, ()) = &rows[0];
            (Labels { day: key.day, ..Labels::decode(&*key.caller).expect(ENCODED) }, sign * rows.len() as i64)
        }));
    }

    pub fn of_days(&self, days: RangeInclusive<u32>) -> impl Iterator<Item = Row> {
        self.rows.of_days(*days.start(), *days.end()).flat_map(move |page| {
            let mut rows = Vec::new();
            visit_page(&page, &days, &mut |labels, sums| rows.push(Row { labels: labels.clone(), sums: *sums }));
            rows
        })
    }

    /// Visits the same rows. If there are `names`, it may leave out those that contain none of them.
    pub fn visit(&self, days: RangeInclusive<u32>, names: &[String], mut visit: impl FnMut(&Labels, &Sums)) {
        for page in self.rows.of_days(*days.start(), *days.end()) {
            if names.is_empty() || names.iter().any(|name| page.mentions(name)) {
                visit_page(&page, &days, &mut visit);
            }
        }
    }

    /// Visits one User's rows of a few days, and the others in their pages.
    pub fn visit_user(&self, days: RangeInclusive<u32>, user: &str, mut visit: impl FnMut(&Labels, &Sums)) {
        // The User is the first field of an encoded caller.
        let prefix = Labels { user: user.to_owned(), ..Labels::default() }.encode_to_vec();
        // A day without rows would cost the page before it.
        let last_day = self.rows.last_day();
        let may_have_rows = |day: &u32| !self.table.is_monthly() || month_of(*day).start() == day;
        for day in days.take_while(|day| Some(*day) <= last_day).filter(may_have_rows) {
            self.rows.of_callers(day, &prefix).for_each(|page| visit_page(&page, &(day..=day), &mut visit));
        }
    }

    pub fn blocks(&self) -> impl Iterator<Item = Block> {
        block::encode(self.table, self.of_days(0..=u32::MAX))
    }

    /// Takes out a block of the oldest rows, if their time is over or there are too many. `today` is only one node's word.
    pub fn close(&mut self, last_over: Option<u32>, today: u32, limits: Limits) -> Option<Block> {
        let last_day = Some(self.table.last_day(self.rows.first_day()?));
        let rows_max = match last_day == today.checked_sub(1) {
            true => limits.open_rows_after_midnight(self.table),
            false => limits.open_rows(self.table),
        };
        if last_day > last_over && self.rows.len() <= rows_max {
            return None;
        }

        let block = self.blocks().next()?;
        let keys = |page: Unpacked<'_, Sums>| Vec::from_iter(page.entries().map(|(key, _)| (key.owned(), ())));
        let closed: Vec<_> = self.rows.of_days(0, u32::MAX).flat_map(keys).take(block.rows as usize).collect();
        self.rows.edit(&closed, |_, _, ()| None);
        self.count(&closed, -1);
        Some(block)
    }
}
