//! Certificates that expire soon, have expired or can't be renewed.

use std::{collections::BTreeMap, sync::Arc};

use octelium_api::{
    control::{Certificate, certificate},
    core::event::Type,
    name::ACME_SECRET_PREFIX,
};
use octelium_consensus::State;

use super::{
    found::{Found, Problem},
    words,
};
use crate::{Inner, resources::certificates};

const SOON_SECONDS: i64 = 14 * 86_400;

pub(super) fn read(inner: &Arc<Inner>, _: &State, found: &mut Found) {
    let (now, rows) = (inner.store.now().unix(), certificates::list(inner).certificates);
    // There is a row for each name. One that isn't issued yet has no source.
    let mut by_source = BTreeMap::<_, Vec<_>>::new();
    for row in &rows {
        by_source.entry(if row.source.is_empty() { &row.name } else { &row.source }).or_default().push(row);
    }
    for (source, rows) in by_source {
        let Some((row, (stage, fault))) = rows.first().and_then(|row| Some((row, fault_of(row, now)?))) else {
            continue;
        };
        found.add(Problem {
            kind: Type::CertificateExpiring,
            key: format!("certificate/{}#{stage}", source.replace('#', "%23")),
            is_critical: stage > 1,
            team: "",
            subject: &row.name,
            title: format!("The certificate of {} {fault}", words::some(rows.iter().map(|row| &row.name))),
            detail: match row.last_error.as_str() {
                "" => format!("Replace it in {source}."),
                error => error.to_owned(),
            },
            path: "/console/cluster",
        });
    }
}

/// With its stage, from 1 to 3.
fn fault_of(row: &Certificate, now: i64) -> Option<(u8, String)> {
    let left = row.expires_at.map(|at| at.seconds - now);
    let is_due = left.is_none_or(|left| left < SOON_SECONDS);
    let expires = || format!("expires in {}", words::span(left.unwrap_or_default().max(0).unsigned_abs()));
    Some(match row.state() {
        certificate::State::Expired => (3, "has expired".to_owned()),
        certificate::State::Failing if left.is_none() => (2, "can't be issued".to_owned()),
        certificate::State::Failing => (1 + u8::from(is_due), format!("can't be renewed, and {}", expires())),
        // One from ACME is renewed in time, or else is failing.
        certificate::State::Valid if is_due && !row.source.contains(ACME_SECRET_PREFIX) => (1, expires()),
        _ => return None,
    })
}
