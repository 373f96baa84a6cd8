//! The hosts of an `egress` Service. A preset is stored as its hosts and rules, so no upgrade changes what a Service allows.

mod presets;

use octelium_api::suggest::did_you_mean;
use serde_json::{Value, json};

use self::presets::Host;
pub use self::presets::preset_of;
use crate::{Draft, Error, Field, json, service, upstream_auth};

const HOSTS: &str = "spec.egress";
const OVERRIDES: &str = "spec.egressOverrides";
const REQUIREMENTS: &str = "spec.require";
const POLICIES: &str = "spec.authorization.inlinePolicies";

pub const FIELDS: [Field; 3] = [
    Field::new(
        "egress",
        "Hosts",
        "HOST",
        "The hosts that programs in a sandbox reach through it. `github`, `npm`, `pip`, `cargo` and `go` stand for all of theirs",
    )
    .at(HOSTS)
    .list()
    .excludes(&["web", "route", "open-route", "mcp", "mcp-server"])
    .reads(read_hosts)
    .writes(write_hosts),
    Field::flag("writable", "Allow publishing packages", "Allow changes at the registries of npm, pip and Cargo, which are otherwise read-only")
        .reads(read_writable)
        .writes(write_writable),
    Field::flag("approve-writes", "Ask before each change", "The caller's person must approve each push, and any other request to these hosts that may change something")
        .reads(|draft, _| read_flag(draft, draft.items(REQUIREMENTS).contains(&approval())))
        .writes(write_approval),
];

fn hosts(draft: &Draft) -> Vec<String> {
    json::texts(draft.at(HOSTS))
}

/// A preset's name replaces its hosts if all are there. A shared host without its policy is named too.
fn read_hosts(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    let hosts = hosts(draft);
    let mut known = presets::among(&hosts);
    known.retain(|host| presets::hosts_of(host.preset).iter().all(|name| hosts.contains(name)));
    known.retain(|host| host.policy().is_none_or(|policy| draft.items(POLICIES).contains(&policy)));

    let mut words = Vec::new();
    for name in &hosts {
        let word = known.iter().find(|host| host.name == name).map_or(name.as_str(), |host| host.preset).to_owned();
        if !words.contains(&word) {
            words.push(word);
        }
    }
    (draft.is_new || !words.is_empty()).then_some(words)
}

fn write_hosts(draft: &mut Draft, field: &Field, words: &[String]) -> Result<(), Error> {
    let before = hosts(draft);
    let after = expand(field, words, &before)?;
    if after.is_empty() {
        return Err(Error { field: field.name, ..service::nothing_left(&draft.name, "host") });
    }
    draft.put(HOSTS, json!(after));
    draft.edit_list(OVERRIDES, &mut |items| items.retain(|item| after.iter().any(|name| item["host"] == *name)));

    // A host that stays keeps its rules, even if the rest of its preset goes.
    for gone in presets::all().iter().filter(|host| after.iter().all(|name| name != host.name)) {
        set_item(draft, REQUIREMENTS, gone.requirement(), false);
        set_item(draft, POLICIES, gone.policy(), false);
    }

    let known = presets::among(&after);
    let keeps_credential = has_credential(draft) && !draft.input.changes("secret");
    for name in after.iter().filter(|name| !before.contains(name)) {
        let host = known.iter().find(|host| host.name == name);
        set_item(draft, REQUIREMENTS, host.and_then(Host::requirement), true);
        set_item(draft, POLICIES, host.and_then(Host::policy), true);

        let takes_credential = host.is_none_or(Host::takes_credential);
        if keeps_credential || !takes_credential {
            set_item(draft, OVERRIDES, Some(json!({ "host": name, "withoutUpstreamAuth": true })), true);
        }
        if keeps_credential && takes_credential {
            draft.warn(field.name, format!("`{name}` doesn't get the Service's credential; `{OVERRIDES}` says so"));
        }
    }
    Ok(())
}

