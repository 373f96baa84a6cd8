//! Tells what has changed since a recorded request.

use octelium_actors::{router::Access, versions};
use octelium_api::{Kind, Object, control::Explanation, openapi};
use octelium_consensus::State;
use prost_types::Timestamp;

use super::{Case, Recorded, rights::Censor, rules};

impl Case {
    /// Returns whether the Service is known to be as it was.
    pub(super) fn add_changes(&self, record: &Recorded, all: &mut Explanation, censor: &mut Censor<'_>) -> bool {
        let Some(route) = &self.route else {
            all.changes.extend((!all.service.is_empty()).then(|| "the Service is gone".to_owned()));
            return false;
        };
        let Some(then) = record.versions() else {
            all.notes.extend(
                (!all.service.is_empty())
                    .then(|| "The record doesn't tell whether rules have changed since.".to_owned()),
            );
            return false;
        };
        let [mut rules, service, mut user, mut session] =
            versions::differences(then, versions::of(route, self.session.as_deref()));
        if !all.user.is_empty() && self.session.is_none() {
            // Without a caller, only the Service can be compared.
            (rules, user, session) = (None, (route.access == Access::Session).then_some("the User is gone"), None);
        } else if !all.user.is_empty() && self.lost.is_some() {
            // Its policies are in the digest of the rules, and can't be compared any more.
            session = Some("the Session is gone, with any Policies and scopes of its own");
        }
        let changed = if rules.is_some() { self.changed_policies(record, censor) } else { Vec::new() };
        let rules =
            rules.map(
                |rules| if changed.is_empty() { rules.to_owned() } else { format!("{rules} ({})", changed.join(", ")) },
            );
        let document = document_of(&self.state, &route.reference.name);
        let document =
            document.filter(|name| self.is_newer(Kind::Config, name, record)).map(|_| "the OpenAPI document");
        let others = [service, document, user, session].into_iter().flatten().map(str::to_owned);
        all.changes = rules.into_iter().chain(others).collect();
        all.is_unchanged = all.changes.is_empty();
        service.is_none()
    }

    /// The Policies that apply now, and were written after the request began.
    fn changed_policies(&self, record: &Recorded, censor: &mut Censor<'_>) -> Vec<String> {
        let is_newer = |name: &&str| self.is_newer(Kind::Policy, name, record);
        let names = self.with_context(|_, policies, _| {
            let owners = policies.iter().filter_map(|policy| rules::owner(policy.origin()));
            let names = owners.filter(|(kind, _)| *kind == "Policy").map(|(_, name)| name).filter(is_newer);
            names
                .filter(|name| censor.shows_named("Policy", name))
                .take(10)
                .map(|name| format!("Policy `{name}`"))
                .collect::<Vec<_>>()
        });
        names.unwrap_or_default()
    }

    /// Whether there is such a resource, and it was written after the request began.
    fn is_newer(&self, kind: Kind, name: &str, record: &Recorded) -> bool {
        let began = Timestamp::from(record.time());
        let metadata = self.state.by_name(kind, name).and_then(|stored| stored.object.metadata());
        let written = metadata.and_then(|metadata| metadata.updated_at.or(metadata.created_at));
        written.is_some_and(|at| (at.seconds, at.nanos) > (began.seconds, began.nanos))
    }
}

/// The name of the Config that has a Service's OpenAPI document.
pub(crate) fn document_of<'s>(state: &'s State, service: &str) -> Option<&'s str> {
    let Object::Service(service) = &state.by_name(Kind::Service, service)?.object else { return None };
    Some(&openapi::block(service.spec.as_ref()?)?.from_config)
}
