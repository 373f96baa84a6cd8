//! Suggests what was meant by a key that a message doesn't have.

use prost_reflect::{FieldDescriptor, Kind as Type, MessageDescriptor};

use super::{alias, short_form};
use crate::{Kind, suggest::did_you_mean, validate};

/// How many levels below a message a misplaced key is looked for.
const DEPTH_MAX: usize = 3;

/// The end of the error message for `key` in the message at `path`. Empty if there is nothing to suggest.
pub(super) fn hint(kind: Option<Kind>, message: &MessageDescriptor, path: &str, key: &str) -> String {
    if path == "metadata" && key == "namespace" {
        return match kind {
            Some(Kind::Service) => "; the Namespace is part of a Service's name, like `name: web.prod`".to_owned(),
            _ => "; only Services belong to a Namespace".to_owned(),
        };
    }
    if message.full_name().ends_with(".Service.Spec.Config") && alias::is_http_member(key) {
        return format!("; it belongs to the part for the Service's mode, e.g. `http.{key}`");
    }
    if kind == Some(Kind::Service) && path == "spec" && key == "selector" {
        return "; Kustomize's `commonLabels` adds it, so use `labels` without `includeSelectors`".to_owned();
    }
    if kind == Some(Kind::Group) && path == "spec" && matches!(key, "members" | "users") {
        return "; each User lists its Groups in `spec.groups`".to_owned();
    }
    if kind == Some(Kind::Credential) && path == "spec" && matches!(key, "model" | "models") {
        return "; write `scope: {models: [NAME]}`, as `octeliumctl create key --model` does".to_owned();
    }
    if let Some(hint) = short_form::hint(message, key) {
        return hint.to_owned();
    }
    let fields: Vec<_> = message.fields().collect();
    let names = || fields.iter().map(|field| field.name());
    let typo = did_you_mean(key, names());
    if !typo.is_empty() {
        return typo;
    }
    // `policy` and `policies` are too far apart for a typo.
    let plural = key.strip_suffix('y').and_then(|stem| names().find(|name| name.strip_suffix("ies") == Some(stem)));
    let nested = || nested(message, key).map(|below| if path.is_empty() { below } else { format!("{path}.{below}") });
    plural.map(str::to_owned).or_else(nested).map(|meant| format!("; did you mean `{meant}`?")).unwrap_or_default()
}

/// The shortest path from `message` to a supported field named `key`.
fn nested(message: &MessageDescriptor, key: &str) -> Option<String> {
    let mut level = vec![(String::new(), message.clone())];
    for _ in 0..=DEPTH_MAX {
        let mut next = Vec::new();
        for (prefix, message) in &level {
            let is_supported =
                |field: &FieldDescriptor| field.name() == "spec" || validate::not_served(field).is_none();
            for field in message.fields().filter(is_supported) {
                if field.name() == key {
                    return Some(format!("{prefix}{key}"));
                }
                if let Type::Message(inner) = field.kind()
                    && !field.is_list()
                    && !field.is_map()
                    && inner.full_name().starts_with("octelium.api.main.core.")
                {
                    next.push((format!("{prefix}{}.", field.name()), inner));
                }
            }
        }
        level = next;
    }
    None
}
