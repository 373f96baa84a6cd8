//! What an administrator learns about objects that don't do what they seem to.

use serde_json::{Value, json};

use super::gateway::{Gateway, object};
use crate::{
    fixtures::containers::eventually,
    kubernetes::server::Server,
    support::{
        cluster::DOMAIN,
        http::{Connection, get},
        manifest::resource,
        upstream::Authority,
    },
};

fn has_reason(object: &Value, reason: &str) -> bool {
    object["status"]["conditions"][0]["reason"] == reason
}

#[tokio::test]
async fn mistakes_show_in_events_a_gauge_and_the_status() {
    let Some(server) = Server::shared().await else { return };
    let gateway = Gateway::start(server.install(json!({})).await, &["--metrics-listen", "127.0.0.1:0"]).await;
    let (release, metrics) = (&gateway.release, gateway.node.metrics.unwrap());
    let counts = async |count: u8| {
        let line = format!("\noctelium_kubernetes_objects_not_ready {count}.0\n");
        let page = async || Connection::plain(metrics).await.call(&get("node", "/metrics")).await.text();
        eventually(&line, async || page().await.contains(&line).then_some(())).await;
    };
    gateway.apply(&[gateway.service("shop.prod", json!({ "isPublik": true }))]).await;
    let events = async || release.kubectl(&["events", "--for=oservice/shop.prod", "--types=Warning"]).await;
    eventually("an Event", async || events().await.contains("did you mean `isPublic`").then_some(())).await;
    counts(1).await;
    gateway.apply(&[gateway.service("shop.prod", json!({})), object("Namespace", "prod", json!({}))]).await;
    assert!(gateway.ready("service/shop.prod").await["warnings"].is_null());
    counts(0).await;

    // The warning follows the certificates, although the object doesn't change.
    let authority = Authority::new();
    for (namespace, parent, is_covered) in
        [("default", DOMAIN.to_owned(), false), ("prod", format!("prod.{DOMAIN}"), true)]
    {
        let (certificate, key) = authority.certificate(&[&format!("*.{parent}")]);
        let name = format!("crt-ns-{namespace}");
        let mut secret = resource("Secret", &name, json!({ "data": { "value": certificate.pem() } }));
        secret["data"] = json!({ "value": key.serialize_pem() });
        gateway.api.apply(&[secret]).await;
        let warns = |shop: &Value| shop["status"]["warnings"].to_string().contains("no certificate covers `shop.prod.");
        release.wait("oservice", "shop.prod", |shop| warns(shop) != is_covered).await;
    }

    let mut stray = object("Group", &release.namespace, json!({}));
    stray["metadata"]["namespace"] = json!("default");
    let created =
        release.try_kubectl(&["create", "--namespace=default", "--filename=-", "-oyaml"], &stray.to_string()).await;
    assert!(created.unwrap().contains("no gateway has reported"));
}

#[tokio::test]
async fn an_object_that_is_dropped_or_terminating_has_no_effect_and_says_so() {
    let Some(gateway) = Gateway::shared().await else { return };
    let (release, closed) =
        (&gateway.release, json!({ "isAnonymous": false, "authorization": { "policies": ["allow-all"] } }));
    let mut user = object("User", "leaver", json!({ "type": "WORKLOAD" }));
    user["metadata"]["finalizers"] = json!(["example.com/backup"]);
    let credential = object("Credential", "key", json!({ "type": "ACCESS_TOKEN", "user": "leaver" }));
    gateway.apply(&[user, credential, gateway.service("shop", closed)]).await;
    gateway.ready("credential/key").await;
    gateway.ready("service/shop").await;
    let octelium_api::core::credential_token::Type::AccessToken(token) = gateway.api.generate("key").await else {
        panic!("no access token")
    };
    let call = get("shop", "/").token(&token.access_token);
    let status = async || Connection::plain(gateway.node.http).await.call(&call).await.status;
    assert_eq!(status().await, 200);
    release.delete("ouser", "leaver").await;
    gateway.reports("user/leaver", "Terminating", "finalizer").await;
    assert_eq!(status().await, 401);

    release.kubectl(&["label", "oservice/shop", "octelium.com/class=nobody"]).await;
    release.wait("oservice", "shop", |shop| has_reason(shop, "Dropped")).await;
    assert_eq!(status().await, 404);
    release.kubectl(&["label", "oservice/shop", "octelium.com/class-"]).await;
    gateway.ready("service/shop").await;
}
