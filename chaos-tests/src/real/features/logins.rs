//! People log in with each step at another node, send their callbacks more than once, and log out.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use tokio::time::sleep;

use super::{
    Features,
    claims::{self, Proof, Question},
};
use crate::{
    invariants::logged_in_once::Redeemed,
    real::{
        client::{Answer, request},
        nodes::DOMAIN,
        servers::oidc::parameter,
    },
    sim::Random,
};

const LOGGED_IN: &str = "log-ins";
const REPLAYED: &str = "callbacks refused a second time";
const USED: &str = "uses of a cookie";
const REFUSED: &str = "cookies refused after a log-out";
pub const DEEDS: [&str; 4] = [LOGGED_IN, REPLAYED, USED, REFUSED];
const LOGIN_COOKIE: &str = "__Host-octelium-login=";
const START: &str = "/login/start";
const TRIES: usize = 3;
/// So many of the last callbacks are sent again. None of them has expired.
const CALLBACKS_KEPT: usize = 16;

/// One person's browser, behind a proxy that ends TLS.
struct Browser {
    number: u64,
    /// By host and name.
    cookies: BTreeMap<(String, String), String>,
    /// What its log-in has led to.
    claims: Vec<usize>,
}

impl Browser {
    /// Each person logs in twice: the first time makes their User.
    fn person(&self) -> String {
        format!("person-{}", self.number / 2)
    }

    fn request(&self, line: &str, host: &str, form: &str) -> String {
        let own = self.cookies.iter().filter(|((of, _), _)| of == host);
        let cookies: Vec<_> = own.map(|((_, name), value)| format!("{name}={value}")).collect();
        // Failed log-ins are counted by address.
        let headers = format!(
            "Accept: text/html\r\nSec-Fetch-Mode: navigate\r\nOrigin: https://{host}\r\nCookie: {}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\nX-Forwarded-Proto: https\r\nX-Forwarded-For: 192.0.2.{}\r\n",
            cookies.join("; "),
            self.number % 256
        );
        request(line, host, &headers, form)
    }

    fn keep_cookies(&mut self, host: &str, answer: &Answer) {
        let set = answer.message.headers("set-cookie").filter_map(|cookie| cookie.split(';').next()?.split_once('='));
        self.cookies.extend(set.map(|(name, value)| ((host.to_owned(), name.to_owned()), value.to_owned())));
    }

    /// Returns where a node sends it. Like a person, it tries again if that fails.
    async fn open(&mut self, features: &Features, random: &mut Random, host: &str, path: &str) -> Result<String> {
        for _ in 0..TRIES {
            let node = features.world.any(random);
            // A node whose clock is behind makes a state that the others take for expired, and so don't keep as used.
            if path.starts_with(START) && features.world.history.inner.lock().wrong_clock == Some(node) {
                continue;
            }
            let request = self.request(&format!("GET {path}"), host, "");
            let Ok(answer) = features.world.send(node, request).await else { continue };
            self.keep_cookies(host, &answer);
            if let Some(location) = answer.message.header("location") {
                return Ok(location.to_owned());
            }
        }
        bail!("no redirect")
    }

    async fn claim(&mut self, features: &Features, host: &str, path: &str, expected: String) {
        let question = Question::Request(self.request(&format!("GET {path}"), host, ""));
        let (what, deeds) = (format!("the cookie of log-in {} for {host}", self.number), [USED, REFUSED]);
        self.claims.push(claims::add(features, what, false, Proof { deeds, question, expected }).await);
    }
}

