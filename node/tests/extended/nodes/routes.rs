//! Routes in a cluster with a node of release 0.4.0.

use octelium_api::Kind;
use octelium_control::owned::Refusal;
use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    RELEASE_0_4,
    fixtures::nodes::arguments,
    support::{
        cluster::Cluster,
        process::{Process, run},
        routes::{full_name, put, route, set},
        tool,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_route_with_a_new_field_stays_or_closes_and_holds_no_other_back() {
    let Some(release) = tool(RELEASE_0_4) else { return };
    let cluster = Cluster::with(Settings { cluster_listen: Some("127.0.0.1:0".into()), ..Settings::default() }).await;
    let data = cluster.log_path().with_file_name("data");
    let invitation = run(&["token", "create", "--data-dir", data.to_str().unwrap()]).await.out;
    let (mut command, directory) = (Command::new(release), tempfile::tempdir().unwrap());
    command.env_clear().env("NO_COLOR", "1").kill_on_drop(true);
    let old =
        Process::start_by(command, directory.path(), &arguments(&["--join", invitation.trim()]), &[]).await.unwrap();

    let with = |name: &str, more: &Value| route(name, "http://127.0.0.1:9", more.clone());
    let (plain, sticky) = (json!({}), json!({ "config": { "upstream": { "affinity": { "header": "X-Session" } } } }));
    let strict = json!({ "isAnonymous": false, "config": sticky["config"] });
    put(&cluster, &[with("sticky", &plain), with("strict", &plain)]).await;
    let wanted = [("sticky", &sticky), ("strict", &strict), ("new", &sticky), ("plain", &plain)];
    let sets = wanted.map(|(name, more)| set("HTTPRoute", name, &[with(name, more)]));
    let outcomes = cluster.node.control.change_routes(sets.into()).await;
    let waits = |outcome| matches!(outcome, Err(Refusal::Unavailable(why)) if why.contains("upgrade all nodes"));
    assert_eq!(outcomes.iter().cloned().map(waits).collect::<Vec<_>>(), [true, true, true, false], "{outcomes:?}");
    let state = cluster.node.control.watch().borrow().clone();
    let stored = wanted.map(|(name, _)| &state.by_name(Kind::Service, &full_name(name)).unwrap().object);
    assert_eq!(stored.map(octelium_api::route::is_closed), [false, true, true, false]);
    old.kill().await;
}
