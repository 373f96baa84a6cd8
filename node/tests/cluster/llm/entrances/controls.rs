//! The rows: turns an entry of `controls.yaml` into resources.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};

use super::mocks::Mocks;
use crate::support::{
    llm::{Gateway, model, with},
    manifest::{inline, resource, rule},
    mcp,
};

/// That of a control's Budget or named configuration.
pub const NAME: &str = "control";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Control {
    /// Beside a rule that allows everything.
    rule: Option<Value>,
    /// The condition of more marks than a Session can have. So the attempt to store them shows, and leaves none behind.
    overmarked: Option<Value>,
    /// One of the plugins that every mode has.
    plugin: Option<Value>,
    /// Laid over `llm`.
    llm: Option<Value>,
    /// The `llm` of a configuration that a rule chooses for the marked prompt's model.
    chosen: Option<Value>,
    /// The spec of a Budget.
    pub budget: Option<Value>,
    /// The caller is a task with these limits.
    pub task: Option<Value>,
    /// What shows at the provider that it has edited a request.
    pub mark: Option<String>,
    /// Whether it acts only on a prompt that is sent again.
    pub is_repeated: bool,
    pub needs_raw_id: bool,
    pub trace: Option<Trace>,
}

/// Where a control shows that changes nothing for the caller or the provider.
#[derive(Deserialize)]
pub enum Trace {
    Shadow,
    Content,
}

impl Control {
    pub fn all(mocks: &Mocks) -> BTreeMap<String, Self> {
        let text = super::read("node/tests/cluster/llm/entrances/controls.yaml");
        serde_saphyr::from_str(&text.replace("$PROCESSOR", &mocks.processor.address)).unwrap()
    }

    /// The Services with this control: `ai` and `voice` have models, and `api` has them beside the operations that tools call.
    /// `agent` has none.
    pub fn resources(&self, gateway: &Gateway, mocks: &Mocks) -> Vec<Value> {
        let upstream = json!({ "url": mocks.provider.url() });
        let models =
            ["small", "large"].map(|name| model(name, &[&format!("oai/gpt-{name}"), &format!("ant/claude-{name}")]));
        let llm = self.llm.iter().cloned().fold(json!({ "models": models }), with);
        let plugins = self.plugin.as_ref().map_or(json!({}), |plugin| json!({ "plugins": [plugin] }));
        let marking = (0..=octelium_api::marks::OF_CLUSTER_MAX).filter_map(|number| {
            let condition = self.overmarked.as_ref()?;
            Some(json!({ "effect": "ALLOW", "condition": condition, "mark": format!("m{number}") }))
        });
        let rules: Vec<_> = [rule("ALLOW", "true")].into_iter().chain(self.rule.clone()).chain(marking).collect();

        let mut configs = gateway.configs()[..2].to_vec();
        configs.iter_mut().for_each(|config| config["upstream"] = upstream.clone());
        configs[0]["llm"]["passRoutes"] = json!(["POST /v1/alpha/search"]);
        let judge = json!({ "name": "judge", "upstream": { "url": mocks.judge.url() } });
        configs.push(judge.clone());
        configs.extend(self.chosen.iter().map(|llm| json!({ "name": NAME, "parent": "default", "llm": llm })));
        let choice = json!({ "condition": { "match": "ctx.request.llm.model == 'large'" }, "configName": NAME });
        let service = |name, mode: &str, config: Value, configs: Vec<Value>| {
            let dynamic = json!({ "configs": configs, "rules": self.chosen.as_ref().map(|_| [&choice]) });
            let spec = json!({ "mode": mode, "isPublic": true, "authorization": inline(&rules), "config": config });
            resource("Service", name, with(spec, json!({ "dynamicConfig": dynamic })))
        };

        let agent =
            json!({ "upstream": upstream, "http": with(json!({ "a2a": { "endpoint": "/a2a" } }), plugins.clone()) });
        let http = with(json!({ "llm": llm, "openapi": { "fromConfig": "operations" } }), plugins.clone());
        let llm = with(with(llm, plugins), json!({ "passThrough": ["BATCHES"] }));
        let long_configs = configs.iter().cloned().map(long_form).collect();
        let voice = with(llm.clone(), json!({ "passThrough": ["REALTIME"] }));
        let mut all = vec![
            service("voice", "LLM", json!({ "llm": voice }), for_voice(configs.clone(), mocks)),
            service("ai", "LLM", json!({ "llm": llm }), configs),
            service("api", "HTTP", json!({ "upstream": upstream, "http": http }), long_configs),
        ];
        all.push(with(
            service("agent", "HTTP", agent, vec![judge]),
            json!({ "spec": { "dynamicConfig": { "rules": null } } }),
        ));
        all.extend(self.budget.clone().map(|spec| resource("Budget", NAME, spec)));
        all
    }
}

/// The same names for the two providers, so that a control's models fit. The second one speaks Gemini's protocol.
fn for_voice(mut configs: Vec<Value>, mocks: &Mocks) -> Vec<Value> {
    configs[..2].iter_mut().for_each(|config| config["upstream"]["url"] = json!(mocks.voice.url()));
    configs[1]["llm"]["translation"]["upstreamProtocol"] = json!("GEMINI");
    configs
}

/// A named configuration as mode HTTP takes it.
fn long_form(config: Value) -> Value {
    let http = config.get("llm").map(|llm| json!({ "llm": with(llm.clone(), json!({ "auth": null })) }));
    with(config, json!({ "llm": null, "http": http }))
}

/// The document of `api`, and the Service that has its operations as the tools `api_note` and `api_chat`.
pub fn tools() -> Vec<Value> {
    let operation = |id: &str| {
        let body = json!({ "required": true, "content": { "application/json": { "schema": { "type": "object" } } } });
        json!({ "post": { "operationId": id, "requestBody": body, "responses": { "200": { "description": "OK" } } } })
    };
    let paths = json!({ "/notes": operation("note"), "/v1/chat/completions": operation("chat") });
    let document = json!({ "openapi": "3.1.0", "info": { "title": "Notes", "version": "1" }, "paths": paths });
    vec![
        with(resource("Config", "operations", json!({})), json!({ "data": { "value": document.to_string() } })),
        mcp::service(&[], json!({ "servers": [{ "service": "api" }] })),
    ]
}
