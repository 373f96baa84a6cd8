//! `why` at the last node of three.

use tonic::Code;

use super::ask;
use crate::{
    fixtures::{llm::Ctl, nodes::voters},
    support::{
        http::get,
        llm::Gateway,
        manifest::{only, rule, service, workload},
        until,
    },
};

/// Three nodes, the first with this setting, and the ID of a request that a rule has denied there.
async fn three(view_age_max: &str) -> (Gateway, String) {
    let mut gateway = Gateway::with(&["--cluster-listen", "127.0.0.1:0", "--view-age-max", view_age_max], &[]).await;
    let closed = service("orders", "http://127.0.0.1:9", only(&[rule("DENY", "true")]));
    gateway.apply(&[closed, workload("robot")]).await;
    let denied = gateway.call(get("orders", "/private").token(&gateway.ann)).await;
    assert_eq!(denied.status, 403);
    let id = denied.decision().to_owned();

    for _ in 0..2 {
        gateway.join(tempfile::tempdir().unwrap(), &[]).await;
    }
    voters(&gateway.api, 3).await;
    (gateway, id)
}

async fn lose_quorum(gateway: &Gateway) {
    for node in &gateway.nodes[1..] {
        node.process().send("KILL").await;
    }
}

#[tokio::test]
async fn without_a_quorum_it_explains_what_the_last_view_permits() {
    let (gateway, denied) = three("1h").await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    lose_quorum(&gateway).await;
    for line in [&format!("why {denied}"), "why --as robot orders/"] {
        let text = ctl.run(line).await;
        assert!(text.starts_with("DENIED") && text.contains("reaches no quorum"), "{text}");
    }
}

#[tokio::test]
async fn from_a_view_that_is_too_old_it_tells_only_of_the_outage() {
    let (gateway, denied) = three("8s").await;
    let Some(ctl) = Ctl::new(&gateway).await else { return };
    lose_quorum(&gateway).await;
    let refused = until("the refusal", async || {
        Some(gateway.call(get("orders", "/private").token(&gateway.ann)).await).filter(|it| it.code() == "VIEW_TOO_OLD")
    })
    .await;
    let id = refused.decision();
    super::explained(&gateway.api, id).await;

    let text = ctl.run(&format!("why {id}")).await;
    assert!(text.starts_with("FAILED") && text.contains("`octeliumctl get nodes`"), "{text}");
    assert!(!text.contains("orders") && !text.contains("private"), "{text}");

    let other = ask(&gateway.api, &denied).await.unwrap_err();
    let unknown = ask(&gateway.api, &"0".repeat(32)).await.unwrap_err();
    assert_eq!((other.code(), other.message()), (Code::Unavailable, unknown.message()));
    assert_eq!(ask(&gateway.api.with("wrong"), id).await.unwrap_err().code(), Code::Unauthenticated);
    assert!(ask(&gateway.api.with(&gateway.bob), id).await.is_err());
}
