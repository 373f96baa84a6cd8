//! The real `octelium connect`: it logs in, serves an upstream, publishes a Service, leaves and logs out.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::{task::spawn_blocking, time::sleep};

use super::{
    caller::{Caller, Callers},
    http::FILLER,
};
use crate::{client::Target, gateways::free};

const PAUSE: Duration = Duration::from_millis(100);

pub fn start(callers: &mut Callers) {
    callers.add("tunnels: over WireGuard", 13_000, async |caller| stay(caller, 0).await);
    callers.add("tunnels: over TLS", 13_000, async |caller| stay(caller, 1).await);
}

async fn stay(caller: &mut Caller, transport: usize) -> Result<()> {
    let client = caller.soak.tunnels[transport].at(&caller.member().node);
    let home = tempfile::tempdir()?;
    let (published, served) = (Target { address: free()?, tls: None }, caller.soak.get(client.user, ""));
    let homedir = home.path().display().to_string();
    let mut process = client.start_in(&homedir, &["--publish", &format!("open:{}", published.address)])?;
    // The requests to its upstream are relayed by another node.
    let connected = caller.node;
    caller.move_on();
    // Until the client has connected, the Service has no upstream and the port is closed.
    let mut inward = loop {
        ensure!(process.is_running(), "the client has ended");
        let response = caller.send(&served).await?;
        if response.status != 200 {
            response.expect(502, "UPSTREAM_DISCONNECTED")?;
        } else if let Ok(connection) = published.connect().await {
            break connection;
        }
        sleep(PAUSE).await;
    };
    for round in 0..20 {
        // The large ones fill the tunnel's windows.
        let path = if round == 0 { "/bytes/1000000" } else { "/api/users" };
        caller.expect(&served.replace("/api/users", path), 200, FILLER).await?;
        caller.soak.members[connected].owe(1);
        inward.exchange(&format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n")).await?.expect(200, FILLER)?;
        sleep(PAUSE).await;
    }
    // Every fourth client vanishes, with its connections open. The others drain.
    if caller.round % 4 == 3 {
        process.kill()?;
    }
    drop(inward);
    spawn_blocking(move || {
        drop(process);
        client.log_out(&homedir)
    })
    .await??;
    caller.node = connected;
    caller.expect(&served, 502, "UPSTREAM_DISCONNECTED").await.map(drop)
}
