//! Certificates in Secrets whose names start with `crt-ns-`, as in the official Octelium. They are replicated, so one change
//! reaches all nodes. The chain is in `spec.data`, the key in `data`.

use std::{path::Path, sync::Arc};

use anyhow::{Context, Result};
use octelium_api::{
    Kind, Object,
    core::{Secret, secret::spec::data::Type},
    name,
};
use octelium_consensus::{Change, Stored};
use octelium_control::{
    Control,
    lint::{Applied, Linter},
};

use super::{
    certificate::{Certificate, Problems, now},
    configured::{ConfiguredCertificates, InSecrets},
};

const PREFIX: &str = "crt-ns-";

/// Loads the certificates of the current state. The returned future keeps them up to date.
pub fn follow(certificates: Arc<ConfiguredCertificates>, control: Control) -> impl Future<Output = ()> {
    let mut feed = control.watch();
    let mut seen = feed.borrow_and_update().clone();
    let mut loaded = InSecrets::new();
    seen.list(Kind::Secret).for_each(|stored| load(&mut loaded, &control, stored));
    certificates.set_secrets(loaded.clone());
    async move {
        while feed.changed().await.is_ok() {
            let state = feed.borrow_and_update().clone();
            let changed = seen.changes(&state).filter_map(|change| match change {
                Change::Created(stored) | Change::Updated { new: stored, .. } | Change::Deleted(stored) => {
                    as_certificate(&stored.object).map(|_| stored.object.name().to_owned())
                }
                _ => None,
            });
            let changed: Vec<String> = changed.collect();
            for name in &changed {
                match state.by_name(Kind::Secret, name) {
                    Some(stored) => load(&mut loaded, &control, stored),
                    None => drop(loaded.remove(name)),
                }
            }
            if !changed.is_empty() {
                certificates.set_secrets(loaded.clone());
            }
            seen = state;
        }
    }
}

/// Adds the certificate in `stored`, if it is one. A pair that can't be used leaves the previous one in place.
fn load(loaded: &mut InSecrets, control: &Control, stored: &Stored) {
    let Some(secret) = as_certificate(&stored.object) else { return };
    let name = stored.object.name();
    let key = control.open_data(stored).context("its data can't be unsealed");
    match key.and_then(|key| open(name, secret, &key)) {
        Ok(certificate) => {
            let (names, end) = (certificate.names.join(","), certificate.end.date());
            tracing::info!(secret = name, names, %end, "a certificate was loaded");
            loaded.insert(name.to_owned(), certificate);
        }
        Err(error) => tracing::error!(secret = name, reason = format!("{error:#}"), "a certificate can't be used"),
    }
}

fn as_certificate(object: &Object) -> Option<&Secret> {
    match object {
        Object::Secret(secret) if object.name().starts_with(PREFIX) => Some(secret),
        _ => None,
    }
}

fn open(name: &str, secret: &Secret, key: &[u8]) -> Result<Certificate> {
    let chain = match secret.spec.as_ref().and_then(|spec| spec.data.as_ref()?.r#type.as_ref()) {
        Some(Type::Value(text)) => text.as_bytes(),
        Some(Type::ValueBytes(bytes)) => bytes,
        None => &[],
    };
    Certificate::open(format!("Secret {name}"), (Path::new("spec.data"), chain), (Path::new("data"), key))
}

/// `None` if the resource is no certificate, or keeps the key that is stored.
fn open_applied(Applied { object, secret }: &Applied<'_>) -> Option<Result<Certificate>> {
    Some(open(object.name(), as_certificate(object)?, (*secret)?))
}

/// Rejects Secrets that hold no certificate for this cluster. Warns of their dates, and of public Services that none covers.
impl Linter for ConfiguredCertificates {
    fn violation(&self, resource: &Applied<'_>) -> Option<String> {
        let reason = match open_applied(resource)? {
            Ok(certificate) => certificate.foreign(self.domain())?,
            Err(error) => format!("{error:#}"),
        };
        Some(format!("a Secret whose name starts with `{PREFIX}` is a certificate for callers, but {reason}"))
    }

    fn warnings(&self, resources: &[Option<Applied<'_>>]) -> Vec<Vec<String>> {
        let mut warnings = vec![Vec::new(); resources.len()];
        let mut all = self.all();
        for (resource, warnings) in resources.iter().zip(&mut warnings) {
            let Some(Ok(certificate)) = resource.as_ref().and_then(open_applied) else { continue };
            let mut problems = Problems::default();
            certificate.check(self.domain(), now(), &mut problems);
            *warnings = [problems.errors, problems.warnings].concat();
            all.push(certificate);
        }
        // Without any certificate, callers are meant to trust the cluster's CA.
        if all.is_empty() {
            return warnings;
        }
        for (resource, warnings) in resources.iter().zip(&mut warnings) {
            let Some(Applied { object: object @ Object::Service(service), .. }) = resource else { continue };
            let host = name::hosts(object.name(), self.domain()).public_fqdn;
            if service.spec.as_ref().is_some_and(|spec| spec.is_public) && !all.iter().any(|one| one.is_for(&host)) {
                warnings.push(format!(
                    "no certificate covers `{host}`, so callers get one from the cluster's own CA; add one with \
                     `octeliumctl create secret {PREFIX}{} --cert FILE --cert-key FILE`",
                    name::split_service(object.name()).1
                ));
            }
        }
        warnings
    }
}
