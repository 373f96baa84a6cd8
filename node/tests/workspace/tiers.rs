//! Some tier runs every test. Cargo silently leaves out a target with `test = false`, unless a command names it.

use std::{collections::BTreeSet, fs, path::Path};

use serde_json::Value;

use crate::{packages, read};

/// The name and command of each alias that runs tests.
fn aliases(config: &str) -> impl Iterator<Item = (&str, &str)> {
    let settings = config.lines().filter_map(|line| line.split_once(" = "));
    settings.map(|(name, value)| (name, value.trim_matches('"'))).filter(|(_, command)| command.starts_with("test "))
}

fn targets(package: &Value) -> impl Iterator<Item = &Value> {
    package["targets"].as_array().unwrap().iter()
}

fn source(target: &Value) -> &Path {
    Path::new(target["src_path"].as_str().unwrap())
}

/// Whether this file, or one below this folder, has a test.
fn has_tests(path: &Path) -> bool {
    if path.is_dir() {
        return fs::read_dir(path).unwrap().any(|entry| has_tests(&entry.unwrap().path()));
    }
    let is_test = |line: &str| ["#[test]", "#[tokio::test"].iter().any(|start| line.trim_start().starts_with(start));
    path.extension() == Some("rs".as_ref()) && fs::read_to_string(path).unwrap().lines().any(is_test)
}

#[test]
fn every_test_binary_is_in_a_tier() {
    let config = read(".cargo/config.toml");
    let named: BTreeSet<_> = aliases(&config)
        .flat_map(|(_, command)| command.split(" --test ").skip(1))
        .filter_map(|rest| rest.split(' ').next())
        .collect();
    for target in packages().iter().flat_map(targets).filter(|target| target["kind"][0] == "test") {
        let (is_quick, is_named) = (target["test"] == true, named.contains(target["name"].as_str().unwrap()));
        let path = source(target).display();
        assert!(is_quick || is_named, "no tier runs {path}: give it one of the names {named:?}");
        assert!(!is_quick || !is_named, "two tiers run {path}: set `test = false`");
    }
}

#[test]
fn ci_runs_every_tier() {
    let (config, script) = (read(".cargo/config.toml"), read(".ci/run"));
    for (name, _) in aliases(&config) {
        let is_run = script.lines().any(|line| !line.trim_start().starts_with('#') && line.contains(name));
        assert!(is_run, ".ci/run doesn't run `cargo {name}`");
    }
}

#[test]
fn a_library_or_program_that_is_not_tested_has_no_tests() {
    for package in packages() {
        let library = targets(&package).find(|target| target["kind"][0] == "lib");
        for target in targets(&package).filter(|target| target["test"] == false) {
            let (file, folder) = (source(target), source(target).parent().unwrap());
            let path = match target["kind"][0].as_str().unwrap() {
                // The other files there are the library's.
                "bin" if library.is_some_and(|library| source(library).parent() == Some(folder)) => file,
                "bin" | "lib" => folder,
                _ => continue,
            };
            assert!(!has_tests(path), "no tier runs the tests in {}, which has `test = false`", path.display());
        }
    }
}
