//! Completes an imported `spec` with its callers, and fits it into a Service of the cluster that has short fields.

use anyhow::ensure;
use octelium_api::{
    Kind, Object, allow,
    core::{Service, service::Spec},
    long_form, manifest,
};
use serde_json::{Value, json};

use super::parse_name;
use crate::output;

/// The lists whose items can have an `allow`, and the members of which the first names an item.
const PARTS: [(&str, [&str; 2]); 3] = [
    ("/config/llm/providers", ["name", "type"]),
    ("/config/llm/models", ["name", "name"]),
    ("/config/mcp/servers", ["config", "service"]),
];

/// Who may call the Service.
#[derive(Debug, clap::Args)]
pub struct Callers {
    /// A Group whose members may call the Service. Can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    allow_group: Vec<String>,
    /// A User who may call the Service. Can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    allow_user: Vec<String>,
    /// A team whose members may call the Service. Can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    allow_team: Vec<String>,
    /// A Policy that decides who may call the Service. Can be repeated
    #[arg(long, value_name = "NAME", value_parser = |text: &str| parse_name(Kind::Policy, text))]
    pub(super) policy: Vec<String>,
}

impl Callers {
    /// The lists of an `allow`.
    pub(super) fn lists(&self) -> [(&'static str, &Vec<String>); 3] {
        [("groups", &self.allow_group), ("users", &self.allow_user), ("teams", &self.allow_team)]
    }

    fn allow(&self) -> Option<Value> {
        let given: Vec<_> = self.lists().into_iter().filter(|(_, names)| !names.is_empty()).collect();
        (!given.is_empty()).then(|| given.into_iter().map(|(list, names)| (list, json!(names))).collect())
    }
}

/// The `spec` of the cluster's Service, if it has a short field. Such a Service is updated, where another is replaced.
pub(super) fn updated(current: Option<&Object>) -> Option<&Spec> {
    let Object::Service(Service { spec, .. }) = current? else { return None };
    spec.as_ref().filter(|spec| long_form::is_short(spec) || !allow::fields(spec).is_empty())
}

/// The `spec` to print. Only a new Service changes to the short form, in which an API gets other headers.
pub(super) fn complete(mut spec: Value, callers: &Callers, current: Option<&Object>) -> anyhow::Result<Value> {
    let allow = callers.allow();
    match updated(current) {
        Some(current) => spec = update(current, spec)?,
        None if current.is_none() && allow.is_some() => {
            spec["mode"] = Value::Null;
            shorten_upstream(&mut spec);
        }
        None => spec["isPublic"] = json!(true),
    }
    if let Some(allow) = allow {
        spec["allow"] = allow;
    }
    if !callers.policy.is_empty() {
        spec["authorization"]["policies"] = json!(callers.policy);
    }
    Ok(spec)
}

/// Moves an API's URL into `upstream`, with the prefix that its paths get.
fn shorten_upstream(spec: &mut Value) {
    let config = &mut spec["config"];
    let Some(long) = config["upstream"].as_object_mut() else { return };
    let Some(Value::String(mut url)) = long.remove("url") else { return };
    if long.is_empty() {
        config["upstream"] = Value::Null;
    }
    let path = &mut config["http"]["path"];
    if path.get("removePrefix").is_none() {
        url += path.take()["addPrefix"].as_str().unwrap_or_default();
    }
    spec["upstream"] = json!(url);
}

fn update(current: &Spec, imported: Value) -> anyhow::Result<Value> {
    let (mut spec, mode) = (manifest::message_to_json(current), long_form::mode(current).as_str_name());
    let is_api = imported["mode"] == "HTTP";
    ensure!(
        imported["mode"] == mode || is_api && mode == "WEB",
        "the cluster's Service of this name has mode {mode}; choose another --name, or delete it first"
    );
    if is_api {
        update_api(&mut spec, &imported, long_form::is_short(current));
    } else {
        replace_configs(&mut spec, imported)?;
    }
    output::note("this updates the cluster's Service, which keeps its callers unless you name others");
    Ok(spec)
}

fn update_api(spec: &mut Value, imported: &Value, is_short: bool) {
    let new = &imported["config"];
    let block = &mut spec["config"]["http"]["openapi"];
    let base_path = block["basePath"].take();
    block.clone_from(&new["http"]["openapi"]);
    block["basePath"] = base_path;
    for (name, value) in imported["authentication"].as_object().into_iter().flatten() {
        spec["authentication"][name].clone_from(value);
    }
    if let Some(upstream) = new.get("upstream") {
        spec["config"]["upstream"]["url"].clone_from(&upstream["url"]);
        spec["config"]["http"]["path"].clone_from(&new["http"]["path"]);
        if is_short {
            shorten_upstream(spec);
        }
    }
}

/// Providers, models and servers keep their `allow`. One that is gone may be back under another name, and open there.
pub(super) fn replace_configs(spec: &mut Value, mut imported: Value) -> anyhow::Result<()> {
    for (list, members) in PARTS {
        let name = |item: &Value| members.iter().find_map(|member| item[*member].as_str()).map(str::to_lowercase);
        let items = spec.pointer(list).and_then(Value::as_array).into_iter().flatten();
        for old in items.filter(|item| item["allow"].is_object()) {
            let items = imported.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
            let namesakes: Vec<_> = items.filter(|new| name(new) == name(old)).collect();
            ensure!(
                !namesakes.is_empty(),
                "`{}` in `spec{}` of the cluster's Service has an `allow`, but isn't in this file; remove it there first",
                name(old).unwrap_or_default(),
                list.replace('/', ".")
            );
            namesakes.into_iter().for_each(|new| new["allow"].clone_from(&old["allow"]));
        }
    }
    // These deny the tools that an MCP client's file excludes.
    for policy in imported["authorization"]["inlinePolicies"].as_array().into_iter().flatten() {
        match &mut spec["authorization"]["inlinePolicies"] {
            Value::Array(known) if known.contains(policy) => {}
            Value::Array(known) => known.push(policy.clone()),
            missing => *missing = json!([policy]),
        }
    }
    // No file has this setting.
    if spec["config"]["llm"]["estimatePrices"] == true {
        imported["config"]["llm"]["estimatePrices"] = json!(true);
    }
    for field in ["config", "dynamicConfig"] {
        spec[field] = imported[field].take();
    }
    Ok(())
}
