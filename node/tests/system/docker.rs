//! Managed containers without Kubernetes, on a real Podman. `OCTELIUM_TEST_ENGINE=dockerd` takes Docker instead.

use octelium_node::config::Settings;
use serde_json::json;

use crate::{
    fixtures::{containers::managed, docker::shows},
    support::{api::violations, cluster::Cluster, http::get, manifest::text},
};

#[tokio::test]
async fn apply_says_what_is_missing() {
    let service =
        managed("api", json!({ "image": "web", "port": 80, "resourceLimit": { "ext": { "a.com/gpu": "1" } } }));
    let directory = tempfile::tempdir().unwrap();
    let plain = Cluster::start().await;
    let settings = Settings { container_socket: Some(directory.path().join("absent.sock")), ..Settings::default() };
    let with_socket = Cluster::with(settings).await;
    for (cluster, member, hint) in
        [(&plain, "", "`containerSocket`"), (&with_socket, ".resourceLimit.ext", "needs Kubernetes")]
    {
        let found = violations(&cluster.api.try_apply(&text(std::slice::from_ref(&service))).await.unwrap_err());
        assert_eq!(found[0].0, format!("changes[0].spec.config.upstream.container{member}"));
        assert!(found[0].1.contains(hint), "{found:?}");
    }
    for (member, value) in [
        ("resourceRequest", json!({ "memory": { "megabytes": 64 } })),
        ("nodeSelector", json!({ "pool": "apps" })),
        ("tolerations", json!([{ "operator": "Exists" }])),
        ("serviceAccountName", json!("apps")),
        ("imagePullSecrets", json!([{ "name": "registry" }])),
    ] {
        let service = managed("api", json!({ "image": "web", "port": 80, member: value }));
        let found = violations(&with_socket.api.try_apply(&text(&[service])).await.unwrap_err());
        assert!(found[0].0.ends_with(member) && found[0].1.contains("needs Kubernetes"), "{found:?}");
    }
    with_socket.api.apply(&[managed("api", json!({ "image": "web", "port": 80 }))]).await;
    shows(&with_socket.api, "Unreachable: containerSocket", "absent.sock").await;
    assert_eq!(with_socket.call(&get("api", "/")).await.short(), (503, "UPSTREAM_NOT_READY"));
}
