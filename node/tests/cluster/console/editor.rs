//! Editing manifests in the console, and rolling back.

use octelium_api::{
    control::{ListRevisionsRequest, ReplayAccessLogRequest, Revision, SetLockRequest, impact::Effect},
    meta::ObjectReference,
};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        console::support::{CONSOLE, open, visit},
        people::support::{
            Office, PORTAL,
            browser::{Browser, Page},
        },
        teams::{Teams, denied, key, open_service},
    },
    support::{
        api::{Api, by_name},
        cluster::Cluster,
        http::get,
        manifest::{inline, only, read, resource, rule, secret, service, workload},
        until,
        upstream::Upstream,
    },
};

async fn browser(cluster: &Cluster, api: &Api) -> Browser {
    open(api, &[cluster.https], &cluster.node.ca_file).await
}

/// The text in the editor.
fn manifest(page: &Page) -> String {
    assert!(page.text().contains("<textarea"), "{page:?}");
    page.element("manifest") + "\n"
}

/// Presses the button of this step. Browsers send line breaks as CRLF.
async fn press(browser: &Browser, page: &Page, step: &str, text: &str) -> Page {
    browser.submit(page, "/console/edit", &[("step", step), ("manifest", &text.replace('\n', "\r\n"))]).await
}

/// Applies what a preview has shown.
async fn apply(browser: &Browser, preview: &Page) -> Page {
    assert!(preview.text().contains("value=\"apply\""), "{preview:?}");
    browser.submit(preview, "/console/edit", &[("step", "apply")]).await
}

#[track_caller]
fn assert_page(page: &Page, status: u16, parts: &[&str]) {
    let text = page.text();
    let missing: Vec<_> = parts.iter().filter(|part| !text.contains(**part)).collect();
    assert!(page.status == status && missing.is_empty(), "expected {status} with {missing:?}: {page:?}");
    assert!(!text.contains("<x-mark"), "{page:?}");
}

async fn revisions(api: &Api) -> Vec<Revision> {
    let request = ListRevisionsRequest { limit: 1000, ..Default::default() };
    api.control().list_revisions(request).await.unwrap().into_inner().revisions
}

async fn description(api: &Api, user: &str) -> String {
    api.core().get_user(by_name(user)).await.unwrap().into_inner().metadata.unwrap().description
}

