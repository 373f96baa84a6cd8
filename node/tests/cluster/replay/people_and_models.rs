//! What 0.3.0 stored for people, models, tools and certificates, and what it gave to their clients.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::{assert_printed, ctl, is_at};
use crate::{
    fixtures::{
        people::{
            scim::client::Scim,
            support::{PORTAL, WIKI, browser::Browser, who},
        },
        replay::{RELEASES, start},
    },
    people::oauth_clients::ide::{Ide, error, tokens},
    support::{
        cluster::{Cluster, DOMAIN},
        http::get,
        mcp,
        process::client_program,
    },
};

fn file(name: &str) -> PathBuf {
    Path::new(RELEASES).join("0.3.0").join(name)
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
    assert_printed(&node, home.path(), &handed["printed"], "").await;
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
