//! Playwright's MCP server with its default profile. `.ci/tools/browser` installs it.

use std::{env, fs, time::Duration};

use serde_json::json;
use tokio::time::{Instant, interval};

use crate::support::{
    browser::keep_addresses,
    llm::Gateway,
    mcp::{Client, LEGACY, MODERN, bridge::Bridge, config, service, text},
    tool,
    upstream::{Upstream, answer},
};

/// Opens a page in the client's browser. Returns the cookies that it sent.
async fn visit(client: &Client, site: &Upstream, path: &str) -> String {
    let earlier = site.seen().len();
    let request = client.tool_request("browser_navigate", json!({ "url": format!("{}{path}", site.url()) }));
    let call = client.open(&request).await;
    // On a busy machine, a browser takes longer to start than a response is waited for.
    let (deadline, mut polls) = (Instant::now() + super::PATIENCE, interval(Duration::from_millis(50)));
    let seen = loop {
        match site.seen().into_iter().skip(earlier).find(|seen| seen.target == path) {
            Some(seen) => break seen,
            None => assert!(polls.tick().await < deadline, "{}", call.finish().await.text()),
        }
    };
    text(&call.finish().await);
    seen.header("cookie").unwrap_or_default().to_owned()
}

#[tokio::test]
async fn bobs_browser_never_sends_anns_cookie() {
    let Some(server) = tool("browser/tests/node_modules/@playwright/mcp/cli.js") else { return };
    let Some(node) = tool("browser/node/bin/node") else { return };
    let _steady = keep_addresses().await;
    let (path, directory) = (env::var_os("PATH").unwrap(), tempfile::tempdir().unwrap());
    let chromium = env::split_paths(&path).map(|folder| folder.join("chromium")).find(|file| file.exists()).unwrap();
    let options =
        json!({ "executablePath": chromium, "args": ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"] });
    fs::write(directory.path().join("config.json"), json!({ "browser": { "launchOptions": options } }).to_string())
        .unwrap();
    let bridge = Bridge::with(|command| {
        command.arg("--").args([node, server]).args(["--headless", "--no-sandbox", "--config", "config.json"]);
        command.envs(["SYSTEM", "SESSION"].map(|bus| (format!("DBUS_{bus}_BUS_ADDRESS"), "disabled:")));
        command.current_dir(&directory)
    });
    let Some(mut bridge) = bridge.await else { return };
    let site = Upstream::start(|seen| {
        let cookie = (seen.target == "/login").then_some(("Set-Cookie", "user=ann; Max-Age=3600"));
        answer("200 OK", cookie.as_slice(), "Hello")
    });
    let (site, gateway) = tokio::join!(site, Gateway::start());
    let servers = json!({ "servers": [{ "config": "web", "prefix": "" }] });
    gateway.apply(&[service(&[config("web", &bridge.url())], servers)]).await;

    for (address, version) in [(bridge.address, LEGACY), (gateway.nodes[0].http, MODERN)] {
        let ann = Client::connect(address, version, Some(&gateway.ann)).await;
        let bob = Client::connect(address, version, Some(&gateway.bob)).await;
        assert_eq!(visit(&ann, &site, "/login").await, "");
        assert_eq!(visit(&bob, &site, "/meanwhile").await, "");
        assert_eq!(visit(&ann, &site, "/again").await, "user=ann");
        // Closing would write her cookie to a profile, where the next round's first visit would find it.
        for client in [bob, ann] {
            client.text("browser_close", json!({})).await;
        }
    }
    assert_eq!(bridge.stop().await, Some(0));
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 1, "no snapshot of a page is where others can read it");
}
