//! Empty input, and dot files in a directory.

use std::fs;

use octelium_api::Kind;

use crate::{SERVICE, log_in, manifest, server::Server};

const GROUP: &str = "kind: Group\nmetadata: {name: staff}\nspec: {}\n";

fn start() -> Server {
    let server = Server::start();
    log_in(&server);
    fs::create_dir_all(server.home().join("repo/.hidden")).unwrap();
    server
}

#[test]
fn empty_input_fails_unless_it_is_allowed() {
    let server = start();
    manifest(&server, "empty.yaml", "");
    manifest(&server, "comments.yaml", "# later\n---\n");
    for (path, name) in
        [("empty.yaml", "empty.yaml"), ("comments.yaml", "comments.yaml"), ("repo", "repo"), ("-", "stdin")]
    {
        let run = server.run(&["apply", path]);
        assert_eq!((run.code, run.out.as_str()), (1, ""), "{path}");
        assert!(run.err.contains(&format!("warning: {name} contains no manifests")), "{}", run.err);
        let run = server.run(&["apply", path, "--allow-empty"]);
        assert_eq!((run.code, run.out.as_str()), (0, "no changes\n"), "{path}: {}", run.err);
    }
}

#[test]
fn an_empty_pipe_beside_a_file_prunes_nothing() {
    let server = start();
    manifest(&server, "api.yaml", SERVICE);
    let arguments = ["apply", "-f", "api.yaml", "-f", "-", "--owner", "web", "--prune", "--yes"];
    assert_eq!(server.run_with(&arguments, &[], GROUP.as_bytes()).code, 0);
    assert_eq!(server.run(&arguments).code, 1);
    assert!(server.object(Kind::Group, "staff").is_some());
}

#[test]
fn dot_files_are_skipped_and_named() {
    let server = start();
    manifest(&server, "repo/api.yaml", SERVICE);
    manifest(&server, "repo/.gitlab-ci.yml", "stages: [test]\n");
    manifest(&server, "repo/.gitignore", "target\n");
    manifest(&server, "repo/.hidden/group.yaml", GROUP);
    let run = server.run(&["apply", "repo"]);
    assert_eq!(run.out, "Service api.default created\n1 created\n", "{}", run.err);
    assert!(run.err.contains("start with a dot: repo/.gitlab-ci.yml, repo/.hidden;"), "{}", run.err);
    assert_eq!(server.run(&["apply", "-f", "repo/.hidden"]).out, "Group staff created\n1 created\n");
}

#[test]
fn prune_reads_dot_files_and_keeps_their_resources() {
    let server = start();
    manifest(&server, "repo/api.yaml", SERVICE);
    manifest(&server, "repo/.hidden/group.yaml", GROUP);
    let arguments = ["apply", "repo", "--owner", "web", "--prune", "--yes"];
    assert!(server.run(&arguments).out.ends_with("2 created\n"));
    assert!(server.run(&arguments).out.ends_with("no changes (2 unchanged)\n"));
}
