//! The fields that take an [`amount`] as people write it. Each is stored in its plain form, which all versions read.

use prost_reflect::{FieldDescriptor, Kind, Value};

use super::{
    scalar::{Scalar, found, scalar},
    tree::{Content, Node},
};
use crate::amount;

/// Whether a text field holds US dollars, and so may also be written as a number.
pub fn is_dollars(field: &FieldDescriptor) -> bool {
    let Some(path) = field.full_name().strip_prefix("octelium.api.main.core.v1.") else { return false };
    let is_listed = match field.name() {
        "budget" => true,
        "price" => matches!(path, "Service.Spec.price" | "Service.Spec.PathRoute.price"),
        "total" | "perUser" | "perEndUser" | "amount" => path.starts_with("Budget."),
        _ => path.starts_with("Service.Spec.Config.LLM.Price."),
    };
    is_listed && field.kind() == Kind::String
}

/// Whether an integer field holds bytes, and so may also be written with a unit.
pub fn is_size(field: &FieldDescriptor) -> bool {
    (field.name().ends_with("Bytes") || field.name().ends_with("Size"))
        && matches!(field.kind(), Kind::Uint32 | Kind::Uint64)
}

/// `None`: `node` is read like any other value of the field's type. The error is a sentence.
pub(super) fn read(field: &FieldDescriptor, node: &Node<'_>) -> Option<Result<Value, String>> {
    let (Content::Plain(text) | Content::Text(text)) = &node.content else { return None };
    if is_dollars(field) {
        // Whoever uses an amount checks it, since the API's other clients send text too.
        return Some(Ok(Value::String(amount::dollars(text).unwrap_or_else(|| text.to_string()))));
    }
    let (number, expected) = match () {
        () if is_size(field) => (amount::bytes(text), "a size like 65536, 64KiB or 1.5MB"),
        () if field.full_name().ends_with("RateLimit.limit") => (amount::count(text), "an integer like 500 or 200k"),
        () => return None,
    };
    if !matches!(scalar(node), Some(Scalar::Text(_))) || super::scalar::value(&field.kind(), node, false).is_ok() {
        return None;
    }
    let Some(number) = number else { return Some(Err(format!("expected {expected}, found {}", found(node, false)))) };
    let value = match field.kind() {
        Kind::Uint32 => number.try_into().map(Value::U32),
        Kind::Int64 => number.try_into().map(Value::I64),
        _ => Ok(Value::U64(number)),
    };
    Some(value.map_err(|_| format!("{} is out of range", found(node, false))))
}
