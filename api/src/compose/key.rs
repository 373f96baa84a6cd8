//! A key's scope and grants, as commands and forms write and show them.

use crate::{
    Object,
    core::{
        self, Credential, Service,
        credential::{Spec, spec::Type},
    },
    edition::Edition,
    long_form, mcp, name,
    scope::{self, Lists},
    user::KeyAccess,
};

/// What the stored name of every personal key begins with.
pub const PERSONAL_PREFIX: &str = "personal-";
/// The command that lets people make their own keys.
pub const SWITCH_ON: &str = "octeliumctl set clusterconfig --personal-keys 90d";

/// What a person is told who can't.
pub fn personal_keys_off() -> String {
    format!("personal keys are off in this cluster; ask an administrator to run `{SWITCH_ON}`")
}

/// What a key needs in order to use these Services: they, and those behind their tools from an API, as far as `known` has them.
pub fn grants_for(services: &[String], known: &[Object]) -> Vec<String> {
    let mut grants = services.to_vec();
    for object in known.iter().filter(|object| services.iter().any(|name| name == object.name())) {
        let Object::Service(Service { spec: Some(spec), .. }) = object else { continue };
        let spec = long_form::expanded(spec);
        let servers = crate::config::all(&spec).filter_map(|(_, it)| mcp::block(it)).flat_map(|it| &it.servers);
        let apis = servers.filter(|server| !server.service.is_empty());
        add(&mut grants, apis.map(|server| name::canonical_service(&server.service)));
    }
    grants
}

/// Appends the names that the list lacks.
pub fn add(list: &mut Vec<String>, names: impl IntoIterator<Item = String>) {
    for name in names {
        if !list.contains(&name) {
            list.push(name);
        }
    }
}

/// The lists of its scope.
pub fn lists(spec: &Spec) -> Lists<'_> {
    spec.scope.as_ref().map(Lists::from).unwrap_or_default()
}

/// A key with its scope as data, the full names of Services, and only the grants that count.
pub fn normalized(written: &Spec, edition: Edition, has_own_user: bool) -> Spec {
    let mut spec = scope::as_data(written).into_owned();
    if edition.keys_only_narrow() && !has_own_user {
        spec.grants.clear();
    }

    let listed = spec.scope.iter_mut().flat_map(|scope| &mut scope.services);
    for service in listed.chain(&mut spec.grants) {
        *service = name::canonical_service(service);
    }
    spec
}

/// Takes away the grants for Services that have left the scope. A key that lives by its grants gets them for those that have joined.
pub fn follow_services(before: &Spec, after: &mut Spec, has_own_user: bool, known: &[Object]) {
    let old = lists(before).services;
    let new = lists(after).services.to_vec();
    // A first list only narrows, and so must grant nothing.
    if old.is_empty() || new.is_empty() {
        return;
    }

    let needed_before = grants_for(old, known);
    let needed = grants_for(&new, known);
    after.grants.retain(|grant| needed.contains(grant) || !needed_before.contains(grant));

    if has_own_user && !before.grants.is_empty() {
        let joined: Vec<_> = new.into_iter().filter(|service| !old.contains(service)).collect();
        add(&mut after.grants, grants_for(&joined, known));
    }
}

/// `None` for another type of Credential. Lists don't read each key's User, so one with the key's name counts as its own.
pub fn access(key: &Credential, edition: Edition) -> Option<KeyAccess> {
    let written = key.spec.as_ref().filter(|spec| spec.r#type() == Type::ApiKey)?;
    let spec = normalized(written, edition, key.metadata.as_ref()?.name == written.user);
    let Lists { services, models, tools } = lists(&spec);

    let personal = personal_services(key);
    Some(KeyAccess {
        may_administer: personal.is_empty() && !is_imported(key) && scope::may_administer(&spec, edition),
        services: if services.is_empty() { personal } else { services.to_vec() },
        models: models.to_vec(),
        tools: tools.to_vec(),
        grants: spec.grants,
    })
}

/// Whether its present token is one that another gateway has issued.
pub fn is_imported(key: &Credential) -> bool {
    key.status.as_ref().is_some_and(|status| !status.token_id.is_empty() && status.token_id == status.imported_token_id)
}

/// What its owner has called a personal key.
pub fn given_name(key: &Credential) -> Option<&str> {
    let is_personal = key.status.as_ref().is_some_and(|status| !status.scopes.is_empty());
    Some(key.metadata.as_ref()?.display_name.as_str()).filter(|name| is_personal && !name.is_empty())
}

/// What its holder calls a key: its display name, or else its stored name.
pub fn called(key: &Credential) -> &str {
    let Some(metadata) = &key.metadata else { return "" };
    if metadata.display_name.is_empty() { &metadata.name } else { &metadata.display_name }
}

/// The Services that a person has chosen for a personal key.
pub fn personal_services(key: &Credential) -> Vec<String> {
    use core::scope::{Service, Type, service};
    let name_of = |scope: &core::Scope| match &scope.r#type {
        Some(Type::Service(Service { r#type: Some(service::Type::Filter(filter)) })) => {
            Some([&filter.names[..], &filter.namespaces].concat().join("."))
        }
        _ => None,
    };
    key.status.iter().flat_map(|status| &status.scopes).filter_map(name_of).collect()
}

/// Such as `Service ai; models fast, smart`.
pub fn scope_in_words(key: &KeyAccess) -> String {
    let lists = [
        ("Service", key.services.len(), services_in_words(&key.services)),
        ("model", key.models.len(), key.models.join(", ")),
        ("tool", key.tools.len(), key.tools.join(", ")),
    ];
    let mut parts = Vec::new();
    for (noun, count, names) in lists.into_iter().filter(|(_, count, _)| *count > 0) {
        parts.push(format!("{noun}{} {names}", if count == 1 { "" } else { "s" }));
    }

    if parts.is_empty() {
        parts.push("any Service".to_owned());
    }
    if key.may_administer {
        parts.push("its User's roles".to_owned());
    }
    parts.join("; ")
}

/// Such as `ai, orders.shop`.
pub fn services_in_words(services: &[String]) -> String {
    Vec::from_iter(services.iter().map(|name| name.strip_suffix(".default").unwrap_or(name))).join(", ")
}

/// Sentences for whoever has made or changed a key: what limits it, and what admits it.
pub fn sentences(key: &KeyAccess, user: &str) -> Vec<String> {
    let mut all = vec![format!("the key's scope: {}", scope_in_words(key))];
    all.push(match services_in_words(&key.grants).as_str() {
        "" => format!("it has no grant, so it relies on the access of User `{user}`"),
        granted => format!("it is granted {granted}, whatever access User `{user}` has or loses"),
    });

    let is_closed = |grant: &&String| !key.services.is_empty() && !key.services.contains(grant);
    let closed: Vec<_> = key.grants.iter().filter(is_closed).cloned().collect();
    if !closed.is_empty() {
        all.push(format!("it can reach {} only through tools", services_in_words(&closed)));
    }
    all
}
