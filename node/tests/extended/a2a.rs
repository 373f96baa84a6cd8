//! A2A's official clients and its Python server, through three nodes. `.ci/tools/a2a` installs them.

use std::{fs, process::Stdio, time::Duration};

use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
    time::timeout,
};

use crate::support::{
    cluster::DOMAIN,
    fixtures::nodes::{everywhere, three},
    manifest,
    process::client_program,
    tool,
};

/// The SDKs take long to import.
const PATIENCE: Duration = Duration::from_secs(200);
const PYTHON: &str = "python/bin/python";

async fn output(command: &mut Command) -> String {
    let output = timeout(PATIENCE, command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sdks_continue_a_task_at_any_node_and_reach_only_their_own() {
    let Some(installed) = tool("a2a/installed") else { return };
    let Some(octeliumctl) = client_program("octeliumctl") else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();

    let tools = installed.parent().unwrap();
    let home = tempfile::tempdir().unwrap();
    let script = |program: &str, name: &str| {
        let mut command = Command::new(tools.join(program));
        command.arg(format!("{}/tests/a2a/{name}", env!("CARGO_MANIFEST_DIR")));
        command.env_clear().env("HOME", home.path()).env("TOOLS", tools).stdin(Stdio::null()).kill_on_drop(true);
        command
    };
    let mut server = script(PYTHON, "server.py").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(server.stdout.take().unwrap()).lines();
    let agent = timeout(PATIENCE, lines.next_line()).await.unwrap().unwrap().expect("the server starts");

    let members = three(&[]).await;
    let founder = &members[0];
    let api = founder.api(founder).await;
    let keys = [api.caller("ann").await, api.caller("bob").await];

    let mut create = Command::new(octeliumctl);
    create.args(["create", "service", "travel", "--a2a", "--upstream", &agent, "--allow-user", "ann,bob"]);
    create.args(["--domain", DOMAIN, "--address", &founder.process().https.to_string()]);
    create.env_clear().env("OCTELIUM_HOME", home.path()).env("OCTELIUM_CA_FILE", founder.process().ca_file());
    create.env("OCTELIUM_AUTH_TOKEN", fs::read_to_string(founder.data().join("root.token")).unwrap().trim());
    output(&mut create).await;
    // A node that has a later change has the Service too.
    everywhere(&api, &api.apply(&[manifest::workload("later")]).await).await;

    for (program, name) in [(PYTHON, "client.py"), ("node/bin/node", "client.mjs")] {
        let urls = members.iter().map(|member| format!("http://travel.{DOMAIN}:{}", member.process().http.port()));
        assert_eq!(output(script(program, name).arg(&agent).args(&keys).args(urls)).await, "1.0\n0.3\n", "{name}");
    }
}
