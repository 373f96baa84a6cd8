//! A review of access as text, which is the same in `octeliumctl` and in the console.

use std::collections::BTreeMap;

use prost_types::Timestamp;

use crate::{
    control::{AccessChange, AccessGrant, AccessHolder, AccessKey, LastUse, MoneyChange, access_change::Effect},
    name::{self, API_SERVICE, DEFAULT_NAMESPACE},
    text::shorten,
    usage::field,
};

/// The line above those of [`csv`].
pub const CSV_HEADER: &str = "who,service,access,condition,through,rule,type,displayName,email,groups,providers,standing,lastLogin,keys,lastUse,usesKnownSince\n";
/// The most names of a list in a table or a sentence.
const NAMED_MAX: usize = 5;
/// A sentence about money names models, whose names may be long.
const MONEY_BYTES_MAX: usize = 600;
/// The request metadata that asks who gains or loses access by a change.
pub const COMPARE: &str = "compare-access";
/// The response metadata with the answer, for methods whose message has no place for it.
pub const COMPARED: &str = "octelium-access-bin";

/// `always`, limits such as `read-only`, or `if` and the condition.
pub fn access(grant: &AccessGrant) -> String {
    match (grant.summary.as_str(), grant.condition.as_str()) {
        ("", "") => "always".to_owned(),
        ("", condition) => format!("if {condition}"),
        (summary, _) => summary.to_owned(),
    }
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

/// The first few of `total` names.
pub fn some_of<'a>(names: impl Iterator<Item = &'a str>, total: usize) -> String {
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
    time(holder.last_login_at)
}

fn time(at: Option<Timestamp>) -> String {
    at.map(|at| Timestamp { nanos: 0, ..at }.to_string()).unwrap_or_default()
}

/// Services of one grant that were last used on the same day.
pub struct UsedAlike {
    /// Their full names.
    pub services: Vec<String>,
    /// `2030-01-31`, `2030-01-31 or later`, `unused since 2030-01-01` or `unknown`. Empty if the grant has no last uses.
    pub last_use: String,
}

/// Divides a grant's Services by their last use, the most recent first.
pub fn by_last_use(grant: &AccessGrant) -> Vec<UsedAlike> {
    if grant.last_uses.is_empty() {
        return vec![UsedAlike { services: grant.services.clone(), last_use: String::new() }];
    }
    let day = |at: Timestamp| at.seconds - at.seconds % 86_400;
    let date = |seconds| Timestamp { seconds, nanos: 0 }.to_string().split('T').next().unwrap_or_default().to_owned();
    let mut groups = BTreeMap::<_, (Vec<String>, Option<i64>)>::new();
    for (service, last) in grant.services.iter().zip(&grant.last_uses) {
        let (used, since) = (last.used_at.map(day), last.known_since.map(day));
        let is_exact = since.is_some() && since <= used;
        let (services, latest_since) = groups.entry((used, is_exact)).or_default();
        services.push(service.clone());
        *latest_since = since.max(*latest_since);
    }
    let groups = groups.into_iter().rev().map(|((used, is_exact), (services, since))| {
        let last_use = match (used.map(date), since.map(date)) {
            (Some(used), _) if is_exact => used,
            (Some(used), _) => format!("{used} or later"),
            (None, Some(since)) => format!("unused since {since}"),
            (None, None) => "unknown".to_owned(),
        };
        UsedAlike { services, last_use }
    });
    groups.collect()
}

/// A line for each Service of each grant, or a single one if there is none. Together they can be far larger than the holder.
pub fn csv(holder: &AccessHolder) -> impl Iterator<Item = String> {
    let AccessHolder { name, r#type, display_name, email, groups, providers, standing, grants, .. } = holder;
    let (groups, providers) = (groups.join(" "), providers.join(" "));
    let facts =
        [r#type, display_name, email, &groups, &providers, standing, &last_login(holder)].map(|text| field(text));
    let (facts, all_keys) = (facts.join(","), holder.keys.iter().map(key).collect::<Vec<_>>().join(", "));
    let none = grants.is_empty().then(|| format!("{},,none,,,,{facts},{},,\n", field(name), field(&all_keys)));
    let lines = grants.iter().flat_map(move |AccessGrant { services, through, rule, condition, last_uses, .. }| {
        let access = if condition.is_empty() { "always" } else { "if" };
        let own_key =
            through.strip_prefix("key ").and_then(|name| holder.keys.iter().find(|key| key.name == name)).map(key);
        let (who, keys) = (field(name), field(own_key.as_ref().unwrap_or(&all_keys)));
        let rest = format!(",{access},{},{},{},{facts},{keys}", field(condition), field(through), field(rule));
        // A Service's name needs no escaping.
        services.iter().enumerate().map(move |(index, full)| {
            let LastUse { used_at, known_since } = last_uses.get(index).copied().unwrap_or_default();
            format!("{who},{}{rest},{},{}\n", service(full), time(used_at), time(known_since))
        })
    });
    lines.chain(none)
}

/// What becomes of the access to the change's models, or else to its Services.
pub fn effect(change: &AccessChange) -> Effect {
    if change.models.is_empty() { change.effect() } else { change.model_effect() }
}

/// Who would gain or lose what.
pub fn change(change: &AccessChange) -> String {
    let who = some_of(change.holders.iter().map(String::as_str), change.holder_count as usize);
    let ending = if change.holder_count == 1 { "s" } else { "" };
    let grant = change.grant.clone().unwrap_or_default();

    let services = services(&grant.services, change.service_count as usize);
    let models = some_of(change.models.iter().map(String::as_str), change.model_count as usize);
    let (access_to, what) = match change.model_count {
        0 => ("access to ", services),
        1 => ("", format!("model {models} at {services}")),
        _ => ("", format!("models {models} at {services}")),
    };

    let through = if grant.through.is_empty() { String::new() } else { format!(" through {}", grant.through) };
    let before = if change.before.is_empty() { String::new() } else { format!("; before: {}", change.before) };
    let access = access(&grant);
    let rule = &grant.rule;
    match effect(change) {
        Effect::Gained => format!("{who} gain{ending} {access_to}{what}{through}: {access} ({rule})"),
        Effect::Lost => format!("{who} lose{ending} {access_to}{what}{through} ({rule})"),
        Effect::Changed => format!("{who} get{ending} different access to {what}{through}: {access} ({rule}{before})"),
    }
}

/// What a change does to money, as indented lines under a heading. Empty if it does nothing.
pub fn money<'a>(changes: impl Iterator<Item = &'a MoneyChange>) -> String {
    let line = |text: &str| shorten(&text.replace('\n', " "), MONEY_BYTES_MAX);
    let mut text = String::new();
    for MoneyChange { summary, command, .. } in changes {
        text += &format!("\n  {}", line(summary));
        if !command.is_empty() {
            text += &format!("\n    to raise it: {}", line(command));
        }
    }
    if text.is_empty() { text } else { format!("Money:{text}") }
}
