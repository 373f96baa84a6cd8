//! A grant ends with what it names, and commands say where a name outlives its resource.

mod forms;

use std::sync::Arc;

use octelium_api::{Kind, Object, manifest, status};
use octelium_control::owned::{Change, Owner};
use serde_json::{Value, json};

use crate::{
    fixtures::teams::{Teams, invalid, key, team},
    support::{
        api::{Api, by_name, deletion},
        cluster::Cluster,
        http::get,
        llm::person,
        manifest::{only, resource, rule, service, text, workload},
        shell::{Shell, shell},
    },
};

#[track_caller]
fn assert_says(said: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| said.contains(part)), "{parts:#?} in {said}");
}

/// All that a command prints. It must succeed.
async fn run(shell: &Shell<'_>, line: &str, input: &str) -> String {
    let run = shell.run_with(&line.split(' ').collect::<Vec<_>>(), &[], input).await;
    run.errors.clone() + &run.ok()
}

async fn settings(api: &Api, team: &str) -> Value {
    let namespace = api.core().get_namespace(by_name(team)).await.unwrap().into_inner();
    manifest::to_json(&Object::from(namespace))["spec"]["team"].take()
}

#[tokio::test]
async fn a_namesake_inherits_nothing_unless_a_command_says_so() {
    let teams = Teams::start().await;
    let Some(shell) = shell(&teams.cluster).await else { return };
    let api = &teams.cluster.api;
    let status = async |token: &str| teams.cluster.call(&get("wiki", "/").token(token)).await.status;
    let wiki = [service("wiki", &teams.search.url(), only(&[rule("ALLOW", "false")]))];
    let lists = json!({
        "owners": { "users": ["sam"] }, "viewers": { "users": ["sam", "vic"] }, "members": { "users": ["sam"] },
        "sharedServices": [{ "name": "wiki" }],
    });
    let red = resource("Namespace", "red", json!({ "team": lists })).to_string();
    let budget = |name, amount| {
        let exceptions = [json!({ "user": "sam", "amount": amount })];
        resource(
            "Budget",
            name,
            json!({ "every": "DAY", "perUser": "5", "exceptions": exceptions, "services": ["wiki"] }),
        )
    };
    let policy = |name, text| {
        resource("Policy", name, json!({ "rules": [rule("ALLOW", text)], "attrs": { "people": ["sam"] } }))
    };
    api.apply(&wiki).await;
    assert_says(&run(&shell, "apply -", &red).await, &["spec.team.owners.users: there is no User `sam` yet"]);
    assert_says(
        &run(&shell, "create user sam", "").await,
        &["Namespace `red` already has this name in `spec.team.owners"],
    );
    api.apply(&[
        budget("more", "50"),
        budget("less", "1"),
        policy("named", "ctx.user.metadata.name == 'sam' && ctx.service.metadata.name == 'wiki.default'"),
        policy("listed", "ctx.user.metadata.name in attrs.people"),
        policy("unrelated", "'sam' in ctx.user.spec.groups"),
    ])
    .await;
    let sam = person(api, "sam", &[]).await;
    let bot = key(api, "bot.red", json!({})).await.unwrap();
    assert_eq!([status(&sam).await, status(&bot).await], [200, 200]);

    for line in ["delete user sam --dry-run", "delete user sam"] {
        let said = run(&shell, line, "").await;
        let parts = [
            "removed from `spec.team.owners.users` of Namespace `red`",
            "removed from `spec.exceptions` of Budget `more`",
            "Budget `less` still names it in `spec.exceptions[0].user`",
            "a rule of Policy `named` still names `sam`",
            "a rule of Policy `listed` still names `sam`",
        ];
        assert_says(&said, &parts);
        assert!(!said.contains("unrelated"), "{said}");
    }
    let said = run(&shell, "create user sam", "").await;
    assert!(said.contains("Policy `named` already names `sam`") && !said.contains("Namespace"), "{said}");
    let namesake = person(api, "sam", &[]).await;
    assert_eq!(status(&namesake).await, 403);
    api.with(&namesake).core().get_namespace(by_name("red")).await.unwrap_err();
    assert_eq!(settings(api, "red").await["viewers"]["users"], json!(["vic"]));

    let said = run(&shell, "delete service wiki", "").await;
    assert_says(&said, &["`spec.team.sharedServices` of Namespace `red`", "still names `wiki.default`"]);
    api.apply(&wiki).await;
    assert_eq!(status(&bot).await, 403);
    for (name, exceptions) in [("more", 0), ("less", 1)] {
        let spec = api.core().get_budget(by_name(name)).await.unwrap().into_inner().spec.unwrap();
        assert_eq!((spec.exceptions.len(), spec.services.len()), (exceptions, 1), "a limit stays");
    }

    let renewed = ["now a new User `sam` gets it", "now a new Service `wiki.default` gets it"];
    assert_says(&shell.run_with(&["diff", "-"], &[], &red).await.errors, &renewed);
    assert_says(&run(&shell, "apply -", &red).await, &renewed);
    assert_eq!([status(&namesake).await, status(&bot).await], [200, 200]);

    // The pruned User is still in the Namespace's manifest.
    let blue = resource("Namespace", "blue", json!({ "team": { "owners": { "users": ["ci"] } } }));
    let prune = "apply - --prune --owner git --yes";
    assert!(!run(&shell, prune, &text(&[blue.clone(), workload("ci")])).await.contains("warning"));
    assert_says(&run(&shell, prune, &blue.to_string()).await, &["of Namespace `blue`"]);
    assert!(settings(api, "blue").await["owners"]["users"].is_null());
}

