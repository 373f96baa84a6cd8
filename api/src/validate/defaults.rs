//! A Namespace's `defaults`. Whether they fit its Services is checked when a change is planned.

use super::{Report, cors, headers};
use crate::{
    core::{namespace::spec::Defaults, service::spec::config::http::Header},
    long_form::rate_limit,
};

pub(super) fn check(defaults: &Defaults, report: &mut Report) {
    if !defaults.rate_limit.is_empty()
        && let Err(message) = rate_limit::parse(&defaults.rate_limit)
    {
        report.add("spec.defaults.rateLimit", message);
    }
    if let Some(block) = &defaults.cors {
        cors::check("spec.defaults.cors", block, report);
        let has_origins = !block.allow_origin_string_match.is_empty() || !block.allow_origin_patterns.is_empty();
        if block.allow_credentials && !has_origins && !block.allow_cluster_services {
            report.add("spec.defaults.cors", "allows credentials, but no origin; name the origins too");
        }
    }

    let Some(header) = &defaults.header else { return };
    headers::check("spec.defaults.header", header, false, report);

    // Whether an upstream may get a caller's credential or an identity depends on the rest of its Service.
    let others = Header {
        add_request_headers: Vec::new(),
        remove_request_headers: Vec::new(),
        add_response_headers: Vec::new(),
        remove_response_headers: Vec::new(),
        ..header.clone()
    };
    if others != Header::default() {
        report.add("spec.defaults.header", "can only add and remove headers; give each Service the other settings");
    }
}
