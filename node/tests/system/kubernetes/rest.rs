//! The administrator's calls for one object. Tests make hundreds, and each start of kubectl takes a tenth of a second of CPU.

use serde_json::Value;

use super::server::{Release, read};
use crate::{
    fixtures::containers::eventually,
    support::http::{Answer, Call, Connection},
};

const HOST: &str = "kubernetes.default.svc";

/// Whether kubectl would take `kind` for this item of `kubectl api-resources`.
fn is_named(resource: &Value, kind: &str) -> bool {
    let is_long = |name: &str| resource["name"] == name || resource["singularName"] == name;
    if let Some((name, group)) = kind.split_once('.') {
        return resource["group"] == group && is_long(name);
    }

    let is_short = resource["shortNames"].as_array().is_some_and(|names| names.iter().any(|name| name == kind));
    // Kubernetes' own Services and Secrets come first.
    is_short || is_long(kind) && resource["group"] != "octelium.com"
}

impl Release {
    pub async fn get(&self, kind: &str, name: &str) -> Option<Value> {
        self.call("GET", kind, name, "").await
    }

    /// Sends a JSON merge patch. One that has the key `status` goes to that subresource.
    pub async fn patch(&self, kind: &str, name: &str, patch: Value) {
        let subresource = if patch.get("status").is_some() { "/status" } else { "" };
        let target = format!("{name}{subresource}?fieldManager=kubectl-patch");
        assert!(self.call("PATCH", kind, &target, &patch.to_string()).await.is_some(), "there is no {kind}/{name}");
    }

    /// Deletes an object without waiting for its finalizers.
    pub async fn delete(&self, kind: &str, name: &str) {
        let target = format!("{name}?propagationPolicy=Background");
        assert!(self.call("DELETE", kind, &target, "").await.is_some(), "there is no {kind}/{name}");
    }

    /// `None` means that the object doesn't exist.
    async fn call(&self, method: &str, kind: &str, target: &str, body: &str) -> Option<Value> {
        let collection = eventually(&format!("{kind} is served"), async || self.collection(kind).await).await;
        let mut call = Call::new(method, HOST, &format!("{collection}/{target}"));
        call =
            call.token(&read(&self.server.file("admin.token"))).header("Content-Type", "application/merge-patch+json");
        call.body = body.into();

        eventually(&format!("{method} {collection}/{target}"), async || {
            let answer = self.send(&call).await;
            match answer.status {
                200 | 202 => Some(Some(answer.json())),
                404 if answer.text().contains(r#""name":"#) => Some(None),
                // A CRD is new, or the API server has just started.
                404 | 429 | 503 => None,
                _ => panic!("{method} {collection}/{target}: {}", answer.text()),
            }
        })
        .await
    }

    async fn send(&self, call: &Call) -> Answer {
        let config: Value = serde_json::from_str(&read(&self.server.file("admin.kubeconfig"))).unwrap();
        let url = config["clusters"][0]["cluster"]["server"].as_str().unwrap();
        let address = url.trim_start_matches("https://").parse().unwrap();
        Connection::tls_as(address, HOST, &self.server.file("ca.crt")).await.call(call).await
    }

    /// The path of this namespace's objects of a kind, once the API server knows it.
    async fn collection(&self, kind: &str) -> Option<String> {
        let kind = kind.to_lowercase();
        let mut resources = self.server.resources.lock().await;
        if !resources.iter().any(|resource| is_named(resource, &kind)) {
            let listed = self.try_kubectl(&["api-resources", "--output=json"], "").await.ok()?;
            resources.clone_from(serde_json::from_str::<Value>(&listed).unwrap()["resources"].as_array().unwrap());
        }

        let resource = resources.iter().find(|resource| is_named(resource, &kind))?;
        let group = resource["group"].as_str().map_or("api".to_owned(), |group| format!("apis/{group}"));
        let scope =
            if resource["namespaced"] == true { format!("/namespaces/{}", self.namespace) } else { String::new() };
        Some(format!(
            "/{group}/{}{scope}/{}",
            resource["version"].as_str().unwrap(),
            resource["name"].as_str().unwrap()
        ))
    }
}
