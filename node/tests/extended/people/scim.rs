//! The part of `cluster/people/scim.rs` that needs an outside program.

use std::time::Duration;

use serde_json::json;
use tokio::{process::Command, time::timeout};

use crate::{
    fixtures::people::scim::client::{TOKEN, provisioned},
    support::{cluster::DOMAIN, tool},
};

#[tokio::test]
async fn scim2_tester_finds_no_fault() {
    let Some(python) = tool("scim/bin/python") else { return };
    let (office, _) = provisioned(json!({})).await;
    let mut check = Command::new(python);
    check.arg("-B").arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scim/check.py"));
    check.arg(format!("https://{DOMAIN}:{}/scim/company/v2", office.cluster.https.port()));
    check.arg(&office.cluster.node.ca_file).arg(TOKEN).kill_on_drop(true);
    let output = timeout(Duration::from_secs(180), check.output()).await.unwrap().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    print!("{text}");
    assert!(output.status.success(), "{text}");
}
