//! When each right was last used.

use std::{
    fs,
    time::{Duration, SystemTime},
};

use octelium_api::{
    control::{ListAccessRequest, ListAccessResponse},
    core::event::Type,
    review,
};
use octelium_records::{
    last_uses::{FORMAT, Observed},
    versioned::Format,
};
use prost_types::Timestamp;
use serde_json::json;
use tonic::Code;

use crate::{
    fixtures::{
        console::support::{open, visit},
        events::expect,
        nodes::{Member, budgets::remove, everywhere, three, voters},
        teams::{Teams, key, open_service},
    },
    support::{
        api::{Api, deletion},
        http::{Connection, get},
        manifest::{inline, only, rule, service, workload},
        shell::shell,
        until,
        upstream::Upstream,
    },
};

async fn reviewed(api: &Api) -> ListAccessResponse {
    let request = ListAccessRequest { with_last_uses: true, ..Default::default() };
    until("a review", async || api.control().list_access(request.clone()).await.ok()).await.into_inner()
}

/// The rights with a use, like `bot wiki key bot`, without those of `root`.
async fn used(api: &Api) -> Vec<String> {
    let mut rights = Vec::new();
    for holder in reviewed(api).await.holders.iter().filter(|holder| holder.name != "root") {
        for grant in &holder.grants {
            for (service, _) in grant.services.iter().zip(&grant.last_uses).filter(|(_, last)| last.used_at.is_some()) {
                rights
                    .push(format!("{} {} {}", holder.name, review::service(service), grant.through).trim().to_owned());
            }
        }
    }
    rights
}

async fn known_since(api: &Api) -> i64 {
    until("all nodes' uses", async || reviewed(api).await.uses_known_since).await.seconds
}

/// A time after all that has happened, once it has come.
async fn next_second() -> Timestamp {
    let now = || Timestamp { nanos: 0, ..SystemTime::now().into() };
    let start = now();
    until("the next second", async || Some(now()).filter(|now| *now != start)).await
}

async fn call(at: &Member, service: &str, token: &str) {
    assert_eq!(Connection::plain(at.process().http).await.call(&get(service, "/").token(token)).await.status, 200);
}

#[tokio::test]
async fn each_row_has_its_own_last_use_and_one_command_lists_the_unused() {
    let teams = Teams::start().await;
    let (cluster, root, url) = (&teams.cluster, &teams.cluster.api, teams.payments.url());
    let Some(shell) = shell(cluster).await else { return };
    let run = async |line: &str| shell.run(&line.split(' ').collect::<Vec<_>>()).await;
    let reads = "ctx.request.http.path == '/read' && ctx.request.http.method in ['GET', 'HEAD', 'OPTIONS', 'PROPFIND', 'REPORT']";
    root.apply(&[
        service("wiki", &url, only(&[rule("ALLOW", reads)])),
        service("files", &url, only(&[rule("ALLOW", reads)])),
        service("shared", &url, json!({ "authorization": null })),
        service("home", &url, json!({ "authorization": null, "isAnonymous": true })),
    ])
    .await;
    teams.permit(json!({ "sharedServices": [{ "name": "shared" }] })).await;
    let own = inline(&[rule("ALLOW", "ctx.service.metadata.name == 'wiki.default'")]);
    let bot = key(root, "bot", json!({ "authorization": own })).await.unwrap();
    let status = async |service, path, token| cluster.call(&get(service, path).token(token)).await.status;
    assert_eq!(status("files", "/write", &bot).await, 403);
    assert_eq!(used(root).await, [""; 0]);

    assert_eq!(status("files", "/read", &bot).await, 200);
    let start = next_second().await;
    assert_eq!(status("wiki", "/write", &bot).await, 200);
    assert_eq!(status("shared", "/", &teams.tokens[0]).await, 200);
    assert_eq!(cluster.call(&get("home", "/")).await.status, 200);
    teams.ann.apply(&[teams.orders(json!({}))]).await;
    assert_eq!(
        used(root).await,
        ["(anyone) home", "ann shared", "ann (administration)", "bot files", "bot wiki key bot"]
    );
    assert_eq!(used(&teams.vic).await, ["ann shared", "ann (administration)", "vic (administration)"]);

    let unused = run(&format!("auth review --unused {start} --user bot -o csv")).await.ok();
    let rows: Vec<_> = unused.lines().skip(1).filter(|row| !row.contains("orders")).map(|row| &row[..11]).collect();
    assert_eq!(rows, ["bot,files,i", "bot,wiki,if"], "{unused}");
    let early = run("auth review --unused 90d").await;
    assert!(early.code != 0 && early.out.is_empty() && early.errors.contains("known only since"), "{early:?}");
    let table = run("auth review").await.ok();
    assert!(table.contains("unused since ") && table.lines().all(|line| line.chars().count() <= 140), "{table}");
    assert!(!table.contains(reads) && run("auth review -o wide").await.ok().contains(reads));
    let browser = open(root, &[cluster.https], &cluster.node.ca_file).await;
    assert!(visit(&browser, "/access?user=bot").await.text().contains("Unused since "));
    let page = visit(&browser, "/access?unused=90d").await.text();
    assert!(page.contains("known only since") && !page.contains("Unused since"), "{page}");

    root.core().delete_user(deletion("bot")).await.unwrap();
    next_second().await;
    root.apply(&[workload("bot")]).await;
    assert!(!used(root).await.concat().contains("bot"), "a namesake has used nothing");
    assert!(
        run(&format!("auth review --unused {start} --user bot")).await.ok().starts_with("No right"),
        "it is too young"
    );
}

