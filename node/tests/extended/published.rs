//! APIs that `import openapi` has published, with FastAPI, schemathesis and the official MCP SDKs. The scripts `mcp` and `schemathesis`
//! in `.ci/tools` install these, and `node/tests/openapi` has the application and its callers.

use std::collections::BTreeSet;

use crate::{
    fixtures::published::{FILES, cluster_for, mcp_services, output, program, publish, start_orders},
    support::{shell::shell, tool, upstream::Upstream},
};

#[tokio::test]
async fn what_schemathesis_takes_for_valid_passes_and_the_rest_is_refused() {
    let Some(python) = tool("mcp/current/bin/python") else { return };
    let Some(schemathesis) = tool("schemathesis/bin/schemathesis") else { return };
    // This upstream accepts everything, so each refusal is the gateway's.
    let ((cluster, [orders, library]), upstream) = (cluster_for(["orders", "library"]).await, Upstream::ok().await);
    let Some(shell) = shell(&cluster).await else { return };
    drop(start_orders(&shell, &python).await);
    let token = cluster.api.caller("schemathesis").await;
    for (name, file, url) in [
        ("orders", shell.path("orders.json"), format!("http://{orders}")),
        ("library", format!("{FILES}/library.yaml"), format!("http://{library}/v1")),
    ] {
        publish(&shell, name, &file, &upstream.url()).await;
        let mut run = program(&shell, &schemathesis);
        run.args(["--config-file", &format!("{FILES}/schemathesis.toml"), "run", &file, "--url", &url])
            .args(["--header", &format!("Authorization: Bearer {token}"), "--continue-on-failure"])
            .arg("--checks=negative_data_rejection,positive_data_acceptance,missing_required_header,unsupported_method")
            .args(["--phases=coverage,fuzzing", "--max-examples=20", "--seed=1", "--no-shrink"])
            .args(["--generation-database=none", "--suppress-health-check=all", "--warnings=off", "--no-color"]);
        print!("{}", output(&mut run).await);
    }

    // It has tried both for each operation.
    drop(shell);
    let records = cluster.stop().await;
    for status in [200, 400] {
        let requests = records.iter().map(|record| &record["entry"]["info"]["http"]);
        let matching = requests.filter(|request| request["response"]["code"] == status);
        let operations: BTreeSet<_> = matching.filter_map(|request| request["operation"].as_str()).collect();
        assert_eq!(operations.len(), 10, "{status}: {operations:?}");
    }
}

#[tokio::test]
async fn both_sdks_call_a_fastapi_application_as_listed_tools_and_by_search() {
    let (Some(current), Some(old)) = (tool("mcp/current/bin/python"), tool("mcp/old/bin/python")) else { return };
    let (cluster, addresses) = cluster_for(["tools", "search"]).await;
    let Some(shell) = shell(&cluster).await else { return };
    let (_application, url) = start_orders(&shell, &current).await;
    publish(&shell, "orders", shell.path("orders.json"), &url).await;
    cluster.api.apply(&mcp_services("orders")).await;
    let token = cluster.api.caller("agent").await;
    for python in [current, old] {
        let mut agent = program(&shell, &python);
        agent.arg(format!("{FILES}/agent.py")).args([&url, &token]);
        output(agent.args(addresses.map(|address| format!("http://{address}/mcp")))).await;
    }
}
