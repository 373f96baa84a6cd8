//! Readers list our Policies wherever they like, so none may grant the control API without naming it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use octelium_api::{
    Object,
    core::event::Type,
    manifest::{self, Limits},
};
use serde_json::json;

use super::{WARNING, administers, explicit, listing, warnings};
use crate::{
    fixtures::{events::expect, quickstart_ai::Gateway, teams::key},
    support::{llm::with, manifest::resource},
};

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => Vec::from_iter(path.extension().filter(|it| *it == "md" || *it == "yaml").map(|_| path.to_owned())),
    }
}

/// The Policies in a page or manifest, and the resources whose policies hold at every Service.
fn resources(text: &str) -> Vec<Object> {
    let lines: Vec<_> = text.lines().collect();
    let kinds = ["Policy", "User", "Group", "Credential", "ClusterConfig"].map(|kind| format!("kind: {kind}"));
    let read = |lines: &[&str]| {
        let text = lines[lines.iter().position(|line| kinds.iter().any(|kind| kind == line))?..].join("\n");
        let decides = ["ALLOW", "require:", "policies:"].iter().any(|word| text.contains(word));
        decides.then(|| manifest::parse("page.yaml", &text, &Limits::default()).expect(&text).remove(0).object)
    };
    lines.split(|line| line.starts_with("```") || ["---", "END", "EOF"].contains(line)).filter_map(read).collect()
}

#[tokio::test]
async fn no_policy_of_the_quickstart_the_examples_or_the_manual_makes_an_administrator_by_accident() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let gateway = Gateway::start(&data, &[], &[]).await;
    let api = &gateway.quickstart.api(&data).await;
    let of_agent = with(listing(&["ai-users"]), json!({ "user": "ai-agent" }));
    assert!(!administers(&api.with(&key(api, "kk", of_agent).await.unwrap())).await);
    expect(api, Type::AccidentalAdministrator, &[]).await;

    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let places = [root.join("README.md"), root.join("docs"), root.join("examples"), data.join("client/ai.yaml")];
    let mut count = 0;
    for file in places.iter().flat_map(|place| files(place)) {
        for object in resources(&fs::read_to_string(&file).unwrap()) {
            assert!(object.attached_policies().iter().all(|name| name != "allow-all"), "{}", file.display());
            let spec = &manifest::to_json(&object)["spec"];
            let inline = match object {
                Object::Policy(_) => json!([{ "spec": spec }]),
                _ if object.inline_policies().is_empty() => continue,
                _ => spec["authorization"]["inlinePolicies"].clone(),
            };
            count += 1;
            let group = json!({ "authorization": { "inlinePolicies": inline } });
            let approvers = resource("Group", "finance", json!({}));
            let found = warnings(api, &[resource("Group", &format!("readers-{count}"), group), approvers]).await;
            assert!(!found.contains(WARNING), "{} in {}: {found}", object.name(), file.display());
        }
    }
    assert!(count >= 10, "only {count} were found");

    let admin = key(api, "admins", json!({ "user": "admin" })).await.unwrap();
    api.apply(&[explicit(true)]).await;
    assert!(administers(api).await && administers(&api.with(&admin)).await);
}
