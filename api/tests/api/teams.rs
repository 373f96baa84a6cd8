//! Every field that a team's resource can have is classified, so that no new one reaches outside a team unnoticed.

use std::collections::BTreeSet;

use octelium_api::{
    team::{
        self,
        fields::{Class, class},
    },
    validate::not_served,
};
use prost_reflect::{Kind as Type, MessageDescriptor};

fn walk(message: &MessageDescriptor, visited: &mut BTreeSet<String>, unclassified: &mut Vec<String>) {
    if !message.full_name().starts_with("octelium.api.main.core.") || message.is_map_entry() {
        return;
    }
    for field in message.fields().filter(|field| not_served(field).is_none()) {
        if !visited.insert(field.full_name().replace("octelium.api.main.core.v1.", "")) {
            continue;
        }
        match (class(&field), field.kind()) {
            (None, _) => unclassified.push(field.full_name().to_owned()),
            (Some(Class::Safe | Class::Checked), Type::Message(inner)) => walk(&inner, visited, unclassified),
            _ => {}
        }
    }
}

#[test]
fn every_field_is_safe_checked_or_for_administrators() {
    let (mut visited, mut unclassified) = (BTreeSet::new(), Vec::new());
    for kind in team::KINDS.into_iter().chain(team::KINDS_OF_USERS) {
        let resource = kind.descriptor();
        for field in ["spec", "data"].into_iter().filter_map(|name| resource.get_field_by_name(name)) {
            walk(field.kind().as_message().unwrap(), &mut visited, &mut unclassified);
        }
    }
    assert_eq!(unclassified, [""; 0], "add these to api/src/team/fields.txt");
    for (message, words) in include_str!("../../src/team/fields.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(": "))
    {
        for field in words.split(' ').map(|word| format!("{message}.{}", word.trim_start_matches(['?', '!']))) {
            assert!(visited.contains(&field), "no team's resource can have {field}");
        }
    }
}
