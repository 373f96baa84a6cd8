//! What the pages of `docs/src` show is accepted as it stands.

use octelium_api::control::ApplyRequest;
use serde_json::json;

use crate::support::{
    cluster::Cluster,
    http::{Call, get},
    manifest::{self, secret},
};

const PAGES: &[(&str, &str)] = &[
    ("access-log.md", include_str!("../../../docs/src/access-log.md")),
    ("compression.md", include_str!("../../../docs/src/compression.md")),
    ("grpc.md", include_str!("../../../docs/src/grpc.md")),
    ("upstream-tls.md", include_str!("../../../docs/src/upstream-tls.md")),
    ("upstreams.md", include_str!("../../../docs/src/upstreams.md")),
    ("headers.md", include_str!("../../../docs/src/headers.md")),
    ("cors.md", include_str!("../../../docs/src/cors.md")),
    ("direct.md", include_str!("../../../docs/src/direct.md")),
    ("upstream-credentials.md", include_str!("../../../docs/src/upstream-credentials.md")),
];

/// The blocks of YAML on a page.
pub fn blocks(page: &str) -> Vec<&str> {
    page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

#[tokio::test]
async fn the_manifests_about_telemetry_are_accepted() {
    let cluster = Cluster::start().await;
    cluster.api.apply(&[secret("vendor-key", "a key")]).await;
    let mut texts = blocks(include_str!("../../../docs/src/telemetry.md"));
    texts.retain(|block| block.starts_with("kind:"));
    texts.push(include_str!("../../../docs/observability/telemetry.yaml"));
    for text in texts {
        // A dry run, so that nothing is sent to their addresses.
        let request = ApplyRequest { changes: manifest::read(text).unwrap(), dry_run: true, ..ApplyRequest::default() };
        cluster.api.control().apply(request).await.unwrap();
    }
}

#[tokio::test]
async fn the_manifests_about_tunnels_are_accepted() {
    let cluster = Cluster::start().await;
    let pages = [include_str!("../../../docs/src/behind-nat.md"), include_str!("../../../docs/src/tunnels.md")];
    for block in pages.into_iter().flat_map(blocks) {
        cluster.api.apply_text(block).await;
    }
}

#[tokio::test]
async fn every_manifest_on_a_page_is_accepted() {
    let cluster = Cluster::start().await;
    cluster.api.apply(&[secret("gateway-certificate", "its key")]).await;
    for (name, page) in PAGES {
        let blocks = blocks(page);
        assert!(!blocks.is_empty(), "{name}");
        for block in blocks {
            cluster.api.apply_text(block).await;
        }
    }
    // The last one stands: it answers without its upstream.
    let may = json!({ "authorization": { "policies": ["allow-all"] } });
    let token = cluster.api.caller_of("alice", may).await;
    let answer = cluster.call(&get("my-api", "/billing/1").token(&token)).await;
    assert_eq!((answer.status, answer.text().as_str()), (503, r#"{"error": "back at noon"}"#));
    assert_eq!(answer.header("retry-after"), Some("3600"));

    let (_, cors) = PAGES.iter().find(|(name, _)| *name == "cors.md").unwrap();
    cluster.api.apply_text(blocks(cors)[0]).await;
    let asks = Call::new("OPTIONS", "my-api", "/")
        .header("Origin", "http://localhost:3000")
        .header("Access-Control-Request-Method", "POST");
    assert_eq!(cluster.call(&asks).await.header("access-control-allow-methods"), Some("GET, POST"));
}
