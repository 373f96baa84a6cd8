//! What the playground makes of a tool's input schema. Its server has written that, so the work on it is bounded.

use serde_json::{Map, Value, json};

const DEPTH_MAX: usize = 6;
const VALUES_MAX: usize = 200;

/// Arguments to start from: the required ones, or all if none is.
pub fn example(schema: &Value) -> Value {
    Some(Example { root: schema, left: VALUES_MAX }.of(schema, 0)).filter(Value::is_object).unwrap_or_else(|| json!({}))
}

struct Example<'a> {
    root: &'a Value,
    /// How many more values it may make.
    left: usize,
}

impl Example<'_> {
    fn of(&mut self, schema: &Value, depth: usize) -> Value {
        self.left = self.left.saturating_sub(1);
        if depth > DEPTH_MAX || self.left == 0 {
            return Value::Null;
        }
        let given = ["/default", "/const", "/examples/0", "/example", "/enum/0"];
        if let Some(value) = given.iter().filter_map(|path| schema.pointer(path)).find(|value| !value.is_null()) {
            // A reference can repeat it many times.
            return if value.to_string().len() <= 1024 { value.clone() } else { Value::Null };
        }
        let root = self.root;
        let referred = schema["$ref"].as_str().and_then(|path| root.pointer(path.strip_prefix('#')?));
        let branch = || ["anyOf", "oneOf", "allOf"].iter().find_map(|name| schema[name].get(0));
        if let Some(other) = referred.or_else(branch).filter(|_| schema.get("properties").is_none()) {
            return self.of(other, depth + 1);
        }
        match schema["type"].as_str().or(schema["type"][0].as_str()) {
            Some("string") => json!(""),
            Some("integer" | "number") => {
                schema.get("minimum").filter(|it| it.is_number()).cloned().unwrap_or(json!(0))
            }
            Some("boolean") => json!(false),
            Some("array") => schema.get("items").map(|item| self.of(item, depth + 1)).into_iter().collect(),
            Some("object") | None => self.object(schema, depth),
            Some(_) => Value::Null,
        }
    }

    fn object(&mut self, schema: &Value, depth: usize) -> Value {
        let (properties, limit) = (&schema["properties"], self.left);
        let required = schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let mut names: Vec<_> = required.take(limit).collect();
        if names.is_empty() {
            names.extend(properties.as_object().into_iter().flat_map(Map::keys).map(String::as_str).take(limit));
        }
        let values = names.into_iter();
        values.map_while(|name| (self.left > 0).then(|| (name, self.of(&properties[name], depth + 1)))).collect()
    }
}

/// Only the part of a schema that names headers, if it has one.
pub fn with_headers(schema: &Value) -> Option<Value> {
    let properties = schema["properties"].as_object().into_iter().flatten();
    let inner: Map<_, _> = properties.filter_map(|(name, one)| Some((name.clone(), with_headers(one)?))).collect();
    match schema.get("x-mcp-header") {
        Some(header) => Some(json!({ "x-mcp-header": header, "type": schema["type"] })),
        None => (!inner.is_empty()).then(|| json!({ "type": "object", "properties": inner })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_example_follows_the_schema_and_ends() {
        let properties = json!({
            "count": { "type": "integer", "minimum": 1 },
            "tags": { "type": "array", "items": { "enum": ["red"] } },
            "place": { "anyOf": [{ "$ref": "#/$defs/place" }, { "type": "null" }] },
            "optional": { "type": "string" },
        });
        let place = json!({ "properties": { "city": { "type": "string", "default": "Oslo" } } });
        let schema =
            json!({ "required": ["count", "tags", "place"], "properties": properties, "$defs": { "place": place } });
        assert_eq!(example(&schema), json!({ "count": 1, "tags": ["red"], "place": { "city": "Oslo" } }));
        let endless: Value = (0..100).map(|name| (name.to_string(), json!({ "$ref": "#" }))).collect();
        assert!(example(&json!({ "properties": endless })).to_string().len() < 20_000);
        assert_eq!(example(&json!(true)), json!({}));
    }
}
