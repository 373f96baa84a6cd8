//! MCP sessions in a cluster with a node of release 0.3.0.

use octelium_api::control::ApplyRequest;
use serde_json::json;

use super::levels::{empty, start_old};
use crate::{
    RELEASE_0_3,
    fixtures::nodes::{Member, everywhere},
    support::{
        manifest,
        mcp::{
            Client, LEGACY, config,
            server::{self, Server},
            service,
        },
        tool,
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_and_new_nodes_continue_each_others_mcp_sessions() {
    let Some(release) = tool(RELEASE_0_3) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let (mut old, m0) = (empty(), Server::start("m0", LEGACY).await);
    m0.state().tools = vec![server::tool("session", true)];
    start_old(&release, &mut old, &[]).await.unwrap();
    old.process().api().await;
    let new = Member::start(&["--join", &old.invitation("10m").await]).await;
    let api = new.api(&old).await;
    let token = api.caller("ann").await;
    // So many that new nodes alone would begin their sessions later.
    let configs: Vec<_> = (0..9).map(|number| config(&format!("s{number}"), &m0.url())).collect();
    everywhere(&api, &api.apply(&[service(&configs, json!({}))]).await).await;
    for (first, second) in [(&old, &new), (&new, &old)] {
        let client = Client::connect(first.process().http, LEGACY, Some(&token)).await;
        let session = client.text("s8_session", json!({})).await;
        assert_eq!(client.at(second.process().http).text("s8_session", json!({})).await, session);
    }
    assert_eq!(m0.count("initialize"), 2 * 9);

    let changes = manifest::read(&service(&[config("m0", &(m0.url() + "?a=1"))], json!({})).to_string()).unwrap();
    let refusal = api.control().apply(ApplyRequest { changes, ..ApplyRequest::default() }).await.unwrap_err();
    assert!(refusal.message().contains("upgrade all nodes before you use a query"), "{refusal}");
}