#[tokio::test]
async fn a_text_is_checked_previewed_applied_once_and_rolled_back() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let api = &cluster.api;
    let auth = json!({ "config": { "http": { "auth": { "bearer": { "fromSecret": "token" } } } } });
    let mut wiki = service("wiki", &upstream.url(), auth);
    wiki["metadata"]["description"] = "</textarea><x-mark>\nsecond line\n".into();
    api.apply(&[wiki, secret("token", "hidden-value")]).await;
    let (admin, token) = (browser(&cluster, api).await, api.caller("caller").await);
    let status = async || cluster.call(&get("wiki", "/page").token(&token)).await.status;
    assert_eq!(status().await, 200);

    let form = admin.click(&visit(&admin, "/services?name=wiki").await, "Edit").await;
    let editor = admin.click(&form, "Edit as YAML").await;
    let (text, before) = (manifest(&editor), revisions(api).await.len());
    assert_page(&press(&admin, &editor, "preview", &text).await, 200, &["The text changes nothing."]);

    let line_of = |text: &str, part: &str| 1 + text.lines().position(|line| line.contains(part)).unwrap();
    let denying = |condition: &str| {
        let rule = format!(
            "    - spec:\n        rules:\n        - effect: DENY\n          condition: {{match: \"{condition}\"}}\n"
        );
        text.replace("  authorization:\n", &format!("  authorization:\n    inlinePolicies:\n{rule}"))
    };
    for (wrong, part) in [
        (text.replace("isPublic", "isPublc"), "isPublc"),
        (text.replace("allow-all", "missing-policy"), "missing-policy"),
        (denying("ctx.user.metadata.name =="), "condition"),
        (format!("{text}---\nkind: Group\nmetadata: {{name: <x-mark>}}\nspec: {{}}\n"), "name: <x-mark>"),
        (
            format!("{text}---\nkind: Secret\nmetadata: {{name: key}}\nspec: {{}}\ndata: {{fromFile: key.txt}}\n"),
            "fromFile",
        ),
    ] {
        let page = press(&admin, &editor, "preview", &wrong).await;
        assert_page(&page, 400, &[&format!("<mark>{}</mark>", line_of(&wrong, part))]);
        assert_eq!(manifest(&page), wrong);
    }
    let aliases: String = (1..12).map(|n| format!("a{n}: &a{n} [{}]\n", format!("*a{}, ", n - 1).repeat(9))).collect();
    for unreadable in
        [format!("a0: &a0 x\n{aliases}"), "kind: [".to_owned(), "# nothing".to_owned(), "#".repeat(1 << 20) + "\n"]
    {
        assert_page(&press(&admin, &editor, "preview", &unreadable).await, 400, &["id=\"mistakes\""]);
    }
    let stranger = Browser::new(&[cluster.https], &cluster.node.ca_file);
    assert_eq!(stranger.post(PORTAL, &format!("{CONSOLE}/edit"), &"a".repeat(101 << 10)).await.status, 413);
    let rules =
        json!([{ "spec": { "rules": [{ "effect": "DENY", "priority": -4, "condition": { "matchAny": true } }] } }]);
    let closed = json!({ "kind": "ClusterConfig", "spec": { "authorization": { "inlinePolicies": rules } } });
    let settings = visit(&admin, "/edit?kind=ClusterConfig").await;
    assert_page(&press(&admin, &settings, "preview", &closed.to_string()).await, 403, &["This would shut you out"]);

    let changed = denying("ctx.user.metadata.name == 'caller'");
    let preview = until("the request's record", async || {
        Some(press(&admin, &editor, "preview", &changed).await).filter(|page| page.text().contains("1 request of"))
    })
    .await;
    assert_page(&preview, 200, &["will be updated", "- effect: DENY", "Newly refused</span></dt><dd>1<", "/page"]);
    assert_eq!((status().await, revisions(api).await.len()), (200, before));
    let (first, second) = tokio::join!(apply(&admin, &preview), apply(&admin, &preview));
    [first, second].iter().for_each(|page| assert_page(page, 200, &["Service wiki.default updated"]));
    assert_eq!((status().await, revisions(api).await.len()), (403, before + 1));
    assert_page(&press(&admin, &preview, "apply", &denying("false")).await, 409, &["was sent before"]);

    let asked = admin.click(&visit(&admin, "/changes?q=WIKI").await, "Roll back").await;
    assert_page(&asked, 200, &["class=\"removed\"", "effect: DENY"]);
    assert_eq!(status().await, 403);
    assert_page(&admin.submit(&asked, "/console/rollback", &[]).await, 200, &["is rolled back"]);
    assert_eq!(status().await, 200);
    assert_page(&admin.submit(&asked, "/console/rollback", &[]).await, 409, &["which has undone this one"]);
    // Only the form's ID tells this repetition from a new wish.
    api.apply_text(&changed).await;
    assert_page(&admin.submit(&asked, "/console/rollback", &[]).await, 409, &["was sent before"]);
    api.apply_text(&text).await;
    assert_page(&visit(&admin, "/changes?q=nobody").await, 200, &["No change matches"]);

    let editor = visit(&admin, "/edit?kind=Secret&name=token").await;
    let labelled = manifest(&editor).replace("metadata:\n", "metadata:\n  labels: {team: docs}\n");
    let preview = press(&admin, &editor, "preview", &labelled).await;
    let done = apply(&admin, &preview).await;
    assert_page(&done, 200, &["Secret token updated"]);
    assert!([editor, preview, done].iter().all(|page| !page.text().contains("hidden-value")));
    assert_eq!(status().await, 200);
    assert_eq!(upstream.seen().pop().unwrap().header("authorization"), Some("Bearer hidden-value"));
}