pub async fn run(features: Arc<Features>, mut random: Random) {
    let (mut callbacks, mut browsers) = (VecDeque::new(), Vec::new());
    for number in 0..u64::MAX {
        let mut browser = Browser { number, cookies: BTreeMap::new(), claims: Vec::new() };
        // Under a fault, any step may fail.
        log_in(&features, &mut random, &mut browser, &mut callbacks).await.ok();
        browsers.extend((!browser.claims.is_empty()).then_some(browser));
        sleep(Duration::from_millis(500 + random.below(1_500))).await;
        if !browsers.is_empty() && random.chance(50) {
            let browser = browsers.swap_remove(random.below(browsers.len() as u64) as usize);
            log_out(&features, &mut random, &browser).await.ok();
        }
        callbacks.truncate(CALLBACKS_KEPT);
        if let Some((login, callback)) = callbacks.get(random.below(callbacks.len().max(1) as u64) as usize) {
            let answer = redeem(&features, features.world.any(&mut random), *login, callback).await;
            if answer.is_some_and(|answer| answer.status == 303 && !gives_cookie(&answer)) {
                features.world.history.did(REPLAYED);
            }
        }
    }
}

async fn log_in(
    features: &Features,
    random: &mut Random,
    browser: &mut Browser,
    callbacks: &mut VecDeque<(u64, String)>,
) -> Result<()> {
    let (world, host, person) = (&features.world, format!("closed.{DOMAIN}"), browser.person());
    let to_domain = browser.open(features, random, &host, "/").await?;
    let handshake = parameter(&to_domain, "request")?;
    let start = format!("{START}?provider=company&request={handshake}");
    let to_provider = browser.open(features, random, DOMAIN, &start).await?;

    let (nonce, state) = (parameter(&to_provider, "nonce")?, parameter(&to_provider, "state")?);
    let callback = browser.request(&format!("GET /callback?code={person}.{nonce}&state={state}"), DOMAIN, "");
    callbacks.push_front((browser.number, callback.clone()));
    let [one, other] = [(); 2].map(|()| redeem(features, world.any(random), browser.number, &callback));
    let (one, other) = tokio::join!(one, other);
    browser.keep_cookies(DOMAIN, &one.into_iter().chain(other).find(gives_cookie).context("no cookie")?);
    browser.claim(features, DOMAIN, "/logout", format!("<strong>{person}")).await;

    let to_host = browser.open(features, random, DOMAIN, &format!("/login?request={handshake}")).await?;
    let finish = format!("/.octelium/finish?ticket={}", parameter(&to_host, "ticket")?);
    // A node whose clock is ahead finds the ticket expired.
    let to_page = browser.open(features, random, &host, &finish).await?;
    ensure!(to_page == format!("https://{host}/"));
    world.history.did(LOGGED_IN);
    browser.claim(features, &host, "/.octelium/whoami", format!("\"{person}@example.com\"")).await;
    Ok(())
}

fn gives_cookie(answer: &Answer) -> bool {
    answer.message.headers("set-cookie").any(|cookie| cookie.starts_with(LOGIN_COOKIE))
}

/// Sends a callback. The provider takes its code any number of times, so only the nodes can refuse it.
async fn redeem(features: &Features, node: usize, login: u64, callback: &str) -> Option<Answer> {
    let (history, sent) = (&features.world.history, features.world.history.now());
    let answer = features.world.send(node, callback.to_owned()).await.ok()?;
    if gives_cookie(&answer) {
        let mut inner = history.inner.lock();
        let is_first = !inner.redeemed.iter().any(|other| other.login != login && other.login / 2 == login / 2);
        let is_node_upgraded = node < inner.upgrades.len();
        inner.redeemed.push(Redeemed { login, node, sent, answered: history.now(), is_first, is_node_upgraded });
    }
    Some(answer)
}

async fn log_out(features: &Features, random: &mut Random, browser: &Browser) -> Result<()> {
    let world = &features.world;
    let page = world.send(world.any(random), browser.request("GET /logout", DOMAIN, "")).await?.message.body;
    let token = page.split_once("name=\"csrf\" value=\"").and_then(|(_, rest)| rest.split('"').next());
    let form = browser.request("POST /logout", DOMAIN, &format!("csrf={}", token.context("no form")?));
    let node = world.any(random);
    let posting = async {
        ensure!(world.send(node, form).await?.status == 303);
        Ok(())
    };
    claims::end(features, &browser.claims, posting).await
}
