//! The TypeScript SDK and FastMCP as clients and servers, directly and through the gateway. `.ci/tools/mcp-peers` installs them.

use std::{path::PathBuf, process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time::timeout,
};

use crate::{
    ports::free,
    support::{
        llm::{Gateway, with},
        mcp::{Client, LEGACY, MODERN, config, server::Server, service},
        tool,
    },
};

/// The SDKs take long to import.
const PATIENCE: Duration = Duration::from_secs(300);
const NODE: &str = "node/bin/node";
const FASTMCP: &str = "fastmcp/bin/python";
const OLD: &str = "1.16/bin/python";

/// The directory of the installed programs, and a home for them.
struct Peers(PathBuf, tempfile::TempDir);

impl Peers {
    fn command(&self, program: &str, role: &str) -> Command {
        let (mut command, suffix) = (Command::new(self.0.join(program)), if program == NODE { "mjs" } else { "py" });
        command.arg(format!("{}/tests/mcp/peers/{role}.{suffix}", env!("CARGO_MANIFEST_DIR")));
        command.env_clear().env("HOME", self.1.path()).env("TOOLS", &self.0).env("FASTMCP_CHECK_FOR_UPDATES", "off");
        command.current_dir(self.1.path()).stdin(Stdio::null()).stdout(Stdio::piped()).kill_on_drop(true);
        command
    }

    /// A server and its URL.
    async fn serve(&self, program: &str, port: u16) -> (Child, String) {
        let mut child = self.command(program, "server").arg(port.to_string()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        (child, timeout(PATIENCE, lines.next_line()).await.unwrap().unwrap().expect("the server starts"))
    }

    /// What two agents see in each mode at each URL.
    async fn run(&self, program: &str, key: &str, runs: &[[&str; 2]]) -> Vec<Value> {
        let running = self.command(program, "client").arg(key).args(runs.as_flattened()).output();
        let output = timeout(PATIENCE, running).await.unwrap().unwrap();
        let [lines, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(output.status.success(), "{program} {:?}: {errors}", runs.get(lines.lines().count()));
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
}

/// Tools for each of which some SDK rejects a whole list.
fn invalid_tools() -> Vec<Value> {
    let output = |property| json!({ "outputSchema": { "type": "object", "properties": { "a": property } } });
    let faults = [
        json!({ "inputSchema": {} }),
        json!({ "inputSchema": { "type": "object", "properties": { "a": true }, "required": null } }),
        json!({ "description": null, "annotations": { "readOnlyHint": "yes" }, "icons": [{}] }),
        json!({ "outputSchema": { "type": "array" } }),
        output(json!({ "$ref": "#/$defs/Gone" })),
        output(json!({ "type": "int" })),
        output(json!({ "type": "string", "pattern": r"(?P<a>\_)" })),
    ];
    faults.into_iter().enumerate().map(|(number, fault)| with(fault, json!({ "name": format!("t{number}") }))).collect()
}

#[tokio::test]
async fn real_clients_see_the_same_at_real_servers_directly_and_through_the_gateway() {
    let Some(installed) = tool("mcp-peers/installed") else { return };
    let (peers, port) = (Peers(installed.parent().unwrap().to_owned(), tempfile::tempdir().unwrap()), free().port());
    let ((mut old_server, old), (_fastmcp, fastmcp), (_typescript, typescript)) =
        tokio::join!(peers.serve(OLD, port), peers.serve(FASTMCP, 0), peers.serve(NODE, 0));
    let invalid = Server::start("invalid", LEGACY).await;
    invalid.state().tools = invalid_tools();

    let services = [("tools", &old), ("fastmcp", &fastmcp), ("typescript", &typescript), ("mixed", &old)]
        .map(|(name, url)| (name, url, free()));
    let listeners = services.map(|(name, _, address)| format!("http://{address}?service={name}.default"));
    let gateway = Gateway::with(&["--listen", &listeners.join(",")], &[]).await;
    for (name, url, _) in services {
        let mut servers = vec![json!({ "config": "real", "prefix": "" })];
        servers.extend((name == "mixed").then(|| json!({ "config": "invalid" })));
        let tools = service(&[config("real", url), invalid.config()], json!({ "servers": servers }));
        gateway.apply(&[with(tools, json!({ "metadata": { "name": name } }))]).await;
    }
    let through = services.map(|(.., address)| format!("http://{address}/mcp"));

    for (program, modes) in [(FASTMCP, &["auto", "legacy"][..]), (NODE, &["auto", "legacy", "v1"])] {
        let urls = [&old, &through[0], &fastmcp, &through[1], &typescript, &through[2], &through[3]];
        let mut runs: Vec<_> = modes.iter().flat_map(|mode| urls.map(|url| [*mode, url.as_str()])).collect();
        // Without the gateway, a client that speaks only this version can't use these servers.
        runs.extend([[MODERN, &through[0]], [MODERN, &through[2]]]);
        let seen = peers.run(program, &gateway.ann, &runs).await;
        let (by_mode, modern) = seen.as_chunks::<7>();
        let expected = |tools: usize| json!([tools, "blank", "blank", "a", "FIRST and SECOND"]);
        for (mode, seen) in modes.iter().zip(by_mode) {
            assert_eq!([&seen[1], &seen[3], &seen[5]], [&seen[0], &seen[2], &seen[4]], "{program} {mode}");
            assert_eq!([&seen[1], &seen[5], &seen[6]], [2, 1051, 9].map(expected).each_ref(), "{program} {mode}");
        }
        assert_eq!([&modern[0][4], &modern[1][4]], ["FIRST and SECOND"; 2], "{program}");
    }

    let connect = |version| Client::connect(gateway.nodes[0].http, version, Some(&gateway.ann));
    let clients = [connect(MODERN).await, connect(LEGACY).await];
    let have_new_tabs = async || {
        for client in &clients {
            assert_eq!(client.text("visit", json!({ "page": "a" })).await, "blank");
        }
    };
    have_new_tabs().await;
    old_server.kill().await.unwrap();
    let _restarted = peers.serve(OLD, port).await;
    have_new_tabs().await;
}
