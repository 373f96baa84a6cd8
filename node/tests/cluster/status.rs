//! What a node tells of itself and its cluster, with a majority and without.

use std::fs;

use octelium_api::{
    control::{GetClusterRequest, WaitForIndexRequest},
    core::ListUserOptions,
};
use serde_json::{Value, json};
use tokio::process::Command;
use tonic::Code;

use crate::{
    fixtures::nodes::{Member, three_with, voters},
    nodes::three_at,
    ports::free,
    support::{
        cluster::DOMAIN,
        http::{Connection, get},
        process::{client_program, run},
        until,
    },
};

async fn status(member: &Member) -> Value {
    let exit = run(&["status", "--data-dir", member.data().to_str().unwrap(), "-o", "json"]).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    serde_json::from_str(&exit.out).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_tells_who_is_missing() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let soon_old = ["--view-age-max", "2s"];
    let place = free().to_string();
    let second = [&soon_old[..], &["--cluster-listen", place.as_str()]].concat();
    let mut members = three_with([&soon_old, &second, &soon_old]).await;
    let api = members[2].api(&members[0]).await;
    voters(&api, 3).await;
    let full = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let token = api.caller_of("operator", full).await;
    let whole = until("a leader, and everybody to answer", async || {
        let status = status(&members[2]).await;
        let answer = status["members"].as_array().unwrap().iter().all(|member| member["isReachable"] == true);
        (answer && status["leader"] != "").then_some(status)
    })
    .await;
    assert_eq!(
        (&whole["isReady"], &whole["hasMajority"], &whole["warning"]),
        (&true.into(), &true.into(), &"".into()),
        "{whole}"
    );
    assert_eq!(whole["id"], members[2].id().as_str());

    // Without the first node, the others are a majority only once they have the end of their promotion.
    until("the second node to have the whole log", async || {
        (status(&members[1]).await["appliedIndex"].as_u64()? >= whole["logIndex"].as_u64()?).then_some(())
    })
    .await;
    for member in &mut members[..2] {
        member.process.take().unwrap().kill().await;
    }
    until("the other calls to be refused", async || {
        let refused = api.core().list_user(ListUserOptions::default()).await.err()?;
        refused.message().contains("octelium-node status").then_some(())
    })
    .await;
    // Who could ask may ask still, for this alone.
    let told = api.control().get_cluster(GetClusterRequest {}).await.unwrap().into_inner();
    assert!(told.warning.starts_with("no majority: 1 of the 3 nodes that vote"), "{}", told.warning);
    assert!(
        told.warning.contains(&members[0].id()) && told.warning.contains("octelium-node recover"),
        "{}",
        told.warning
    );
    let wait = WaitForIndexRequest { index: 1, timeout_milliseconds: 10 };
    assert_eq!(api.control().wait_for_index(wait).await.unwrap_err().code(), Code::Unavailable);
    let forged = api.with("forged").control().get_cluster(GetClusterRequest {}).await.unwrap_err();
    assert_eq!(forged.code(), Code::Unauthenticated);

    if let Some(binary) = client_program("octeliumctl") {
        let home = tempfile::tempdir().unwrap();
        let (process, mut octeliumctl) = (members[2].process(), Command::new(binary));
        octeliumctl.args(["cluster", "status"]).env_clear().env("OCTELIUM_HOME", home.path());
        octeliumctl.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_ADDRESS", process.https.to_string());
        octeliumctl.env("OCTELIUM_CA_FILE", process.ca_file()).env("OCTELIUM_ACCESS_TOKEN", &token);
        let output = octeliumctl.output().await.unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.starts_with("no majority: 1 of the 3 nodes that vote"), "{text}{:?}", output.stderr);
    }

    let lost = status(&members[2]).await;
    assert_eq!((&lost["isReady"], &lost["hasMajority"]), (&false.into(), &false.into()), "{lost}");
    assert!(lost["waitsFor"].as_str().unwrap().starts_with("view too old"), "{lost}");
    let gone =
        lost["members"].as_array().unwrap().iter().find(|member| member["id"] == members[0].id().as_str()).unwrap();
    assert!(gone["silentMilliseconds"].as_u64().is_some_and(|silent| silent > 0), "{lost}");
    let text = run(&["status", "--data-dir", members[2].data().to_str().unwrap()]).await.out;
    assert!(text.starts_with("WARNING   no majority") && text.contains("silent for "), "{text}");
    let rescue = run(&["rescue", "--data-dir", members[2].data().to_str().unwrap()]).await;
    assert!(rescue.code == Some(1) && rescue.errors.contains("no majority"), "{rescue:?}");

    members[1].restart(&second).await;
    until("a majority", async || (status(&members[2]).await["isReady"] == true).then_some(())).await;
    let file = members[2].data().with_file_name("errors");
    let log = until("the end of it in the log", async || {
        fs::read_to_string(&file).ok().filter(|log| log.contains("a majority of the cluster answers again"))
    })
    .await;
    let told = |level: &str, text: &str| log.lines().any(|line| line.contains(level) && line.contains(text));
    assert!(
        told("ERROR", "no majority: 1 of the 3") && told("INFO", "a majority of the cluster answers again"),
        "{log}"
    );
}

/// Its probes tell a load balancer which callers it can serve, and nobody kills it meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_without_a_majority_is_ready_for_what_it_can_serve() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let places = [free(), free(), free()].map(|place| place.to_string());
    let mut members = three_at(&places).await;
    let [first, second, third] = &mut members[..] else { unreachable!() };
    for member in [&mut *second, &mut *third] {
        member.process.take().unwrap().kill().await;
    }
    let probe = async |member: &Member, path: &str| {
        Connection::plain(member.process().metrics.unwrap()).await.call(&get("node", path)).await.status
    };
    for (age, expected) in [("1h", 200), ("2s", 503)] {
        first.process.take().unwrap().signal("TERM").await;
        first
            .restart(&["--cluster-listen", &places[0], "--metrics-listen", "127.0.0.1:0", "--view-age-max", age])
            .await;
        until(age, async || (probe(first, "/readyz").await == expected).then_some(())).await;
        for path in ["/readyz?exclude=quorum", "/startupz", "/livez", "/metrics"] {
            assert_eq!(probe(first, path).await, 200, "{path}");
        }
    }
    let alone = status(first).await;
    assert!(alone["waitsFor"].as_str().unwrap().starts_with("view too old"), "{alone}");
    assert!(alone["warning"].as_str().unwrap().starts_with("no majority: 1 of the 3"), "{alone}");
    assert_eq!((&alone["isReady"], &alone["hasMajority"]), (&false.into(), &false.into()), "{alone}");
    second.restart(&["--cluster-listen", &places[1]]).await;
    third.restart(&["--cluster-listen", &places[2]]).await;
    until("a majority", async || (probe(first, "/readyz").await == 200).then_some(())).await;
}
