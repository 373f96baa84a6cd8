//! When a request is sent again.

use super::{Report, values};
use crate::{core::service::spec::config::http::Retry, duration};

const ATTEMPTS_MAX: u32 = 100;
const STATUSES_MAX: usize = 64;
const BUDGET_PERCENT_MAX: u32 = 10_000;

/// `is_route`: whether its Service stands for one of Kubernetes' routes, whose pauses may be shorter than a second.
pub(super) fn check(path: &str, retry: &Retry, is_route: bool, report: &mut Report) {
    if retry.max_retries > ATTEMPTS_MAX {
        report.add(&format!("{path}.maxRetries"), format!("{} is too many; at most {ATTEMPTS_MAX}", retry.max_retries));
    }
    if let Some(percent) = retry.budget_percent.filter(|percent| *percent > BUDGET_PERCENT_MAX) {
        report.add(&format!("{path}.budgetPercent"), format!("is {percent}; at most {BUDGET_PERCENT_MAX}"));
    }
    for (member, written) in [
        ("initialInterval", &retry.initial_interval),
        ("maxInterval", &retry.max_interval),
        ("maxElapsedTime", &retry.max_elapsed_time),
    ] {
        let time = written.as_ref().and_then(duration::to_std);
        if !(is_route && time.is_some_and(|time| !time.is_zero() && time < duration::MIN)) {
            values::check_duration(&format!("{path}.{member}"), written.as_ref(), report);
        }
    }
    if retry.multiplier != 0.0 && !(1.0..=100.0).contains(&retry.multiplier) {
        report.add(&format!("{path}.multiplier"), format!("{} is out of range; 1 to 100", retry.multiplier));
    }
    let path = format!("{path}.statusCodes");
    if report.count(&path, retry.status_codes.len(), STATUSES_MAX) {
        for (index, code) in retry.status_codes.iter().enumerate() {
            if !(200..=599).contains(code) {
                report.add(&format!("{path}[{index}]"), format!("{code} is out of range; 200 to 599"));
            }
        }
    }
}
