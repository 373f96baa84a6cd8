//! Rules on `ctx.api`, and the order of a team's rules and the cluster's.

use octelium_api::{
    control::{ListPermissionsRequest, list_permissions_request::Question},
    core::{ListGroupOptions, ListUserOptions},
};
use serde_json::json;

use crate::{
    fixtures::{
        history::{newest, roll_back, story},
        teams::{Teams, denied, key, open_service},
    },
    support::{
        api::{by_name, deletion},
        cluster::Cluster,
        http::get,
        manifest::{at, inline, only, resource, rule, secret, service, text, workload},
    },
};

#[tokio::test]
async fn rules_see_each_resource_before_and_after() {
    let cluster = Cluster::start().await;
    let root = &cluster.api;
    let rules = [
        rule("ALLOW", "ctx.api.kind == 'User' && ctx.api.name.startsWith('bot-')"),
        rule("DENY", "ctx.api.verb == 'create' && has(ctx.api.resource.spec.authorization)"),
        rule("DENY", "ctx.api.verb == 'update' && ctx.api.oldResource.spec.type != ctx.api.resource.spec.type"),
    ];
    let api = root.with(&root.caller_of("keeper", json!({ "authorization": inline(&rules) })).await);
    api.apply(&[workload("bot-a")]).await;
    let before = root.versions().await;
    denied(api.try_apply(&text(&[workload("bot-b"), workload("admin")])).await, "changes[1].metadata.name");
    let powerful =
        resource("User", "bot-c", json!({ "type": "WORKLOAD", "authorization": { "policies": ["allow-all"] } }));
    denied(api.try_apply(&powerful.to_string()).await, "User `bot-c`");
    denied(api.try_apply(&resource("User", "bot-a", json!({ "type": "HUMAN" })).to_string()).await, "may not update");
    denied(api.core().get_user(by_name("root")).await, "may not get");
    denied(api.core().list_group(ListGroupOptions::default()).await, "a policy does not allow this");
    assert_eq!(root.versions().await, before);
    assert_eq!(api.core().list_user(ListUserOptions::default()).await.unwrap().into_inner().items.len(), 1);
    assert_eq!(story(&api).await, ["keeper: User bot-a created"]);

    // What goes with a User is decided too.
    root.caller("bot-a").await;
    denied(api.core().delete_user(deletion("bot-a")).await, "may not delete Credential `bot-a-key`");
}

#[tokio::test]
async fn a_deny_rule_takes_a_kind_from_an_administrator_and_from_an_owner() {
    let teams = Teams::start().await;
    let root = &teams.cluster.api;
    let no_secrets = at(-2, rule("DENY", "ctx.api.kind == 'Secret' && ctx.user.metadata.name != 'root'"));
    root.apply(&[resource("ClusterConfig", "default", json!({ "authorization": inline(&[no_secrets]) }))]).await;
    let admin = root
        .with(&root.caller_of("admin", json!({ "authorization": { "policies": ["octelium-api-full-access"] } })).await);
    root.apply(&[secret("key.payments", "x")]).await;
    let made = newest(root).await;
    for api in [&admin, &teams.ann] {
        denied(api.try_apply(&secret("key.payments", "y").to_string()).await, "Secret `key.payments`");
        assert!(roll_back(api, &made).await.is_err());
        assert!(api.core().get_secret(by_name("key.payments")).await.is_err());
        api.apply(&[workload("ci.payments")]).await;
    }
    let all = at(-2, rule("DENY", "ctx.api.verb == 'update'"));
    denied(
        admin
            .try_apply(&resource("ClusterConfig", "default", json!({ "authorization": inline(&[all]) })).to_string())
            .await,
        "shut you out",
    );
}

