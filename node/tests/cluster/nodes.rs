//! Several nodes as processes: they find each other by tokens, agree, lose one, and take in nobody else.

mod budgets;
pub mod clocks;
mod lagging;
mod metering;
mod self_check;

use std::{fs, sync::Arc};

use octelium_api::{
    control::{ApplyRequest, RemoveNodeRequest},
    status::{self, ErrorInfo},
};
use octelium_tunnel::tls::client_builder;
use rustls::pki_types::{CertificateDer, ServerName, pem::PemObject};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    fixtures::nodes::{ALONE, Member, everywhere, has, nodes, three, three_with, voters},
    ports::free,
    support::{
        api::Api,
        http::{Connection, get},
        manifest::{self, resource, service, workload},
        process::{Process, run},
        soon, until,
    },
};

/// The same, each at a place that it has again when it comes back.
pub async fn three_at(places: &[String; 3]) -> Vec<Member> {
    let members = three_with([&[ALONE[0], &places[0]], &[ALONE[0], &places[1]], &[ALONE[0], &places[2]]]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    // A later change makes their promotion durable.
    api.apply(&[resource("Group", "settled", json!({}))]).await;
    members
}

/// Certificates that ended while all nodes were off keep nobody off: here each has that of another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_have_good_certificates_before_they_meet() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let places = [free(), free(), free()].map(|place| place.to_string());
    let mut members = three_at(&places).await;
    for member in &mut members {
        member.process.take().unwrap().kill().await;
    }
    let files: Vec<_> = members.iter().map(|member| member.data().join("cluster/node.pem")).collect();
    let mut texts: Vec<_> = files.iter().map(|file| fs::read(file).unwrap()).collect();
    texts.rotate_left(1);
    files.iter().zip(texts).for_each(|(file, text)| fs::write(file, text).unwrap());
    let starting =
        members.iter_mut().zip(&places).map(async |(member, place)| member.restart(&[ALONE[0], place]).await);
    futures_util::future::join_all(starting).await;
    voters(&members[0].api(&members[0]).await, 3).await;
}

/// Who hops between the nodes gets what the limit says, in all; a node that is left alone refuses whoever needs a Session, and
/// recovers by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_hold_over_all_nodes_and_a_minority_trusts_no_session() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    // Longer than by default: on a machine that does much at once an answer may take its time.
    let soon_old = ["--view-age-max", "2s", "--rate-limit-wait", "5s"];
    let place = free().to_string();
    let second = [&soon_old[..], &[ALONE[0], place.as_str()]].concat();
    let mut members = three_with([&soon_old, &second, &soon_old]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let fixed = |more: serde_json::Value| {
        let mut spec =
            json!({ "config": { "upstream": null, "http": { "response": { "direct": { "inline": "ok" } } } } });
        // Not merged as yet: `null` takes a member of the Service's away.
        spec.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        spec
    };
    let limit = json!({ "name": "five", "condition": { "matchAny": true }, "rateLimit": { "limit": 5, "window": { "seconds": 60 } } });
    let open = json!({ "isAnonymous": true, "authorization": null });
    let mut limited = fixed(open.clone());
    limited["config"]["http"]["plugins"] = json!([limit]);
    let applied = api
        .apply(&[
            service("limited", "", limited),
            service("open", "", fixed(open)),
            service("closed", "", fixed(json!({}))),
        ])
        .await;
    everywhere(&api, &applied).await;
    let mut admitted = 0;
    for round in 0..15 {
        let node = members[round % 3].process().http;
        let answer = Connection::plain(node).await.call(&get("limited", "/")).await;
        assert!([200, 429].contains(&answer.status), "{:?}", answer.short());
        admitted += usize::from(answer.status == 200);
    }
    assert_eq!(admitted, 5, "over three nodes");

    let token = api.caller("alice").await;
    let last = members[2].process().http;
    let closed = get("closed", "/").token(&token);
    until("the Session at the last node", async || {
        (Connection::plain(last).await.call(&closed).await.status == 200).then_some(())
    })
    .await;
    for member in &mut members[..2] {
        member.process.take().unwrap().kill().await;
    }
    until("Sessions to be refused", async || {
        (Connection::plain(last).await.call(&closed).await.short() == (503, "VIEW_TOO_OLD")).then_some(())
    })
    .await;
    assert_eq!(
        Connection::plain(last).await.call(&get("open", "/")).await.status,
        200,
        "who needs none isn't concerned"
    );
    members[1].restart(&second).await;
    until("Sessions to be known again", async || {
        (Connection::plain(last).await.call(&closed).await.status == 200).then_some(())
    })
    .await;
}

