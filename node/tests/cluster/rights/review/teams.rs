//! A team reviews only itself.

use octelium_api::{control::ListAccessRequest, name::API_SERVICE};
use serde_json::json;
use tonic::Code;

use super::{IS_GET, NOWHERE, allow, changes::compare, having, holders, lock, of_service, ruled, user, who_can};
use crate::{
    fixtures::teams::{Teams, denied, key},
    support::manifest::{only, resource, rule, service},
};

#[tokio::test]
async fn a_team_sees_its_own_and_learns_no_hidden_rule() {
    let teams = Teams::start().await;
    let (root, ann) = (&teams.cluster.api, &teams.ann);
    let hidden = "ctx.request.http.path == '/hidden'";
    root.apply(&[
        resource("Policy", "guard", json!({ "rules": [rule("DENY", hidden)] })),
        service("shared", NOWHERE, json!({ "authorization": { "policies": ["guard", "allow-all"] } })),
        service("ai", NOWHERE, json!({ "mode": "LLM", "authorization": null })),
        ruled("elsewhere", &[allow("true")]),
        user("max", json!({ "email": "hidden@example.com" })),
    ])
    .await;
    teams.permit(json!({ "members": { "users": ["max"] }, "sharedServices": [{ "name": "shared" }, { "name": "ai", "models": ["gpt-*"] }] })).await;
    key(ann, "shop.payments", json!({})).await.unwrap();
    let condition = format!("ctx.user.metadata.name in ['shop.payments', 'bea'] && {IS_GET}");
    ann.apply(&[teams.orders(only(&[allow(&condition)]))]).await;

    let each =
        |names: &[&str], access: &str| names.iter().map(|name| format!("{name}: if {access}")).collect::<Vec<_>>();
    assert_eq!(who_can(ann, "ai").await, each(&["ann", "max", "shop.payments"], "the model is gpt-*"));
    assert_eq!(who_can(ann, "shared").await, each(&["ann", "max", "shop.payments"], "not ([Policy guard] matches)"));
    assert_eq!(
        who_can(root, "shared").await,
        each(&["ann", "bea", "max", "shop.payments", "vic"], &format!("!({hidden})"))
    );
    assert_eq!(who_can(root, "orders.payments").await, each(&["bea", "shop.payments"], &condition));
    let mut own = who_can(&teams.vic, "orders.payments").await;
    assert_eq!(own.remove(1), "(others): if an administrator has granted it");
    assert_eq!(own, each(&["(others)", "shop.payments"], &condition));
    assert_eq!(
        who_can(ann, API_SERVICE).await,
        ["ann: if it is about the team's resources", "vic: if it only reads the team's resources"]
    );

    let whole = holders(ann, ListAccessRequest::default()).await;
    let member = whole.iter().find(|holder| holder.name == "max").unwrap();
    assert!(member.grants.iter().all(|grant| grant.rule == "a share of team payments"), "{member:?}");
    let text = format!("{whole:?}");
    assert!(["hidden", "elsewhere", "search", "root"].iter().all(|part| !text.contains(part)), "{text}");
    assert_eq!(whole.iter().flat_map(|holder| &holder.keys).flat_map(|key| &key.makers).collect::<Vec<_>>(), ["ann"]);
    let of_team = |team: &str| ListAccessRequest { team: team.to_owned(), ..Default::default() };
    for request in [of_service("elsewhere"), of_service("missing"), of_team("search"), of_team("missing")] {
        denied(ann.control().list_access(request).await, "outside your teams");
    }
    for user in ["bea", "missing"] {
        let request = ListAccessRequest { user: user.to_owned(), ..Default::default() };
        assert_eq!(ann.control().list_access(request).await.unwrap_err().code(), Code::NotFound);
    }
    let prober =
        root.with(&root.caller_of("prober", having(&[allow("ctx.request.grpc.method == 'ListAccess'")])).await);
    denied(prober.control().list_access(ListAccessRequest::default()).await, "ListUser");

    let closed = [teams.orders(only(&[allow("false")]))];
    assert_eq!(compare(ann, &closed).await.unwrap(), ["(others), shop.payments lose access to orders.payments"]);
    denied(compare(&teams.bea, &closed).await, "you may not");
    denied(compare(&teams.vic, &closed).await, "");

    lock(root, "User", "ann").await;
    let by_root = holders(root, of_team("payments")).await;
    assert_eq!(
        by_root.iter().map(|it| &*it.name).collect::<Vec<_>>(),
        ["ann", "bea", "max", "root", "shop.payments", "vic"]
    );
    assert_eq!(by_root[4].keys[0].makers, ["ann (locked)"]);
    lock(root, "Namespace", "payments").await;
    assert!(holders(root, of_team("payments")).await.iter().all(|holder| holder.grants.is_empty()));
}
