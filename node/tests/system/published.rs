//! APIs that `import openapi` has published, with FastAPI, schemathesis, the official MCP SDKs and GitHub's description. The scripts
//! `mcp`, `schemathesis` and `openapi` in `.ci/tools` install these, and `node/tests/openapi` has the application and its callers.

use std::{collections::BTreeSet, fs, net::SocketAddr, path::Path, process::Stdio, time::Duration};

use octelium_node::config::Settings;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time::timeout,
};

use crate::{
    it::ports::free,
    support::{
        cluster::Cluster,
        http::{Call, Connection, get, post},
        llm::with,
        mcp::{self, Client, MODERN},
        shell::{Shell, shell},
        tool,
        upstream::Upstream,
    },
};

/// Python's imports are slow, and so is GitHub's description in a debug build.
const PATIENCE: Duration = Duration::from_secs(300);
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openapi");

/// A cluster with an address for each of these Services.
async fn cluster_for<const N: usize>(services: [&str; N]) -> (Cluster, [SocketAddr; N]) {
    let addresses = services.map(|_| free());
    let own = services.iter().zip(addresses).map(|(name, address)| format!("http://{address}?service={name}.default"));
    let listen = ["http://127.0.0.1:0", "https://127.0.0.1:0"].map(str::to_owned).into_iter().chain(own).collect();
    (Cluster::with(Settings { listen: Some(listen), ..Settings::default() }).await, addresses)
}

/// What a command prints. It must succeed.
async fn output(command: &mut Command) -> String {
    let output = timeout(PATIENCE, command.output()).await.expect("it ends in time").unwrap();
    let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success(), "{:?}: {out}{errors}", command.as_std().get_program());
    out
}

/// `octeliumctl import openapi - … < FILE | octeliumctl apply -`
async fn publish(shell: &Shell<'_>, name: &str, file: impl AsRef<Path>, upstream: &str) {
    let arguments = ["import", "openapi", "-", "--name", name, "--upstream", upstream, "--policy", "allow-all"];
    let manifest = output(shell.command(&arguments, &[]).stdin(fs::File::open(file).unwrap())).await;
    fs::write(shell.path("imported.yaml"), manifest).unwrap();
    output(shell.command(&["apply", "-"], &[]).stdin(fs::File::open(shell.path("imported.yaml")).unwrap())).await;
}

/// The Services `tools` and `search`, which both have the operations of `service`.
fn mcp_services(service: &str) -> [Value; 2] {
    [("tools", false), ("search", true)].map(|(name, is_searched)| {
        let tools = mcp::service(&[], json!({ "servers": [{ "service": service }], "enableToolSearch": is_searched }));
        with(tools, json!({ "metadata": { "name": name }, "spec": { "dynamicConfig": null } }))
    })
}

