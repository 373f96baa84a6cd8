//! Services as a client reaches them inside its tunnel.

use std::{
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    time::{Duration, Instant},
};

use octelium_api::{
    auth::AuthenticateWithAuthenticationTokenRequest, control::SetLockRequest, duration, meta::ObjectReference,
};
use octelium_node::config::Settings;
use octelium_tunnel::dns::{Answer, Query, ask_address};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
};

use super::raw::{NAME_SERVER, open, serving_all};
use crate::{
    fixtures::{
        streams::{until_received, upgrade, websocket_echo},
        tunnels::{of_clients, program::Machine, served},
    },
    ports::free,
    support::{
        api::by_name,
        cluster::Cluster,
        http::{Connection, get, post},
        llm::person,
        manifest::{merge, only, resource, rule, service},
        until,
        upstream::{Upstream, answer},
    },
};

fn private(name: &str, url: &str, mut more: Value) -> Value {
    merge(&mut more, json!({ "isPublic": false }));
    service(name, url, more)
}

#[tokio::test]
async fn a_published_service_is_called_as_the_tunnels_user_whatever_the_request_claims() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| {
        answer("200 OK", &[("Location", &format!("http://{}/next", seen.header("host").unwrap()))], &seen.body)
    })
    .await;
    let Some(machine) = Machine::of(&cluster, "alice").await else { return };
    let rules = [
        rule("ALLOW", "ctx.user.metadata.name == 'alice' && ctx.request.http.path != '/admin'"),
        rule("ALLOW", "ctx.user.metadata.name == 'admin'"),
        rule("ALLOW", "ctx.request.http.host == 'open.local'"),
        rule("ALLOW", "ctx.request.http.headers['host'] == 'open.local:80'"),
    ];
    let namespace = resource("Namespace", "payments", json!({}));
    let open = service("open", "http://127.0.0.1:9", json!({}));
    cluster.api.apply(&[namespace, open, private("orders.payments", &upstream.url(), only(&rules))]).await;
    let admin = cluster.api.login("admin", of_clients(), &[]).await.access;

    let local = free();
    let _client = machine.connect(&["--publish", &format!("orders.payments:{}", local.port())]).await;
    let (mut connection, host) = (Connection::plain(local).await, format!("localhost:{}", local.port()));
    let body = vec![7; 1 << 20];
    let answer = connection.call(&post(&host, "/orders", &body)).await;
    assert!(answer.body == body);
    assert_eq!(answer.header("location"), Some(&*format!("http://{host}/next")));

    for call in [
        get(&host, "/admin").token(&admin),
        get(&host, "/admin").header("X-Octelium-Auth", &admin),
        get("open.local:80", "/admin"),
        get("orders.payments.local", "/admin"),
    ] {
        let refused = connection.call(&call).await;
        assert_eq!(refused.short(), (403, "DENIED"), "{call:?}");
        let record = cluster.record_of(&refused).await;
        let common = &record["entry"]["common"];
        assert_eq!([&common["userRef"]["name"], &common["serviceRef"]["name"]], ["alice", "orders.payments"]);
        assert!(record["clientAddress"].as_str().unwrap().starts_with("100."));
    }
    for name in ["open", "octelium.test", "octelium-api", "rebound.example:8080"] {
        assert_eq!(connection.call(&get(name, "/")).await.short(), (421, "MISDIRECTED"), "{name}");
    }
    assert_eq!(connection.call(&get(&host, "/").token("forged")).await.status, 200);
    assert_eq!(upstream.seen().len(), 2);
}

#[tokio::test]
async fn a_token_keeps_its_duties_at_an_anonymous_route_inside_a_tunnel() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let Some(machine) = Machine::of(&cluster, "alice").await else { return };
    let routes = json!([{ "path": "/hook", "isAnonymous": true }]);
    let more = json!({ "routes": routes, "require": [{ "marked": ["private"], "approval": {} }] });
    let hr = service("hr", &upstream.url(), json!({ "require": [{ "mark": "private" }] }));
    cluster.api.apply(&[hr, service("shop", &upstream.url(), more)]).await;
    let task = cluster.api.task(&person(&cluster.api, "ann", &[]).await, json!({})).await;
    assert_eq!(cluster.call(&get("hr", "/").token(&task.token)).await.status, 200);

    let local = free();
    let _client = machine.connect(&["--publish", &format!("shop:{local}")]).await;
    let mut connection = Connection::plain(local).await;
    assert_eq!(connection.call(&get("localhost:1", "/hook")).await.status, 200);
    assert_eq!(connection.call(&get("localhost:1", "/hook").token(&task.token)).await.code(), "APPROVAL_REQUIRED");
}

