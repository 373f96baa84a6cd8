//! A worker's part of tunnels: it receives their datagrams, and serves what arrives through them.

use std::{cell::OnceCell, future::pending, rc::Rc, sync::Arc, time::Duration};

use octelium_actors::sessions::Listener;
use octelium_consensus::spawn::spawn_local;
use octelium_http1::{Drain, IN_FLIGHT_GRACE};
use octelium_proxy::{Connection, exchange::Peer};
use tokio::time::{Instant, sleep, timeout};

use super::{ConnectionGuard, Rewind, Server, serve_plain};
use crate::tunnel::{Work, WorkerPart, host::Private};

/// How often the pools are searched for connections into tunnels that drain: soon after a tunnel has changed, and otherwise.
const RETIRE_EVERY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// How long "soon" is.
const RETIRE_FOR: Duration = Duration::from_secs(30);
/// How long a connection that is opened in a draining tunnel has for its request to arrive.
const ARRIVAL: Duration = Duration::from_secs(1);

pub(super) async fn serve(server: Rc<Server>, WorkerPart { socket, mut work, mut is_stopping }: WorkerPart) {
    // Any worker may get a tunnel's datagrams and connections, so all of them stay while one drains.
    let staying = async {
        is_stopping.wait_for(|is_stopping| *is_stopping).await.ok(); // the worker holds the sender
        let _guard = ConnectionGuard::new(&server);
        drop(is_stopping);
        server.parts.tunnels.table.stopped().await;
    };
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
                Work::Relayed(relayed) => {
                    // Only the other node knows what it carries, which may be a model call.
                    let hold = server.proxy.in_flight.hold();
                    spawn_local(async move {
                        if let Err(error) = relayed.serve(async |id, port| tunnels.connect(id, port).await).await {
                            tracing::debug!(%error, "a relayed connection ended early");
                        }
                        drop(hold);
                    });
                }
            }
        }
    };
    tokio::join!(receiving, working, staying, retire(&server));
}

/// Closes pooled connections to listeners that get no more requests, as they become idle. A tunnel drains until then.
async fn retire(server: &Server) {
    let (sessions, forwarder) = (&server.parts.views.sessions, &server.proxy.forwarder);
    let (mut published, mut known) = (sessions.follow(), Arc::clone(&sessions.connections()));
    let (mut soon_until, mut due) = (Instant::now(), Instant::now());
    loop {
        let (connections, now) = (Arc::clone(&sessions.connections()), Instant::now());
        if !Arc::ptr_eq(&connections, &known) {
            (known, soon_until) = (connections, now + RETIRE_FOR);
        }
        if now < soon_until || now >= due {
            due = now + RETIRE_EVERY.1;
            forwarder.pool.retain(|key| !Listener::is_retired(key, sessions));
            forwarder.http2.retain(|key| !Listener::is_retired(key, sessions));
        }
        sleep(RETIRE_EVERY.0).await;
        if now >= soon_until {
            timeout(RETIRE_EVERY.1, published.changed()).await.ok();
        }
    }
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
        peer: Rc::new(Peer {
            ip,
            is_tls: false,
            is_https: false,
            tls_name: OnceCell::new(),
            certificate: OnceCell::new(),
            tunnel,
            service_host: None,
            is_redirected: false,
            local_port: None,
            port_terms: 0,
        }),
        permit: permit.clone(),
        trusted_proxy: None,
    };
    let guard = ConnectionGuard::new(server);
    let task = spawn_local(async move {
        // It drains with its tunnel, which also does when the node stops.
        let (drain, mut is_draining) = (Drain::new(), stream.draining());
        let draining = async {
            let grace = if *is_draining.borrow() { ARRIVAL } else { IN_FLIGHT_GRACE };
            is_draining.wait_for(|is_draining| *is_draining).await.ok(); // the stream holds the sender
            drain.announce();
            sleep(grace).await;
            drain.fire();
            pending().await
        };
        tokio::select! {
            biased;
            () = draining => {}
            () = serve_plain(&guard.0, Rewind::new(Box::new(stream)), &handler, &drain) => {}
        }
        drop(guard);
    });
    permit.set_task(task.abort_handle());
}
