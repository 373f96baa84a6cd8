//! The MCP gateway and the bridge with the official SDKs, reference servers and conformance suite. `.ci/tools/mcp` installs
//! them, and their drivers are in `node/tests/mcp`.

mod bridge;
mod playwright;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time::timeout,
};

use crate::{
    ports::free,
    support::{
        llm::Gateway,
        mcp::{Client, LEGACY, MODERN, bridge::Bridge},
        tool,
    },
};

/// The SDKs take long to import.
const PATIENCE: Duration = Duration::from_secs(300);
const DRIVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mcp");

/// The directory of the installed programs, and a home for them.
struct Tools(PathBuf, tempfile::TempDir);

impl Tools {
    fn find() -> Option<Self> {
        Some(Self(tool("mcp/installed")?.parent()?.to_owned(), tempfile::tempdir().unwrap()))
    }

    /// `sdk` is `current` or `old`.
    fn python(&self, sdk: &str, script: &str) -> Command {
        let mut command = Command::new(self.0.join(sdk).join("bin/python"));
        command.arg(Path::new(DRIVERS).join(script)).env_clear().env("HOME", self.1.path());
        command.current_dir(self.1.path()).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    async fn run(&self, sdk: &str, script: &str, arguments: &[&str]) {
        let output = timeout(PATIENCE, self.python(sdk, script).args(arguments).output()).await.unwrap().unwrap();
        println!("{}", String::from_utf8_lossy(&output.stdout));
        assert!(output.status.success(), "{sdk} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// A server and its URL.
    async fn serve(&self, sdk: &str, script: &str) -> (Child, String) {
        let mut child = self.python(sdk, script).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        (child, timeout(PATIENCE, lines.next_line()).await.unwrap().unwrap().expect("the server starts"))
    }

    async fn bridge(&self, server: &str, argument: &Path) -> Option<Bridge> {
        let script = self.0.join(format!("node_modules/@modelcontextprotocol/{server}/dist/index.js"));
        Bridge::start(&[self.0.join("node/bin/node"), script, argument.to_owned()]).await
    }
}

fn manifest(name: &str, urls: &[(&str, &str)]) -> String {
    let text = fs::read_to_string(Path::new(DRIVERS).join(name)).unwrap();
    urls.iter().fold(text, |text, (word, url)| text.replace(word, url))
}

#[tokio::test]
async fn both_sdks_use_four_servers_through_the_gateway_and_a_killed_one_returns() {
    let Some(tools) = Tools::find() else { return };
    let (address, directory) = (free(), tempfile::tempdir().unwrap());
    let Some(everything) = tools.bridge("server-everything", Path::new("stdio")).await else { return };
    let Some(files) = tools.bridge("server-filesystem", directory.path()).await else { return };
    let ((_new, new), (_old, old)) =
        tokio::join!(tools.serve("current", "server.py"), tools.serve("old", "old_server.py"));
    let gateway = Gateway::with(&["--listen", &format!("http://{address}?service=tools.default")], &[]).await;
    let (everything_url, files_url) = (everything.url(), files.url());
    let urls =
        [("NEW_URL", &*new), ("OLD_URL", &*old), ("EVERYTHING_URL", &*everything_url), ("FILES_URL", &*files_url)];
    gateway.api.apply_text(&manifest("sdk.yaml", &urls)).await;

    // Before the SDKs, so that each client's process is the one that the bridge started last.
    fs::write(directory.path().join("kept.txt"), "still there").unwrap();
    for version in [MODERN, LEGACY] {
        let client = Client::connect(gateway.nodes[0].http, version, Some(&gateway.ann)).await;
        assert_eq!(client.text("files_read_text_file", json!({ "path": "kept.txt" })).await, "still there");
        files.kill_server().await;
        assert_eq!(client.text("files_read_text_file", json!({ "path": "kept.txt" })).await, "still there");
    }

    for sdk in ["current", "old"] {
        tools.run(sdk, "sdk.py", &["bridge", &everything_url]).await;
        tools.run(sdk, "sdk.py", &["gateway", &format!("http://{address}/mcp"), &gateway.ann]).await;
    }
}

#[tokio::test]
async fn m6_each_scenario_of_the_conformance_suite_that_passes_directly_passes_through_the_gateway() {
    let Some(tools) = Tools::find() else { return };
    let ((_server, url), alone, federated) = (tools.serve("current", "server.py").await, free(), free());
    let listen = format!("http://{alone}?service=alone.default,http://{federated}?service=federated.default");
    let gateway = Gateway::with(&["--listen", &listen], &[]).await;
    gateway.api.apply_text(&manifest("conformance.yaml", &[("NEW_URL", &url)])).await;
    let [alone, federated] = [alone, federated].map(|address| format!("http://{address}/mcp"));
    let run = async |version| {
        tools.run("current", "conformance.py", &[tools.0.to_str().unwrap(), version, &url, &alone, &federated]).await;
    };
    tokio::join!(run(MODERN), run(LEGACY));
}
