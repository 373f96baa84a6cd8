//! Upstreams that a connected Session serves.

use serde_json::{Value, json};

use crate::{
    fixtures::{
        grpc::peers::{HI, Server, unary},
        streams::{until_received, upgrade, websocket_echo},
        tunnels::{program::Machine, served},
    },
    ports::free,
    support::{
        api::deletion,
        cluster::Cluster,
        http::{Call, get, post},
        manifest::{inline, merge, resource, rule, secret, service},
        until,
        upstream::{Authority, Reply, Upstream, answer},
    },
};

const DISCONNECTED: (u16, &str) = (502, "UPSTREAM_DISCONNECTED");

async fn saying(text: &'static str) -> Upstream {
    Upstream::start(move |_| answer("200 OK", &[], text)).await
}

/// Waits until a call is answered with this text, or refused with this code.
async fn becomes(cluster: &Cluster, call: &Call, expected: &str) {
    until(expected, async || {
        let answer = cluster.call(call).await;
        (answer.text() == expected || answer.code() == expected).then_some(())
    })
    .await;
}

/// The Session that has served a request.
async fn server_of(cluster: &Cluster, path: &str) -> Value {
    let record = cluster.record(path, |record| record["entry"]["info"]["http"]["request"]["path"] == path).await;
    record["upstream"]["sessionRef"]["name"].clone()
}

