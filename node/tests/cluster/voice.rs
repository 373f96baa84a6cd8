//! Voice conversations, in which the test plays both the caller and the provider.

mod charges;
mod frames;
mod nodes;
mod rules;
mod secrets;

use crate::support::{api::by_name, until, voice::site::Site};

/// Waits until a Budget has counted so many microdollars, and asserts that it has no more.
async fn assert_spent(site: &Site, budget: &str, expected: u64) {
    let what = format!("{expected} in the Budget {budget}");
    let spent = until(&what, async || {
        let found = site.gateway.api.core().get_budget(by_name(budget)).await.ok()?.into_inner();
        let dollars: f64 = found.status?.total?.spent.parse().unwrap();
        Some((dollars * 1e6).round() as u64).filter(|spent| *spent >= expected)
    });
    assert_eq!(spent.await, expected, "{budget}");
}
