//! Converts any message of the API between JSON and protobuf form, by its descriptor. It is read as manifests are, and a
//! resource that it holds as bytes is an object in JSON.

use std::sync::Arc;

use prost_reflect::{DynamicMessage, FieldDescriptor, Kind as Type, MessageDescriptor};
use serde_json::Value;

use super::{Error, Errors, Limits, read, tree, write};

/// The most scalars, lists and objects of a message. While it is read, each takes some hundred bytes.
const VALUES_MAX: usize = 500_000;

/// Whether a field holds a resource in protobuf form. Those are the bytes of a message of ours that names a `kind`.
pub fn holds_resource(field: &FieldDescriptor) -> bool {
    let is_beside_kind = |message: &MessageDescriptor| {
        message.package_name() == "octelium.control.v1" && message.get_field_by_name("kind").is_some()
    };
    field.kind() == Type::Bytes && !field.is_list() && is_beside_kind(field.parent_message())
}

/// The protobuf form of a message.
///
/// # Errors
/// Everything that is wrong with it, without positions.
pub fn from_json(descriptor: &MessageDescriptor, value: &Value) -> Result<Vec<u8>, Vec<Error>> {
    let source: Arc<str> = "json".into();
    let root = match count(value) {
        ..=VALUES_MAX => tree::from_json(value, &Limits::default()),
        _ => Err(tree::Error::new((0, 0), format!("more than {VALUES_MAX} values"))),
    };
    let read = root.map_err(|error| vec![error]).and_then(|root| read::any(descriptor, &root, &source));
    read.map_err(|found| Errors::of(source, found))
}

/// The JSON of a message in protobuf form, as [`super::to_json`] writes it.
///
/// # Errors
/// If `bytes` aren't such a message.
pub fn to_json(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<Value, prost::DecodeError> {
    Ok(write::tree(&DynamicMessage::decode(descriptor.clone(), bytes)?).into_json())
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::Array(items) => items.iter().map(count).sum(),
        Value::Object(members) => members.values().map(count).sum(),
        _ => 0,
    }
}
