//! The MCP gateway and the bridge with the official SDKs and reference servers. `.ci/tools/mcp` installs
//! them, and their drivers are in `node/tests/mcp`.

mod bridge;
mod playwright;

use std::{fs, path::Path};

use serde_json::json;

use crate::{
    fixtures::mcp::sdks::{PATIENCE, Tools, manifest},
    ports::free,
    support::{
        llm::Gateway,
        mcp::{Client, LEGACY, MODERN},
    },
};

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
