//! The credential that the gateway sends to the upstream of a Service or route, or to an MCP server.

use octelium_api::Kind;
use serde_json::{Value, json};

use crate::{Draft, Error, Field, ROUTE, json, server, service};

const SHORT: &str = "spec.upstreamAuth";
const OF_ROUTE: &str = "upstreamAuth";
const NAMES: [&str; 3] = ["secret", "secret-header", "secret-user"];

pub const FIELDS: [Field; 3] = [
    Field::new(
        "secret",
        "Upstream's credential",
        "NAME",
        "The token or password that the gateway sends to the upstream. Callers never see it",
    )
    .data(Kind::Secret, "token")
    .at("fromSecret")
    .reads(read)
    .joint(),
    Field::new(
        "secret-header",
        "Header for the credential",
        "HEADER",
        "Send the credential in this header, such as `X-Api-Key`. Default: `Authorization: Bearer`",
    )
    .at(".header")
    .excludes(&["secret-user"])
    .rare()
    .reads(read)
    .joint(),
    Field::new(
        "secret-user",
        "User name for the credential",
        "NAME",
        "Send the credential as this user's password, by HTTP Basic",
    )
    .at("username")
    .rare()
    .reads(read)
    .joint(),
];

/// A credential that is written in the long form stays there.
pub fn path(draft: &Draft) -> String {
    if *draft.noun == ROUTE {
        return OF_ROUTE.to_owned();
    }
    let block = service::block(&draft.manifest);
    if draft.noun.is_part() {
        return format!("{}.{block}.auth", server::config_path(draft, &draft.name));
    }
    let long = format!("spec.config.{block}.auth");
    if draft.at(&long).is_null() { SHORT.to_owned() } else { long }
}

fn read(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    let path = path(draft);
    let auth = draft.at(&path);
    let is_known = path == SHORT || auth.is_null() || json::has_only(auth, &["bearer", "custom", "basic"]);
    let applies = match draft.noun.is_part() {
        _ if path == OF_ROUTE => true,
        true => server::has_config(draft) && (is_known || auth["userToken"].is_object()),
        false => is_known && !(auth.is_null() && service::has_only_parts(draft)),
    };

    let places: &[&str] = match field.name {
        "secret" => &["fromSecret", "bearer.fromSecret", "custom.value.fromSecret", "basic.password.fromSecret"],
        "secret-header" => &["header", "custom.header"],
        _ => &["username", "basic.username"],
    };
    applies.then(|| places.iter().flat_map(|place| json::texts(json::get(auth, place))).collect())
}

pub fn finish(draft: &mut Draft) -> Result<(), Error> {
    if !draft.changes_any(&NAMES) {
        return Ok(());
    }
    if draft.input.has("secret-header") || draft.input.has("secret-user") {
        draft.require_secret("upstream's credential")?;
    }

    let path = path(draft);
    let [secret, header, username] = NAMES.map(|field| draft.wanted(field).pop());
    let Some(secret) = secret else {
        if draft.at(&path)["userToken"].is_null() {
            draft.put(&path, Value::Null);
        }
        return Ok(());
    };

    let is_short = path == SHORT || path == OF_ROUTE;
    let source = json!({ "fromSecret": secret });
    let auth = match (header.filter(|_| !draft.input.has("secret-user")), username) {
        (Some(header), _) if is_short => json!({ "fromSecret": secret, "header": header }),
        (_, Some(username)) if is_short => json!({ "fromSecret": secret, "username": username }),
        _ if is_short => source,
        (Some(header), _) => json!({ "custom": { "header": header, "value": source } }),
        (_, Some(username)) => json!({ "basic": { "username": username, "password": source } }),
        _ => json!({ "bearer": source }),
    };
    draft.put(&path, auth);
    Ok(())
}
