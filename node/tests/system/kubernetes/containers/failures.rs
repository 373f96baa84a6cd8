//! What keeps a managed container from running, and how its Service says so.

use super::*;
use crate::support::{by_tier, manifest::text, shell::shell};

#[tokio::test]
async fn apply_waits_for_containers_and_shows_why_they_fail() {
    let Some(stage) = Stage::new().await else { return };
    let Some(shell) = shell(&stage.cluster).await else { return };
    let manifest = text(&[managed("api", web())]);
    shell.run_with(&["apply", "-"], &[], &manifest).await.ok();
    let pod = &stage.objects("pods", 1).await[0];
    let message = "Back-off pulling image \"example.test/web:1\": ErrImagePull: manifest unknown";
    let state = json!({ "waiting": { "reason": "ImagePullBackOff", "message": message } });
    let status = json!({ "status": { "containerStatuses": [{ "name": "backend", "state": state }] } });
    stage.release.patch("pod", name(pod), status).await;
    let shown = "ImagePullBackOff: manifest unknown";
    stage.shows("api", shown).await;
    for command in [&["get", "service"][..], &["get", "service", "api"]] {
        let text = shell.run(command).await.ok();
        assert!(text.contains("UPSTREAM") && text.contains(shown), "{text}");
    }
    let late = shell.run_with(&["apply", "--wait=2s", "-"], &[], &manifest).await;
    assert!(late.code == 8 && late.errors.contains(shown), "{late:?}");

    let (waited, ()) =
        tokio::join!(shell.run_with(&["apply", "--wait", "-"], &[], &manifest), stage.set_ready(pod, "True"));
    waited.ok();
    assert_eq!(stage.summary("api").await, "1/1 ready");
}

#[tokio::test]
async fn no_container_gets_the_secrets_or_volumes_of_a_gateway() {
    let Some(stage) = Stage::new().await else { return };
    let labels = json!({ "app.kubernetes.io/name": "octelium" });
    for metadata in [json!({ "name": "gateway-tls" }), json!({ "name": "of-another", "labels": labels })] {
        let secret =
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "release": "x" } });
        stage.release.apply(secret).await;
    }
    let reading = |name| json!({ "env": [{ "name": "A", "kubernetesSecretRef": { "name": name, "key": "release" } }] });
    let mounting = |name| json!({ "volumes": [{ "name": "data", "persistentVolumeClaim": { "name": name } }] });
    for (more, reason) in [
        (reading("gateway-tls"), "SecretRefused"),
        (reading("of-another"), "SecretRefused"),
        (reading("sh.helm.release.v1.gateway.v1"), "SecretRefused"),
        (mounting("data-gateway-0"), "ClaimRefused"),
        (mounting("data-gateway-7"), "ClaimNotFound"),
        (json!({ "env": [{ "name": "A", "fromSecret": "binary" }] }), "InvalidSecret"),
    ] {
        stage.cluster.api.apply(&[secret("binary", "a\0b"), managed("api", web_with(more))]).await;
        stage.shows("api", reason).await;
    }
    assert_eq!(stage.objects(ALL, 1).await[0]["kind"], "NetworkPolicy");
}

#[tokio::test]
async fn a_missing_verb_is_named_and_work_goes_on_once_it_is_granted() {
    let Some(server) = Server::shared().await else { return };
    let release = server.install(values()).await;
    let all = release.get("role", "gateway").await.unwrap()["rules"].take();
    let without = |verbs: &[&str]| {
        let mut rules = all.clone();
        for rule in rules.as_array_mut().unwrap().iter_mut().filter(|rule| rule["resources"][0] == "deployments") {
            rule["verbs"].as_array_mut().unwrap().retain(|granted| verbs.iter().all(|verb| granted != verb));
        }
        json!({ "rules": rules })
    };
    let verbs = ["watch", "patch", "create"];
    release.patch("role", "gateway", without(&verbs)).await;
    let stage = Stage::of(release).await;
    stage.cluster.api.apply(&[managed("api", web())]).await;
    for (at, missing) in verbs.iter().enumerate() {
        stage
            .shows("api", &format!("Forbidden: the gateway's role lacks the verb `{missing}` for \"deployments\""))
            .await;
        stage.release.patch("role", "gateway", without(&verbs[at + 1..])).await;
    }
    stage.objects("pods", 1).await;
    stage.shows("api", "0/1 ready$").await;
}

#[tokio::test]
async fn traffic_goes_on_without_the_api_server_and_many_changes_follow_when_it_is_back() {
    let Some(server) = Server::own().await else { return };
    let stage = Stage::of(server.install(values()).await).await;
    let upstream = saying("served").await;
    stage.serve(&upstream).await;
    server.stop().await;
    let changes = by_tier(25, 500);
    let names: Vec<_> = (0..changes).map(|number| format!("api-{number:03}")).collect();
    let last = &names[changes - 1];
    let many: Vec<_> = names.iter().map(|name| managed(name, web())).collect();
    stage.cluster.api.apply(&many).await;
    stage.shows(last, "Unreachable: the Kubernetes API doesn't answer").await;
    assert_eq!(stage.summary("api").await, "1/1 ready");
    assert_eq!(stage.cluster.call(&get("api", "/")).await.text(), "served");

    server.start().await;
    // Listing all of them again and again would take the API server more time than making them.
    let count = async |labels: &str| {
        stage.release.kubectl(&["get", "deployments", "--no-headers", "-l", labels]).await.lines().count()
    };
    // In the order of their names, so that each wait covers only a few of them.
    for name in names.iter().step_by(50).chain([last]) {
        let labels = format!("octelium.com/svc={name}");
        eventually(&labels, async || (count(&labels).await == 1).then_some(())).await;
    }
    eventually("all Deployments", async || (count("").await == changes + 1).then_some(())).await;
    stage.shows(last, "0/1 ready$").await;
    let calls = stage.release.calls();
    let writes = calls.iter().filter(|call| call.starts_with("patch")).count();
    println!("{writes} writes of {} calls", calls.len());
    assert!(writes < 5 * (changes + 1), "{writes} writes for four objects each");
    assert_eq!(calls.iter().find(|call| call.starts_with("delete")), None);
}
