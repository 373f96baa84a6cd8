//! What one client serves: the upstreams that name its User, of the Services that it offers to serve.

use std::{
    collections::{HashMap, HashSet},
    net::Ipv4Addr,
    sync::Arc,
};

use octelium_actors::{
    router::{Route, Routes},
    sessions::{SessionEntry, scope},
};
use octelium_api::{
    core::session::status::connection::{Upstream, upstream},
    meta::{DualStackIp, ObjectReference},
    user::{
        HostedService,
        connect_response::{AddService, DeleteService, Event},
        hosted_service,
    },
};

use super::options::Options;

/// The listeners of one client.
pub(super) const SERVED_MAX: usize = 1024;
/// Ports begin here again after 65535.
const PORT_MIN: u16 = 1024;

pub(super) struct Served {
    serves_all: bool,
    offered: Vec<String>,
    address: Ipv4Addr,
    listeners: Vec<Listener>,
    next_port: u16,
    /// Whether upstreams were left out for [`SERVED_MAX`].
    is_full: bool,
}

/// The uid of a Service, and the host and port of one of its upstreams.
type Target = (Arc<str>, Arc<str>, u16);

/// A port at which the client forwards to one upstream. A changed upstream gets a new port: the client learns of the
/// change a moment later than the nodes, and mustn't hand requests for the new upstream to the old one.
struct Listener {
    /// The client's key for it: the Service's name, with the port if that is taken.
    name: String,
    port: u16,
    target: Target,
    service: ObjectReference,
    namespace: ObjectReference,
}

impl Served {
    pub(super) fn new(options: &Options, address: Ipv4Addr) -> Self {
        Self {
            serves_all: options.serves_all,
            offered: options.services.clone(),
            address,
            listeners: Vec::new(),
            next_port: options.port_start,
            is_full: false,
        }
    }

    /// Adapts to the Services as they are now. Returns what the client has to be told.
    pub(super) fn follow(&mut self, routes: &Routes, session: &SessionEntry) -> Vec<Event> {
        if !self.serves_all && self.offered.is_empty() {
            return Vec::new();
        }
        let wanted = self.wanted(routes, session);
        let mut missing: HashMap<_, _> = wanted.iter().map(|(target, route)| (target, *route)).collect();
        let gone = self.listeners.extract_if(.., |listener| missing.remove(&listener.target).is_none());
        let mut events: Vec<_> = gone.map(|gone| Event::DeleteService(DeleteService { name: gone.name })).collect();
        self.is_full = self.listeners.len() + missing.len() > SERVED_MAX;
        let added = wanted.iter().filter(|(target, _)| missing.remove(target).is_some());
        for (target, route) in added.take(SERVED_MAX - self.listeners.len()) {
            let listener = self.listener(target.clone(), route);
            events.push(Event::AddService(AddService { service: Some(self.describe(&listener)) }));
            self.listeners.push(listener);
        }
        events
    }

    fn wanted<'a>(&self, routes: &'a Routes, session: &SessionEntry) -> Vec<(Target, &'a Route)> {
        let user = session.user.reference.name.as_str();
        let services = routes.directory().served_by(user).iter().filter(|route| {
            let name = &route.reference.name;
            (self.serves_all || self.offered.contains(name)) && scope::reaches(&session.scopes, name, None)
        });
        let upstreams = services.flat_map(|route| {
            let own = route.served_upstreams.iter().filter(move |upstream| upstream.user.as_deref() == Some(user));
            own.map(move |upstream| ((route.uid.clone(), upstream.host.clone(), upstream.port), &**route))
        });
        upstreams.collect()
    }

    fn listener(&mut self, target: Target, route: &Route) -> Listener {
        // There are more ports than listeners.
        let port = loop {
            let port = self.next_port;
            self.next_port = port.checked_add(1).unwrap_or(PORT_MIN);
            if self.listeners.iter().all(|listener| listener.port != port) {
                break port;
            }
        };
        let mut name = route.reference.name.clone();
        if self.listeners.iter().any(|listener| listener.name == name) {
            name = format!("{name}:{port}");
        }
        let lasting = |to: &ObjectReference| ObjectReference { resource_version: String::new(), ..to.clone() };
        Listener { name, port, target, service: lasting(&route.reference), namespace: lasting(&route.namespace) }
    }

    /// The listeners, for the client.
    pub(super) fn hosted(&self) -> Vec<HostedService> {
        self.listeners.iter().map(|listener| self.describe(listener)).collect()
    }

    fn describe(&self, Listener { name, port, target: (_, host, to), .. }: &Listener) -> HostedService {
        HostedService {
            name: name.clone(),
            port: (*port).into(),
            l4_type: hosted_service::L4Type::Tcp.into(),
            upstream: Some(hosted_service::Upstream { host: host.to_string(), port: (*to).into() }),
            address: Some(DualStackIp { ipv4: self.address.to_string(), ..DualStackIp::default() }),
            mode: hosted_service::Mode::Default.into(),
        }
    }

    /// The listeners, for the Session's status.
    pub(super) fn upstreams(&self) -> Vec<Upstream> {
        let describe = |Listener { port, target: (_, host, to), service, namespace, .. }: &Listener| Upstream {
            port: (*port).into(),
            l4_type: upstream::L4Type::Tcp.into(),
            service_ref: Some(service.clone()),
            namespace_ref: Some(namespace.clone()),
            backend: Some(upstream::Backend { host: host.to_string(), port: (*to).into() }),
            mode: upstream::Mode::Default.into(),
        };
        self.listeners.iter().map(describe).collect()
    }

    /// Sentences about what the client offers and doesn't serve. They don't tell whether a Service exists.
    pub(super) fn warnings(&self, session: &SessionEntry) -> impl Iterator<Item = String> {
        let served: HashSet<_> = self.listeners.iter().map(|listener| &listener.service.name).collect();
        let user = &session.user.reference.name;
        let scopes = if session.scopes.is_empty() { "" } else { ", and this Session's scopes must reach it" };
        let unserved = self.offered.iter().filter(move |name| !served.contains(name));
        let unserved = unserved
            .map(move |name| format!("Service {name} is not served yet: it needs `upstream.user: {user}`{scopes}"));
        let nothing = (self.serves_all && self.listeners.is_empty())
            .then(|| format!("nothing is served yet: a Service needs `upstream.user: {user}`{scopes}"));
        let full = self.is_full.then(|| format!("only the first {SERVED_MAX} upstreams are served"));
        unserved.chain(nothing).chain(full)
    }
}
