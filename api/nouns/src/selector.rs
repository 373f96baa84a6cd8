//! The fields of a selector: a requirement's own, or those in a plugin's condition.

use crate::{Draft, Error, Field, Type, field, json};

pub const OF_REQUIREMENT: [Field; 6] = fields(["models", "tools", "operations", "hosts", "paths", "methods"]);

pub const OF_PLUGIN: [Field; 6] = fields([
    "condition.select.models",
    "condition.select.tools",
    "condition.select.operations",
    "condition.select.hosts",
    "condition.select.paths",
    "condition.select.methods",
]);

const fn fields([models, tools, operations, hosts, paths, methods]: [&'static str; 6]) -> [Field; 6] {
    const fn list(field: Field, path: &'static str) -> Field {
        field.at(path).list().reads(read)
    }
    let of_models = "Only for these models, under any of their names. A name may end with `*`";
    let of_tools = "Only for these MCP tools, as clients see them. A name may end with `*`";
    let of_operations = "Only for these operations of the OpenAPI document. A name may end with `*`";
    [
        list(Field::new("model", "Models", "MODEL", of_models).of(Type::Model), models),
        list(Field::new("tool", "Tools", "TOOL", of_tools), tools),
        list(Field::new("operation", "Operations", "ID", of_operations).rare(), operations),
        list(Field::new("host", "Hosts", "HOST", "Only for these hosts that sandboxes reach").rare(), hosts),
        list(Field::new("path", "Paths", "/PATH", "Only under these paths"), paths),
        list(Field::new("method", "Methods", "METHOD", "Only for these HTTP methods, such as `DELETE`"), methods),
    ]
}

/// A condition has a selector or something else, and never both.
fn read(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let condition = draft.at("condition");
    field::read(draft, field).filter(|_| condition.is_null() || json::has_only(condition, &["select"]))
}

/// Begins a named item of a stored Service.
pub fn start(draft: &mut Draft) -> Result<(), Error> {
    draft.require_service()?;
    draft.put("name", draft.name.as_str().into());
    Ok(())
}