#[tokio::test]
async fn a_teams_allow_never_beats_the_clusters_deny() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, tokens: [_, vic, _], .. } = &teams;
    let path = |effect, path: &str| rule(effect, &format!("ctx.request.http.path.startsWith('{path}')"));
    let of_cluster = [at(4, path("DENY", "/a/cluster")), at(-4, path("ALLOW", "/b"))];
    cluster.api.apply(&[resource("ClusterConfig", "default", json!({ "authorization": inline(&of_cluster) }))]).await;
    let of_team = [at(-4, path("ALLOW", "/a")), at(1, path("DENY", "/a/later")), at(4, path("DENY", "/b/team"))];
    ann.apply(&[teams.orders(only(&of_team))]).await;
    for (path, status) in
        [("/a", 200), ("/a/later", 200), ("/a/cluster", 403), ("/b", 200), ("/b/team", 403), ("/c", 403)]
    {
        assert_eq!(cluster.call(&get("orders.payments", path).token(vic)).await.status, status, "{path}");
    }

    teams.permit(json!({ "allowAnonymous": true })).await;
    ann.apply(&[teams.orders(json!({ "isAnonymous": true, "authorization": null }))]).await;
    for (path, status) in [("/c", 200), ("/a/cluster", 403)] {
        assert_eq!(cluster.call(&get("orders.payments", path)).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_teams_key_reaches_only_its_own_and_shared_services() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, bea, search, .. } = &teams;
    let closed = json!({ "authorization": null });
    cluster.api.apply(&[service("wiki", &search.url(), json!({})), service("maps", &search.url(), closed)]).await;
    bea.apply(&[open_service(
        "index.search",
        &search.url(),
        only(&[rule("DENY", "ctx.request.http.path == '/admin'")]),
    )])
    .await;
    ann.apply(&[teams.orders(json!({ "authorization": null }))]).await;
    let greedy = [at(-4, rule("ALLOW", "ctx.request.http.path != '/no'")), rule("DENY", "true")];
    let ci = key(ann, "ci.payments", json!({ "authorization": inline(&greedy) })).await.unwrap();
    let statuses = async |path| {
        let mut all = Vec::new();
        for host in ["orders.payments", "wiki", "maps", "index.search"] {
            all.push(cluster.call(&get(host, path).token(&ci)).await.status);
        }
        all
    };
    assert_eq!(statuses("/").await, [200, 403, 403, 403]);
    teams.permit(json!({ "sharedServices": [{ "name": "maps" }, { "name": "index.search" }] })).await;
    assert_eq!(statuses("/").await, [200, 403, 200, 200]);
    assert_eq!(statuses("/admin").await, [200, 403, 200, 403], "no team's ALLOW beats another's DENY");
    assert_eq!(statuses("/no").await, [403; 4]);
    teams.permit(json!({})).await;
    assert_eq!(statuses("/").await, [200, 403, 403, 403]);
}

#[tokio::test]
async fn a_teams_rules_see_only_the_name_of_a_shared_service() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, search, .. } = &teams;
    let marked = json!({ "attrs": { "canary": "x" } });
    cluster.api.apply(&[service("maps", &search.url(), marked.clone())]).await;
    teams.permit(json!({ "sharedServices": [{ "name": "maps" }] })).await;
    ann.apply(&[teams.orders(marked)]).await;
    for (condition, statuses) in [
        ("ctx.service.spec.attrs.canary == 'x'", [403, 200]),
        ("ctx.request.http.path == '/' && json.marshal(ctx).contains('canary')", [403, 200]),
        ("ctx.service.metadata.name == 'maps.default' && ctx.namespace.metadata.name == 'default'", [200, 403]),
    ] {
        // The rule is in a Policy, since `ctx.session` would have the text of an inline one.
        ann.apply(&[resource("Policy", "probe.payments", json!({ "rules": [rule("DENY", condition)] }))]).await;
        let ci = key(ann, "ci.payments", json!({ "authorization": { "policies": ["probe.payments"] } })).await.unwrap();
        for (host, status) in ["orders.payments", "maps"].into_iter().zip(statuses) {
            assert_eq!(cluster.call(&get(host, "/").token(&ci)).await.status, status, "{host}: {condition}");
        }
    }
}

#[tokio::test]
async fn no_key_escapes_a_rule_that_holds_for_its_maker() {
    let teams = Teams::start().await;
    let Teams { cluster, ann, .. } = &teams;
    teams.permit(json!({ "sharedServices": [{ "name": "maps" }] })).await;
    let maps = |condition| service("maps", &teams.search.url(), only(&[rule("DENY", condition)]));
    cluster.api.apply(&[maps("ctx.request.http.method == 'DELETE'")]).await;
    key(ann, "ci.payments", json!({})).await.unwrap();
    cluster.api.apply(&[maps("ctx.request.http.method == 'DELETE' && 'payments-leads' in ctx.user.spec.groups")]).await;
    denied(key(ann, "other.payments", json!({})).await, "restricts you at Service `maps.default`");
    key(&cluster.api, "other.payments", json!({})).await.unwrap();

    // Nor on the control API, for a User that is an owner itself.
    teams.permit(json!({ "owners": { "groups": ["payments-leads"], "users": ["deploy.payments"] } })).await;
    let no_deletes = rule("DENY", "'payments-leads' in ctx.user.spec.groups && ctx.api.verb == 'delete'");
    cluster.api.apply(&[resource("ClusterConfig", "default", json!({ "authorization": inline(&[no_deletes]) }))]).await;
    key(ann, "ci.payments", json!({})).await.unwrap();
    denied(key(ann, "deploy.payments", json!({})).await, "Service `default.octelium-api`");
}

#[tokio::test]
async fn a_teams_rule_on_resources_reveals_none_of_others() {
    let teams = Teams::start().await;
    let probe = rule("DENY", "ctx.api.resource.spec.type == 'HUMAN'");
    teams
        .ann
        .apply(&[resource("User", "probe.payments", json!({ "type": "WORKLOAD", "authorization": inline(&[probe]) }))])
        .await;
    let questions =
        ["bea", "root", "nobody"].map(|name| Question { verb: "get".into(), kind: "User".into(), name: name.into() });
    let request =
        ListPermissionsRequest { questions: questions.into(), user: "probe.payments".into(), skip_latest: false };
    let answers = teams.ann.control().list_permissions(request).await.unwrap().into_inner().permissions;
    assert!(answers.len() == 3 && answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");
}
