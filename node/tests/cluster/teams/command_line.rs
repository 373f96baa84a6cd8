//! An owner with `octeliumctl`.

use serde_json::json;

use crate::{
    fixtures::teams::{Teams, team},
    support::{
        api::by_name,
        llm::with,
        manifest::{resource, secret, text, workload},
        shell::shell,
    },
};

#[tokio::test]
async fn an_owner_applies_prunes_and_asks_what_she_may_do() {
    let teams = Teams::start().await;
    let Some(shell) = shell(&teams.cluster).await else { return };
    let root = &teams.cluster.api;
    let ask = async |question: &str| {
        let run = shell.run(&[&["auth", "can-i"][..], &question.split(' ').collect::<Vec<_>>()].concat()).await;
        (run.code, format!("{}{}", run.out, run.errors))
    };
    let says = async |question: &str, code, start: &str, part: &str| {
        let (found, said) = ask(question).await;
        assert!(found == code && said.starts_with(start) && said.contains(part), "{question}: {found} {said}");
    };
    says("delete user ann", 0, "yes\n", "allows it").await;
    says("create secret key.payments --as vic", 1, "no\n", "no role in a team").await;
    says("get secret key.payments --as vic", 0, "yes\n", "viewer of team `payments`").await;

    let labelled = |document| with(document, json!({ "metadata": { "labels": { "app": "shop" } } }));
    let limit = |name| {
        labelled(resource("Budget", name, json!({ "every": "DAY", "total": "5", "for": { "team": "payments" } })))
    };
    root.apply(&[limit("payments"), labelled(secret("old.search", "x"))]).await;
    let octelium_api::core::credential_token::Type::AuthenticationToken(token) = root.generate("ann").await else {
        panic!()
    };
    shell.run(&["logout"]).await.ok();
    shell.run_with(&["login", "--auth-token", "-"], &[], &token.authentication_token).await.ok();
    says("create service orders -n payments", 0, "yes\n", "owner of team `payments`").await;
    says("list secrets", 1, "sometimes\n", "own teams").await;
    says("update namespace payments", 1, "no\n", "").await;
    says("get user ann --as bea", 5, "", "GetUser").await;

    let apply = async |documents: &[serde_json::Value]| {
        let documents: Vec<_> = documents.iter().cloned().map(labelled).collect();
        shell
            .run_with(
                &["apply", "-", "--include-secret", "--prune", "--selector", "app=shop", "--yes"],
                &[],
                &text(&documents),
            )
            .await
    };
    apply(&[teams.orders(json!({})), secret("old.payments", "x"), workload("ci.payments"), limit("own.payments")])
        .await
        .ok();
    let pruned = apply(&[teams.orders(json!({})), secret("new.payments", "x"), limit("new.payments")]).await.ok();
    assert!(
        pruned.contains("old.payments") && pruned.contains("own.payments") && !pruned.contains("search"),
        "{pruned}"
    );
    root.core().get_budget(by_name("payments")).await.unwrap();
    let exported = shell.run(&["export"]).await.ok();
    assert!(exported.contains("orders.payments") && !exported.contains("search"), "{exported}");
    shell.run_with(&["apply", "-"], &[], &exported).await.ok();
    assert!(shell.run(&["get", "all"]).await.ok().contains("orders.payments"));
    shell
        .run(&["create", "key", "ci.payments", "--user", "ci.payments", "--expire-in", "1d", "--budget", "2/day"])
        .await
        .ok();
    assert!(shell.run(&["get", "keys"]).await.ok().contains("ci.payments"));
    shell.run(&["delete", "key", "ci.payments"]).await.ok();
    assert!(root.core().get_budget(by_name("ci.payments")).await.is_err(), "it goes with its key");
    let refused = apply(&[team("payments", json!({ "upstreams": ["*"] }))]).await;
    assert!(refused.code == 5 && refused.errors.contains("spec.team"), "{refused:?}");
}
