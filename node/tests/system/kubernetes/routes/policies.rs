//! Policies that attach themselves: another controller's, and BackendTLSPolicies of an older version.

use serde_json::{Value, json};

use super::{
    HOST, open, route_has,
    site::{Port, Site, request},
};
use crate::{fixtures::containers::eventually, kubernetes::server::Release};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/src/ingress-nginx.md");
const MARKER: &str = "<!-- run by node/tests/system/kubernetes/routes/policies.rs -->\n```sh\n";
const ENVOY: &str = "gateway.envoyproxy.io";

fn definition(group: &str, version: &str, kind: &str, plural: &str) -> Value {
    let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
    let version =
        json!({ "name": version, "served": true, "storage": true, "schema": schema, "subresources": { "status": {} } });
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": format!("{plural}.{group}"), "annotations": { "api-approved.kubernetes.io": "unapproved" } },
        "spec": { "group": group, "scope": "Namespaced", "names": { "kind": kind, "plural": plural }, "versions": [version] },
    })
}

pub async fn install(shop: &Release) {
    shop.apply_all(&[
        definition(ENVOY, "v1alpha1", "SecurityPolicy", "securitypolicies"),
        definition("gateway.networking.k8s.io", "v1alpha3", "BackendTLSPolicy", "backendtlspolicies"),
    ])
    .await;
}

pub async fn close_what_they_protect(site: Site, shop: &Release, port: Port) -> Site {
    let wiki = request(HOST, "/wiki");
    let policy = json!({
        "apiVersion": format!("{ENVOY}/v1alpha1"),
        "kind": "SecurityPolicy",
        "metadata": { "name": "sso" },
        "spec": { "targetRefs": [{ "kind": "HTTPRoute", "name": "wiki" }], "oidc": { "clientID": "wiki" } },
    });

    // A leader that may not read the policies doesn't take them for absent.
    let role = format!("octelium:{}:gateway", site.release.namespace);
    let all = shop.get("clusterrole", &role).await.unwrap()["rules"].take();
    let fewer: Vec<_> = all.as_array().unwrap().iter().filter(|rule| rule["apiGroups"][0] != ENVOY).collect();
    let meanwhile = async || {
        shop.patch("clusterrole", &role, json!({ "rules": fewer })).await;
        shop.apply_all(&[policy, open("wiki")]).await;
    };
    let site = site.restart(&super::FLAGS, meanwhile).await;
    eventually("a warning", async || site.log().contains("routes stay as they are until").then_some(())).await;
    port.answers(&request(HOST, "/home"), 200).await;
    assert_eq!(port.call(&wiki).await.status, 404);
    shop.patch("clusterrole", &role, json!({ "rules": all })).await;
    route_has(shop, "wiki", ("Accepted", "False"), "SecurityPolicy/sso").await;
    assert_eq!(port.call(&wiki).await.status, 500);

    let page = std::fs::read_to_string(PAGE).unwrap();
    let command = page.split_once(MARKER).unwrap().1.split_once("```").unwrap().0;
    shop.kubectl(&command.split_whitespace().skip(1).collect::<Vec<_>>()).await;
    port.answers(&wiki, 200).await;

    shop.apply(
        "
apiVersion: gateway.networking.k8s.io/v1alpha3
kind: BackendTLSPolicy
metadata: {name: app}
spec:
  targetRefs: [{kind: Service, name: app}]
  validation: {hostname: app.example.org, caCertificateRefs: [{kind: ConfigMap, name: absent}]}",
    )
    .await;
    port.answers(&wiki, 500).await;
    shop.wait("backendtlspolicy", "app", |policy| policy["status"]["ancestors"][0].is_object()).await;
    // Each route has to have seen both changes, since later steps expect no more writes.
    route_has(shop, "home", ("ResolvedRefs", "False"), "absent").await;
    shop.delete("backendtlspolicy", "app").await;
    route_has(shop, "home", ("ResolvedRefs", "True"), "").await;
    shop.delete("httproute", "wiki").await;
    port.answers(&wiki, 404).await;
    site
}
