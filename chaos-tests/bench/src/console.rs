//! How long the pages of the console and the portal take, and how large they are, in a large cluster with traffic.

mod people;

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::{
    Options,
    client::{Target, post},
    gateways::{DOMAIN, Node, reachable},
    llm::{
        self,
        chat::{self, Chat, Pace},
        contender::configure,
    },
    load::{Expected, Load, Pattern},
    login::{self, browser::Browser},
    names::apply,
    statistics::spread,
    table::report::machine,
    upstream::{self, BODY_BYTES},
};

const SESSIONS_PER_SERVICE: usize = 10;
const SESSIONS_PER_USER_MAX: usize = 500;
const SERVICES_PER_APPLY: usize = 2500;
const LOG_INS_AT_ONCE: usize = 32;
/// Fills the ring of records, and several steps of the figures.
const TRAFFIC_FOR: Duration = Duration::from_secs(20);
const TIME_MAX: Duration = Duration::from_millis(300);
const BYTES_MAX: usize = 200_000;
/// Those that no link leads to: searches that go through everything, and the longest ranges.
const MORE_PAGES: &[&str] = &[
    "/",
    "/?q=no-such-name",
    "/keys",
    "/playground",
    "/console/services?q=no-such-name",
    "/console/people?q=no-such-name",
    "/console/traffic?q=no-such-path",
    "/console?range=24h",
    "/console/models",
    "/console/spending?q=person-1&by=user",
    "/console/spending?model=model-1&by=key",
    "/console/spending?payer=group-0&by=model",
    "/console/budgets?q=no-such-name",
    "/console/person?name=person-0",
    "/console/key?name=person-0-laptop",
    "/console/team?name=team-0",
    "/console/search?text=person-1",
    "/console/search?text=no-such-name",
    "/console/traffic?team=team-0",
];
/// The values of these parameters choose another kind of page.
const CHOICES: [&str; 3] = ["tab", "by", "kind"];
/// They would end the Session, or are no pages.
const SKIPPED: [&str; 5] = ["/logout", "/login", "/assets", "/console/spending.csv", "/console/access.csv"];

/// Prints the table to standard output.
pub async fn run(services: usize, options: &Options) -> Result<()> {
    let (directory, upstream, provider) = (tempfile::tempdir()?, upstream::start(0)?, login::provider::start()?);
    let (directory, sessions) = (directory.path(), services * SESSIONS_PER_SERVICE);
    let mut node = login::start_node(directory, upstream, true, provider, &[]).await?;
    eprintln!("creating {} people with their keys, Budgets and usage", options.people);
    people::create(&node, &directory.join("people.yaml"), options.people)?;
    let last_month = people::spend(node.kill()?, options.people).await?;
    node.restart()?;
    reachable(node.address).await?;
    let target = Target { address: node.address, tls: None };
    eprintln!("creating {services} Services and {sessions} Sessions");
    node.ctl(&["apply", &configure("llm.yaml", directory, "llm.yaml", llm::provider::start()?)?])?;
    let clients = create(&node, &directory.join("many.yaml"), services, upstream)?;
    for some in clients.chunks(LOG_INS_AT_ONCE) {
        let tasks = some.iter().map(|(form, sessions)| use_sessions(target.clone(), form.clone(), *sessions));
        tasks.collect::<JoinSet<_>>().join_all().await.into_iter().collect::<Result<()>>()?;
    }
    send_traffic(&node, &target, services, options).await?;

    let mut browser = Browser::new(target.clone());
    browser.log_in((DOMAIN, "/console"), provider, "dev").await?.expect(200, "")?;
    let cookies = browser.cookies(DOMAIN);
    let mut connection = target.connect().await?;
    let mut paths: Vec<String> = ["/console"].iter().chain(MORE_PAGES).map(ToString::to_string).collect();
    paths.extend(["payer", "user", "model"].map(|by| format!("/console/spending?month={last_month}&by={by}")));
    let mut kinds: BTreeSet<_> = paths.iter().map(|path| kind(path)).collect();
    let (mut next, mut misses) = (0, Vec::new());
    println!("| Page | Time, ms | Size, KB |\n|---|---|---|");
    while let Some(path) = paths.get(next).cloned() {
        let (request, mut times, mut bytes) = (login::request(DOMAIN, &path, &cookies), Vec::new(), 0);
        for _ in 0..options.rounds {
            let started = Instant::now();
            let (status, body) = connection.stream(&request, |_| ()).await?;
            times.push(started.elapsed().as_secs_f64() * 1e3);
            let text = str::from_utf8(body)?;
            // This cluster has no log-in by passkey, which that form says.
            let is_expected = status < 400 || status == 409 && path.starts_with("/console/invite");
            ensure!(is_expected, "{path} got status {status}: {text:.4000}");
            ensure!(path != "/console/budgets" || text.contains(">99%<"), "the Budgets aren't in use: {text:.4000}");
            bytes = body.len().max(bytes);
            paths.extend(links(text).filter(|link| kinds.insert(kind(link))));
        }
        println!("| `{path:.60}` | {} | {:.0} |", spread(&times, 0), bytes as f64 / 1e3);
        if bytes > BYTES_MAX || times.iter().any(|time| *time > TIME_MAX.as_secs_f64() * 1e3) {
            misses.push(path);
        }
        next += 1;
    }
    println!(
        "\n{} people, {services} Services, {sessions} Sessions and {} rounds. Sizes are without compression.",
        options.people, options.rounds
    );
    println!("Hardware: {}.", machine()?);
    ensure!(misses.is_empty(), "these took more than {TIME_MAX:?} or {BYTES_MAX} bytes: {}", misses.join(" "));
    Ok(())
}

