//! The everyday commands and pages of each role.

use serde_json::json;

use super::{assert_has, having, holder, person, run};
use crate::{
    fixtures::{
        console::support::{open, visit},
        people::support::browser::{Browser, Page},
        teams::{denied, invalid, key, team},
    },
    support::{
        api::by_name,
        cluster::Cluster,
        manifest::{resource, rule, secret, service, text},
        shell::shell,
    },
};

async fn browser(cluster: &Cluster, token: &str) -> Browser {
    open(&cluster.api.with(token), &[cluster.https], &cluster.node.ca_file).await
}

async fn submit(browser: &Browser, path: &str, fields: &[(&str, &str)]) -> Page {
    let form = visit(browser, path).await;
    browser.submit(&form, form.url.path(), fields).await
}

async fn send(browser: &Browser, path: &str, fields: &[(&str, &str)]) {
    let page = submit(browser, path, fields).await;
    assert!(page.status == 200 && page.text().contains("What was applied"), "{page:?}");
}

/// The Groups `eng` and `shop-leads`, the team `shop` with a key, the Service `wiki`, a Secret, and `ann`, who can be invited.
async fn company() -> Cluster {
    let cluster = Cluster::start().await;
    let documents = [
        resource("ClusterConfig", "default", json!({ "authenticator": { "enablePasskeyLogin": true } })),
        resource("Group", "eng", json!({})),
        resource("Group", "shop-leads", json!({})),
        team("shop", json!({})),
        person("ann", json!({ "email": "ann@example.com", "groups": ["eng"] })),
        service("wiki", "http://127.0.0.1:9", json!({})),
        secret("token", "not-for-anybody"),
    ];
    cluster.api.apply(&documents).await;
    cluster
}

#[tokio::test]
async fn a_role_is_given_shown_and_taken_by_its_name() {
    let cluster = company().await;
    let Some(shell) = shell(&cluster).await else { return };
    let root = async |line: &str| run(&shell, "", line).await.ok();
    let policies =
        async |name: &str| root(&format!("get user {name} -o jsonpath={{.spec.authorization.policies[*]}}")).await;

    // A Policy with a role's name is just a Policy.
    root("create policy people --deny false").await;
    root("create user fay --policy people --role all").await;
    assert_has(&policies("fay").await, "people octelium-api-full-access");
    root("set user fay --role money").await;
    assert_eq!(policies("fay").await.trim(), "people role/money");
    root("create group desk --role people").await;
    root("set user ann --group desk").await;

    assert!(root("get user fay").await.trim_end().ends_with("money"));
    assert!(root("get group desk").await.trim_end().ends_with("people"));
    let administrators = root("auth who-can administer").await;
    assert_has(&administrators, "role people if it is about Users, Groups, Sessions and keys");
    assert_has(&administrators, "role money if it is about Budgets, usage and prices");

    root("unset user fay role").await;
    assert_eq!(policies("fay").await.trim(), "people");
    assert_has(&run(&shell, "", "set user fay --role peeple").await.errors, "did you mean `people`");
    assert_has(&run(&shell, "", "create user ci.shop --role all").await.errors, "a team's User can't administer");

    let on_key = json!({ "type": "AUTH_TOKEN", "user": "ann", "authorization": { "policies": ["role/money"] } });
    let path = "spec.authorization.policies[0]";
    assert_has(&invalid(&cluster.api, &resource("Credential", "token", on_key), path).await, "can have a role");
    for document in [resource("Group", "other", having("role/all")), resource("Policy", "role/people", json!({}))] {
        assert_has(cluster.api.try_apply(&document.to_string()).await.unwrap_err().message(), "name");
    }
}

#[tokio::test]
async fn the_console_has_a_menu_of_roles_and_names_them() {
    let cluster = company().await;
    let root = open(&cluster.api, &[cluster.https], &cluster.node.ca_file).await;

    send(&root, "/new-group", &[("name", "desk"), ("add", "ann"), ("rights", "role/people")]).await;
    assert_has(&visit(&root, "/person?name=ann").await.text(), "people (through desk)");
    assert_has(&visit(&root, "/people?tab=groups").await.text(), "role people");

    send(&root, "/people/edit?kind=Group&name=desk", &[("role", "read-only")]).await;
    assert_has(&visit(&root, "/person?name=ann").await.text(), "read-only (through desk)");
    send(&root, "/people/edit?kind=Group&name=desk", &[("role", "")]).await;
    assert!(!visit(&root, "/person?name=ann").await.text().contains("through desk"));

    send(&root, "/invite", &[("name", "fay"), ("rights", "money")]).await;
    let fay = cluster.api.core().get_user(by_name("fay")).await.unwrap().into_inner();
    assert_eq!(fay.spec.unwrap().authorization.unwrap().policies, ["role/money"]);
}

