//! Takes the callers' ports at the start, before anything listens on them.

use std::net::SocketAddr;

use anyhow::{Context, Result};

use super::{
    accept::{Bound, bind_all, listen},
    worker::ListenSocket,
};
use crate::{
    config::{Config, Listen},
    system::handover,
};

/// A worker's socket that is bound, but to which callers can't connect yet, unless the node has restarted.
pub struct BoundSocket {
    bound: Bound,
    listen: Listen,
}

impl BoundSocket {
    pub fn open(self) -> std::io::Result<ListenSocket> {
        Ok(ListenSocket { listener: listen(self.bound.socket)?, accepted: self.bound.accepted, listen: self.listen })
    }
}

/// One set of sockets for each worker, all on the same addresses.
pub fn addresses(config: &Config) -> Result<(Vec<Listen>, Vec<Vec<BoundSocket>>)> {
    let mut addresses = Vec::new();
    let mut sockets: Vec<Vec<BoundSocket>> = (0..config.workers).map(|_| Vec::new()).collect();
    for (index, listen) in config.listen.iter().enumerate() {
        let name = listen.to_string();
        let namesakes = config.listen[..index].iter().filter(|other| other.to_string() == name).count();
        let setting = format!("listen {name} {namesakes}");
        let address = handover::resolve(&setting, listen.address);
        let all = bind_all(address, config.workers).map_err(|error| unavailable(address, error))?;
        let address = all[0].socket.local_addr()?.as_socket().context("a TCP socket has an address")?;
        handover::note(&setting, address);
        for (index, bound) in all.into_iter().enumerate() {
            sockets[index % config.workers].push(BoundSocket { bound, listen: listen.clone() });
        }
        addresses.push(Listen { address, ..listen.clone() });
    }
    Ok((addresses, sockets))
}

/// Why nobody can listen there, and what helps.
fn unavailable(address: SocketAddr, error: std::io::Error) -> anyhow::Error {
    let is_privileged = error.kind() == std::io::ErrorKind::PermissionDenied && address.port() < 1024;
    let help = if is_privileged {
        ": ports below 1024 need CAP_NET_BIND_SERVICE, which `setcap cap_net_bind_service=+ep` gives the program, or \
         `AmbientCapabilities=CAP_NET_BIND_SERVICE` its unit"
    } else {
        ""
    };
    anyhow::Error::new(error).context(format!("listening on {address}{help}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_may_not_have_a_port_is_told_what_helps() {
        let denied = |port| {
            let error = std::io::Error::from(std::io::ErrorKind::PermissionDenied);
            format!("{:#}", unavailable(([0, 0, 0, 0], port).into(), error))
        };
        assert!(denied(443).starts_with("listening on 0.0.0.0:443: ports below 1024 need CAP_NET_BIND_SERVICE"));
        assert_eq!(denied(8443), "listening on 0.0.0.0:8443: permission denied");
    }
}