#[tokio::test]
async fn a_preserved_host_is_the_one_that_the_caller_used() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| {
        answer("302 Found", &[("Location", &format!("http://{}/next", seen.header("host").unwrap()))], "")
    })
    .await;
    let Some(machine) = Machine::of(&cluster, "alice").await else { return };
    let local = free();
    let header = json!({ "host": { "preserve": true }, "forwardedMode": "OBFUSCATE" });
    cluster.api.apply(&[service("web", &upstream.url(), json!({ "config": { "http": { "header": header } } }))]).await;
    let _client = machine.connect(&["--publish", &format!("web:{local}")]).await;
    let mut connection = Connection::plain(local).await;
    let own = ["localhost", "app.localhost", "127.0.0.1", "[::1]", "web", "web.default.local.octelium.test"];
    // These could be other virtual hosts of the upstream.
    let others = ["admin.internal", "web.internal", "admin"].map(|name| (name, "web.octelium.test"));
    for (used, passed) in own.map(|name| (name, name)).into_iter().chain(others) {
        let answer = connection.call(&get(&format!("{used}:8080"), "/")).await;
        assert_eq!(answer.header("location"), Some(&*format!("http://{used}:8080/next")));
        let seen = upstream.only();
        assert_eq!([seen.header("host"), seen.header("x-forwarded-host")], [Some(&*format!("{passed}:8080")); 2]);
    }
}

#[tokio::test]
async fn one_client_reaches_what_another_serves_until_its_session_is_locked() {
    let cluster = Cluster::start().await;
    let Some(host) = Machine::of(&cluster, "host").await else { return };
    let alice = Machine::of(&cluster, "alice").await.unwrap();
    let for_all = json!({ "isPublic": false, "isAnonymous": false, "authorization": { "policies": ["allow-all"] } });
    cluster.api.apply(&[served("chat", &websocket_echo().await, for_all)]).await;
    let local = free();
    let _serving = host.connect(&["--serve", "chat"]).await;
    let calling = alice.connect(&["-p", &format!("chat:{local}")]).await;

    let mut socket = Connection::plain(local).await;
    socket.send(upgrade("localhost:1", "/").bytes()).await;
    until_received(&mut socket, "\r\n\r\n").await;
    socket.send("a frame").await;
    until_received(&mut socket, "a frame").await;

    let status: Value = serde_json::from_str(&alice.run(&["status", "-o", "json"]).await.1).unwrap();
    let name = status["session"]["metadata"]["name"].as_str().unwrap().to_owned();
    let r#ref = Some(ObjectReference { name, ..ObjectReference::default() });
    cluster.api.control().set_lock(SetLockRequest { kind: "Session".into(), r#ref, is_locked: true }).await.unwrap();
    socket.rest().await;
    assert_ne!(calling.ended().await.0, 0);
}

/// It takes a minute, which is the shortest life of a token.
#[tokio::test]
async fn a_tunnel_outlives_its_access_token_and_its_requests_do_not() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let login = cluster.api.login("alice", of_clients(), &[]).await;
    let mut more = only(&[rule("ALLOW", "ctx.user.metadata.name == 'alice'")]);
    merge(&mut more, json!({ "port": 80 }));
    cluster.api.apply(&[private("web", &upstream.url(), more)]).await;
    let request = AuthenticateWithAuthenticationTokenRequest {
        authentication_token: login.shown,
        session_duration: Some(duration::from_std(Duration::from_secs(60))),
        ..Default::default()
    };
    let session = cluster.api.auth().authenticate_with_authentication_token(request).await.unwrap().into_inner();
    let mut longer = cluster.api.session_of(&cluster, &session.access_token).await;
    longer.spec.as_mut().unwrap().expires_at.as_mut().unwrap().seconds += 3600;
    cluster.api.core().update_session(longer).await.unwrap();
    let mut client = open(&cluster.api.with(&session.access_token), serving_all()).await.unwrap().carry();
    let address = SocketAddrV4::new(client.ask("web.local.octelium.test").await.1.unwrap(), 80);
    let status = async || {
        let (mut stream, mut line) = (client.tunnel.connect(address).await.unwrap(), [0; 12]);
        stream.write_all(&get("localhost:80", "/").bytes()).await.unwrap();
        stream.read_exact(&mut line).await.unwrap();
        String::from_utf8_lossy(&line[9..]).into_owned()
    };
    assert_eq!(status().await, "200");
    let (began, mut ticks) = (Instant::now(), tokio::time::interval(Duration::from_millis(500)));
    while status().await == "200" {
        assert!(began.elapsed() < Duration::from_secs(120), "the token has no end");
        ticks.tick().await;
    }
    assert_eq!(status().await, "401");
}

/// A name server that gives every name this answer. By UDP its answer about `large` doesn't fit into a tunnel.
async fn resolver(answer: Answer) -> SocketAddr {
    let respond = move |question: &[u8]| Query::parse(question).unwrap().respond(answer);
    let (listener, socket) = until("a port for both protocols", async || {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = UdpSocket::bind(listener.local_addr().unwrap()).await.ok()?;
        Some((listener, socket))
    })
    .await;
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let mut question = [0; 512];
        while let Ok((length, from)) = socket.recv_from(&mut question).await {
            let padding = if question[13..].starts_with(b"large") { 2000 } else { 0 };
            socket.send_to(&[respond(&question[..length]), vec![0; padding]].concat(), from).await.unwrap();
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut question = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut question).await.unwrap();
            let response = respond(&question);
            stream.write_all(&[&(response.len() as u16).to_be_bytes(), &response[..]].concat()).await.unwrap();
        }
    });
    address
}

