//! Opens connections to what clients serve: through a tunnel of this node, or through the node that has the tunnel.

use std::{io, net::SocketAddrV4, sync::Arc};

use futures_util::{FutureExt, future::LocalBoxFuture};
use octelium_actors::sessions::{ConnectionId, Listener};
use octelium_proxy::upstream::forward::tunnel::{self, TunnelIo};
use octelium_tunnel::Stream;

use super::Tunnels;

/// The tunnels, as the request path uses them.
pub struct Dialer(pub Arc<Tunnels>);

impl Tunnels {
    /// Connects to a port in a tunnel that ends at this node.
    ///
    /// # Errors
    /// If there is no such tunnel, or the client doesn't accept the connection.
    pub async fn connect(&self, id: ConnectionId, port: u16) -> io::Result<Stream> {
        let (tunnel, address) = self.table.tunnel(id).ok_or_else(|| io::Error::other("its tunnel has ended"))?;
        tunnel.connect(SocketAddrV4::new(address, port)).await
    }
}

impl tunnel::Tunnels for Dialer {
    fn is_responsive(&self, listener: &Listener) -> bool {
        match listener.node {
            Some(node) if node == self.0.node => {
                self.0.table.tunnel(listener.connection).is_some_and(|(tunnel, _)| tunnel.is_responsive())
            }
            node => node.is_some(),
        }
    }

    fn dial<'a>(&'a self, listener: &'a Listener) -> LocalBoxFuture<'a, io::Result<Box<dyn TunnelIo>>> {
        let (tunnels, Listener { connection, port, .. }) = (&self.0, listener);
        async move {
            Ok::<Box<dyn TunnelIo>, _>(match (listener.node, &tunnels.relay) {
                (Some(node), _) if node == tunnels.node => Box::new(tunnels.connect(*connection, *port).await?),
                (Some(node), Some(relay)) => Box::new(relay.dial(node, *connection, *port).await?),
                _ => return Err(io::Error::other("its node has stopped")),
            })
        }
        .boxed_local()
    }
}