/// The three limits of the example with plugins, for a caller that hops between three nodes. The plugins stand as they are written; an
/// upstream and who the callers are is not what this is about.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_limits_of_the_example_hold_over_three_nodes() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let patient = ["--rate-limit-wait", "5s"];
    let members = three(&patient).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let text = include_str!("../../../api/tests/examples/11-plugins.yaml");
    let mut example: serde_json::Value = serde_saphyr::from_str(text).unwrap();
    let spec = json!({ "isAnonymous": true, "config": { "upstream": null, "http": { "response": { "direct": { "inline": "ok" } } } } });
    crate::support::manifest::merge(&mut example["spec"], spec);
    let applied = api.apply(&[example]).await;
    everywhere(&api, &applied).await;

    let mut connections = Vec::new();
    for member in &members {
        connections.push(Connection::plain(member.process().http).await);
    }
    let mut admitted = [0; 2];
    for (part, path, count) in [(0, "/sensitive/1", 30), (1, "/", 100)] {
        for turn in 0..count {
            let answer = connections[turn % 3].call(&get("my-api", path)).await;
            assert!([200, 429].contains(&answer.status), "{:?}", answer.short());
            admitted[part] += usize::from(answer.status == 200);
        }
    }
    assert_eq!(admitted, [10, 90], "10 in a minute, and 100 in two");
}

/// What a node held when it was stopped in order, others have at once, and not after the half minute that it could have been spent.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_stops_gives_its_share_of_limits_back() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let patient = ["--rate-limit-wait", "5s"];
    let mut members = three(&patient).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let limit = json!({ "name": "ten", "condition": { "matchAny": true }, "rateLimit": { "limit": 10, "window": { "seconds": 60 } } });
    let spec = json!({
        "isAnonymous": true, "authorization": null,
        "config": { "upstream": null, "http": { "plugins": [limit], "response": { "direct": { "inline": "ok" } } } },
    });
    let applied = api.apply(&[service("limited", "", spec)]).await;
    everywhere(&api, &applied).await;
    let ask =
        async |member: &Member| Connection::plain(member.process().http).await.call(&get("limited", "/")).await.status;
    assert_eq!(ask(&members[2]).await, 200);
    let held = async || {
        let request = octelium_api::control::ListRateLimitsRequest::default();
        let listed = api.control().list_rate_limits(request).await.unwrap().into_inner().rate_limits;
        listed.first().map_or((0, 0), |counter| (counter.used, counter.held))
    };
    until("a reserve of the node", async || {
        let (used, reserved) = held().await;
        (used + reserved > 1).then_some(())
    })
    .await;
    let exit = members.pop().unwrap().process.take().unwrap().signal("TERM").await;
    assert_eq!(exit.code, Some(0), "{}", exit.errors);
    assert_eq!(held().await, (1, 0), "what was spent is told, the rest is back");
    let mut admitted = 1;
    for round in 0..20 {
        admitted += usize::from(ask(&members[round % 2]).await == 200);
    }
    assert_eq!(admitted, 10);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_is_taken_in_without_a_good_token() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let founder = Member::start(&[]).await;
    let other = Member::start(&[]).await;
    let invitation = founder.invitation("10m").await;
    let (token, address) = invitation.split_once('@').unwrap();
    let foreign = other.invitation("10m").await;
    let wrong_place = format!("{}@{address}", foreign.split_once('@').unwrap().0);
    let short = founder.invitation("1s").await;
    let made = std::time::Instant::now();
    let refused = async |more: &[&str], expected: &str| {
        let directory = tempfile::tempdir().unwrap();
        let exit = Process::start(directory.path(), &[ALONE, more].concat(), &[]).await;
        let Err(exit) = exit.map(|_| ()) else { panic!("{more:?} joined") };
        assert!(exit.code == Some(1) && exit.errors.contains(expected), "{more:?}: {}", exit.errors);
        assert!(!exit.errors.contains(" { "), "for people: {}", exit.errors);
    };
    refused(&["--join", &wrong_place], "shaking hands").await;
    refused(&["--join", &format!("{token}@127.0.0.1:1")], "connecting").await;
    refused(&["--join", token], "must be TOKEN@HOST:PORT").await;
    let mut forged = token.to_owned();
    let at = forged.len() - 2;
    forged.replace_range(at..=at, if token.as_bytes()[at] == b'A' { "B" } else { "A" });
    refused(&["--join", &format!("{forged}@{address}")], "the join token is wrong").await;
    until("the end of the short token", async || (made.elapsed().as_secs() >= 2).then_some(())).await;
    refused(&["--join", &short], "has expired").await;

    // Good once.
    let joined = Member::start(&["--join", &invitation]).await;
    refused(&["--join", &invitation], "was used before").await;
    // A cluster of its own isn't thrown away.
    let process = Process::start(founder.directory.path(), &[], &[]).await;
    assert!(process.is_err_and(|exit| exit.errors.contains("in use by another process")));
    let another = founder.invitation("10m").await;
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data").display().to_string();
    let start = ["start", "--domain", "other.test", "--data-dir", &data, "--listen", "http://127.0.0.1:0"];
    let exit = run(&[&start[..], ALONE, &["--join", &another]].concat()).await;
    assert!(exit.errors.contains("serves the domain `octelium.test`, the node `other.test`"), "{}", exit.errors);

    let api = founder.api(&founder).await;
    let all = nodes(&api).await;
    assert_eq!(all.nodes.len(), 2, "{all:?}");
    drop(joined);
}