fn expand(field: &Field, words: &[String], stored: &[String]) -> Result<Vec<String>, Error> {
    let mut all = Vec::new();
    for word in words.iter().map(|word| word.to_ascii_lowercase()) {
        let is_host = word.contains('.') || stored.contains(&word);
        let names = if is_host { vec![word.clone()] } else { presets::hosts_of(&word) };
        if names.is_empty() {
            let mut known: Vec<_> = presets::all().iter().map(|host| host.preset).collect();
            known.dedup();
            let hint = did_you_mean(&word, known.iter().copied());
            return Err(field.invalid(format!("`{word}` is no full host name, and none of {}{hint}", known.join(", "))));
        }
        all.extend(names);
    }
    field.normalized(&all)
}

/// Adds an item to a list, or removes it.
fn set_item(draft: &mut Draft, path: &str, item: Option<Value>, is_wanted: bool) {
    let Some(item) = item else { return };
    draft.edit_list(path, &mut |items| match is_wanted {
        true if items.contains(&item) => {}
        true => items.push(item.clone()),
        false => items.retain(|other| *other != item),
    });
}

fn read_flag(draft: &Draft, is_set: bool) -> Option<Vec<String>> {
    (draft.is_new || !hosts(draft).is_empty()).then(|| json::texts(&json!(is_set)))
}

/// The requirements that `writable` removes.
fn registry_requirements(draft: &Draft) -> Vec<Value> {
    presets::among(&hosts(draft)).iter().filter(|host| host.is_registry()).filter_map(Host::requirement).collect()
}

fn read_writable(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    read_flag(draft, registry_requirements(draft).iter().any(|item| !draft.items(REQUIREMENTS).contains(item)))
}

fn write_writable(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let requirements = registry_requirements(draft);
    if requirements.is_empty() && (!values.is_empty() || !draft.input.changes("egress")) {
        return Err(field.invalid("this applies only to a Service with the hosts of npm, pip or cargo"));
    }

    for requirement in requirements {
        set_item(draft, REQUIREMENTS, Some(requirement), values.is_empty());
    }
    Ok(())
}

fn approval() -> Value {
    json!({ "writes": true, "approval": {} })
}

fn write_approval(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    if hosts(draft).is_empty() {
        return Err(field.invalid("this applies only to a Service with `egress`; others have `spec.require`"));
    }
    set_item(draft, REQUIREMENTS, Some(approval()), !values.is_empty());
    Ok(())
}

fn has_credential(draft: &Draft) -> bool {
    !draft.at(&upstream_auth::path(draft)).is_null()
}

/// Sends a new credential as its preset expects, and keeps one provider's token from another. It runs before that is written.
pub fn prepare_credential(draft: &mut Draft) -> Result<(), Error> {
    let mut receivers = hosts(draft);
    let is_rotation = has_credential(draft) && !draft.input.changes("egress");
    if receivers.is_empty() || !draft.input.has("secret") || is_rotation {
        return Ok(());
    }

    for item in draft.items(OVERRIDES) {
        if item["withoutUpstreamAuth"] == true || item["upstreamAuth"].is_object() {
            receivers.retain(|name| item["host"] != *name);
        }
    }
    let first = receivers.first().ok_or_else(|| Error::invalid("secret", "none of these hosts takes a credential"))?;
    if let Some(other) = receivers.iter().find(|other| preset_of(other) != preset_of(first)) {
        let message = format!("both `{first}` and `{other}` would get this credential, so give each its own Service");
        return Err(Error::invalid("egress", message));
    }

    let is_chosen = draft.input.has("secret-user") || draft.input.has("secret-header");
    if let Some(host) = presets::among(&receivers).first().filter(|_| !is_chosen) {
        draft.input.set("secret-user", Vec::new());
        draft.input.set("secret-header", Vec::new());
        if let Some((field, value)) = host.credential_field() {
            draft.input.set(field, vec![value.to_owned()]);
        }
    }
    Ok(())
}