#[tokio::test]
async fn nobody_overwrites_what_they_have_not_seen() {
    let teams = Teams::start().await;
    let (cluster, api) = (&teams.cluster, &teams.cluster.api);
    api.apply(&[workload("bot.payments"), workload("other.payments")]).await;
    let (admin, ann) = (browser(cluster, api).await, browser(cluster, &teams.ann).await);
    let path = "/edit?kind=User&name=bot.payments";
    let (first, second) = (visit(&ann, path).await, visit(&admin, path).await);
    let described =
        |text: &str| manifest(&first).replace("metadata:\n", &format!("metadata:\n  description: {text}\n"));
    let hers = press(&ann, &first, "preview", &described("By Ann")).await;
    let his = press(&admin, &second, "preview", &described("By the admin")).await;
    assert_page(&hers, 200, &["+   description: By Ann", "no recent requests"]);
    an_owner_replays_only_the_teams_part(&teams).await;

    // A lock changes only the status.
    let r#ref = Some(ObjectReference { name: "bot.payments".to_owned(), ..Default::default() });
    teams.ann.control().set_lock(SetLockRequest { kind: "User".to_owned(), r#ref, is_locked: true }).await.unwrap();
    assert_page(&apply(&ann, &hers).await, 200, &["User bot.payments updated"]);
    let conflict = apply(&admin, &his).await;
    assert_page(&conflict, 409, &["was changed by ann meanwhile", "+   description: By Ann"]);
    assert!(!conflict.text().contains("bot.payments created"), "{conflict:?}");
    assert_eq!(
        (manifest(&conflict), description(api, "bot.payments").await),
        (described("By the admin"), "By Ann".into())
    );
    let preview = press(&admin, &conflict, "preview", &manifest(&conflict)).await;
    assert_page(&preview, 200, &["-   description: By Ann", "+   description: By the admin"]);
    assert_eq!(apply(&admin, &preview).await.status, 200);
    assert_eq!(description(api, "bot.payments").await, "By the admin");

    let editor = visit(&ann, path).await;
    let renamed = |name: &str| manifest(&editor).replace("bot.payments", name);
    for step in ["preview", "apply"] {
        assert_page(&press(&ann, &editor, step, &renamed("other.payments")).await, 409, &["exists already"]);
    }
    assert_eq!(description(api, "other.payments").await, "");
    let copy = press(&ann, &editor, "preview", &renamed("copy.payments")).await;
    assert_page(&copy, 200, &["copy.payments will be created", "stays as it is"]);
    api.apply(&[workload("copy.payments")]).await;
    assert_page(&apply(&ann, &copy).await, 409, &["exists already"]);

    assert_page(&press(&ann, &first, "confirm-delete", "").await, 409, &["Go on if it should still be deleted"]);
    let asked = press(&ann, &editor, "delete", "").await;
    assert_page(&asked, 200, &["bot.payments will be deleted", "- kind: User"]);
    assert_page(&press(&ann, &asked, "confirm-delete", "").await, 200, &["User bot.payments deleted"]);
    assert_page(&press(&admin, &second, "apply", &described("Late")).await, 409, &["was deleted by ann meanwhile"]);
    assert!(api.core().get_user(by_name("bot.payments")).await.is_err());
}

async fn an_owner_replays_only_the_teams_part(teams: &Teams) {
    let (cluster, api) = (&teams.cluster, &teams.cluster.api);
    let foreign = open_service("wiki", &teams.search.url(), json!({}));
    api.apply(&[teams.orders(json!({})), foreign.clone()]).await;
    let own_key = key(&teams.ann, "shop.payments", json!({})).await.unwrap();
    cluster.call(&get("wiki", "/").token(&own_key)).await;
    for service in ["wiki", "orders.payments"] {
        assert_eq!(cluster.call(&get(service, "/").token(&teams.tokens[2])).await.status, 200);
    }
    let replay = async |api: &Api, document: &Value, take_over| {
        let changes = read(&document.to_string()).unwrap();
        api.control().replay_access_log(ReplayAccessLogRequest { changes, take_over, ..Default::default() }).await
    };
    let closed = service("orders.payments", &teams.payments.url(), only(&[rule("DENY", "true")]));
    let seen = until("the record", async || {
        Some(replay(&teams.ann, &closed, false).await.unwrap().into_inner()).filter(|seen| seen.requests > 0)
    })
    .await;
    let [impact] = &seen.impacts[..] else { panic!("{seen:?}") };
    assert_eq!((seen.requests, impact.effect(), &*impact.user), (1, Effect::Denied, "bea"));
    assert_eq!(impact.example.as_ref().unwrap().summary, "");

    denied(replay(&teams.ann, &foreign, false).await, "may not create or update");
    denied(replay(&teams.bea, &closed, false).await, "may not create or update");
    denied(replay(&teams.ann, &closed, true).await, "administrator");
    denied(replay(&teams.vic, &closed, false).await, "");
    let own = open_service("find.search", &teams.search.url(), json!({}));
    assert_eq!(replay(&teams.bea, &own, false).await.unwrap().into_inner().requests, 0);
    for (method, refusal) in [("Apply", "may not create or update"), ("ReadAccessLog", "ReadAccessLog")] {
        let rules = inline(&[rule("DENY", &format!("ctx.request.grpc.method == '{method}'"))]);
        api.apply(&[resource("Group", "search-leads", json!({ "authorization": rules }))]).await;
        denied(replay(&teams.bea, &own, false).await, refusal);
    }
}

#[tokio::test]
async fn only_those_who_may_write_a_resource_get_its_buttons() {
    let teams = Teams::start().await;
    let (cluster, api) = (&teams.cluster, &teams.cluster.api);
    let mut from_git = workload("ci.payments");
    from_git["metadata"]["annotations"] = json!({ "octelium-owner": "shop" });
    let mut all = vec![from_git, workload("bot.search"), teams.orders(json!({}))];
    all.extend((0..60).map(|number| resource("Group", &format!("group-{number:02}"), json!({}))));
    api.apply(&all).await;
    let (admin, ann) = (browser(cluster, api).await, browser(cluster, &teams.ann).await);
    let vic = browser(cluster, &teams.vic).await;

    let groups = visit(&admin, "/resources?kind=Group&q=GROUP-").await;
    assert_page(&admin.click(&groups, "Next").await, 200, &["51–60 of 60", "Edit group-59"]);
    assert_page(&visit(&admin, "/resources?kind=Group&q=%22%3E%3Cx-mark%3E").await, 200, &["No Group has this"]);
    assert_page(&visit(&admin, "/edit?kind=Service&name=default.octelium-api").await, 200, &["by the gateway itself"]);
    assert_eq!(visit(&admin, "/resources?kind=Session").await.status, 404);

    let users = visit(&ann, "/resources?kind=User").await;
    assert_page(&users, 200, &["View ci.payments", ">Git<"]);
    assert!(!users.text().contains("bot.search") && !users.text().contains("kind=ClusterConfig"), "{users:?}");
    let new = ann.click(&users, "New User").await;
    assert_page(
        &apply(&ann, &press(&ann, &new, "preview", &manifest(&new)).await).await,
        200,
        &["my-user.payments created"],
    );
    assert_eq!(press(&ann, &new, "apply", &workload("bot.search").to_string()).await.status, 403);
    let owned = ann.click(&users, "View").await;
    assert_page(&owned, 200, &["is applied from Git by <code>shop</code>", "data-copy"]);
    assert!(!owned.text().contains("<textarea"), "{owned:?}");
    let wanted = resource("User", "ci.payments", json!({ "type": "WORKLOAD", "isDisabled": true })).to_string();
    assert_page(&press(&ann, &new, "apply", &wanted).await, 409, &["is applied from Git", "isDisabled: true"]);

    let (list, revision) = (visit(&vic, "/resources").await, revisions(api).await.remove(0).id);
    assert!(list.text().contains("View orders.payments") && !list.text().contains("New Service"), "{list:?}");
    assert_page(&vic.click(&list, "View").await, 200, &["but not change it", "name: orders.payments"]);
    assert!(!visit(&vic, "/changes").await.text().contains("Roll back"));
    assert!(!visit(&vic, "/services?name=orders.payments").await.text().contains("/edit"));
    assert_page(&visit(&ann, "/changes").await, 200, &[&format!("Roll back {revision}")]);
    let csrf = list.form("/console/close").1.remove(0).1;
    let body = format!("csrf={csrf}&request=1.a&step=apply&manifest={}", workload("mine.payments"));
    for path in ["/edit".to_owned(), format!("/rollback?id={revision}")] {
        assert_eq!(vic.post(PORTAL, &format!("{CONSOLE}{path}"), &body).await.status, 403, "{path}");
        assert_eq!(visit(&vic, &path).await.status, 403, "{path}");
    }
    assert_eq!(revisions(api).await[0].id, revision);
}

#[tokio::test]
async fn only_rollbacks_that_work_are_offered() {
    let office = Office::start().await;
    let api = &office.cluster.api;
    let full_access = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    api.apply(&[resource("Group", "admins", json!({}))]).await;
    api.apply(&[resource("Group", "admins", full_access)]).await;
    let granted = revisions(api).await.remove(0).id;
    office.configure(json!({ "groupRules": [{ "group": "admins", "condition": { "matchAny": true } }] })).await;
    let olga = office.logged_in("olga").await;
    let offers = |page: &Page| page.text().matches("href=\"/console/rollback").count();

    // The newest revision has created her own User, and an older one has given her access.
    let list = visit(&olga, "/changes").await;
    let own = olga.click(&list, "Details").await;
    assert_page(&own, 200, &["User olga created", "delete your own User"]);
    let access = visit(&olga, &format!("/changes?id={granted}")).await;
    assert_page(&access, 200, &["this would shut you out"]);
    assert!(!access.text().contains("--force"), "{access:?}");
    assert_eq!([&list, &own, &access].map(offers), [0; 3]);

    api.apply(&[workload("one"), workload("two")]).await;
    let both = revisions(api).await.remove(0).id;
    api.apply(&[resource("User", "one", json!({ "type": "WORKLOAD", "isDisabled": true }))]).await;
    assert_eq!(offers(&visit(&olga, "/changes").await), 1);
    let older = visit(&olga, &format!("/changes?id={both}")).await;
    assert_page(&older, 200, &["<code>one</code> was changed since", "only some changes"]);
    assert_eq!(offers(&older), 1);
    assert_page(&olga.click(&older, "User two created").await, 200, &["will do: User two deleted"]);
    let asked = olga.click(&visit(&olga, "/changes?kind=User&name=two").await, "Roll back").await;
    assert_page(&olga.submit(&asked, "/console/rollback", &[]).await, 200, &["is rolled back", "User two deleted"]);
}
