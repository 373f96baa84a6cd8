//! Requests at Gateways and Ingresses: which route takes a sample, and how its Kubernetes object is named.

use std::sync::Arc;

use http::Method;
use octelium_actors::router::{Located, Port, Route};
use octelium_api::{
    control::{Explanation, SampleRequest},
    kubernetes, origin, route,
};
use octelium_http::{Code, Headers};

use super::{
    Case, Recorded, World,
    sample::{self, Url},
};

/// Stands for any name, or for the labels of a wildcard.
const ANY: &str = "any";

impl World {
    /// The Service that decides about a sample at a Gateway, and its route's object. `url` gets the host and the scheme that it lacks.
    pub(super) fn locate_route(&self, url: &mut Url<'_>, sample: &SampleRequest) -> Option<(&Arc<Route>, String)> {
        let named = self.routes.routed.get(&url.host).filter(|_| url.is_https.is_none());
        let own = named.and_then(|named| self.entrance(named));
        if let Some((port, host)) = &own {
            url.is_https = Some(port.is_tls);
            url.authority = format!("{host}:{}", port.port);
            url.host.clone_from(host);
        }
        let has_body = !(sample.body.is_empty() && sample.model.is_empty() && sample.tool.is_empty());
        let given = Method::from_bytes(sample.method.to_ascii_uppercase().as_bytes());
        let method = given.unwrap_or(if has_body { Method::POST } else { Method::GET });
        let lines = sample::headers(&sample.headers).ok()?;
        let headers: Headers = lines.iter().map(|(name, value)| (name, value)).collect();
        let dialled = origin::split_port(&url.authority)?.1;
        let mut schemes = [true, false].into_iter().filter(|is_tls| url.is_https.is_none_or(|given| given == *is_tls));
        let (port, found, deciding) = schemes.find_map(|is_tls| {
            let port = dialled.unwrap_or(if is_tls { 443 } else { 80 });
            let request =
                Located { host: &url.host, port, is_tls, method: &method, target: url.target, headers: &headers };
            let is_wanted = |port: &Port| own.as_ref().is_none_or(|(own, _)| own.local_port == port.local_port);
            self.routes.locate(&request).into_iter().find(|(port, ..)| is_wanted(port))
        })?;
        url.is_https = Some(port.is_tls);
        let owner = kubernetes::route_owner(&found.route.service.stored().object).unwrap_or_default();
        Some((deciding, with_rule(owner, Some(found.rule().index.into()))))
    }

    /// A port and a host at which a route serves. One with TLS comes first, since the others may only redirect.
    fn entrance(&self, service: &Route) -> Option<(&Port, String)> {
        let written = route::of(&service.service.stored().object)?;
        let served = self.routes.ports.iter().filter_map(|port| {
            let parent = written.parents.iter().find(|parent| parent.service == port.service.reference.name)?;
            let listener = port.listeners.iter().find(|it| parent.listeners.iter().any(|name| **name == *it.name))?;
            Some((&**port, &*listener.hostname))
        });
        let (port, listener) = served.min_by_key(|(port, _)| !port.is_tls)?;
        let is_served = |name: &&str| listener.strip_prefix('*').map_or(listener.is_empty(), |end| name.ends_with(end));
        let of_team = service.confinement.iter().flat_map(|it| &it.team().spec.hostnames);
        let mut names = written.hostnames.iter().chain(of_team).map(String::as_str);
        let name = names.find(is_served).unwrap_or(listener);
        Some((port, if name.is_empty() { format!("{ANY}.invalid") } else { name.replace('*', ANY) }))
    }
}

fn with_rule(owner: String, rule: Option<u64>) -> String {
    match rule {
        Some(index) => format!("{owner}, rules[{index}]"),
        None => owner,
    }
}

impl Recorded {
    /// See [`Explanation::kubernetes_object`].
    pub(super) fn kubernetes_object(&self) -> String {
        let (kind, object) = (self.text("/kubernetes/kind"), self.text("/kubernetes/object"));
        let owner = if kind.is_empty() { String::new() } else { format!("{kind} {object}") };
        with_rule(owner, self.at("/kubernetes/rule").as_u64())
    }
}

impl Case {
    /// Points the advice at the Kubernetes object, since its Service can't be edited.
    pub(super) fn advise_on_route(&self, all: &mut Explanation) {
        let Some((kind, object)) = all.kubernetes_object.split(',').next().and_then(|owner| owner.split_once(' '))
        else {
            return;
        };
        let describe = match object.split_once('/') {
            Some((namespace, name)) => format!("`kubectl describe {kind} {name} -n {namespace}`"),
            None => format!("`kubectl describe {kind} {object}`"),
        };
        if all.code == Code::RouteInvalid.text() {
            all.advice = format!("Correct what the detail names. The route's status may say more: {describe}.");
        } else if all.code == Code::RouteUnknown.text() {
            all.advice = format!("If it should pass, add a route for it, or see which ones are attached: {describe}.");
        } else if self.route.as_ref().is_some_and(|it| route::is_service(&it.service.stored().object)) {
            let edit = format!("`octeliumctl edit service {}`", all.service);
            all.advice = all.advice.replace(&edit, &format!("see {describe}"));
        }
    }
}
