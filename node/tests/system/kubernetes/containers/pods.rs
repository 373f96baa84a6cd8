//! Where, as whom and with which resources pods run.

use serde_json::{Value, json};

use super::{Stage, name, values, web, web_with};
use crate::{
    fixtures::containers::{eventually, managed},
    kubernetes::server::Server,
    support::manifest::merge,
};

fn built_in(kind: &str, name: &str, more: Value) -> Value {
    let mut object = json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name } });
    merge(&mut object, more);
    object
}

fn pull_secret(name: &str) -> Value {
    let data = json!({ ".dockerconfigjson": r#"{"auths": {}}"# });
    built_in("Secret", name, json!({ "type": "kubernetes.io/dockerconfigjson", "stringData": data }))
}

impl Stage {
    /// Waits until Kubernetes has admitted a pod of the Service for which `holds`, and returns its `spec`.
    async fn pod_of(&self, service: &str, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(&format!("a pod of {service}"), async || {
            let is_it = |pod: &Value| pod["metadata"]["labels"]["octelium.com/svc"] == service && holds(&pod["spec"]);
            Some(self.release.list("pods").await.into_iter().find(is_it)?["spec"].take())
        })
        .await
    }
}

#[tokio::test]
async fn pods_are_admitted_under_a_limit_range() {
    let Some(stage) = Stage::new().await else { return };
    stage.cluster.api.apply(&[managed("early", web())]).await;
    stage.pod_of("early", |pod| pod["containers"][0]["resources"]["requests"]["memory"] == "5Mi").await;
    let range = json!({
        "type": "Container",
        "min": { "memory": "32Mi", "cpu": "50m" },
        "max": { "memory": "300M", "ephemeral-storage": "1Gi" },
        "maxLimitRequestRatio": { "cpu": "4" },
    });
    stage.release.apply(built_in("LimitRange", "range", json!({ "spec": { "limits": [range] } }))).await;
    let request = json!({ "cpu": { "millicores": 100 }, "memory": { "megabytes": 64 } });
    stage.cluster.api.apply(&[managed("own", web_with(json!({ "resourceRequest": request })))]).await;
    for (service, memory, cpu, cpu_limit) in [("early", "32Mi", "250m", "1"), ("own", "64Mi", "100m", "400m")] {
        let expected = json!({
            "requests": { "cpu": cpu, "memory": memory, "ephemeral-storage": "50Mi" },
            "limits": { "cpu": cpu_limit, "memory": "300M", "ephemeral-storage": "1Gi" },
        });
        stage.pod_of(service, |pod| pod["containers"][0]["resources"] == expected).await;
    }
}

#[tokio::test]
async fn a_service_overrides_the_defaults_of_the_chart_and_gains_nothing_of_the_gateway() {
    let Some(server) = Server::shared().await else { return };
    let with = |pool: &str| {
        let defaults = json!({
            "resourceRequest": { "memory": { "megabytes": 64 } },
            "nodeSelector": { "pool": pool },
            "tolerations": [{ "key": "apps", "operator": "Exists" }],
            "serviceAccountName": "apps",
            "imagePullSecrets": [{ "name": "shared" }],
        });
        let mut values = values();
        values["containers"] = json!({ "defaults": defaults, "serviceAccounts": ["billing"] });
        values
    };
    let stage = Stage::of(server.install(with("blue")).await).await;
    let (release, api) = (&stage.release, &stage.cluster.api);
    let accounts = ["apps", "billing", "admin"].map(|name| built_in("ServiceAccount", name, json!({})));
    let items = [&accounts[..], &["theirs", "gateway-tls"].map(pull_secret)].concat();
    release.apply(json!({ "apiVersion": "v1", "kind": "List", "items": items })).await;
    let own = json!({
        "nodeSelector": { "node-role.kubernetes.io/edge": "" },
        "tolerations": [{ "key": "gpu", "value": "a", "effect": "NoExecute", "tolerationSeconds": 0 }],
        "serviceAccountName": "billing",
        "imagePullSecrets": [{ "name": "theirs" }],
    });
    api.apply(&[managed("plain", web()), managed("own", web_with(own.clone()))]).await;
    for (service, expected) in [("plain", &with("blue")["containers"]["defaults"]), ("own", &own)] {
        let pod = stage.pod_of(service, |_| true).await;
        for member in ["nodeSelector", "serviceAccountName", "imagePullSecrets"] {
            assert_eq!(pod[member], expected[member], "{service}");
        }
        assert_eq!(pod["tolerations"][0], expected["tolerations"][0]);
        assert_eq!(pod["containers"][0]["resources"]["requests"]["memory"], "64Mi");
    }
    server.install_as(&release.namespace, &release.name, with("green")).await;
    stage.pod_of("plain", |pod| pod["nodeSelector"]["pool"] == "green").await;

    for (more, text) in [
        (
            json!({ "serviceAccountName": "gateway" }),
            "ServiceAccountRefused: ServiceAccount `gateway` is the gateway's",
        ),
        (json!({ "serviceAccountName": "admin" }), "ServiceAccountRefused: ServiceAccount `admin` is not allowed"),
        (json!({ "imagePullSecrets": [{ "name": "gateway-tls" }] }), "SecretRefused"),
        (json!({ "imagePullSecrets": [{ "name": "absent" }] }), "SecretNotFound"),
    ] {
        api.apply(&[managed("greedy", web_with(more))]).await;
        stage.shows("greedy", text).await;
    }
    stage.objects("deployments", 2).await;
}

#[tokio::test]
async fn replicas_are_spread_and_evicted_one_at_a_time() {
    let Some(stage) = Stage::new().await else { return };
    stage.cluster.api.apply(&[managed("pair", web_with(json!({ "replicas": 2 })))]).await;
    let pods = stage.objects("pods", 2).await;
    assert_eq!(pods[0]["spec"]["topologySpreadConstraints"][0]["topologyKey"], "kubernetes.io/hostname");
    for pod in &pods {
        let status = json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] });
        stage.release.patch("pod", name(pod), json!({ "status": status })).await;
    }
    let budget = stage.objects("poddisruptionbudgets", 1).await.remove(0);
    stage.release.wait("pdb", name(&budget), |budget| budget["status"]["disruptionsAllowed"] == 1).await;
    let evict = async |pod: &Value| {
        let path = format!("/api/v1/namespaces/{}/pods/{}/eviction", stage.release.namespace, name(pod));
        let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": { "name": name(pod) } });
        stage.release.try_kubectl(&["create", "--raw", &path, "--filename=-"], &eviction.to_string()).await
    };
    evict(&pods[0]).await.unwrap();
    assert!(evict(&pods[1]).await.unwrap_err().contains("disruption budget"));
}
