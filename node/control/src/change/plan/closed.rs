//! Warns of the ways by which a marked caller's data may still reach a provider that a change closes.

use std::collections::BTreeSet;

use octelium_api::{
    Kind, Object,
    core::service::Spec,
    llm,
    long_form::{
        self,
        closed::{self, Receiver},
    },
};

use super::{Plan, Warnings, traps::marks::unmarkable_callers};
use crate::change::rules;

/// How many other Services with models one change compares. Other changes wait for it.
const COMPARED_MAX: usize = 500;

impl Plan {
    pub(super) fn warn_of_closed_providers(&self, warnings: &mut Warnings) {
        for put in self.written_documents().filter(|put| !marks_of(&put.object).is_empty()) {
            let known = put.old().map(|old| self.gaps(old)).unwrap_or_default();
            let new = self.gaps(&put.object).into_iter().filter(|gap| !known.contains(gap));
            warnings.entry(put.id()).or_default().extend(new);
        }
    }

    fn gaps(&self, service: &Object) -> Vec<String> {
        let Some(spec) = rules::service_spec(service).filter(|_| !marks_of(service).is_empty()) else {
            return Vec::new();
        };
        let own = receivers(spec);
        let closed: Vec<_> = own.iter().filter(|it| !it.not_after.is_empty()).collect();
        let mut found = Vec::from_iter(unmarkable_callers(spec).map(|callers| {
            let names = Vec::from_iter(closed.iter().map(|it| it.name.as_str())).join("` and `");
            format!("notAfter: {callers} can't carry marks, so `{names}` stays open to them; give them tasks or keys")
        }));

        let others = self.list(Kind::Service).filter(|other| other.uid() != service.uid() && self.may_show(other));
        let others = others
            .filter_map(|other| Some((other.name(), rules::service_spec(other).filter(|it| llm::is_served(it))?)));
        let others = others.take(COMPARED_MAX).map(|(name, spec)| (format!(" of Service `{name}`"), receivers(spec)));
        for (place, receivers) in [(String::new(), receivers(spec))].into_iter().chain(others) {
            for open in &receivers {
                let mut at_server = closed.iter().filter(|it| it.shares_server(open));
                let gap = at_server
                    .find_map(|it| Some((&it.name, it.not_after.iter().find(|mark| !open.not_after.contains(mark))?)));
                found.extend(gap.map(|(name, mark)| {
                    format!(
                        "notAfter: `{}`{place} has the server of `{name}`, and stays open to callers marked `{mark}`",
                        open.name
                    )
                }));
            }
        }
        found
    }
}

fn receivers(written: &Spec) -> Vec<Receiver> {
    closed::receivers(&long_form::expanded(written))
}

/// The marks to which a provider or configuration of a Service is closed.
pub(super) fn marks_of(object: &Object) -> BTreeSet<&str> {
    let Some(spec) = rules::service_spec(object) else { return BTreeSet::new() };
    let providers = spec.config.iter().flat_map(llm::providers::in_config);
    let mut marks = closed::marks(spec);
    marks.extend(providers.flat_map(|provider| &provider.not_after).map(String::as_str));
    marks
}
