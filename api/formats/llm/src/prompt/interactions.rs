//! Requests to Google's Interactions API.

use super::{Invalid, Reader, content::Vocabulary, spelling::named_members, tools::interaction_tool_name};
use crate::{
    Protocol,
    json::{Json, repeated, resembles},
};

/// No other member passes. The API also has some that send the answer to an address (`webhook_config`), or that name a
/// sandbox with the account's credentials (`environment`).
const MEMBERS: [&str; 21] = [
    "model",
    "agent",
    "agent_config",
    "input",
    "input_mode",
    "system_instruction",
    "tools",
    "generation_config",
    "response_format",
    "response_mime_type",
    "response_modalities",
    "safety_settings",
    "service_tier",
    "labels",
    "stream",
    "store",
    "background",
    "previous_interaction_id",
    "continuation_token",
    "cached_content",
    "cache_control",
];
/// The settings of Deep Research. Others choose a model or a session, or open the account's BigQuery.
const AGENT_SETTINGS: [&str; 4] = ["type", "thinking_summaries", "visualization", "collaborative_planning"];
/// What an agent may run without being offered it.
const AGENT_TOOLS: [&str; 3] = ["codeExecution", "googleSearch", "urlContext"];
const SHOWN_CHARS_MAX: usize = 64;

fn listed(key: &[u8], names: &[&'static str]) -> Result<&'static str, Invalid> {
    let name = names.iter().copied().find(|name| name.as_bytes() == key);
    name.ok_or_else(|| Invalid::Unsupported(String::from_utf8_lossy(key).chars().take(SHOWN_CHARS_MAX).collect()))
}

impl<'a> Reader<'a, '_> {
    pub(super) fn interaction(&mut self, body: Json<'a>) -> Result<(), Invalid> {
        self.content.vocabulary = Vocabulary::Interactions;
        self.content.has_references = true;
        self.prompt.is_stored = true;

        let mut is_deferred = false;
        for member in body.members_around(self.longest.clone()).filter(|member| member.value.is_set()) {
            is_deferred |= *member.key == *b"service_tier" && member.value.text().as_deref() == Some("deferred");
            self.interaction_member(listed(&member.key, &MEMBERS)?, member.value)?;
        }

        // Nothing would charge work that begins after its response.
        if is_deferred && !self.prompt.is_background {
            return Err(Invalid::Member("service_tier", "can be `deferred` only with `background: true`"));
        }
        if self.prompt.is_agent {
            if body.get("model").is_set() {
                return Err(Invalid::Member("agent", "can't stand beside `model`; name one of them"));
            }
            self.prompt.tools.retain(|name| !AGENT_TOOLS.contains(&&**name));
            AGENT_TOOLS.into_iter().try_for_each(|name| self.hosted_tool(name))?;
        }

        let added = std::mem::take(&mut self.content.tools);
        added.into_iter().flat_map(repeated).try_for_each(|tool| self.interaction_tool(tool))
    }

    fn interaction_member(&mut self, name: &'static str, value: Json<'a>) -> Result<(), Invalid> {
        match name {
            "agent" => {
                self.prompt.is_agent = true;
                self.is_unlimited = true;
                self.content.lacks_bound("an agent");
                self.member("model", value)?;
            }
            "agent_config" => {
                let mut settings = value.members().filter(|member| member.value.is_set());
                settings.try_for_each(|member| listed(&member.key, &AGENT_SETTINGS).map(drop))?;
            }
            "background" if !matches!(value.raw(), b"true" | b"false") => {
                return Err(Invalid::Member(name, "must be true or false"));
            }
            "background" => self.prompt.is_background = value.raw() == b"true",
            "previous_interaction_id" | "continuation_token" => {
                if value.escaped().is_none_or(<[u8]>::is_empty) {
                    return Err(Invalid::Member(name, "must be a string that this Service has given to you"));
                }
                self.prompt.continues = true;
                self.content.lacks_size("an earlier interaction");
            }
            "generation_config" => self.generation_config(value)?,
            "response_format" => repeated(value).try_for_each(|format| self.response_format(format))?,
            "tools" => {
                self.sections[0] = value.raw();
                repeated(value).try_for_each(|tool| self.interaction_tool(tool))?;
            }
            "system_instruction" => self.member("systemInstruction", value)?,
            "response_modalities" => self.member("responseModalities", value)?,
            "cached_content" => self.member("cachedContent", value)?,
            _ => self.member(name, value)?,
        }
        Ok(())
    }

    fn generation_config(&mut self, config: Json<'a>) -> Result<(), Invalid> {
        if !config.is_object() {
            return Err(Invalid::Member("generation_config", "must be an object"));
        }
        let names = &["max_output_tokens", "speech_config", "video_config"];
        for member in named_members(config.members(), names, Protocol::Gemini) {
            match member? {
                (name @ "max_output_tokens", value) => self.maximum(name, value)?,
                _ => self.content.lacks_bound("sound or video as output"),
            }
        }
        Ok(())
    }

    fn response_format(&mut self, format: Json<'a>) -> Result<(), Invalid> {
        // The provider would write there with the gateway's credential.
        if format.members().any(|member| resembles(&member.key, "gcs_uri") && member.value.is_set()) {
            return Err(Invalid::Unsupported("gcs_uri".to_owned()));
        }
        if matches!(format.get("type").text().as_deref(), Some("image" | "audio" | "video")) {
            self.content.lacks_bound("images, sound or video as output");
        }
        self.member("response_format", format)
    }

    fn interaction_tool(&mut self, tool: Json<'a>) -> Result<(), Invalid> {
        self.hidden = self.hidden.max(1024);
        self.content.count(tool.raw());

        let [kind, name] = tool.pick(["type", "name"]);
        match kind.text().filter(|kind| !kind.contains(char::is_uppercase)).as_deref() {
            None => Err(Invalid::Member("tools", "must each have a `type`, in lower case")),
            Some("function") => self.function(name, tool),
            Some(kind) => self.tool_models("", tool).and_then(|()| self.hosted_tool(&interaction_tool_name(kind))),
        }
    }
}
