//! A node that follows the custom resources of a release, and objects for it.

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    fixtures::containers::eventually,
    kubernetes::server::{Release, Server},
    support::{
        api::Api,
        http::{Connection, get},
        manifest,
        process::Process,
        upstream::Upstream,
    },
};

pub struct Gateway {
    pub release: Release,
    pub api: Api,
    pub upstream: Upstream,
    pub node: Process,
    directory: TempDir,
}

impl Gateway {
    /// In a new namespace of the shared server. `None` means that the test is skipped.
    pub async fn shared() -> Option<Self> {
        Some(Self::start(Server::shared().await?.install(json!({})).await, &[]).await)
    }

    pub async fn start(release: Release, flags: &[&str]) -> Self {
        Self::start_in(release, flags, tempfile::tempdir().unwrap(), Upstream::ok().await).await
    }

    async fn start_in(release: Release, flags: &[&str], directory: TempDir, upstream: Upstream) -> Self {
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
        let own = ["--kubernetes-release", &release.name, "--kubeconfig", release.kubeconfig.to_str().unwrap()];
        let node = Process::start(directory.path(), &[&own, flags].concat(), &[]).await.unwrap();
        Self { api: node.api().await, release, upstream, node, directory }
    }

    /// Kills the node and starts it again. Like any new leader, it knows only what is stored.
    pub async fn restart(self, meanwhile: impl AsyncFnOnce(&Release)) -> Self {
        self.node.kill().await;
        meanwhile(&self.release).await;
        Self::start_in(self.release, &[], self.directory, self.upstream).await
    }

    /// A Service that everybody may call; `more` is laid over its spec.
    pub fn service(&self, name: &str, more: Value) -> Value {
        let upstream = json!({ "url": self.upstream.url() });
        let mut spec =
            json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "config": { "upstream": upstream } });
        manifest::merge(&mut spec, more);
        object("Service", name, spec)
    }

    pub async fn apply(&self, objects: &[Value]) {
        self.release.apply_all(objects).await;
    }

    pub async fn reports(&self, object: &str, reason: &str, text: &str) -> Value {
        self.release.reports(object, reason, text).await
    }

    pub async fn ready(&self, object: &str) -> Value {
        self.reports(object, "Applied", "").await
    }

    /// Returns after a pass of the operator that began after this call. It costs one write of a Group's status.
    pub async fn pass(&self, marker: &str) {
        self.apply(&[object("Group", marker, json!({}))]).await;
        self.ready(&format!("group/{marker}")).await;
    }

    /// The status code of a request to the Service.
    pub async fn call(&self, service: &str) -> u16 {
        Connection::plain(self.node.http).await.call(&get(service, "/")).await.status
    }

    pub async fn has(&self, kind: &str, name: &str) -> bool {
        self.api.versions().await.iter().any(|found| found.0 == kind && found.1 == name)
    }

    pub async fn loses(&self, kind: &str, name: &str) {
        eventually(&format!("{kind} {name} goes"), async || (!self.has(kind, name).await).then_some(())).await;
    }

    pub async fn logs(&self, text: &str) {
        let log = self.directory.path().join("errors");
        eventually(text, async || std::fs::read_to_string(&log).unwrap().contains(text).then_some(())).await;
    }

    /// How often the release has written the status of a Service.
    pub fn status_writes(&self) -> usize {
        self.release.calls().iter().filter(|call| call.contains("/services/") && call.contains("/status")).count()
    }
}

impl Release {
    /// Applies objects as a lenient client does, which lets the API server drop what its schema doesn't know.
    pub async fn apply_all(&self, objects: &[Value]) {
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        let arguments = ["apply", "--server-side", "--force-conflicts", "--validate=false", "--filename=-"];
        self.try_kubectl(&arguments, &list.to_string()).await.unwrap();
    }

    /// Waits until the object `kind/name` has this reason, and a message with `text`, for its present generation.
    pub async fn reports(&self, object: &str, reason: &str, text: &str) -> Value {
        let (kind, name) = object.split_once('/').unwrap();
        let holds = |object: &Value| {
            let ready = &object["status"]["conditions"][0];
            object["status"]["observedGeneration"] == object["metadata"]["generation"]
                && ready["status"] == if reason == "Applied" { "True" } else { "False" }
                && ready["reason"] == reason
                && ready["message"].as_str().is_some_and(|message| message.contains(text))
        };
        self.wait(&format!("{kind}.octelium.com"), name, holds).await["status"].take()
    }
}

pub fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({ "apiVersion": "octelium.com/v1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

/// A Secret whose value is in the Kubernetes Secret `source`.
pub fn secret(name: &str, source: &str) -> Value {
    let mut secret = object("Secret", name, json!({}));
    secret["dataFrom"] = json!({ "kubernetesSecretRef": { "name": source, "key": "token" } });
    secret
}

pub fn kubernetes_secret(name: &str, token: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": { "token": token } })
}
