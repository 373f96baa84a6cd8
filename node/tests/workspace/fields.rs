//! Some code must know every field of a message, although it compiles without. `fields.txt` says what it does about each, so a new field
//! fails here until somebody has decided that.

use std::collections::{BTreeMap, BTreeSet};

use octelium_api::{
    Kind, descriptor,
    validate::{TextClass, not_served, text_class},
};
use octelium_consensus::state::is_compressed;
use prost_reflect::MessageDescriptor;

use super::uses::sources;
use crate::{name_at, read};

const TABLE: &str = "node/tests/workspace/fields.txt";
const PACKAGE: &str = "octelium.api.main.core.v1.";
const REVIEW: &str = "node/control/src/explain/review";
const DESTINATION: &str = "node/proxy/src/decision/destination.rs";
const ANONYMOUS: &str = "actors/src/router/anonymous.rs";
const LISTS: &str = "node/control/src/rpc/core_service.rs";

/// The functions that deal with each field, by message and field.
type Table = BTreeMap<String, BTreeMap<String, Vec<String>>>;

fn table() -> Table {
    let entry = |word: &str| {
        let mut names = word.split(['=', ',']).map(str::to_owned);
        (names.next().unwrap(), names.collect())
    };
    let text = read(TABLE);
    let rows = text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(": "));
    rows.map(|(message, words)| (message.to_owned(), words.split(' ').map(entry).collect())).collect()
}

/// The values of an enum, or the fields of a message. Those that no manifest may have are left out.
fn members(name: &str) -> BTreeSet<String> {
    let full_name = [PACKAGE, name].concat();
    if let Some(choices) = descriptor::pool().get_enum_by_name(&full_name) {
        return choices.values().map(|value| descriptor::value_name(&value).to_owned()).collect();
    }
    let message = descriptor::pool().get_message_by_name(&full_name).unwrap_or_else(|| panic!("{name} is gone"));
    let served = message.fields().filter(|field| !name.contains(".Spec") || not_served(field).is_none());
    served.map(|field| field.name().to_owned()).collect()
}

#[track_caller]
fn assert_listed(messages: &str, advice: &str) {
    let table = table();
    let mut new = Vec::new();
    for message in messages.split_whitespace() {
        let is_listed = |name: &String| table.get(message).is_some_and(|row| row.contains_key(name));
        new.extend(
            members(message).into_iter().filter(|name| !is_listed(name)).map(|name| format!("{message}.{name}")),
        );
    }
    assert!(new.is_empty(), "{new:?}: {advice}. Then add it to {TABLE}");
}

#[test]
fn access_reviews_know_every_way_in() {
    assert_listed(
        "Credential.Spec Credential.Spec.Type Credential.Spec.Scope Credential.Status Session.Spec Session.Status Session.Status.Type
         Device.Spec IdentityProvider.Spec Namespace.Spec.Team Service.Spec Service.Spec.Allow Service.Spec.Authorization
         Service.Spec.Authentication Service.Spec.PathRoute",
        &format!("if it lets somebody in or keeps them out, tell ways.rs, grants.rs or providers.rs in {REVIEW}"),
    );
}

#[test]
fn the_comparison_of_access_knows_all_that_bears_on_it() {
    assert_listed(
        "User.Spec User.Status Group.Spec Namespace.Spec Namespace.Spec.Team ClusterConfig.Spec Credential.Spec Credential.Spec.Scope
         Service.Spec Service.Spec.Allow Service.Spec.PathRoute Service.Spec.Config Service.Spec.Config.Upstream Service.Spec.Config.HTTP",
        &format!(
            "if it bears on access, then in {REVIEW}/compare, touched.rs must find whom its change touches, `essence` in audience.rs \
             must keep it, and likeness.rs must tell Users apart by it"
        ),
    );
}

#[test]
fn a_destination_meets_all_that_protects_a_path() {
    assert_listed(
        "Service.Spec Service.Spec.PathRoute Service.Spec.Authentication Service.Spec.Route Service.Spec.Route.Rule
         Service.Spec.Route.Backend Service.Spec.Config Service.Spec.Config.HTTP",
        &format!("if it can protect one path and not another, ask it in {DESTINATION}, or a `COPY` gets around it"),
    );
}

#[test]
fn anonymous_routes_know_every_credential_for_upstreams() {
    assert_listed(
        "Service.Spec.Config Service.Spec.Config.Upstream Service.Spec.Config.TLS Service.Spec.Config.HTTP Service.Spec.Config.HTTP.Header",
        &format!("if it proves to an upstream who calls, remove it in `remove_credentials` of {ANONYMOUS}"),
    );
}

/// Adds the fields at any depth that name a Secret, and that the variant for an anonymous route keeps.
fn add_kept_secrets(message: &MessageDescriptor, table: &Table, seen: &mut BTreeSet<String>, kept: &mut Vec<String>) {
    let Some(name) = message.full_name().strip_prefix(PACKAGE).filter(|name| seen.insert((*name).to_owned())) else {
        return;
    };
    for field in message.fields().filter(|field| not_served(field).is_none()) {
        let functions = table.get(name).and_then(|row| row.get(field.name()));
        let is_removed = functions.is_some_and(|all| all.iter().any(|function| function == "remove_credentials"));
        // Services for models and MCP have no `routes`.
        if is_removed || matches!(field.name(), "llm" | "mcp") {
            continue;
        }

        if let Some(inner) = field.kind().as_message() {
            add_kept_secrets(inner, table, seen, kept);
        } else if let Some(TextClass::Name(Kind::Secret, _)) = text_class(&field) {
            kept.push(format!("{name}.{}", field.name()));
        }
    }
}

#[test]
fn anonymous_routes_keep_only_secrets_that_no_request_carries() {
    let config = descriptor::message::<octelium_api::core::service::spec::Config>();
    let mut kept = Vec::new();
    add_kept_secrets(&config, &table(), &mut BTreeSet::new(), &mut kept);
    kept.sort();

    let harmless = [
        "Service.Spec.Config.HTTP.Plugin.BasicAuth.fromSecret",
        "Service.Spec.Config.Upstream.Container.Credentials.UsernamePassword.Password.fromSecret",
        "Service.Spec.Config.Upstream.Container.Env.fromSecret",
    ];
    assert_eq!(kept, harmless, "remove it in `remove_credentials` of {ANONYMOUS}, and say so in {TABLE}");
}

#[test]
fn long_lists_know_every_filter() {
    let compressed = Kind::ALL.iter().filter(|kind| is_compressed(**kind));
    assert_listed(
        &String::from_iter(compressed.map(|kind| format!("List{kind}Options "))),
        &format!("a long list doesn't ask `wants` about each resource, so put the filter into its `Hints` in {LISTS}"),
    );
}

#[test]
fn the_table_names_only_fields_and_functions_that_exist() {
    let files = sources(&[REVIEW, DESTINATION, ANONYMOUS, LISTS]);
    let defined: BTreeSet<_> = files.iter().flat_map(|(_, code)| code.split("fn ").skip(1).map(name_at)).collect();
    for (message, row) in table() {
        let members = members(&message);
        for (field, functions) in row {
            assert!(members.contains(&field), "{TABLE}: {message} has no {field}");
            let missing: Vec<_> = functions.iter().filter(|name| !defined.contains(name.as_str())).collect();
            assert!(missing.is_empty(), "{TABLE}: {message}.{field} names {missing:?}, which isn't there");
        }
    }
}
