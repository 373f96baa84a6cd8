//! `import openapi` with public documents, as a binary of its own. `cargo test-gate` runs it.

#![allow(clippy::disallowed_methods, reason = "tests are the edge of their program")]
#![allow(clippy::unwrap_used, reason = "a test that can't go on may stop; clippy.toml exempts only the test functions")]

#[allow(dead_code, reason = "the tests of `main.rs` use the rest")]
mod imported;
#[allow(dead_code, reason = "the tests of `main.rs` use the rest")]
mod server;
#[path = "../../../.ci/skip.rs"]
mod skip;

use std::fs;

use octelium_openapi::Document;

use crate::{
    imported::import_in,
    server::{Server, log_in},
};

#[test]
fn readmes_examples_of_swagger_2_are_imported() {
    let Some(root) = skip::tool("openapi/node_modules/@readme/oas-examples/2.0") else { return };
    let files: Vec<_> = ["json", "yaml"].iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap()).collect();
    assert!(files.len() >= 7);
    for path in files.into_iter().map(|entry| entry.unwrap().path().display().to_string()) {
        let imported = import_in(&root, &[&path, "--upstream", "http://127.0.0.1:9"]).unwrap();
        let document = Document::read(&imported.text).unwrap();
        assert!(document.warnings().is_empty() && !document.operations().is_empty(), "{path}: {}", imported.err);
        (0..document.operations().len())
            .for_each(|index| assert!(document.reference(index).is_example_valid, "{path}: {index}"));
    }
}

#[test]
fn githubs_description_fits_a_config_and_applies() {
    let Some(root) = skip::tool("openapi/node_modules/@octokit/openapi/generated") else { return };
    let imported = import_in(&root, &["api.github.com.json"]).unwrap();
    assert!(
        imported.err.contains("a Config holds 3 MiB") && !imported.err.contains("descriptions"),
        "{}",
        imported.err
    );
    assert_eq!(Document::read(&imported.text).unwrap().operations().len(), 1234);
    let server = Server::start();
    log_in(&server);
    let run = server.run_with(&["apply", "-"], &[], imported.out.as_bytes());
    assert_eq!(run.code, 0, "{}", run.err);
}
