//! People's visits. These are HTTP clients that act like browsers: they keep cookies, follow redirects and send forms, but
//! run no script.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::{
    caller::{Caller, Callers},
    http::FILLER,
};
use crate::{gateways::DOMAIN, login::browser::Browser};

const PEOPLE: usize = 19;
const PORTAL: [&str; 5] = ["/", "/sessions", "/usage", "/keys", "/authenticators"];
const CONSOLE: [&str; 8] = ["", "/services", "/traffic", "/why", "/models", "/people", "/cluster", "/changes"];

pub fn start(callers: &mut Callers) {
    callers.add("browsers: from log-in to log-out", 1500, async |caller| {
        let mut browser = Browser::new(caller.member().plain());
        let outcome = visit(caller, &mut browser).await;
        caller.member().owe(browser.requests_to_services);
        outcome
    });
}

async fn visit(caller: &Caller, browser: &mut Browser) -> Result<()> {
    let (application, person) = (format!("named.{DOMAIN}"), caller.round % PEOPLE);
    browser.log_in((&application, "/"), caller.soak.provider, &format!("dev-{person}")).await?.expect(200, FILLER)?;
    for _ in 0..10 {
        browser.get(&application, "/headers", "").await?.expect(200, "x-octelium-identity: ")?;
        sleep(Duration::from_millis(50)).await;
    }
    browser.get(DOMAIN, PORTAL[caller.round % PORTAL.len()], "").await?.expect(200, "Log out")?;
    let page = format!("/console{}", CONSOLE[caller.round % CONSOLE.len()]);
    for more in ["", "\r\nX-Console-Update: 1"] {
        browser.get(DOMAIN, &page, more).await?.expect(200, r#"id="content""#)?;
    }
    // One person never logs out, so each log-in soon ends their oldest Session.
    if person == 0 {
        return Ok(());
    }
    let form = browser.get(DOMAIN, "/logout", "").await?.expect(200, "")?.body;
    let token = form.split_once(r#"name="csrf" value=""#).and_then(|(_, rest)| rest.split('"').next());
    browser.post(DOMAIN, "/logout", &format!("csrf={}", token.context("no form")?)).await?.expect(303, "")?;
    let after = browser.get(&application, "/", "").await?;
    ensure!(after.headers("location").any(|url| url.contains("/login")), "after the log-out, a cookie got {after}");
    Ok(())
}
