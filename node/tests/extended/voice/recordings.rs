//! Reads the file that `OCTELIUM_CONVERSATIONS` names: gzipped lines of JSON, each a [`Recording`].
//!
//! The format is that of Pydantic AI's cassettes. They have no handshake, so the provider follows from names.

use std::{env, fs::File, io};

use flate2::read::GzDecoder;
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};

use crate::support::{
    llm::with,
    skip::skip_without_data,
    voice::{LIVE, site::Site},
};

const VERTEX_LOCATION: &str = "projects/acme/locations/global";

#[derive(Deserialize)]
pub struct Recording {
    pub name: String,
    interactions: Vec<Interaction>,
}

/// A message, which has `data`, or else the provider's Close.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Interaction {
    pub direction: Side,
    data: Option<Box<RawValue>>,
    code: Option<u16>,
    reason: String,
}

/// Who has sent a message.
#[derive(Clone, Default, Deserialize, PartialEq)]
pub enum Side {
    #[serde(rename = "sent")]
    Caller,
    #[default]
    #[serde(rename = "received")]
    Provider,
}

/// One for each connection.
pub fn all() -> Option<Vec<Recording>> {
    let Some(path) = env::var_os("OCTELIUM_CONVERSATIONS") else {
        skip_without_data("OCTELIUM_CONVERSATIONS names no file of recordings; see docs/src/developing.md");
        return None;
    };
    let text = io::read_to_string(GzDecoder::new(File::open(path).unwrap())).unwrap();

    let mut all = Vec::new();
    for line in text.lines() {
        let Recording { name, interactions } = serde_json::from_str(line).unwrap();
        if name.contains("sideband") {
            println!("{name}: left out, since it joins a call over WebRTC");
            continue;
        }
        let connections = interactions.split_inclusive(|interaction| interaction.data.is_none());
        all.extend(connections.map(|part| Recording { name: name.clone(), interactions: part.to_vec() }));
    }
    assert!(!all.is_empty());
    Some(all)
}

/// A Service for each provider, with its name and all its models.
pub fn services(site: &Site) -> [Value; 5] {
    let vertex = format!("/v1/{VERTEX_LOCATION}");
    [("openai", "/v1"), ("azure", ""), ("xai", "/v1"), ("gemini", ""), ("vertex", &vertex)].map(|(name, path)| {
        let auth = json!({ "bearer": { "fromSecret": "openai-key" } });
        let provider = json!({ "type": name.to_uppercase(), "url": site.provider.url() + path, "auth": auth });
        let models = json!([{ "name": "*", "targets": [{ "config": name }] }]);
        let llm = json!({ "passThrough": ["REALTIME"], "providers": [provider], "models": models });
        with(site.gateway.service(name, llm), json!({ "spec": { "dynamicConfig": null } }))
    })
}

impl Interaction {
    pub fn text(&self) -> &str {
        self.data.as_ref().unwrap().get()
    }

    pub fn json(&self) -> Value {
        serde_json::from_str(self.text()).unwrap()
    }
}

impl Recording {
    pub fn messages(&self) -> impl Iterator<Item = &Interaction> {
        self.interactions.iter().filter(|interaction| interaction.data.is_some())
    }

    pub fn close(&self) -> (u16, String) {
        let last = self.interactions.last().unwrap();
        (last.code.unwrap_or(1000), last.reason.clone())
    }

    /// The first message, if the protocol is Gemini's.
    pub fn setup(&self) -> Option<Value> {
        Some(self.interactions[0].json()).filter(|first| first["setup"].is_object())
    }

    pub fn setup_at_provider(&self) -> Option<Value> {
        let model = match self.provider() {
            "vertex" => format!("{VERTEX_LOCATION}/publishers/google/models/{}", self.model()),
            _ => format!("models/{}", self.model()),
        };
        Some(with(self.setup()?, json!({ "setup": { "model": model } })))
    }

    fn recorded_model(&self) -> String {
        let model =
            |message: Value| message.get("setup").or(message.get("session"))?["model"].as_str().map(str::to_owned);
        self.messages().map(Interaction::json).find_map(model).unwrap()
    }

    pub fn model(&self) -> String {
        // Azure's Voice Live adds the kind of its deployment.
        self.recorded_model().rsplit('/').next().unwrap().trim_end_matches("-global-standard").to_owned()
    }

    pub fn provider(&self) -> &'static str {
        match self.recorded_model() {
            model if model.contains("publishers/") => "vertex",
            model if model.starts_with("models/") => "gemini",
            model if model.starts_with("grok") => "xai",
            _ if self.name.contains("azure") => "azure",
            _ => "openai",
        }
    }

    /// The path and query that the provider expects.
    pub fn target(&self) -> String {
        match self.provider() {
            "vertex" => "/ws/google.cloud.aiplatform.v1.LlmBidiService/BidiGenerateContent".to_owned(),
            "gemini" => LIVE.to_owned(),
            "azure" => format!("/openai/v1/realtime?model={}", self.model()),
            _ => format!("/v1/realtime?model={}", self.model()),
        }
    }
}
