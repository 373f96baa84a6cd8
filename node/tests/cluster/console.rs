//! The console's pages and buttons.

mod charts;
mod editor;
mod entrance;
mod forms;
mod places;
mod spending;
mod team;

use std::collections::BTreeSet;

use octelium_api::control::{GetConsoleLinkRequest, ListRevisionsRequest, ReadAccessLogRequest};
use serde_json::json;

use crate::{
    fixtures::{
        console::support::{CONSOLE, open, visit},
        people::support::{
            Office, PORTAL, WIKI,
            browser::{Browser, Page},
        },
    },
    support::{
        api::by_name,
        cluster::Cluster,
        http::get,
        manifest::{inline, resource, rule, service, workload},
        until,
        upstream::Upstream,
    },
};

const PAGES: [&str; 15] = [
    "",
    "/services",
    "/traffic",
    "/tasks",
    "/why",
    "/models",
    "/spending",
    "/people",
    "/keys",
    "/teams",
    "/access",
    "/notifications",
    "/resources",
    "/cluster",
    "/changes",
];

/// The Groups `support` and `operators`.
fn manual() -> &'static str {
    include_str!("../../../docs/src/console.md").split("```yaml\n").nth(1).unwrap().split("```").next().unwrap()
}

async fn open_as(cluster: &Cluster, token: &str) -> Browser {
    open(&cluster.api.with(token), &[cluster.https], &cluster.node.ca_file).await
}

/// The labels of the sections, without those of the groups that hold them.
fn navigation(page: &Page) -> Vec<String> {
    let text = page.text();
    let parts: Vec<_> = text.split_once("</nav>").unwrap_or_default().0.split("</a>").collect();
    let links = parts.windows(2).skip_while(|pair| !pair[0].contains("<nav"));
    let sections = links.filter(|pair| !pair[1].trim_start().starts_with("<div>"));
    sections.map(|pair| pair[0].rsplit('>').next().unwrap().to_owned()).collect()
}

