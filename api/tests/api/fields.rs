//! Single fields: changing them, and naming those that a manifest removes.

use octelium_api::{
    Kind, Object,
    fields::Fields,
    manifest::{
        self, Limits,
        assignment::{self, Assignment},
    },
};
use proptest::{prelude::*, sample::select, test_runner::RngSeed};

fn resource(kind: &str, spec: &str) -> Object {
    let text = format!("kind: {kind}\nmetadata: {{name: default}}\nspec: {{{spec}}}\n");
    manifest::parse("", &text, &Limits::default()).expect(spec).remove(0).object
}

fn changed(object: &Object, text: &str) -> Result<Object, assignment::Error> {
    let kind = object.kind();
    let assignment = match text.strip_prefix("unset ") {
        Some(path) => Assignment::unset(kind, path),
        None => Assignment::parse(kind, text),
    };
    Ok(kind.decode(&assignment::apply(kind, &object.encode(), &[assignment?])?).expect(text))
}

fn rows(table: &str) -> impl Iterator<Item = [&str; 4]> {
    let lines = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split('|').map(str::trim).collect::<Vec<_>>().try_into().expect(line))
}

#[test]
fn an_assignment_changes_its_field_or_says_why_not() {
    for [kind, spec, text, expected] in rows(include_str!("../cases/assignments.txt")) {
        match (changed(&resource(kind, spec), text), expected.strip_prefix("! ")) {
            (Ok(found), None) => assert_eq!(found, resource(kind, expected), "{text}"),
            (Err(error), Some(message)) => assert!(error.to_string().contains(message), "{text}: {error}"),
            (found, _) => panic!("{text}: {found:?}"),
        }
    }
}

#[test]
fn fields_of_a_newer_version_stay() {
    // A second `spec`, which is merged into the first, with the text `new` in field 1000.
    let newer = [&resource("User", "groups: [a]").encode()[..], b"\x22\x06\xc2\x3e\x03new"].concat();
    let added = Assignment::parse(Kind::User, "groups+=b").unwrap();
    let bytes = assignment::apply(Kind::User, &newer, &[added]).unwrap();
    assert_eq!(Kind::User.decode(&bytes).unwrap(), resource("User", "groups: [a, b]"));
    assert!(Kind::User.decode_strictly(&bytes).unwrap_err().contains("spec: field number 1000"));
}

#[test]
fn only_what_is_gone_counts_as_removed() {
    let table = "\
User | groups: [a, b, c], email: a@x.io | groups: [c, a], email: b@x.io | spec.groups[b]
User | groups: [a, b], isDisabled: true | | spec.groups[a] spec.groups[b] spec.isDisabled
User | | groups: [a] |
Service | allow: {} | | spec.allow
Service | routes: [{path: /a, upstream: x}, {path: /b, upstream: y}] | routes: [{path: /b}] | spec.routes[/a] spec.routes[/b].upstream
Policy | rules: [{effect: DENY}, {effect: ALLOW}] | rules: [{effect: ALLOW}] | spec.rules[0]
Policy | rules: [{name: a}, {name: a}] | rules: [{name: a}] | spec.rules[a]
ClusterConfig | authentication: {personalKeyDuration: 90d} | authentication: {personalKeyDuration: 1h} |";
    for [kind, before, after, expected] in rows(table) {
        let [old, new] = [before, after].map(|spec| Fields::of(&resource(kind, spec)));
        let mut paths = old.removed_in(&new, &|_| 0).remove(&0).unwrap_or_default().paths;
        paths.sort();
        assert_eq!(paths.join(" "), expected, "{before}");
    }
}

const PATHS: [&str; 10] = [
    "routes",
    "routes[/a]",
    "allow",
    "allow.groups",
    "attrs",
    "attrs.a",
    "config.http",
    "upstream",
    "metadata.labels",
    "",
];
const STEPS: [&str; 10] = ["", "", "", ".a", "[0]", ".upstream", "[", "]", ".", "[é=]"];
const VALUES: [&str; 10] = ["a", "1", "{}", "[a, b]", "{path: /b}", "null", "*x", "[", "a\n---\nb", "#"];

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, rng_seed: RngSeed::Fixed(77), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_assignment_leaves_other_fields_and_can_be_repeated(
        path in select(&PATHS[..]),
        step in select(&STEPS[..]),
        operator in select(vec!["=", "+=", "-="]),
        value in select(&VALUES[..]),
    ) {
        let before = resource("Service", "port: 81, routes: [{path: /a}], allow: {groups: [a]}, attrs: {a: [1]}");
        let text = [path, step, operator, value].concat();
        if let Ok(once) = changed(&before, &text) {
            let document = manifest::to_json(&once);
            prop_assert_eq!(document["spec"]["port"].as_u64(), Some(81));
            prop_assert!(changed(&once, &text).ok().is_none_or(|twice| twice == once));
        }
    }
}
