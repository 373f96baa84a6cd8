//! Documents that others have published. `.ci/tools/openapi` installs them.

use std::{fs, path::Path};

use octelium_openapi::{Document, Part, Position, Schema, resolve, walk};
use serde_json::Value;

use crate::{gateway::admit, skip};

/// Uses all of a document. Returns the operations that have no valid example, or aren't tools.
fn exercise(document: &Document, checks_schemas: impl Fn(usize) -> bool) -> Vec<String> {
    let mut exceptions = Vec::new();
    for (index, operation) in document.operations().iter().enumerate() {
        let reference = document.reference(index);
        let admitted = admit(document, &reference.example);
        assert_eq!(admitted == Ok(index), reference.is_example_valid, "{}: {admitted:?}", operation.id);
        exceptions.extend(
            (admitted != Ok(index))
                .then(|| format!("no example of {} {}: {admitted:?}", operation.method, operation.path)),
        );
    }
    for tool in document.tools().all.iter().filter(|tool| checks_schemas(tool.operation)) {
        // This finds what isn't JSON Schema 2020-12, and dangling references.
        let schema = &serde_json::from_str::<Value>(&tool.definition).unwrap()["inputSchema"];
        exceptions
            .extend(Schema::of(&schema.to_string()).err().map(|error| format!("the schema of {}: {error}", tool.name)));
    }
    let left_out = document.tools().left_out.iter();
    exceptions.extend(left_out.map(|(id, why)| format!("no tool {id}: {why}")));

    let mut published = document.published("https://example.com", &|index| index % 2 == 0);
    let again = Document::read(&published.to_string()).unwrap();
    let ids = |document: &Document, step| {
        document.operations().iter().step_by(step).map(|it| it.id.clone()).collect::<Vec<_>>()
    };
    assert_eq!(ids(&again, 1), ids(document, 2));
    let mut references = Vec::new();
    walk(&mut published, Position::One(Part::Root), &mut |object, _| references.extend(object.get("$ref").cloned()));
    references.iter().filter_map(Value::as_str).for_each(|it| assert!(resolve(&published, it).is_some(), "{it}"));
    exceptions
}

fn files(folder: &Path, found: &mut Vec<std::path::PathBuf>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() { files(&path, found) } else { found.push(path) }
    }
}

#[test]
fn the_examples_of_readme_load_and_pass_their_own_checks() {
    let Some(root) = skip::tool("openapi/node_modules/@readme/oas-examples") else { return };
    let (mut paths, mut exceptions, mut counts) = (Vec::new(), Vec::new(), [0, 0]);
    ["3.0", "3.1"].iter().for_each(|version| files(&root.join(version), &mut paths));
    paths.sort();
    for path in paths.iter().filter(|path| path.extension().is_some_and(|extension| extension != "md")) {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        let document =
            Document::read(&fs::read_to_string(path).unwrap()).unwrap_or_else(|error| panic!("{name}: {error}"));
        // The YAML files have the same documents.
        if name.ends_with(".json") {
            exceptions.extend(exercise(&document, |_| true).into_iter().map(|line| format!("{name}: {line}\n")));
        }
        counts[usize::from(name.ends_with(".yaml"))] += 1;
    }
    assert_eq!(counts, [63, 52]);
    let expected =
        include_str!("../documents/exceptions.txt").split_inclusive('\n').filter(|line| !line.starts_with('#'));
    assert!(expected.eq(&exceptions), "{}", exceptions.concat());
}

#[test]
fn the_description_of_github_loads_whole() {
    let Some(path) = skip::tool("openapi/node_modules/@octokit/openapi/generated/api.github.com.json") else { return };
    let document = Document::read(&fs::read_to_string(path).unwrap()).unwrap();
    assert_eq!((document.operations().len(), document.tools().all.len()), (1234, 1234));
    let exceptions = exercise(&document, |index| document.operations()[index].method != http::Method::GET);
    assert!(exceptions.is_empty() && document.warnings().len() == 1, "{exceptions:#?} {:#?}", document.warnings());
}
