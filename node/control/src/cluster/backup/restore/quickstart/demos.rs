//! Tells the quickstart's demos from what its user has made. The book's test of `to-a-server.md` fails for one that is missing here.

use std::collections::{BTreeSet, HashSet};

use octelium_actors::access::ROOT;
use octelium_api::{
    Kind, Object, config,
    core::{
        Service, credential,
        service::{
            Spec,
            spec::{Config, config::Type},
        },
    },
    edition::Edition,
    grants, login, long_form, mcp, name,
    validate::{self, OnDelete},
};
use url::Url;

use super::addresses;
use crate::change::plan::key;

/// The User whom the quickstart invites.
pub const PERSON: &str = "admin";
const PROGRAMS: [&str; 2] = ["build-bot", "ai-agent"];
const KEYS: [&str; 2] = ["build-bot-oauth2", "ai-agent"];
/// Each refers only to earlier ones.
const SERVICES: [&str; 5] = ["demo.default", "welcome.default", "demo-shop.default", "ai.default", "tools.default"];
const HOSTS: [&str; 5] = [
    "demo-upstream.internal",
    "demo-page.internal",
    "demo-shop.internal",
    "demo-model.internal",
    "demo-tools.internal",
];

type Names = BTreeSet<(Kind, String)>;

fn name_of(object: &Object) -> (Kind, String) {
    (object.kind(), object.name().to_owned())
}

/// Whether only the quickstart's own process serves this URL.
pub fn is_url(url: &str) -> bool {
    Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(|host| HOSTS.contains(&host)))
}

/// Removes the demos, except those that other resources need. Returns a sentence that lists them.
pub fn remove(objects: &mut Vec<Object>, administrator: &str, edition: Edition) -> Option<String> {
    let mut gone: Names = objects.iter().filter(|object| is_demo(object, administrator)).map(name_of).collect();
    for name in SERVICES {
        let is_demo = |object: &Object| matches!(object, Object::Service(Service { spec: Some(spec), .. }) if object.name() == name && has_only_demos(spec, &gone));
        if objects.iter().any(is_demo) {
            gone.insert((Kind::Service, name.to_owned()));
        }
    }
    for object in objects.iter_mut() {
        remove_parts(object, &gone);
    }
    let keys: Vec<_> = objects.iter().filter(|object| is_left_key(object, &gone)).map(name_of).collect();
    gone.extend(keys);
    keep_needed(objects, &mut gone);
    let budgets: Vec<_> = objects.iter().filter(|object| limits_nothing(object, &gone)).map(name_of).collect();
    gone.extend(budgets);

    objects.retain(|object| !gone.contains(&name_of(object)));
    for object in objects.iter_mut().filter(|object| object.kind() != Kind::Credential || edition.ends_grants_of_keys())
    {
        for grant in grants::of(object).iter().filter(|grant| gone.contains(&grant.grantee)) {
            grants::remove(object, &grant.grantee);
        }
    }
    let names: Vec<_> = gone.iter().map(|(kind, name)| format!("{kind} `{name}`")).collect();
    (!names.is_empty()).then(|| format!("left out: {}", names.join(", ")))
}

fn is_demo(object: &Object, administrator: &str) -> bool {
    match (object, object.name()) {
        (Object::User(_), name) if name == administrator => false,
        (Object::User(user), PERSON) => {
            let has_email = user.spec.as_ref().is_some_and(|spec| !spec.email.is_empty());
            !has_email && login::identities(user).is_empty()
        }
        (Object::User(_), name) => PROGRAMS.contains(&name),
        (Object::Credential(_), name) => KEYS.contains(&name),
        (Object::Policy(_), "developers-may-call" | "ai-users")
        | (Object::Secret(_), "demo-upstream-token")
        | (Object::Config(_), "demo-shop-openapi") => true,
        _ => false,
    }
}