/// The founder is lost, and the one who only followed has all that is needed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_node_begins_anew_when_told_so() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut founder = Member::start(&[]).await;
    let invitation = founder.invitation("10m").await;
    let mut other = Member::start(&["--join", &invitation]).await;
    let api = founder.api(&founder).await;
    api.apply(&[workload("kept")]).await;
    assert!(has(&other.api(&founder).await, "kept").await);
    founder.process.take().unwrap().kill().await;
    other.process.take().unwrap().kill().await;

    let data = other.data().display().to_string();
    let asked = run(&["recover", "--data-dir", &data]).await;
    assert!(asked.code == Some(1) && asked.errors.contains("--others-are-gone"), "{asked:?}");
    let done = run(&["recover", "--data-dir", &data, "--others-are-gone"]).await;
    assert!(done.code == Some(0) && done.out.contains("its cluster had 2 nodes"), "{done:?}");
    other.restart(&[]).await;
    let api = other.api(&founder).await;
    assert!(has(&api, "kept").await);
    assert_eq!(nodes(&api).await.nodes.len(), 1);
    let again = other.invitation("10m").await;
    let third = Member::start(&["--join", &again]).await;
    assert!(has(&third.api(&founder).await, "kept").await);
}

/// A copy of a data directory is no second node, whichever of the others it meets first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_a_node_ends_and_harms_nobody() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    api.apply(&[workload("before")]).await;
    // Taken while the node is stopped, as a careful administrator would.
    let copy = tempfile::tempdir().unwrap();
    let exit = members[2].process.take().unwrap().signal("TERM").await;
    assert_eq!(exit.code, Some(0), "{}", exit.errors);
    let status = std::process::Command::new("cp").arg("-a").arg(members[2].data()).arg(copy.path()).status();
    assert!(status.unwrap().success());
    members[2].restart(&[]).await;
    voters(&api, 3).await;
    let exit = Process::start(copy.path(), ALONE, &[]).await.map(|_| ()).unwrap_err();
    assert!(exit.code == Some(1) && exit.errors.contains("another process with this node's id"), "{}", exit.errors);
    // It isn't taken for the node's successor either, once that stops.
    let again = Process::start(copy.path(), ALONE, &[]).await.map(|_| ()).unwrap_err();
    assert!(again.code == Some(1) && again.errors.contains("starts.refused"), "{}", again.errors);
    // The node itself goes on, and so does the cluster.
    voters(&members[2].api(&members[0]).await, 3).await;
    api.apply(&[workload("after")]).await;
    until("the node to follow", async || has(&members[2].api(&members[0]).await, "after").await.then_some(())).await;
}

