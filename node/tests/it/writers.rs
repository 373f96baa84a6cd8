//! The record of who wrote each field. `book/pages/changing.sh` follows people at the console and at a terminal.

use octelium_api::{control::ApplyRequest, fields::MEANS};
use serde_json::{Map, json};

use crate::{
    fixtures::replay,
    support::{
        api::{Api, deletion},
        cluster::Cluster,
        manifest,
    },
};

/// Applies a text with `means`, and from `file` unless that is empty. Returns what it removes of other writers.
async fn write(api: &Api, means: &str, file: &str, text: &str) -> Vec<String> {
    let (changes, files) = (manifest::read(text).unwrap(), vec![file.to_owned()]);
    let mut request = tonic::Request::new(ApplyRequest { changes, files, ..ApplyRequest::default() });
    request.metadata_mut().insert(MEANS, means.parse().unwrap());
    let removals = api.control().apply(request).await.unwrap().into_inner().results.remove(0).removals;
    let told = removals.iter().map(|removal| {
        assert_eq!(removal.written_at.is_some(), !removal.author.is_empty());
        let paths = removal.paths.join(" ").replace("spec.attrs.", "");
        format!("{paths}: {} {} {}", removal.author, removal.means, removal.file).trim_end().to_owned()
    });
    told.collect()
}

/// A Group with an attribute for each letter.
fn group(letters: &str) -> String {
    let attrs: Map<_, _> = letters.chars().map(|letter| (letter.to_string(), json!(1))).collect();
    json!({ "kind": "Group", "metadata": { "name": "staff" }, "spec": { "attrs": attrs } }).to_string()
}

#[tokio::test]
async fn a_manifest_is_told_what_it_removes_of_others_only() {
    let cluster = Cluster::start().await;
    let root = &cluster.api;
    let rights = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let ann = &root.with(&root.caller_of("ann", rights).await);
    let state = || cluster.node.control.watch().borrow().clone();
    let records = || state().keys_with("history/writers/Group/").map(|(_, sealed)| sealed.to_vec()).collect::<Vec<_>>();
    for (api, means, file, letters, removed) in [
        (root, "apply", "git/a.yaml", "abcdefg", &[][..]),
        (root, "apply", "git/a.yaml", "abcdef", &[]),
        (ann, "set", "", "abcdefx", &[]),
        (root, "edit", "", "abcdefxy", &[]),
        (ann, "set", "", "abcdefxyz", &[]),
        (root, "apply", "git/a.yaml", "abcde", &["y: root edit", "x z: ann set"]),
        (root, "apply", "git/b.yaml", "abcd", &["e: root apply git/a.yaml"]),
        (ann, "apply", "git/b.yaml", "abc", &["d: root apply b.yaml"]),
        (ann, "apply", "-", "ab", &["c: ann apply git/b.yaml"]),
        (ann, "apply", "-", "a", &["b: ann apply -"]),
    ] {
        assert_eq!(write(api, means, file, &group(letters)).await, removed, "{letters}");
    }
    let before = records();
    write(root, "apply", "c.yaml", &group("a")).await;
    assert!(before.len() == 1 && records() == before, "an unchanged manifest writes nothing");

    // The oldest of too many writers become unknown, and never the next manifest's own.
    for end in 2..=17 {
        write(root, &format!("tool-{end}"), "", &group(&"abcdefghijklmnopq"[..end])).await;
    }
    let removed = write(root, "apply", "c.yaml", &group("defghijklmnopq")).await;
    assert_eq!(removed, ["a b:", "c: root tool-3"]);

    root.core().delete_group(deletion("staff")).await.unwrap();
    let orphan = "history/writers/Group/deleted-by-an-older-node";
    cluster.node.control.keep_keys(&[(orphan, vec![0].into())]).await.unwrap();
    assert!(state().key_names("history/writers/Group/").all(|name| name == orphan));
    cluster.node.control.sweep().await.unwrap();
    assert!(records().is_empty() && state().key_names("history/writers/User/").next().is_some());
}

#[tokio::test]
async fn what_an_older_release_stored_is_anothers_until_a_manifest_replaces_it() {
    let (node, _directory) = replay::start("format-1", "octelium.localhost").await;
    let api = Api::anonymous(node.addresses[1].address, &node.ca_file, "octelium-api.octelium.localhost");
    let api = api.log_in(&node.control.rescue("a test", false).await.unwrap().token).await;
    let service = |more: &str| {
        let spec = "{mode: HTTP, config: {upstream: {url: 'http://127.0.0.1:9'}}}";
        format!("kind: Service\nmetadata: {{name: api.shop{more}}}\nspec: {spec}\n")
    };
    let removed = write(&api, "apply", "a.yaml", &service(", tags: [new]")).await;
    assert!(removed.len() == 1 && removed[0].contains("spec.isPublic") && removed[0].ends_with(':'), "{removed:?}");
    assert!(write(&api, "apply", "a.yaml", &service("")).await.is_empty());
    assert!(node.control.watch().borrow().level() < octelium_api::level::Level::SHORT_FORMS);
    drop(api);
    node.stop().await.unwrap();
}
