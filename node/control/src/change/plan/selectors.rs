//! Refuses a new name in a Service's selector that selects nothing, and warns of the other [findings](unmatched) that a change adds.

use std::collections::HashSet;

use octelium_actors::router::{Routes, inventory::Inventory};
use octelium_api::{
    Kind, Object,
    conditions::{self, Test},
    llm, mcp,
    selector::{List, Selects},
};
use octelium_consensus::SealingKey;

use super::{
    Plan, Put, Warnings,
    operations::Documents,
    search::rows_with_rules,
    traps::{Moment, attached_names},
};
use crate::change::{
    rejection::Violation,
    rules,
    unmatched::{Fault, Finding, Search, Served, Services, has_names},
};

/// How many Services with models or tools one change compiles for this. Other changes wait for it.
const COMPILED_MAX: usize = 500;
/// The most that a check of the stored rules reports.
const REPORTED_MAX: usize = 200;

/// A stored rule that doesn't bind what it seems to.
pub struct StoredFault {
    /// The kind and name of its resource.
    pub subject: String,
    /// Its field, what is wrong, and what to write.
    pub text: String,
    /// Whether it is a selector that selects nothing.
    pub is_unmatched: bool,
}

/// The Services that the author may read, before or after the change.
struct Planned<'p> {
    plan: &'p Plan,
    moment: Moment,
    documents: Documents<'p>,
}

impl<'p> Services<'p> for Planned<'p> {
    fn names(&self) -> Vec<String> {
        self.plan
            .list(Kind::Service)
            .filter(|service| has_names(service))
            .map(|service| service.name().to_owned())
            .collect()
    }

    fn inventory(&mut self, name: &str) -> Option<Inventory<'p>> {
        let object = match self.moment {
            Moment::Before => &self.plan.state.by_name(Kind::Service, name)?.object,
            Moment::After => self.plan.by_name(Kind::Service, name)?,
        };
        let Object::Service(service) = object else { return None };
        let mut inventory = Inventory::of_service(service).filter(|_| self.plan.may_show(object))?;
        inventory.operations = self.documents.operations_of(object);
        Some(inventory)
    }
}

impl Plan {
    pub(super) fn check_selectors(&mut self, sealing: &SealingKey, warnings: &mut Warnings) {
        let search = |moment| Search::new(Planned { plan: self, moment, documents: Documents::new(self, sealing) });
        let mut before = search(Moment::Before);
        let mut after = search(Moment::After);
        let knows_all = std::cell::LazyCell::new(|| self.may_search_all_services());

        let mut violations = Vec::new();
        for put in self.written_documents() {
            let is_service = put.object.kind() == Kind::Service;
            if !is_service && (conditions::of(&put.object).is_empty() || !*knows_all) {
                continue;
            }
            let mut found = self.findings_of(&put.object, Moment::After, &mut after);
            if let Some(old) = put.old().filter(|_| !found.is_empty()) {
                // Positions change when a list is edited.
                let known: HashSet<_> =
                    self.findings_of(old, Moment::Before, &mut before).into_iter().map(|it| it.message).collect();
                found.retain(|finding| !known.contains(&finding.message));
            }

            for Finding { fault, path, message } in found {
                match fault {
                    Fault::Missing(list, name) if is_service && !was_listed(put, list, &name) => {
                        violations.push(Violation::at(format!("{}{path}", put.path), message));
                    }
                    Fault::Missing(..) => warnings
                        .entry(put.id())
                        .or_default()
                        .push(format!("{path}: {message}, so this selects nothing")),
                    _ => warnings.entry(put.id()).or_default().push(format!("{path}: {message}")),
                }
            }
        }
        drop((before, after));
        self.violations.append(&mut violations);
    }

