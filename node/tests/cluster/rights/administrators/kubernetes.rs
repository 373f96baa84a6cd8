//! A team's Kubernetes objects obey the DENY rules on `ctx.api` that bind its owners.

use std::sync::Arc;

use octelium_api::{
    Kind,
    manifest::{Limits, parse},
};
use octelium_control::owned::{Change, Owner, Refusal, TeamNamespace};
use serde_json::{Value, json};

use crate::{
    fixtures::teams::Teams,
    support::{
        llm::with,
        manifest::{inline, resource, rule, secret, workload},
        routes::{route, try_put},
    },
};

#[track_caller]
fn assert_denied<T: std::fmt::Debug>(outcome: Result<T, Refusal>, rule: &str) {
    assert!(matches!(&outcome, Err(Refusal::NotPermitted(why)) if why.contains(rule)), "{rule}: {outcome:?}");
}

#[tokio::test]
async fn custom_resources_and_routes_obey_deny_rules_on_resources() {
    let teams = Teams::start().await;
    let (api, control) = (&teams.cluster.api, &teams.cluster.node.control);
    teams
        .permit(json!({ "kubernetesNamespaces": ["shop"], "allowAnonymous": true, "hostnames": ["pay.example.org"] }))
        .await;
    let deny = |name: &str, condition: &str| with(rule("DENY", condition), json!({ "name": name }));
    let of_cluster = [
        deny("people-only", "ctx.user.spec.type != 'HUMAN' && ctx.user.metadata.name != 'root'"),
        deny("no-secrets", "ctx.api.kind == 'Secret' && ctx.api.namespace == 'payments'"),
        deny("no-debugging", "ctx.api.verb == 'create' && ctx.api.name.startsWith('debug')"),
    ];
    let of_owners = [deny("no-deletions", "ctx.api.verb == 'delete'")];
    api.apply(&[
        resource("ClusterConfig", "default", json!({ "authorization": inline(&of_cluster) })),
        resource("Group", "payments-leads", json!({ "authorization": inline(&of_owners) })),
    ])
    .await;

    let place = TeamNamespace { team: "payments".into(), namespace: "shop".into() };
    let change = async |change| control.change_owned(Some(&place), vec![change]).await.into_values().next().unwrap();
    let put = async |document: Value| {
        let object = parse("git.yaml", &document.to_string(), &Limits::default()).unwrap().remove(0).object;
        let owner = Owner { object: format!("shop/{}", object.name()), source: "list".into(), adopt: None };
        change(Change::Put(Arc::new(control.check_owned(Some(&place), &[(object, owner)]).remove(0)?))).await
    };
    put(workload("ci.payments")).await.unwrap();
    assert_denied(put(secret("key.payments", "x")).await, "`no-secrets`");
    assert_denied(change(Change::Delete((Kind::User, "ci.payments".into()))).await, "`no-deletions`");

    let routed = async |name: &str| try_put(&teams.cluster, &route(name, &teams.payments.url(), json!({}))).await;
    routed("api.payments").await.unwrap();
    // The second time, it is stored already, closed.
    for _ in 0..2 {
        assert_denied(routed("debug.payments").await, "`no-debugging`");
    }
    let frozen = inline(&[deny("frozen", "ctx.api.kind == 'Service' && ctx.api.verb == 'update'")]);
    api.apply(&[resource("ClusterConfig", "default", json!({ "authorization": frozen }))]).await;
    routed("api.payments").await.expect("it is unchanged");
    put(secret("key.payments", "x")).await.unwrap();
}
