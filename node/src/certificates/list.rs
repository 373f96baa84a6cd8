//! Answers `octeliumctl get certificates`.

use std::collections::BTreeSet;

use octelium_api::control::{Certificate as Row, certificate::State};
use octelium_control::Control;
use prost_types::Timestamp;

use super::{
    acme::{
        context::Settings,
        progress::{CA_KEY, Progress},
        schedule::usual_renewal,
        subject,
    },
    certificate::{Certificate, now},
    configured::ConfiguredCertificates,
    now_unix,
};

/// A row for each name of each certificate, and for each name that waits for one.
pub fn rows(control: &Control, certificates: &ConfiguredCertificates) -> Vec<Row> {
    let (state, in_secrets) = (control.watch().borrow().clone(), certificates.in_secrets());
    let mut rows = Vec::new();
    let mut add = |names: &mut dyn Iterator<Item = &str>, row: Row| {
        rows.extend(names.map(|name| Row { name: name.to_owned(), ..row.clone() }));
    };
    for certificate in certificates.in_files().iter().chain(in_secrets.own.iter()) {
        add(&mut certificate.names.iter().map(String::as_str), row_of(certificate));
    }
    let settings = Settings::of(control, &state);
    let wanted = settings.iter().flat_map(|settings| subject::wanted(&state, &settings.acme, certificates));
    let of_ca = Progress::read(control, CA_KEY);
    let mut used = BTreeSet::new();
    for subject in wanted {
        let secret = subject.secret();
        let certificate = in_secrets.automatic.by_secret.get(&secret);
        let mut row =
            certificate.map_or_else(|| Row { state: State::Pending.into(), ..Row::default() }, |one| row_of(one));
        let progress = Progress::read(control, &subject.key());
        let is_due = progress.is_some()
            || !settings.as_ref().is_some_and(|settings| settings.has_issued(&state, &secret))
            || certificate.is_none_or(|one| usual_renewal(one) <= now_unix());
        // While the CA can't be used at all, no order is tried.
        let failed = of_ca.as_ref().filter(|_| is_due).or(progress.as_ref()).filter(|progress| progress.failures > 0);
        if let Some(progress) = failed {
            row.last_error.clone_from(&progress.error);
            row.retry_at = Some(Timestamp { seconds: progress.retry_at, nanos: 0 });
            if row.state() != State::Expired {
                row.set_state(State::Failing);
            }
        }
        add(&mut subject.names(), row);
        used.insert(secret);
    }
    for (_, certificate) in in_secrets.automatic.by_secret.iter().filter(|(secret, _)| !used.contains(*secret)) {
        let row = Row { state: State::Unused.into(), ..row_of(certificate) };
        add(&mut certificate.names.iter().map(String::as_str), row);
    }
    rows.sort_by(|one, other| one.name.cmp(&other.name));
    rows
}

fn row_of(certificate: &Certificate) -> Row {
    let state = match now() {
        now if certificate.is_valid(now) => State::Valid,
        now if certificate.end <= now => State::Expired,
        _ => State::Pending,
    };
    Row {
        state: state.into(),
        source: certificate.source.clone(),
        issuer: certificate.issuer.clone(),
        expires_at: Some(Timestamp { seconds: certificate.end.unix_timestamp(), nanos: 0 }),
        ..Row::default()
    }
}
