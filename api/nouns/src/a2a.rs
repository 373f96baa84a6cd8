//! The fields of a Service whose upstream is an A2A agent.

use serde_json::{Value, json};

use crate::{Draft, Error, Field, field, json, service};

const BLOCK: &str = "spec.config.http.a2a";
const OTHER_USES: &[&str] = &["web", "mcp", "mcp-server", "route", "open-route", "openapi", "egress"];

pub const FIELDS: [Field; 3] = [
    Field::flag("a2a", "A2A agent", "The upstream is an A2A agent. Each User reaches only their own tasks")
        .at(BLOCK)
        .excludes(OTHER_USES)
        .rare()
        .reads(read_flag)
        .writes(write_flag),
    Field::new(
        "a2a-endpoint",
        "A2A agent's endpoint",
        "/PATH",
        "The A2A agent's path for JSON-RPC, if it isn't that of the upstream's URL",
    )
    .at("spec.config.http.a2a.endpoint")
    .excludes(OTHER_USES)
    .rare()
    .reads(read_path),
    Field::new(
        "a2a-card",
        "A2A agent's card",
        "/PATH",
        "The path of the A2A agent's card, if it isn't `/.well-known/agent-card.json` below the upstream's URL",
    )
    .at("spec.config.http.a2a.cardPath")
    .excludes(OTHER_USES)
    .rare()
    .reads(read_path),
];

fn applies(draft: &Draft) -> bool {
    service::is_http(draft) && draft.at("spec.egress").is_null()
}

fn read_flag(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    applies(draft).then(|| json::texts(&json!(draft.at(BLOCK).is_object())))
}

fn read_path(draft: &Draft, field: &Field) -> Option<Vec<String>> {
    field::read(draft, field).filter(|_| applies(draft))
}

fn write_flag(draft: &mut Draft, field: &Field, values: &[String]) -> Result<(), Error> {
    let is_agent = draft.at(BLOCK).is_object();
    if values.is_empty() && is_agent {
        draft.lift(field.name, "without `a2a`, each caller can reach everybody's tasks".to_owned());
        draft.put(BLOCK, Value::Null);
    } else if !values.is_empty() && !is_agent {
        draft.put(BLOCK, json!({}));
    }
    Ok(())
}
