//! The Services as tunnels need them: by their addresses, and by the Users that serve them.

use std::{collections::HashMap, net::Ipv4Addr, sync::Arc};

use octelium_api::network;

use super::{Hosts, Route};

/// See the module.
///
/// Addresses aren't stored. They follow from the names, so that all nodes agree and a client may keep one when it
/// connects to another node. Where two names lead to one address, the older Service has it.
pub struct Directory {
    by_address: HashMap<Ipv4Addr, Arc<Route>>,
    /// By the Service's uid.
    addresses: HashMap<Arc<str>, Ipv4Addr>,
    by_user: HashMap<Arc<str>, Vec<Arc<Route>>>,
}

impl Directory {
    pub(super) fn of(hosts: &Hosts) -> Self {
        let mut routes: Vec<_> = hosts.values().collect();
        routes.sort_unstable_by_key(|route| (route.service.stored().created_index, &route.reference.name));
        routes.dedup_by(|one, other| Arc::ptr_eq(one, other));
        let mut directory = Self { by_address: HashMap::new(), addresses: HashMap::new(), by_user: HashMap::new() };
        for route in routes {
            let is_free = |address: &Ipv4Addr| !directory.by_address.contains_key(address);
            if let Some(address) = network::service_addresses(&route.reference.name).find(is_free) {
                directory.by_address.insert(address, route.clone());
                directory.addresses.insert(route.uid.clone(), address);
            }
            for user in route.served_upstreams.iter().filter_map(|upstream| upstream.user.clone()) {
                let served = directory.by_user.entry(user).or_default();
                if !served.last().is_some_and(|last| Arc::ptr_eq(last, route)) {
                    served.push(route.clone());
                }
            }
        }
        directory
    }

    /// The Service at an address.
    pub fn route(&self, address: Ipv4Addr) -> Option<&Arc<Route>> {
        self.by_address.get(&address)
    }

    /// The address of a Service.
    pub fn address(&self, route: &Route) -> Option<Ipv4Addr> {
        self.addresses.get(&route.uid).copied()
    }

    /// The Services that have an upstream with this `user`, the oldest first.
    pub fn served_by(&self, user: &str) -> &[Arc<Route>] {
        self.by_user.get(user).map_or(&[], Vec::as_slice)
    }
}
