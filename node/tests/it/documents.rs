//! The book's examples do what their pages promise. `tests/book.rs` checks that all of them are accepted.

use serde_json::json;

use crate::{
    fixtures::documents::read,
    support::{
        cluster::Cluster,
        http::{Call, get},
        manifest,
    },
};

/// The first block of YAML on a page that contains `part`.
pub fn example(path: &str, part: &str) -> String {
    let page = read(path);
    let mut blocks = page.split("```yaml\n").skip(1).filter_map(|rest| rest.split("```").next());
    blocks.find(|block| block.contains(part)).unwrap_or_else(|| panic!("{path} has no YAML with `{part}`")).to_owned()
}

#[tokio::test]
async fn the_example_of_a_direct_response_needs_no_upstream() {
    let cluster = Cluster::start().await;
    cluster.api.apply_text(&example("docs/src/error-pages.md", "back at noon")).await;
    let may = json!({ "authorization": { "policies": ["allow-all"] } });
    let token = cluster.api.caller_of("alice", may).await;
    let answer = cluster.call(&get("my-api", "/billing/1").token(&token)).await;
    assert_eq!((answer.status, answer.text().as_str()), (503, r#"{"error": "back at noon"}"#));
    assert_eq!(answer.header("retry-after"), Some("3600"));
}

#[tokio::test]
async fn the_example_of_cors_allows_a_preflight() {
    let cluster = Cluster::start().await;
    cluster.api.apply_text(&example("docs/src/cors.md", "http://localhost:3000")).await;
    let asks = Call::new("OPTIONS", "my-api", "/")
        .header("Origin", "http://localhost:3000")
        .header("Access-Control-Request-Method", "POST");
    assert_eq!(cluster.call(&asks).await.header("access-control-allow-methods"), Some("GET, POST"));
}

#[tokio::test]
async fn the_example_of_the_readme_is_accepted() {
    let cluster = Cluster::start().await;
    cluster.api.apply(&[manifest::resource("Group", "developers", json!({}))]).await;
    cluster.api.apply_text(&example("README.md", "kind: Service")).await;
}