#[tokio::test]
async fn grants_end_beyond_an_owners_rights_and_keys_end_with_their_team() {
    let teams = Teams::start().await;
    let api = &teams.cluster.api;
    teams.ann.apply(&[teams.orders(json!({})), workload("ci.payments")]).await;
    teams.permit(json!({ "owners": { "users": ["ci.payments"] } })).await;
    api.apply(&[team("search", json!({ "sharedServices": [{ "name": "orders.payments" }] }))]).await;
    teams.ann.core().delete_user(deletion("ci.payments")).await.unwrap();
    assert_eq!(settings(api, "payments").await["owners"], json!({ "groups": ["payments-leads"] }));
    let deleted = teams.ann.core().delete_service(deletion("orders.payments")).await.unwrap();
    let said = deleted.metadata().get(status::WARNING).unwrap().to_str().unwrap();
    assert!(said.ends_with("of a Namespace that you can't read"), "{said}");
    assert!(settings(api, "search").await["sharedServices"].is_null());

    let lists = json!({ "members": { "users": ["bot"] }, "sharedServices": [{ "name": "wiki" }] });
    let all = [resource("Namespace", "red", json!({ "team": lists })), service("wiki", &teams.search.url(), json!({}))];
    for is_deleted in [true, false] {
        api.apply(&all).await;
        let call = get("wiki", "/").token(&key(api, "bot", json!({ "team": "red" })).await.unwrap());
        assert_eq!(teams.cluster.call(&call).await.status, 200);
        let document = manifest::to_json(&Object::from(api.get_credential("bot").await));
        if is_deleted {
            api.core().delete_namespace(deletion("red")).await.unwrap();
        } else {
            let said = api.apply(&[resource("Namespace", "red", json!({}))]).await.results[0].warnings.concat();
            assert_says(&said, &["Credential `bot` works only for this team"]);
        }
        invalid(api, &resource("Credential", "bot", document["spec"].clone()), "spec.team").await;
        api.apply(&all).await;
        assert_eq!(teams.cluster.call(&call).await.status, 401);
    }
}

