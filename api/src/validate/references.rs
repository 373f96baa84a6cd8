//! Names in a resource that others must have.

use prost_reflect::{DynamicMessage, Value};

use crate::{Kind, Object, budget::Subject, core::identity_provider::spec::user_rule, login, name, team::Team};

/// A name that must exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// Where it stands, e.g. `spec.authorization.policies[0]`.
    pub path: String,
    /// What it names.
    pub kind: Kind,
    /// The name, for a Service in its stored form.
    pub name: String,
}

/// The names in `object` that must exist: Policies, Groups, Users, Secrets, Configs, Services, and what its own name says it is part of.
///
/// Empty names are left to [`super::check`]. A Policy's parent may turn out to be a team's Namespace.
pub fn references(object: &Object) -> Vec<Reference> {
    let mut list = Vec::new();
    match object {
        Object::Service(_) if !object.name().is_empty() => {
            add(&mut list, "metadata.name", Kind::Namespace, name::split_service(object.name()).1);
        }
        Object::Policy(_) => {
            if let Some(parent) = name::parent_policy(object.name()) {
                add(&mut list, "metadata.name", Kind::Policy, parent);
            }
        }
        Object::Secret(_)
        | Object::Config(_)
        | Object::User(_)
        | Object::Credential(_)
        | Object::Budget(_)
        | Object::Notifier(_) => {
            add(&mut list, "metadata.name", Kind::Namespace, name::suffix(object.name()).unwrap_or_default());
        }
        _ => {}
    }
    let message = object.dynamic();
    if let Some(spec) = message.get_field_by_name("spec").as_deref().and_then(Value::as_message) {
        walk("spec", spec, &mut list);
    }
    // The names of these fields mean references only here.
    match object {
        Object::User(user) => {
            for (index, group) in user.spec.iter().flat_map(|spec| &spec.groups).enumerate() {
                add(&mut list, &format!("spec.groups[{index}]"), Kind::Group, group);
            }
            for (index, identity) in login::identities(user).iter().enumerate() {
                let path = format!("spec.authentication.identities[{index}].identityProvider");
                add(&mut list, &path, Kind::IdentityProvider, &identity.identity_provider);
            }
        }
        Object::IdentityProvider(provider) => {
            for (index, rule) in provider.spec.iter().flat_map(|spec| &spec.group_rules).enumerate() {
                add(&mut list, &format!("spec.groupRules[{index}].group"), Kind::Group, &rule.group);
            }
            for (index, rule) in provider.spec.iter().flat_map(|spec| &spec.user_rules).enumerate() {
                if let Some(user_rule::Type::User(user)) = &rule.r#type {
                    add(&mut list, &format!("spec.userRules[{index}].user"), Kind::User, user);
                }
            }
        }
        Object::Service(service) => {
            let blocks = service.spec.iter().filter_map(|spec| spec.authentication.as_ref());
            for (index, provider) in blocks.clone().flat_map(|block| &block.certificate_providers).enumerate() {
                let path = format!("spec.authentication.certificateProviders[{index}]");
                add(&mut list, &path, Kind::IdentityProvider, provider);
            }
            for (index, provider) in blocks.flat_map(|block| &block.bearer_providers).enumerate() {
                let path = format!("spec.authentication.bearerProviders[{index}]");
                add(&mut list, &path, Kind::IdentityProvider, provider);
            }
        }
        // Its Users, key and Services needn't exist: a Budget must hold up neither a revocation nor someone's leaving.
        Object::Budget(budget) => match budget.spec.as_ref().map(Subject::of) {
            Some(Subject::Group(group)) => add(&mut list, "spec.for.group", Kind::Group, group),
            Some(Subject::Team(team)) => add(&mut list, "spec.for.team", Kind::Namespace, team),
            _ => {}
        },
        Object::Namespace(_) if let Some(team) = Team::of(object) => {
            for (field, members) in crate::team::lists(team.spec) {
                for (index, group) in members.groups.iter().enumerate() {
                    add(&mut list, &format!("spec.team.{field}.groups[{index}]"), Kind::Group, group);
                }
            }
            for (index, lent) in team.spec.lent_secrets.iter().enumerate() {
                add(&mut list, &format!("spec.team.lentSecrets[{index}].name"), Kind::Secret, &lent.name);
            }
        }
        Object::Credential(credential) => {
            if let Some(spec) = &credential.spec {
                add(&mut list, "spec.user", Kind::User, &spec.user);
            }
        }
        _ => {}
    }
    list
}

fn add(list: &mut Vec<Reference>, path: &str, kind: Kind, name: &str) {
    if !name.is_empty() {
        list.push(Reference { path: path.to_owned(), kind, name: name.to_owned() });
    }
}

/// Fields whose names mean a reference everywhere.
fn walk(path: &str, message: &DynamicMessage, list: &mut Vec<Reference>) {
    let descriptor = prost_reflect::ReflectMessage::descriptor(message);
    let in_service = descriptor.full_name().contains(".Service.Spec.Config.");
    let in_upstream = descriptor.full_name().contains(".Service.Spec.Config.Upstream");
    for (field, value) in message.fields() {
        let path = format!("{path}.{}", field.name());
        match (field.name(), value) {
            ("fromSecret", Value::String(name)) => add(list, &path, Kind::Secret, name),
            ("fromConfig", Value::String(name)) if in_service => add(list, &path, Kind::Config, name),
            ("group", Value::String(name)) if path.ends_with(".approval.group") => add(list, &path, Kind::Group, name),
            ("service", Value::String(name)) if path.contains("mcp.servers[") => {
                add(list, &path, Kind::Service, &name::canonical_service(name))
            }
            ("user", Value::String(name)) if in_upstream => add(list, &path, Kind::User, name),
            ("policies", Value::List(names)) => {
                for (index, name) in names.iter().filter_map(Value::as_str).enumerate() {
                    add(list, &format!("{path}[{index}]"), Kind::Policy, name);
                }
            }
            (_, Value::Message(message)) => walk(&path, message, list),
            (_, Value::List(items)) => {
                for (index, item) in items.iter().enumerate() {
                    if let Value::Message(message) = item {
                        walk(&format!("{path}[{index}]"), message, list);
                    }
                }
            }
            _ => {}
        }
    }
}
