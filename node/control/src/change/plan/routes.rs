//! What holds for the Services that stand for Kubernetes' Gateways and routes.

use std::collections::{HashMap, HashSet};

use octelium_api::{Kind, Object, kubernetes, name::ROUTES_NAMESPACE, route, team, validate::Reference};
use octelium_consensus::state::Term;
use tonic::Code;

use super::{Plan, Put, ownership};
use crate::change::{draft::Draft, rejection::Violation};

/// A node's ports are few, and shared by all.
const TEAM_PORTS_MAX: usize = 32;

impl Plan {
    /// Why only the controller of routes may put this document. No takeover changes that.
    pub(super) fn reserved_for_routes(&self, draft: &Draft, before: Option<&Object>) -> Option<Violation> {
        let refuse = |field, message: String| Some(Violation::at(draft.path_of(field), message));
        let only = |what: &str| format!("only Kubernetes' routes write this; apply {what} there");
        match &draft.object {
            _ if self.actor.writes_routes => None,
            _ if let Some(owned) = before.and_then(|it| ownership::of_route(it, &draft.path_of("metadata.name"))) => {
                Some(owned)
            }
            object if route::of(object).is_some() => refuse("spec.route", only("an HTTPRoute or an Ingress")),
            object if route::is_service(object) => refuse("spec.listeners", only("a Gateway")),
            object if team::namespace_by_name(object.kind(), object.name()) == Some(ROUTES_NAMESPACE) => refuse(
                "metadata.name",
                format!("Namespace `{ROUTES_NAMESPACE}` has only what Kubernetes' routes write"),
            ),
            _ => None,
        }
    }

    /// Why `object` can't have this reference, if it is to something that a Gateway or route owns.
    pub(super) fn crosses_into_routes(&self, object: &Object, reference: &Reference) -> Option<String> {
        let Reference { path, kind, name } = reference;
        let is_owned = match kind {
            Kind::Secret => route::is_secret(name) && !route::may_show(object, path),
            _ => self.by_name(*kind, name).and_then(kubernetes::owner_kind).is_some(),
        };
        is_owned.then(|| format!("{kind} `{name}` belongs to Kubernetes' routes, and nothing else can use it"))
    }

    /// A port on the nodes belongs to one Service.
    pub(super) fn check_local_ports(&self, found: &mut Vec<Violation>) {
        let changed: Vec<_> =
            self.changed_documents().filter(|put| !route::listeners(&put.object).is_empty()).collect();
        if changed.is_empty() {
            return;
        }
        // Those that keep a port come first.
        let mut holders: HashMap<u32, &Object> = HashMap::new();
        for stored in self.state.with_term(Kind::Service, Term::Listeners) {
            let Some(service) = self.get(Kind::Service, stored.object.uid()) else { continue };
            holders.extend(ports(&stored.object).intersection(&ports(service)).map(|port| (*port, service)));
        }
        for Put { path, object, .. } in changed {
            let (wanted, at) = (ports(object), format!("{path}spec.listeners"));
            let is_taken = |port: &&u32| holders.get(*port).is_some_and(|holder| holder.uid() != object.uid());
            if let Some(port) = wanted.iter().find(is_taken) {
                found.push(Violation::at(at, format!("another Service has the `localPort` {port}")));
                continue;
            }
            let new: Vec<_> = wanted.into_iter().filter(|port| !holders.contains_key(port)).collect();
            if let Some(team) = self.team_of(object)
                && new.len() + holders.values().filter(|holder| team.owns(holder.name())).count() > TEAM_PORTS_MAX
            {
                let message =
                    format!("the Gateways of team `{}` would have more than {TEAM_PORTS_MAX} ports", team.name);
                found.push(Violation::coded(Code::ResourceExhausted, at, message));
                continue;
            }
            holders.extend(new.into_iter().map(|port| (port, object)));
        }
    }
}

fn ports(service: &Object) -> HashSet<u32> {
    route::listeners(service).iter().map(|listener| listener.local_port).collect()
}
