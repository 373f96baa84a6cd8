//! Administrators' roles: how they are given, that each can do its work, and that none reaches beyond it.

mod escalation;
mod work;

use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    manifest::{merge, resource},
    shell::{Run, Shell},
};

fn having(policy: &str) -> Value {
    json!({ "authorization": { "policies": [policy] } })
}

/// A HUMAN User. `more` is laid over its spec.
fn person(name: &str, more: Value) -> Value {
    let mut spec = json!({ "type": "HUMAN" });
    merge(&mut spec, more);
    resource("User", name, spec)
}

/// The token of a User who has this role through the Group of the same name.
async fn holder(cluster: &Cluster, role: &str) -> String {
    cluster.api.apply(&[resource("Group", role, having(&format!("role/{role}")))]).await;
    cluster.api.caller_of(&format!("of-{role}"), json!({ "groups": [role] })).await
}

/// Runs `octeliumctl` with this token, or as root if it is empty.
async fn run(shell: &Shell<'_>, token: &str, line: &str) -> Run {
    let environment = Vec::from_iter((!token.is_empty()).then_some(("OCTELIUM_ACCESS_TOKEN", token)));
    shell.run_with(&Vec::from_iter(line.split(' ')), &environment, "").await
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    let squeezed = Vec::from_iter(text.split_whitespace()).join(" ");
    assert!(squeezed.contains(part), "no `{part}` in {text}");
}
