//! An API key: a Credential, and often a User and a Budget of the same name.

mod admission;
pub mod candidates;

use octelium_api::{
    Kind, Object,
    compose::{
        KEY_USER,
        key::{add, follow_services, grants_for, lists, normalized},
    },
    core::{Credential, credential::Spec},
    manifest, name, scope,
};
use serde_json::{Value, json};

use crate::{
    Draft, Error, Field, Input, Noun, Type, USER, budget, credential,
    field::{self, DESCRIPTION, POLICIES},
    json, people,
};

/// What a program calls Services and models with.
pub static KEY: Noun = Noun {
    one_of: &["model", "service", "tool", "group", "user"],
    start,
    finish,
    needs,
    ..Noun::new("key", "key", Kind::Credential, &[&SCOPE, &credential::EXPIRY, &FIELDS])
};

const SCOPE: [Field; 4] = [
    Field::new("model", "Models", "MODEL", "Limit the key to these models. A name may end with `*`")
        .of(Type::Model)
        .at("scope.models")
        .list()
        .reads(read_scope)
        .joint(),
    Field::new("service", "Services", "SERVICE", "Limit the key to these Services")
        .of(Type::Name(Kind::Service))
        .at("scope.services")
        .list()
        .reads(read_scope)
        .joint(),
    Field::new("tool", "Tools", "TOOL", "Limit the key to these MCP tools. A name may end with `*`")
        .at("scope.tools")
        .list()
        .rare()
        .reads(read_scope)
        .joint(),
    Field::flag("administer", "May administer", "Give the key its User's roles in the cluster and in teams")
        .at("mayAdminister")
        .excludes(&["without-roles"])
        .rare()
        .reads(read_scope)
        .joint(),
];

const FIELDS: [Field; 9] = [
    Field::new("user", "Acts as", "USER", "The existing User that the key acts as, by name or address. Default: a new one with the key's name")
        .of(Type::Name(Kind::User)).at("spec.user").fixed(),
    people::groups("group", "Groups", "The Groups of the User that is made for the key")
        .at("spec.groups").excludes(&["user"]).rare().reads(|draft, _| Some(own_user(draft)?.wanted("group"))).writes(write_groups),
    budget::OWN,
    Field { help: "The most requests with the key, at all Services together, such as `100/minute`", ..crate::service::RATE_LIMIT }.at("spec.rateLimit").rare(),
    Field { help: "Policies beside those of the User. Their DENY rules narrow what the key can do. In edition 2, their ALLOW rules count only if the User was made for the key", ..POLICIES },
    Field::new("payer", "Paying Group", "GROUP", "Which of the User's Groups pays for the key's requests to models").of(Type::Name(Kind::Group)).at("spec.payer").rare(),
    Field::new("team", "Only for the team", "TEAM", "Work for only this one of the User's teams: the key reaches its own and shared Services, and it pays").of(Type::Team).at("spec.team").writes(write_team).rare(),
    Field::flag("without-roles", "Without roles", "Leave out the User's roles, so that the key administers neither a team nor the cluster. Edition 2 does that by default").at("spec.withoutRoles").rare(),
    DESCRIPTION,
];

fn needs(draft: &Draft, input: &Input) -> Vec<(Kind, String)> {
    let mut all = budget::needs(draft, input);
    if *draft.at("spec.user") == draft.name {
        all.push((Kind::User, draft.name.clone()));
    }
    if input.changes("service") {
        let stored = draft.wanted("service");
        let services = stored.iter().chain(input.list("service").iter().take(scope::NAMES_MAX));
        all.extend(services.map(|service| (Kind::Service, name::canonical_service(service))));
    }
    all
}

/// The User that is made for the key, or was.
fn own_user(draft: &Draft) -> Option<Draft> {
    if !draft.is_new {
        let is_own = |user: &&Object| *draft.at("spec.user") == draft.name && scope::is_own_user(&draft.name, user);
        return draft.related(Kind::User, &draft.name).filter(is_own).map(|user| Draft::open(&USER, user));
    }

    let mut user = Draft::new(&USER, &draft.name);
    user.put("metadata.annotations", json!({ (KEY_USER): "true" }));
    user.input.set("type", vec!["workload".to_owned()]);
    (!draft.input.has("user")).then_some(user)
}

fn start(draft: &mut Draft) -> Result<(), Error> {
    draft.put("spec", json!({ "type": "API_KEY", "user": draft.name }));
    // Its User is made with or without Groups.
    draft.input.values.entry("group").or_default();
    Ok(())
}

fn write_groups(draft: &mut Draft, field: &Field, groups: &[String]) -> Result<(), Error> {
    let Some(user) = own_user(draft) else { return Ok(()) };
    let mut input = Input::default();
    input.set(field.name, groups.to_vec());
    draft.outcome.writes.extend(user.write(&input)?.writes);
    Ok(())
}