    /// A Service's new name for a model also concerns the Policies that it lists.
    fn findings_of<'p>(
        &'p self,
        object: &Object,
        moment: Moment,
        search: &mut Search<'p, Planned<'p>>,
    ) -> Vec<Finding> {
        let mut found = search.findings(object, self.team_of(object), true);
        for name in attached_names(object).filter(|_| object.kind() == Kind::Service) {
            let policy = match moment {
                Moment::Before => self.state.by_name(Kind::Policy, name).map(|stored| &stored.object),
                Moment::After => self.by_name(Kind::Policy, name),
            };
            // A Policy that changes too has the warning itself.
            let is_unchanged =
                |policy: &&Object| self.state.by_name(Kind::Policy, name).is_some_and(|it| it.object == **policy);
            let Some(policy) = policy.filter(|policy| self.may_show(policy)).filter(is_unchanged) else { continue };
            found.extend(search.missed_at(policy, object.name()).into_iter().map(|finding| Finding {
                path: "spec.authorization.policies".to_owned(),
                message: format!("in `{}` of Policy `{name}`, {}", finding.path, finding.message),
                ..finding
            }));
        }
        found
    }

    /// Whether a name that none of the readable Services has is surely missing, and finding that out is cheap enough.
    fn may_search_all_services(&self) -> bool {
        let is_costly =
            |service: &&Object| rules::service_spec(service).is_some_and(|it| llm::is_served(it) || mcp::is_served(it));
        let may_read =
            self.limited_rights().is_none_or(|it| it.may_read(Kind::Service) || self.changed_teams().is_some());
        may_read && self.list(Kind::Service).filter(is_costly).nth(COMPILED_MAX).is_none()
    }

    /// The traps and unmatched names of all that the actor may read. The plan is empty.
    pub fn stored_faults(&self, routes: &Routes) -> Vec<StoredFault> {
        let mut search = Search::new(Served::new(routes, &|service| self.may_show(service)));
        let may_read_all = self.limited_rights().is_none_or(|rights| rights.may_read(Kind::Service));

        // A team's shares are no rules.
        let rows = |kind| {
            if kind == Kind::Namespace { self.state.rows(kind).collect() } else { rows_with_rules(&self.state, kind) }
        };
        let mut failures = Vec::new();
        let mut warnings = Vec::new();
        for object in Kind::WRITTEN.into_iter().flat_map(|kind| self.among(kind, rows(kind))) {
            let object = &*object;
            if failures.len() > REPORTED_MAX || !self.may_show(object) || is_generated(object) {
                continue;
            }
            let subject = format!("{}/{}", object.kind().name().to_ascii_lowercase(), object.name());
            let fault = |text, is_unmatched| StoredFault { subject: subject.clone(), text, is_unmatched };
            let has_room = warnings.len() <= REPORTED_MAX;
            if has_room {
                warnings.extend(self.traps(object, Moment::After).into_iter().map(|trap| fault(trap, false)));
            }

            let team = self.team_of(object);
            let found =
                if may_read_all || team.is_some() { search.findings(object, team, has_room) } else { Vec::new() };
            for Finding { fault: kind, path, message } in found {
                match kind {
                    Fault::Unconfirmed => {}
                    // A share that names too much admits nobody by that.
                    Fault::Missing(..) if !path.starts_with("spec.team.") => {
                        failures.push(fault(format!("{path}: {message}"), true))
                    }
                    _ => warnings.extend(has_room.then(|| fault(format!("{path}: {message}"), false))),
                }
            }
        }

        let mut all = failures;
        all.append(&mut warnings);
        if all.len() > REPORTED_MAX {
            all.truncate(REPORTED_MAX);
            let text = format!("only the first {REPORTED_MAX} are shown; correct them, and check again");
            all.push(StoredFault { subject: "others".to_owned(), text, is_unmatched: false });
        }
        all
    }
}

/// Whether the cluster or a Kubernetes route has written it, so that nobody could correct it.
fn is_generated(object: &Object) -> bool {
    object.metadata().is_some_and(|metadata| metadata.is_system)
        || rules::service_spec(object).is_some_and(|spec| spec.route.is_some())
}

fn was_listed(put: &Put, list: List, name: &str) -> bool {
    put.old().into_iter().flat_map(conditions::of).any(|part| match part.test {
        Test::Selector(selector) => {
            selector.lists().any(|(own, names)| own == list && names.iter().any(|it| it == name))
        }
        Test::Expression(_) => false,
    })
}
