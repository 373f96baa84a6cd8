//! Validates manifests and tests without a server.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::SystemTime,
};

use anyhow::ensure;
use octelium_api::{
    Kind, Object,
    control::PolicyTest,
    manifest::Document,
    name,
    validate::{self, policy_test::REQUESTS_MAX},
};

/// All violations in the documents, and resources that are described twice.
pub fn errors(documents: &[Document], now: SystemTime) -> Vec<String> {
    let mut errors = Vec::new();
    let mut known = BTreeMap::new();
    for document in documents {
        errors.extend(
            violations(&document.object, now).map(|violation| document.located(&violation.path, &violation.message)),
        );
        let (kind, name) = (document.object.kind(), document.object.name());
        match known.entry((kind, if kind == Kind::Service { name::canonical_service(name) } else { name.to_owned() })) {
            Entry::Vacant(free) => {
                free.insert(document);
            }
            Entry::Occupied(taken) => {
                let text = format!("{kind} `{}` is already described at {}", taken.key().1, taken.get().at);
                errors.push(document.located("metadata.name", &text));
            }
        }
    }
    errors
}

/// All violations in the tests, and names that are used twice.
pub fn test_errors(tests: &[Document<PolicyTest>]) -> Vec<String> {
    let mut errors = Vec::new();
    let mut known = BTreeMap::new();
    for test in tests {
        let violations = validate::policy_test::check(&test.object);
        errors.extend(violations.iter().map(|violation| test.located(&violation.path, &violation.message)));
        let name = test.object.name();
        if let Some(first) = known.insert(name, &test.at).filter(|_| !name.is_empty()) {
            errors.push(test.located("metadata.name", &format!("PolicyTest `{name}` is already given at {first}")));
        }
    }
    errors
}

/// Checks that there is something to run, and not too much.
///
/// # Errors
/// If not. A run without tests would pass whatever the policies say.
pub fn has_tests(tests: &[Document<PolicyTest>]) -> anyhow::Result<()> {
    let requests: usize = tests.iter().map(|test| test.object.expectations().count()).sum();
    ensure!(requests > 0, "there is no PolicyTest in these files; `octeliumctl explain policytest` describes one");
    ensure!(requests <= REQUESTS_MAX, "{requests} requests are too many for one run: the limit is {REQUESTS_MAX}");
    Ok(())
}

/// The violations in a single resource.
///
/// Missing data of a Secret or Config isn't one: the stored data is kept then, and only the server knows whether there is any.
pub fn violations(object: &Object, now: SystemTime) -> impl Iterator<Item = validate::Violation> {
    let keeps_data = match object {
        Object::Secret(secret) => secret.data.is_none(),
        Object::Config(config) => config.data.is_none(),
        _ => false,
    };
    let found = validate::check(object, now).into_iter().chain(validate::unsupported(object));
    found.filter(move |violation| !(keeps_data && violation.path == "data"))
}

#[cfg(test)]
mod tests {
    use octelium_api::manifest::{Limits, parse};

    use super::*;

    fn documents(source: &str, text: &str) -> Vec<Document> {
        parse(source, text, &Limits::default()).unwrap()
    }

    #[test]
    fn one_resource_is_described_once() {
        let mut all = documents("a.yaml", "kind: Namespace\nmetadata: {name: prod}\nspec: {}\n");
        assert_eq!(errors(&all, SystemTime::UNIX_EPOCH), Vec::<String>::new());
        all.extend(documents("b.yaml", "kind: Namespace\nmetadata: {name: prod}\nspec: {}\n"));
        let errors = errors(&all, SystemTime::UNIX_EPOCH);
        assert_eq!(errors.len(), 1, "{errors:?}");
        assert!(errors[0].starts_with("b.yaml:2:"), "{errors:?}");
        assert!(errors[0].contains("already described at a.yaml:1:1"), "{errors:?}");
    }

    #[test]
    fn stored_data_may_be_kept() {
        let secret =
            |data: &str| documents("a.yaml", &format!("kind: Secret\nmetadata: {{name: key}}\nspec: {{}}\n{data}"));
        assert_eq!(errors(&secret(""), SystemTime::UNIX_EPOCH), Vec::<String>::new());
        assert_eq!(errors(&secret("data: {value: x}\n"), SystemTime::UNIX_EPOCH), Vec::<String>::new());
        assert_eq!(errors(&secret("data: {value: ''}\n"), SystemTime::UNIX_EPOCH).len(), 1);
    }
}
