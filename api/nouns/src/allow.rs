//! The callers of a Service, or of one of its routes, servers, providers or models.

use octelium_api::{Kind, manifest};
use serde_json::{Value, json};

use crate::{ALL, Draft, Error, Field, Type, field, json};

pub const NAMES: [&str; 4] = ["allow-group", "allow-user", "allow-team", "allow-everyone"];
pub const OF_SERVICE: [Field; 4] =
    fields(["spec.allow.groups", "spec.allow.users", "spec.allow.teams", "spec.allow.loggedIn"]);
pub const OF_PART: [Field; 4] = fields(["allow.groups", "allow.users", "allow.teams", "allow.loggedIn"]);
const POLICIES: &str = "spec.authorization.inlinePolicies";

const fn fields([groups, users, teams, everyone]: [&'static str; 4]) -> [Field; 4] {
    [
        Field::new("allow-group", "Allowed Groups", "GROUP", "The Groups whose members may call it")
            .of(Type::Name(Kind::Group))
            .at(groups)
            .list(),
        Field::new("allow-user", "Allowed Users", "USER", "The Users who may call it, by name or address")
            .of(Type::Name(Kind::User))
            .at(users)
            .list(),
        Field::new("allow-team", "Allowed teams", "TEAM", "The teams that may call it")
            .of(Type::Team)
            .at(teams)
            .list()
            .rare(),
        Field::flag("allow-everyone", "Everyone who is logged in", "Allow every User who has logged in or has a key")
            .at(everyone)
            .reads(read_everyone)
            .writes(write_everyone),
    ]
}

/// Whether it is the rule `everyone`, which the console of earlier releases stored in place of `loggedIn` for this noun.
fn is_everyone_rule(rule: &Value, noun: &str, name: &str) -> bool {
    let condition = &rule["condition"];
    let is_for_it = match noun {
        "service" => condition["matchAny"] == true,
        "server" => condition["match"] == format!("ctx.request.mcp.server == {}", json!(name)),
        "provider" => {
            let has_prefix = format!("ctx.request.llm.model.startsWith({})", json!(format!("{name}/")));
            ["any.of.0.match", "all.of.0.any.of.0.match"].iter().any(|path| *json::get(condition, path) == has_prefix)
        }
        _ => false,
    };
    is_for_it
        && rule["name"] == "everyone"
        && rule["effect"] == "ALLOW"
        && json::has_only(rule, &["name", "effect", "condition"])
}

/// Whether a Service or its item with this `allow` admits everyone, by that or by the rule.
fn is_open(draft: &Draft, allow: &Value, noun: &str, name: &str) -> bool {
    // An item's own list denies all others, whatever a rule says.
    let is_bounded = (noun != "service" && !allow.is_null())
        || (draft.context.edition.allow_bounds_policies() && !draft.at("spec.allow").is_null());
    let mut rules = draft.items(POLICIES).iter().flat_map(|policy| json::items(&policy["spec"]["rules"]));
    allow["loggedIn"] == true || (!is_bounded && rules.any(|rule| is_everyone_rule(rule, noun, name)))
}

/// Removes that rule, and the policy that has held nothing else.
pub fn remove_everyone_rule(draft: &mut Draft) {
    let mut policies = Vec::new();
    for mut policy in draft.items(POLICIES).iter().cloned() {
        let mut rules = json::items(&policy["spec"]["rules"]).to_vec();
        let count = rules.len();
        rules.retain(|rule| !is_everyone_rule(rule, draft.noun.name, &draft.name));
        if rules.len() < count {
            if rules.is_empty() && policy["spec"]["require"].is_null() {
                continue;
            }
            json::put(&mut policy, "spec.rules", rules.into());
        }
        policies.push(policy);
    }
    draft.put(POLICIES, policies.into());
}

fn read_everyone(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let allow = draft.at(field.path.trim_end_matches(".loggedIn"));
    Some(json::texts(&json!(is_open(draft, allow, draft.noun.name, &draft.name))))
}

fn write_everyone(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    remove_everyone_rule(draft);
    field::write(draft, field, values)?;
    if values.is_empty() {
        warn_if_still_open(draft, field);
    }
    Ok(())
}

/// Nothing must look as if access had been taken away while it stays.
fn warn_if_still_open(draft: &mut Draft, field: &Field) {
    if draft.noun.is_part() {
        let inherits = draft.at("allow").is_null() && !NAMES.iter().any(|list| draft.input.has(list));
        if inherits && is_open(draft, draft.at("spec.allow"), "service", "") {
            draft.warn(field.name, format!("`{}` stays open to everyone, because its Service is", draft.name));
        }
        return;
    }

    let mut open = Vec::new();
    for noun in ALL {
        let Some(part) = noun.part else { continue };
        for item in draft.items(&(part.list)(&draft.manifest)) {
            let name = (part.name)(item);
            if is_open(draft, &item["allow"], noun.name, &name) {
                open.push(format!("the {} `{name}` stays open to everyone", noun.title));
            }
        }
    }
    open.into_iter().for_each(|message| draft.warn(field.name, message));
}

/// An item that has lost its last caller is again as if it had been created without any.
pub fn finish_part(draft: &mut Draft) {
    let Some(field) = NAMES.into_iter().find(|field| draft.input.changes(field)) else { return };
    let stored = draft.stored.as_deref().map(manifest::to_json).unwrap_or_default();
    let was_closed = json::has_only(&json::get(&stored, draft.prefix())["allow"], &[]);
    if was_closed || !json::has_only(draft.at("allow"), &[]) {
        return;
    }

    draft.put("allow", Value::Null);
    if draft.at("isAnonymous").is_null() {
        draft.lift(field, format!("without callers of its own, `{}` is open to the Service's", draft.name));
    }
}
