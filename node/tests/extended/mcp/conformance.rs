//! MCP's conformance suite, directly and through the gateway.

use crate::{
    fixtures::mcp::sdks::{Tools, manifest},
    ports::free,
    support::{
        llm::Gateway,
        mcp::{LEGACY, MODERN},
    },
};

#[tokio::test]
async fn m6_each_scenario_of_the_conformance_suite_that_passes_directly_passes_through_the_gateway() {
    let Some(tools) = Tools::find() else { return };
    let ((_server, url), alone, federated) = (tools.serve("current", "server.py").await, free(), free());
    let listen = format!("http://{alone}?service=alone.default,http://{federated}?service=federated.default");
    let gateway = Gateway::with(&["--listen", &listen], &[]).await;
    gateway.api.apply_text(&manifest("conformance.yaml", &[("NEW_URL", &url)])).await;
    let [alone, federated] = [alone, federated].map(|address| format!("http://{address}/mcp"));
    let run = async |version| {
        tools.run("current", "conformance.py", &[tools.0.to_str().unwrap(), version, &url, &alone, &federated]).await;
    };
    tokio::join!(run(MODERN), run(LEGACY));
}
