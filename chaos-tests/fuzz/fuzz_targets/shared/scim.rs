//! What must hold of SCIM's filters, paths and operations, whatever the input.

use octelium_api::core::user::status::{Provision, provision::Group};
use octelium_control::scim::{
    filter::{self, Path, Test},
    patch::{self, Operation},
    person,
};
use serde_json::json;

/// Longer texts may outgrow the parser's limit when they are written with escapes.
const REWRITTEN_BYTES_MAX: usize = 400;

pub fn all(bytes: &[u8]) {
    if let Some(text) = str::from_utf8(bytes).ok().filter(|text| text.len() <= REWRITTEN_BYTES_MAX) {
        is_read_as_written(text);
        is_only_a_value(text);
    }
    [patch::of_patch(bytes), patch::of_resource(bytes)].iter().flatten().for_each(|all| keeps_a_person_valid(all));
}

fn written(path: &Path) -> String {
    let tests: Vec<_> = path.tests.iter().map(|test| format!("{} eq {}", test.sub, json!(test.value))).collect();
    let tests = if tests.is_empty() { String::new() } else { format!("[{}]", tests.join(" and ")) };
    format!("{}{tests}{}{}", path.attribute, if path.sub.is_empty() { "" } else { "." }, path.sub)
}

fn is_read_as_written(text: &str) {
    if let Some(path) = filter::path(text).ok().filter(|path| !path.attribute.contains(':')) {
        assert_eq!(filter::path(&written(&path)).ok(), Some(path));
    }
    if let Ok(comparisons) = filter::parse(text) {
        assert!(!comparisons.is_empty());
        assert!(comparisons.iter().all(|one| !one.holds(&json!({}))), "a filter that everybody passes");
    }
}

/// Whatever a name holds, it can't end its comparison or add another.
fn is_only_a_value(text: &str) {
    let read = filter::parse(&format!("userName eq {}", json!(text))).expect("any text can be compared");
    assert_eq!(read.len(), 1);
    assert_eq!(read[0].tests, [Test { sub: String::new(), value: text.to_owned() }]);
    assert!(read[0].holds(&json!({ "userName": text })) && !read[0].holds(&json!({ "userName": format!("{text}x") })));
}

fn keeps_a_person_valid(operations: &[Operation]) {
    let before = Provision {
        identity_provider: "company".to_owned(),
        user_name: "ann".to_owned(),
        groups: vec![Group::default()],
        is_deactivated: true,
        ..Provision::default()
    };
    let Ok(after) = person::apply(before.clone(), operations) else { return };
    assert_eq!((&after.identity_provider, &after.groups), (&before.identity_provider, &before.groups));
    assert!(!after.user_name.is_empty() && !after.is_deleted && after.emails.len() <= person::EMAILS_MAX);
    assert!(after.emails.iter().filter(|email| email.primary()).count() <= 1);
    let says_true = |operation: &Operation| operation.value.to_string().to_ascii_lowercase().contains("true");
    assert!(after.is_deactivated || operations.iter().any(|one| one.path.attribute == "active" && says_true(one)));
    // Okta sends back what it has read.
    let shown = patch::of_resource(person::show(&after).to_string().as_bytes()).expect("it is an object");
    let again = person::apply(after.clone(), &shown).expect("what is shown is valid");
    assert_eq!(Provision { emails: after.emails.clone(), ..again }, after);
}
