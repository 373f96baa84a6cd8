//! Joins what servers say of themselves into one result of `server/discover` or `initialize`.

use serde_json::{Map, Value, json};

use crate::{Change, Json, Version, edited, meta, repair, string};

/// How long clients may keep a result of `server/discover`.
const TTL_MS: u32 = 60_000;
/// The capabilities of lists. Rules and configurations change these, even if no server does.
const LISTS: [&str; 3] = ["tools", "prompts", "resources"];

/// A server's own result.
#[derive(Debug, Clone, Copy)]
pub struct Hello<'a> {
    /// The server's name.
    pub server: &'a str,
    /// The version that it is spoken to in.
    pub version: Version,
    /// The result.
    pub result: Json<'a>,
}

/// The result for a client of `version` whose only server is this one.
pub fn single(hello: Hello<'_>, version: Version, served: &[Version]) -> String {
    if hello.version.is_modern() != version.is_modern() {
        let info = if hello.version.is_modern() {
            hello.result.get("_meta").get(meta::SERVER)
        } else {
            hello.result.get("serverInfo")
        };
        let info =
            serde_json::from_slice(info.raw()).unwrap_or_else(|_| json!({ "name": hello.server, "version": "" }));
        let instructions = hello.result.get("instructions").text().unwrap_or_default();
        return result(version, served, capabilities(hello, version), info, &instructions);
    }
    let mut changes = match version.is_modern() {
        true => vec![
            ("supportedVersions", Change::Set(Version::list(served))),
            ("cacheScope", Change::Set(string("private"))),
        ],
        false => vec![("protocolVersion", Change::Set(string(version.name())))],
    };
    let offered = LISTS.into_iter().filter(|list| hello.result.get("capabilities").get(list).is_object());
    let changing = offered.map(|list| (list, Change::Within(vec![("listChanged", Change::Set("true".to_owned()))])));
    changes.push(("capabilities", Change::Within(changing.collect())));
    edited(hello.result, &changes)
}

/// The result for a client of `version` at the gateway's Service `name`. Unless `is_complete`, some servers didn't answer.
pub fn joined(name: &str, hellos: &[Hello<'_>], is_complete: bool, version: Version, served: &[Version]) -> String {
    // A client that isn't told of a capability never asks for it, even once the server is back.
    let mut all =
        if is_complete { json!({ "tools": {} }) } else { json!({ "tools": {}, "prompts": {}, "resources": {} }) };
    hellos.iter().for_each(|hello| unite(&mut all, capabilities(*hello, version)));
    if let Some(Value::Object(tasks)) = all.get_mut("tasks") {
        tasks.remove("list");
    }
    let instructions = hellos.iter().filter_map(|hello| {
        let text = hello.result.get("instructions").text().filter(|text| !text.is_empty())?;
        Some(format!("## {}\n{text}", hello.server))
    });
    let info = json!({ "name": name, "version": env!("CARGO_PKG_VERSION") });
    result(version, served, all, info, &instructions.collect::<Vec<_>>().join("\n\n"))
}

fn capabilities(hello: Hello<'_>, version: Version) -> Value {
    let mut all: Map<String, Value> =
        serde_json::from_str(&repair::capabilities(hello.result.get("capabilities"), version)).unwrap_or_default();
    if hello.version.is_modern() != version.is_modern() {
        // Tasks have another form in each generation, which isn't translated.
        all.remove("tasks");
        if let Some(Value::Object(extensions)) = all.get_mut("extensions") {
            extensions.remove("io.modelcontextprotocol/tasks");
        }
    }
    all.into()
}

fn unite(all: &mut Value, more: Value) {
    match (all, more) {
        (Value::Object(all), Value::Object(more)) => {
            more.into_iter().for_each(|(name, value)| unite(all.entry(name).or_insert(Value::Null), value));
        }
        (all @ (Value::Null | Value::Bool(false)), more) if !more.is_null() => *all = more,
        _ => {}
    }
}

fn result(version: Version, served: &[Version], mut capabilities: Value, info: Value, instructions: &str) -> String {
    for list in LISTS {
        if let Some(Value::Object(offered)) = capabilities.get_mut(list) {
            offered.insert("listChanged".to_owned(), true.into());
        }
    }
    let mut result = match version.is_modern() {
        true => json!({
            "resultType": "complete", "supportedVersions": Value::from_iter(served.iter().map(|version| version.name())),
            "capabilities": capabilities, "_meta": { meta::SERVER: info }, "ttlMs": TTL_MS, "cacheScope": "private",
        }),
        false => json!({ "protocolVersion": version.name(), "capabilities": capabilities, "serverInfo": info }),
    };
    if !instructions.is_empty() {
        result["instructions"] = instructions.into();
    }
    result.to_string()
}
