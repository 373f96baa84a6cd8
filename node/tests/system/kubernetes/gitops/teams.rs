//! Objects in the namespaces of two teams, `payments` and `search`.

use serde_json::{Value, json};

use super::gateway::{Gateway, kubernetes_secret, object, secret};
use crate::{
    fixtures::containers::eventually,
    kubernetes::server::{Release, Server},
    support::manifest::{self, resource},
};

/// A gateway with the two teams, and their namespaces `PREFIX-TEAM`. `ann` may write in that of `payments`.
async fn start(prefix: &str) -> Option<(Gateway, Release, Release)> {
    let server = Server::shared().await?;
    let payments = server.create_namespace(&format!("{prefix}-payments")).await;
    let search = server.create_namespace(&format!("{prefix}-search")).await;
    let writers = json!([{ "apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "ann" }]);
    let teams = json!([{ "namespace": payments.namespace, "writers": writers }, { "namespace": search.namespace }]);
    let gateway = Gateway::start(server.install(json!({ "gitops": { "teams": teams } })).await, &[]).await;
    permit(&gateway, "payments", &[&payments.namespace], json!({})).await;
    permit(&gateway, "search", &[&search.namespace], json!({})).await;
    Some((gateway, payments, search))
}

/// Gives a team these namespaces and the gateway's upstream. `more` is laid over its settings.
async fn permit(gateway: &Gateway, team: &str, namespaces: &[&str], more: Value) {
    let mut settings =
        json!({ "kubernetesNamespaces": namespaces, "upstreams": [gateway.upstream.address], "allowAnonymous": true });
    manifest::merge(&mut settings, more);
    gateway.api.apply(&[resource("Namespace", team, json!({ "team": settings }))]).await;
}

fn sending(gateway: &Gateway, name: &str, secret: &str) -> Value {
    gateway.service(name, json!({ "config": { "http": { "auth": { "bearer": { "fromSecret": secret } } } } }))
}

fn workload(name: &str) -> Value {
    object("User", name, json!({ "type": "WORKLOAD" }))
}

#[tokio::test]
async fn a_teams_objects_have_its_rights_and_say_what_was_refused() {
    let Some((gateway, payments, search)) = start("rights").await else { return };
    gateway.apply(&[kubernetes_secret("keys", "of-the-cluster"), secret("root-key", "keys")]).await;
    let large = kubernetes_secret("large", &"x".repeat(70_000));
    search
        .apply_all(&[gateway.service("find", json!({})), secret("key", "keys"), secret("large", "large"), large])
        .await;
    let orders = sending(&gateway, "orders", "key.payments");
    payments.try_kubectl(&["create", "--as=ann", "--filename=-"], &orders.to_string()).await.unwrap();
    let to =
        |name, upstream: Value| object("Service", name, json!({ "mode": "HTTP", "config": { "upstream": upstream } }));
    let pods = |namespace: &str| json!({ "kubernetesService": { "name": "app", "namespace": namespace, "port": 80 } });
    let objects = [
        kubernetes_secret("keys", "of-payments"),
        secret("key.payments", "keys"),
        object("Namespace", "payments", json!({ "team": { "upstreams": ["*"] } })),
        gateway.service("find.search", json!({})),
        gateway.service("none.search", json!({})),
        sending(&gateway, "short", "key"),
        sending(&gateway, "borrower", "root-key"),
        to("outside", json!({ "url": "http://other.test" })),
        to("own-pods", pods(&payments.namespace)),
        to("other-pods", pods(&search.namespace)),
    ];
    payments.apply_all(&objects).await;

    payments.reports("service/orders", "Applied", "").await;
    assert_eq!(gateway.call("orders.payments").await, 200);
    assert_eq!(gateway.upstream.only().header("authorization"), Some("Bearer of-payments"));
    search.reports("secret/key", "SecretNotFound", "`keys`").await;
    search.reports("secret/large", "SecretRefused", "64 KiB").await;
    search.reports("service/find", "Applied", "").await;
    for (object, reason, text) in [
        ("namespace/payments", "NotPermitted", "kind: team `payments` may write no Namespace"),
        // The same, whether it exists or not.
        ("service/find.search", "NotPermitted", "metadata.name: `find.search` isn't a name of team `payments`"),
        ("service/none.search", "NotPermitted", "metadata.name: `none.search` isn't a name of team `payments`"),
        ("service/short", "NotPermitted", "fromSecret: Secret `key` isn't one of team `payments`, whose names end"),
        ("service/borrower", "NotPermitted", "fromSecret: Secret `root-key` isn't one of team `payments`, whose"),
        ("service/outside", "NotPermitted", "spec.config.upstream.url: team `payments` isn't permitted"),
        ("service/own-pods", "Invalid", "add it to the chart's `upstreams.namespaces`"),
        ("service/other-pods", "NotPermitted", "spec.config.upstream.kubernetesService: team `payments` isn't"),
    ] {
        payments.reports(object, reason, text).await;
    }
    let events = async || payments.kubectl(&["events", "--for=oservice/outside", "--types=Warning"]).await;
    eventually("an Event", async || events().await.contains("NotPermitted").then_some(())).await;

    // The statuses follow the team's settings, although no object changes.
    let tighter = json!({ "allowAnonymous": false, "upstreams": ["other.test"], "quota": { "resources": 3 } });
    permit(&gateway, "payments", &[&payments.namespace], tighter).await;
    payments.reports("service/orders", "NotPermitted", "spec.isAnonymous").await;
    payments.reports("service/outside", "Applied", "").await;
    payments.apply(workload("robot")).await;
    payments.reports("user/robot", "QuotaExceeded", "spec.team.quota.resources").await;
    payments.delete("oservice", "orders").await;
    payments.reports("user/robot", "Applied", "").await;

    // Too much of one kind stops only that kind, in that namespace.
    let bulky = |n| object("Policy", &format!("bulky-{n}"), json!({ "padding": "x".repeat(900_000) }));
    payments.apply_all(&(0..5).map(bulky).collect::<Vec<_>>()).await;
    payments.reports("policy/bulky-4", "TooManyObjects", "4 MiB").await;
    payments.delete("ouser", "robot").await;
    gateway.loses("User", "robot.payments").await;
    search.apply(object("Policy", "open", json!({ "rules": [manifest::rule("ALLOW", "true")] }))).await;
    search.reports("policy/open", "Applied", "").await;
    payments.delete("opolicy", "bulky-0").await;
    payments.reports("policy/bulky-4", "Invalid", "spec.padding").await;
}

#[tokio::test]
async fn a_teams_namespace_changes_only_its_own_resources_and_only_while_the_team_has_it() {
    let Some((gateway, payments, search)) = start("owners").await else { return };
    let open = |name| gateway.service(name, json!({}));
    let key = object("Credential", "key.payments", json!({ "type": "AUTH_TOKEN", "user": "robot.payments" }));
    gateway.apply(&[open("fixed.payments"), key]).await;
    gateway.ready("service/fixed.payments").await;
    let mut rival = gateway.service("fixed", json!({ "isAnonymous": false }));
    rival["metadata"]["annotations"] = json!({ "octelium.com/adopt": "true" });
    payments.apply_all(&[open("orders"), open("refunds"), workload("robot"), rival]).await;
    search.apply_all(&[open("find")]).await;
    payments.reports("service/fixed", "Conflict", "owned by an object in another namespace").await;
    gateway.ready("credential/key.payments").await;
    payments.reports("service/refunds", "Applied", "").await;
    search.reports("service/find", "Applied", "").await;

    // While the gateway is down, one team deletes objects, and the gateway loses its rights for the other.
    let binding = format!("octelium:{}:gateway:team", gateway.release.namespace);
    let gateway = gateway
        .restart(async |_| {
            payments.kubectl(&["delete", "oservice/refunds", "oservice/fixed", "ouser/robot"]).await;
            search.kubectl(&["delete", &format!("rolebinding/{binding}"), "oservice/find"]).await;
        })
        .await;
    gateway.loses("Service", "refunds.payments").await;
    gateway.logs("Credential `key.payments` is owned by an object in another namespace").await;
    gateway.logs("add it to the chart's `gitops.teams`").await;
    assert!(gateway.has("Credential", "key.payments").await);
    assert_eq!((gateway.call("fixed.payments").await, gateway.call("find.search").await), (200, 200));
    let account = format!("--serviceaccount={}:gateway", gateway.release.namespace);
    search.kubectl(&["create", "rolebinding", "again", &format!("--role={binding}"), &account]).await;
    gateway.loses("Service", "find.search").await;

    // The namespace goes to the other team.
    permit(&gateway, "payments", &[], json!({})).await;
    gateway.logs("resources stay in effect without their Kubernetes objects").await;
    permit(&gateway, "search", &[&search.namespace, &payments.namespace], json!({})).await;
    eventually("orders.search", async || gateway.has("Service", "orders.search").await.then_some(())).await;
    search.apply(gateway.service("orders", json!({}))).await;
    search.reports("service/orders", "Conflict", "another namespace").await;
    payments.delete("oservice", "orders").await;
    search.reports("service/orders", "Applied", "").await;
    assert_eq!(gateway.call("orders.payments").await, 200);
}
