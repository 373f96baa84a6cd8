//! The OpenAPI 3.1 document of the JSON API, made from the descriptors.

use octelium_api::descriptor;
use prost_reflect::MethodDescriptor;
use serde_json::{Map, Value, json};

use super::{MEDIA_TYPE, error, is_unary, schema::Schemas};
use crate::endpoints::call::needs;

pub fn document() -> Value {
    let (mut schemas, mut paths) = (Schemas::new(), Map::new());
    for method in descriptor::methods().filter(is_unary) {
        let path = descriptor::path_of(&method);
        let operation = operation(&method, &path, &mut schemas);
        paths.insert(path, json!({ "post": operation }));
    }
    let mut schemas = schemas.finish();
    schemas.insert("Error".to_owned(), error::schema());
    let error = content(json!({ "$ref": "#/components/schemas/Error" }));
    let mut document = json!({
        "openapi": "3.1.0",
        "info": { "title": "Octelium's control API", "version": env!("CARGO_PKG_VERSION") },
        "servers": [{ "url": "/" }],
        "security": [{ "bearer": [] }],
        "components": {
            "responses": { "Error": { "description": "The call has failed.", "content": error } },
            "securitySchemes": {
                "bearer": { "type": "http", "scheme": "bearer", "description": "An API key or an access token." },
                "refreshToken": { "type": "apiKey", "in": "header", "name": "x-octelium-refresh-token" },
            },
        },
    });
    // `json!` would copy them.
    document["paths"] = paths.into();
    document["components"]["schemas"] = schemas.into();
    document
}

fn operation(method: &MethodDescriptor, path: &str, schemas: &mut Schemas) -> Value {
    // As `core` in `octelium.api.main.core.v1`.
    let area = method.parent_service().package_name().rsplit('.').nth(1).unwrap_or_default().to_owned();
    let error = json!({ "$ref": "#/components/responses/Error" });
    let mut operation = json!({
        "operationId": format!("{area}{}", method.name()),
        "tags": [area],
        "requestBody": { "required": true, "content": content(schemas.message(&method.input())) },
        "responses": {
            "200": { "description": "The answer.", "content": content(schemas.message(&method.output())) },
            "4XX": error,
            "5XX": error,
        },
    });
    schemas.describe(&mut operation, method.full_name());
    if needs::is_login(path) {
        operation["security"] = json!([{}, { "refreshToken": [] }]);
    } else if !descriptor::is_read(path) {
        operation["parameters"] = headers(&area, method.name());
    }
    operation
}

/// The metadata that a change takes.
fn headers(area: &str, method: &str) -> Value {
    let is_conditional = area == "core" && ["Update", "Delete"].iter().any(|verb| method.starts_with(verb));
    let is_rotation = method == "GenerateCredentialToken";
    let all = [
        (area != "user", "allow-lockout", "boolean", "Makes a change also if it locks its own caller out."),
        (is_conditional, "if-match", "string", "The `resourceVersion` that the resource must have."),
        (is_rotation, "overlap", "string", "How long a replaced API key still works, such as `24h`."),
        (
            is_rotation,
            "if-rotations",
            "integer",
            "The Credential's `status.totalRotations`. It makes the call safe to repeat.",
        ),
        (is_rotation, "end-sessions", "boolean", "Also ends the Sessions of the replaced token."),
    ];
    let header = |(applies, name, of, text): (bool, &str, &str, &str)| {
        applies.then(|| json!({ "name": name, "in": "header", "description": text, "schema": { "type": of } }))
    };
    all.into_iter().filter_map(header).collect()
}

fn content(schema: Value) -> Value {
    json!({ MEDIA_TYPE: { "schema": schema } })
}
