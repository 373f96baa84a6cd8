//! Spending, budgets, and the pages of people, keys and teams. A call of `gpt-ok` costs $0.0006.

use octelium_api::control::{ListRateLimitsRequest, RateLimit};
use octelium_consensus::{
    Accounting, Command, Level, Options, Replica,
    state::usage::{Labels, Row, Sums, UsageBatch, month_of},
};
use prost_types::Timestamp;
use serde_json::{Value, json};

use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::browser::{Browser, Page},
        teams::{key, team},
    },
    support::{
        api::{Api, soon_over},
        cluster::DOMAIN,
        llm::{Gateway, ask::chat, budget, person},
        manifest::resource,
        process::client_program,
        until,
    },
};

const FORMULA: &str = "=1+1,<i>x";

pub(super) async fn browser_of(gateway: &Gateway, api: &Api) -> Browser {
    let process = gateway.nodes[0].process();
    open(api, &[process.https], &process.ca_file()).await
}

/// The rows of the page's tables, as their texts between single spaces.
pub(super) fn rows(page: &Page) -> Vec<String> {
    let plain = |row: &str| {
        let texts = row.split("</tr>").next().unwrap().split('<').filter_map(|tag| Some(tag.split_once('>')?.1));
        texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
    };
    page.text().split("<tr>").skip(1).filter(|row| row.contains("scope=\"row\"")).map(plain).collect()
}

#[track_caller]
pub(super) fn assert_shows(page: &Page, shown: &[&str], hidden: &[&str]) {
    let text = page.text();
    assert!(page.status == 200 && !text.contains("note warn"), "{text}");
    shown.iter().for_each(|part| assert!(text.contains(part), "no `{part}` in {text}"));
    hidden.iter().chain(&["<i>x"]).for_each(|part| assert!(!text.contains(part), "`{part}` in {text}"));
}

pub(super) fn monthly(name: &str, subject: Value, total: &str) -> Value {
    resource("Budget", name, json!({ "every": "MONTH", "for": subject, "total": total, "warnAt": [50] }))
}

/// Gives 60 people usage in the three months before this one, of N dollars a month for the Nth. Returns the last and the first.
async fn with_history(gateway: &mut Gateway) -> [String; 2] {
    gateway.nodes[0].process.take().unwrap().kill().await;
    let replica = Replica::open(Options::new(gateway.nodes[0].path("data/raft"))).await.unwrap();
    replica.require(Level::LEDGER).await.unwrap();
    let before = |day: u32| month_of(day).start() - 1;
    let last = before((soon_over().seconds / 86_400) as u32);
    let days = [before(before(last)), before(last), last];
    for (sequence, day) in (1..).zip(days) {
        let row = |number: u64| {
            let (user, service) = (format!("p{number:02}"), "ai.default".to_owned());
            let (payer, model) = (["even", "odd"][number as usize % 2].to_owned(), FORMULA.to_owned());
            let labels = Labels { day, key: format!("{user}-key"), user, service, payer, model, ..Labels::default() };
            Row { labels, sums: Sums { requests: 1, micro_dollars: number * 1_000_000, ..Sums::default() } }
        };
        let batch = UsageBatch { sender: 1, sequence, rows: (1..=60).map(row).collect() };
        replica.propose(Command::of_accounting(Accounting::Usage(batch))).await.unwrap();
    }
    replica.close().await.unwrap();
    gateway.nodes[0].restart().await;
    gateway.api = gateway.api_at(0).await;
    [last, days[0]].map(|day| Timestamp { seconds: i64::from(day) * 86_400, nanos: 0 }.to_string()[..7].to_owned())
}