#[tokio::test]
async fn the_name_server_knows_services_and_forwards_the_rest() {
    let all = [free(), resolver(Answer::Failed).await, resolver(Answer::Address([192, 0, 2, 7].into())).await];
    let resolvers = Some(all.map(|address| address.to_string()).into());
    let cluster = Cluster::with(Settings { tunnel_resolvers: resolvers, ..Settings::default() }).await;
    cluster.api.apply(&[private("web", "http://127.0.0.1:9", json!({ "port": 8080 }))]).await;
    let alice = cluster.api.with(&cluster.api.login("alice", of_clients(), &[]).await.access);
    let mut client = open(&alice, serving_all()).await.unwrap().carry();

    let listed = alice.user().get_service(by_name("web")).await.unwrap().into_inner().status.unwrap().addresses;
    let web: Ipv4Addr = listed[0].parse().unwrap();
    let outside = Some(Ipv4Addr::new(192, 0, 2, 7));
    for (name, code, expected) in [
        ("web.local.octelium.test", 0, Some(web)),
        ("WEB.default.local.octelium.test", 0, Some(web)),
        ("nothing.local.octelium.test", 3, None),
        ("web.octelium.test", 0, outside),
        ("notlocal.octelium.test", 0, outside),
        ("example.org", 0, outside),
    ] {
        let (response, address) = client.ask(name).await;
        assert_eq!((response[3] & 15, address), (code, expected), "{name}");
    }
    assert!(client.tunnel.connect(SocketAddrV4::new(web, 8080)).await.is_ok());
    for closed in [SocketAddrV4::new(web, 80), SocketAddrV4::new(*NAME_SERVER.ip(), cluster.https.port())] {
        assert!(client.tunnel.connect(closed).await.is_err(), "{closed}");
    }

    assert_eq!(client.ask("large.example.org").await.0[2] & 2, 2, "truncated");
    let (mut stream, question) =
        (client.tunnel.connect(NAME_SERVER).await.unwrap(), ask_address(2, "large.example.org"));
    stream.write_all(&[&(question.len() as u16).to_be_bytes(), &question[..]].concat()).await.unwrap();
    let mut response = vec![0; stream.read_u16().await.unwrap().into()];
    stream.read_exact(&mut response).await.unwrap();
    assert_eq!(Query::parse(&question).unwrap().address_in(&response), outside);
}
