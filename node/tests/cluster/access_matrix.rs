//! Who may call which method, as one golden file for gRPC, JSON and the console. A method without a row fails.
//!
//! A difference that is meant is accepted with `UPDATE=1 cargo test --workspace --test cluster access_matrix`.

use std::{env, fs, time::Duration};

use futures_util::future::join_all;
use octelium_api::{control::ListPricesRequest, descriptor};
use octelium_node::config::Settings;
use octelium_tokens::{Token, TokenKind};
use prost::Message;
use serde_json::json;
use tokio::task::JoinSet;
use tonic::{Code, Status};

use crate::{
    fixtures::{
        console::support::{follow, visit},
        people::support::browser::Browser,
        teams::key,
    },
    support::{
        api::Api,
        cluster::Cluster,
        json::{JsonApi, request},
        manifest::{merge, workload},
        soon,
    },
};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/access_matrix.txt");

/// It is asked for a Service that doesn't exist, because the list of all prices takes seconds of CPU in a debug build.
const LIST_PRICES: &str = "/octelium.control.v1.ControlService/ListPrices";

const LEGEND: &str = "\
# Who may call which method of the control API: every method, called with an empty message.
#   login    refused until a valid access token is shown (UNAUTHENTICATED)
#   denied   refused by a policy, a scope or a gate (PERMISSION_DENIED)
#   allowed  reached, whatever the method itself answers
# Callers, all of them WORKLOAD Users:
#   anonymous             shows no token
#   expired, revoked      an access token that is over; one whose Session logged out
#   disabled              may do everything, and is disabled
#   no-policy             has no policy at all
#   read-only, full       octelium-api-read-only, octelium-api-full-access
#   allow-all, deny-all   the policies of these names
#   api:user, ListUser, service:*
#                         may do everything, in a Session with the scope `api:user`, `api:core.MainService/ListUser`, `service:*`
#   people, money         the roles of these names
";

/// The kinds of callers, in the order of the columns, with their tokens; each is somebody else.
async fn callers(cluster: &Cluster) -> Vec<(&'static str, Option<String>)> {
    let api = &cluster.api;
    let with_policy = async |name: &str, policy: &str| {
        let more = json!({ "authorization": { "policies": [policy] } });
        Some(api.caller_of(name, more).await)
    };
    // All may do everything, but for their scopes.
    let with_scope = async |name: &str, scope: &str| {
        let may = json!({ "authorization": { "policies": ["allow-all"] } });
        Some(api.login(name, may, &[scope]).await.access)
    };

    let disabled = with_policy("disabled", "allow-all").await;
    let mut off = workload("disabled");
    merge(&mut off["spec"], json!({ "isDisabled": true, "authorization": { "policies": ["allow-all"] } }));
    api.apply(&[off]).await;

    let may = json!({ "authorization": { "policies": ["allow-all"] } });
    let revoked = api.login("revoked", may.clone(), &[]).await;
    api.log_out(&revoked.refresh).await.unwrap();

    let keys = cluster.node.control.token_keys();
    let late = api.caller_of("expired", may).await;
    let said = keys.verify(&late, TokenKind::Access, 1).unwrap();
    let expired = keys.mint(&Token { expires_unix: 1_000_000_000, ..said });

    vec![
        ("anonymous", None),
        ("expired", Some(expired)),
        ("revoked", Some(revoked.access)),
        ("disabled", disabled),
        ("no-policy", Some(api.caller("no-policy").await)),
        ("read-only", with_policy("read-only", "octelium-api-read-only").await),
        ("full", with_policy("full", "octelium-api-full-access").await),
        ("allow-all", with_policy("allow-all", "allow-all").await),
        ("deny-all", with_policy("deny-all", "deny-all").await),
        ("api:user", with_scope("scope-user", "api:user").await),
        ("ListUser", with_scope("scope-list-user", "api:core.MainService/ListUser").await),
        ("service:*", with_scope("scope-service", "service:*").await),
        ("people", with_policy("people", "role/people").await),
        ("money", with_policy("money", "role/money").await),
    ]
}

/// `service/method` of everything that the API declares, sorted.
fn methods() -> Vec<(String, String)> {
    let services = descriptor::pool().services();
    let mut all: Vec<_> = services
        .flat_map(|service| {
            let methods: Vec<_> =
                service.methods().map(|method| (service.full_name().to_owned(), method.name().to_owned())).collect();
            methods
        })
        .collect();
    all.sort();
    all
}