/// Invitations and personal keys are made again, and not rotated.
fn is_left_key(object: &Object, gone: &Names) -> bool {
    let Object::Credential(credential) = object else { return false };
    let Some(spec) = &credential.spec else { return false };
    let is_ownerless = spec.user == ROOT || gone.contains(&(Kind::User, spec.user.clone()));
    is_ownerless || key::is_personal(credential) || spec.r#type() == credential::spec::Type::Invitation
}

fn keep_needed(objects: &[Object], gone: &mut Names) {
    let mut unvisited: Vec<_> = objects.iter().filter(|object| !gone.contains(&name_of(object))).collect();
    while let Some(object) = unvisited.pop() {
        for reference in validate::references(object) {
            let needed = (reference.kind, reference.name);
            if gone.remove(&needed) {
                unvisited.extend(objects.iter().find(|object| name_of(object) == needed));
            }
        }
    }
}

/// Whether it is a Budget whose User or key is gone. One for a Service stays, and limits the next of that name.
fn limits_nothing(object: &Object, gone: &Names) -> bool {
    object.kind() == Kind::Budget
        && validate::names(object, |on_delete| on_delete == OnDelete::Keep)
            .into_iter()
            .any(|named| named.kind != Kind::Service && gone.contains(&(named.kind, named.name)))
}

fn leads_to_demo(config: &Config) -> bool {
    let upstreams = config::upstream_urls(config, "");
    !upstreams.is_empty() && upstreams.iter().all(|upstream| is_url(upstream.url))
}

fn is_gone(service: &str, gone: &Names) -> bool {
    gone.contains(&(Kind::Service, name::canonical_service(service)))
}

fn has_only_demos(spec: &Spec, gone: &Names) -> bool {
    let spec = long_form::expanded(spec);
    let configs = config::all(&spec).map(|(_, config)| config).filter(|config| config.upstream.is_some());
    let servers = spec.config.iter().filter_map(mcp::block).flat_map(|block| &block.servers);
    let services = servers.filter(|server| !server.service.is_empty()).map(|server| is_gone(&server.service, gone));
    let are_demos: Vec<_> = configs.map(leads_to_demo).chain(services).collect();
    !are_demos.is_empty() && !are_demos.contains(&false)
}

/// Takes the demo's models and MCP servers out of a Service that also has others.
fn remove_parts(object: &mut Object, gone: &Names) {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return };
    let Some(rest) = without_parts(spec, gone) else { return };
    *spec = rest;
    // A rule or a guard may still use a configuration.
    let is_use = |path: &str| [".config", ".configName", ".parent"].iter().any(|end| path.ends_with(end));
    let used: HashSet<_> =
        addresses::texts(object).into_iter().filter(|(path, _)| is_use(path)).map(|(_, name)| name).collect();
    if let Object::Service(Service { spec: Some(spec), .. }) = object
        && let Some(dynamic) = &mut spec.dynamic_config
    {
        dynamic.configs.retain(|config| !leads_to_demo(config) || used.contains(&config.name));
        spec.dynamic_config.take_if(|dynamic| dynamic.configs.is_empty() && dynamic.rules.is_empty());
    }
}

/// `None` if no part would be left: without a list, a Service passes everything on.
fn without_parts(spec: &Spec, gone: &Names) -> Option<Spec> {
    let is_demo = |name: &str| !name.is_empty() && config::find(spec, name).is_some_and(leads_to_demo);
    let mut rest = spec.clone();
    let is_empty = match rest.config.as_mut()?.r#type.as_mut()? {
        Type::Llm(block) => {
            block.models.retain_mut(|model| {
                let before = model.targets.len();
                model.targets.retain(|target| !is_demo(&target.config));
                before == 0 || !model.targets.is_empty()
            });
            block.models.is_empty() && block.providers.is_empty()
        }
        Type::Mcp(block) => {
            block.servers.retain(|server| !is_demo(&server.config) && !is_gone(&server.service, gone));
            block.servers.is_empty()
        }
        _ => return None,
    };
    // The only `allow`, which made the Service short, may have been on a demo.
    if !long_form::is_short(&rest) {
        rest.set_mode(long_form::mode(spec));
        rest.is_public = long_form::is_public(spec);
    }
    (!is_empty).then_some(rest)
}
