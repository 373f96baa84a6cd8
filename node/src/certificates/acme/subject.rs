//! Which certificates the cluster needs.

use std::collections::{BTreeSet, HashSet};

use aws_lc_rs::digest::SHA256;
use octelium_api::{Kind, Object, core::cluster_config::spec::Acme, long_form, name};
use octelium_consensus::{State, state::keyspace};
use octelium_control::certificates::configured;

use super::schedule::usual_renewal;
use crate::certificates::{certificate::Certificate, configured::ConfiguredCertificates, index::Index};

/// Begins the keys of orders' progress.
pub const KEY_PREFIX: &str = keyspace::ACME_ORDERS;

/// The names of one certificate, separated by commas. Only a wildcard shares its certificate with another name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(pub String);

impl Subject {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.split(',')
    }

    /// The name of the Secret that holds the certificate.
    pub fn secret(&self) -> String {
        format!("{}{}", name::ACME_SECRET_PREFIX, digest(self.0.as_bytes()))
    }

    /// The name of the key that holds its order's progress.
    pub fn key(&self) -> String {
        format!("{KEY_PREFIX}{}", self.0)
    }
}

/// A digest that is short enough for a resource's name.
pub fn digest(bytes: &[u8]) -> String {
    let digest = aws_lc_rs::digest::digest(&SHA256, bytes);
    let first = digest.as_ref().iter().take(name::ACME_SECRET_DIGITS / 2);
    format!("{:01$x}", first.fold(0_u128, |all, byte| all << 8 | u128::from(*byte)), name::ACME_SECRET_DIGITS)
}

/// The public names of the cluster, without those that a valid certificate of the operator covers.
pub fn wanted(state: &State, acme: &Acme, certificates: &ConfiguredCertificates) -> BTreeSet<Subject> {
    let domain = certificates.domain();
    let mut wanted = BTreeSet::new();
    let mut add = |names: &[&str]| {
        let names: Vec<_> = names.iter().copied().filter(|name| !certificates.is_covered(name)).collect();
        wanted.extend((!names.is_empty()).then(|| Subject(names.join(","))));
    };
    if acme.dns01.is_some() {
        add(&[domain, &format!("*.{domain}")]);
        let namespaces = state.list(Kind::Namespace).map(|stored| stored.object.name());
        for namespace in namespaces.filter(|namespace| !name::is_reserved_namespace(namespace)) {
            add(&[&format!("*.{namespace}.{domain}")]);
        }
    } else {
        add(&[domain]);
        let api = Subject(format!("{}.{domain}", name::API_NAMESPACE));
        // A node's flags have no `includeAPI`. Once the certificate exists, clients without a CA file depend on its renewal.
        if acme.include_api || configured(state).is_none() || state.by_name(Kind::Secret, &api.secret()).is_some() {
            add(&[&api.0]);
        }
    }
    for object in state.list(Kind::Service).map(|stored| &stored.object) {
        let is_public =
            matches!(object, Object::Service(service) if service.spec.as_ref().is_some_and(long_form::is_public));
        if !is_public
            || octelium_api::route::is_service(object)
            || name::split_service(object.name()).1 == name::API_NAMESPACE
        {
            continue;
        }
        let is_permitted = |hostname: &&String| state.team_of(object).is_none_or(|team| team.has_hostname(hostname));
        object.hostnames().iter().filter(is_permitted).for_each(|hostname| add(&[hostname]));
        // Only the name in its URL: the longer spellings would double what counts against the CA's limits.
        let primary = name::hosts(object.name(), domain).primary;
        if acme.dns01.is_none() && !primary.is_empty() {
            add(&[&format!("{primary}.{domain}")]);
        }
    }
    wanted
}

/// The Secrets that can go at the Unix time `now`. A certificate outlives its name until it is due, so that a name that comes
/// back needs no new order. One that may stand in for a missing one, as when `dns01` was turned on, stays until it expires.
pub fn obsolete<'a>(present: &'a Index, wanted: &BTreeSet<Subject>, now: i64) -> Vec<&'a str> {
    let wildcard = |name: &str| format!("*.{}", name.split_once('.').unwrap_or_default().1);
    let (mut used, mut missing) = (HashSet::new(), HashSet::new());
    for subject in wanted {
        let secret = subject.secret();
        if !present.by_secret.contains_key(&secret) {
            missing.extend(subject.names().map(wildcard));
        }
        used.insert(secret);
    }
    let stands_in = |one: &Certificate| {
        now < one.end.unix_timestamp() && one.names.iter().any(|name| missing.contains(&wildcard(name)))
    };
    let unused = present.by_secret.iter().filter(|(secret, _)| !used.contains(*secret));
    unused.filter(|(_, one)| usual_renewal(one) <= now && !stands_in(one)).map(|(secret, _)| secret.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificates::{certificate::tests::certificate, index::InSecrets, now_unix};

    #[test]
    fn an_unused_certificate_goes_when_it_is_due_and_stands_in_for_none() {
        let subject = |name: &str| Subject(name.to_owned());
        let mut all = InSecrets::default();
        for (name, end) in [("wanted.org", -1), ("fresh.org", 60), ("due.org", 9), ("x.a.com", 9), ("y.a.com", -1)] {
            all.set(&subject(name).secret(), Some(certificate(&[name], end - 90, end)));
        }
        let wanted = [subject("wanted.org"), subject("*.a.com")].into();
        let found: BTreeSet<_> = obsolete(&all.automatic, &wanted, now_unix()).into_iter().map(str::to_owned).collect();
        assert_eq!(found, ["due.org", "y.a.com"].map(|name| subject(name).secret()).into());
    }
}
