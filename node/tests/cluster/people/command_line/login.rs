//! `login` by browser and by device code, and what the Session then can do.

use std::fs;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use octelium_api::auth::{ClientLoginRequest, ClientLoginResponse};
use octelium_control::login::Reason;
use prost::Message;
use serde_json::{Value, json};
use url::Url;

use super::{BROWSER, Terminal, approve, decide, return_to, says};
use crate::{
    fixtures::people::support::{
        Office, PORTAL,
        browser::{Browser, Page},
        sessions_of, web,
    },
    support::{
        cluster::Cluster,
        http::get,
        manifest::{only, resource, rule},
        shell::shell,
        until,
    },
};

const LOGGED_IN: &str = "Logged in to octelium.test as alice\n";
const WRONG: &str = Reason::WrongCode.sentence();

/// `octelium.db`, with one Session whose tokens are opaque.
#[derive(Clone, PartialEq, Message)]
struct State {
    #[prost(btree_map = "string, message", tag = "1")]
    domains: std::collections::BTreeMap<String, Kept>,
}

#[derive(Clone, PartialEq, Message)]
struct Kept {
    #[prost(message, required, tag = "1")]
    tokens: octelium_api::auth::SessionToken,
    #[prost(message, required, tag = "2")]
    received_at: prost_types::Timestamp,
}

/// Makes the program believe that half of its access token's life is over.
fn age_tokens(terminal: &Terminal<'_>) {
    let file = format!("{}/octelium.db", terminal.home);
    let mut state = State::decode(fs::read(&file).unwrap().as_slice()).unwrap();
    state.domains.values_mut().for_each(|kept| kept.received_at.seconds -= kept.tokens.expires_in / 2 + 1);
    fs::write(file, state.encode_to_vec()).unwrap();
}

#[tokio::test]
async fn a_person_logs_in_with_the_browser_and_calls_what_is_theirs() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let (terminal, browser) = (Terminal::new(&root, "alice"), office.browser());
    let payroll = web("payroll", &office.upstream, only(&[rule("ALLOW", "'finance' in ctx.user.spec.groups")]));
    office.cluster.api.apply(&[payroll]).await;

    let (script, opened) = (root.path("browser.sh"), root.path("opened"));
    fs::write(&script, format!("echo \"$1\" > {opened}\n")).unwrap();
    let login = terminal.start("octeliumctl login", &[("BROWSER", &format!("no-such-browser:sh {script}"))]);
    let url = until("the browser", async || fs::read_to_string(&opened).ok().filter(|url| url.ends_with('\n'))).await;
    let back = approve(&browser, &browser.log_in(url.trim()).await).await;

    // Whatever else reaches the port leaves the program waiting.
    let other = ClientLoginResponse { authentication_token: "another's".into(), code_challenge: vec![7; 32] };
    let other = format!("?octelium_response={}", URL_SAFE_NO_PAD.encode(other.encode_to_vec()));
    let elsewhere = format!("/callback/success/guess?{}", back.query().unwrap());
    for stray in ["/favicon.ico", "?octelium_response=%%", &other, &elsewhere] {
        assert_eq!(return_to(&back.join(stray).unwrap()).await.status, 404, "{stray}");
    }
    // Nor can anybody who sees the token use it.
    let response = URL_SAFE_NO_PAD.decode(&*back.query_pairs().next().unwrap().1).unwrap();
    let token = ClientLoginResponse::decode(response.as_slice()).unwrap().authentication_token;
    assert!(office.cluster.api.try_log_in(&token, &[]).await.is_err());

    assert_eq!(return_to(&back).await.header("location"), Some(PORTAL));
    assert_eq!(login.end().await.ok(), LOGGED_IN);
    says(&terminal.run("octeliumctl whoami").await, 0, &["alice (HUMAN)", "(CLIENT)"]);
    says(&root.run(&["get", "session", "--user", "alice"]).await, 0, &["PROVIDER AAL", "company AAL1"]);

    assert_eq!(terminal.run("octeliumctl get service -o name").await.ok(), "wiki.default\n");
    says(&terminal.run("octeliumctl get service --mine").await, 0, &["wiki WEB login https://wiki.octelium.test"]);
    office.cluster.api.apply(&[web("blog", &office.upstream, json!({}))]).await;
    let names = terminal.run("octeliumctl get svc --mine -o name --items-per-page 1 --order-by-name").await.ok();
    assert_eq!(names, "blog.default\nwiki.default\n");
    assert_eq!(terminal.run("octeliumctl get user --mine").await.code, 2);

    let mut printed = Vec::new();
    for _ in 0..3 {
        printed.push(terminal.run("octeliumctl token").await.ok().trim().to_owned());
        age_tokens(&terminal);
    }
    assert!(printed[0] != printed[1] && printed[1] != printed[2], "it has renewed its own");
    for token in &printed {
        assert_eq!(office.cluster.call(&get("wiki", "/").token(token)).await.text(), "hello");
    }

    // A second log-in replaces the Session, and with it all its tokens.
    assert_eq!(terminal.log_in(&browser).await.ok(), LOGGED_IN);
    assert_eq!(sessions_of(&office.cluster.api, "alice").await.len(), 2, "the browser's and the program's");
    assert_eq!(office.cluster.call(&get("wiki", "/").token(&printed[2])).await.status, 401);
}

