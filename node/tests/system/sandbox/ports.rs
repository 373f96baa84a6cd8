//! Loopback ports that lead into a sandbox, and names below `.localhost` that lead out of it.

use std::net::{Ipv4Addr, SocketAddr};

use octelium_node::config::Settings;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use crate::support::{
    cluster::Cluster,
    fixtures::a2a,
    sandbox::{Person, output},
    soon,
};

/// Answers two connections in the opposite order, and only once each has ended its request.
const SERVER: &str = "python3 -c '
import socket
server = socket.create_server((\"127.0.0.1\", 3000))
print(flush=True)
for connection in reversed([server.accept()[0], server.accept()[0]]):
    connection.sendall(connection.makefile(\"rb\").read().upper())
    connection.close()
input()'";

#[tokio::test]
async fn a_published_port_leads_to_a_server_inside() {
    let cluster = Cluster::start().await;
    let Some(person) = Person::at(&cluster, &cluster.api.caller("ann").await) else { return };
    let mut child = person.sandbox(&["--publish=0:3000", "--publish=0:3001"], SERVER).spawn().unwrap();

    let mut notes = BufReader::new(child.stderr.take().unwrap()).lines();
    let mut addresses: Vec<SocketAddr> = Vec::new();
    while addresses.len() < 2 {
        let line = soon("the ports", notes.next_line()).await.unwrap().unwrap();
        addresses.extend(line.split(' ').flat_map(str::parse::<SocketAddr>));
    }
    assert_eq!(addresses[0].ip(), Ipv4Addr::LOCALHOST);
    soon("the server", child.stdout.as_mut().unwrap().read_u8()).await.unwrap();

    let call = async |address: SocketAddr, text: &str| {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(text.as_bytes()).await?;
        stream.shutdown().await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.map(|_| response)
    };
    assert_eq!(soon("a closed port", call(addresses[1], "")).await.unwrap_or_default(), "");
    let both = soon("responses", async { tokio::try_join!(call(addresses[0], "a"), call(addresses[0], "b")) }).await;
    assert_eq!(both.unwrap(), ("A".to_owned(), "B".to_owned()));

    let taken = addresses[0].port().to_string();
    for (port, reason) in
        [(taken.as_str(), "cannot publish"), ("127.0.0.2:80:80", "always 127.0.0.1"), ("0", "expected")]
    {
        let run = person.run(&["--publish", port], "echo ran").await;
        assert!(run.out.is_empty() && run.errors.contains(reason), "{run:?}");
    }

    child.stdin.take().unwrap().write_all(b"\n").await.unwrap();
    assert!(soon("the end", child.wait()).await.unwrap().success());
}

#[tokio::test]
async fn the_url_in_an_agents_card_is_reachable_below_localhost() {
    let domain = "octelium.localhost";
    let public_url = Some(format!("https://{domain}:8443"));
    let cluster = Cluster::with(Settings { domain: Some(domain.into()), public_url, ..Settings::default() }).await;
    let agent = a2a::agent().await;
    cluster.api.apply(&[a2a::service("travel", &agent.url(), json!({}))]).await;
    let Some(person) = Person::at(&cluster, &cluster.api.caller("ann").await) else { return };

    // curl resolves such names itself, and Python asks the system.
    let script = r#"set -e; card=.well-known/agent-card.json
        url=$(curl -fsS $GW_SERVICE_TRAVEL/$card | grep -o 'https://[^"]*' | head -1); echo $url
        curl -fsS $url$card | grep -o Travel
        python3 -c 'import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1]).status)' $url$card
        curl -s -o /dev/null -w '%{http_code}' -H 'Host: octelium-api.octelium.localhost:8443' $url"#;
    let run = output(person.sandbox(&["--service=travel"], script).env("OCTELIUM_DOMAIN", domain)).await;
    assert_eq!(run.ok(), "https://travel.octelium.localhost:8443/\nTravel\n200\n403");
}
