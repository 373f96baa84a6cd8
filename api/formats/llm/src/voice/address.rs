//! The query of a caller's handshake, and the path and query of the provider's.

use std::sync::Arc;

use percent_encoding::{percent_decode_str, utf8_percent_encode};

use super::unsupported;
use crate::{Invalid, Protocol, Recognized, endpoint::ESCAPED, prompt::model_name};

/// The model that an escaped query names.
///
/// # Errors
/// If it names two, or has another parameter. Some, like `call_id`, would join the conversation of someone else.
pub fn model_in_query(query: &str) -> Result<Option<Arc<str>>, Invalid> {
    let mut model = None;
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        match name {
            "api-version" => {}
            "model" | "deployment" => {
                let named = model_name(&percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy())?;
                if *model.get_or_insert_with(|| named.clone()) != named {
                    return Err(Invalid::Member("model", "must be named only once"));
                }
            }
            _ => return Err(unsupported(name)),
        }
    }
    Ok(model)
}

/// A model at a provider.
#[derive(Debug, Clone, Copy)]
pub struct Address<'a> {
    /// The path of the provider's URL, without a final slash.
    pub base: &'a str,
    /// The provider's name of the model.
    pub model: &'a str,
    /// Azure's dated version.
    pub api_version: Option<&'a str>,
    /// Whether the provider is Vertex AI.
    pub is_vertex: bool,
}

impl Address<'_> {
    /// The path and query of the provider's handshake.
    pub fn target(&self, route: &Recognized) -> String {
        if route.protocol == Protocol::Gemini {
            return self.gemini_target(&route.segment);
        }

        let base = if self.base.is_empty() { "/v1" } else { self.base };
        let model = utf8_percent_encode(self.model, ESCAPED);
        match (self.api_version, base.strip_suffix("/openai/v1")) {
            (Some(version), Some(root)) => format!("{root}/openai/realtime?api-version={version}&deployment={model}"),
            // Azure's Voice Live.
            (Some(version), None) => format!("{base}/realtime?api-version={version}&model={model}"),
            (None, _) => format!("{base}/realtime?model={model}"),
        }
    }

    /// The model as a message to the provider names it.
    pub fn model_in_message(&self, protocol: Protocol) -> String {
        match protocol {
            Protocol::Gemini if self.is_vertex => {
                let publisher = self.vertex_parts().1.trim_start_matches('/');
                format!("{publisher}/models/{}", self.model)
            }
            Protocol::Gemini => format!("models/{}", self.model),
            _ => self.model.to_owned(),
        }
    }

    fn gemini_target(&self, asked_version: &str) -> String {
        if self.is_vertex {
            let (root, version) = split_version(self.vertex_parts().0);
            return format!("{root}/ws/google.cloud.aiplatform.{version}.LlmBidiService/BidiGenerateContent");
        }
        let (root, _) = split_version(self.base);
        format!("{root}/ws/google.ai.generativelanguage.{asked_version}.GenerativeService.BidiGenerateContent")
    }

    /// The base up to its version, and the publisher's resource name.
    fn vertex_parts(&self) -> (&str, &str) {
        let start = self.base.find("/projects/").or_else(|| self.base.find("/publishers/"));
        start.map_or((self.base, "publishers/google"), |start| self.base.split_at(start))
    }
}

fn split_version(base: &str) -> (&str, &str) {
    let split = base.rsplit_once('/').filter(|(_, last)| matches!(*last, "v1" | "v1alpha" | "v1beta" | "v1beta1"));
    split.unwrap_or((base, "v1"))
}