#[tokio::test]
async fn a_denial_in_the_browser_ends_the_wait() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let browser = office.logged_in("alice").await;
    let mut login = Terminal::new(&root, "alice").start("octeliumctl login", &[BROWSER]);
    return_to(&decide(&browser, &browser.open(&login.shown().await).await, "deny").await).await;
    says(&login.end().await, 4, &["denied in the browser"]);
    assert_eq!(sessions_of(&office.cluster.api, "alice").await.len(), 1);
}

#[tokio::test]
async fn a_request_without_a_challenge_is_not_approved() {
    let office = Office::start().await;
    let request = ClientLoginRequest {
        api_version: 1,
        callback_port: 20_000,
        callback_suffix: "abcde".into(),
        code_challenge: Vec::new(),
    };
    let url = format!("{PORTAL}/login?octelium_req={}", URL_SAFE_NO_PAD.encode(request.encode_to_vec()));
    let page = office.logged_in("alice").await.open(&url).await;
    assert_eq!(page.reason(), "INVALID");
    assert!(office.cause_of(&page).await.contains("upgrade the client"));
}

#[tokio::test]
async fn a_new_device_waits_for_approval_and_is_known_the_next_time() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let (terminal, browser) = (Terminal::new(&root, "alice"), office.logged_in("alice").await);
    let settings = json!({ "device": { "human": { "defaultState": "PENDING" } } });
    office.cluster.api.apply(&[resource("ClusterConfig", "default", settings)]).await;
    let machine_id = fs::read_to_string("/etc/machine-id").unwrap_or_default().trim().to_owned();
    let login = terminal.log_in(&browser).await;
    // Without that ID, only `auth device` registers.
    says(&login, 0, if machine_id.is_empty() { &[] } else { &["Device isn't approved"] });
    says(&terminal.run("octeliumctl auth device").await, 0, &["registered as a Device"]);
    says(&terminal.run("octeliumctl get svc --mine").await, 5, &["approve device NAME"]);

    let devices = async || {
        let list: Value = serde_json::from_str(&root.run(&["get", "device", "-o", "json"]).await.ok()).unwrap();
        list["items"].as_array().unwrap().clone()
    };
    let device = devices().await.pop().unwrap();
    let (name, id) = (device["metadata"]["name"].as_str().unwrap(), device["status"]["id"].as_str().unwrap());
    assert!(id.len() == 64 && id != machine_id, "{id}");
    root.run(&["update", "device", name, "--approve"]).await.ok();
    says(&terminal.run("octeliumctl get svc --mine").await, 0, &["wiki"]);

    assert_eq!(terminal.log_in(&browser).await.ok(), LOGGED_IN);
    terminal.run("octeliumctl auth device").await.ok();
    assert_eq!(devices().await.len(), 1);
    says(&root.run(&["get", "session", "--user", "alice"]).await, 0, &[name]);
    root.run(&["lock", "device", name]).await.ok();
    assert_eq!(terminal.run("octeliumctl get svc --mine").await.code, 5);
}

async fn enter(browser: &Browser, code: &str) -> Page {
    browser.submit(&browser.log_in(&format!("{PORTAL}/device")).await, "/device", &[("code", code)]).await
}

async fn answer(browser: &Browser, code: &str, answer: &str) {
    let done = browser.submit(&enter(browser, code).await, "/device", &[("answer", answer)]).await;
    assert_eq!((done.status, done.element("error").as_str()), (200, ""), "{done:?}");
}

