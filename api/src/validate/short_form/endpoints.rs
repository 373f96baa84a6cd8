//! `weights` and `standby` as they are written.

use super::{check_url, has_user};
use crate::{
    core::service::Spec,
    long_form::{
        self,
        upstream::{self, Endpoints},
    },
    validate::Report,
};

const STANDBYS_MAX: usize = 16;

/// `owner` is the path of the Service's `spec`, or of a route.
pub(super) fn check(spec: &Spec, owner: &str, endpoints: Endpoints<'_>, report: &mut Report) {
    if !endpoints.weights.is_empty() {
        weights(&format!("{owner}.weights"), endpoints, report);
    }
    let field = format!("{owner}.standby");
    if !endpoints.standby.is_empty() && report.count(&field, endpoints.standby.len(), STANDBYS_MAX) {
        standby(spec, &field, endpoints, report);
    }
}

fn weights(field: &str, Endpoints { urls, weights, standby, .. }: Endpoints<'_>, report: &mut Report) {
    // With a standby, weights of 0 move all requests there.
    if urls.len() + standby.len() < 2 {
        report.add(field, "needs a list of several URLs in the `upstream` beside it");
    } else if weights.len() != urls.len() {
        report.add(field, format!("needs {} numbers, one for each URL of `upstream`", urls.len()));
    } else if standby.is_empty() && weights.iter().all(|weight| *weight == 0) {
        report.add(field, "all weights are 0; to stop all traffic, set `spec.isDisabled`");
    }
}

fn standby(spec: &Spec, field: &str, endpoints: Endpoints<'_>, report: &mut Report) {
    if endpoints.urls.is_empty() {
        return report.add(field, "needs an `upstream` beside it; in the long form, give an endpoint `isStandby`");
    }
    // The gateway would dial them itself.
    if has_user(spec) {
        return report.add(field, "can't be combined with `spec.config.upstream.user`; use `loadbalance`");
    }

    let all: Vec<_> = endpoints.texts().map(upstream::url).collect();
    for (index, url) in all[endpoints.urls.len()..].iter().enumerate() {
        let at = format!("{field}[{index}]");
        if let Err(message) = check_url(url, long_form::mode(spec)) {
            report.add(&at, message);
        } else if upstream::split(url).1 != upstream::split(&all[0]).1 {
            report.add(&at, "its path differs from that of `upstream`; all need the same");
        } else if all[..endpoints.urls.len() + index].contains(url) {
            report.add(&at, "is given twice, or is in `upstream` too");
        }
    }
}
