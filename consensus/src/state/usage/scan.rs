//! Reads usage, each month from the smallest table that has what is needed.

use std::{collections::BTreeSet, io, ops::RangeInclusive};

use super::{Labels, Row, Sums, Usage, archive::Archive, month_of, open::OpenRows, table::Table};

/// What a reader needs. The Service is always there; other labels that it doesn't need are meaningless.
#[derive(Debug, Clone)]
pub struct Selection {
    /// Days since 1970, in UTC.
    pub days: RangeInclusive<u32>,
    /// Rows by day, where months would give the same sums.
    pub needs_days: bool,
    /// Users, Groups, keys or payers.
    pub needs_users: bool,
    /// Models or providers.
    pub needs_models: bool,
    /// End users.
    pub needs_end_users: bool,
}

impl Selection {
    /// All that there is.
    pub const ALL: Self =
        Self { days: 0..=u32::MAX, needs_days: true, needs_users: true, needs_models: true, needs_end_users: true };

    fn daily_table(&self) -> Table {
        match (self.needs_end_users, self.needs_users, self.needs_models) {
            (true, ..) | (false, true, true) => Table::Days,
            (false, true, false) => Table::UserDays,
            (false, false, _) => Table::ModelDays,
        }
    }
}

/// The time that a row covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Span {
    /// The day of its labels.
    Day,
    /// The whole month that begins on that day, even if only a part of it was selected.
    Month,
}

impl Usage {
    /// Visits each selected amount once, in no particular order. Equal labels may repeat. It blocks on the disk.
    ///
    /// # Errors
    /// If the snapshot's file can't be read, or is damaged.
    pub fn scan(&self, selection: &Selection, visit: impl FnMut(&Labels, &Sums, Span)) -> io::Result<()> {
        self.scan_for(selection, &[], visit)
    }

    /// As [`Self::scan`], but it may leave out rows in which no name ends with one of the `endings`, if there are any. A block has
    /// the rows of few Users, so one person's months are found without decoding everybody's.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn scan_for(
        &self,
        selection: &Selection,
        endings: &[String],
        visit: impl FnMut(&Labels, &Sums, Span),
    ) -> io::Result<()> {
        self.scan_wanted(selection, Wanted::Endings(endings), visit)
    }

    /// As [`Self::scan`], but it may leave out the rows of other Users. It reads only the pages and blocks that can have this one's.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn scan_user(
        &self,
        selection: &Selection,
        user: &str,
        visit: impl FnMut(&Labels, &Sums, Span),
    ) -> io::Result<()> {
        self.scan_wanted(selection, Wanted::User(user), visit)
    }

    fn scan_wanted(
        &self,
        selection: &Selection,
        wanted: Wanted<'_>,
        mut visit: impl FnMut(&Labels, &Sums, Span),
    ) -> io::Result<()> {
        let Selection { days, needs_end_users, .. } = selection;
        if days.is_empty() {
            return Ok(());
        }
        // The table by model has no Users, so none of its blocks has such a name.
        let wanted = if selection.daily_table() == Table::ModelDays { Wanted::Endings(&[]) } else { wanted };
        let legacy = self.legacy.since(*days.start()).take_while(|(labels, _)| labels.day <= *days.end());
        legacy.for_each(|(labels, sums)| visit(labels, sums, Span::Day));
        let imported = self.complete_imports().map(|archive| Reader { archive, open: &[], selection, wanted });
        for reader in imported.chain([Reader { archive: &self.closed, open: &self.open, selection, wanted }]) {
            reader.read(Table::Legacy, days.clone(), &mut visit)?;
            reader.read_either(selection.daily_table(), Table::Months, &mut |labels, sums, span| {
                if !needs_end_users || labels.end_user.is_empty() {
                    visit(labels, sums, span);
                }
            })?;
            if *needs_end_users {
                reader.read_either(Table::EndUserDays, Table::EndUserMonths, &mut visit)?;
            }
        }
        Ok(())
    }

    /// All rows at once, for tests.
    ///
    /// # Errors
    /// As [`Self::scan`].
    pub fn rows(&self) -> io::Result<Vec<Row>> {
        let mut rows = Vec::new();
        self.scan(&Selection::ALL, |labels, sums, _| rows.push(Row { labels: labels.clone(), sums: *sums }))?;
        Ok(rows)
    }
}

type Visitor<'a> = dyn FnMut(&Labels, &Sums, Span) + 'a;

/// The rows that a scan must not leave out.
#[derive(Clone, Copy)]
enum Wanted<'a> {
    /// Those with a name that has one of these endings, or all if there are none.
    Endings(&'a [String]),
    User(&'a str),
}

/// Reads the rows of one source.
struct Reader<'a> {
    archive: &'a Archive,
    open: &'a [OpenRows],
    selection: &'a Selection,
    wanted: Wanted<'a>,
}

impl Reader<'_> {
    fn read_either(&self, daily: Table, monthly: Table, visit: &mut Visitor<'_>) -> io::Result<()> {
        let (since, until) = self.selection.days.clone().into_inner();
        let prefers_months = !self.selection.needs_days && daily != Table::ModelDays;
        for month in self.months(monthly, *month_of(since).start(), until).into_iter().map(month_of) {
            let days = since.max(*month.start())..=until.min(*month.end());
            match prefers_months && days == month || self.archive.lacks(daily, days.clone()) {
                true => self.read(monthly, month, visit)?,
                false => self.read(daily, days, visit)?,
            }
        }
        Ok(())
    }

    /// The first days of the months that have rows.
    fn months(&self, table: Table, since: u32, until: u32) -> BTreeSet<u32> {
        let next = |since| Some(self.open.get(table as usize)?.of_days(since..=until).next()?.labels.day);
        let open = std::iter::successors(next(since), |day| next(day.checked_add(1)?));
        self.archive.of_days(table, since..=until).map(|handle| handle.head.day).chain(open).collect()
    }

    fn read(&self, table: Table, days: RangeInclusive<u32>, visit: &mut Visitor<'_>) -> io::Result<()> {
        let span = if table.is_monthly() { Span::Month } else { Span::Day };
        for handle in self.archive.of_days(table, days.clone()) {
            match self.wanted {
                Wanted::User(user) => handle.visit_user(user, |labels, sums| visit(labels, sums, span))?,
                Wanted::Endings(endings) => {
                    let block = handle.read()?;
                    if endings.is_empty() || block.has_name(endings)? {
                        block.decode(|labels, sums| visit(labels, sums, span))?;
                    }
                }
            }
        }
        if let Some(open) = self.open.get(table as usize) {
            match self.wanted {
                Wanted::Endings(endings) => open.visit(days, endings, |labels, sums| visit(labels, sums, span)),
                Wanted::User(user) => open.visit_user(days, user, |labels, sums| visit(labels, sums, span)),
            }
        }
        Ok(())
    }
}
