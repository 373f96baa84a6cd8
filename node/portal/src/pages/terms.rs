//! The Services on a person's page of usage: their prices and rate limits, and whether requests to them are counted.

use octelium_api::{
    control::{
        ServiceTerms,
        service_terms::{Counted, Terms},
    },
    usage::dollars,
};

use super::service;
use crate::words;

pub struct Row {
    pub name: String,
    /// That of its page.
    pub path: String,
    /// Like `$0.002 for each request · rate limit 100/minute`, for the Service and its routes.
    pub lines: Vec<String>,
    /// Empty if all requests are counted.
    pub caveat: &'static str,
}

fn line(Terms { path, micro_dollars, rate }: &Terms) -> String {
    let mut parts = Vec::new();
    parts.extend(micro_dollars.map(|price| format!("${} for each request", dollars(price))));
    if !rate.is_empty() {
        parts.push(format!("rate limit {rate}"));
    }
    let place = if path.is_empty() { String::new() } else { format!("Under {path}: ") };
    place + &parts.join(" · ")
}

pub fn row(offer: &ServiceTerms) -> Row {
    Row {
        name: words::service(&offer.name).to_owned(),
        path: service::path(&offer.name),
        lines: offer.terms.iter().map(line).collect(),
        caveat: match offer.counted() {
            Counted::All | Counted::Unset => "",
            Counted::Partly => "Requests to it are counted only where a budget covers them.",
            Counted::Nothing => "Requests to it are not counted, so they are missing from this page.",
        },
    }
}
