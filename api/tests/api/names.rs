//! Every text that a manifest can have is classified, so that no new name outlives its resource unnoticed.

use std::collections::BTreeMap;

use octelium_api::{
    Kind, grants, manifest,
    name::Derived,
    validate::{self, OnDelete, TextClass, not_served, text_class},
};
use prost_reflect::{FieldDescriptor, Kind as Type, MessageDescriptor};
use serde_json::json;

fn walk(message: &MessageDescriptor, fields: &mut BTreeMap<String, FieldDescriptor>) {
    for field in message.fields().filter(|field| !message.is_map_entry() && not_served(field).is_none()) {
        if let Some(name) = field.full_name().strip_prefix("octelium.api.main.core.v1.")
            && fields.insert(name.to_owned(), field.clone()).is_none()
            && let Type::Message(inner) = field.kind()
        {
            walk(&inner, fields);
        }
    }
}

fn texts() -> BTreeMap<String, Option<TextClass>> {
    let mut fields = BTreeMap::new();
    for resource in Kind::ALL.iter().map(|kind| kind.descriptor()) {
        for field in ["spec", "data"].into_iter().filter_map(|name| resource.get_field_by_name(name)) {
            walk(field.kind().as_message().expect("the schema has it"), &mut fields);
        }
    }
    fields.retain(|_, field| field.kind() == Type::String || field.is_map());
    fields.into_iter().map(|(name, field)| (name, text_class(&field))).collect()
}

#[test]
fn every_text_is_classified() {
    let texts = texts();
    let unclassified: Vec<_> = texts.iter().filter(|(_, class)| class.is_none()).collect();
    assert!(unclassified.is_empty(), "add these to api/src/validate/references.txt: {unclassified:?}");
    let lines = include_str!("../../src/validate/references.txt").lines().filter(|line| !line.starts_with('#'));
    for (message, words) in lines.filter_map(|line| line.split_once(": ")) {
        for word in words.split(' ') {
            let field = format!("{message}.{}", word.split('=').next().unwrap());
            assert!(texts.contains_key(&field), "no manifest can have {field}");
            assert!(!["fromSecret", "fromConfig", "policies", "user", "group"].contains(&word), "{field} is a name");
        }
    }
}

#[test]
fn every_grant_can_be_ended() {
    let with = |wanted| -> Vec<_> {
        let is_wanted = |class: &_| matches!(class, Some(TextClass::Name(_, on_delete)) if *on_delete == wanted);
        texts().into_iter().filter(|(_, class)| is_wanted(class)).map(|(name, _)| name).collect()
    };
    assert_eq!(with(OnDelete::Cascade), ["Credential.Spec.team"], "a new one needs code in the planner");
    let revoked = [
        "Budget.Spec.Exception.user",
        "Credential.Spec.grants",
        "Namespace.Spec.Team.Members.users",
        "Namespace.Spec.Team.SharedService.name",
        "Service.Spec.Allow.groups",
        "Service.Spec.Allow.teams",
        "Service.Spec.Allow.users",
    ];
    assert_eq!(with(OnDelete::Revoke), revoked, "a new one needs code in api/src/grants.rs, and an example here");
    let sam = json!({ "users": ["sam"] });
    let team = json!({ "owners": sam, "viewers": sam, "members": sam, "sharedServices": [{ "name": "ai" }] });
    let budget = json!({ "perUser": "1", "exceptions": [{ "user": "sam", "amount": "2" }] });
    let allow = json!({ "groups": ["staff"], "users": ["sam", "Sam@example.com"], "teams": ["blue"] });
    let parts = json!([{ "allow": allow }]);
    let http = json!({ "llm": { "providers": parts, "models": parts }, "mcp": { "servers": parts } });
    let service = json!({ "allow": allow, "routes": parts, "config": { "http": http } });
    let key = json!({ "grants": ["ai", "shop.red"] });
    for (kind, spec) in [
        (Kind::Namespace, json!({ "team": team })),
        (Kind::Credential, key),
        (Kind::Budget, budget),
        (Kind::Service, service),
    ] {
        let mut object = manifest::from_json(kind, &json!({ "metadata": { "name": "red" }, "spec": spec })).unwrap();
        grants::of(&object).iter().for_each(|grant| grants::remove(&mut object, &grant.grantee));
        assert_eq!(validate::names(&object, |_| true), []);
    }
}

#[test]
fn derived_names_fit_and_keep_their_team() {
    assert_eq!(Derived::of("ann.red").with("key"), "ann-key.red");
    assert_eq!(Derived::of("ai.default").with("key"), "ai-key");
    assert_eq!(Derived::new("ai.prod").with(""), "ai-prod");
    assert_eq!(Derived::new("personal").beside("ann.red").with("x1"), "personal-x1.red");
    let start = "a".repeat(35);
    assert_eq!(Derived::of(&format!("{start}-bbbb.red")).with("key"), format!("{start}-key.red"));
}
