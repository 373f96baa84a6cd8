//! Reads the body of a POST, PUT or PATCH as a list of operations (RFC 7644 §3.5.2).

use serde_json::{Map, Value};

use super::{
    Fault,
    filter::{self, Path},
};

/// Entra's names have up to 256 characters.
const TEXT_BYTES_MAX: usize = 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Add,
    Replace,
    Remove,
}

#[derive(Debug, Clone)]
pub struct Operation {
    pub verb: Verb,
    pub path: Path,
    /// Null if there is none.
    pub value: Value,
}

/// Replaces each attribute of a whole resource.
///
/// # Errors
/// If the body isn't a JSON object.
pub fn of_resource(body: &[u8]) -> Result<Vec<Operation>, Fault> {
    Ok(each(Verb::Replace, object(body)?).collect())
}

/// # Errors
/// If the body isn't a `PatchOp`.
pub fn of_patch(body: &[u8]) -> Result<Vec<Operation>, Fault> {
    let syntax = |detail: &str| Fault::bad("invalidSyntax", detail);
    let Some(Value::Array(listed)) = take(&mut object(body)?, "Operations") else {
        return Err(syntax("`Operations` must be a list"));
    };
    let mut operations = Vec::new();
    for one in listed {
        let Value::Object(mut one) = one else { return Err(syntax("an operation must be an object")) };
        // Entra writes `Replace`.
        let verb = match take(&mut one, "op").as_ref().and_then(Value::as_str).map(str::to_ascii_lowercase).as_deref() {
            Some("add") => Verb::Add,
            Some("replace") => Verb::Replace,
            Some("remove") => Verb::Remove,
            _ => return Err(syntax("`op` must be add, replace or remove")),
        };
        match (take(&mut one, "path").filter(|path| !path.is_null()), take(&mut one, "value"), verb) {
            (Some(_), None, Verb::Add | Verb::Replace) => return Err(Fault::invalid("the operation needs a `value`")),
            (Some(path), value, _) => {
                let path = filter::path(path.as_str().unwrap_or_default())?;
                operations.extend(Operation::new(verb, path, value.unwrap_or_default()));
            }
            (None, _, Verb::Remove) => return Err(Fault::bad("noTarget", "`remove` needs a `path`")),
            (None, Some(Value::Object(attributes)), _) => operations.extend(each(verb, attributes)),
            (None, ..) => return Err(Fault::invalid("without a `path`, the `value` must be an object")),
        }
    }
    Ok(operations)
}

fn object(body: &[u8]) -> Result<Map<String, Value>, Fault> {
    // The parser's own message may quote the body, which can hold a password.
    serde_json::from_slice(body).map_err(|_| Fault::bad("invalidSyntax", "the body isn't a JSON object"))
}

fn take(object: &mut Map<String, Value>, name: &str) -> Option<Value> {
    object.iter_mut().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.take())
}

/// Entra also uses whole paths as names. What is no path is an attribute that isn't kept.
fn each(verb: Verb, attributes: Map<String, Value>) -> impl Iterator<Item = Operation> {
    attributes.into_iter().filter_map(move |(name, value)| Operation::new(verb, filter::path(&name).ok()?, value))
}

impl Operation {
    /// Null means "no value" (RFC 7643 §2.5): replacing by it removes, and adding it does nothing.
    fn new(verb: Verb, path: Path, value: Value) -> Option<Self> {
        match verb {
            Verb::Add if value.is_null() => None,
            Verb::Replace if value.is_null() => Some(Self { verb: Verb::Remove, path, value }),
            _ => Some(Self { verb, path, value }),
        }
    }

    /// What it leaves in a single attribute; null if nothing.
    pub(super) fn result(&self) -> &Value {
        if self.verb == Verb::Remove { &Value::Null } else { &self.value }
    }

    /// Its values for an attribute that has several.
    pub(super) fn values(&self) -> &[Value] {
        match &self.value {
            Value::Null => &[],
            Value::Array(all) => all,
            one => std::slice::from_ref(one),
        }
    }

    /// The new text of an attribute that a resource must have.
    pub(super) fn required(&self, name: &str) -> Result<String, Fault> {
        match self.verb {
            Verb::Remove => Err(Fault::bad("mutability", format!("`{name}` is required"))),
            _ => text(&self.value, name),
        }
    }
}

/// Null is the empty text.
pub(super) fn text(value: &Value, name: &str) -> Result<String, Fault> {
    match value {
        Value::Null => Ok(String::new()),
        Value::String(text) if text.len() <= TEXT_BYTES_MAX => Ok(text.clone()),
        _ => Err(Fault::invalid(format!("`{name}` must be a text of at most {TEXT_BYTES_MAX} bytes"))),
    }
}

/// Entra sends `"False"`.
pub(super) fn boolean(value: &Value, name: &str) -> Result<Option<bool>, Fault> {
    match value {
        Value::Null => Ok(None),
        Value::Bool(is) => Ok(Some(*is)),
        Value::String(text) if text.eq_ignore_ascii_case("true") => Ok(Some(true)),
        Value::String(text) if text.eq_ignore_ascii_case("false") => Ok(Some(false)),
        _ => Err(Fault::invalid(format!("`{name}` must be true or false"))),
    }
}
