//! Managed containers. The tests play the kubelet: they give pods an address on loopback, and a state.

mod failures;
mod pods;

use octelium_api::container;
use octelium_node::config::Settings;
use serde_json::{Value, json};

use crate::{
    fixtures::containers::{eventually, managed},
    kubernetes::server::{Release, Server},
    support::{
        api::{by_name, deletion},
        cluster::Cluster,
        http::get,
        manifest::{merge, secret},
        upstream::{Upstream, answer},
    },
};

const ALL: &str = "deployments,services,networkpolicies,secrets";

struct Stage {
    release: Release,
    cluster: Cluster,
}

fn values() -> Value {
    json!({ "gitops": { "enabled": false } })
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

fn web() -> Value {
    json!({ "image": "example.test/web:1", "port": 80 })
}

fn web_with(more: Value) -> Value {
    let mut container = web();
    merge(&mut container, more);
    container
}

impl Stage {
    async fn new() -> Option<Self> {
        Some(Self::of(Server::shared().await?.install(values()).await).await)
    }

    async fn of(release: Release) -> Self {
        let settings = Settings {
            kubernetes_release: Some(release.name.clone()),
            kubeconfig: Some(release.kubeconfig.clone()),
            kubernetes_resources: Some(false),
            kubernetes_private_secrets: Some(vec!["gateway-tls".into()]),
            kubernetes_container_egress: Some(vec!["10.1.0.0/16".into()]),
            ..Settings::default()
        };
        Self { release, cluster: Box::pin(Cluster::with(settings)).await }
    }

    /// Waits until the release has made exactly so many objects of these kinds.
    async fn objects(&self, kinds: &str, count: usize) -> Vec<Value> {
        eventually(&format!("{count} {kinds}"), async || {
            let mut all = self.release.list(kinds).await;
            all.retain(|object| object["metadata"]["labels"]["octelium.com/release"] == self.release.name);
            (all.len() == count).then_some(all)
        })
        .await
    }

    async fn summary(&self, service: &str) -> String {
        let service = self.cluster.api.core().get_service(by_name(service)).await.unwrap().into_inner();
        container::summary(&service).unwrap().text
    }

    /// Waits until the column UPSTREAM has `text`; a `$` stands for its end.
    async fn shows(&self, service: &str, text: &str) {
        let mut last = String::new();
        eventually(text, async || {
            let now = self.summary(service).await + "$";
            if std::mem::replace(&mut last, now) != last {
                println!("{service}: {last}");
            }
            last.contains(text).then_some(())
        })
        .await;
    }

    async fn set_ready(&self, pod: &Value, ready: &str) {
        let conditions = json!([{ "type": "Ready", "status": ready }]);
        let status = json!({ "phase": "Running", "podIP": "127.0.0.1", "conditions": conditions });
        self.release.patch("pod", name(pod), json!({ "status": status })).await;
    }

    /// Applies the Service `api`, and runs its only pod as `upstream`.
    async fn serve(&self, upstream: &Upstream) {
        self.cluster.api.apply(&[managed("api", web_with(json!({ "port": upstream.address.port() })))]).await;
        self.set_ready(&self.objects("pods", 1).await[0], "True").await;
        self.shows("api", "1/1 ready$").await;
    }

    async fn answers(&self, path: &str, text: &str) {
        eventually(text, async || (self.cluster.call(&get("api", path)).await.text() == text).then_some(())).await;
    }
}

async fn saying(text: &'static str) -> Upstream {
    Upstream::start(move |_| answer("200 OK", &[], text)).await
}

#[tokio::test]
async fn requests_go_to_ready_pods_only_and_a_rollout_keeps_the_old_ones_until_then() {
    let Some(stage) = Stage::new().await else { return };
    let (old, new) = (saying("old").await, saying("new").await);
    stage.serve(&old).await;
    stage.answers("/", "old").await;

    let next = json!({ "image": "example.test/web:2", "port": new.address.port() });
    stage.cluster.api.apply(&[managed("api", next)]).await;
    assert_eq!(stage.summary("api").await, "1/1 ready, updating");
    let pods = stage.objects("pods", 2).await;
    let pod = pods.iter().find(|pod| pod["status"]["phase"] == "Pending").unwrap();
    stage.set_ready(pod, "False").await;
    for _ in 0..10 {
        assert_eq!(stage.cluster.call(&get("api", "/")).await.text(), "old");
    }
    stage.set_ready(pod, "True").await;
    stage.shows("api", "1/1 ready$").await;
    stage.answers("/", "new").await;

    // The connection to the pod is still open, and isn't used any more.
    stage.set_ready(pod, "False").await;
    let is_refused = async || stage.cluster.call(&get("api", "/")).await.short() == (503, "UPSTREAM_NOT_READY");
    eventually("a refusal", async || is_refused().await.then_some(())).await;
}

#[tokio::test]
async fn the_examples_run_in_a_restricted_namespace_and_only_what_is_unwanted_goes() {
    let Some(stage) = Stage::new().await else { return };
    let (release, api) = (&stage.release, &stage.cluster.api);
    release.kubectl(&["label", "namespace", &release.namespace, "pod-security.kubernetes.io/enforce=restricted"]).await;
    api.apply(&[secret("reg-password", "pw\n"), secret("ghcr-token", "pw")]).await;
    api.apply_text(include_str!("../../../../api/tests/examples/04-managed-container.yaml")).await;
    let pod = &stage.objects("pods", 3).await[0]["spec"];
    let limits = json!({ "cpu": "2", "memory": "4000Mi", "ephemeral-storage": "5000Mi" });
    assert_eq!(pod["containers"][0]["resources"]["limits"], limits);
    assert_eq!((&pod["serviceAccountName"], &pod["automountServiceAccountToken"]), (&json!("default"), &json!(false)));
    let decoded = r#"--template={{index .data ".dockerconfigjson" | base64decode}}"#;
    let login =
        release.kubectl(&["get", "secret", pod["imagePullSecrets"][0]["name"].as_str().unwrap(), decoded]).await;
    let login: Value = serde_json::from_str(&login).unwrap();
    assert_eq!(login, json!({ "auths": { "ghcr.io": { "username": "linus", "password": "pw" } } }));

    let mut policy = stage.objects("networkpolicies", 1).await.remove(0);
    let spec = &policy["spec"];
    assert_eq!(spec["ingress"][0]["from"][0]["podSelector"]["matchLabels"]["app.kubernetes.io/instance"], "gateway");
    let dns_anywhere = json!({ "ports": [{ "protocol": "UDP", "port": 53 }, { "protocol": "TCP", "port": 53 }] });
    assert_eq!(spec["egress"][0], dns_anywhere);
    assert!(spec["egress"][1]["to"][0]["ipBlock"]["except"].as_array().unwrap().contains(&json!("169.254.0.0/16")));
    assert_eq!(spec["egress"][1]["to"][2]["ipBlock"]["cidr"], "10.1.0.0/16");
    policy["metadata"] = json!({ "name": "a-copy", "labels": policy["metadata"]["labels"] });
    release.apply(policy).await;
    let other = Stage::of(release.server.install_as(&release.namespace, "other", values()).await).await;
    other.cluster.api.apply(&[managed("my-api", web())]).await;
    let uids = async || other.objects(ALL, 3).await.iter().map(|one| one["metadata"]["uid"].clone()).collect::<Value>();
    let before = uids().await;

    api.apply_text(include_str!("../../../../api/tests/examples/08-dynamic-containers.yaml")).await;
    stage.objects(ALL, 9).await;
    stage.shows("my-api", "0/4 ready$").await;
    api.core().delete_service(deletion("my-api")).await.unwrap();
    assert_eq!(name(&stage.objects(ALL, 1).await[0]), "a-copy");
    assert_eq!(uids().await, before);
    other.release.delete("statefulset", "other").await;
    other.objects(ALL, 0).await;
}

#[tokio::test]
async fn every_member_reaches_the_pod_and_a_changed_secret_rolls_it() {
    let Some(stage) = Stage::new().await else { return };
    let (release, api) = (&stage.release, &stage.cluster.api);
    let container = web_with(json!({
        "command": ["/server"],
        "args": ["$(OWN)", ""],
        "env": [
            { "name": "EMPTY", "value": "" },
            { "name": "OWN", "fromSecret": "own" },
            { "name": "THEIRS", "kubernetesSecretRef": { "name": "theirs", "key": "key" } },
        ],
        "resourceLimit": { "cpu": { "millicores": 5 }, "ext": { "example.com/gpu": "1" } },
        "securityContext": { "runAsUser": 1000, "readOnlyRootFilesystem": true, "capabilities": { "add": ["CHOWN"] } },
        "volumes": [{ "name": "tmp", "emptyDir": { "sizeLimitMegabytes": 8 } }],
        "volumeMounts": [{ "name": "tmp", "mountPath": "/tmp", "subPath": "a", "readOnly": true }],
        "livenessProbe": { "grpc": { "port": 81 }, "failureThreshold": 7 },
        "readinessProbe": { "httpGet": { "path": "/up", "port": 80 } },
    }));
    api.apply(&[secret("own", "first"), managed("api", container)]).await;
    stage.shows("api", "SecretNotFound: there is no Kubernetes Secret `theirs`").await;
    release.kubectl(&["create", "secret", "generic", "theirs", "--from-literal=key=second"]).await;
    let pod = stage.objects("pods", 1).await.remove(0);
    for (pointer, expected) in [
        ("/containers/0/command", json!(["/server"])),
        ("/containers/0/args", json!(["$$(OWN)", ""])),
        ("/containers/0/env/0", json!({ "name": "EMPTY" })),
        ("/containers/0/env/1/valueFrom/secretKeyRef/key", json!("OWN")),
        ("/containers/0/resources/limits/example.com~1gpu", json!("1")),
        ("/containers/0/securityContext/capabilities", json!({ "add": ["CHOWN"], "drop": ["ALL"] })),
        ("/containers/0/securityContext/readOnlyRootFilesystem", json!(true)),
        (
            "/containers/0/volumeMounts",
            json!([{ "name": "tmp", "mountPath": "/tmp", "subPath": "a", "readOnly": true }]),
        ),
        ("/containers/0/livenessProbe/failureThreshold", json!(7)),
        ("/containers/0/readinessProbe/httpGet/path", json!("/up")),
        ("/securityContext/runAsUser", json!(1000)),
        ("/volumes/0/emptyDir/sizeLimit", json!("8Mi")),
    ] {
        assert_eq!(pod["spec"].pointer(pointer), Some(&expected), "{pointer}");
    }
    assert_eq!(stage.objects("secrets", 1).await[0]["data"], json!({ "OWN": "Zmlyc3Q=", "THEIRS": "c2Vjb25k" }));

    api.apply(&[secret("own", "a")]).await;
    stage.objects("replicasets", 2).await;
    release.patch("secret", "theirs", json!({ "stringData": { "key": "b" } })).await;
    stage.objects("replicasets", 3).await;
    assert_eq!(stage.objects("secrets", 1).await[0]["data"], json!({ "OWN": "YQ==", "THEIRS": "Yg==" }));
    api.apply(&[managed("api", web())]).await;
    stage.objects("secrets", 0).await;
    let reads_all = |call: &String| call.contains("/secrets?") && !call.contains("metadata.name%3Dtheirs");
    assert_eq!(release.calls().into_iter().find(reads_all), None);
}

#[tokio::test]
async fn what_others_add_stays_and_what_they_break_is_repaired() {
    let Some(stage) = Stage::new().await else { return };
    let (release, api) = (&stage.release, &stage.cluster.api);
    api.apply(&[managed("api", web_with(json!({ "replicas": 2 })))]).await;
    let deployment = &name(&stage.objects("deployments", 1).await[0]).to_owned();
    let image = |found: &Value| found["spec"]["template"]["spec"]["containers"][0]["image"].clone();
    let has_image = async |text: &str| release.wait("deployment", deployment, |found| image(found) == text).await;

    release.kubectl(&["scale", "deployment", deployment, "--replicas=3"]).await;
    let added = json!({ "spec": { "template": { "spec": { "nodeSelector": { "a": "b" } } } } });
    release.patch("deployment", deployment, added).await;
    release.kubectl(&["set", "image", "deployment", deployment, "backend=other"]).await;
    has_image("example.test/web:1").await;
    api.apply(&[managed("api", web_with(json!({ "replicas": 2, "image": "web:2" })))]).await;
    let spec = &has_image("web:2").await["spec"];
    assert_eq!((&spec["replicas"], &spec["template"]["spec"]["nodeSelector"]["a"]), (&json!(3), &json!("b")));
    stage.shows("api", "0/3 ready$").await;
    api.apply(&[managed("api", web_with(json!({ "replicas": 1, "image": "web:2" })))]).await;
    release.wait("deployment", deployment, |found| found["spec"]["replicas"] == 1).await;

    // As another version of the gateway would have written it.
    let other = json!({
        "metadata": { "annotations": { "octelium.com/rendered": "other" } },
        "spec": { "template": { "spec": { "terminationGracePeriodSeconds": 77 } } },
    });
    release.patch("deployment", deployment, other).await;
    // The second repair begins only after the first has dealt with the Deployment.
    for kind in ["networkpolicy", "service"] {
        release.delete(kind, deployment).await;
        release.wait(kind, deployment, |_| true).await;
    }
    assert_eq!(has_image("web:2").await["spec"]["template"]["spec"]["terminationGracePeriodSeconds"], 77);
}

#[tokio::test]
async fn configurations_share_the_containers_of_their_parent_and_a_processor_is_one_too() {
    let Some(stage) = Stage::new().await else { return };
    let upstream = saying("served").await;
    let processor =
        crate::fixtures::ext_proc::mock::Server::answering(crate::fixtures::ext_proc::mock::Message::pass).await;
    let port: u16 = processor.address.rsplit(':').next().unwrap().parse().unwrap();
    let block = json!({ "container": { "image": "processor", "port": port }, "messageTimeout": { "seconds": 6 } });
    let on = |path: &str| json!({ "match": format!("ctx.request.http.path == '{path}'") });
    let mut service = managed("api", web_with(json!({ "port": upstream.address.port() })));
    service["spec"]["config"]["http"] =
        json!({ "plugins": [{ "name": "check", "condition": { "matchAny": true }, "extProc": block }] });
    service["spec"]["dynamicConfig"] = json!({
        "configs": [{ "name": "child", "parent": "default" }],
        "rules": [
            { "condition": on("/child"), "configName": "child" },
            { "condition": on("/made"), "eval": "{'parent': 'default'}" },
            { "condition": on("/starts"), "eval": "{'parent': 'default', 'upstream': {'container': {'image': 'x'}}}" },
        ],
    });
    stage.cluster.api.apply(&[service]).await;
    assert_eq!(stage.cluster.call(&get("api", "/")).await.short(), (502, "PROCESSOR_FAILED"));
    for pod in stage.objects("pods", 2).await {
        stage.set_ready(&pod, "True").await;
    }
    stage.shows("api", "2/2 ready$").await;
    for path in ["/", "/child", "/made"] {
        stage.answers(path, "served").await;
    }
    assert_eq!(stage.cluster.call(&get("api", "/starts")).await.code(), "CONFIG_INVALID");
}
