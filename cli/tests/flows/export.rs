//! `export`, and that `apply` takes it back.

use std::fs;

use octelium_api::{core, meta};

use crate::{SERVICE, log_in, manifest, named, server::Server};

fn start() -> Server {
    let server = Server::start();
    log_in(&server);
    let more = "kind: User\nmetadata:\n  name: ann\n  labels: {team: red}\nspec:\n  type: HUMAN\n";
    let path = manifest(&server, "all.yaml", &format!("{SERVICE}---\n{more}"));
    assert_eq!(server.run(&["apply", &path]).code, 0);
    assert_eq!(server.run(&["create", "secret", "key", "--value", "hunter2"]).code, 0);
    assert_eq!(server.run(&["create", "config", "settings", "--value", "swordfish"]).code, 0);
    let metadata = meta::Metadata { is_system: true, ..named("octelium") };
    server.put(core::Group { metadata: Some(metadata), spec: Some(Default::default()), ..Default::default() }.into());
    server
}

#[test]
fn an_export_applied_changes_nothing() {
    let server = start();
    let run = server.run(&["export"]);
    assert_eq!((run.code, run.err.as_str()), (0, ""));
    for absent in ["hunter2", "swordfish", "uid:", "resourceVersion", "status:", "name: octelium"] {
        assert!(!run.out.contains(absent), "{absent}: {}", run.out);
    }
    assert!(run.out.starts_with("# Its data is not exported."), "{}", run.out);
    let kinds: Vec<_> = run.out.lines().filter_map(|line| line.strip_prefix("kind: ")).collect();
    assert_eq!(kinds, ["Secret", "Config", "User", "Service", "ClusterConfig"]);
    let path = manifest(&server, "export.yaml", &run.out);
    let run = server.run(&["apply", &path]);
    assert!(run.out.ends_with("no changes (5 unchanged)\n"), "{}{}", run.out, run.err);
    assert_eq!(server.secret("key"), b"hunter2");
}

#[test]
fn files_are_written_once() {
    let server = start();
    let file = server.home().join("one.yaml").display().to_string();
    let run = server.run(&["export", "user", "svc", "-o", &file]);
    assert_eq!(run.out, format!("2 resources written to {file}\n"), "{}", run.err);
    let run = server.run(&["export", "user", "-o", &file]);
    assert_eq!((run.code, run.err.contains("--force")), (1, true), "{}", run.err);
    assert_eq!(server.run(&["export", "user", "-o", &file, "--force"]).code, 0);
    assert!(!fs::read_to_string(&file).unwrap().contains("kind: Service"));

    let directory = server.home().join("all");
    let run = server.run(&["export", "--include-system", "-o", &format!("{}/", directory.display())]);
    assert_eq!(run.code, 0, "{}", run.err);
    let mut names: Vec<_> =
        fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    let expected = ["clusterconfig", "config", "group", "secret", "service", "user"];
    assert_eq!(names, expected.map(|name| format!("{name}.yaml")));
    let directory = directory.display().to_string();
    let run = server.run(&["apply", &directory]);
    assert!(run.out.ends_with("no changes (6 unchanged)\n"), "{}{}", run.out, run.err);

    assert_eq!(server.run(&["delete", "svc", "api"]).code, 0);
    let run = server.run(&["export", "user", "group", "svc", "-o", &directory, "--force"]);
    assert_eq!(run.code, 0, "{}", run.err);
    for kind in ["group", "service"] {
        assert!(run.err.contains(&format!("warning: {directory}/{kind}.yaml was not overwritten")), "{}", run.err);
    }
    assert_eq!(run.err.lines().count(), 2, "{}", run.err);
}

#[test]
fn yaml_and_json_are_formats_that_apply_reads() {
    let server = start();
    assert_eq!(server.run(&["export", "-o", "yaml"]).out, server.run(&["export"]).out);
    let json = server.run(&["export", "-o", "json"]).out;
    let value: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!((value["kind"].as_str(), value["items"].as_array().unwrap().len()), (Some("List"), 5));
    assert!(!json.contains("hunter2") && !json.contains("resourceVersion"), "{json}");
    assert!(!server.home().join("yaml").exists() && !server.home().join("json").exists());
    let run = server.run_with(&["apply", "-f", "-"], &[], json.as_bytes());
    assert!(run.out.ends_with("no changes (5 unchanged)\n"), "{run:?}");

    let line = 1 + json.lines().position(|line| line.contains("\"port\"")).unwrap();
    let run = server.run_with(&["apply", "-f", "-"], &[], json.replace("\"port\"", "\"prot\"").as_bytes());
    assert!(run.err.contains(&format!("stdin:{line}:")), "{run:?}");
}

#[test]
fn a_path_that_is_named_like_a_format_is_a_directory() {
    let server = start();
    assert_eq!(server.run(&["export", "-o", "./yaml"]).code, 0);
    assert!(server.home().join("yaml/service.yaml").exists());
    let run = server.run(&["export", "-o", "yaml"]);
    assert!(run.out.contains("kind: Service") && run.err.contains("-o ./yaml"), "{run:?}");
}

#[test]
fn nothing_to_export_is_an_empty_text() {
    let server = Server::start();
    log_in(&server);
    let run = server.run(&["export", "user"]);
    assert_eq!((run.code, run.out.as_str()), (0, ""), "{}", run.err);
    let credential = core::Credential {
        metadata: Some(named("old")),
        spec: Some(core::credential::Spec {
            r#type: core::credential::spec::Type::AuthToken.into(),
            user: "ann".into(),
            expires_at: Some(prost_types::Timestamp { seconds: 1_000, nanos: 0 }),
            ..Default::default()
        }),
        ..Default::default()
    };
    server.put(credential.into());
    let run = server.run(&["export", "cred"]);
    assert_eq!((run.code, run.out.as_str()), (0, ""));
    assert!(run.err.contains("warning: Credential old is skipped"), "{}", run.err);
}

#[test]
fn what_kubernetes_owns_is_neither_exported_nor_pruned() {
    let server = start();
    let metadata = meta::Metadata {
        labels: [("team".to_owned(), "red".to_owned())].into(),
        system_labels: [(octelium_api::kubernetes::OWNER.to_owned(), "gateway/from-git".to_owned())].into(),
        ..named("from-git")
    };
    server.put(core::Group { metadata: Some(metadata), spec: Some(Default::default()), ..Default::default() }.into());
    let run = server.run(&["export"]);
    assert!(!run.out.contains("from-git") && run.err.contains("--include-kubernetes"), "{}{}", run.out, run.err);
    assert!(server.run(&["export", "--include-kubernetes"]).out.contains("name: from-git"));

    let path = manifest(&server, "group.yaml", "kind: Group\nmetadata: {name: other}\nspec: {}\n");
    let run = server.run(&["apply", &path, "--prune", "-l", "team=red", "--yes"]);
    assert!(run.out.ends_with("1 created\n"), "{}{}", run.out, run.err);
}
