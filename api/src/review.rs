//! A review of access as text, which is the same in `octeliumctl` and in the console.

use prost_types::Timestamp;

use crate::{
    control::{AccessChange, AccessGrant, AccessHolder, AccessKey, access_change::Effect},
    name::{self, API_SERVICE, DEFAULT_NAMESPACE},
    usage::field,
};

/// The line above those of [`csv`].
pub const CSV_HEADER: &str =
    "who,service,access,condition,through,rule,type,displayName,email,groups,providers,standing,lastLogin,keys\n";
/// The most names of a list in a table or a sentence.
const NAMED_MAX: usize = 5;

/// `always`, or `if` and the condition.
pub fn access(grant: &AccessGrant) -> String {
    if grant.condition.is_empty() { "always".to_owned() } else { format!("if {}", grant.condition) }
}

/// What people call the Service with this full name.
pub fn service(full: &str) -> &str {
    match name::split_service(full) {
        _ if full == API_SERVICE => "(administration)",
        (short, DEFAULT_NAMESPACE) => short,
        _ => full,
    }
}

/// The first few of `total` Services.
pub fn services(names: &[String], total: usize) -> String {
    some_of(names.iter().map(|full| service(full)), total)
}

fn some_of<'a>(names: impl Iterator<Item = &'a str>, total: usize) -> String {
    let named = names.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if total > NAMED_MAX { format!("{named} and {} more", total - NAMED_MAX) } else { named }
}

/// A key's name and its makers.
fn key(key: &AccessKey) -> String {
    if key.makers.is_empty() { key.name.clone() } else { format!("{} by {}", key.name, key.makers.join(" and ")) }
}

/// The first few keys of a holder, each with its makers.
pub fn some_keys(holder: &AccessHolder) -> String {
    let keys: Vec<_> = holder.keys.iter().take(NAMED_MAX).map(key).collect();
    some_of(keys.iter().map(String::as_str), holder.keys.len())
}

/// In RFC 3339; empty if none is known.
pub fn last_login(holder: &AccessHolder) -> String {
    holder.last_login_at.map(|at| Timestamp { nanos: 0, ..at }.to_string()).unwrap_or_default()
}

/// A line for each Service of each grant, or a single one if there is none. Together they can be far larger than the holder.
pub fn csv(holder: &AccessHolder) -> impl Iterator<Item = String> {
    let AccessHolder { name, r#type, display_name, email, groups, providers, standing, grants, .. } = holder;
    let (groups, providers) = (groups.join(" "), providers.join(" "));
    let facts =
        [r#type, display_name, email, &groups, &providers, standing, &last_login(holder)].map(|text| field(text));
    let (facts, all_keys) = (facts.join(","), holder.keys.iter().map(key).collect::<Vec<_>>().join(", "));
    let none = grants.is_empty().then(|| format!("{},,none,,,,{facts},{}\n", field(name), field(&all_keys)));
    let lines = grants.iter().flat_map(move |AccessGrant { services, through, rule, condition }| {
        let access = if condition.is_empty() { "always" } else { "if" };
        let own_key =
            through.strip_prefix("key ").and_then(|name| holder.keys.iter().find(|key| key.name == name)).map(key);
        let (who, keys) = (field(name), field(own_key.as_ref().unwrap_or(&all_keys)));
        let rest = format!(",{access},{},{},{},{facts},{keys}\n", field(condition), field(through), field(rule));
        // A Service's name needs no escaping.
        services.iter().map(move |full| [who.as_str(), ",", service(full), rest.as_str()].concat())
    });
    lines.chain(none)
}

/// Who would gain or lose what.
pub fn change(change: &AccessChange) -> String {
    let who = some_of(change.holders.iter().map(String::as_str), change.holder_count as usize);
    let grant = change.grant.clone().unwrap_or_default();
    let what = services(&grant.services, change.service_count as usize);
    let through = if grant.through.is_empty() { String::new() } else { format!(" through {}", grant.through) };
    let (access, rule) = (access(&grant), &grant.rule);
    let ending = if change.holder_count == 1 { "s" } else { "" };
    match change.effect() {
        Effect::Gained => format!("{who} gain{ending} access to {what}{through}: {access} ({rule})"),
        Effect::Lost => format!("{who} lose{ending} access to {what}{through} ({rule})"),
        Effect::Changed => format!("{who} get{ending} different access to {what}{through}: {access} ({rule})"),
    }
}
