//! Compares each customer's usage with what the upstream has served.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use octelium_api::control::{SummarizeUsageRequest, Usage};

use super::{
    calendar::{FEBRUARY, JANUARY},
    customers::{BUSY, Customer, PRICE_MICRO_DOLLARS},
    load::{Attempt, Served},
};
use crate::support::{PATIENCE, api::Api, until_within};

/// A crash may lose one part in so many of a default Budget's amount.
const LOSS_DIVISOR: u64 = 200;
/// The journal has a request within 25 ms. The rest of this time is for a busy machine.
const JOURNALED_WITHIN: Duration = Duration::from_secs(2);

/// The `kill -9`, which happens in January.
pub struct Crash {
    pub node: usize,
    pub time: Range<Instant>,
}

impl Crash {
    fn may_affect(&self, attempt: &Attempt) -> bool {
        attempt.node == self.node && attempt.sent < self.time.end && attempt.ended + JOURNALED_WITHIN > self.time.start
    }
}

/// One customer's usage, beside what is known of its requests.
#[derive(Debug)]
struct Invoice {
    customer: Customer,
    january: Month,
    february: Month,
    served: Served,
    requests_near_crash: u64,
}

#[derive(Debug, Default)]
struct Month {
    requests: u64,
    estimated_requests: u64,
    micro_dollars: u64,
}

impl Month {
    fn of(customer: Customer, month: &str, rows: &[Usage]) -> Self {
        let name = customer.name();
        let Some(row) = rows.iter().find(|row| row.names == [name.as_str(), month]) else { return Self::default() };
        Self { requests: row.requests, estimated_requests: row.estimated_requests, micro_dollars: row.micro_dollars }
    }
}

impl Invoice {
    fn requests(&self) -> u64 {
        self.january.requests + self.february.requests
    }

    fn difference(&self) -> u64 {
        self.requests().abs_diff(self.served.total())
    }

    /// Describes the first promise that it breaks.
    fn fault(&self) -> Option<String> {
        let Self { customer, january, february, served, requests_near_crash } = self;
        let quota = customer.quota();
        let loss_max = if customer.is_capped() { 0 } else { (quota / LOSS_DIVISOR).min(*requests_near_crash) };
        let in_february = served.in_february..=served.in_february + served.around_midnight;
        // February's usage is exact, so it tells the month of the requests around midnight.
        let in_january = served.total().saturating_sub(february.requests);
        let most = in_january.max(january.requests).max(february.requests);
        let least = january.requests.min(february.requests);

        let promises = [
            ("February is exact", in_february.contains(&february.requests) && february.estimated_requests == 0),
            ("the crash loses no more than its bound", january.requests + loss_max >= in_january),
            ("only estimates exceed what was served", january.requests <= in_january + january.estimated_requests),
            ("only requests near the crash are estimates", january.estimated_requests <= *requests_near_crash),
            ("January costs its requests", january.micro_dollars == january.requests * PRICE_MICRO_DOLLARS),
            ("February costs its requests", february.micro_dollars == february.requests * PRICE_MICRO_DOLLARS),
            ("a ceiling isn't passed", !customer.is_capped() || most <= quota),
            // The nodes' parts add up to the balance, which a majority may spend as well.
            ("a default Budget is passed only by the nodes' parts", most <= 2 * quota),
            ("nobody is refused before the quota is spent", !customer.is_greedy() || least >= quota),
        ];
        let (promise, _) = promises.into_iter().find(|(_, is_kept)| !is_kept)?;
        Some(format!("it is not true that {promise}: {self:?}"))
    }
}

/// Fails unless all usage is as the manual promises, and prints its totals. `served` has an entry for each customer.
pub async fn check(api: &Api, served: &[Served], attempts: &[Attempt], crash: &Crash) {
    let near_crash: Vec<_> = attempts.iter().filter(|it| crash.may_affect(it)).map(|it| it.customer).collect();
    assert!(near_crash.contains(&BUSY), "the busy customer was idle at the crash");

    let invoice = |customer: Customer, rows: &[Usage]| Invoice {
        customer,
        january: Month::of(customer, JANUARY, rows),
        february: Month::of(customer, FEBRUARY, rows),
        served: served[customer.0],
        requests_near_crash: near_crash.iter().filter(|other| **other == customer).count() as u64,
    };
    let request = SummarizeUsageRequest { by: vec!["user".to_owned(), "month".to_owned()], ..Default::default() };
    let began = Instant::now();
    let (invoices, rows) = until_within(2 * PATIENCE, "the usage", async || {
        let rows = api.control().summarize_usage(request.clone()).await.ok()?.into_inner().rows;
        let invoices: Vec<_> = (0..served.len()).map(|number| invoice(Customer(number), &rows)).collect();
        // A node may be late with its last report.
        let is_final = invoices.iter().all(|it| it.fault().is_none()) || began.elapsed() > PATIENCE;
        is_final.then_some((invoices, rows))
    })
    .await;

    let sum = |figure: fn(&Invoice) -> u64| invoices.iter().map(figure).sum::<u64>();
    println!(
        "{} customers, {} of them near the crash: {} requests served and {} failed by the upstream, {} in usage with {} estimates; \
         the largest difference for a customer is {}",
        invoices.len(),
        sum(|it| it.requests_near_crash.min(1)),
        sum(|it| it.served.total()),
        sum(|it| it.served.failed),
        sum(Invoice::requests),
        sum(|it| it.january.estimated_requests),
        invoices.iter().map(Invoice::difference).max().unwrap_or(0),
    );

    let faults: Vec<_> = invoices.iter().filter_map(Invoice::fault).collect();
    assert!(faults.is_empty(), "{}", faults.join("\n"));
    assert_eq!(rows.len(), 2 * invoices.len(), "each row is that of a customer in January or February");
}