/// A program whose home is the shell's directory.
fn program(shell: &Shell<'_>, path: &Path) -> Command {
    let mut command = Command::new(path);
    command.env_clear().env("HOME", shell.path("")).current_dir(shell.path("")).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Starts the FastAPI application, and writes its document to `orders.json`. Returns its URL.
async fn start_orders(shell: &Shell<'_>, python: &Path) -> (Child, String) {
    let mut child = program(shell, python).arg(format!("{FILES}/orders.py")).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let url = timeout(PATIENCE, lines.next_line()).await.unwrap().unwrap().expect("the application starts");
    let address = url.trim_start_matches("http://");
    let document = Connection::plain(address.parse().unwrap()).await.call(&get(address, "/openapi.json")).await;
    fs::write(shell.path("orders.json"), document.body).unwrap();
    (child, url)
}

#[tokio::test]
async fn both_sdks_call_a_fastapi_application_as_listed_tools_and_by_search() {
    let (Some(current), Some(old)) = (tool("mcp/current/bin/python"), tool("mcp/old/bin/python")) else { return };
    let (cluster, addresses) = cluster_for(["tools", "search"]).await;
    let Some(shell) = shell(&cluster).await else { return };
    let (_application, url) = start_orders(&shell, &current).await;
    publish(&shell, "orders", shell.path("orders.json"), &url).await;
    cluster.api.apply(&mcp_services("orders")).await;
    let token = cluster.api.caller("agent").await;
    for python in [current, old] {
        let mut agent = program(&shell, &python);
        agent.arg(format!("{FILES}/agent.py")).args([&url, &token]);
        output(agent.args(addresses.map(|address| format!("http://{address}/mcp")))).await;
    }
}

#[tokio::test]
async fn what_schemathesis_takes_for_valid_passes_and_the_rest_is_refused() {
    let Some(python) = tool("mcp/current/bin/python") else { return };
    let Some(schemathesis) = tool("schemathesis/bin/schemathesis") else { return };
    // This upstream accepts everything, so each refusal is the gateway's.
    let ((cluster, [orders, library]), upstream) = (cluster_for(["orders", "library"]).await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    drop(start_orders(&shell, &python).await);
    let token = cluster.api.caller("schemathesis").await;
    for (name, file, url) in [
        ("orders", shell.path("orders.json"), format!("http://{orders}")),
        ("library", format!("{FILES}/library.yaml"), format!("http://{library}/v1")),
    ] {
        publish(&shell, name, &file, &upstream.url()).await;
        let mut run = program(&shell, &schemathesis);
        run.args(["--config-file", &format!("{FILES}/schemathesis.toml"), "run", &file, "--url", &url])
            .args(["--header", &format!("Authorization: Bearer {token}"), "--continue-on-failure"])
            .arg("--checks=negative_data_rejection,positive_data_acceptance,missing_required_header,unsupported_method")
            .args(["--phases=coverage,fuzzing", "--max-examples=20", "--seed=1", "--no-shrink"])
            .args(["--generation-database=none", "--suppress-health-check=all", "--warnings=off", "--no-color"]);
        print!("{}", output(&mut run).await);
    }

    // It has tried both for each operation.
    drop(shell);
    let records = cluster.stop().await;
    for status in [200, 400] {
        let requests = records.iter().map(|record| &record["entry"]["info"]["http"]);
        let matching = requests.filter(|request| request["response"]["code"] == status);
        let operations: BTreeSet<_> = matching.filter_map(|request| request["operation"].as_str()).collect();
        assert_eq!(operations.len(), 10, "{status}: {operations:?}");
    }
}

#[tokio::test]
async fn the_description_of_github_checks_requests_and_gives_tools() {
    let Some(file) = tool("openapi/node_modules/@octokit/openapi/generated/api.github.com.json") else { return };
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    publish(&shell, "github", file, &upstream.url()).await;
    cluster.api.apply(&mcp_services("github")).await;
    let token = cluster.api.caller("agent").await;

    let issues = "/repos/example-org/shop/issues";
    let issue = json!({ "title": "It is late", "milestone": null, "labels": ["bug", { "name": "urgent" }] });
    let create = |body: &Value| post("github", issues, body.to_string()).header("Content-Type", "application/json");
    let read = |target: &str| get("github", target);
    for call in [
        create(&issue),
        read(&format!("{issues}?state=open&labels=bug,ui&per_page=5")),
        read(&format!("{issues}/comments")),
        read("/repos/example-org/shop/compare/main...next"),
        read("/repos/example-org/shop/contents/docs/src/index.md"),
    ] {
        assert_eq!(cluster.call(&call.clone().token(&token)).await.short(), (200, ""), "{}", call.target);
        let seen = upstream.only();
        assert_eq!((seen.target, seen.body), (call.target, call.body));
    }
    let refusal = async |call: Call| cluster.call(&call.token(&token).header("Accept", "application/json")).await;
    for (call, code, field) in [
        (create(&json!({ "body": "No title" })), "BODY_MISMATCH", "body.title"),
        (create(&json!({ "title": "A", "assignees": ["ann", 7] })), "BODY_MISMATCH", "body.assignees[1]"),
        (read(&format!("{issues}?state=lost")), "PARAMETER_MISMATCH", "query.state"),
        (read(&format!("{issues}/first")), "PARAMETER_MISMATCH", "path.issue_number"),
    ] {
        let response = refusal(call).await;
        assert_eq!(response.short(), (400, code), "{field}");
        assert!(response.text().contains(&format!(r#""field":"{field}""#)), "{}", response.text());
    }
    assert_eq!(refusal(read("/repos/example-org/shop/nothing")).await.short(), (404, "OPERATION_UNKNOWN"));
    assert!(upstream.seen().is_empty());

    let listed = output(&mut shell.command(&["mcp", "tools", "tools", "--as", "agent", "-o", "json"], &[])).await;
    let listed: Value = serde_json::from_str(&listed).unwrap();
    let names: BTreeSet<_> =
        listed["tools"].as_array().unwrap().iter().filter_map(|tool| tool["name"].as_str()).collect();
    assert_eq!(names.len(), 1234, "{}", listed["warnings"]);
    assert_eq!(names.iter().find(|name| name.len() > 64 || name.contains('/')), None);

    let client = Client::connect_to("search", cluster.http, MODERN, Some(&token)).await;
    let found = mcp::result(&client.call("search_tools", json!({ "query": "create an issue" })).await);
    let found: Vec<_> =
        found["structuredContent"]["tools"].as_array().unwrap().iter().map(|one| &one["name"]).collect();
    assert_eq!(found[0], "github_issues_create", "{found:?}");
    let mut arguments = issue.clone();
    (arguments["owner"], arguments["repo"]) = ("example-org".into(), "shop".into());
    let text = client.text("call_tool", json!({ "name": found[0], "arguments": arguments })).await;
    assert_eq!(text, r#"{"upstream":"ok"}"#);
    let seen = upstream.only();
    assert_eq!((&*seen.method, &*seen.target), ("POST", issues));
    assert_eq!(serde_json::from_slice::<Value>(&seen.body).unwrap(), issue);
}
