//! How the node reaches other hosts: at the addresses of the setting `resolve`, through the forward proxy, or directly.

use std::{
    collections::HashMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use octelium_tunnel::proxy::{Proxy, is_exempt};

/// What a proxy would look for in its own network, or not find at all.
const ALWAYS_DIRECT: &str = ".svc,.cluster.local,169.254.0.0/16,fe80::/10";

/// The node's settings for outgoing connections.
#[derive(Debug, Clone, Default)]
pub struct Egress {
    /// Addresses of names that aren't looked up: `host` or `host:port` → addresses, the preferred one first.
    pub resolve: Arc<HashMap<String, Vec<SocketAddr>>>,
    /// The setting `forwardProxy`.
    pub proxy: Option<Arc<Proxy>>,
    /// The hosts that are reached without it, as in `NO_PROXY`.
    pub no_proxy: Arc<str>,
}

impl Egress {
    /// The addresses that `resolve` has for a server.
    pub fn addresses(&self, host: &str, port: u16) -> Option<&[SocketAddr]> {
        self.resolve.get(&format!("{host}:{port}")).or_else(|| self.resolve.get(host)).map(Vec::as_slice)
    }

    /// The proxy on the way to a server.
    #[inline]
    pub fn proxy_to(&self, host: &str, port: u16) -> Option<&Proxy> {
        self.proxy.as_deref().filter(|_| !self.is_direct(host, port))
    }

    fn is_direct(&self, host: &str, port: u16) -> bool {
        let is_short_name = !host.contains('.') && host.parse::<IpAddr>().is_err();
        is_short_name
            || [ALWAYS_DIRECT, &self.no_proxy].iter().any(|list| is_exempt(list, host, port))
            || self.addresses(host, port).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_far_hosts_are_reached_through_the_proxy() {
        let egress = Egress {
            resolve: Arc::new([("pinned.test".to_owned(), Vec::new())].into()),
            proxy: Some(Proxy::named("http://proxy.test", "").unwrap().into()),
            no_proxy: "corp.test,192.0.2.0/24".into(),
        };
        for host in
            ["127.0.0.1", "db", "a.b.svc", "a.b.svc.cluster.local", "wiki.corp.test", "192.0.2.1", "pinned.test"]
        {
            assert!(egress.proxy_to(host, 443).is_none(), "{host}");
        }
        for host in ["example.test", "198.51.100.1", "2001:db8::1"] {
            assert!(egress.proxy_to(host, 443).is_some(), "{host}");
        }
    }
}