fn rows(page: &Page) -> Vec<String> {
    page.text().split("<tr id=\"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_visitor_sees_only_what_they_may_call() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let api = &cluster.api;
    api.apply_text(manual()).await;
    api.apply(&[service("payroll", &upstream.url(), json!({}))]).await;
    let allowed = |methods: &str| {
        let calls = format!("ctx.request.grpc.method in ['GetConsoleLink', {methods}]");
        json!({ "authorization": inline(&[rule("ALLOW", &calls)]) })
    };

    let stranger = open_as(&cluster, &api.caller_of("stranger", allowed("''")).await).await;
    for rest in PAGES.into_iter().chain(["/services?name=payroll", "/people?tab=users&action=lock&name=root"]) {
        let page = visit(&stranger, rest).await;
        assert!(page.status == 403 && navigation(&page).is_empty() && !page.text().contains("payroll"), "{page:?}");
    }
    let id = visit(&stranger, "/services").await.element("decision");
    let record = cluster.record("the denial", |record| record["metadata"]["id"] == id.as_str()).await;
    assert_eq!(record["entry"]["common"]["userRef"]["name"], "stranger");
    assert_eq!(
        record["entry"]["info"]["http"]["request"]["path"],
        "/octelium.api.main.core.v1.MainService/ListService"
    );

    let lister = open_as(&cluster, &api.caller_of("lister", allowed("'ListService', 'GetCluster'")).await).await;
    let page = visit(&lister, "").await;
    assert_eq!(
        (page.url.path(), navigation(&page)),
        ("/console/services", vec!["Services".into(), "Cluster".into(), "Resources".into()])
    );
    assert!(page.text().contains("payroll") && !page.text().contains("Requests"), "{page:?}");
    assert_eq!(visit(&lister, "/services?name=payroll").await.status, 403);
    let nodes = visit(&lister, "/cluster").await.text();
    assert!(nodes.contains("Leader") && !nodes.contains("Certificates") && !nodes.contains("Tunnels"), "{nodes}");

    let full = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let scoped = api.with(&api.login("scoped", full, &["api:core"]).await.access);
    assert!(scoped.control().get_console_link(GetConsoleLinkRequest {}).await.is_err());

    let reader = open_as(&cluster, &api.caller_of("reader", json!({ "groups": ["support"] })).await).await;
    for rest in PAGES.into_iter().chain(["/services?name=payroll", "/people?tab=keys", "/people?tab=sessions"]) {
        let page = visit(&reader, rest).await;
        assert_eq!((page.status, navigation(&page).len()), (200, PAGES.len()), "{page:?}");
        assert!(!page.text().contains("action=lock") && !page.text().contains("note warn"), "{page:?}");
    }
    let asked = visit(&reader, "/people?tab=users&action=lock&name=lister").await;
    assert_eq!(reader.submit(&asked, "/console/people", &[]).await.status, 403);
    let gone = visit(&reader, &format!("/why?id={}", "0".repeat(32))).await;
    assert!(gone.status == 404 && gone.text().contains("note warn"), "{gone:?}");
    assert_eq!(visit(&reader, "/why?id=no").await.status, 400);
}

#[tokio::test]
async fn buttons_work_only_from_the_console_and_in_the_visitors_name() {
    let office = Office::start().await;
    let (cluster, api) = (&office.cluster, &office.cluster.api);
    let alice = office.logged_in("alice").await;
    assert!(!alice.open(PORTAL).await.text().contains("/console"));
    api.apply_text(manual()).await;
    office.configure(json!({ "groupRules": [{ "group": "operators", "condition": { "matchAny": true } }] })).await;
    let olga = office.logged_in("olga").await;
    assert_eq!(olga.click(&olga.open(PORTAL).await, "Console").await.status, 200);
    let robot = api.login("robot", json!({}), &[]).await;
    let status = async || cluster.call(&get("wiki", "/").token(&robot.access)).await.status;
    let press = async |list: &str, label: &str| {
        let asked = olga.click(&visit(&olga, &format!("/people?{list}")).await, label).await;
        olga.submit(&asked, asked.url.path(), &[]).await
    };

    let asked = olga.click(&visit(&olga, "/people?tab=keys&q=robot").await, "Revoke").await;
    let (url, fields) = asked.form("/console/keys");
    let body = |csrf: &str| format!("csrf={csrf}&action=revoke&name={}", robot.credential);
    for (origin, csrf) in [(WIKI, fields[0].1.as_str()), ("null", &fields[0].1), (PORTAL, "guessed")] {
        let headers = [("Origin", origin), ("Content-Type", "application/x-www-form-urlencoded")];
        assert_eq!(olga.send("POST", url.as_str(), &headers, &body(csrf)).await.0.status, 403, "{origin}");
    }
    let read = olga.fetch(WIKI, "GET", CONSOLE).await;
    assert_eq!((read.header("access-control-allow-origin"), read.header("x-frame-options")), (None, Some("DENY")));
    assert!(!read.header("content-security-policy").unwrap().contains("unsafe"));
    assert_eq!(status().await, 200);

    for (list, locked) in [("tab=users&q=robot", 403), ("tab=sessions&q=robot", 403), ("tab=keys&q=robot", 401)] {
        assert!(press(list, "Lock").await.text().contains("is locked."));
        assert_eq!(status().await, locked, "{list}");
        assert!(press(list, "Unlock").await.text().contains("is unlocked."));
        assert_eq!(status().await, 200, "{list}");
    }
    let own = press("tab=users&q=olga", "Lock").await;
    assert!(own.status == 403 && own.text().contains("lock your own User"), "{own:?}");
    assert!(press("tab=sessions&q=robot", "Revoke").await.text().contains("is revoked."));
    assert_eq!(status().await, 401);
    assert!(press("tab=keys&q=robot", "Revoke").await.text().contains("No key matches"));
    assert!(api.core().get_credential(by_name(&robot.credential)).await.is_err());

    let newest =
        api.control().list_revisions(ListRevisionsRequest::default()).await.unwrap().into_inner().revisions.remove(0);
    assert_eq!((newest.author.as_str(), newest.method.as_str()), ("olga", "DeleteCredential"));
    let page = visit(&olga, &format!("/changes?id={}", newest.id)).await;
    assert!(page.text().contains("- kind: Credential"), "{page:?}");
    let is_deletion = |path: &str| path.ends_with("/DeleteCredential");
    let record = cluster
        .record("the call", |it| it["entry"]["info"]["http"]["request"]["path"].as_str().is_some_and(is_deletion));
    assert_eq!(record.await["entry"]["common"]["userRef"]["name"], "olga");
}

#[tokio::test]
async fn markup_stays_text_and_long_lists_have_pages() {
    const MARKUP: &str = "\"><x-mark>'&";
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let mut marked = service(
        "marked",
        &upstream.url(),
        json!({ "authorization": inline(&[rule("DENY", "ctx.request.http.path != '<x-mark>'")]) }),
    );
    marked["metadata"]["description"] = MARKUP.into();
    let mut user = workload("marked");
    user["metadata"]["description"] = MARKUP.into();
    let many = (0..60).map(|number| resource("User", &format!("bot-{number:02}"), json!({ "type": "WORKLOAD" })));
    cluster.api.apply(&[marked, user].into_iter().chain(many).collect::<Vec<_>>()).await;
    let browser = open(&cluster.api, &[cluster.https], &cluster.node.ca_file).await;

    let (token, mut connection, mut ids) = (cluster.api.caller("caller").await, cluster.connect().await, Vec::new());
    for number in 0..60 {
        let path = format!("/%22%3E%3Cx-mark%3E/n{number:02}/{}", "%3C".repeat(1000));
        ids.push(
            connection
                .call(&get("marked", &path).token(&token).header("User-Agent", MARKUP))
                .await
                .decision()
                .to_owned(),
        );
    }
    let newest = format!("r{}", ids[59]);
    let first = until("the records", async || {
        Some(visit(&browser, "/traffic?service=marked").await).filter(|page| rows(page).first() == Some(&newest))
    })
    .await;
    let second = browser.click(&first, "Older").await;
    let shown: BTreeSet<_> = [rows(&first), rows(&second)].concat().into_iter().collect();
    assert_eq!((rows(&first).len(), shown), (50, ids.iter().map(|id| format!("r{id}")).collect()));
    assert_eq!(
        rows(&visit(&browser, "/traffic?q=MARK%3E/N07&user=caller&outcome=denied").await),
        [format!("r{}", ids[7])]
    );
    assert!(visit(&browser, "/traffic?outcome=failed").await.text().contains("No request matches"));
    let misused = ReadAccessLogRequest { text: "a".to_owned(), ..Default::default() };
    assert!(cluster.api.control().read_access_log(misused).await.is_err());

    let (why, search) = (format!("/why?id={}", ids[0]), "%22%3E%3Cx-mark%3E");
    let asked = [
        "/services?q=",
        "/traffic?user=",
        "/people?q=",
        "/search?text=",
        "/traffic?team=",
        "/why?id=",
        "/changes?kind=User&name=",
    ]
    .map(|rest| format!("{rest}{search}"));
    let stored = [
        "/services",
        "/services?name=marked",
        "/traffic",
        "/people?q=marked",
        "/search?text=marked",
        "/changes?kind=Service&name=marked",
        &why,
    ];
    for rest in asked.iter().map(String::as_str).chain(stored) {
        let text = visit(&browser, rest).await.text();
        let is_shown = text.contains("&#60;x-mark&#62;") || !stored.contains(&rest);
        assert!(is_shown && !text.contains("<x-mark") && text.len() < 200_000, "{rest}: {text}");
    }

    let first = visit(&browser, "/people?tab=users&q=BOT-").await;
    let second = browser.click(&first, "Next").await;
    assert_eq!((rows(&first).len(), rows(&second)[0].as_str()), (50, "n-bot-50"));
    assert!(second.text().contains("51–60 of 60") && !second.text().contains("Next"), "{second:?}");
    for page in ["9", "-1", "x"] {
        assert_eq!(rows(&visit(&browser, &format!("/people?tab=users&q=bot-&page={page}")).await), rows(&first));
    }
}