/// The paths of the console and the portal that a page links to.
fn links(page: &str) -> impl Iterator<Item = String> {
    let all = page.split("<a ").skip(1).filter_map(|anchor| anchor.split_once("href=\"")?.1.split('"').next());
    let own = all.filter(|link| link.starts_with('/') && !SKIPPED.iter().any(|path| link.starts_with(path)));
    own.filter_map(|link| link.replace("&amp;", "&").replace("&#38;", "&").split('#').next().map(str::to_owned))
}

/// Links that differ only in names lead to the same kind of page.
fn kind(link: &str) -> Vec<String> {
    let name = |part: &str| match part.split_once('=') {
        Some((name, _)) if !CHOICES.contains(&name) => name.to_owned(),
        Some(_) => part.to_owned(),
        // The portal has the names of Services in its paths.
        None => part.replace(|sign: char| sign.is_ascii_digit(), ""),
    };
    link.split(['?', '&']).take(2).map(name).collect()
}

/// Creates the Services and the Users. Returns the form of each User's OAuth2 client, and how many Sessions it is to have.
fn create(node: &Node, file: &Path, services: usize, upstream: SocketAddr) -> Result<Vec<(String, usize)>> {
    let resource =
        |kind: &str, name: &str, spec: Value| json!({ "kind": kind, "metadata": { "name": name }, "spec": spec });
    let url = format!("http://{upstream}");
    let long = json!({ "mode": "HTTP", "isPublic": true, "authorization": { "policies": ["developers"] }, "config": { "upstream": { "url": url } } });
    let short = json!({ "upstream": url, "allow": { "groups": ["dev"] } });
    let service = |number: usize| {
        let spec = [&short, &long][number % 2].clone();
        resource("Service", &format!("service-{number}"), spec)
    };
    for some in (0..services).map(service).collect::<Vec<_>>().chunks(SERVICES_PER_APPLY) {
        apply(node, file, some)?;
    }
    let (sessions, each) = (services * SESSIONS_PER_SERVICE, services.min(SESSIONS_PER_USER_MAX));
    let names: Vec<_> = (0..sessions.div_ceil(each)).map(|number| format!("program-{number}")).collect();
    let mut documents =
        vec![resource("Group", "dev", json!({ "authorization": { "policies": ["octelium-api-full-access"] } }))];
    for name in &names {
        documents.push(resource(
            "User",
            name,
            json!({ "type": "WORKLOAD", "groups": ["dev"], "session": { "maxPerUser": each } }),
        ));
        documents.push(resource("Credential", name, json!({ "type": "OAUTH2", "user": name })));
    }
    apply(node, file, &documents)?;
    let client = |(number, name): (usize, &String)| {
        let made: Value =
            serde_json::from_str(&node.ctl(&["create", "credential", "--rotate", name, "-o", "json"])?)?;
        let member = |name: &str| made["oauth2Credentials"][name].as_str().context("no OAuth2 credential");
        let form = format!(
            "grant_type=client_credentials&client_id={}&client_secret={}",
            member("clientID")?,
            member("clientSecret")?
        );
        Ok((form, each.min(sessions - number * each)))
    };
    names.iter().enumerate().map(client).collect()
}

/// A client gets a Session for each scope. With the first, it asks a model, so that there are usage and budgets.
async fn use_sessions(target: Target, form: String, sessions: usize) -> Result<()> {
    let mut connection = target.connect().await?;
    for number in 0..sessions {
        let service = if number == 0 { "ai".to_owned() } else { format!("service-{number}") };
        let form = format!("{form}&scope=service:{service}.default");
        let request = post(DOMAIN, "/oauth2/token", "Content-Type: application/x-www-form-urlencoded", &form);
        let (status, body) = connection.stream(&request, |_| ()).await?;
        ensure!(status == 200, "a log-in got status {status}: {:.400}", String::from_utf8_lossy(body));
        if number == 0 {
            let issued: Value = serde_json::from_slice(body)?;
            let token = issued["access_token"].as_str().context("no access token")?;
            let headers = format!("Authorization: Bearer {token}\r\nContent-Type: application/json");
            let request = post(&format!("ai.{DOMAIN}"), chat::PATH, &headers, &Chat::small(Pace::Whole).body("fast"));
            let (status, body) = connection.stream(&request, |_| ()).await?;
            chat::check(status, body)?;
        }
    }
    Ok(())
}

/// Requests to every Service, and last some that are refused.
async fn send_traffic(node: &Node, target: &Target, services: usize, options: &Options) -> Result<()> {
    let request = |number, credential: &str| {
        format!("GET /api/users HTTP/1.1\r\nHost: service-{number}.{DOMAIN}\r\n{credential}\r\n")
    };
    let token = format!("Authorization: Bearer {}\r\n", node.token);
    let load = Load {
        target: target.clone(),
        requests: (0..services).map(|number| request(number, &token)).collect(),
        connections: options.connections,
        pattern: Pattern::KeepAlive,
        expected: Expected::BytesMin(BODY_BYTES),
    };
    load.run(TRAFFIC_FOR).await?;
    for number in 0..services.min(20) {
        target.fetch(&request(number, "")).await?;
    }
    Ok(())
}
