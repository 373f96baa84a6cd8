//! The names of other resources in a resource. `references.txt` says which fields have them.

use std::{collections::HashMap, sync::LazyLock};

use prost_reflect::{DynamicMessage, FieldDescriptor, Value};

use crate::{Kind, Object, name, role::Role, team};

const PACKAGE: &str = "octelium.api.main.core.v1.";

/// The name of another resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// Where it stands, e.g. `spec.authorization.policies[0]`.
    pub path: String,
    /// What it names.
    pub kind: Kind,
    /// The name, for a Service in its stored form.
    pub name: String,
}

/// What happens when the resource that a field names is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnDelete {
    /// The name must exist, so the deletion is refused, unless it takes the referrer along.
    Restrict,
    /// The entry is removed; see [`crate::grants`].
    Revoke,
    /// The referrer is deleted too.
    Cascade,
    /// The name stays, and then means a namesake. It grants nothing.
    Keep,
}

/// What a text field holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextClass {
    /// No resource's name.
    Plain,
    /// The name of a resource of this kind.
    Name(Kind, OnDelete),
}

/// By the field's full name within the package.
static CLASSES: LazyLock<HashMap<String, TextClass>> = LazyLock::new(|| {
    let entry = |message: &str, word: &str| {
        let Some((field, target)) = word.split_once('=') else {
            return Some((format!("{message}.{word}"), TextClass::Plain));
        };
        let (kind, on_delete) = match target.split_once('/') {
            None => (target, OnDelete::Restrict),
            Some((kind, "revoke")) => (kind, OnDelete::Revoke),
            Some((kind, "cascade")) => (kind, OnDelete::Cascade),
            Some((kind, "keep")) => (kind, OnDelete::Keep),
            Some(_) => return None,
        };
        Some((format!("{message}.{field}"), TextClass::Name(kind.parse().ok()?, on_delete)))
    };
    let lines = include_str!("references.txt").lines().filter(|line| !line.starts_with('#'));
    let lists = lines.filter_map(|line| line.split_once(": "));
    lists.flat_map(|(message, words)| words.split(' ').filter_map(move |word| entry(message, word))).collect()
});

/// `None` for a field that nobody has classified.
pub fn text_class(field: &FieldDescriptor) -> Option<TextClass> {
    CLASSES.get(field.full_name().strip_prefix(PACKAGE)?).copied()
}

/// The names in `object` that must exist: first what its own name says it is part of, then its Policies, then the rest.
///
/// Empty names are left to [`super::check`]. A Policy's parent may turn out to be a team's Namespace.
pub fn references(object: &Object) -> Vec<Reference> {
    let parent = match object.kind() {
        _ if object.name().is_empty() => None,
        Kind::Policy => name::parent_policy(object.name()).map(|name| (Kind::Policy, name)),
        kind => team::namespace_by_name(kind, object.name()).map(|name| (Kind::Namespace, name)),
    };
    let mut list = names(object, |on_delete| on_delete == OnDelete::Restrict);
    list.sort_by_key(|reference| reference.kind != Kind::Policy);
    if let Some((kind, name)) = parent.filter(|(_, name)| !name.is_empty()) {
        list.insert(0, Reference { path: "metadata.name".to_owned(), kind, name: name.to_owned() });
    }
    list
}

/// The names in the `spec` of `object`, in the fields that are `wanted`.
pub fn names(object: &Object, wanted: fn(OnDelete) -> bool) -> Vec<Reference> {
    let mut list = Vec::new();
    if let Some(spec) = object.dynamic().get_field_by_name("spec").as_deref().and_then(Value::as_message) {
        walk("spec", spec, wanted, &mut list);
    }
    list
}

fn walk(path: &str, message: &DynamicMessage, wanted: fn(OnDelete) -> bool, list: &mut Vec<Reference>) {
    for (field, value) in message.fields() {
        let class = text_class(&field);
        for (index, item) in value.as_list().unwrap_or(std::slice::from_ref(value)).iter().enumerate() {
            let path = || match field.is_list() {
                true => format!("{path}.{}[{index}]", field.name()),
                false => format!("{path}.{}", field.name()),
            };
            match (item, class) {
                (Value::Message(inner), _) => walk(&path(), inner, wanted, list),
                (Value::String(name), Some(TextClass::Name(Kind::Policy, _))) if Role::compiled_in(name).is_some() => {}
                (Value::String(name), Some(TextClass::Name(kind, on_delete)))
                    if !name.is_empty() && wanted(on_delete) =>
                {
                    let name = if kind == Kind::Service { name::canonical_service(name) } else { name.clone() };
                    list.push(Reference { path: path(), kind, name });
                }
                _ => {}
            }
        }
    }
}
