//! A browser in the console.

use std::{net::SocketAddr, path::Path};

use octelium_api::control::GetConsoleLinkRequest;

use crate::{
    people::support::browser::{Browser, Page},
    support::api::Api,
};

pub const CONSOLE: &str = "https://octelium.test/console";

pub async fn link(api: &Api) -> String {
    api.control().get_console_link(GetConsoleLinkRequest {}).await.unwrap().into_inner().url
}

/// Opens a link, and posts its fragment as the page's script does.
pub async fn follow(browser: &Browser, link: &str) -> Page {
    let (url, secret) = link.split_once('#').unwrap();
    browser.submit(&browser.open(url).await, "/console/open", &[("token", secret)]).await
}

/// A new browser that acts as the Session of `api`.
pub async fn open(api: &Api, nodes: &[SocketAddr], ca: &Path) -> Browser {
    let browser = Browser::new(nodes, ca);
    let page = follow(&browser, &link(api).await).await;
    assert_ne!(page.url.path(), "/console/open", "{page:?}");
    browser
}

/// The page at `rest`, which follows `/console`.
pub async fn visit(browser: &Browser, rest: &str) -> Page {
    browser.open(&format!("{CONSOLE}{rest}")).await
}

/// Asks for it as its own script does.
pub async fn update(browser: &Browser, rest: &str) -> Page {
    browser.send("GET", &format!("{CONSOLE}{rest}"), &[("X-Console-Update", "1")], "").await.0
}
