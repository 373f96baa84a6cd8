//! Checks certificates and Services as they are applied.

use std::{cell::LazyCell, collections::HashSet, sync::Arc};

use anyhow::Result;
use octelium_actors::StateFeed;
use octelium_api::{Kind, Object, long_form, name};
use octelium_control::{
    certificates::is_automatic,
    lint::{Applied, Linter},
};

use super::{
    certificate::{Certificate, Problems, now},
    configured::ConfiguredCertificates,
    index::InSecrets,
    secrets::{PREFIX, as_certificate, open},
};

/// Rejects Secrets that hold no certificate. Warns of their dates and names, and of public Services that none covers.
pub struct CertificateLinter {
    pub certificates: Arc<ConfiguredCertificates>,
    pub feed: StateFeed,
}

/// `None` if the resource is no certificate, or keeps the key that is stored.
fn open_applied(Applied { object, secret }: &Applied<'_>) -> Option<Result<Certificate>> {
    Some(open(object.name(), as_certificate(object)?, (*secret)?))
}

/// Only rejects Secrets that hold no certificate, which needs no running node.
pub struct WellFormed;

impl Linter for WellFormed {
    fn violation(&self, resource: &Applied<'_>) -> Option<String> {
        let error = open_applied(resource)?.err()?;
        Some(format!("a Secret whose name starts with `{PREFIX}` is a certificate for callers, but {error:#}"))
    }

    fn warnings(&self, _: &[Option<Applied<'_>>]) -> Vec<Vec<String>> {
        Vec::new()
    }
}

impl Linter for CertificateLinter {
    fn violation(&self, resource: &Applied<'_>) -> Option<String> {
        WellFormed.violation(resource)
    }

    fn warnings(&self, resources: &[Option<Applied<'_>>]) -> Vec<Vec<String>> {
        let (state, domain) = (self.feed.borrow().clone(), self.certificates.domain());
        // What a certificate's name must be to cover one of the Services' `hostnames`.
        let useful = LazyCell::new(|| {
            let stored = state.list(Kind::Service).map(|stored| &stored.object);
            let services = stored.chain(resources.iter().flatten().map(|applied| applied.object));
            let wildcard = |host: &str| format!("*.{}", host.split_once('.').unwrap_or_default().1);
            services.flat_map(Object::hostnames).flat_map(|host| [host.clone(), wildcard(host)]).collect::<HashSet<_>>()
        });
        let mut warnings = vec![Vec::new(); resources.len()];
        let mut in_secrets = InSecrets::clone(&self.certificates.in_secrets());
        for (resource, warnings) in resources.iter().zip(&mut warnings) {
            let Some(resource) = resource else { continue };
            let Some(Ok(certificate)) = open_applied(resource) else { continue };
            let mut problems = Problems::default();
            certificate.check(now(), &mut problems);
            *warnings = [problems.errors, problems.warnings].concat();
            warnings.extend(
                certificate.foreign(domain).filter(|_| !certificate.names.iter().any(|name| useful.contains(name))),
            );
            in_secrets.set(resource.object.name(), Some(certificate));
        }
        let in_files = self.certificates.in_files();
        // Without any certificate, callers are meant to trust the cluster's CA.
        if is_automatic(&state) || in_files.is_empty() && in_secrets.own.by_secret.is_empty() {
            return warnings;
        }
        let is_covered =
            |host: &str| in_files.iter().any(|one| one.is_for(host)) || in_secrets.own.covering(host).next().is_some();
        for (resource, warnings) in resources.iter().zip(&mut warnings) {
            let Some(Applied { object: object @ Object::Service(service), .. }) = resource else { continue };
            if !service.spec.as_ref().is_some_and(long_form::is_public) {
                continue;
            }
            let usual = (name::hosts(object.name(), domain).public_fqdn, name::split_service(object.name()).1);
            let others = object.hostnames().iter().map(|host| (host.clone(), "NAME"));
            for (host, secret) in [usual].into_iter().chain(others).filter(|(host, _)| !is_covered(host)) {
                warnings.push(format!(
                    "no certificate covers `{host}`, so callers get one from the cluster's own CA; add one with \
                     `octeliumctl create secret {PREFIX}{secret} --cert FILE --cert-key FILE`"
                ));
            }
        }
        warnings
    }
}