/// Its `spec`, with the scope as data.
fn spec(draft: &Draft) -> Result<Spec, Error> {
    let key = Credential::try_from(draft.parse(Kind::Credential, &draft.manifest)?).unwrap_or_default();
    Ok(normalized(&key.spec.unwrap_or_default(), draft.context.edition, own_user(draft).is_some()))
}

fn read_scope(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let spec = spec(draft).ok()?;
    Some(match field.name {
        "model" => lists(&spec).models.to_vec(),
        "service" => lists(&spec).services.iter().map(|name| field::short_service(name)).collect(),
        "tool" => lists(&spec).tools.to_vec(),
        _ => json::texts(&json!(!draft.is_new && scope::may_administer(&spec, draft.context.edition))),
    })
}

fn finish(draft: &mut Draft) -> Result<(), Error> {
    if draft.at(credential::EXPIRES_AT).is_null() && (draft.is_new || draft.changes_any(&["expire-in", "expire-at"])) {
        return Err(
            Error::invalid("expire-in", "a key must expire").advise("pass --expire-in, such as 90d, or --expire-at")
        );
    }
    // Its name already puts the key into the team, and only administrators may write the field.
    if draft.is_new && !draft.input.has("user") && name::suffix(&draft.name) == draft.input.one("team") {
        draft.put("spec.team", Value::Null);
    }
    if draft.input.has("without-roles") && !draft.at("spec.scope.mayAdminister").is_null() {
        draft.input.set("administer", Vec::new());
    }

    if draft.changes_any(&SCOPE.map(|field| field.name)) { write_scope(draft) } else { Ok(()) }
}

fn write_scope(draft: &mut Draft) -> Result<(), Error> {
    let has_own_user = own_user(draft).is_some();
    // Without its User, it would look as if the key's grants didn't count, and they would be dropped.
    if !draft.is_new && *draft.at("spec.user") == draft.name && draft.related(Kind::User, &draft.name).is_none() {
        return Err(Error::refused(format!("changing the key's scope takes the right to read User `{}`", draft.name)));
    }

    let before = spec(draft)?;
    let mut after = before.clone();
    let limits = after.scope.get_or_insert_default();
    for (field, list) in [("model", &mut limits.models), ("service", &mut limits.services), ("tool", &mut limits.tools)]
    {
        if !draft.input.changes(field) {
            continue;
        }
        if !list.is_empty() && !draft.input.has(field) {
            draft.lift(field, format!("an empty list allows every {field}"));
        }
        let names: Result<Vec<_>, _> = draft.input.list(field).iter().map(|text| scope_name(field, text)).collect();
        list.clear();
        add(list, names?);
    }

    if draft.input.changes("administer") {
        limits.may_administer = draft.input.has("administer");
        after.without_roles &= !limits.may_administer;
    } else if !draft.is_new && before.scope.is_none() && scope::may_administer(&before, draft.context.edition) {
        draft.warn("administer", "with its first scope, the key no longer administers".to_owned());
    }

    if !draft.is_new {
        follow_services(&before, &mut after, has_own_user, &draft.context.related);
        warn_of_side_effects(draft, &before, &after, has_own_user);
    } else if has_own_user {
        admission::check(draft, lists(&after))?;
        after.grants = grants_for(lists(&after).services, &draft.context.related);
        if after.grants.is_empty() && !lists(&after).is_empty() {
            return Err(Error::invalid("service", "choose the Services that have these models or tools"));
        }
    }
    draft.put("spec", manifest::message_to_json(&after));
    Ok(())
}

fn warn_of_side_effects(draft: &mut Draft, before: &Spec, after: &Spec, has_own_user: bool) {
    let had_lists = ["services", "models", "tools"].iter().any(|list| draft.at("spec.scope")[*list].is_array());
    if lists(after).is_empty() {
        let old = lists(before);
        for grant in after.grants.iter().filter(|grant| !old.is_empty() && !old.services.contains(grant)) {
            draft.lift("service", format!("the key can now call `{grant}` directly; edit its `grants` to end that"));
        }
    } else if !has_own_user && !had_lists {
        draft.warn(
            "",
            "the key now reaches only the files, batches and conversations that it makes from now on".to_owned(),
        );
    }
}

fn write_team(draft: &mut Draft, field: &Field, teams: &[String]) -> Result<(), Error> {
    if teams.is_empty() && !draft.at(field.path).is_null() {
        draft.lift(field.name, "without its team, the key reaches what its User does".to_owned());
    }
    field::write(draft, field, teams)
}

fn scope_name(field: &'static str, text: &str) -> Result<String, Error> {
    match text.trim() {
        name if name.is_empty() || name.strip_suffix('*').unwrap_or(name).contains('*') => {
            Err(Error::invalid(field, "expected a name, or the start of one followed by `*`"))
        }
        service if field == "service" => Ok(name::canonical_service(service)),
        name => Ok(name.to_owned()),
    }
}