#[tokio::test]
async fn the_role_for_people_does_a_help_desks_work() {
    let cluster = company().await;
    let Some(shell) = shell(&cluster).await else { return };
    let token = holder(&cluster, "people").await;
    let lead = cluster.api.with(&cluster.api.caller_of("lea", json!({ "groups": ["shop-leads"] })).await);
    key(&lead, "deploy.shop", json!({})).await.unwrap();
    cluster.api.apply(&[person("boss", having("octelium-api-full-access"))]).await;

    for line in [
        "create group sales --description Sellers",
        "set group eng --description Engineers",
        "create user bob --email bob@example.com --group sales",
        "set user bob@example.com --group sales,eng --email rob@example.com",
        "invite bob",
        "invite bob --reset",
        "create key laptop --user bob --expire-in 1d",
        "delete key laptop",
        "lock user bob",
        "unlock user bob",
        "get users",
        "get sessions",
        "get keys",
        "get members --team shop",
        "describe user ann",
        "history user bob",
        // Administrators are in ordinary Groups too.
        "set user boss --group eng",
        "set user of-people group+=eng",
        "lock user lea",
        "offboard lea",
        "offboard lea --rotate",
        "delete user lea",
        "delete user bob",
        "delete group sales",
    ] {
        let done = run(&shell, &token, line).await;
        assert_eq!(done.code, 0, "{line}: {done:?}");
    }
    for line in ["get secrets", "get policies", "create budget cap --total 1/day", "lock team shop"] {
        let done = run(&shell, &token, line).await;
        assert_ne!(done.code, 0, "{line}: {done:?}");
    }
    assert_has(&run(&shell, &token, "auth can-i update user boss").await.out, "sometimes");

    let console = browser(&cluster, &token).await;
    for path in
        ["/people", "/people?tab=sessions", "/person?name=ann", "/group?name=eng", "/offboard?name=ann", "/changes"]
    {
        assert_eq!(visit(&console, path).await.status, 200, "{path}");
    }
    assert!(!visit(&console, "/new-group").await.text().contains("role/people"));
    send(&console, "/new-group", &[("name", "support"), ("add", "ann")]).await;
    send(&console, "/invite", &[("name", "cat"), ("email", "cat@example.com"), ("groups", "support")]).await;
    send(&console, "/people/edit?kind=User&name=cat", &[("email", "kat@example.com")]).await;
    assert_has(&submit(&console, "/group-members?name=people", &[("add", "cat")]).await.text(), "with the role");
}

#[tokio::test]
async fn the_role_for_money_does_a_controllers_work_and_nothing_else() {
    let cluster = company().await;
    let Some(shell) = shell(&cluster).await else { return };
    let token = holder(&cluster, "money").await;
    let prices = shell.path("prices.json");
    let model = json!({ "litellm_provider": "openai", "mode": "chat", "input_cost_per_token": 1e-6, "output_cost_per_token": 2e-6 });
    std::fs::write(&prices, json!({ "own-model": model }).to_string()).unwrap();

    for line in [
        "create budget engineering --group eng --total 2000/month --per-user 100/month",
        "create exception ann@example.com --budget engineering --amount 150",
        "set budget engineering --total 3000/month",
        "set team shop --budget 500/month",
        "get budgets",
        "describe budget engineering",
        "reset budget engineering --user ann",
        "get usage --by user,key",
        "get usage --user ann@example.com",
        "get batches",
        "get prices gpt-4o-mini",
        &format!("update prices {prices} --dry-run"),
        "history budget engineering",
        "delete exception ann --budget engineering",
    ] {
        let done = run(&shell, &token, line).await;
        assert_eq!(done.code, 0, "{line}: {done:?}");
    }

    let console = browser(&cluster, &token).await;
    for path in ["/spending", "/budgets", "/models", "/team?name=shop", "/person?name=ann", "/changes"] {
        assert_eq!(visit(&console, path).await.status, 200, "{path}");
    }
    send(&console, "/budget?name=engineering", &[("total", "4000")]).await;
    for path in ["/services", "/traffic", "/resources?kind=Secret"] {
        assert_eq!(visit(&console, path).await.status, 403, "{path}");
    }

    let money = cluster.api.with(&token);
    let before = cluster.api.versions().await;
    for document in [
        resource("Group", "money", having("octelium-api-full-access")),
        person("ann", json!({ "groups": ["money"] })),
        resource("Policy", "mine", json!({ "rules": [rule("ALLOW", "true")] })),
        resource("Credential", "second", json!({ "type": "AUTH_TOKEN", "user": "root" })),
        resource("ClusterConfig", "default", json!({ "prices": { "url": "https://127.0.0.1:9/prices.json" } })),
        team("shop", json!({ "owners": { "users": ["of-money"] } })),
        service("wiki", "http://127.0.0.1:10", json!({})),
        secret("token", "mine"),
    ] {
        let beside = resource("Budget", "cover", json!({ "total": "1", "every": "DAY" }));
        denied(money.try_apply(&text(&[beside, document])).await, "you may not");
    }
    assert_eq!(cluster.api.versions().await, before);

    // The history and a warning could tell of Services and Secrets too.
    let history = run(&shell, &token, "history --diff").await.ok();
    assert!(history.contains("engineering") && !history.contains("wiki") && !history.contains("Secret"), "{history}");
    let misspelt = run(&shell, &token, "create budget typo --service wikii --total 1/day").await;
    assert!(!misspelt.errors.contains("did you mean"), "{misspelt:?}");
}