/// What a stranger says to the door of a node changes nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_get_no_further_than_the_door() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let founder = Member::start(&[]).await;
    let api = founder.api(&founder).await;
    let address = nodes(&api).await.nodes[0].address.clone();
    for garbage in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 4096], b"\x16\x03\x01\xff\xff", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"]
    {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(garbage).await.unwrap();
        let mut answer = Vec::new();
        soon("the end of the connection", stream.read_to_end(&mut answer)).await.ok();
        assert!(answer.len() < 100, "{answer:?}");
    }
    // A TLS client without a certificate may ask to join, and nothing else.
    let ca = CertificateDer::from_pem_file(founder.data().join("cluster/ca.pem")).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(ca).unwrap();
    let mut config = client_builder().with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    let cluster: serde_json::Value =
        serde_json::from_slice(&fs::read(founder.data().join("cluster/membership.json")).unwrap()).unwrap();
    let name = format!("any.{}.nodes.octelium.internal", cluster["clusterId"].as_str().unwrap());
    let stream = TcpStream::connect(&address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let stream = connector.connect(ServerName::try_from(name).unwrap(), stream).await.unwrap();
    let (mut client, connection) = h2::client::handshake(stream).await.unwrap();
    tokio::spawn(connection);
    for (path, body, expected) in [
        ("/append", "x", 403),
        ("/change", "", 403),
        ("/propose", "", 403),
        ("/nothing", "", 403),
        ("/join", "", 403),
        ("/join", "{}", 403),
        ("/join", &"x".repeat(5000), 400),
    ] {
        let request = http::Request::post(format!("https://node{path}")).header("octelium-node", "1").body(()).unwrap();
        client = client.ready().await.unwrap();
        let (response, mut sending) = client.send_request(request, false).unwrap();
        // A refusal may have closed the stream already.
        sending.send_data(bytes::Bytes::copy_from_slice(body.as_bytes()), true).ok();
        let response = soon("an answer", response).await.unwrap();
        assert_eq!(response.status(), expected, "{path} {body:?}");
    }
    api.apply(&[resource("Group", "still-there", json!({}))]).await;
}

#[tokio::test]
async fn a_change_that_was_overtaken_says_so_to_programs() {
    let members = three(&[]).await;
    let apis = [members[0].api(&members[0]).await, members[1].api(&members[0]).await];
    let apply = async |api: &Api| {
        let request_id = uuid::Uuid::new_v4().to_string();
        let group = resource("Group", "staff", json!({ "attrs": { "by": request_id } }));
        let changes = manifest::read(&manifest::text(&[group])).unwrap();
        api.control().apply(ApplyRequest { changes, request_id, ..ApplyRequest::default() }).await.err()
    };
    let overtaken = until("two changes to meet", async || {
        let (one, other) = tokio::join!(apply(&apis[0]), apply(&apis[1]));
        one.into_iter().chain(other).find(|status| status.code() == tonic::Code::OutOfRange)
    })
    .await;
    assert_eq!(status::details::<ErrorInfo>(&overtaken)[0].reason, "CONFLICT");
    assert!(overtaken.message().contains("try again with another request id"), "released clients match this");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_removed_while_it_was_down_is_told_so() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut members = three(&[]).await;
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let (id, data) = (members[2].id(), members[2].data());
    members[2].process.take().unwrap().kill().await;
    until("the removal", async || {
        api.control().remove_node(RemoveNodeRequest { id: id.clone(), force: false }).await.ok()
    })
    .await;
    let told = until("the advice", async || {
        let status = run(&["status", "--data-dir", data.to_str().unwrap()]).await;
        (status.out + &status.errors).contains("empty its data directory and let it join again").then_some(())
    });
    tokio::select! {
        () = members[2].restart(&[]) => panic!("a removed node serves"),
        () = told => {}
    }
}