#[tokio::test]
async fn a_month_adds_up_on_every_page_and_its_csv_is_that_of_the_command_line() {
    let mut gateway = Gateway::serving(json!({})).await;
    let empty = visit(&browser_of(&gateway, &gateway.api).await, "/spending").await;
    assert_shows(&empty, &["Nothing was spent"], &["Download CSV"]);
    assert_eq!(empty.text().matches("<option").count(), 13);
    let [last, first] = with_history(&mut gateway).await;
    let browser = browser_of(&gateway, &gateway.api).await;

    let page = visit(&browser, &format!("/spending?month={last}")).await;
    let expected = ["even 30 0 $930.00 $930.00", "odd 30 0 $900.00 $900.00", "Total 60 0 $1,830.00 $1,830.00"];
    assert_eq!(rows(&page), expected);
    assert_shows(&page, &["Spending per day", "even <b>$930.00</b>"], &[]);
    let odd = browser.click(&page, "odd").await;
    assert_eq!((&*rows(&odd)[0], &*rows(&odd)[30]), ("p59 1 0 $59.00 $59.00", "Total 30 0 $900.00 $900.00"));
    let second = browser.click(&browser.click(&odd, "Remove").await, "Next").await;
    assert_eq!(rows(&second)[9..11], ["p01 1 0 $1.00 $1.00", "All other rows 50 0 $1,775.00 $1,775.00"]);
    assert_shows(&second, &["51–60 of 60", "Others <b>$1,485.00</b>"], &["rel=\"next\""]);
    let found = visit(&browser, &format!("/spending?month={first}&by=key&q=P07&page=9")).await;
    assert_eq!(rows(&found)[..2], ["p07-key 1 0 $0.00 $7.00", "All other rows 59 0 $0.00 $1,823.00"]);
    assert_eq!(visit(&browser, "/spending?month=2026-13").await.status, 400);

    // No resource has these names any longer, and the oldest month is read from its block.
    for page in [browser.click(&found, "p07-key").await, visit(&browser, "/person?name=p07").await] {
        assert_shows(&page, &["was deleted", "=1+1,&#60;i&#62;x <b>$21.00</b>", "$7.00 in "], &["Set a budget"]);
    }
    assert_eq!(visit(&browser, "/person?name=p7").await.status, 404);
    assert_eq!(visit(&browser, "/key?name=%3Ci%3Ex").await.status, 400);

    let file = browser.click(&visit(&browser, &format!("/spending?month={last}&by=model")).await, "Download CSV").await;
    assert_eq!(file.text().lines().nth(1), Some("\"'=1+1,<i>x\",60,0,0,0,0,1830.00,0,0,0.00"));
    assert_eq!(file.header("content-type"), Some("text/csv; charset=utf-8"));
    let file = browser.click(&second, "Download CSV").await;
    assert_eq!(file.text().lines().count(), 61);
    let Some(program) = client_program("octeliumctl") else { return };
    let (node, mut command) = (&gateway.nodes[0], tokio::process::Command::new(program));
    command.args(["usage", "get", "--by", "user", "--month", &last, "-o", "csv"]).env_clear();
    command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", node.path("home"));
    command.env("OCTELIUM_ADDRESS", node.process().https.to_string()).env("OCTELIUM_CA_FILE", node.process().ca_file());
    let output = command.env("OCTELIUM_AUTH_TOKEN", node.read("data/root.token").trim()).output().await.unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), file.text(), "{output:?}");
}

async fn in_force(api: &Api, applies_to: &str) -> Vec<RateLimit> {
    let request = ListRateLimitsRequest { only_budgets: true, applies_to: applies_to.into(), ..Default::default() };
    api.control().list_rate_limits(request).await.unwrap().into_inner().rate_limits
}