fn outcome(result: Result<(), Status>) -> &'static str {
    let Err(status) = result else { return "allowed" };
    // The door marks its refusals; a method that has been reached may answer with the same codes.
    let at_the_door = status.metadata().get("x-octelium-unauthorized").is_some_and(|value| value == "true");
    match (at_the_door, status.code()) {
        (true, Code::Unauthenticated) => "login",
        (true, Code::PermissionDenied) => "denied",
        (true, code) => panic!("another refusal at the door: {code} {status:?}"),
        (false, Code::Unavailable | Code::Internal | Code::Unknown) => panic!("the call failed: {status:?}"),
        (false, _) => "allowed",
    }
}

/// One column: the outcome of each method over gRPC.
async fn column(api: Api, methods: Vec<(String, String)>) -> Vec<&'static str> {
    let mut calls = JoinSet::new();
    for (at, (service, method)) in methods.into_iter().enumerate() {
        let api = api.clone();
        calls.spawn(async move {
            let path = format!("/{service}/{method}");
            let prices = ListPricesRequest { service: "none".to_owned(), ..ListPricesRequest::default() };
            let result = match path == LIST_PRICES {
                true => soon(&path, api.raw(LIST_PRICES, prices.encode_to_vec())).await,
                false => soon(&path, api.knock(path.clone())).await,
            };
            (at, outcome(result))
        });
    }
    let mut outcomes = calls.join_all().await;
    outcomes.sort_unstable();
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

