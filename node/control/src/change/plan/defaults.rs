//! Refuses changes after which a Service couldn't be served with the `defaults` of its Namespace.

use std::{borrow::Cow, collections::HashSet, time::UNIX_EPOCH};

use octelium_actors::router::{compile, defaults};
use octelium_api::{
    Kind, Object,
    core::Service,
    long_form::namespace::{self, RATE_LIMIT_PLUGIN},
    name, validate,
};

use super::Plan;
use crate::change::rejection::Violation;

/// The most Services that are named for one Namespace.
const MISFITS_MAX: usize = 20;

impl Plan {
    pub(super) fn check_defaults(&mut self) {
        // A backup comes back as it was.
        if !self.is_restore {
            let found = self.misfits();
            self.violations.extend(found);
        }
    }

    fn misfits(&self) -> Vec<Violation> {
        let mut found = Vec::new();
        let mut checked = HashSet::new();
        for put in self.changed_documents().filter(|put| put.object.kind() == Kind::Service) {
            checked.insert(put.object.uid());
            let (_, owner) = name::split_service(put.object.name());
            if let Some(fault) = self.by_name(Kind::Namespace, owner).and_then(|owner| misfit(&put.object, owner)) {
                let message = format!("doesn't fit the defaults of Namespace `{owner}`: {fault}");
                found.push(Violation::at(format!("{}spec", put.path), message));
            }
        }

        for put in self.changed_documents() {
            let wanted = namespace::defaults(&put.object);
            if wanted.is_none() || wanted == put.old().and_then(namespace::defaults) {
                continue;
            }
            let others = self.kept_of(Kind::Service, put.object.name()).filter(|it| !checked.contains(it.uid()));
            let misfits = others.filter_map(|service| {
                let message = format!("don't fit Service `{}`: {}", service.name(), misfit(service, &put.object)?);
                Some(Violation::at(format!("{}spec.defaults", put.path), message))
            });
            found.extend(misfits.take(MISFITS_MAX));
        }
        found
    }
}

/// The first fault that a Service has only with the defaults of `owner`, its Namespace.
fn misfit(object: &Object, owner: &Object) -> Option<String> {
    let Object::Service(written) = object else { return None };
    let Cow::Owned(applied) = defaults::applied(written, Some(owner)) else { return None };

    let mut found = faults(&applied);
    if !found.is_empty() {
        let own = faults(written);
        found.retain(|fault| !own.contains(fault));
    }
    found.first().map(|fault| match fault.path.as_str() {
        "spec.rateLimit" => format!("{fault}; only a plugin named `{RATE_LIMIT_PLUGIN}` replaces the default"),
        _ => fault.to_string(),
    })
}

fn faults(service: &Service) -> Vec<validate::Violation> {
    let invalid = validate::check(&Object::from(service.clone()), UNIX_EPOCH);
    if invalid.is_empty() { compile::check(service).err().unwrap_or_default() } else { invalid }
}