#[tokio::test]
async fn all_budgets_are_listed_with_the_limits_that_hold_now() {
    let plugin = |more| json!({ "plugins": [budget("daily", more)] });
    let gateway = Gateway::serving(plugin(json!({ "limit": 60, "scope": "OUTPUT" }))).await;
    let unused = (0..55).map(|number| monthly(&format!("b{number:02}"), json!({ "key": format!("k{number}") }), "5"));
    let each = resource("Budget", "each", json!({ "every": "DAY", "for": { "group": "interns" }, "perUser": "2" }));
    let models = (0..15).map(|number| crate::support::llm::model(&format!("m{number:02}"), &["oai"]));
    let many = gateway.service("many", json!({ "models": models.collect::<Value>() }));
    let others = [monthly("ann", json!({ "user": "ann" }), "0.001"), each, many];
    gateway.apply(&unused.chain(others).collect::<Vec<_>>()).await;
    assert_eq!(gateway.ask(&chat("gpt-ok").max(55)).await.status, 200);
    let is_charged = |all: &Vec<RateLimit>| all.len() == 2 && all.iter().all(|one| one.used > 0 && one.held == 0);
    let all = until("the charges", async || Some(in_force(&gateway.api, "").await).filter(is_charged)).await;
    assert_eq!((&*all[1].plugin, &*all[1].subject, &*all[1].warn_at), ("budget/ann", "user/ann", &[50][..]));

    let browser = browser_of(&gateway, &gateway.api).await;
    let models = visit(&browser, "/models").await;
    assert_shows(&models, &["All budgets (58)", "1–12 of 19"], &[]);
    assert_shows(&browser.click(&models, "Next").await, &["13–19 of 19"], &[]);
    assert_shows(&visit(&browser, "/models?targets-page=2").await, &["13–19 of 19"], &[]);
    assert_shows(&visit(&browser, "/models?targets-q=M14&models-q=M14").await, &["m14"], &["m13", "rel=\"next\""]);
    let page = browser.click(&models, "All budgets").await;
    assert_eq!(rows(&page)[0], "all daily at ai, in the last 24 hours 83% 50 60 tokens 10 of 60 tokens Raise");
    assert!(rows(&page)[1].ends_with("60% &#60;$0.01 &#60;$0.01 &#60;$0.01 of &#60;$0.01 Raise"), "{:?}", rows(&page));
    assert!(rows(&page)[2].ends_with("0% $0.00 $5.00 $5.00 of $5.00 Raise"), "{:?}", rows(&page));
    assert_shows(&page, &["/console/exception?budget=ann", "1–50 of 58"], &[]);
    assert!(rows(&browser.click(&page, "Next").await)[7].starts_with("each person of interns each"));
    let found = rows(&visit(&browser, "/budgets?q=ANN&page=3").await);
    assert!(found.len() == 1 && found[0].ends_with("$0.0006 $0.0010 $0.0004 of $0.0010 Raise"), "{found:?}");
    let bob = visit(&browser, "/person?name=bob").await;
    assert!(rows(&bob).len() == 1 && rows(&bob)[0].starts_with("bob User each"), "{bob:?}");
    assert_shows(&bob, &["interns", "/console/key?name=bob", "Sessions", "No model was called"], &[]);

    // The log still has the account as the last request left it.
    for (replacement, limits) in [
        (json!({ "limit": 6000, "scope": "OUTPUT" }), vec![1000, 6000]),
        (json!({ "limit": 60, "scope": "OUTPUT", "window": { "days": 2 } }), vec![1000]),
        (json!({ "limit": 60, "scope": "OUTPUT", "key": { "eval": null, "perUser": true } }), vec![1000]),
    ] {
        gateway.apply(&[gateway.service("ai", plugin(replacement))]).await;
        assert_eq!(Vec::from_iter(in_force(&gateway.api, "").await.iter().map(|one| one.limit)), limits);
    }
    let same_name = gateway.service("many", plugin(json!({ "limit": 60, "scope": "OUTPUT" })));
    gateway.apply(&[gateway.service("ai", json!({})), same_name, monthly("ann", json!({ "user": "bob" }), "1")]).await;
    assert_eq!(in_force(&gateway.api, "").await, []);
    for request in [
        ListRateLimitsRequest { only_budgets: true, applies_to: "group/red".into(), ..Default::default() },
        ListRateLimitsRequest { with_unused: true, ..Default::default() },
    ] {
        let status = gateway.api.control().list_rate_limits(request).await.unwrap_err();
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
    }
}