/// JSON has the same outcome for each unary method.
async fn check_json(cluster: &Cluster, (caller, token): &(&str, Option<String>), expected: &[&str]) {
    let mut api = JsonApi::connect(cluster).await;
    for ((service, method), expected) in methods().iter().zip(expected) {
        let path = format!("/{service}/{method}");
        let call = request(&path, if path == LIST_PRICES { r#"{"service":"none"}"# } else { "{}" });
        let answer = api.send(&token.iter().fold(call, |call, token| call.token(token))).await;
        let outcome = match (answer.header("x-octelium-unauthorized"), answer.status) {
            (Some(_), 415) if answer.text().contains("streams") => continue,
            (Some(_), 401) => "login",
            (Some(_), 403) => "denied",
            (None, ..500) => "allowed",
            _ => panic!("{method}: {answer:?}"),
        };
        assert_eq!(outcome, *expected, "{caller} calls {service}/{method}");
    }
}

/// The console shows a page exactly if a Policy allows its method.
async fn check_console(cluster: &Cluster, (caller, token): &(&str, Option<String>), expected: &[&str]) {
    let browser = Browser::new(&[cluster.https], &cluster.node.ca_file);
    // Not by `GetConsoleLink`, which few may call.
    let link = |token: &String| cluster.node.control.logins().console_link(token, Duration::from_secs(60));
    if let Some(link) = token.as_ref().and_then(link) {
        follow(&browser, &link).await;
    }
    let methods = methods();
    for (page, method) in [
        ("/services", "ListService"),
        ("/people?tab=users", "ListUser"),
        ("/traffic", "ReadAccessLog"),
        ("/cluster", "GetCluster"),
        ("/changes", "ListRevisions"),
    ] {
        let at = methods.iter().position(|(_, name)| name == method).unwrap();
        let shown = visit(&browser, page).await;
        let is_shown = shown.status == 200 && shown.text().contains("<nav");
        // Without a Policy, a method shows only what is the caller's own, and that doesn't open the console.
        let is_own_view = method == "ReadAccessLog" && ["no-policy", "people", "money"].contains(caller);
        assert_eq!(is_shown, expected[at] == "allowed" && !is_own_view, "{caller} opens {page}: {shown:?}");
    }
}

fn row<'a>(first: &str, cells: impl IntoIterator<Item = &'a str>) -> String {
    let mut row = format!("{first:<38}");
    for cell in cells {
        row.push_str(&format!("{cell:<11}"));
    }
    row.trim_end().to_owned()
}

fn table(methods: &[(String, String)], columns: &[(&'static str, Vec<&'static str>)]) -> String {
    let mut text = format!("{LEGEND}\n{}\n", row("", columns.iter().map(|(caller, _)| *caller)));
    let mut section = "";
    for (at, (service, method)) in methods.iter().enumerate() {
        if service != section {
            section = service;
            text.push_str(&format!("\n{service}\n"));
        }
        text.push_str(&row(&format!("  {method}"), columns.iter().map(|(_, outcomes)| outcomes[at])));
        text.push('\n');
    }
    text
}

/// Lines that only one of two texts has, those of the first with `-`.
fn difference(golden: &str, now: &str) -> String {
    let lines = |text: &str, other: &str, sign: char| -> String {
        let others: Vec<_> = other.lines().collect();
        text.lines().filter(|line| !others.contains(line)).map(|line| format!("{sign}{line}\n")).collect()
    };
    lines(golden, now, '-') + &lines(now, golden, '+')
}

#[tokio::test]
async fn every_method_is_open_to_whom_the_table_says() {
    // Below the least setting. Reports would otherwise read the records of all these calls, for seconds in a debug build.
    let cluster = Cluster::adjusted(Settings::default(), |config| {
        config.recent_records_bytes_max = 64 << 10;
        config.records = None;
    })
    .await;
    let callers = callers(&cluster).await;
    let before = cluster.api.versions().await;
    let methods = methods();
    let mut columns = Vec::new();
    let anonymous = Api::anonymous(cluster.https, &cluster.node.ca_file, "octelium-api.octelium.test");
    for (caller, token) in &callers {
        let api = token.as_ref().map_or_else(|| anonymous.clone(), |token| anonymous.with(token));
        columns.push((*caller, column(api, methods.clone()).await));
    }
    // Side by side, since each failed log-in takes a second by now.
    join_all(callers.iter().zip(&columns).map(async |(caller, (_, outcomes))| {
        check_json(&cluster, caller, outcomes).await;
        check_console(&cluster, caller, outcomes).await;
    }))
    .await;
    assert_eq!(cluster.api.versions().await, before, "empty messages change nothing");

    let now = table(&methods, &columns);
    if env::var_os("UPDATE").is_some() {
        fs::write(GOLDEN, &now).unwrap();
    }
    let golden = fs::read_to_string(GOLDEN).unwrap_or_default();
    assert!(
        golden == now,
        "the access matrix differs:\n{}\nIf that is meant: UPDATE=1 cargo test --workspace --test cluster access_matrix",
        difference(&golden, &now)
    );
}

/// Its User may do everything, so nothing but its being a key keeps it from the rest.
#[tokio::test]
async fn a_key_without_roles_reaches_only_the_methods_about_itself() {
    let cluster = Cluster::adjusted(Settings::default(), |config| config.records = None).await;
    let token = key(&cluster.api, "bot", json!({ "withoutRoles": true })).await.unwrap();
    let mut user = workload("bot");
    merge(&mut user["spec"], json!({ "authorization": { "policies": ["octelium-api-full-access"] } }));
    cluster.api.apply(&[user]).await;

    let is_administrative =
        |service: &str| service.ends_with("core.v1.MainService") || service.ends_with("ControlService");
    let methods: Vec<_> = methods().into_iter().filter(|(service, _)| is_administrative(service)).collect();
    let outcomes = column(cluster.api.with(&token), methods.clone()).await;
    let reached = methods.iter().zip(outcomes).filter(|(_, outcome)| *outcome == "allowed");
    let reached: Vec<_> = reached.map(|((_, method), _)| method.as_str()).collect();
    assert_eq!(
        reached.join(" "),
        "ClearMarks CreateTask EndTask ExplainDecision GetTask ListBalances ListEvents ListPermissions ListTasks ReadAccessLog \
         SummarizeAccessLog SummarizeUsage"
    );
}

/// The other services need no right, or concern only the caller.
#[test]
fn the_manual_says_of_every_method_whether_it_amounts_to_full_access() {
    let read = |name: &str| fs::read_to_string(format!("{}/../docs/src/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let page = [read("administration.md"), read("details/control-api.md")].concat();
    let [full, limited] = ["### Calls that amount to full access", "### Other calls"].map(|heading| {
        let section = page.split_once(heading).unwrap().1.split("\n#").next().unwrap();
        let cells = section.lines().filter_map(|row| row.split('|').nth(1));
        cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect::<Vec<_>>()
    });
    for method in ["UpdateSecret", "CreateBackup", "Apply", "GenerateCredentialToken"] {
        assert!(full.contains(&method), "{method}");
    }
    let is_open = |service: &str| {
        ["auth.v1.MainService", "user.v1.MainService", "LoginService"].iter().any(|end| service.ends_with(end))
    };
    let is_read = |method: &str| ["Get", "List", "Wait"].iter().any(|verb| method.starts_with(verb));
    let (all, mut listed) = (methods(), [full, limited].concat());
    let expected = all.iter().filter(|(service, method)| !is_open(service) && !is_read(method));
    let mut expected: Vec<_> = expected.map(|(_, method)| method.as_str()).chain(["IntrospectToken"]).collect();
    expected.sort_unstable();
    listed.sort_unstable();
    assert!(listed == expected, "each belongs into one row:\n{}", difference(&listed.join("\n"), &expected.join("\n")));
}