#[tokio::test]
async fn the_uses_of_all_nodes_count_and_nothing_is_unused_while_one_is_missing() {
    let (mut members, upstream) = (three(&[]).await, Upstream::ok().await);
    let api = members[0].api(&members[0]).await;
    voters(&api, 3).await;
    let bot = key(&api, "bot", json!({})).await.unwrap();
    let services = ["one", "two", "three"].map(|name| open_service(name, &upstream.url(), json!({})));
    everywhere(&api, &api.apply(&services).await).await;
    call(&members[1], "one", &bot).await;
    call(&members[2], "two", &bot).await;
    let (since, file) = (known_since(&api).await, members[2].data().join("last-uses"));
    let stored = until("the file", async || Observed::read(&file).unwrap().filter(|it| !it.uses.is_empty())).await;
    assert_eq!(stored.since_unix, 0, "a node that joins has missed nothing");

    members[2].process.take().unwrap().kill().await;
    let partial = reviewed(&api).await;
    assert!(partial.uses_known_since.is_none() && partial.warnings.concat().contains(&members[2].id()), "{partial:?}");
    assert_eq!(review::by_last_use(&partial.holders[0].grants[0]).last().unwrap().last_use, "unknown");
    let request = ListAccessRequest { unused_since: Some(next_second().await), ..Default::default() };
    assert_eq!(api.control().list_access(request).await.unwrap_err().code(), Code::FailedPrecondition);

    members[2].restart(&[]).await;
    assert_eq!(known_since(&api).await, since);
    assert_eq!(used(&api).await, ["bot one", "bot two"]);
    remove(&api, &members[2]).await;
    until("that its uses count as saved", async || (known_since(&api).await == since).then_some(())).await;
    assert_eq!(used(&api).await, ["bot one", "bot two"]);

    let mut lost = Member::start(&["--join", &members[0].invitation("10m").await]).await;
    voters(&api, 3).await;
    known_since(&api).await;
    lost.process.take().unwrap().kill().await;
    remove(&api, &lost).await;
    expect(&api, Type::DataLost, &["A removed node has taken"; 3]).await;
    assert!(known_since(&api).await > since);
}

#[tokio::test]
async fn uses_last_13_months_and_a_file_that_lacks_some_says_nothing_of_the_past() {
    const DAY: i64 = 86_400;
    let (mut node, upstream) = (Member::start(&[]).await, Upstream::ok().await);
    let (api, file) = (node.api(&node).await, node.data().join("last-uses"));
    let bot = key(&api, "bot", json!({})).await.unwrap();
    api.apply(&[open_service("one", &upstream.url(), json!({}))]).await;
    call(&node, "one", &bot).await;
    let founded = known_since(&api).await;
    let mut restart = async |edit: &dyn Fn()| {
        node.process.take().unwrap().signal("TERM").await;
        edit();
        node.restart(&[]).await;
        node.api(&node).await
    };
    let age = |days: i64| {
        let mut stored = Observed::read(&file).unwrap().unwrap();
        stored.since_unix -= days * DAY;
        stored.uses.iter_mut().for_each(|(_, at_unix)| *at_unix -= days * DAY);
        fs::write(&file, stored.encode()).unwrap();
    };

    let api = restart(&|| age(390)).await;
    assert_eq!((used(&api).await, known_since(&api).await), (vec!["bot one".to_owned()], founded - 390 * DAY));
    let api = restart(&|| age(10)).await;
    until("the old use to be forgotten", async || used(&api).await.is_empty().then_some(())).await;
    assert!((founded - 397 * DAY..founded).contains(&known_since(&api).await));

    // As after a day with an older version.
    let yesterday = SystemTime::now() - Duration::from_secs(DAY as u64);
    let api = restart(&|| fs::File::open(&file).unwrap().set_modified(yesterday).unwrap()).await;
    assert!(known_since(&api).await >= founded);
    let later = Format { version: 2, ..FORMAT }.encode(b"later");
    restart(&|| fs::write(&file, &later).unwrap()).await;
    let api = restart(&|| {
        assert_eq!(fs::read(&file).unwrap(), later, "another version's file is left alone");
        fs::write(&file, "torn").unwrap();
    })
    .await;
    assert!(known_since(&api).await >= founded);
    until("a new file", async || Observed::read(&file).ok()).await;
}
