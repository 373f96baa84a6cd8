//! Reads and writes a manifest by paths like `spec.routes.0.path`.

use serde_json::Value;

/// The blocks that mean something even when they are empty.
const KEPT: [&str; 8] = ["spec", "metadata", "allow", "approval", "team", "oidc", "github", "a2a"];

/// Null if it is missing.
pub fn get<'v>(root: &'v Value, path: &str) -> &'v Value {
    let steps = path.split('.').filter(|step| !step.is_empty());
    steps.fold(root, |value, step| step.parse::<usize>().map_or(&value[step], |index| &value[index]))
}

/// A default value removes the member, and the blocks that this leaves empty. An index must exist.
pub fn put(root: &mut Value, path: &str, value: Value) {
    let is_removal = value.is_null() || value == false || value == "" || value.as_array().is_some_and(Vec::is_empty);
    if is_removal && get(root, path).is_null() {
        return;
    }

    let (step, rest) = path.split_once('.').unwrap_or((path, ""));
    let member = match step.parse::<usize>() {
        Ok(index) => &mut root[index],
        Err(_) => &mut root[step],
    };
    if rest.is_empty() {
        *member = value;
    } else {
        put(member, rest, value);
    }

    let is_gone = rest.is_empty() || (has_only(member, &[]) && !KEPT.contains(&step));
    if is_removal
        && is_gone
        && let Some(members) = root.as_object_mut()
    {
        members.remove(step);
    }
}

/// Whether it is a block without any other members than these.
pub fn has_only(value: &Value, names: &[&str]) -> bool {
    value.as_object().is_some_and(|members| members.keys().all(|name| names.contains(&name.as_str())))
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// A scalar or a list of them, as they are typed.
pub fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::Null | Value::Bool(false) => Vec::new(),
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        other => vec![other.to_string()],
    }
}

/// The list with an item for each of `names`. Items that stay keep their place and settings, as do those without a name.
pub fn with_names(
    list: &Value,
    names: &[String],
    name_of: &dyn Fn(&Value) -> Option<String>,
    new_item: &dyn Fn(&str) -> Value,
) -> Value {
    let mut list = items(list).to_vec();
    list.retain(|item| name_of(item).is_none_or(|name| names.contains(&name)));

    let present: Vec<_> = list.iter().filter_map(name_of).collect();
    list.extend(names.iter().filter(|name| !present.contains(name)).map(|name| new_item(name)));
    list.into()
}