#[tokio::test]
async fn an_upstream_is_reached_only_while_its_client_is_connected() {
    let (cluster, upstream) = (Cluster::start().await, saying("here").await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let config = json!({ "upstream": { "user": "host" }, "http": { "auth": { "bearer": { "fromSecret": "key" } } } });
    cluster.api.apply(&[secret("key", "hidden"), service("svc", &upstream.url(), json!({ "config": config }))]).await;
    let call = get("svc", "/first").token(&cluster.api.caller("alice").await);

    let refused = cluster.call(&call).await;
    assert_eq!(refused.short(), DISCONNECTED);
    assert!(refused.text().contains("`octelium connect --serve svc.default`"), "{}", refused.text());
    assert_eq!(upstream.connections(), 0, "the gateway could reach it, and must not");

    for transport in ["udp", "tls", "auto"] {
        let client = machine.connect(&["--serve", "svc", "--transport", transport]).await;
        assert_eq!(cluster.call(&call).await.text(), "here", "the first request by {transport}");
        assert_eq!(cluster.call(&get("svc", "/")).await.status, 401);
        assert!(machine.run(&["status"]).await.1.contains("Connected: yes"));
        assert_eq!(machine.run(&["disconnect"]).await.0, 0);
        assert_eq!(cluster.call(&call).await.short(), DISCONNECTED);
        let (code, output) = client.ended().await;
        assert!(code == 0 && output.ends_with("Disconnected from octelium.test\n"), "{output}");
        assert!(machine.run(&["status"]).await.1.contains("Connected: no"));
    }
    assert_eq!(upstream.seen()[0].header("authorization"), Some("Bearer hidden"));
    let record = cluster.record("a served request", |record| record["upstream"].is_object()).await;
    assert_eq!(
        [&record["entry"]["common"]["userRef"]["name"], &record["upstream"]["userRef"]["name"]],
        ["alice", "host"]
    );
    assert!(record["upstream"]["sessionRef"]["name"].as_str().unwrap().starts_with("host-"));
}

#[tokio::test]
async fn all_of_http_goes_through() {
    let (cluster, authority) = (Cluster::start().await, Authority::new());
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let (echo, grpc) = (Upstream::echo().await, Server::start().await);
    let tls = Upstream::tls(&authority, &["localhost"], |_| answer("200 OK", &[], "secure")).await;
    let https = format!("https://localhost:{}", tls.address.port());
    let endless = Upstream::start(|_| {
        Reply::Bytes(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: 1\n\n".into())
    })
    .await;
    let services = [
        served("echo", &echo.url(), json!({})),
        served("ws", &websocket_echo().await, json!({})),
        served("events", &endless.url(), json!({})),
        served("grpc", &grpc.url, json!({ "mode": "GRPC" })),
        served("tls", &https, json!({ "config": { "tls": { "trustedCAs": [authority.pem] } } })),
        served("untrusted", &https, json!({})),
    ];
    cluster.api.apply(&services).await;
    let body: Vec<u8> = (0..4 << 20).map(|at: u32| (at % 251) as u8).collect();
    for transport in ["udp", "tls"] {
        let client = machine.connect(&["--serve-all", "--transport", transport]).await;
        assert!(cluster.call(&post("echo", "/", &body)).await.body == body);
        assert_eq!(cluster.call(&get("tls", "/")).await.text(), "secure");
        assert_eq!(cluster.call(&get("untrusted", "/")).await.short(), (502, "UPSTREAM_UNREACHABLE"));
        let ended = unary(&cluster, "grpc", "/a.v1.B/FailLate", &[]).await;
        assert_eq!((&ended.messages[..], ended.status().0), (HI, 9));

        let mut socket = cluster.connect().await;
        socket.send(upgrade("ws", "/").bytes()).await;
        until_received(&mut socket, "\r\n\r\n").await;
        socket.send("a frame").await;
        until_received(&mut socket, "a frame").await;

        // A response that its client doesn't finish must not look whole.
        let mut events = cluster.connect().await;
        events.send(get("events", "/").bytes()).await;
        until_received(&mut events, "data: 1\n\n\r\n").await;
        client.kill().await;
        assert!(events.rest().await.ends_with("data: 1\n\n\r\n"));
        socket.rest().await;
    }
}

#[tokio::test]
async fn a_client_follows_its_services() {
    let (cluster, first, second) = (Cluster::start().await, saying("first").await, saying("second").await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let client = machine.connect(&["--serve", "svc"]).await;
    client.says("Service svc.default is not served yet: it needs `upstream.user: host`").await;
    cluster.api.apply(&[served("svc", &first.url(), json!({})), served("other", &first.url(), json!({}))]).await;
    becomes(&cluster, &get("svc", "/"), "first").await;
    assert_eq!(cluster.call(&get("other", "/")).await.short(), DISCONNECTED, "it wasn't offered");

    // A named configuration inherits the User.
    let rules = json!([{ "condition": { "match": "ctx.request.http.path == '/v1'" }, "configName": "v1" }]);
    let configs = json!([{ "name": "v1", "parent": "default", "upstream": { "url": first.url() } }]);
    let dynamic = json!({ "dynamicConfig": { "configs": configs, "rules": rules } });
    cluster.api.apply(&[served("svc", &second.url(), dynamic)]).await;
    assert_ne!(cluster.call(&get("svc", "/")).await.text(), "first");
    becomes(&cluster, &get("svc", "/"), "second").await;
    assert_eq!(cluster.call(&get("svc", "/v1")).await.text(), "first");

    cluster.api.core().delete_service(deletion("svc")).await.unwrap();
    client.says("No longer serving svc.default").await;
    assert!(machine.run(&["status"]).await.1.contains("Connected: yes"));
}

#[tokio::test]
async fn requests_spread_over_sessions_and_avoid_one_that_is_gone() {
    let (cluster, upstream) = (Cluster::start().await, saying("here").await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    cluster.api.apply(&[served("svc", &upstream.url(), json!({}))]).await;
    let machines = [machine.another(), machine.another(), machine];
    let mut clients = Vec::new();
    for machine in &machines {
        clients.push(machine.connect(&["--serve-all"]).await);
    }
    let (mut servers, mut count) = (Vec::new(), 0);
    until("a request at each Session", async || {
        count += 1;
        assert_eq!(cluster.call(&get("svc", &format!("/{count}"))).await.status, 200);
        let server = server_of(&cluster, &format!("/{count}")).await;
        servers.extend((!servers.contains(&server)).then_some(server));
        (servers.len() == 3).then_some(())
    })
    .await;

    clients.pop().unwrap().kill().await;
    for _ in 0..20 {
        assert_eq!(cluster.call(&get("svc", "/")).await.status, 200);
    }
    // A host that freezes holds the requests that were sent to it, and gets few others.
    clients[0].send("STOP").await;
    let mut answered_in_a_row = 0;
    let mut held = Vec::new();
    until("only the other Session to be chosen", async || {
        let mut connection = cluster.connect().await;
        connection.send(get("svc", "/").bytes()).await;
        let is_answered = tokio::time::timeout(std::time::Duration::from_secs(1), connection.answer()).await.is_ok();
        answered_in_a_row = if is_answered { answered_in_a_row + 1 } else { 0 };
        held.extend((!is_answered).then_some(connection));
        (answered_in_a_row == 30).then_some(())
    })
    .await;
    clients[0].send("CONT").await;
    for mut connection in held {
        assert_eq!(connection.answer().await.status, 200);
    }
}

#[tokio::test]
async fn endpoints_have_their_own_users_and_only_safe_requests_are_repeated() {
    let (cluster, good) = (Cluster::start().await, saying("good").await);
    let broken = Upstream::start(|_| Reply::Reset).await;
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let balanced = |name: &str, other: Value| {
        let endpoints = json!([other, { "url": good.url(), "user": "host" }]);
        let upstream = json!({ "url": null, "user": null, "loadbalance": { "endpoints": endpoints } });
        let mut service = served(name, "", json!({ "port": 80 }));
        merge(&mut service["spec"]["config"], json!({ "upstream": upstream }));
        service
    };
    cluster.api.login("absent", json!({}), &[]).await;
    let services = [
        balanced("absent", json!({ "url": broken.url(), "user": "absent" })),
        balanced("down", json!({ "url": format!("http://{}", free()), "user": "host" })),
        balanced("broken", json!({ "url": broken.url(), "user": "host" })),
    ];
    cluster.api.apply(&services).await;
    let client = machine.connect(&["--serve-all"]).await;
    for _ in 0..40 {
        assert_eq!(cluster.call(&post("absent", "/", "x")).await.text(), "good");
        assert_eq!(cluster.call(&get("down", "/")).await.text(), "good");
    }
    client.says("cannot connect to 127.0.0.1").await;
    assert_eq!(broken.connections(), 0);

    becomes(&cluster, &post("broken", "/pay", "x"), "UPSTREAM_CLOSED").await;
    assert_eq!(broken.seen().len(), 1);
}

#[tokio::test]
async fn policies_decide_which_session_may_serve() {
    let cluster = Cluster::start().await;
    let (upstream, echo) = (saying("here").await, websocket_echo().await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let policy = |denied: &str| {
        resource("Policy", "who-serves", json!({ "rules": [rule("ALLOW", "true"), rule("DENY", denied)] }))
    };
    let guarded =
        json!({ "config": { "upstream": { "user": "host" } }, "authorization": { "policies": ["who-serves"] } });
    let both = "has(ctx.upstream) && ctx.upstream.user.metadata.name == 'host' && ctx.user.metadata.name == 'bob'";
    cluster
        .api
        .apply(&[policy(both), service("svc", &upstream.url(), guarded.clone()), service("ws", &echo, guarded)])
        .await;
    let (alice, bob) = (cluster.api.caller("alice").await, cluster.api.caller("bob").await);
    let client = machine.connect(&["--serve-all"]).await;

    assert_eq!(cluster.call(&get("svc", "/alice").token(&alice)).await.text(), "here");
    let refused = cluster.call(&get("svc", "/").token(&bob)).await;
    assert_eq!((refused.short(), upstream.seen().len()), (DISCONNECTED, 1));
    assert!(cluster.record_of(&refused).await["error"]["cause"].as_str().unwrap().contains("policies deny"));

    // A stream under way ends when its Session may not serve it any more, and others take over.
    let mut socket = cluster.connect().await;
    socket.send(upgrade("ws", "/").token(&alice).bytes()).await;
    until_received(&mut socket, "\r\n\r\n").await;
    let first = server_of(&cluster, "/alice").await;
    let other = machine.another();
    let _other = other.connect(&["--serve-all"]).await;
    cluster.api.apply(&[policy(&format!("has(ctx.upstream) && ctx.upstream.session.metadata.name == {first}"))]).await;
    socket.rest().await;
    for number in 0..5 {
        assert_eq!(cluster.call(&get("svc", &format!("/{number}")).token(&bob)).await.text(), "here");
        assert_ne!(server_of(&cluster, &format!("/{number}")).await, first);
    }

    // The call itself is decided again, too.
    let denied = inline(&[rule("DENY", "ctx.request.grpc.method == 'Connect'")]);
    cluster.api.apply(&[resource("User", "host", json!({ "type": "WORKLOAD", "authorization": denied }))]).await;
    let (code, output) = client.ended().await;
    assert!(code != 0 && output.contains("a policy does not allow this"), "{output}");
    becomes(&cluster, &get("svc", "/").token(&bob), DISCONNECTED.1).await;
}

#[tokio::test]
async fn a_second_client_of_a_session_sends_the_first_away() {
    let (cluster, upstream) = (Cluster::start().await, saying("here").await);
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    cluster.api.apply(&[served("svc", &upstream.url(), json!({}))]).await;
    let first = machine.connect(&["--serve-all"]).await;
    assert_eq!(cluster.call(&get("svc", "/")).await.status, 200);
    let second = machine.connect(&["--serve-all"]).await;
    let (code, output) = first.ended().await;
    assert!(code == 0 && output.contains("another client has connected with this Session"), "{output}");
    assert_eq!(cluster.call(&post("svc", "/", "x")).await.status, 200);

    second.send("TERM").await;
    assert_eq!(second.ended().await.0, 0);
    becomes(&cluster, &get("svc", "/"), DISCONNECTED.1).await;
}

#[tokio::test]
async fn what_another_attempt_would_not_change_ends_the_program() {
    let cluster = Cluster::start().await;
    let Some(machine) = Machine::of(&cluster, "host").await else { return };
    let clientless = cluster.api.login("other", json!({ "sessionType": "CLIENTLESS" }), &[]).await;
    let with = |token: &str| Machine::new(cluster.https, &cluster.node.ca_file, token).unwrap();
    let (unknown, taken) = (format!("nothing:{}", free()), format!("nothing:{}", cluster.http));
    for (machine, arguments, expected) in [
        (&machine, &["connect"][..], "--serve <SERVICE>|--serve-all|--publish"),
        (&machine, &["connect", "-p", &unknown], "nothing.default"),
        (&machine, &["connect", "-p", &taken], "--publish: cannot listen at"),
        (&with("wrong"), &["connect", "--serve-all"], "isn't accepted"),
        (&with(&clientless.shown), &["connect", "--serve-all"], "only a Session of type CLIENT"),
    ] {
        let (code, output) = machine.run(arguments).await;
        assert!(code != 0 && output.contains(expected), "{arguments:?}: {output}");
    }
}
