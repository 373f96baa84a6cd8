//! Warns of what reads as a restriction but admits callers, or restricts nothing. Each trap is named once, by the change that makes it.

mod caches;
mod forwarding;
pub(super) mod marks;
mod paths;

use std::{
    collections::{HashMap, HashSet},
    iter,
};

use octelium_api::{
    Kind, Object,
    core::policy::{Spec, spec::Rule},
    edition::HTTP_READ_ONLY,
    name,
};

use super::{Plan, Put, Warnings};
use crate::change::rules;

/// A condition with one of these asks who calls.
const CALLER: [&str; 7] =
    ["ctx.user", "ctx.groups", "ctx.teams", "ctx.claims", "ctx.device", "userRef", "credentialRef"];

/// Before or after the change.
#[derive(Clone, Copy)]
pub(super) enum Moment {
    Before,
    After,
}

impl Plan {
    /// The changed documents that somebody has written just now.
    pub(super) fn written_documents(&self) -> impl Iterator<Item = &Put> {
        self.changed_documents().filter(|_| !self.is_restore && !self.actor.writes_routes)
    }

    pub(super) fn warn_of_traps(&self, warnings: &mut Warnings) {
        let mut policies = HashMap::new();
        for put in self.written_documents() {
            let mut new = self.new_traps(put.old(), &put.object);
            if let Some((before, after)) = put.old().and_then(rules::service_spec).zip(rules::service_spec(&put.object))
            {
                new.extend(forwarding::side_effects(before, after));
            }
            if !new.is_empty() {
                warnings.entry(put.id()).or_default().extend(new);
            }
            if put.object.kind() == Kind::Policy && put.before.is_some() {
                policies.insert(put.object.name(), put.id());
            }
        }

        // A Policy's new rule can also be a trap at a Service that doesn't change.
        for stored in self.state.list(Kind::Service).take_while(|_| !policies.is_empty()) {
            let service = &stored.object;
            let Some(id) = attached_names(service).find_map(|name| policies.get(name)) else { continue };
            if self.get(Kind::Service, service.uid()) == Some(service) && self.may_show(service) {
                let new = self.new_traps(Some(service), service).into_iter();
                warnings
                    .entry(id.clone())
                    .or_default()
                    .extend(new.map(|trap| format!("at Service `{}`, {trap}", service.name())));
            }
        }
    }

    fn new_traps(&self, before: Option<&Object>, after: &Object) -> Vec<String> {
        let mut found = self.traps(after, Moment::After);
        if let Some(before) = before.filter(|_| !found.is_empty()) {
            let old: HashSet<_> = self.traps(before, Moment::Before).into_iter().collect();
            found.retain(|trap| !old.contains(trap));
        }
        found
    }

    pub(super) fn traps(&self, object: &Object, moment: Moment) -> Vec<String> {
        if self.only_narrows(object) {
            let warning = |policy| {
                format!(
                    "spec.authorization: the ALLOW rules of {policy} admit nobody here, since a key only narrows; give them to its User"
                )
            };
            return self.admitting_policies(object, moment).into_iter().map(warning).collect();
        }
        let service = rules::service_spec(object);
        let has_allow = service.is_some_and(|spec| spec.allow.is_some());

        let mut found = service.map(caches::leaks).unwrap_or_default();
        for (path, policy) in rules::policies(object) {
            for (index, rule) in rules::allowing(&policy) {
                found.extend(
                    self.trap_of_rule(&policy, rule, has_allow).map(|trap| format!("{path}.rules[{index}]: {trap}")),
                );
            }
        }
        if has_allow {
            for (name, policy) in self.attached(object, moment).filter(|(name, _)| *name != HTTP_READ_ONLY) {
                let traps = rules::allowing(policy).filter_map(|(_, rule)| self.trap_of_rule(policy, rule, true));
                found.extend(traps.map(|trap| format!("spec.authorization.policies: in Policy `{name}`, {trap}")));
            }
        }
        if has_read_only(object) && !self.edition().read_only_admits_nobody() {
            found.push(read_only_trap(object.kind()));
        }
        found.extend(service.into_iter().flat_map(|spec| [marks::refusals(spec), paths::detours(spec)].concat()));
        found
    }

    fn trap_of_rule(&self, policy: &Spec, rule: &Rule, is_beside_allow: bool) -> Option<String> {
        let enforcing = policy.enforcement_rules.iter().flat_map(|it| &it.condition);
        let mut texts = rule.condition.iter().chain(enforcing).flat_map(rules::texts);
        let names_callers = texts.any(|text| CALLER.iter().any(|part| text.contains(part)));
        let is_bounded = is_beside_allow && self.edition().allow_bounds_policies();

        let fault = match (names_callers, is_bounded) {
            (true, _) => "binds only the callers that it names",
            (false, true) => "is skipped if a value is missing",
            (false, false) if is_beside_allow => "admits callers that `spec.allow` doesn't list",
            (false, false) => "also admits whoever it matches",
        };
        let field = match rule {
            _ if !rule.mark.is_empty() => "mark",
            _ if rule.approval.is_some() && is_beside_allow => "approval",
            _ if !is_beside_allow || is_bounded || names_callers => return None,
            _ => return Some(format!("an ALLOW rule {fault}; to restrict, use `require` or a DENY rule")),
        };
        Some(format!(
            "an ALLOW rule with `{field}` {fault}; move it to `require`, which binds whoever gets in and admits nobody"
        ))
    }

    /// The Policies that a resource lists and the author may read, each with its name.
    pub(super) fn attached<'p>(
        &'p self,
        object: &'p Object,
        moment: Moment,
    ) -> impl Iterator<Item = (&'p str, &'p Spec)> {
        attached_names(object).filter_map(move |name| {
            let found = match moment {
                Moment::Before => &self.state.by_name(Kind::Policy, name)?.object,
                Moment::After => self.by_name(Kind::Policy, name)?,
            };
            let Object::Policy(policy) = found else { return None };
            Some((name, policy.spec.as_ref().filter(|_| self.may_show(found))?))
        })
    }
}

/// With their parents.
pub(super) fn attached_names(object: &Object) -> impl Iterator<Item = &str> {
    object
        .attached_policies()
        .iter()
        .flat_map(|own| iter::successors(Some(own.as_str()), |&it| name::parent_policy(it)))
}

pub(super) fn has_read_only(object: &Object) -> bool {
    attached_names(object).any(|name| name == HTTP_READ_ONLY)
}

fn read_only_trap(holder: Kind) -> String {
    let effect = match holder {
        Kind::Service => "every User read this Service",
        Kind::Namespace => "every User read its HTTP Services",
        Kind::ClusterConfig => "every User read all HTTP Services",
        _ => "its callers read all HTTP Services",
    };
    format!(
        "spec.authorization.policies: `{HTTP_READ_ONLY}` lets {effect}; `require: [{{readOnly: true}}]` only restricts"
    )
}