#[tokio::test]
async fn a_team_sees_only_its_part_and_only_owners_get_buttons() {
    let gateway = Gateway::serving(json!({})).await;
    let root = browser_of(&gateway, &gateway.api).await;
    assert_shows(&visit(&root, "/teams").await, &["No team yet"], &[]);
    assert_shows(&visit(&root, "/budgets").await, &["No budget yet", "Set the first one"], &[]);
    let lead = gateway.api.with(&person(&gateway.api, "lead", &["payments-leads"]).await);
    let viewer = gateway.api.with(&person(&gateway.api, "vic", &["search-leads"]).await);
    let settings = json!({ "sharedServices": [{ "name": "ai" }], "viewers": { "users": ["vic"] } });
    let limits =
        [monthly("payments", json!({ "team": "payments" }), "0.01"), monthly("ann", json!({ "user": "ann" }), "1")];
    gateway.apply(&[team("payments", settings), team("search", json!({}))]).await;
    gateway.apply(&limits).await;
    let token = key(&lead, "shop.payments", json!({})).await.unwrap();
    lead.apply(&[monthly("shop.payments", json!({ "key": "shop.payments" }), "0.002")]).await;
    for ask in [chat("gpt-ok").max(50).by(&token), chat("gpt-ok").max(50)] {
        assert_eq!(gateway.ask(&ask).await.status, 200);
    }
    let is_charged = |page: &Page| rows(page).last().is_some_and(|total| total.ends_with("$0.0012"));
    let all = until("the usage", async || Some(visit(&root, "/spending?by=team").await).filter(is_charged)).await;
    assert_shows(&all, &["No team", "/console/team?name=payments"], &[]);
    assert_eq!(rows(&visit(&root, "/teams").await).len(), 2);
    assert_eq!(visit(&root, "/team?name=default").await.status, 404);

    let (owner, viewer) = (browser_of(&gateway, &lead).await, browser_of(&gateway, &viewer).await);
    let teams = visit(&owner, "/teams").await;
    assert_eq!(rows(&teams), ["payments Group payments-leads 6% of $0.0100 $0.0006"]);
    let page = owner.click(&teams, "payments").await;
    let shown = ["gpt-ok <b>$0.0006</b>", "/console/new-key?team=payments", "/console/key?name=shop.payments"];
    assert_shows(&page, &shown, &["/console/budget?name=payments\"", "name=ann"]);
    let page = visit(&owner, "/key?name=shop.payments").await;
    assert_shows(&page, &["Rotate", "Revoke", "/console/budget?name=shop.payments", "$0.0014", "$0.0094"], &[]);
    assert_eq!(rows(&visit(&owner, "/spending?by=user").await).len(), 2);
    let file = visit(&owner, "/spending.csv?by=user").await.text();
    assert!(file.lines().count() == 2 && file.contains("\nshop.payments,1,"), "{file}");
    assert_eq!(in_force(&lead, "user/ann").await, []);
    for rest in ["/person?name=ann", "/key?name=ann", "/team?name=search", "/person?name=nobody"] {
        assert_eq!(visit(&owner, rest).await.status, 403, "{rest}");
    }
    for rest in ["/team?name=payments", "/key?name=shop.payments", "/person?name=shop.payments", "/budgets"] {
        let buttons = [">Raise<", ">Rotate<", ">Revoke<", ">Edit<", "new-key", "/console/budget?", "name=ann"];
        assert_shows(&visit(&viewer, rest).await, &["shop.payments", "$0.0006"], &buttons);
    }

    // A thousand accounts for each person come before the total.
    let each = json!({ "every": "MONTH", "for": { "team": "search" }, "perUser": "1" });
    let mut crowd: Vec<_> =
        (0..1000).map(|number| resource("Budget", &format!("each-{number}"), each.clone())).collect();
    crowd.push(monthly("whole", json!({ "team": "search" }), "77"));
    gateway.apply(&crowd).await;
    let listed = rows(&visit(&root, "/teams").await);
    assert!(listed[1].contains("of $77"), "{listed:?}");
}
