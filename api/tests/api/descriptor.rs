//! Which methods only read.

use std::{collections::BTreeSet, path::Path};

use octelium_api::descriptor::{is_read, method_paths};

/// Each method, a line: `reads` or `changes`, and its path. `UPDATE=1` writes it.
const METHODS: &str = "tests/cases/methods.txt";

#[test]
fn each_method_says_whether_it_only_reads() {
    let line = |path: String| format!("{} {path}", if is_read(&path) { "reads" } else { "changes" });
    let present: BTreeSet<String> = method_paths().map(line).collect();
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(METHODS);
    if std::env::var_os("UPDATE").is_some() {
        let lines: Vec<_> = present.into_iter().collect();
        return std::fs::write(file, lines.join("\n") + "\n").unwrap();
    }
    let text = std::fs::read_to_string(file).unwrap();
    let listed: BTreeSet<String> = text.lines().map(str::to_owned).collect();
    if let Some(line) = present.difference(&listed).next() {
        panic!(
            "`{line}` is not in {METHODS}. A method that changes nothing needs `option idempotency_level = NO_SIDE_EFFECTS;` in its \
             .proto file. If the line is right, write it there with UPDATE=1"
        );
    }
    assert_eq!(listed.difference(&present).collect::<Vec<_>>(), Vec::<&String>::new(), "these methods are gone");
}

#[test]
fn an_unknown_method_counts_as_a_change() {
    assert!(is_read("/octelium.control.v1.ControlService/GetCluster"));
    for path in
        ["", "/", "GetCluster", "/octelium.control.v1.ControlService/GetNothing", "/grpc.health.v1.Health/Check"]
    {
        assert!(!is_read(path), "{path}");
    }
}