/// Case 37.
#[tokio::test]
async fn over_ssh_or_without_a_display_a_code_logs_in() {
    let office = Office::start().await;
    let Some(root) = shell(&office.cluster).await else { return };
    let browser = office.browser();
    let [ssh, headless, denied] = ["ssh", "headless", "denied"].map(|name| Terminal::new(&root, name));
    let mut over_ssh = ssh.start("octelium login", &[BROWSER, ("SSH_CONNECTION", "127.0.0.1 1 127.0.0.1 22")]);
    let mut scoped = headless.start("octeliumctl login --scope service:wiki", &[]);
    let mut unwanted = denied.start("octeliumctl login --device", &[BROWSER]);

    let code = over_ssh.shown().await;
    assert!(over_ssh.said.contains(&format!("open {PORTAL}/device and")), "{}", over_ssh.said);
    assert_eq!(enter(&browser, "AAAA-AAAA").await.element("error"), WRONG);
    let asked = enter(&browser, &code.to_lowercase().replace('-', " ")).await;
    assert!(asked.text().contains("127.0.0.1"), "{asked:?}");
    answer(&browser, &code, "approve").await;
    assert_eq!(enter(&browser, &code).await.element("error"), WRONG, "it is answered");
    answer(&browser, &scoped.shown().await, "approve").await;
    answer(&browser, &unwanted.shown().await, "deny").await;

    assert_eq!(over_ssh.end().await.ok(), LOGGED_IN);
    says(&ssh.run("octelium status").await, 0, &["alice (HUMAN)", "(CLIENT)"]);
    says(&unwanted.end().await, 4, &["denied in the browser"]);
    scoped.end().await.ok();
    let token = headless.run("octeliumctl token").await.ok();
    assert_eq!(office.cluster.call(&get("wiki", "/").token(token.trim())).await.status, 200);
    assert_eq!(headless.run("octeliumctl get svc --mine").await.code, 5, "beyond its scope");
    says(&denied.run("octeliumctl login --scope nonsense").await, 1, &["cannot log in: invalid argument"]);
}

/// Case 37, for any program (RFC 8628).
#[tokio::test]
async fn polling_too_fast_gets_slow_down_and_open_codes_are_limited() {
    let office = Office::start().await;
    let (program, browser) = (office.browser(), office.logged_in("alice").await);
    let post = async |path: &str, form: &str| {
        let headers = [("Content-Type", "application/x-www-form-urlencoded")];
        program.send("POST", &format!("{PORTAL}/oauth2/{path}"), &headers, form).await.0
    };
    let poll = async |code: &str| {
        post("token", &format!("grant_type=urn:ietf:params:oauth:grant-type:device_code&device_code={code}"))
            .await
            .json()
    };
    let begin = async || {
        let begun = post("device", "client_id=any").await.json();
        assert_eq!(Url::parse(begun["verification_uri"].as_str().unwrap()).unwrap().path(), "/device");
        ["user_code", "device_code"].map(|name| begun[name].as_str().unwrap().to_owned())
    };
    let [user_code, device_code] = begin().await;
    assert_eq!(poll(&device_code).await["error"], "authorization_pending");
    until("slow_down", async || (poll(&device_code).await["error"] == "slow_down").then_some(())).await;
    assert_eq!(poll(&format!("{user_code}.guessed")).await["error"], "expired_token", "what is typed redeems nothing");

    let [user_code, device_code] = begin().await;
    answer(&browser, &user_code, "approve").await;
    let granted = poll(&device_code).await;
    let token = granted["access_token"].as_str().unwrap_or_else(|| panic!("{granted}"));
    assert_eq!(office.cluster.call(&get("wiki", "/").token(token)).await.status, 200);
    assert_eq!(poll(&device_code).await["error"], "expired_token", "it works once");

    let mut open = Vec::new();
    for _ in 1..10 {
        open.push(begin().await);
    }
    assert_eq!(post("device", "").await.status, 429);

    // Whoever guesses is stopped, and nobody else.
    let [user_code, _] = &open[0];
    until("the limit", async || (enter(&browser, "AAAA-AAAA").await.reason() == "TOO_MANY_ATTEMPTS").then_some(()))
        .await;
    assert_eq!(enter(&browser, user_code).await.reason(), "TOO_MANY_ATTEMPTS");
    answer(&office.logged_in("bob").await, user_code, "approve").await;
}

#[tokio::test]
async fn a_cluster_without_a_log_in_asks_for_a_token() {
    let cluster = Cluster::start().await;
    let Some(root) = shell(&cluster).await else { return };
    says(&root.run(&["login"]).await, 2, &["there is no authentication token: pass --auth-token"]);
    for flag in ["--web", "--device"] {
        says(&root.run(&["login", flag]).await, 2, &["does not support login with a browser; use --auth-token"]);
    }
    says(&root.run(&["invite", "root"]).await, 1, &["enablePasskeyLogin"]);
}
