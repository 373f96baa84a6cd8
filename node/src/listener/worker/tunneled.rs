//! A worker's part of tunnels: it receives their datagrams, and serves what arrives through them.

use std::{cell::OnceCell, rc::Rc};

use octelium_proxy::{Connection, exchange::Peer};
use tokio::task::spawn_local;

use super::{ConnectionGuard, Rewind, Server, serve_plain};
use crate::tunnel::{Work, WorkerPart, host::Private};

pub(super) async fn serve(server: Rc<Server>, WorkerPart { socket, mut work }: WorkerPart) {
    let receiving = async {
        if let (Some(endpoint), Some(socket)) = (&server.parts.tunnels.endpoint, socket)
            && let Err(error) = endpoint.receive(socket).await
        {
            tracing::error!(%error, "a worker can't receive WireGuard any more");
        }
    };
    let working = async {
        while let Some(work) = work.recv().await {
            let tunnels = server.parts.tunnels.clone();
            match work {
                Work::Private(private) => serve_or_refuse(&server, private),
                Work::Dns(asked) => drop(spawn_local(async move { tunnels.dns.serve(asked).await })),
                Work::Relayed(relayed) => drop(spawn_local(async move {
                    if let Err(error) = relayed.serve(&tunnels).await {
                        tracing::debug!(%error, "a relayed connection ended early");
                    }
                })),
            }
        }
    };
    tokio::join!(receiving, working);
}

/// Serves a client's connection to a Service like any other. A client is never a trusted proxy, whatever its address.
fn serve_or_refuse(server: &Rc<Server>, Private { stream, address, peer }: Private) {
    let permit = match server.admit(Some(address.into()), false) {
        Ok((permit, _)) => Rc::new(permit),
        Err(why) => return server.refuse(address.into(), why),
    };
    let (ip, tunnel) = (address.to_string().into(), Some(Box::new(peer)));
    let handler = Connection {
        proxy: server.proxy.clone(),
        peer: Rc::new(Peer { ip, is_tls: false, is_https: false, tls_name: OnceCell::new(), tunnel }),
        permit: permit.clone(),
        trusted_proxy: None,
    };
    let guard = ConnectionGuard::new(server);
    let task = spawn_local(async move {
        serve_plain(&guard.0, Rewind::new(Box::new(stream)), &handler).await;
        drop(guard);
    });
    permit.set_task(task.abort_handle());
}
