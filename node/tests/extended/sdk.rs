//! The official Python SDK, as PyPI has it, against a node (`node/tests/sdk/flow.py`).
//! `.ci/tools/sdk` installs it. `OCTELIUM_SDK_PYTHON` may name another interpreter that has it.

use std::{env, path::PathBuf, process::Stdio, time::Duration};

use octelium_api::core::credential_token;
use serde_json::json;
use tokio::process::Command;

use crate::support::{
    cluster::{Cluster, DOMAIN},
    manifest::resource,
    tool,
    upstream::Upstream,
};

/// It makes, reads and deletes some hundred resources, each change on the disk before it is answered.
const PATIENCE: Duration = Duration::from_secs(180);

#[tokio::test]
async fn the_official_python_sdk_works_unchanged() {
    let python = env::var_os("OCTELIUM_SDK_PYTHON").map(PathBuf::from);
    let Some(python) = python.or_else(|| tool("sdk/bin/python")) else { return };
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let may = json!({ "policies": ["octelium-api-full-access", "allow-all"] });
    let spec = json!({ "type": "AUTH_TOKEN", "user": "root", "authorization": may });
    let short = json!({ "upstream": upstream.url(), "routes": [{ "path": "/admin", "allow": {} }] });
    cluster.api.apply(&[resource("Credential", "sdk", spec), resource("Service", "short", short)]).await;
    let token = match cluster.api.generate("sdk").await {
        credential_token::Type::AuthenticationToken(token) => token.authentication_token,
        other => panic!("{other:?}"),
    };

    let mut flow = Command::new(python);
    flow.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/sdk/flow.py"))
        .args(["--domain", DOMAIN, "--address", &cluster.https.to_string(), "--upstream", &upstream.url(), "--ca"])
        .arg(&cluster.node.ca_file)
        .env("ROOT_TOKEN", token)
        // What the machine sets for other clients.
        .env_remove("OCTELIUM_DOMAIN")
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    let output = tokio::time::timeout(PATIENCE, flow.output()).await.expect("the flow ends in time").unwrap();
    let (out, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    print!("{out}");
    assert!(output.status.success() && out.ends_with("all as expected\n"), "{}\n{out}\n{errors}", output.status);
}
