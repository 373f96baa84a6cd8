//! One page of a long list. `paging.html` shows the links to its neighbours.

use std::ops::Range;

use crate::{visit::Visit, words};

pub struct Paging {
    places: Range<usize>,
    /// Like `26 to 50 of 80`; empty if there is only one page.
    pub range: String,
    pub previous: Option<String>,
    pub next: Option<String>,
}

impl Paging {
    /// The page that the parameter `page` asks for, or the nearest. `turn` gives the URL of a page.
    pub fn of(visit: &Visit, count: usize, per_page: usize, turn: impl Fn(usize) -> String) -> Self {
        let last = count.div_ceil(per_page).max(1);
        let number = visit.parameter("page").and_then(|text| text.parse().ok()).unwrap_or(1_usize).clamp(1, last);
        let (start, end) = ((number - 1) * per_page, count.min(number * per_page));
        Self {
            places: start..end,
            range: if last > 1 {
                format!("{} to {end} of {}", start + 1, words::number(count as u64))
            } else {
                String::new()
            },
            previous: (number > 1).then(|| turn(number - 1)),
            next: (number < last).then(|| turn(number + 1)),
        }
    }

    pub fn shown<'a, T>(&self, all: &'a [T]) -> &'a [T] {
        all.get(self.places.clone()).unwrap_or_default()
    }
}
