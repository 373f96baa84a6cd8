//! Providers' own filters and privacy settings, which callers add to a request of another API. Each reaches its provider. At any
//! other, one that restricts something counts as content, so that no call passes unprotected.

use octelium_llm::{
    Protocol,
    filter::{NAMES, place},
    json::Json,
};

use crate::{Target, gemini::write_request::is_vertex, losses::Losses, out::put};

/// Those of a request, by the places of their [`NAMES`].
#[derive(Default)]
pub struct Protections<'a>([Json<'a>; NAMES.len()]);

pub fn is_named(name: &str) -> bool {
    place(name).is_some()
}

fn is_taken(name: &str, target: &Target<'_>) -> bool {
    match (name, target.provider.protocol, target.provider.name()) {
        ("modelArmorConfig", Protocol::Gemini, _) => is_vertex(target),
        ("guardrailConfig", Protocol::Bedrock, _)
        | ("safetySettings", Protocol::Gemini, _)
        | ("safe_prompt" | "guardrails", Protocol::OpenAi, "mistral")
        | ("safety_model", Protocol::OpenAi, "together")
        | ("provider", Protocol::OpenAi, "openrouter") => true,
        _ => false,
    }
}

impl<'a> Protections<'a> {
    /// Keeps a member if it is one of them.
    pub fn add(&mut self, name: &str, value: Json<'a>, losses: &mut Losses) {
        let Some(place) = place(name).filter(|_| value.is_set()) else { return };
        if std::mem::replace(&mut self.0[place], value).is_set() {
            losses.invalid(name, "is given twice");
        }
    }

    /// Reads an `extra_body` that no SDK has unpacked. Google's own Chat has its settings below `google`.
    pub fn add_extra(&mut self, extra: Json<'a>, losses: &mut Losses) {
        for member in extra.members().chain(extra.get("google").members()) {
            self.add(&String::from_utf8_lossy(&member.key), member.value, losses);
        }
    }

    /// Adds them to a request that is written.
    pub fn write(&self, out: &mut Vec<u8>, target: &Target<'_>, losses: &mut Losses) {
        for (name, value) in NAMES.into_iter().zip(self.0).filter(|(_, value)| value.is_set()) {
            if !is_taken(name, target) {
                losses.setting(name, value);
            } else if target.overrides.is_some_and(|overrides| overrides.overrules(name, value)) {
                losses.hint(name);
            } else {
                out.pop();
                put!(out, r#","$":$}"#, name, value);
            }
        }
    }
}