#[tokio::test]
async fn kubernetes_gives_an_ended_grant_again_only_once_it_is_written_anew() {
    let cluster = Cluster::start().await;
    let (api, control) = (&cluster.api, &cluster.node.control);
    let put = |kind, document: Value| {
        let owner = Owner { object: "git/it".into(), source: "list".into(), adopt: None };
        let object = manifest::from_json(kind, &document).unwrap();
        Change::Put(Arc::new(control.check_owned(None, &[(object, owner)]).remove(0).unwrap()))
    };
    let red =
        |owners: Value| put(Kind::Namespace, resource("Namespace", "red", json!({ "team": { "owners": owners } })));
    let owners_after = async |changes| {
        assert!(control.change_owned(None, changes).await.values().all(Result::is_ok));
        settings(api, "red").await["owners"]["users"].take()
    };
    let both = || red(json!({ "users": ["sam", "ci"] }));
    api.apply(&[workload("sam")]).await;
    assert_eq!(owners_after(vec![both(), put(Kind::User, workload("ci"))]).await, json!(["sam", "ci"]));
    api.core().delete_user(deletion("sam")).await.unwrap();
    api.apply(&[workload("sam")]).await;
    let before = api.versions().await;
    assert_eq!(owners_after(vec![both()]).await, json!(["ci"]));
    assert_eq!(api.versions().await, before, "the operator comes to rest");
    owners_after(vec![red(json!({ "users": ["ci"] }))]).await;
    assert_eq!(owners_after(vec![both()]).await, json!(["sam", "ci"]));

    let changes = vec![red(json!({ "groups": ["missing"] })), Change::Delete((Kind::User, "ci".into()))];
    let outcomes = control.change_owned(None, changes).await;
    assert!(outcomes[&(Kind::Namespace, "red".to_owned())].is_err(), "{outcomes:?}");
    assert_eq!(owners_after(vec![both(), put(Kind::User, workload("ci"))]).await, json!(["sam"]));
}

#[tokio::test]
async fn derived_names_stay_in_their_team() {
    let teams = Teams::start().await;
    let Some(shell) = shell(&teams.cluster).await else { return };
    teams.permit(json!({ "allowPeople": true })).await;
    let passkeys = json!({ "kind": "ClusterConfig", "spec": { "authenticator": { "enablePasskeyLogin": true } } });
    teams.cluster.api.apply(&[passkeys, resource("Namespace", "prod", json!({}))]).await;
    let user = format!("{}.payments", "a".repeat(40));
    for command in ["create user", "invite", "create credential --user"] {
        run(&shell, &format!("{command} {user}"), "").await;
    }
    let url = teams.payments.url();
    let parameters = json!({ "model": "openai/gpt-5", "api_base": url, "api_key": "os.environ/MY_KEY" });
    let litellm = json!({ "model_list": [{ "model_name": "fast", "litellm_params": parameters }] });
    let openapi = json!({ "openapi": "3.1.0", "info": { "title": "Shop", "version": "1" }, "servers": [{ "url": url }], "paths": {} });
    for (end, secret) in [("payments", "litellm-my-key.payments"), ("prod", "litellm-prod-my-key")] {
        run(&shell, &format!("create secret {secret} --file -"), "dummy").await;
        for (format, input) in [("litellm", &litellm), ("openapi", &openapi)] {
            let line = format!("import {format} - --name {format}.{end}");
            let imported = shell.run_with(&line.split(' ').collect::<Vec<_>>(), &[], &input.to_string()).await.ok();
            teams.cluster.api.apply_text(&imported).await;
        }
    }
    for (line, input, parts) in [
        ("litellm - --name ai.payments", &litellm, &["secret ai-payments-my-key ", "add --team"][..]),
        ("litellm - --name ai.payments --team", &litellm, &["secret ai-my-key.payments "][..]),
        ("litellm - --name ai.default", &litellm, &["secret ai-default-my-key "][..]),
        ("openapi - --name shop.payments", &openapi, &["shop-openapi.payments", "log in"][..]),
    ] {
        assert_says(&run(&shell, &format!("--homedir mem import {line}"), &input.to_string()).await, parts);
    }
}

#[tokio::test]
async fn a_new_service_is_told_of_another_services_rule_that_names_it() {
    let cluster = Cluster::start().await;
    let naming = only(&[rule("DENY", "ctx.service.metadata.name == 'wiki.default'")]);
    cluster.api.apply(&[service("web", "http://127.0.0.1:1", naming)]).await;

    let said = cluster.api.apply(&[service("wiki", "http://127.0.0.1:1", json!({}))]).await.results.remove(0).warnings;
    assert_says(&said.concat(), &["a rule of Service `web.default` already names `wiki.default`"]);
}
