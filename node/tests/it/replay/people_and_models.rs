//! What 0.3.0 stored for people, models, tools and certificates, and what it gave to their clients.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use octelium_node::node::Node;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use super::{RELEASES, start};
use crate::{
    people::{
        oauth_clients::ide::{Ide, error, tokens},
        scim::client::Scim,
        support::{PORTAL, WIKI, browser::Browser, who},
    },
    support::{
        cluster::{Cluster, DOMAIN},
        http::get,
        mcp,
        process::client_program,
        tool,
    },
};

fn file(name: &str) -> PathBuf {
    Path::new(RELEASES).join("0.3.0").join(name)
}

/// Runs this test again with the clock stopped at `time`, unless this is that run. Most of what was stored has expired since.
async fn is_at(time: i64) -> bool {
    if env::var_os("FAKETIME").is_some() {
        return true;
    }
    let Some(library) = tool("faketime/libfaketimeMT.so.1") else { return false };
    let mut again = Command::new(env::current_exe().unwrap());
    again.args(["--exact", std::thread::current().name().unwrap()]).kill_on_drop(true);
    again.env("LD_PRELOAD", library).env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    let output =
        again.env("FAKETIME", time.to_string()).env("FAKETIME_FMT", "%s").env("TZ", "UTC").output().await.unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains("test result: ok. 1 passed"), "{text}");
    false
}

/// Runs `octeliumctl` with this process's clock.
async fn ctl(node: &Node, home: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(client_program("octeliumctl").unwrap());
    command.args(arguments).env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", home).env("NO_PROXY", "*");
    command.env("OCTELIUM_ADDRESS", node.addresses[1].address.to_string()).env("OCTELIUM_CA_FILE", &node.ca_file);
    let output = command.env("OCTELIUM_BACKUP_PASSPHRASE", "correct horse battery staple").output().await.unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Later versions may add members, and items at the end of a list.
fn holds(whole: &Value, part: &Value) -> bool {
    match part {
        Value::Object(members) => members.iter().all(|(name, value)| holds(&whole[name], value)),
        Value::Array(items) => items.iter().enumerate().all(|(index, item)| holds(&whole[index], item)),
        _ => whole == part,
    }
}

#[tokio::test]
async fn everything_that_0_3_0_stored_and_handed_out_still_counts() {
    let handed: Value = serde_json::from_slice(&fs::read(file("handed-out.json")).unwrap()).unwrap();
    if client_program("octeliumctl").is_none() || !is_at(handed["time"].as_i64().unwrap()).await {
        return;
    }
    let text = |name: &str| handed[name].as_str().unwrap();
    let (node, _directory) = start("0.3.0", DOMAIN).await;
    let (http, https, home) = (node.addresses[0].address, node.addresses[1].address, TempDir::new().unwrap());
    ctl(&node, home.path(), &["login", "--auth-token", text("root")]).await;
    for (command, printed) in handed["printed"].as_object().unwrap() {
        let now = ctl(&node, home.path(), &[command.split(' ').collect(), vec!["-o", "json"]].concat()).await;
        assert!(holds(&serde_json::from_str(&now).unwrap(), printed), "{command}: {now}");
    }
    let export = file("export.yaml").display().to_string();
    ctl(&node, home.path(), &["diff", &export]).await;

    // The portal and the Services show the certificates that came by ACME.
    let ca = file("acme-root.pem");
    let browser = Browser::new(&[https], &ca);
    for url in [PORTAL, WIKI] {
        for (name, value) in handed["cookies"][url].as_object().unwrap() {
            browser.set_cookie(url, name, value.as_str().unwrap());
        }
    }
    assert_eq!(who(&browser).await, "alice");
    let ide = Ide::new(https, &ca, "https://docs.octelium.test");
    for token in ["apiKey", "clientAccess"] {
        assert_eq!(ide.get("docs", "/", text(token)).await.text(), "hello", "{token}");
    }
    tokens(&ide.refresh(text("clientRefresh"), &[]).await);
    tokens(&ide.redeem(text("openCode"), &[]).await);
    assert_eq!(error(&ide.redeem(text("spentCode"), &[]).await), "400 invalid_grant");
    assert_eq!(browser.post(PORTAL, &format!("{PORTAL}/oauth2/token"), text("deviceForm")).await.status, 200);

    let client = mcp::Client {
        host: "tools",
        address: http,
        version: mcp::LEGACY,
        token: Some(text("apiKey").to_owned()),
        session: Some(text("mcpSession").to_owned()),
    };
    assert_eq!(mcp::result(&client.ask("ping", json!({})).await), json!({}));
    let mut scim = Scim::at(https, &ca).await;
    for collection in ["Users", "Groups"] {
        assert_eq!(scim.get(collection).await["totalResults"], 1, "{collection}");
    }
    for code in ["appCode", "recoveryCode"] {
        let page = browser.open(&format!("{PORTAL}/authenticators/verify")).await;
        let page = browser.submit(&page, "/authenticators/verify", &[("code", text(code))]).await;
        assert_eq!((page.status, page.url.path()), (200, "/"), "{code}");
    }
    drop(scim);
    node.stop().await.unwrap();

    let (new, home) = (Cluster::start().await, TempDir::new().unwrap());
    let root = new.node.root_token.clone().unwrap();
    ctl(&new.node, home.path(), &["login", "--auth-token", &root]).await;
    ctl(&new.node, home.path(), &["restore", &file("backup.octelium").display().to_string(), "--yes"]).await;
    assert_eq!(new.call(&get("docs", "/").token(text("apiKey"))).await.text(), "hello");
}
